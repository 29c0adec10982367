//! The autopilot's stored state: its mode, the reason for each replica move, and outages.

use kontiki_storage::id::{NodeId, ShardId};
use minicbor::{Decode, Encode};

use super::Catalog;

/// Selects the replica moves that a cluster starts without an operator. Each mode includes the
/// previous one.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Encode, Decode)]
#[cbor(index_only)]
pub enum AutopilotMode {
    /// Only rebuilds lost replicas, and drains the nodes that are being removed.
    #[default]
    #[n(0)]
    Off,
    /// Replaces the replicas of nodes that stay down, and adds missing replicas.
    #[n(1)]
    Repair,
    /// Separates racks, relieves full disks and fills new nodes.
    #[n(2)]
    Balance,
}

impl AutopilotMode {
    /// Returns the name on the command line.
    pub fn name(self) -> &'static str {
        match self {
            Self::Off => "off",
            Self::Repair => "repair",
            Self::Balance => "balance",
        }
    }
}

/// The reason for a replica move.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
#[cbor(index_only)]
pub enum MoveReason {
    /// An operator chose the nodes. This [pins](super::Placement::is_pinned) the shard.
    #[n(0)]
    Manual,
    /// An operator requested a rebalance. This unpins the shard.
    #[n(1)]
    Rebalance,
    /// A replica has lost its data.
    #[n(2)]
    ReplicaLost,
    /// A replica's node is being removed.
    #[n(3)]
    NodeRemoval,
    /// A voter, or a replica that is being added, has had too long an [`Outage`].
    #[n(4)]
    NodeDown,
    /// The shard has fewer replicas than it should.
    #[n(5)]
    TooFewReplicas,
    /// Several replicas are in one rack.
    #[n(6)]
    SharedRack,
    /// A replica's disk is nearly full.
    #[n(7)]
    DiskUsage,
    /// Another node has at least two replicas fewer.
    #[n(8)]
    UnevenReplicas,
}

impl MoveReason {
    /// Whether only an enabled autopilot starts such a move.
    pub fn is_automatic(self) -> bool {
        !matches!(self, Self::Manual | Self::Rebalance | Self::ReplicaLost | Self::NodeRemoval)
    }

    /// Returns the stable, machine-readable name.
    pub fn name(self) -> &'static str {
        match self {
            Self::Manual => "manual",
            Self::Rebalance => "rebalance",
            Self::ReplicaLost => "replica_lost",
            Self::NodeRemoval => "node_removal",
            Self::NodeDown => "node_down",
            Self::TooFewReplicas => "too_few_replicas",
            Self::SharedRack => "shared_rack",
            Self::DiskUsage => "disk_usage",
            Self::UnevenReplicas => "uneven_replicas",
        }
    }
}

/// The time for which a replica has not worked. It is a duration and not a start time, so that the
/// time in which the whole cluster was down does not count.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub struct Outage {
    /// The replica's shard.
    #[cbor(n(0), with = "crate::codec::id")]
    pub shard: ShardId,
    /// The replica's node.
    #[cbor(n(1), with = "crate::codec::id")]
    pub node: NodeId,
    /// The time that counts towards its replacement.
    #[n(2)]
    pub duration_ms: u64,
}

impl Catalog {
    /// Returns the outages that the catalog's leader has last recorded.
    pub fn outages(&self) -> &[Outage] {
        self.cluster().and_then(|cluster| cluster.outages.as_deref()).unwrap_or_default()
    }

    /// Returns the autopilot's mode.
    pub fn autopilot(&self) -> AutopilotMode {
        self.cluster().and_then(|cluster| cluster.autopilot).unwrap_or_default()
    }
}
