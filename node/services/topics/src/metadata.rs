//! What a client needs to talk to leaders: nodes, topics, partitions and who leads them.

use std::collections::BTreeMap;

use kontiki_state::catalog::{Catalog, NodeSpec, NodeState, PartitionPlacement, Topic};
use kontiki_storage::id::{NodeId, ReplicaId, ShardId, TopicId};

use kontiki_shards::options::bounds;
use kontiki_shards::{Code, Error, Kind};

use crate::{Topics, Visible};

/// Which topics.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Which {
    /// These; at most [`kontiki_shards::options::bounds::TOPICS_MAX`].
    Named(Vec<String>),
    /// Those with these ids; as many.
    Identified(Vec<u64>),
    /// All.
    All,
    /// Those after a name, by name, with so many partitions and some more: a page.
    After {
        /// The name.
        name: String,
        /// At least one topic is returned, however many it has.
        partitions_max: usize,
    },
}

/// A node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NodeInfo {
    /// Its number.
    pub node: u32,
    /// Where clients reach it.
    pub client_address: String,
    /// Where it stands.
    pub rack: Option<String>,
}

/// A partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PartitionInfo {
    /// Its number.
    pub partition: u32,
    /// The shard that hosts it.
    pub shard: u32,
    /// The node that leads it, where it is known.
    pub leader: Option<u32>,
    /// Raft term of the shard, as far as this node knows.
    pub leader_epoch: u64,
    /// The nodes that have a replica.
    pub replicas: Vec<u32>,
}

/// A topic.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TopicInfo {
    /// Its name; empty, where an id was asked for that no topic has.
    pub topic: String,
    /// Its id and its partitions.
    pub outcome: Result<(u64, Vec<PartitionInfo>), Error>,
    /// It is a queue.
    pub is_queue: bool,
}

/// An answer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Metadata {
    /// The cluster.
    pub cluster_id: String,
    /// Its nodes, but for removed ones.
    pub nodes: Vec<NodeInfo>,
    /// How many replicas every partition is to have, with the nodes that there are.
    pub replicas: u32,
    /// The topics that were asked for.
    pub topics: Vec<TopicInfo>,
    /// Of the catalog.
    pub version: u64,
    /// More topics follow the last one of a page.
    pub more: bool,
}

/// What partitions are told of the shards that host them.
pub(crate) struct ShardInfos(BTreeMap<ShardId, ShardInfo>);

#[derive(Debug, Clone, Default)]
struct ShardInfo {
    leader: Option<u32>,
    term: u64,
    replicas: Vec<u32>,
}

impl ShardInfos {
    /// The partitions of a topic, in the order of their numbers.
    pub(crate) fn partitions(&self, placed: &[PartitionPlacement]) -> Vec<PartitionInfo> {
        let one = |(partition, at): (u32, &PartitionPlacement)| {
            let ShardInfo { leader, term, replicas } =
                self.0.get(&at.shard).cloned().unwrap_or_default();
            PartitionInfo { partition, shard: at.shard.0, leader, leader_epoch: term, replicas }
        };
        (0..).zip(placed).map(one).collect()
    }
}

impl Topics {
    /// All shards, as this node knows them now.
    pub(crate) fn shard_infos(&self) -> ShardInfos {
        let placed: Vec<(ShardId, Vec<u32>)> = self.node.catalog.look(|catalog| {
            let placements = catalog.placements();
            placements.map(|placement| (placement.shard, nodes_of(&placement.voters))).collect()
        });
        let with_leader = placed.into_iter().map(|(shard, replicas)| {
            let (leader, term) = self.node.router.leader_and_term(shard);
            (shard, ShardInfo { leader: leader.map(|node| node.0), term, replicas })
        });
        ShardInfos(with_leader.collect())
    }
}

/// The nodes of voters, each once: while one is replaced, a node may have two.
fn nodes_of(voters: &[ReplicaId]) -> Vec<u32> {
    let mut nodes: Vec<u32> = voters.iter().map(|replica| replica.node().0).collect();
    nodes.sort_unstable();
    nodes.dedup();
    nodes
}

fn topic_info(topic: &Topic, shards: &ShardInfos) -> TopicInfo {
    let partitions = shards.partitions(&topic.partitions);
    TopicInfo {
        topic: topic.name.clone(),
        outcome: Ok((topic.topic.0, partitions)),
        is_queue: topic.queue.is_some(),
    }
}

fn failed(why: Error, topic: String) -> TopicInfo {
    TopicInfo { topic, outcome: Err(why), is_queue: false }
}

fn hidden(name: &str) -> Error {
    let detail = format!(
        "you may not describe topic {name:?}: an administrator can permit it with `kontiki rule \
         allow`"
    );
    Error::new(Kind::Denied, Code::NOT_PERMITTED, detail)
}

