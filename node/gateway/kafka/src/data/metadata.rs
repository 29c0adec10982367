//! `Metadata`: brokers, topics and partition leaders. Missing topics are auto-created if the client
//! allows it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::stream;
use kafka_protocol::ResponseError;
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::metadata_response::{
    MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic,
};
use kafka_protocol::messages::{ApiKey, BrokerId, MetadataRequest, MetadataResponse};
use kafka_protocol::protocol::StrBytes;
use kontiki_broker::access::Kind as Thing;
use kontiki_broker::metadata::{self, NodeInfo, PartitionInfo, TopicInfo, Which};
use kontiki_broker::topics::Create;
use kontiki_broker::{Error, Kind, Session};
use tokio::time::{Instant, sleep};
use uuid::Uuid;

use crate::api::{Api, Call, Order};
use crate::brokers::Brokers;
use crate::error::code;
use crate::operations;
use crate::topic_id::ClusterId;

/// Maximum wait for the leaders of an auto-created topic.
const LEADERS: Duration = Duration::from_secs(1);
const LOOK_AGAIN: Duration = Duration::from_millis(10);
/// Maximum number of topics that one request creates concurrently.
const CREATED_AT_A_TIME: usize = 8;

pub(crate) struct Metadata;

impl Api for Metadata {
    const KEY: ApiKey = ApiKey::Metadata;
    const VERSIONS: (i16, i16) = (0, 13);
    const ORDER: Order = Order::AtOnce;
    type Request = MetadataRequest;
    type Answer = MetadataResponse;

    async fn call(call: Call, request: MetadataRequest) -> MetadataResponse {
        let answer = MetadataResponse::default().with_throttle_time_ms(call.throttle_ms);
        match found(&call, &request).await {
            Ok((found, unknown)) => filled(answer, &call, &request, found, unknown),
            Err(error) => {
                // Only version 13 and later have a top-level error code. Older clients see no
                // brokers and retry.
                let told = code(&error, Thing::Cluster).code();
                answer.with_error_code(if call.version >= 13 { told } else { 0 })
            }
        }
    }
}

/// The topics of a request, by name and by ID.
struct Asked {
    all: bool,
    names: Vec<String>,
    ids: Vec<Uuid>,
}

impl Asked {
    fn of(version: i16, topics: Option<&[MetadataRequestTopic]>) -> Self {
        // In version 0, an empty list means all topics.
        let all = topics.is_none_or(|topics| version == 0 && topics.is_empty());
        let mut names = BTreeSet::new();
        let mut ids = BTreeSet::new();
        for topic in topics.unwrap_or_default() {
            match &topic.name {
                Some(name) => names.insert(name.to_string()),
                None => ids.insert(topic.topic_id),
            };
        }
        Self { all, names: names.into_iter().collect(), ids: ids.into_iter().collect() }
    }
}

/// Returns the metadata, and the requested topic IDs that do not exist.
async fn found(
    call: &Call,
    request: &MetadataRequest,
) -> Result<(metadata::Metadata, Vec<Uuid>), Error> {
    let session = &call.session;
    let asked = Asked::of(call.version, request.topics.as_deref());
    if asked.all {
        let mut found = session.metadata(Which::All)?;
        // Hide queues, or clients would try to consume them as topics.
        found.topics.retain(|topic| !topic.is_queue);
        return Ok((found, Vec::new()));
    }
    let mut found = session.metadata(Which::Named(asked.names))?;
    if (call.version < 4 || request.allow_auto_topic_creation) && call.options.create_topics {
        create(call, &mut found).await;
    }
    let mut unknown = Vec::new();
    if !asked.ids.is_empty() {
        let cluster = ClusterId::new(&found.cluster_id);
        // Topic numbers start at 1, so 0 matches no topic.
        let numbers = asked.ids.iter().map(|id| cluster.number(*id).unwrap_or(0)).collect();
        let identified = session.metadata(Which::Identified(numbers))?.topics;
        for (id, topic) in asked.ids.into_iter().zip(identified) {
            match topic.outcome {
                Ok(_) => found.topics.push(topic),
                Err(_) => unknown.push(id),
            }
        }
    }
    Ok((found, unknown))
}

/// Creates the missing topics and waits briefly for their leaders.
async fn create(call: &Call, found: &mut metadata::Metadata) {
    let missing = |topic: &&TopicInfo| {
        topic.outcome.as_ref().is_err_and(|error| error.kind == Kind::NotFound)
    };
    let names: Vec<String> =
        found.topics.iter().filter(missing).map(|it| it.topic.clone()).collect();
    if names.is_empty() {
        return;
    }
    let created = stream::iter(names).map(|name| async move {
        let create = Create {
            topic: name.clone(),
            partitions: call.options.partitions,
            settings: BTreeMap::new(),
            validate_only: false,
            if_not_exists: true,
            queue: None,
        };
        let outcome = call.session.create_topic(create).await;
        (name, outcome.err())
    });
    let created: BTreeMap<String, Option<Error>> =
        created.buffer_unordered(CREATED_AT_A_TIME).collect().await;
    let until = Instant::now() + LEADERS;
    loop {
        let Ok(now) = call.session.metadata(Which::Named(created.keys().cloned().collect())) else {
            return;
        };
        let led = |topic: &TopicInfo| match &topic.outcome {
            Ok((_, partitions)) => partitions.iter().all(|it| it.leader.is_some()),
            Err(_) => true,
        };
        if now.topics.iter().all(led) || Instant::now() >= until {
            let now = now.topics.into_iter().map(|topic| (topic.topic.clone(), topic));
            let mut now: BTreeMap<String, TopicInfo> = now.collect();
            for topic in &mut found.topics {
                let Some(looked) = now.remove(&topic.topic) else { continue };
                *topic = looked;
                // Report a creation error only if the topic is still missing: another client may
                // have created it with a different partition count.
                if let (Err(why), Some(Some(error))) =
                    (&mut topic.outcome, created.get(&topic.topic))
                {
                    *why = error.clone();
                }
            }
            return;
        }
        sleep(LOOK_AGAIN).await;
    }
}

