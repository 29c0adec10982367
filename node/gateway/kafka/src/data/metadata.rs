//! `Metadata`: brokers, topics and partition leaders. Missing topics are auto-created if the client
//! allows it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering;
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
use kontiki_broker::access::Kind as ResourceKind;
use kontiki_broker::metadata::{self, NodeInfo, PartitionInfo, TopicInfo, TopicSelector};
use kontiki_broker::topics::NewTopic;
use kontiki_broker::{Error, Kind, Session, validate_name};
use tokio::time::{Instant, sleep};
use uuid::Uuid;

use crate::api::{Api, RequestContext, WriteResponse};
use crate::brokers::{Brokers, controller};
use crate::error::code;
use crate::frame::Frame;
use crate::operations;
use crate::topic_id::ClusterId;

/// Maximum wait for the leaders of an auto-created topic.
const LEADER_TIMEOUT: Duration = Duration::from_secs(1);
const LEADER_POLL_INTERVAL: Duration = Duration::from_millis(10);
/// Maximum number of topics that one request creates concurrently.
const CREATE_CONCURRENCY_MAX: usize = 8;
/// The first version that can request a topic by ID.
const IDS_SINCE: i16 = 12;

pub(crate) struct Metadata;

impl Api for Metadata {
    const KEY: ApiKey = ApiKey::Metadata;
    const VERSIONS: (i16, i16) = (0, 13);
    type Request = MetadataRequest;
    type Response = Outcome;

    async fn handle(call: RequestContext, request: MetadataRequest) -> Outcome {
        let response = MetadataResponse::default().with_throttle_time_ms(call.throttle_ms);
        let response = match load_metadata(&call, &request).await {
            Ok((found, unknown)) => build_response(response, &call, &request, found, unknown),
            // Admin clients take any response for the complete list of topics.
            Err(error) if error.is_restoring() => return Outcome(Err(error.detail)),
            Err(error) => {
                // Metadata responses have a top-level error code only from version 13 on. Older
                // clients get an empty broker list, and retry.
                let error_code = code(&error, ResourceKind::Cluster).code();
                response.with_error_code(if call.version >= 13 { error_code } else { 0 })
            }
        };
        Outcome(Ok(response))
    }
}

/// The response, or the reason for closing the connection, after which clients retry.
pub(crate) struct Outcome(Result<MetadataResponse, String>);

impl WriteResponse for Outcome {
    fn write(self, version: i16, frame: &mut Frame) -> Result<bool, String> {
        self.0?.write(version, frame)
    }
}

/// The topics of a request, by name and by ID.
struct RequestedTopics {
    all: bool,
    names: Vec<String>,
    ids: Vec<Uuid>,
}

impl RequestedTopics {
    fn of(version: i16, topics: Option<&[MetadataRequestTopic]>) -> Self {
        // In version 0, an empty list means all topics.
        let all = topics.is_none_or(|topics| version == 0 && topics.is_empty());
        let mut names = BTreeSet::new();
        let mut ids = BTreeSet::new();
        for topic in topics.unwrap_or_default() {
            match &topic.name {
                // As in Kafka, an ID takes precedence. Java sends it with an empty name.
                Some(name) if version < IDS_SINCE || topic.topic_id.is_nil() => {
                    names.insert(name.to_string())
                }
                Some(_) | None => ids.insert(topic.topic_id),
            };
        }
        Self { all, names: names.into_iter().collect(), ids: ids.into_iter().collect() }
    }
}

/// Returns the metadata, and the requested topic IDs that do not exist.
async fn load_metadata(
    call: &RequestContext,
    request: &MetadataRequest,
) -> Result<(metadata::Metadata, Vec<Uuid>), Error> {
    let session = &call.session;
    let requested = RequestedTopics::of(call.version, request.topics.as_deref());
    if requested.all {
        // Hide queues, or clients would try to consume them as topics.
        return Ok((session.metadata(TopicSelector::WithoutQueues)?, Vec::new()));
    }
    let mut found = session.metadata(TopicSelector::ByName(requested.names))?;
    if (call.version < 4 || request.allow_auto_topic_creation) && call.options.create_topics {
        auto_create(call, &mut found).await;
    }
    let mut unknown = Vec::new();
    if !requested.ids.is_empty() {
        session.require_restored()?;
        let cluster = ClusterId::new(&found.cluster_id).current(session);
        // Look up a UUID that is not from this cluster as topic number 0, which no topic has.
        let numbers =
            requested.ids.iter().map(|id| cluster.topic_number(*id).unwrap_or(0)).collect();
        let identified = session.metadata(TopicSelector::ById(numbers))?.topics;
        for (id, topic) in requested.ids.into_iter().zip(identified) {
            match topic.outcome {
                Ok(_) => found.topics.push(topic),
                Err(_) => unknown.push(id),
            }
        }
    }
    Ok((found, unknown))
}