/// The topics, and whether more follow.
fn topics(
    catalog: &Catalog,
    is_current: bool,
    which: Which,
    shards: &ShardInfos,
    seen: &Visible,
) -> (Vec<TopicInfo>, bool) {
    let is_seen = |topic: &&Topic| seen.has(topic);
    let unknown = |name: &str| {
        if is_current { Error::unknown_topic(name) } else { Error::not_caught_up() }
    };
    let found = match which {
        Which::All => {
            let all = catalog.active_topics().filter(is_seen);
            all.map(|topic| topic_info(topic, shards)).collect()
        }
        Which::After { name, partitions_max } => {
            let mut rest = catalog.active_topics_after(&name).filter(is_seen).peekable();
            let (mut page, mut partitions) = (Vec::new(), 0);
            while partitions < partitions_max
                && let Some(topic) = rest.next()
            {
                partitions += topic.partitions.len();
                page.push(topic_info(topic, shards));
            }
            return (page, rest.peek().is_some());
        }
        Which::Named(names) => {
            let one = |name: String| match catalog.topic_named(&name) {
                Some(topic) if seen.has(topic) => topic_info(topic, shards),
                None if seen.has_name(&name) => failed(unknown(&name), name),
                // It is said of topics that don't exist as well.
                Some(_) | None if is_current => failed(hidden(&name), name),
                Some(_) | None => failed(Error::not_caught_up(), name),
            };
            names.into_iter().map(one).collect()
        }
        Which::Identified(ids) => {
            // What may not be seen isn't told from what isn't there.
            let one = |id: u64| match catalog.topic(TopicId(id)).filter(is_seen) {
                Some(topic) if topic.is_active() => topic_info(topic, shards),
                Some(_) | None => failed(unknown(&format!("number {id}")), String::new()),
            };
            ids.into_iter().map(one).collect()
        }
    };
    (found, false)
}

impl Topics {
    /// From this node's copy of the catalog, with the nodes that clients reach, by the addresses
    /// that
    /// `address` gives.
    ///
    /// # Errors
    /// No cluster yet, or too many names.
    pub fn metadata(
        &self,
        which: Which,
        address: impl Fn(&NodeSpec) -> Option<String>,
        seen: &Visible,
    ) -> Result<Metadata, Error> {
        let named = match &which {
            Which::Named(names) => names.len(),
            Which::Identified(ids) => ids.len(),
            Which::All | Which::After { .. } => 0,
        };
        if named > bounds::TOPICS_MAX {
            let expected = format!("at most {}", bounds::TOPICS_MAX);
            return Err(Error::invalid("the number of topics", named, &expected));
        }
        let shards = self.shard_infos();
        if matches!(which, Which::All | Which::After { .. }) {
            self.node.catalog.require_current()?;
        }
        let is_current = self.node.catalog.is_current();
        self.node.catalog.look(|catalog| {
            let cluster = catalog.cluster().ok_or_else(Error::not_ready)?;
            let present = catalog.nodes().filter(|node| node.state != NodeState::Removed);
            let nodes = present.filter_map(|node| {
                let client_address = address(&node.spec)?;
                let rack = node.spec.rack.clone();
                Some(NodeInfo { node: node.spec.node.0, client_address, rack })
            });
            let active = catalog.nodes().filter(|node| node.state == NodeState::Active).count();
            let active = u32::try_from(active).unwrap_or(u32::MAX);
            let (topics, more) = topics(catalog, is_current, which, &shards, seen);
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

    /// Where clients reach a node, by what `address` says.
    #[must_use]
    pub fn client_address(
        &self,
        node: NodeId,
        address: impl Fn(&NodeSpec) -> Option<String>,
    ) -> Option<String> {
        self.node.catalog.look(|catalog| address(&catalog.node(node)?.spec))
    }

    /// Whether clients reach each node at an address of its own, by what `address` says.
    #[must_use]
    pub fn are_apart(&self, address: impl Fn(&NodeSpec) -> Option<String>) -> bool {
        self.node.catalog.look(|catalog| {
            let mut known = Vec::new();
            let mut present = catalog.nodes().filter(|node| node.state != NodeState::Removed);
            present.all(|node| match address(&node.spec) {
                Some(address) if !known.contains(&address) => {
                    known.push(address);
                    true
                }
                Some(_) | None => false,
            })
        })
    }

    /// The cluster's id, once there is one.
    #[must_use]
    pub fn cluster_id(&self) -> Option<String> {
        let of = |catalog: &Catalog| Some(catalog.cluster()?.cluster_id.clone());
        self.node.catalog.look(of)
    }

    /// The name of the topic with this id.
    #[must_use]
    pub fn name_of(&self, id: u64) -> Option<String> {
        self.node.catalog.look(|catalog| {
            let topic = catalog.topic(TopicId(id)).filter(|topic| topic.is_active())?;
            Some(topic.name.clone())
        })
    }
}
