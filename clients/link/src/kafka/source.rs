//! The source cluster: pooled connections, its metadata, configs and offsets.

use std::collections::{BTreeMap, HashMap};
use std::time::Duration;

use futures_util::future::join_all;
use kafka_protocol::messages::describe_configs_request::DescribeConfigsResource;
use kafka_protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use kafka_protocol::messages::metadata_request::MetadataRequestTopic;
use kafka_protocol::messages::{
    DescribeConfigsRequest, ListOffsetsRequest, MetadataRequest, MetadataResponse, TopicName,
};
use kafka_protocol::protocol::{Request, StrBytes};
use parking_lot::Mutex;
use tokio::time::timeout;

use super::connection::{Connection, Connector, METADATA_VERSION, check};
use super::{Offsets, Selection};
use crate::Error;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(60);
/// Kafka's codes for a topic among config resources, and for a config that has its default.
const TOPIC_RESOURCE: i8 = 2;
const DEFAULT_CONFIG: i8 = 5;
/// These are always copied. Kontiki's defaults can differ, and Kafka reports a value that follows
/// from `log.retention.hours` or `log.roll.hours` as a default.
const RETENTION: [&str; 5] =
    ["cleanup.policy", "delete.retention.ms", "retention.bytes", "retention.ms", "segment.ms"];
const CONFIGS_PER_REQUEST: usize = 500;

pub(super) struct Source {
    bootstrap: Vec<String>,
    connector: Connector,
    /// The idle connections to each address. They are at most as many as the concurrent requests.
    idle: Mutex<HashMap<String, Vec<Connection>>>,
    /// The brokers that were last known, with the one that responded first.
    known: Mutex<Vec<String>>,
}

/// The metadata of the selected topics.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Cluster {
    pub id: String,
    pub brokers: Vec<String>,
    pub topics: BTreeMap<String, Topic>,
    /// The topics whose mirrors are promoted. They are not in `topics`.
    pub promoted: BTreeMap<String, Topic>,
    /// The names of the other topics, except those of Kafka itself.
    pub unselected: Vec<String>,
    /// The reason why the source of a promoted link cannot be read.
    pub failure: Option<String>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Topic {
    /// The ids of the cluster and the topic, which change if either is created again.
    pub source: String,
    /// The leader of each partition, if it has one.
    pub leaders: Vec<Option<Leader>>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Leader {
    pub address: String,
    pub epoch: i32,
}

/// The configs of a topic.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Configs {
    /// Those that the topic or its brokers set, and those that decide which records are kept.
    pub changed: BTreeMap<String, String>,
    all: BTreeMap<String, String>,
}

/// An offset to look up.
#[derive(Debug, Clone, Copy)]
pub(super) enum Bound {
    Start,
    /// The high watermark.
    End,
    /// The last stable offset.
    StableEnd,
    /// The first record from this time on; the result has none if there is no such record.
    Time(i64),
}

impl Configs {
    /// Returns a number of milliseconds or bytes, if the cleanup policy has `policy` and it is not
    /// negative.
    pub(super) fn limit(&self, policy: &str, name: &str) -> Option<u64> {
        self.all.get("cleanup.policy").filter(|all| all.contains(policy))?;
        self.all.get(name)?.parse().ok()
    }

    /// Returns the time for which a compacted topic keeps its tombstones.
    pub(super) fn tombstone_ms(&self) -> Option<u64> {
        self.limit("compact", "delete.retention.ms")
    }
}

/// Returns the cluster id in a [`Topic::source`].
pub(super) fn cluster_of(source: &str) -> &str {
    source.rsplit_once('/').map_or(source, |(cluster, _)| cluster)
}

pub(super) fn topic_name(name: &str) -> TopicName {
    TopicName(StrBytes::from_string(name.to_owned()))
}

impl Source {
    pub(super) fn new(bootstrap: Vec<String>, connector: Connector) -> Self {
        Self { bootstrap, connector, idle: Mutex::default(), known: Mutex::default() }
    }

