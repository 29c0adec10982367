//! Runs the [planner](plan::next) on the catalog's leader, and proposes its moves.
//!
//! * `observe`: the planner's inputs
//! * `outages`: counts the time for which each replica has not worked
//! * `moves`: describes running and waiting moves for operators

pub(crate) mod moves;
mod observe;
mod outages;

use std::collections::BTreeMap;

use kontiki_base::Error;
use kontiki_lock::{Mutex, MutexGuard};
use kontiki_proto::node::status_response::WaitingMove;
use kontiki_shards::boxed;
use kontiki_state::catalog::{AutopilotMode, Catalog, Command, NodeState, plan};
use kontiki_storage::id::{NodeId, ShardId};

use self::observe::NodeTimers;
use self::outages::Outages;
use crate::Cluster;
use crate::health::{Leaders, Reports};

/// The most waiting moves in a status report.
const WAITING_MOVES_MAX: usize = 100;
/// The number of check intervals between two measurements of the replicas' sizes.
const CHECKS_PER_MEASUREMENT: u32 = 10;

/// The autopilot's state in memory. Losing it only delays moves.
#[derive(Default)]
pub(crate) struct Autopilot(Mutex<State>);

#[derive(Default)]
pub(crate) struct State {
    pub(crate) timers: NodeTimers,
    outages: Outages,
    /// The size of each local replica.
    pub(crate) sizes: BTreeMap<ShardId, u64>,
    /// The waiting moves of this node's latest plan; empty unless it leads the catalog.
    pub(crate) waiting: Vec<WaitingMove>,
}

impl Autopilot {
    pub(crate) fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock()
    }
}

impl Cluster {
    /// Sets the autopilot's mode. Running moves continue.
    #[boxed]
    pub async fn set_autopilot(&self, mode: AutopilotMode) -> Result<(), Error> {
        self.propose(Command::SetAutopilot(mode)).await?;
        self.0.shards.sync_catalog_all().await;
        Ok(())
    }

    /// Counts the outages of all replicas, as part of a health check. `is_current` tells whether
    /// this node is in contact with the catalog's quorum; otherwise no time is counted.
    pub(crate) fn count_outages(
        &self,
        catalog: &Catalog,
        leaders: &Leaders<'_>,
        reports: &Reports,
        is_current: bool,
    ) {
        let conditions = catalog.placements().flat_map(|placement| {
            let leadership = leaders.get(&placement.shard).filter(|_| is_current);
            outages::conditions(placement, leadership, reports)
        });
        let (stored, now) = (catalog.outages(), tokio::time::Instant::now());
        let outages = &mut self.0.autopilot.lock().outages;
        outages.update(conditions, stored, &self.0.options, now);
        outages.forget_explained(reports);
    }

    async fn store_outages(&self) {
        let changed = self.with_catalog(|catalog| {
            self.0.autopilot.lock().outages.changed(catalog.outages(), &self.0.options)
        });
        if let Some(outages) = changed
            && let Err(error) = self.propose(Command::RecordOutages(outages)).await
        {
            tracing::debug!(%error, "failed to store the outages of replicas");
        }
    }

    /// Starts the next replica moves, and removes the leaving nodes that hold no more replicas.
    /// Runs on the catalog's leader.
    pub(crate) async fn plan(&self) {
        let described = self.latest();
        let (mode, plan) = self.with_catalog(|catalog| {
            (catalog.autopilot(), plan::next(catalog, &self.observe(catalog, &described)))
        });
        let describe = |waiting| moves::report(waiting, &self.0.options);
        let mut waiting = Vec::from_iter(plan.waiting.iter().map(describe));
        waiting.sort_by_key(|waiting| !waiting.blocked);
        waiting.truncate(WAITING_MOVES_MAX);
        self.0.autopilot.lock().waiting = waiting;
        for planned in plan.moves {
            if self.with_catalog(Catalog::autopilot) != mode {
                return;
            }
            let (shard, reason) = (planned.shard, planned.reason.name());
            let nodes = Vec::from_iter(planned.nodes.iter().map(|node| node.0));
            match self.place(planned).await {
                Ok(()) => tracing::info!(%shard, ?nodes, reason, "moving replicas"),
                Err(error) => tracing::debug!(%shard, %error, "failed to propose a planned move"),
            }
        }
        for node in self.with_catalog(drained_nodes) {
            if let Err(error) = self.propose(Command::RemoveNode { node }).await {
                tracing::debug!(%node, %error, "failed to remove a drained node");
            }
        }
        if self.0.shards.catalog.is_at_floor() {
            self.store_outages().await;
        }
    }

    /// Proposes a move.
    pub(crate) async fn place(&self, planned: plan::Move) -> Result<(), Error> {
        self.propose(self.with_catalog(|catalog| planned.command(catalog))).await.map(drop)
    }

    /// Measures the local replicas periodically. Never returns.
    pub(crate) async fn measure_replicas(self) {
        let interval = self.0.options.check_interval();
        loop {
            let sizes = self.0.raft.replica_sizes();
            // A node that has just started has no data replicas yet.
            let checks = if sizes.len() > 1 { CHECKS_PER_MEASUREMENT } else { 1 };
            self.0.autopilot.lock().sizes = sizes;
            tokio::time::sleep(interval.saturating_mul(checks)).await;
        }
    }
}

fn drained_nodes(catalog: &Catalog) -> Vec<NodeId> {
    let draining = catalog.nodes().filter(|node| node.state == NodeState::Draining);
    let is_empty = |node: &NodeId| {
        catalog.placements().flat_map(|it| it.replicas()).all(|replica| replica.node() != *node)
    };
    draining.map(|node| node.spec.node).filter(is_empty).collect()
}
