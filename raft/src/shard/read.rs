//! Linearizable reads: checks that this replica is the leader and has applied all committed
//! entries.

use futures_util::FutureExt as _;
use kontiki_storage::id::{LogIndex, ReplicaId};
use openraft::ReadPolicy;
use openraft::async_runtime::Instant as _;
use openraft::async_runtime::watch::WatchReceiver as _;
use openraft::errors::{LinearizableReadError, RaftError};

use super::Shard;
use crate::error::ReadError;
use crate::mutant::{self, Mutant};

impl Shard {
    /// Whether this replica holds a valid leader lease now. Call it after a read: `true` proves
    /// that the data was current, even if the process paused in between.
    #[must_use]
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
        // `role` may be from an earlier term, so compare terms. A leader of a new term may not have
        // applied all committed entries yet.
        term == role.term && acked.is_some_and(|acked| acked.elapsed() < self.0.links.lease())
    }

    /// Confirms leadership, by lease if it is valid and otherwise by ReadIndex. Then waits until
    /// all entries committed before the call are applied, because clients may already have read
    /// them from another replica. Returns the applied index.
    ///
    /// # Errors
    /// This replica is not the leader, has no quorum, or has stopped.
    pub async fn read_barrier(&self) -> Result<LogIndex, ReadError> {
        if self.0.progress.has_failed() {
            return Err(ReadError::Stopped);
        }
        if mutant::is(Mutant::ServeOnExpiredLease) && self.lease_holds() {
            return Ok(self.applied());
        }
        if self.lease_holds() && self.confirm(ReadPolicy::LeaseRead).await.is_ok() {
            let applied = self.applied();
            // The leader lease may have expired meanwhile. openraft's own lease check is not
            // enough, because it does not allow for clock drift.
            if self.lease_holds() {
                return Ok(applied);
            }
        }
        self.confirm(ReadPolicy::ReadIndex).await?;
        Ok(self.applied())
    }

    async fn confirm(&self, policy: ReadPolicy) -> Result<(), ReadError> {
        let mut role = self.watch();
        let confirmed = tokio::select! {
            biased;
            // If a stalled disk makes this replica give up leadership, fail at once: openraft may
            // not respond until the disk recovers.
            () = role.wait_for(|_| self.is_withdrawn()).map(drop) => {
                let leader = self.role().leader.filter(|leader| *leader != self.replica());
                return Err(ReadError::NotLeader { leader });
            }
            confirmed = self.0.raft.ensure_linearizable(policy) => confirmed,
        };
        match confirmed {
            Ok(_) => Ok(()),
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
