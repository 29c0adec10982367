//! The planner's inputs that the catalog does not store. A missing value is unknown, not zero.

use std::collections::BTreeMap;

use kontiki_storage::id::{NodeId, ShardId};

/// The state of nodes and shards, as one node sees it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Observations {
    /// The nodes that are not removed. A missing node gets no replica, and does not count as down.
    pub nodes: BTreeMap<NodeId, NodeObservation>,
    /// The shards that have a leader with a quorum.
    pub shards: BTreeMap<ShardId, ShardObservation>,
    /// Whether the nodes run different releases.
    pub has_mixed_releases: bool,
}

impl Observations {
    pub(super) fn liveness(&self, node: NodeId) -> Option<Liveness> {
        self.nodes.get(&node).map(|node| node.liveness)
    }

    /// Returns for how long a replica has been down; `None` if it works, or that is unknown.
    pub(super) fn outage(&self, shard: ShardId, node: NodeId) -> Option<Liveness> {
        self.shards.get(&shard)?.down.get(&node).copied()
    }

    pub(super) fn was_abandoned(&self, shard: ShardId, node: NodeId) -> bool {
        self.shards.get(&shard).is_some_and(|it| it.abandoned.contains(&node))
    }

    pub(super) fn bytes(&self, shard: ShardId) -> Option<u64> {
        self.shards.get(&shard)?.bytes
    }

    /// Returns a node that has recently started or stopped, as during a rolling restart.
    pub(super) fn unstable_node(&self) -> Option<NodeId> {
        let is_stable = |node| matches!(self.liveness(node), Some(Liveness::Up | Liveness::Down));
        self.nodes.keys().copied().find(|node| !is_stable(*node))
    }
}

/// The state of a node.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct NodeObservation {
    /// Whether the node is reachable, and for how long.
    pub liveness: Liveness,
    /// Whether its disk is stalled, or so full that it rejects records.
    pub rejects_writes: bool,
    /// The usage of its disk, if known.
    pub disk: Option<DiskUsage>,
    /// Whether a replica has left the node so recently that `disk` may still include it.
    pub is_freeing_space: bool,
}

impl NodeObservation {
    /// Whether the node can take a replica or a leadership now.
    pub fn is_available(&self) -> bool {
        self.liveness <= Liveness::RecentlyUp && !self.rejects_writes
    }
}

/// The state of a node or replica, from the longest uptime to the longest downtime. A node is down
/// while it is unreachable, and a replica while it does not work for any reason.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Liveness {
    /// Reachable for long enough to be balanced.
    #[default]
    Up,
    /// Reachable for a shorter time.
    RecentlyUp,
    /// Down, perhaps because it is restarting.
    RecentlyDown,
    /// Down for long enough that moves to it are redirected.
    Suspect,
    /// Down for long enough to be replaced.
    Down,
}

/// The used and total space of a disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DiskUsage {
    /// The bytes that are not available to the node, including other programs' files.
    pub used_bytes: u64,
    /// The size of the disk.
    pub total_bytes: u64,
}

impl DiskUsage {
    /// Returns the bytes above `percent` of the disk, after adding `bytes`.
    pub(super) fn excess(self, bytes: u64, percent: u8) -> u64 {
        let limit = self.total_bytes / 100 * u64::from(percent);
        self.used_bytes.saturating_add(bytes).saturating_sub(limit)
    }

    pub(super) fn percent(self) -> u64 {
        self.used_bytes / (self.total_bytes / 100).max(1)
    }

    /// Whether a replica is too small for its move to affect the usage.
    pub(super) fn is_negligible(self, bytes: u64) -> bool {
        bytes <= self.total_bytes / 1_000
    }
}

/// The state of a shard that has a leader.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct ShardObservation {
    /// The size of one replica, if known.
    pub bytes: Option<u64>,
    /// The nodes of the voters that have not caught up, for any reason.
    pub lagging: Vec<NodeId>,
    /// The nodes whose replica is down, and for how long.
    pub down: BTreeMap<NodeId, Liveness>,
    /// The nodes that seem to work, but whose replica was recently given up.
    pub abandoned: Vec<NodeId>,
}
