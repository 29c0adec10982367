//! Protects one replica, and its shard, while the node's disk is slow or hangs.
//!
//! - openraft's core task blocks until a vote or truncation is synced. Requests are rejected
//!   meanwhile, and the replica starts no election until the leader has had time to reach it again.
//! - If the other voters are responsive and form a quorum, a stalled replica *withdraws*: it steps
//!   down as leader, starts no election, and rejects requests. This works even while the core is
//!   blocked.
//! - Otherwise the quorum depends on the replica, which participates as fast as its disk allows.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures_util::FutureExt as _;
use kontiki_storage::id::{NodeId, ReplicaId};
use openraft::async_runtime::watch::WatchReceiver as _;
use tokio::time::{Instant, sleep_until, timeout_at};

use crate::mutant::{self, Mutant};
use crate::options::{Options, is_one_batch};
use crate::shard::Shard;
use crate::syncs::{CHECK_INTERVAL, SyncMonitor};

/// If a disk sync takes longer than this, the replica rejects Raft requests even if the quorum
/// depends on it. Otherwise openraft's pending responses would pile up until the sync ends.
const PENDING_MAX: Duration = Duration::from_secs(30);

/// The task that handles disk stalls for one replica.
pub(crate) struct StallGuard {
    shard: Shard,
    syncs: Arc<SyncMonitor>,
    /// How long a replica waits after its disk recovers before it may start an election. The leader
    /// may have stopped sending it heartbeats during the stall, and needs time to resume.
    grace: Duration,
    /// How long a replica with a stalled disk waits for another leader to be elected before it
    /// takes part in Raft again.
    election_wait: Duration,
}

impl StallGuard {
    pub(crate) fn new(shard: Shard, syncs: Arc<SyncMonitor>, options: &Options) -> Self {
        let election = Duration::from_millis(options.election_timeout_ms_max);
        Self { shard, syncs, grace: election * 8, election_wait: election * 20 }
    }

    /// Handles disk stalls until the replica stops. Does nothing while disk syncs are fast.
    pub(crate) async fn run(self) {
        let mut closed = self.shard.0.progress.machine_closed.subscribe();
        let mut delayed = self.syncs.watch_delayed();
        let guard = async {
            // Only this task switches elections on and off, so it also ends a restart's promise.
            if let Some(promise) = self.shard.0.promise {
                tokio::select! {
                    biased;
                    () = promise.wait_expired() => {
                        self.shard.0.raft.runtime_config().elect(true);
                        crate::failover::after_restart(&self.shard, promise.leader).await;
                    }
                    () = delayed.wait_for(|delayed| *delayed).map(drop) => {
                        self.guard_while_delayed().await;
                    }
                }
            }
            loop {
                // Cannot fail: `self` keeps the sender alive.
                let _ = delayed.wait_for(|delayed| *delayed).await;
                self.guard_while_delayed().await;
            }
        };
        tokio::select! {
            biased;
            () = closed.wait_for(|closed| *closed).map(drop) => {}
            () = guard => {}
        }
    }

    async fn guard_while_delayed(&self) {
        let (raft, progress) = (&self.shard.0.raft, &self.shard.0.progress);
        let mut ping = None;
        let mut replaceable_since = None;
        let mut elect_from = Instant::now();
        loop {
            let next = Instant::now() + CHECK_INTERVAL;
            // Ping openraft's core task to see whether it is blocked. Keep waiting for an
            // unanswered ping instead of sending another.
            let response = ping.get_or_insert_with(|| raft.with_raft_state(|_| ()).boxed());
            let is_blocked = timeout_at(next, response).await.is_err();
            if !is_blocked {
                ping = None;
            }
            let is_withdrawn = self.update_withdrawal(&mut replaceable_since);
            let rejects = is_blocked || is_withdrawn || self.syncs.pending() > PENDING_MAX;
            progress.set_rejecting(rejects);
            // The leader may stop sending heartbeats while this replica does not respond. Postpone
            // elections, so that the missing heartbeats do not trigger one.
            if rejects || self.is_late_to_acknowledge() {
                elect_from = Instant::now() + self.grace;
            }
            let may_elect = Instant::now() >= elect_from
                && self.shard.0.promise.is_none_or(|promise| promise.is_expired());
            raft.runtime_config().elect(may_elect);
            sleep_until(next).await;
            if may_elect && !self.syncs.is_stalled() && self.syncs.pending() < CHECK_INTERVAL {
                return;
            }
        }
    }

