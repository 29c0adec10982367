//! Reconciles this node's replicas with its copy of the catalog.
//!
//! A replica is dropped when the catalog no longer lists it or lists it as lost, unless too few
//! others remain to rebuild it. A replaced one is kept until its shard has a leader with a quorum.
//!
//! A listed replica that is missing locally is created empty, unless it is known to have been a
//! voter: then its data is gone, and it is reported as lost. Creating it is safe because replica
//! ids are never reused, and a replica is synced to disk before it takes part in Raft.

use std::collections::BTreeMap;
use std::time::Duration;

use kontiki_proto::node::control_shard_request::Action;
use kontiki_proto::node::{ControlShardRequest, ControlShardResponse, status_response};
use kontiki_raft::Status;
use kontiki_state::catalog::{Command, NodeState, Placement, PlacementVersion, plan};
use kontiki_storage::id::{NodeId, ReplicaId, ShardId};
use tokio::time::Instant;

use super::peers::PeerTracker;
use super::suspended::works_without;
use super::{Cluster, is_follower, new_follower};

/// The version of a shard's replica list right after its Raft group was bootstrapped.
const BOOTSTRAPPED: PlacementVersion = PlacementVersion(2);

/// How long a new catalog replica waits for the leader to add it, beyond two check intervals.
const UNLISTED_TIMEOUT: Duration = Duration::from_secs(10);

/// An action that makes this node's replica of a data shard match the catalog.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Step {
    /// Create the replica and, if voters are given, bootstrap its Raft group with them.
    Create(ReplicaId, Option<Vec<ReplicaId>>),
    /// Bootstrap the Raft group of an existing local replica.
    Initialize(Vec<ReplicaId>),
    /// Drop a replica that is no longer needed.
    Drop(ReplicaId),
    /// Report to the catalog that the replica's data is lost.
    Report(ReplicaId),
}

/// Decides whether this node must create, bootstrap or drop its replica of a shard, or report it as
/// lost. `here` holds the local replica's id and a flag that is set if it has failed.
fn step(
    placement: Option<&Placement>,
    node: NodeId,
    here: Option<(ReplicaId, bool)>,
) -> Option<Step> {
    let wanted = placement.and_then(|placement| placement.replica_on(node));
    match (here, wanted) {
        (None, None) => None,
        (None, Some(wanted)) => {
            let placement = placement.expect("the replica comes from the placement");
            if is_presumed_lost(placement, wanted) {
                return Some(Step::Report(wanted));
            }
            let voters = (!placement.initialized).then(|| placement.voters.clone());
            Some(Step::Create(wanted, voters))
        }
        (Some((here, true)), Some(wanted)) if here == wanted => Some(Step::Report(here)),
        (Some((here, false)), Some(wanted)) if here == wanted => {
            let placement = placement.expect("the replica comes from the placement");
            (!placement.initialized).then(|| Step::Initialize(placement.voters.clone()))
        }
        (Some((here, false)), Some(wanted)) if is_later(here, wanted) => None,
        // The shard has lost its quorum, so keep this replica for recovery, whether or not it has
        // failed.
        (Some((here, _)), None) if placement.is_some_and(|it| is_needed_for_recovery(it, here)) => {
            None
        }
        (Some((here, false)), None) if placement.is_some_and(|it| may_still_vote(it, here)) => None,
        (Some((here, _)), _) => Some(Step::Drop(here)),
    }
}

/// Whether the shard may need the vote of a replica that its placement does not assign to the node.
/// During a move, the replica may belong to an earlier target, which Raft adopted before the leader
/// could report it. The catalog lists such replicas only from feature level 8.
fn may_still_vote(placement: &Placement, here: ReplicaId) -> bool {
    placement.target.is_some() && !placement.lost.contains(&here)
}

