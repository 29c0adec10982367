//! Linearizable reads: checks that this replica is the leader and has applied all committed
//! entries.

use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use kontiki_storage::id::{LogIndex, ReplicaId};
use openraft::async_runtime::Instant as _;
use openraft::async_runtime::watch::WatchReceiver as _;
use openraft::errors::{LinearizableReadError, RaftError};
use openraft::{LinearizerOption, ReadPolicy};

use super::Shard;
use crate::error::ReadError;
use crate::mutant::{self, Mutant};

/// The state of a leader's contact with a quorum.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum QuorumContact {
    /// openraft accepts writes.
    Recent,
    /// The lease has lapsed, but a quorum is connected and may still renew it. Requests wait.
    Late,
    /// This replica does not lead, or its quorum is disconnected or has been silent for too long.
    Lost,
}

impl Shard {
    /// Whether this replica leads, and has a lease or expects one. It proves nothing about reads.
    pub fn accepts_requests(&self) -> bool {
        self.quorum_contact() != QuorumContact::Lost
    }

    /// Returns the age of the last request that a quorum has answered in this leader's term.
    pub fn quorum_silence(&self) -> Option<Duration> {
        self.0.raft.metrics().borrow_watched().last_quorum_acked.map(|at| at.elapsed())
    }

    pub(super) fn quorum_contact(&self) -> QuorumContact {
        if !self.role().leads {
            return QuorumContact::Lost;
        }
        let receiver = self.0.raft.metrics();
        let metrics = receiver.borrow_watched();
        let voters = || metrics.membership_config.membership().voter_ids().map(ReplicaId);
        let age = metrics.last_quorum_acked.map(|acked| acked.elapsed());
        if age.is_some_and(|age| age < self.0.submitter.lease()) || voters().eq([self.replica()]) {
            return QuorumContact::Recent;
        }
        let voters = Vec::from_iter(voters());
        drop(metrics);
        let is_connected = |voter: &&ReplicaId| {
            **voter == self.replica() || self.0.links.get(voter.node()).is_some_and(|it| it.is_up())
        };
        let is_late = voters.iter().filter(is_connected).count() * 2 > voters.len()
            && age.or_else(|| self.term_age()).is_some_and(|age| age < self.silence_max());
        if is_late { QuorumContact::Late } else { QuorumContact::Lost }
    }

    /// A leader waits for its followers for as long as they would wait for it.
    pub(super) fn silence_max(&self) -> Duration {
        self.0.submitter.lease() + self.0.links.load.patience()
    }

    /// Whether this replica holds a valid leader lease now. Call it after a read: `true` proves
    /// that the data was current, even if the process paused in between.
    pub fn lease_holds(&self) -> bool {
        let (role, progress) = (self.role(), &self.0.progress);
        if !role.ready || progress.has_failed() || progress.is_lease_revoked(role.term) {
            return false;
        }
        if mutant::is(Mutant::ServeOnExpiredLease) {
            return true;
        }
        let receiver = self.0.raft.metrics();
        let (term, acked) = {
            let metrics = receiver.borrow_watched();
            (metrics.current_term, metrics.last_quorum_acked)
        };
        let mut lease = self.0.links.lease();
        if mutant::is(Mutant::ExtendLeaseByPause) {
            lease += self.0.links.load.scheduling_delay();
        }
        // `role` may be from an earlier term, so compare terms. A leader of a new term may not have
        // applied all committed entries yet.
        term == role.term && acked.is_some_and(|acked| acked.elapsed() < lease)
    }

    /// Confirms leadership, by lease if it is valid and otherwise by ReadIndex. Then waits until
    /// all entries committed before the call are applied, because clients may already have read
    /// them from another replica. Returns the applied index.
    ///
    /// # Errors
    /// This replica is not the leader, has no quorum, or has stopped.
    pub async fn read_barrier(&self) -> Result<LogIndex, ReadError> {
        self.barrier(true).await
    }

    /// Like [`read_barrier`](Self::read_barrier), for a read from another replica, which must first
    /// apply the returned index. It does not wait for this node's disk, except in a new term.
    ///
    /// # Errors
    /// This replica is not the leader, has no quorum, or has stopped.
    pub async fn read_index(&self) -> Result<LogIndex, ReadError> {
        self.barrier(false).await
    }