    /// Whether this replica has appended log entries that are waiting for a slow disk sync.
    fn is_late_to_acknowledge(&self) -> bool {
        let log = &self.shard.0.log;
        let appended = *log.appended().borrow();
        self.syncs.pending() >= CHECK_INTERVAL
            && log.wait_flushed(appended).now_or_never().is_none()
    }

    /// Decides whether this replica stops taking part in Raft because its disk is stalled, and
    /// returns true if so. If it is the leader, it also transfers its leadership.
    fn update_withdrawal(&self, replaceable_since: &mut Option<Instant>) -> bool {
        let progress = &self.shard.0.progress;
        let peers = self.syncs.responsive_peers();
        let successor = self.successor(&peers);
        // If this replica was re-elected despite its stalled disk, it steps down again only once a
        // quorum of other voters has acknowledged its entries. Otherwise the shard might never keep
        // a leader.
        if self.shard.role().leads && self.successor(&self.followers_among(&peers)).is_some() {
            *replaceable_since = None;
        }
        *replaceable_since = successor.map(|_| replaceable_since.unwrap_or_else(Instant::now));
        // Resume taking part in Raft if no other leader appears within `election_wait`. The other
        // nodes may be reachable but unable to vote, for example because their replicas are
        // corrupt.
        let is_withdrawn = replaceable_since.is_some_and(|since| {
            let last_contact =
                progress.last_heartbeat_at().map_or(since, |last_contact| last_contact.max(since));
            last_contact.elapsed() < self.election_wait
        });
        let has_resigned = progress.set_withdrawn(is_withdrawn);
        if is_withdrawn {
            self.shard.0.submitter.abandon();
        }
        if let Some(to) = successor.filter(|_| has_resigned) {
            tracing::warn!(shard = %self.shard.id(), to = %to.node(),
                "transferring leadership because the disk is stalled");
            // Do not wait for the leadership transfer. If openraft is too blocked to perform it, it
            // sends no heartbeats either, so the other replicas elect a new leader anyway.
            let raft = self.shard.0.raft.clone();
            tokio::spawn(async move { raft.trigger().transfer_leader(to.0).await.is_ok() });
        }
        is_withdrawn
    }

    /// Returns those of the nodes `peers` that have acknowledged a log entry to this leader in its
    /// current term.
    fn followers_among(&self, peers: &BTreeSet<NodeId>) -> BTreeSet<NodeId> {
        let receiver = self.shard.0.raft.metrics();
        let metrics = receiver.borrow_watched();
        let acknowledged = metrics.replication.iter().flatten().filter(|(_, last)| last.is_some());
        let nodes = acknowledged.map(|(id, _)| ReplicaId(*id).node());
        nodes.filter(|node| peers.contains(node)).collect()
    }

    /// Chooses the next leader: the most up-to-date voter on the nodes `peers`. Returns `None` if
    /// the voters on those nodes are not a quorum.
    fn successor(&self, peers: &BTreeSet<NodeId>) -> Option<ReplicaId> {
        if peers.is_empty() || mutant::is(Mutant::LeadWhileStalled) {
            return None;
        }
        let receiver = self.shard.0.raft.metrics();
        let metrics = receiver.borrow_watched();
        let membership = metrics.membership_config.membership();
        let is_responsive = |id: &u64| peers.contains(&ReplicaId(*id).node());
        let is_quorum =
            |set: &BTreeSet<u64>| set.iter().filter(|id| is_responsive(id)).count() > set.len() / 2;
        if !membership.get_joint_config().iter().all(is_quorum) {
            return None;
        }
        let matched = |id: &u64| Some(metrics.replication.as_ref()?.get(id)?.as_ref()?.index);
        let mut candidates: Vec<u64> = membership.voter_ids().filter(is_responsive).collect();
        // Start at a different candidate for each shard, so that equally good candidates share the
        // leaderships.
        let first =
            usize::try_from(self.shard.id().0).unwrap_or(0).checked_rem(candidates.len())?;
        candidates.rotate_left(first);
        let last = metrics.last_log_index.unwrap_or(0);
        let progress = |at: u64| {
            let bytes = self.shard.0.log.bytes_after(at);
            if is_one_batch(last.saturating_sub(at), bytes) { last } else { at }
        };
        candidates.into_iter().max_by_key(|id| matched(id).map(progress)).map(ReplicaId)
    }
}

#[cfg(test)]
mod tests;