/// Whether a replica that is missing on its node must be treated as lost.
fn is_presumed_lost(placement: &Placement, replica: ReplicaId) -> bool {
    if !placement.initialized || !placement.voters.contains(&replica) {
        return false;
    }
    // A replica added after bootstrap (incarnation > 1) became a voter only after catching up, so
    // it once existed here and is lost. An original voter may just not have started yet. It counts
    // as lost only if the membership has changed and the other voters form a majority.
    let healthy =
        placement.voters.iter().filter(|it| **it != replica && !placement.lost.contains(it));
    let is_dispensable = healthy.count() * 2 > placement.voters.len();
    replica.incarnation() > 1 || (placement.version > BOOTSTRAPPED && is_dispensable)
}

/// Whether this replica is a voter of a shard that has lost its quorum for good. It may hold the
/// only copy of the data, so it is kept for manual recovery.
fn is_needed_for_recovery(placement: &Placement, here: ReplicaId) -> bool {
    let voters = &placement.voters;
    let lost = voters.iter().filter(|voter| placement.lost.contains(voter)).count();
    voters.contains(&here) && (voters.len() - lost) * 2 <= voters.len()
}

/// Whether `step` would drop a replica that may be needed to recover a shard without a quorum.
/// `others` is the replica status of other nodes, which can show that the shard still works.
fn drops_needed_replica(
    placement: &Placement,
    step: &Step,
    others: &[status_response::Shard],
) -> bool {
    matches!(step, Step::Drop(here) if is_needed_for_recovery(placement, *here))
        && !works_without(placement.shard, &placement.lost, others)
}

/// Whether `step` would drop a replaced replica although `others` show no quorum of its shard. The
/// voters may have been lost while this node was down, which leaves only this copy for recovery.
fn may_drop_last_copy(
    placement: &Placement,
    step: &Step,
    others: &[status_response::Shard],
) -> bool {
    // A starting shard has no data, and gets no quorum until its abandoned replicas are replaced.
    placement.initialized
        && matches!(step, Step::Drop(here) if !placement.voters.contains(here))
        && !works_without(placement.shard, &placement.lost, others)
}

/// Whether the local replica is newer than `wanted`, the one that the catalog lists for this node.
/// If so, `wanted` is obsolete and must not be created again.
fn is_later(here: ReplicaId, wanted: ReplicaId) -> bool {
    !is_follower(here) && here.incarnation() > wanted.incarnation()
}

impl Cluster {
    /// Returns the peer addresses of all nodes that are not removed. Without a catalog, returns the
    /// stored members.
    pub(super) fn known_nodes(&self) -> BTreeMap<NodeId, String> {
        let known = self.with_catalog(|catalog| -> BTreeMap<NodeId, String> {
            let nodes = catalog.nodes().filter(|node| node.state != NodeState::Removed);
            nodes.map(|node| (node.spec.node, node.spec.peer_address.clone())).collect()
        });
        if !known.is_empty() {
            return known;
        }
        let membership = self.identity().membership;
        let members = membership.into_iter().flat_map(|membership| membership.members);
        members.map(|(node, address)| (NodeId(node), address)).collect()
    }

    /// Updates the nodes that Raft connects to. Removed nodes stay included while they replicate
    /// the catalog, so that they learn of their removal.
    pub(super) fn update_peers(&self, reachable: &mut PeerTracker) {
        let mut nodes = self.known_nodes();
        let members: Vec<NodeId> = nodes.keys().copied().collect();
        if let Some(catalog) = self.0.raft.shard(ShardId::CATALOG) {
            let learners = catalog.status().learners;
            self.with_catalog(|catalog| {
                for learner in learners {
                    if let Some(node) = catalog.node(learner.node()) {
                        let address = || node.spec.peer_address.clone();
                        nodes.entry(node.spec.node).or_insert_with(address);
                    }
                }
            });
        }
        reachable.override_addresses(&self.0.raft, &self.0.initial_members, &mut nodes);
        // Advertise this node's configured address to its peers, because the catalog's may be
        // outdated.
        nodes.entry(self.0.node).and_modify(|own| own.clone_from(&self.0.spec.peer_address));
        self.0.raft.set_peers(&nodes);
        if self.catalog_is_current() {
            self.0.raft.set_members(members.into_iter());
        }
    }

