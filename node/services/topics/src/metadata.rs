//! Cluster metadata that clients use to find leaders: nodes, topics, partitions and their leaders.

use std::collections::BTreeMap;

use kontiki_state::catalog::{Catalog, NodeSpec, NodeState, PartitionPlacement, Topic};
use kontiki_storage::id::{NodeId, ReplicaId, ShardId, TopicId};

use kontiki_base::{Code, Error, Kind};

use crate::{TopicVisibility, Topics};

/// Selects the topics of a metadata request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum TopicSelector {
    /// Topics by name.
    ByName(Vec<String>),
    /// Topics by id.
    ById(Vec<u64>),
    /// All topics and queues.
    All,
    /// All topics, without queues.
    WithoutQueues,
    /// One page of topics, sorted by name.
    After {
        /// The page starts with the first topic whose name sorts after this one.
        name: String,
        /// The page ends once its topics have this many partitions in total. The last topic is
        /// included whole.
        partitions_max: usize,
    },
}

/// Metadata of a node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NodeInfo {
    /// Node id.
    pub node: u32,
    /// The address advertised to clients.
    pub client_address: String,
    /// The node's rack, if configured.
    pub rack: Option<String>,
}

/// Metadata of a partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PartitionInfo {
    /// Index of the partition within its topic.
    pub partition: u32,
    /// The shard that hosts the partition.
    pub shard: u32,
    /// Node id of the leader, if known.
    pub leader: Option<u32>,
    /// Raft term of the shard, as far as this node knows.
    pub leader_epoch: u64,
    /// The nodes that have a replica.
    pub replicas: Vec<u32>,
}

/// Metadata of a topic or queue.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TopicInfo {
    /// Name of the topic; empty if an unknown id was requested.
    pub topic: String,
    /// The topic's id and partitions, or the error for this topic.
    pub outcome: Result<(u64, Vec<PartitionInfo>), Error>,
    /// Whether this is a queue.
    pub is_queue: bool,
}

/// The response to a metadata request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Metadata {
    /// Id of the cluster.
    pub cluster_id: String,
    /// All nodes except removed ones.
    pub nodes: Vec<NodeInfo>,
    /// The effective replication factor: the configured one, capped at the number of active nodes.
    pub replicas: u32,
    /// The requested topics.
    pub topics: Vec<TopicInfo>,
    /// Version of the cluster's metadata (the catalog) from which this response was built.
    pub version: u64,
    /// Whether more topics follow this page.
    pub more: bool,
}

/// The leader, term and replicas of each shard. A partition has those of the shard that hosts it.
pub(crate) struct ShardInfos(BTreeMap<ShardId, ShardInfo>);

#[derive(Debug, Clone, Default)]
struct ShardInfo {
    leader: Option<u32>,
    term: u64,
    replicas: Vec<u32>,
}

impl ShardInfos {
    /// Returns the metadata of a topic's partitions, in order.
    pub(crate) fn partitions(&self, topic: &Topic) -> Vec<PartitionInfo> {
        let one = |(partition, at): (u32, &PartitionPlacement)| {
            let ShardInfo { leader, term, replicas } =
                self.0.get(&at.shard).cloned().unwrap_or_default();
            // 0 stands for an unknown epoch.
            let leader_epoch = if term == 0 { 0 } else { term + topic.epoch_base(at.partition) };
            PartitionInfo { partition, shard: at.shard.0, leader, leader_epoch, replicas }
        };
        (0..).zip(&topic.partitions).map(one).collect()
    }
}

impl Topics {
    /// Returns this node's current view of all shards.
    pub(crate) fn shard_infos(&self) -> ShardInfos {
        let placed: Vec<(ShardId, Vec<u32>)> = self.node.catalog.read(|catalog| {
            let placements = catalog.placements();
            placements.map(|placement| (placement.shard, nodes_of(&placement.voters))).collect()
        });
        let with_leader = placed.into_iter().map(|(shard, replicas)| {
            let (leader, term) = self.node.router.advertised_leader(shard);
            (shard, ShardInfo { leader: leader.map(|node| node.0), term, replicas })
        });
        ShardInfos(with_leader.collect())
    }
}

/// Returns the distinct nodes of `voters`. A node may have two voters while one is being replaced.
fn nodes_of(voters: &[ReplicaId]) -> Vec<u32> {
    let mut nodes: Vec<u32> = voters.iter().map(|replica| replica.node().0).collect();
    nodes.sort_unstable();
    nodes.dedup();
    nodes
}

fn topic_info(topic: &Topic, shards: &ShardInfos) -> TopicInfo {
    let partitions = shards.partitions(topic);
    TopicInfo {
        topic: topic.name.clone(),
        outcome: Ok((topic.topic.0, partitions)),
        is_queue: topic.queue.is_some(),
    }
}

fn failed(error: Error, topic: String) -> TopicInfo {
    TopicInfo { topic, outcome: Err(error), is_queue: false }
}

fn describe_denied(name: &str) -> Error {
    let detail = format!(
        "permission denied: you may not describe topic {name:?}; an administrator can allow it \
         with `kontiki rule allow`"
    );
    Error::new(Kind::Denied, Code::NOT_PERMITTED, detail)
}