    /// Sends a request that only reads. A broker may have closed an idle connection, so a failure
    /// on one is retried on a new connection.
    pub(super) async fn call<R: Request>(
        &self,
        address: &str,
        version: i16,
        request: &R,
    ) -> Result<R::Response, Error> {
        let failed = |error: &str| Error::Unavailable(format!("Kafka at {address}: {error}"));
        let mut idle = self.idle.lock().get_mut(address).and_then(Vec::pop);
        loop {
            let is_new = idle.is_none();
            let mut connection = match idle.take() {
                Some(connection) => connection,
                None => timeout(CONNECT_TIMEOUT, Box::pin(self.connector.connect(address)))
                    .await
                    .map_err(|_| failed("the connection timed out"))?
                    .map_err(|error| failed(&error))?,
            };
            let response = timeout(REQUEST_TIMEOUT, connection.call(version, request)).await;
            match response.map_err(|_| failed("the request timed out"))? {
                Ok(response) => {
                    self.idle.lock().entry(address.to_owned()).or_default().push(connection);
                    return Ok(response);
                }
                Err(error) if !is_new => tracing::debug!(address, error, "reconnecting"),
                Err(error) if self.connector.credentials.is_none() && error.contains("closed") => {
                    return Err(failed(&format!("{error}: it may require user and mechanism")));
                }
                Err(error) => return Err(failed(&error)),
            }
        }
    }

    /// Sends a request to the first broker that responds.
    async fn call_any<R: Request>(&self, version: i16, request: &R) -> Result<R::Response, Error> {
        let (mut addresses, mut first_error) = (self.known.lock().clone(), None);
        addresses.extend(
            self.bootstrap.iter().filter(|it| !addresses.contains(it)).cloned().collect::<Vec<_>>(),
        );
        for address in addresses {
            match Box::pin(self.call(&address, version, request)).await {
                Ok(response) => {
                    let mut known = self.known.lock();
                    known.retain(|other| *other != address);
                    known.insert(0, address);
                    return Ok(response);
                }
                Err(error) => first_error = first_error.or(Some(error)),
            }
        }
        Err(first_error.expect("there is a bootstrap address"))
    }

    pub(super) async fn cluster(&self, selection: &Selection) -> Result<Cluster, Error> {
        let request = MetadataRequest::default().with_topics(None);
        let request = request.with_allow_auto_topic_creation(false);
        let mut response = self.call_any(METADATA_VERSION, &request).await?;
        let names = response.topics.iter().filter(|it| !it.is_internal);
        let names = names.filter_map(|it| Some(it.name.as_ref()?.to_string()));
        let unselected = names.filter(|it| !selection.contains(it)).collect();
        response.topics.retain(|it| {
            !it.is_internal && it.name.as_ref().is_some_and(|it| selection.contains(it))
        });
        for topic in &response.topics {
            let name = topic.name.as_ref().map_or("", |name| name.as_str());
            check(topic.error_code)
                .map_err(|it| Error::Unavailable(format!("topic {name}: {it}")))?;
            if topic.topic_id.is_nil() {
                let text = format!(
                    "topic {name} has no id: use inter.broker.protocol.version 2.8 or later"
                );
                return Err(Error::Conflict(text));
            }
        }
        let cluster = Cluster { unselected, ..parse_metadata(response) };
        let mut known = self.known.lock();
        known.truncate(1);
        let others =
            Vec::from_iter(cluster.brokers.iter().filter(|it| !known.contains(it)).cloned());
        known.extend(others);
        Ok(cluster)
    }

