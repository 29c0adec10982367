//! Tracks the distribution of replicas over the active nodes, and picks the node for the next
//! replica.

use std::collections::BTreeMap;

use kontiki_storage::id::NodeId;

use crate::catalog::{Catalog, NodeState};

#[derive(Debug, Clone)]
struct NodeLoad {
    rack: Option<String>,
    replicas: usize,
}

/// The active nodes, each with its planned number of replicas.
#[derive(Debug, Clone)]
pub(crate) struct ReplicaDistribution {
    loads: BTreeMap<NodeId, NodeLoad>,
}

impl ReplicaDistribution {
    /// Returns the distribution after all moves in progress have completed.
    pub(crate) fn of(catalog: &Catalog) -> Self {
        let active = catalog.nodes().filter(|node| node.state == NodeState::Active);
        let loads = active.map(|node| {
            let rack = node.spec.rack.clone();
            (node.spec.node, NodeLoad { rack, replicas: 0 })
        });
        let mut distribution = Self { loads: loads.collect() };
        for replica in catalog.placements().flat_map(|placement| placement.desired_voters()) {
            distribution.add_replica(replica.node());
        }
        distribution
    }

    /// Stops counting the catalog's replicas on `nodes`. The catalog carries no records, so
    /// counting it would leave the other nodes with more than their share of them.
    pub(super) fn exclude_catalog(&mut self, nodes: impl IntoIterator<Item = NodeId>) {
        nodes.into_iter().for_each(|node| self.remove_replica(node));
    }

    /// Picks the nodes of a new shard, and counts its replicas. Returns fewer nodes than
    /// `replication_factor` if fewer are active.
    pub(crate) fn add_shard(&mut self, replication_factor: u32, avoided: &[NodeId]) -> Vec<NodeId> {
        let mut nodes = Vec::new();
        for _ in 0..replication_factor {
            let Some(node) = self.best_node(&nodes, avoided) else { break };
            self.add_replica(node);
            nodes.push(node);
        }
        nodes
    }

    /// Whether the node is active.
    pub(super) fn contains(&self, node: NodeId) -> bool {
        self.loads.contains_key(&node)
    }

    /// Returns the number of replicas on `node`.
    pub(super) fn replicas(&self, node: NodeId) -> usize {
        self.loads.get(&node).map_or(0, |load| load.replicas)
    }

    /// Returns the active nodes.
    pub(super) fn nodes(&self) -> impl Iterator<Item = NodeId> {
        self.loads.keys().copied()
    }

    /// Counts one more replica on `node`.
    pub(crate) fn add_replica(&mut self, node: NodeId) {
        if let Some(load) = self.loads.get_mut(&node) {
            load.replicas += 1;
        }
    }

    /// Counts one replica fewer on `node`.
    pub(super) fn remove_replica(&mut self, node: NodeId) {
        if let Some(load) = self.loads.get_mut(&node) {
            load.replicas -= 1;
        }
    }

    /// Returns how many of `others` are in the same rack as `node`; 0 if its rack is unknown.
    pub(super) fn same_rack_count(&self, node: NodeId, others: &[NodeId]) -> usize {
        let rack = |node: &NodeId| self.loads.get(node).and_then(|load| load.rack.as_deref());
        let Some(own) = rack(&node) else { return 0 };
        others.iter().filter(|other| **other != node && rack(other) == Some(own)).count()
    }

    /// Picks the node for a new replica of a shard that has replicas on `present`. Prefers an
    /// unused rack, then a node that is not `avoided`, then the one with the fewest replicas.
    pub(crate) fn best_node(&self, present: &[NodeId], avoided: &[NodeId]) -> Option<NodeId> {
        let free = self.nodes().filter(|node| !present.contains(node));
        free.min_by_key(|node| {
            (
                self.same_rack_count(*node, present),
                avoided.contains(node),
                self.replicas(*node),
                *node,
            )
        })
    }
}
