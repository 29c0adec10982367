//! Plans replica moves, as pure functions of the catalog. Each [`Move`] is proposed as a command,
//! which is rejected if the placement has changed in the meantime.

mod distribution;
mod drain;
mod leaders;
mod rebalance;
mod repair;
mod shards;

use kontiki_storage::id::{NodeId, ShardId};

pub(super) use self::distribution::ReplicaDistribution;
pub use self::drain::{DrainPlan, plan_drain};
pub use self::leaders::{balanced_leaders, leader_preferences};
pub use self::rebalance::plan_rebalance;
pub use self::repair::plan_repair;
pub use self::shards::{NewShard, plan_shards};
use super::{Catalog, Command, Placement, PlacementVersion};

/// Returns the nodes that host the catalog's voters after its current move.
fn catalog_nodes(catalog: &Catalog) -> Vec<NodeId> {
    let voters = catalog.placement(ShardId::CATALOG).map(Placement::desired_voters);
    voters.unwrap_or_default().iter().map(|replica| replica.node()).collect()
}

/// A planned placement for one shard.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Move {
    /// The shard.
    pub shard: ShardId,
    /// The version of the shard's placement (the list of nodes that host it) from which this move
    /// was planned.
    pub version: PlacementVersion,
    /// The nodes that get one replica each, sorted.
    pub nodes: Vec<NodeId>,
}

impl Move {
    fn of(placement: &Placement, nodes: impl IntoIterator<Item = NodeId>) -> Self {
        let mut nodes: Vec<NodeId> = nodes.into_iter().collect();
        nodes.sort_unstable();
        Self { shard: placement.shard, version: placement.version, nodes }
    }

    /// Returns the command that proposes this move.
    pub fn command(self) -> Command {
        let Self { shard, version, nodes } = self;
        Command::PlaceShard { shard, version, nodes }
    }
}