    /// Makes the local catalog replica a voter if the catalog assigns one to this node, and a
    /// non-voting follower otherwise.
    pub(super) async fn check_catalog_replica(&self) {
        let raft = &self.0.raft;
        let node = self.0.node;
        if self.resuming().contains(&ShardId::CATALOG) {
            // The replica counts as failed until it has reopened.
            return;
        }
        let failed = raft.failed().into_iter().find(|(shard, _)| *shard == ShardId::CATALOG);
        if let Some((_, failed)) = failed {
            self.replace_corrupt_catalog(failed).await;
            return;
        }
        let Some(shard) = raft.shard(ShardId::CATALOG) else { return };
        let here = shard.replica();
        let placement = self.with_catalog(|catalog| catalog.placement(ShardId::CATALOG).cloned());
        let status = shard.status();
        if is_follower(here) && !status.learners.contains(&here) {
            let _ = self.request_follow(here).await;
            return;
        }
        if self.is_superseded(&status) {
            if self.is_reported_with_other_disk() {
                tracing::error!(
                    "the cluster has replaced this node's data directory with another one: start \
                     the node with that directory, or with an empty one"
                );
                return;
            }
            if !is_follower(here) {
                self.replace_corrupt_catalog(here).await;
                return;
            }
            let _ = self.request_follow(here).await;
        }
        let Some(placement) = placement.filter(|_| self.catalog_is_current()) else { return };
        let version = self.with_catalog(|catalog| catalog.version().0);
        let wanted = placement.replica_on(node);
        let replaced = match wanted {
            Some(wanted) if wanted == here || is_later(here, wanted) => return,
            // The catalog replica assigned to this node once existed here but is gone, so report it
            // as lost.
            Some(wanted) if is_follower(here) && self.was_used(wanted, &placement) => {
                let (shard, replica) = (ShardId::CATALOG, wanted);
                let _ = self.propose(Command::MarkReplicaLost { shard, replica }).await;
                // Ask again to replicate the catalog as a non-voter. Until the loss is recorded,
                // the catalog's leader may silently remove this node's replica.
                let _ = self.request_follow(here).await;
                return;
            }
            // The leader does not add a superseded replica, so a new one would never get entries.
            Some(wanted) if !placement.is_assigned(wanted) => return,
            None if is_follower(here) => return,
            wanted => {
                if let Err(error) = self.store_acted_at(version).await {
                    tracing::warn!(%error, "failed to replace the catalog replica; retrying");
                    return;
                }
                let new = wanted.unwrap_or_else(|| new_follower(node, (self.0.random)()));
                self.replace_catalog(here, new).await
            }
        };
        if let Err(error) = replaced {
            tracing::warn!(%error, "failed to replace the catalog replica; retrying");
        }
    }

    /// Whether a catalog replica has been in use. This node's catalog may be stale, so also asks
    /// the leader and checks which replica this node last dropped.
    fn was_used(&self, replica: ReplicaId, placement: &Placement) -> bool {
        self.identity().membership.and_then(|it| it.dropped_replica) == Some(replica.0)
            || placement.voters.contains(&replica)
            || self.catalog_leader_reports(|leader| leader.voters.contains(&replica.0))
    }