    /// Returns the metadata of some topics, as one broker has it.
    pub(super) async fn topics_at<'a>(
        &self,
        address: &str,
        names: impl Iterator<Item = &'a str>,
    ) -> Result<Cluster, Error> {
        let topics =
            names.map(|it| MetadataRequestTopic::default().with_name(Some(topic_name(it))));
        let request = MetadataRequest::default().with_topics(Some(topics.collect()));
        let request = request.with_allow_auto_topic_creation(false);
        Ok(parse_metadata(self.call(address, METADATA_VERSION, &request).await?))
    }

    /// Returns the configs of topics, or the reason why a topic's cannot be read.
    pub(super) async fn configs(
        &self,
        names: &[&str],
    ) -> Result<BTreeMap<String, Result<Configs, String>>, Error> {
        let mut all = BTreeMap::new();
        for names in names.chunks(CONFIGS_PER_REQUEST) {
            let resource = |name: &&str| {
                let resource =
                    DescribeConfigsResource::default().with_resource_type(TOPIC_RESOURCE);
                resource.with_resource_name(topic_name(name).0).with_configuration_keys(None)
            };
            let resources = names.iter().map(resource).collect();
            let request = DescribeConfigsRequest::default().with_resources(resources);
            for result in self.call_any(2, &request).await?.results {
                let mut configs = Configs::default();
                for entry in result.configs {
                    let Some(value) = entry.value else { continue };
                    if entry.config_source != DEFAULT_CONFIG || RETENTION.contains(&&*entry.name) {
                        configs.changed.insert(entry.name.to_string(), value.to_string());
                    }
                    configs.all.insert(entry.name.to_string(), value.to_string());
                }
                let checked = check(result.error_code).map(|()| configs);
                let checked =
                    checked.map_err(|error| format!("failed to read its configs: {error}"));
                all.insert(result.resource_name.to_string(), checked);
            }
        }
        Ok(all)
    }

    /// Like [`offsets`](Self::offsets) for all partitions, and fails unless each has a result.
    pub(super) async fn all_offsets(
        &self,
        cluster: &Cluster,
        bound: Bound,
    ) -> Result<Offsets, Error> {
        let (offsets, error) = Box::pin(self.offsets(cluster, |_| Some(bound))).await;
        error.map_or(Ok(offsets), Err)
    }

    /// Looks up the offset that `bound_of` returns for a topic. Also returns one of the failures.
    pub(super) async fn offsets(
        &self,
        cluster: &Cluster,
        bound_of: impl Fn(&str) -> Option<Bound>,
    ) -> (Offsets, Option<Error>) {
        let (mut requests, mut failure) = (BTreeMap::<_, Vec<ListOffsetsTopic>>::new(), None);
        for (name, topic) in &cluster.topics {
            let Some(bound) = bound_of(name) else { continue };
            let timestamp = match bound {
                Bound::Start => -2,
                Bound::End | Bound::StableEnd => -1,
                Bound::Time(time_ms) => time_ms.max(0),
            };
            let isolation = i8::from(matches!(bound, Bound::StableEnd));
            for (number, leader) in (0..).zip(&topic.leaders) {
                let Some(Leader { address, epoch }) = leader else {
                    failure = Some(Error::Unavailable(format!("{name}/{number} has no leader")));
                    continue;
                };
                let topics = requests.entry((address, isolation)).or_default();
                if topics.last().is_none_or(|last| last.name.as_str() != name) {
                    topics.push(ListOffsetsTopic::default().with_name(topic_name(name)));
                }
                let partition = ListOffsetsPartition::default().with_partition_index(number);
                let partition =
                    partition.with_current_leader_epoch(*epoch).with_timestamp(timestamp);
                topics.last_mut().into_iter().for_each(|it| it.partitions.push(partition.clone()));
            }
        }
        let calls = requests.into_iter().map(|((address, isolation), topics)| async move {
            let request = ListOffsetsRequest::default().with_replica_id((-1).into());
            self.call(address, 5, &request.with_isolation_level(isolation).with_topics(topics))
                .await
        });
        let mut offsets = Offsets::new();
        for response in join_all(calls.collect::<Vec<_>>()).await {
            let topics = response.map(|it| it.topics).map_err(|error| failure = Some(error));
            for topic in topics.unwrap_or_default() {
                for it in topic.partitions {
                    let key = (topic.name.to_string(), it.partition_index.unsigned_abs());
                    match check(it.error_code) {
                        Ok(()) => offsets.extend(u64::try_from(it.offset).ok().map(|at| (key, at))),
                        Err(error) => {
                            failure =
                                Some(Error::Unavailable(format!("{}/{}: {error}", key.0, key.1)));
                        }
                    }
                }
            }
        }
        (offsets, failure)
    }
}

fn parse_metadata(response: MetadataResponse) -> Cluster {
    let id = response.cluster_id.unwrap_or_default().to_string();
    let brokers = response.brokers.iter().map(|broker| {
        let (host, port) = (broker.host.as_str(), broker.port);
        let is_ipv6 = host.contains(':') && !host.starts_with('[');
        (
            broker.node_id.0,
            if is_ipv6 { format!("[{host}]:{port}") } else { format!("{host}:{port}") },
        )
    });
    let brokers: BTreeMap<i32, String> = brokers.collect();
    let topics = response.topics.into_iter().filter_map(|mut topic| {
        topic.partitions.sort_by_key(|partition| partition.partition_index);
        let leaders = topic.partitions.iter().map(|it| {
            Some(Leader { address: brokers.get(&it.leader_id.0)?.clone(), epoch: it.leader_epoch })
        });
        let source = format!("{id}/{}", topic.topic_id.simple());
        Some((topic.name?.to_string(), Topic { source, leaders: leaders.collect() }))
    });
    let topics = topics.collect();
    Cluster { id, brokers: brokers.into_values().collect(), topics, ..Cluster::default() }
}