    /// Waits until `replicas` replicas have synced the log up to `index`, which this leader must
    /// have applied. Other replicas count only if they vote. May wait forever, so use a timeout.
    ///
    /// # Errors
    /// This replica is not the leader, or has stopped.
    pub async fn wait_stored(&self, index: LogIndex, replicas: usize) -> Result<(), ReadError> {
        self.0.progress.record_all_needed();
        let mut receiver = self.0.raft.metrics();
        loop {
            let followers = {
                let metrics = receiver.borrow_watched();
                let Some(matched) = &metrics.replication else {
                    return Err(ReadError::NotLeader { leader: None });
                };
                let voters = metrics.membership_config.membership().voter_ids();
                let others = voters.filter(|id| *id != self.0.replica.0);
                others
                    .filter_map(|id| matched.get(&id)?.as_ref())
                    .filter(|last| last.index >= index.0)
                    .count()
            };
            if 1 + followers >= replicas {
                return Ok(());
            }
            if receiver.changed().await.is_err() {
                return Err(ReadError::Stopped);
            }
        }
    }

    /// Boxed, because the future exceeds the compiler's recursion limit when nested in a request.
    fn barrier(&self, is_local: bool) -> BoxFuture<'_, Result<LogIndex, ReadError>> {
        Box::pin(self.barrier_unboxed(is_local))
    }

    async fn barrier_unboxed(&self, is_local: bool) -> Result<LogIndex, ReadError> {
        if self.0.progress.has_failed() {
            return Err(ReadError::Stopped);
        }
        let mutants = [Mutant::ServeOnExpiredLease, Mutant::ExtendLeaseByPause];
        if mutants.into_iter().any(mutant::is) && self.lease_holds() {
            return Ok(self.applied());
        }
        // Check the leader lease again afterwards, because it may have expired meanwhile.
        // openraft's own check is not enough, because it does not allow for clock drift.
        if self.lease_holds()
            && let Ok(index) = self.confirm(ReadPolicy::LeaseRead.into(), is_local).await
            && self.lease_holds()
        {
            return Ok(index);
        }
        let policy = LinearizerOption::from(ReadPolicy::ReadIndex);
        self.confirm(policy.with_wait_timeout(self.silence_max()), is_local).await
    }

    async fn quorum_lost(&self) {
        loop {
            tokio::time::sleep(self.0.submitter.lease()).await;
            if self.role().leads && !self.accepts_requests() {
                return;
            }
        }
    }

    async fn confirm(
        &self,
        policy: LinearizerOption,
        is_local: bool,
    ) -> Result<LogIndex, ReadError> {
        let (raft, mut role) = (&self.0.raft, self.watch());
        let confirm = async {
            let read = raft.get_read_linearizer(policy).await?;
            let needed = *read.read_log_id().log_id();
            // A new leader's first entry may never be committed, so no replica must wait for it.
            let is_committed = read.applied().is_some_and(|id| id.leader_id == needed.leader_id);
            if is_local || !is_committed {
                // A later leader may have replaced the needed entry by one with a lower index.
                let applied = read.await_ready(raft).await?.applied().map_or(0, |id| id.index);
                return Ok(self.applied().max(LogIndex(applied)));
            }
            Ok(self.applied().max(LogIndex(needed.index)))
        };
        let confirmed = tokio::select! {
            biased;
            // If a stalled disk makes this replica give up leadership, fail at once: openraft may
            // not respond until the disk recovers.
            () = role.wait_for(|_| self.is_withdrawn()).map(drop) => {
                let leader = self.role().leader.filter(|leader| *leader != self.replica());
                return Err(ReadError::NotLeader { leader });
            }
            confirmed = confirm => confirmed,
            () = self.quorum_lost() => return Err(ReadError::NoQuorum),
        };
        match confirmed {
            Ok(index) => Ok(index),
            Err(RaftError::Fatal(_)) => Err(ReadError::Stopped),
            Err(RaftError::APIError(LinearizableReadError::ForwardToLeader(forward))) => {
                Err(ReadError::NotLeader { leader: forward.leader_id.map(ReplicaId) })
            }
            Err(RaftError::APIError(LinearizableReadError::QuorumNotEnough(_))) => {
                Err(ReadError::NoQuorum)
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;

    use crate::tests::cluster::Cluster;

    #[tokio::test]
    async fn a_committed_entry_is_stored_on_all_replicas_only_when_the_last_has_it() {
        let mut cluster = Cluster::new(Cluster::options()).await;
        let leader = cluster.shard(0);
        cluster.crash(2).await;
        cluster.store(0..1, 100).await;
        let index = leader.read_barrier().await.unwrap();
        assert!(!leader.0.progress.are_all_needed());
        leader.wait_stored(index, 2).await.unwrap();
        assert!(leader.wait_stored(index, 3).now_or_never().is_none());
        assert!(cluster.shard(1).wait_stored(index, 1).await.is_err(), "not the leader");
        cluster.start(2).await;
        leader.wait_stored(index, 3).await.unwrap();
    }
}