    /// Whether the catalog's leader no longer replicates to this replica. That happens when the
    /// node starts from an outdated disk, or when the move that created the replica was canceled
    /// before the replica received its membership.
    fn is_superseded(&self, own: &Status) -> bool {
        let here = own.replica;
        let mut has_successor = false;
        let is_unlisted = self.catalog_leader_reports(|leader| {
            let members = || leader.voters.iter().chain(&leader.learners).map(|id| ReplicaId(*id));
            has_successor = members().any(|member| member.node() == here.node());
            leader.applied_index.min(leader.last_index) >= own.last.0
                && members().all(|member| member != here)
        });
        let was_member = own.voters.contains(&here) || own.learners.contains(&here);
        let mut since = self.0.unlisted_since.lock();
        if !is_unlisted || (was_member && has_successor) {
            *since = None;
            return is_unlisted;
        }
        // The leader may be about to add the replica, or to report the removal of this node.
        let timeout = UNLISTED_TIMEOUT + self.0.options.check_interval() * 2;
        since.get_or_insert_with(Instant::now).elapsed() >= timeout
    }

    /// Replaces this node's corrupt catalog replica once the catalog's leader has accepted a new
    /// one. Until then the old data is kept, because it may be the only copy.
    async fn replace_corrupt_catalog(&self, corrupt: ReplicaId) {
        let new = new_follower(self.0.node, (self.0.random)());
        let raft = &self.0.raft;
        let last = raft.shard(ShardId::CATALOG).map(|shard| shard.status().last);
        if !self.request_follow(new).await {
            tracing::error!(replica = %corrupt, "the catalog replica is corrupt and cannot be \
                 rebuilt yet, because no other node leads the catalog; keeping its data");
            return;
        }
        if let Some(last) = last
            && !raft.stop_replica_at(ShardId::CATALOG, last).await
        {
            // The leader has added the replica meanwhile, and may have made it a voter.
            self.spawn_resume(ShardId::CATALOG);
            return;
        }
        if let Err(error) = self.replace_catalog(corrupt, new).await {
            tracing::warn!(%error, "failed to replace the corrupt catalog replica; retrying");
        }
    }

    /// Asks the catalog's leader to add `replica` as a non-voting member. Returns whether it did.
    async fn request_follow(&self, replica: ReplicaId) -> bool {
        for (node, address) in self.known_nodes() {
            if node == self.0.node {
                continue;
            }
            let request = ControlShardRequest {
                action: Action::FollowCatalog as i32,
                shard: ShardId::CATALOG.0,
                replica: replica.0,
            };
            let result = self
                .with_timeout(self.member_peer(node, &address).control_shard(self.request(request)))
                .await;
            match result {
                Ok(ControlShardResponse { failure: None }) => return true,
                Ok(ControlShardResponse { failure: Some(reason) }) => {
                    tracing::debug!(%node, reason = reason.message, "request to follow the catalog \
                         was rejected");
                }
                Err(reason) => {
                    tracing::debug!(%node, reason = reason.message(), "request to follow the \
                         catalog failed")
                }
            }
        }
        false
    }

    /// Returns the action that each of this node's data replicas needs (such as create or drop),
    /// and the catalog version on which those actions are based.
    fn steps(&self) -> (Vec<(ShardId, Step)>, u64) {
        let node = self.0.node;
        if !self.catalog_is_current() {
            return (Vec::new(), 0);
        }
        let raft = &self.0.raft;
        // List the restarting replicas before the failed ones. Otherwise a replica that recovers
        // between the two reads would be reported as lost.
        let mut suspended = self.resuming().clone();
        let mut here: BTreeMap<ShardId, (ReplicaId, bool)> =
            raft.shards().iter().map(|shard| (shard.id(), (shard.replica(), false))).collect();
        here.extend(raft.failed().into_iter().map(|(shard, replica)| (shard, (replica, true))));
        here.remove(&ShardId::CATALOG);
        // List the replicas that may still recover after listing the failed ones. Otherwise one
        // that fails between the two reads would be reported as lost.
        suspended.extend(raft.suspended().iter().map(|it| it.shard));
        self.with_catalog(|catalog| {
            let mut steps = Vec::new();
            for placement in catalog.placements().filter(|p| p.shard != ShardId::CATALOG) {
                let present = here.remove(&placement.shard);
                let is_suspended = suspended.contains(&placement.shard);
                let is_due = |step: &Step| !is_suspended || !matches!(step, Step::Report(_));
                if let Some(step) = step(Some(placement), node, present).filter(is_due) {
                    steps.push((placement.shard, step));
                }
            }
            (steps, catalog.version().0)
        })
    }

