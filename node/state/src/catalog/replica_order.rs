//! The order in which Kafka clients see replicas. They take the first as the preferred leader.

use std::collections::BTreeMap;
use std::sync::Arc;

use kontiki_storage::id::{NodeId, ShardId, TopicId};
use minicbor::{Decode, Encode};

use super::{Catalog, plan};

/// The orders that Kafka's reassignments have given the replicas of a shard.
#[derive(Debug, Clone, Default, PartialEq, Eq, Encode, Decode)]
pub struct ReplicaOrder {
    /// The shard's order, whose first node is its preferred leader.
    #[cbor(n(0), with = "crate::codec::id")]
    pub nodes: Vec<NodeId>,
    /// The order of each partition that a reassignment has named, by topic and partition number.
    /// Tools verify a reassignment by comparing these, although a shard has only one leader.
    #[cbor(n(1), with = "crate::codec::id")]
    pub partitions: BTreeMap<TopicId, BTreeMap<u32, Vec<NodeId>>>,
}

/// The preferred leaders and assigned orders of all shards, at one version of the catalog.
#[derive(Debug, Clone, Default)]
pub struct ReplicaOrders {
    preferred: BTreeMap<ShardId, NodeId>,
    assigned: BTreeMap<ShardId, Arc<ReplicaOrder>>,
}

impl ReplicaOrders {
    /// Collects the orders of a catalog.
    pub fn of(catalog: &Catalog) -> Self {
        let assigned = catalog.placements().filter_map(|it| Some((it.shard, it.order.clone()?)));
        Self { preferred: plan::leader_preferences(catalog), assigned: assigned.collect() }
    }

    /// Returns the preferred leader of a shard, if it has a voter that may lead.
    pub fn preferred(&self, shard: ShardId) -> Option<NodeId> {
        self.preferred.get(&shard).copied()
    }

    /// Sorts the nodes that host a partition: in the order that it was assigned, or else with the
    /// preferred leader first.
    pub fn sort(&self, shard: ShardId, topic: TopicId, partition: u32, nodes: &mut [NodeId]) {
        let order = self.assigned.get(&shard);
        let own = order.and_then(|order| order.partitions.get(&topic)?.get(&partition));
        if let Some(own) = own.filter(|own| is_permutation(own, nodes)) {
            nodes.copy_from_slice(own);
            return;
        }
        let first = self.preferred(shard);
        let rank = |node: &NodeId| order.and_then(|it| it.nodes.iter().position(|it| it == node));
        nodes.sort_unstable_by_key(|it| (Some(*it) != first, rank(it), Some(*it) < first, *it));
    }
}

/// Whether two lists of distinct nodes differ at most in their order.
pub(super) fn is_permutation(one: &[NodeId], other: &[NodeId]) -> bool {
    one.len() == other.len() && one.iter().all(|node| other.contains(node))
}
