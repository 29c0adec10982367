//! Work done by the leader of a Raft group: gives the group the members that the catalog assigns to
//! it.

use std::collections::BTreeSet;
use std::time::Duration;

use kontiki_raft::{ControlError, Shard, Status};
use kontiki_state::catalog::{Catalog, Command, NodeState, Placement, PlacementVersion};
use kontiki_storage::id::{NodeId, ReplicaId, ShardId};

use super::{Cluster, is_follower};

/// How long a membership change waits for a new replica to catch up before it starts over.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(600);

/// The most log entries that a caught-up replica lacks; see [`crate::lag`] for the other limits.
pub(super) const CAUGHT_UP_LAG_MAX: u64 = 1_000;

impl Cluster {
    /// Starts any membership changes that are needed in the Raft groups that this node leads, each
    /// in its own task.
    pub(super) fn check_groups(&self) {
        let current = self.catalog_is_current();
        for shard in self.0.raft.shards() {
            if !shard.role().ready || shard.has_failed() {
                continue;
            }
            let placement = self.with_catalog(|catalog| catalog.placement(shard.id()).cloned());
            let Some(placement) = placement else {
                if shard.id() == ShardId::CATALOG {
                    self.spawn(shard, |cluster, _| async move {
                        cluster.init_cluster().await;
                    });
                }
                continue;
            };
            // A membership change needs a quorum, so do not attempt one without it.
            if !current || self.matches_placement(&shard, &placement) || !shard.status().has_quorum
            {
                continue;
            }
            // A replaced Raft group must not act for its shard before its replicas are dropped.
            let voters = shard.status().voters;
            if self.with_catalog(|catalog| catalog.is_abandoned_group(shard.id(), &voters)) {
                continue;
            }
            self.spawn(shard, move |cluster, shard| async move {
                let version = placement.version;
                let changed = tokio::select! {
                    biased;
                    changed = cluster.change(&shard, placement) => changed,
                    () = cluster.placement_changed(shard.id(), version) => {
                        Err("the placement was changed concurrently".to_owned())
                    }
                };
                if let Err(reason) = changed {
                    tracing::info!(shard = %shard.id(), reason, "membership change failed; \
                         retrying");
                }
            });
        }
        if self.0.raft.shard(ShardId::CATALOG).is_some_and(|catalog| catalog.role().ready) {
            let cluster = self.clone();
            self.spawn_once(ShardId::NODE, async move { cluster.plan().await });
        } else {
            self.0.autopilot.lock().waiting.clear();
        }
    }

    /// Waits until the catalog changes which replicas the shard should have, which makes a running
    /// membership change obsolete.
    async fn placement_changed(&self, shard: ShardId, version: PlacementVersion) {
        let mut versions = self.0.shards.catalog.watch();
        loop {
            let now = self.with_catalog(|catalog| catalog.placement(shard).map(|it| it.version));
            if now != Some(version) {
                return;
            }
            if versions.changed().await.is_err() {
                return;
            }
        }
    }

    fn matches_placement(&self, shard: &Shard, placement: &Placement) -> bool {
        let status = shard.status();
        let mut voters = status.voters.clone();
        voters.sort_unstable();
        let stray = status
            .learners
            .iter()
            .any(|learner| self.is_stray(placement, &status.learners, *learner));
        let is_settled = placement.initialized && placement.target.is_none() && !shard.is_joint();
        is_settled && voters == placement.voters && !stray
    }

    /// Whether `learner` should be removed from the Raft group because it is no longer needed.
    fn is_stray(&self, placement: &Placement, learners: &[ReplicaId], learner: ReplicaId) -> bool {
        if placement.replicas().contains(&learner) {
            return false;
        }
        if placement.shard != ShardId::CATALOG {
            return true;
        }
        let node = learner.node();
        let removed = self.with_catalog(|catalog| {
            catalog.node(node).is_none_or(|known| known.state == NodeState::Removed)
        });
        let votes = placement.replica_on(node).is_some_and(|r| placement.voters.contains(&r));
        // A former catalog voter is needed as a learner until its node has a new non-voting
        // replica.
        let follows = |other: &ReplicaId| other.node() == node && is_follower(*other);
        let replaced = !is_follower(learner) && learners.iter().any(follows);
        removed || votes || replaced
    }