    /// Reconciles the local replicas of all data shards, one at a time.
    pub(super) async fn check_replicas(&self) {
        let is_creation = |(_, step): &(ShardId, Step)| matches!(step, Step::Create(..));
        let (mut steps, mut version) = self.steps();
        if steps.iter().any(is_creation) {
            // Update the catalog before creating replicas. A stale copy may show a lost voter as a
            // new replica, which would then be recreated empty.
            let deadline = Instant::now() + self.0.options.call_timeout();
            match self.0.shards.catalog_barrier(deadline).await {
                Ok(()) => (steps, version) = self.steps(),
                Err(_) => steps.retain(|step| !is_creation(step)),
            }
        }
        self.keep_needed_replicas(&mut steps).await;
        if steps.is_empty() {
            return;
        }
        if let Err(error) = self.store_acted_at(version).await {
            tracing::warn!(%error, "failed to reconcile replicas; retrying");
            return;
        }
        let preferred = self.with_catalog(plan::leader_preferences);
        for (shard, step) in steps {
            if let Err(reason) = self.run_step(shard, step, &preferred).await {
                tracing::warn!(%shard, reason, "failed to reconcile a replica; retrying");
            }
        }
    }

    /// Cancels the planned drop of any replica that may be needed to recover a shard without a
    /// quorum.
    async fn keep_needed_replicas(&self, steps: &mut Vec<(ShardId, Step)>) {
        let described = self.latest();
        let is_unsafe = |(shard, step): &(ShardId, Step), others: &[status_response::Shard]| {
            // A known leader saves the poll: a replaced replica misleads this node's routing.
            let is_led =
                described.shards.iter().any(|it| it.shard == *shard && it.leader.is_some());
            self.with_catalog(|catalog| {
                catalog.placement(*shard).is_some_and(|it| {
                    drops_needed_replica(it, step, others)
                        || !is_led && may_drop_last_copy(it, step, others)
                })
            })
        };
        if steps.iter().any(|step| is_unsafe(step, &[])) {
            let others = Box::pin(self.poll_remote_replicas()).await;
            steps.retain(|step| !is_unsafe(step, &others));
        }
    }

    async fn run_step(
        &self,
        shard: ShardId,
        step: Step,
        preferred: &BTreeMap<ShardId, NodeId>,
    ) -> Result<(), String> {
        let raft = &self.0.raft;
        let text = |error: kontiki_raft::ControlError| error.to_string();
        match step {
            Step::Create(replica, voters) => {
                raft.create_replica(shard, replica).await.map_err(text)?;
                if let Some(voters) = voters {
                    raft.initialize(shard, &voters).await.map_err(text)?;
                    if preferred.get(&shard) == Some(&self.0.node) {
                        // Otherwise the leader would move after `leader_keep_ms`, under load.
                        let raft = raft.clone();
                        let campaign = async move { raft.campaign_in_new_shard(shard).await };
                        self.0.shards.spawn("first election", campaign);
                    }
                }
                Ok(())
            }
            Step::Initialize(voters) => {
                let started = raft.shard(shard).is_some_and(|s| !s.status().voters.is_empty());
                if started { Ok(()) } else { raft.initialize(shard, &voters).await.map_err(text) }
            }
            Step::Drop(replica) => raft.drop_replica(shard, replica).await.map_err(text),
            Step::Report(replica) => {
                let lost = Command::MarkReplicaLost { shard, replica };
                self.propose(lost).await.map(|_| ()).map_err(|error| error.to_string())
            }
        }
    }
}

#[cfg(test)]
mod tests;