fn filled(
    answer: MetadataResponse,
    call: &Call,
    request: &MetadataRequest,
    found: metadata::Metadata,
    unknown: Vec<Uuid>,
) -> MetadataResponse {
    let (session, version) = (&call.session, call.version);
    let cluster = ClusterId::new(&found.cluster_id);
    let here = session.node().0;
    let shown = Shown {
        cluster,
        brokers: Brokers::of(session, &found),
        session,
        operations: request.include_topic_authorized_operations,
    };
    let operations = if (8..=10).contains(&version) && request.include_cluster_authorized_operations
    {
        operations::allowed(session.client(), Thing::Cluster, "")
    } else {
        answer.cluster_authorized_operations
    };
    let nodes = found.nodes.iter().filter(|one| shown.brokers.lists(one.node));
    let topics = found.topics.into_iter().map(|topic| shown.topic(topic, version));
    answer
        .with_cluster_id(Some(StrBytes::from_string(cluster.text())))
        // Any node can handle controller requests.
        .with_controller_id(broker(here))
        .with_brokers(nodes.map(node).collect())
        .with_topics(topics.chain(unknown.into_iter().map(not_there)).collect())
        .with_cluster_authorized_operations(operations)
}

fn not_there(id: Uuid) -> MetadataResponseTopic {
    let told = ResponseError::UnknownTopicId.code();
    MetadataResponseTopic::default().with_name(None).with_topic_id(id).with_error_code(told)
}

/// Builds the topic entries of the response.
struct Shown<'a> {
    cluster: ClusterId,
    brokers: Brokers,
    session: &'a Session,
    operations: bool,
}

impl Shown<'_> {
    fn topic(&self, topic: TopicInfo, version: i16) -> MetadataResponseTopic {
        let shown = MetadataResponseTopic::default();
        let name = StrBytes::from_string(topic.topic.clone()).into();
        let (number, partitions) = match topic.outcome {
            Ok(_) if topic.is_queue => {
                let told = ResponseError::InvalidTopicException.code();
                return shown.with_name(Some(name)).with_error_code(told);
            }
            Ok(found) => found,
            Err(error) => {
                let told = code(&error, Thing::Topic).code();
                return shown.with_name(Some(name)).with_error_code(told);
            }
        };
        let shown = if self.operations && version >= 8 {
            let client = self.session.client();
            let operations = operations::allowed(client, Thing::Topic, &topic.topic);
            shown.with_topic_authorized_operations(operations)
        } else {
            shown
        };
        shown
            .with_name(Some(name))
            .with_topic_id(self.cluster.topic(number))
            .with_partitions(partitions.iter().map(|it| self.partition(it)).collect())
    }

    fn partition(&self, partition: &PartitionInfo) -> MetadataResponsePartition {
        let placed = self.brokers.place(partition);
        MetadataResponsePartition::default()
            .with_error_code(placed.error)
            .with_partition_index(partition.partition.cast_signed())
            .with_leader_id(placed.leader)
            .with_leader_epoch(epoch(partition.leader_epoch))
            .with_isr_nodes(placed.in_sync)
            .with_offline_replicas(placed.offline)
            .with_replica_nodes(placed.replicas)
    }
}

/// Converts a Raft term to a leader epoch. An unknown term (0) becomes -1.
pub(crate) fn epoch(term: u64) -> i32 {
    if term == 0 { -1 } else { i32::try_from(term).unwrap_or(i32::MAX) }
}

/// Converts a node ID to a broker ID.
pub(crate) fn broker(node: u32) -> BrokerId {
    BrokerId(node.cast_signed())
}

/// Splits an address into host and port.
pub(crate) fn host_and_port(address: &str) -> (StrBytes, i32) {
    let (host, port) = address.rsplit_once(':').unwrap_or((address, ""));
    let host = host.trim_start_matches('[').trim_end_matches(']');
    (StrBytes::from_string(host.to_owned()), port.parse().unwrap_or(0))
}

fn node(node: &NodeInfo) -> MetadataResponseBroker {
    let (host, port) = host_and_port(&node.client_address);
    MetadataResponseBroker::default()
        .with_node_id(broker(node.node))
        .with_host(host)
        .with_port(port)
        .with_rack(node.rack.clone().map(StrBytes::from_string))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_have_two_parts_and_no_brackets() {
        assert_eq!(host_and_port("[::1]:9092"), (StrBytes::from_static_str("::1"), 9092));
        assert_eq!(host_and_port("one:9093"), (StrBytes::from_static_str("one"), 9093));
    }

    #[test]
    fn no_topics_are_all_topics_in_version_0_alone() {
        assert!(Asked::of(0, Some(&[])).all);
        assert!(!Asked::of(1, Some(&[])).all);
        assert!(Asked::of(1, None).all);
        let named =
            MetadataRequestTopic::default().with_name(Some(StrBytes::from_static_str("a").into()));
        let asked = Asked::of(
            12,
            Some(&[named.clone(), named, MetadataRequestTopic::default().with_name(None)]),
        );
        assert_eq!((asked.names, asked.ids), (vec!["a".to_owned()], vec![Uuid::nil()]));
    }
}