    fn spawn<F>(&self, shard: Shard, change: impl FnOnce(Self, Shard) -> F)
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let id = shard.id();
        self.spawn_once(id, change(self.clone(), shard));
    }

    /// Runs a membership change of a Raft group in a new task, unless one is already running for
    /// that group.
    fn spawn_once(&self, shard: ShardId, change: impl Future<Output = ()> + Send + 'static) {
        let fresh = self.0.busy.lock().insert(shard);
        if !fresh {
            return;
        }
        let cluster = self.clone();
        self.0.shards.spawn("membership change", async move {
            change.await;
            cluster.0.busy.lock().remove(&shard);
        });
    }

    /// Changes a Raft group's members to those that the catalog assigns to it, and reports the
    /// result to the catalog.
    async fn change(&self, shard: &Shard, placement: Placement) -> Result<(), String> {
        let text = |error: ControlError| error.to_string();
        // A move may have been canceled after its first step, or been reported as done then by an
        // earlier release. In both cases, the catalog's voters are the ones to keep.
        let unfinished = || {
            let members = shard.is_joint().then(|| shard.status().voters)?;
            let has_all = placement.voters.iter().all(|voter| members.contains(voter));
            Some(if has_all { placement.voters.clone() } else { members })
        };
        let target = placement.target.clone().or_else(unfinished);
        if let Some(target) = target.filter(|_| placement.initialized) {
            let status = shard.status();
            let is_listed = placement.replicas().iter().any(|it| status.voters.contains(it));
            if !is_listed && self.with_catalog(Catalog::has_added_shards) {
                // A replaced group, which has no quorum, must not contact the shard's replicas.
                shard.read_barrier().await.map_err(|error| error.to_string())?;
            }
            let known: BTreeSet<ReplicaId> =
                status.voters.iter().chain(&status.learners).copied().collect();
            for replica in target.iter().filter(|replica| !known.contains(replica)) {
                shard.add_learner(*replica).await.map_err(text)?;
            }
            let voters: BTreeSet<ReplicaId> = status.voters.iter().copied().collect();
            let wanted: BTreeSet<ReplicaId> = target.iter().copied().collect();
            if voters != wanted || shard.is_joint() {
                self.wait_caught_up(shard, &wanted).await?;
                self.check_repaired(shard, &voters, &wanted).await?;
                // Every node needs catalog updates, so a removed catalog voter stays on as a
                // learner.
                let retain = shard.id() == ShardId::CATALOG;
                shard.change_voters(wanted.clone(), retain).await.map_err(text)?;
            }
            if !wanted.contains(&shard.replica())
                && let Some(to) = self.successor(&shard.status(), |it| wanted.contains(&it))
            {
                // Best effort: if the transfer fails, the Raft group elects a leader by itself.
                let _ = shard.transfer_leader(to).await;
            }
        }
        let status = shard.status();
        for learner in &status.learners {
            if self.is_stray(&placement, &status.learners, *learner) {
                shard.remove_learner(*learner).await.map_err(text)?;
            }
        }
        self.report(shard, placement.version).await
    }

    /// Waits for new replicas to catch up before they become voters, since a lagging voter would
    /// delay commits.
    async fn wait_caught_up(
        &self,
        shard: &Shard,
        wanted: &BTreeSet<ReplicaId>,
    ) -> Result<(), String> {
        let started = tokio::time::Instant::now();
        loop {
            let status = shard.status();
            let Some(behind) = self.awaited_replica(shard, &status, wanted) else { return Ok(()) };
            if !status.learners.contains(&behind) && !status.voters.contains(&behind) {
                return Err(format!("replica {behind} is no longer a member"));
            }
            if !shard.role().leads {
                return Err("leadership lost".to_owned());
            }
            if started.elapsed() > CATCH_UP_TIMEOUT {
                return Err(format!("timed out waiting for replica {behind} to catch up"));
            }
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    }

    /// Checks that no voter leaves while it may have the only intact copy of a damaged batch. The
    /// removal of a node that is down is not delayed, because that node may never return.
    async fn check_repaired(
        &self,
        shard: &Shard,
        voters: &BTreeSet<ReplicaId>,
        wanted: &BTreeSet<ReplicaId>,
    ) -> Result<(), String> {
        let is_abandoned = |node: NodeId| {
            let state = self.with_catalog(|catalog| catalog.node(node).map(|it| it.state));
            state != Some(NodeState::Active) && !self.0.raft.reachable(node)
        };
        let mut nodes = voters.iter().map(|voter| voter.node());
        let leaves = |node: NodeId| wanted.iter().all(|replica| replica.node() != node);
        if !nodes.clone().any(leaves) || nodes.any(is_abandoned) {
            return Ok(());
        }
        // A new replica has copied the leader's damage, which the leader forgets when it restarts.
        let checked = wanted.iter().map(|replica| replica.node()).chain([self.0.node]);
        self.find_unrepaired(shard.id(), checked.collect::<Vec<_>>()).await.map_or(Ok(()), |node| {
            Err(format!(
                "node {node} has not reported that its batches are intact; see `kontiki cluster \
                 health`"
            ))
        })
    }

    /// Returns a replica for which a change to the `wanted` voters must wait: a new one that has
    /// not caught up, or one without which they have no working majority.
    fn awaited_replica(
        &self,
        shard: &Shard,
        status: &Status,
        wanted: &BTreeSet<ReplicaId>,
    ) -> Option<ReplicaId> {
        let is_lost = |replica: &ReplicaId| {
            self.with_catalog(|it| {
                it.placement(shard.id()).is_some_and(|it| it.lost.contains(replica))
            })
        };
        // On an idle shard, a replica that stores nothing has no lag either.
        let is_working = |replica: &ReplicaId| {
            self.0.raft.reachable(replica.node())
                && self.is_caught_up(shard, status, *replica)
                && !self.has_halted(status, *replica)
                && !is_lost(replica)
        };
        let others = Vec::from_iter(wanted.iter().copied().filter(|it| !is_working(it)));
        let new = others.iter().find(|replica| !status.voters.contains(replica));
        new.or(others.first().filter(|_| 2 * others.len() >= wanted.len())).copied()
    }

    /// Reports a Raft group's voters to the catalog, after confirming that this node still leads
    /// the group.
    async fn report(&self, shard: &Shard, version: PlacementVersion) -> Result<(), String> {
        shard.read_barrier().await.map_err(|error| error.to_string())?;
        if shard.is_joint() {
            return Err("the change of the voters is unfinished".to_owned());
        }
        let voters = shard.status().voters;
        let command = Command::CommitPlacement { shard: shard.id(), version, voters };
        self.propose(command).await.map(|_| ()).map_err(|error| error.to_string())
    }

    /// Whether another replica of a shard is known to have halted. It may still seem caught up.
    pub(super) fn has_halted(&self, own: &Status, replica: ReplicaId) -> bool {
        self.0.shards.router.has_halted(own.shard, replica)
    }
}

/// Returns a replica's lag in entries; `u64::MAX` if it has acknowledged none, as it may not exist
/// yet.
pub(super) fn lag(status: &Status, replica: ReplicaId) -> u64 {
    let matched = status.matched.iter().find(|(id, at)| *id == replica && at.0 > 0);
    matched.map_or(u64::MAX, |(_, at)| status.last.0.saturating_sub(at.0))
}
