//! Tracks the distribution of replicas over the active nodes, and picks the node for the next
//! replica.

use std::collections::BTreeMap;

use kontiki_storage::id::NodeId;

use crate::{Catalog, NodeState};

#[derive(Debug, Clone)]
struct Seat {
    rack: Option<String>,
    replicas: usize,
}

/// The active nodes, each with its planned number of replicas.
#[derive(Debug, Clone)]
pub(crate) struct Spread {
    seats: BTreeMap<NodeId, Seat>,
}

impl Spread {
    /// Returns the distribution after all moves in progress have completed.
    pub(crate) fn of(catalog: &Catalog) -> Self {
        let active = catalog.nodes().filter(|node| node.state == NodeState::Active);
        let seats = active.map(|node| {
            let rack = node.spec.rack.clone();
            (node.spec.node, Seat { rack, replicas: 0 })
        });
        let mut spread = Self { seats: seats.collect() };
        for replica in catalog.placements().flat_map(|placement| placement.goal()) {
            spread.take(replica.node());
        }
        spread
    }

    /// Returns the number of active nodes.
    pub(crate) fn nodes(&self) -> usize {
        self.seats.len()
    }

    /// Whether the node is active.
    pub(super) fn has(&self, node: NodeId) -> bool {
        self.seats.contains_key(&node)
    }

    /// Returns the number of replicas on `node`.
    pub(super) fn replicas(&self, node: NodeId) -> usize {
        self.seats.get(&node).map_or(0, |seat| seat.replicas)
    }

    /// Returns the nodes in ascending order of replica count.
    pub(super) fn by_replicas(&self) -> Vec<NodeId> {
        let mut nodes: Vec<NodeId> = self.seats.keys().copied().collect();
        nodes.sort_by_key(|node| (self.replicas(*node), *node));
        nodes
    }

    /// Counts one more replica on `node`.
    pub(crate) fn take(&mut self, node: NodeId) {
        if let Some(seat) = self.seats.get_mut(&node) {
            seat.replicas += 1;
        }
    }

    /// Counts one replica fewer on `node`.
    pub(super) fn give(&mut self, node: NodeId) {
        if let Some(seat) = self.seats.get_mut(&node) {
            seat.replicas -= 1;
        }
    }

    /// Returns how many of `others` are in the same rack as `node`; 0 if its rack is unknown.
    pub(super) fn rack_mates(&self, node: NodeId, others: &[NodeId]) -> usize {
        let rack = |node: &NodeId| self.seats.get(node).and_then(|seat| seat.rack.as_deref());
        let Some(own) = rack(&node) else { return 0 };
        others.iter().filter(|other| **other != node && rack(other) == Some(own)).count()
    }

    /// Picks the node for a new replica of a shard that has replicas on `present`. Prefers an
    /// unused rack, then the node with the fewest replicas.
    pub(crate) fn best(&self, present: &[NodeId]) -> Option<NodeId> {
        let free = self.seats.keys().copied().filter(|node| !present.contains(node));
        free.min_by_key(|node| (self.rack_mates(*node, present), self.replicas(*node), *node))
    }
}
