//! Plans replica moves, as pure functions of the catalog and of [`Observations`]. Each [`Move`] is
//! proposed as a command, which is rejected if the placement has changed in the meantime.
//!
//! The autopilot ([`next`]) and the operator's commands apply the same rules, which are methods of
//! `Planner`.

mod disks;
mod distribution;
mod down;
mod drain;
mod leaders;
mod observations;
mod planner;
mod rebalance;
mod repair;
mod shards;

use kontiki_storage::id::{NodeId, ShardId};

pub(super) use self::distribution::ReplicaDistribution;
pub use self::drain::{DrainPlan, plan_drain};
pub use self::leaders::{balanced_leaders, leader_preferences};
pub use self::observations::{
    DiskUsage, Liveness, NodeObservation, Observations, ShardObservation,
};
use self::planner::{Pace, Planner};
pub use self::rebalance::plan_rebalance;
pub use self::shards::{NewShard, plan_shards};
use super::{AutopilotMode, Catalog, Command, MoveReason, NodeState, Placement, PlacementVersion};

/// Returns the moves that should start now in the catalog's autopilot mode, and those that must
/// wait. For fixed observations, completing the moves and planning again terminates.
pub fn next(catalog: &Catalog, observations: &Observations) -> Plan {
    let mut planner = Planner::new(catalog, observations, Pace::Gradual);
    planner.replace_lost_replicas();
    for node in catalog.nodes().filter(|node| node.state == NodeState::Draining) {
        planner.drain(node.spec.node);
    }
    if catalog.autopilot() >= AutopilotMode::Repair {
        planner.replace_down_nodes();
        planner.add_missing_replicas();
    }
    if catalog.autopilot() >= AutopilotMode::Balance {
        planner.suspend(observations.has_mixed_releases.then_some(Blocker::MixedReleases));
        planner.relieve_disks();
        planner.suspend(observations.unstable_node().map(Blocker::UnstableNode));
        planner.spread_across_racks();
        planner.balance();
    }
    planner.finish()
}

/// Returns the nodes that host the catalog's voters after its current move.
fn catalog_nodes(catalog: &Catalog) -> Vec<NodeId> {
    catalog.placement(ShardId::CATALOG).map(Placement::desired_nodes).unwrap_or_default()
}

/// The result of [`next`].
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Plan {
    /// The moves to propose, at most one per shard.
    pub moves: Vec<Move>,
    /// The moves that cannot start yet, most urgent first.
    pub waiting: Vec<WaitingMove>,
}

/// A planned placement for one shard.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Move {
    /// The shard.
    pub shard: ShardId,
    /// The version of the shard's placement (the list of nodes that host it) from which this move
    /// was planned.
    pub version: PlacementVersion,
    /// The nodes that get one replica each.
    pub nodes: Vec<NodeId>,
    /// The reason for the move.
    pub reason: MoveReason,
}

impl Move {
    fn of(placement: &Placement, mut nodes: Vec<NodeId>, reason: MoveReason) -> Self {
        nodes.sort_unstable();
        Self { shard: placement.shard, version: placement.version, nodes, reason }
    }

    /// Returns the command that proposes this move at the catalog's feature level.
    pub fn command(self, catalog: &Catalog) -> Command {
        let Self { shard, version, nodes, reason } = self;
        let level = catalog.cluster().map(|cluster| cluster.feature_level);
        let reason = (level >= Some(super::FeatureLevel::AUTOPILOT)).then_some(reason);
        Command::PlaceShard { shard, version, nodes, reason }
    }
}

/// A move that is needed, but cannot start.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct WaitingMove {
    /// The shard.
    pub shard: ShardId,
    /// The node that should lose its replica; `None` if a replica should be added.
    pub from: Option<NodeId>,
    /// The reason for the move.
    pub reason: MoveReason,
    /// The condition that prevents it.
    pub blocker: Blocker,
}

/// A condition that prevents a move.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Blocker {
    /// Too few active nodes have no replica of the shard.
    NoNode,
    /// Every other node would put more of the shard's replicas into one rack.
    SharedRack,
    /// Every eligible node, such as this one, is unreachable or cannot write.
    Unavailable(NodeId),
    /// The replica would fill the disk of every eligible node beyond this percentage.
    NoSpace(u8),
    /// The shard has no leader with a quorum.
    NoLeader,
    /// The shard's leader still reaches this node, although the catalog's leader does not.
    StillConnected(NodeId),
    /// The replica on this node has not been down for long enough.
    RecentlyDown(NodeId),
    /// This node has recently started or stopped.
    UnstableNode(NodeId),
    /// The nodes run different releases.
    MixedReleases,
    /// This target node is receiving another replica.
    Receiving(NodeId),
}