/// Creates the missing topics and waits briefly for their leaders.
async fn auto_create(call: &RequestContext, found: &mut metadata::Metadata) {
    let missing = |topic: &&TopicInfo| {
        topic.outcome.as_ref().is_err_and(|error| error.kind == Kind::NotFound)
    };
    let names: Vec<String> =
        found.topics.iter().filter(missing).map(|it| it.topic.clone()).collect();
    if names.is_empty() {
        return;
    }
    // Kafka reports every new topic as unknown at first. That fails the first write of some
    // clients, so it is done only for a client that checks its own deletion.
    let is_deleted = |name: &&String| call.connection.deleted_topics().remove(*name);
    let unreported: BTreeSet<String> = names.iter().filter(is_deleted).cloned().collect();
    let created = stream::iter(names).map(|name| async move {
        let create = NewTopic {
            topic: name.clone(),
            partitions: call.options.partitions,
            settings: BTreeMap::new(),
            validate_only: false,
            if_not_exists: true,
            queue: None,
        };
        let outcome = call.session.auto_create_topic(create).await;
        (name, outcome.err())
    });
    let created: BTreeMap<String, Option<Error>> =
        created.buffer_unordered(CREATE_CONCURRENCY_MAX).collect().await;
    let deadline = Instant::now() + LEADER_TIMEOUT;
    loop {
        let Ok(now) =
            call.session.metadata(TopicSelector::ByName(created.keys().cloned().collect()))
        else {
            return;
        };
        let has_leaders = |topic: &TopicInfo| match &topic.outcome {
            Ok((_, partitions)) => partitions.iter().all(|it| it.leader.is_some()),
            Err(_) => true,
        };
        if now.topics.iter().all(has_leaders) || Instant::now() >= deadline {
            let now = now.topics.into_iter().map(|topic| (topic.topic.clone(), topic));
            let mut now: BTreeMap<String, TopicInfo> = now.collect();
            for topic in found.topics.iter_mut().filter(|it| !unreported.contains(&it.topic)) {
                let Some(refreshed) = now.remove(&topic.topic) else { continue };
                *topic = refreshed;
                // Report that creating the topic failed only if it is still missing. Another client
                // may have created it at the same time.
                if let (Err(reason), Some(Some(error))) =
                    (&mut topic.outcome, created.get(&topic.topic))
                {
                    *reason = error.clone();
                }
            }
            return;
        }
        sleep(LEADER_POLL_INTERVAL).await;
    }
}

fn build_response(
    response: MetadataResponse,
    call: &RequestContext,
    request: &MetadataRequest,
    found: metadata::Metadata,
    unknown: Vec<Uuid>,
) -> MetadataResponse {
    let (session, version) = (&call.session, call.version);
    let cluster = ClusterId::new(&found.cluster_id).current(session);
    let is_librdkafka = call.connection.is_librdkafka.load(Ordering::Relaxed);
    let grace = broker_grace(is_librdkafka, request.topics.as_deref());
    let shown = TopicDescriber {
        cluster,
        brokers: Brokers::with_grace(session, &found, grace),
        session,
        operations: request.include_topic_authorized_operations,
    };
    let operations = if (8..=10).contains(&version) && request.include_cluster_authorized_operations
    {
        operations::allowed(session.client(), ResourceKind::Cluster, "")
    } else {
        response.cluster_authorized_operations
    };
    let nodes = found.nodes.iter().filter(|one| shown.brokers.is_listed(one.node));
    let topics = found.topics.into_iter().map(|topic| shown.topic(topic, version));
    response
        .with_cluster_id(Some(StrBytes::from_string(cluster.text())))
        .with_controller_id(controller(session))
        .with_brokers(nodes.map(node).collect())
        .with_topics(topics.chain(unknown.into_iter().map(unknown_topic_id)).collect())
        .with_cluster_authorized_operations(operations)
}

/// Returns how long an unreachable node stays in the broker list. Calls that ask every broker fail
/// meanwhile, so only the clients that need it get such a time.
///
/// librdkafka stops reconnecting to a broker that is not listed, and only a failed reconnect makes
/// it look up a group's new coordinator for `send_offsets_to_transaction`, which would otherwise
/// hang.
fn broker_grace(is_librdkafka: bool, topics: Option<&[MetadataRequestTopic]>) -> Duration {
    match topics {
        // An admin client, or a producer that has only sent offsets so far.
        Some([]) if is_librdkafka => Duration::from_secs(2),
        Some(_) if is_librdkafka => Duration::from_secs(15),
        Some(_) | None => Duration::ZERO,
    }
}