/// Returns the metadata of the topics that `selector` asks for, and whether another page follows.
fn topics(
    catalog: &Catalog,
    is_current: bool,
    selector: TopicSelector,
    shards: &ShardInfos,
    visibility: &TopicVisibility,
) -> (Vec<TopicInfo>, bool) {
    let is_visible = |topic: &&Topic| visibility.allows(topic);
    let unknown = |name: &str| match Error::check_restored(catalog) {
        Ok(()) if is_current => Error::unknown_topic(name),
        Ok(()) => Error::not_caught_up(),
        Err(restoring) => restoring,
    };
    let found = match selector {
        TopicSelector::All => {
            let all = catalog.active_topics().filter(is_visible);
            all.map(|topic| topic_info(topic, shards)).collect()
        }
        TopicSelector::WithoutQueues => {
            let all = catalog.active_topics().filter(|it| it.queue.is_none()).filter(is_visible);
            all.map(|topic| topic_info(topic, shards)).collect()
        }
        TopicSelector::After { name, partitions_max } => {
            let mut rest = catalog.active_topics_after(&name).filter(is_visible).peekable();
            let (mut page, mut partitions) = (Vec::new(), 0);
            while partitions < partitions_max
                && let Some(topic) = rest.next()
            {
                partitions += topic.partitions.len();
                page.push(topic_info(topic, shards));
            }
            return (page, rest.peek().is_some());
        }
        TopicSelector::ByName(names) => {
            let one = |name: String| match catalog.topic_named(&name) {
                Some(topic) if visibility.allows(topic) => topic_info(topic, shards),
                // The rules that permit the client may be in the backup.
                None if visibility.allows_name(&name) || catalog.is_restoring() => {
                    failed(unknown(&name), name)
                }
                // A topic that does not exist gets the same denial, so that the error does not
                // reveal which topics exist.
                Some(_) | None if is_current => failed(describe_denied(&name), name),
                Some(_) | None => failed(Error::not_caught_up(), name),
            };
            names.into_iter().map(one).collect()
        }
        TopicSelector::ById(ids) => {
            // Hidden topics are reported as unknown, so that existence is not revealed.
            let one = |id: u64| match catalog.topic(TopicId(id)).filter(is_visible) {
                Some(topic) if topic.is_active() => topic_info(topic, shards),
                Some(_) | None => failed(unknown(&format!("with id {id}")), String::new()),
            };
            ids.into_iter().map(one).collect()
        }
    };
    (found, false)
}

impl Topics {
    /// Returns cluster metadata from this node's copy of the catalog. `address` picks the address
    /// to advertise for each node; a node without one is omitted.
    ///
    /// # Errors
    /// The cluster is not bootstrapped, or the catalog is stale.
    pub fn metadata(
        &self,
        selector: TopicSelector,
        address: impl Fn(&NodeSpec) -> Option<String>,
        visibility: &TopicVisibility,
    ) -> Result<Metadata, Error> {
        let shards = self.shard_infos();
        if !matches!(selector, TopicSelector::ByName(_) | TopicSelector::ById(_)) {
            self.node.catalog.require_current()?;
        }
        let is_current = self.node.catalog.is_current();
        self.node.catalog.read(|catalog| {
            let cluster = catalog.cluster().ok_or_else(Error::not_ready)?;
            let present = catalog.nodes().filter(|node| node.state != NodeState::Removed);
            let nodes = present.filter_map(|node| {
                let client_address = address(&node.spec)?;
                let rack = node.spec.rack.clone();
                Some(NodeInfo { node: node.spec.node.0, client_address, rack })
            });
            let active = catalog.nodes().filter(|node| node.state == NodeState::Active).count();
            let active = u32::try_from(active).unwrap_or(u32::MAX);
            let (topics, more) = topics(catalog, is_current, selector, &shards, visibility);
            Ok(Metadata {
                cluster_id: cluster.cluster_id.clone(),
                nodes: nodes.collect(),
                replicas: cluster.replication_factor.min(active),
                topics,
                version: catalog.version().0,
                more,
            })
        })
    }

    /// Returns the advertised address of `node`, as selected by `address`.
    pub fn client_address(
        &self,
        node: NodeId,
        address: impl Fn(&NodeSpec) -> Option<String>,
    ) -> Option<String> {
        self.node.catalog.read(|catalog| address(&catalog.node(node)?.spec))
    }

    /// Whether all nodes advertise an address, and no two the same. `address` picks which of a
    /// node's addresses to compare.
    pub fn has_distinct_addresses(&self, address: impl Fn(&NodeSpec) -> Option<String>) -> bool {
        self.node.catalog.read(|catalog| {
            let mut addresses = Vec::new();
            let mut present = catalog.nodes().filter(|node| node.state != NodeState::Removed);
            present.all(|node| match address(&node.spec) {
                Some(address) if !addresses.contains(&address) => {
                    addresses.push(address);
                    true
                }
                Some(_) | None => false,
            })
        })
    }

    /// Returns the cluster id, or `None` before bootstrap.
    pub fn cluster_id(&self) -> Option<String> {
        let of = |catalog: &Catalog| Some(catalog.cluster()?.cluster_id.clone());
        self.node.catalog.read(of)
    }

    /// Returns the name of the active topic with this id.
    pub fn name_of(&self, id: u64) -> Option<String> {
        self.node.catalog.read(|catalog| {
            let topic = catalog.topic(TopicId(id)).filter(|topic| topic.is_active())?;
            Some(topic.name.clone())
        })
    }
}