fn unknown_topic_id(id: Uuid) -> MetadataResponseTopic {
    let error_code = ResponseError::UnknownTopicId.code();
    MetadataResponseTopic::default().with_name(None).with_topic_id(id).with_error_code(error_code)
}

/// Builds the topic entries of the response.
struct TopicDescriber<'a> {
    cluster: ClusterId,
    brokers: Brokers,
    session: &'a Session,
    operations: bool,
}

impl TopicDescriber<'_> {
    fn topic(&self, topic: TopicInfo, version: i16) -> MetadataResponseTopic {
        let shown = MetadataResponseTopic::default();
        let name = StrBytes::from_string(topic.topic.clone()).into();
        let shown = shown.with_name(Some(name));
        let with_operations = |shown: MetadataResponseTopic| {
            if !self.operations || version < 8 {
                return shown;
            }
            let client = self.session.client();
            let operations = operations::allowed(client, ResourceKind::Topic, &topic.topic);
            shown.with_topic_authorized_operations(operations)
        };
        match &topic.outcome {
            Ok(_) if topic.is_queue => {
                shown.with_error_code(ResponseError::InvalidTopicException.code())
            }
            Ok((number, partitions)) => with_operations(shown)
                .with_topic_id(self.cluster.topic_id(*number))
                .with_partitions(partitions.iter().map(|it| self.partition(*number, it)).collect()),
            Err(error) => {
                let code = topic_code(code(error, ResourceKind::Topic), &topic.topic);
                let shown = shown.with_error_code(code.code());
                if error.kind == Kind::Denied { shown } else { with_operations(shown) }
            }
        }
    }

    fn partition(&self, topic: u64, partition: &PartitionInfo) -> MetadataResponsePartition {
        let replicas = self.brokers.replicas_of(topic, partition);
        MetadataResponsePartition::default()
            .with_error_code(replicas.error)
            .with_partition_index(partition.partition.cast_signed())
            .with_leader_id(replicas.leader)
            .with_leader_epoch(epoch_of_leader(partition.leader_epoch))
            .with_isr_nodes(replicas.in_sync)
            .with_offline_replicas(replicas.offline)
            .with_replica_nodes(replicas.replicas)
    }
}

/// Replaces the code of an unknown topic if no topic can have its name, so that clients stop
/// retrying.
pub(crate) fn topic_code(code: ResponseError, name: &str) -> ResponseError {
    if code == ResponseError::UnknownTopicOrPartition && validate_name(name).is_err() {
        return ResponseError::InvalidTopicException;
    }
    code
}

/// Converts a Raft term to a leader epoch. An unknown term (0) becomes -1.
pub(crate) fn epoch_of_leader(term: u64) -> i32 {
    if term == 0 { -1 } else { i32::try_from(term).unwrap_or(i32::MAX) }
}

/// Converts a node ID to a broker ID.
pub(crate) fn broker_id(node: u32) -> BrokerId {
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
        .with_node_id(broker_id(node.node))
        .with_host(host)
        .with_port(port)
        .with_rack(node.rack.clone().map(StrBytes::from_string))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_split_into_host_and_port_without_brackets() {
        assert_eq!(host_and_port("[::1]:9092"), (StrBytes::from_static_str("::1"), 9092));
        assert_eq!(host_and_port("one:9093"), (StrBytes::from_static_str("one"), 9093));
    }

    #[test]
    fn an_unreachable_node_stays_listed_only_for_librdkafka() {
        let named = [MetadataRequestTopic::default()];
        let requests = [Some(&named[..]), Some(&named[..0]), None];
        assert_eq!(requests.map(|it| broker_grace(true, it).as_secs()), [15, 2, 0]);
        assert_eq!(requests.map(|it| broker_grace(false, it).as_secs()), [0, 0, 0]);
    }

    #[test]
    fn an_empty_topic_list_means_all_topics_only_in_version_0() {
        assert!(RequestedTopics::of(0, Some(&[])).all);
        assert!(!RequestedTopics::of(1, Some(&[])).all);
        assert!(RequestedTopics::of(1, None).all);
        let named =
            MetadataRequestTopic::default().with_name(Some(StrBytes::from_static_str("a").into()));
        let requested = RequestedTopics::of(
            12,
            Some(&[named.clone(), named, MetadataRequestTopic::default().with_name(None)]),
        );
        assert_eq!((requested.names, requested.ids), (vec!["a".to_owned()], vec![Uuid::nil()]));
    }
}
