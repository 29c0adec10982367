//! Replicas that are out of service after a failed read, and whose data may still be intact.
//!
//! Such a replica is "suspended" and counts as failed. The caller either confirms the corruption,
//! so that the replica is rebuilt, or resumes it, which Raft treats like a node restart.

use std::time::Duration;

use kontiki_storage::id::{LogIndex, ReplicaId, ShardId};
use kontiki_storage::{Error, WriteBatch};
use tokio::time::Instant;

use super::{RaftNode, stop};
use crate::error::{ControlError, StartError};
use crate::log::ShardLog;
use crate::shard::{Progress, Shard};

/// A replica that is out of service after a failed read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Suspension {
    /// The replica's shard.
    pub shard: ShardId,
    /// The replica's id.
    pub replica: ReplicaId,
    /// The time of the failure, or of the last attempt to resume the replica.
    pub since: Instant,
}

impl RaftNode {
    /// Returns the replicas that [failed](Self::failed) on a read error but are not known to be
    /// corrupt.
    pub fn suspended(&self) -> Vec<Suspension> {
        let suspension = |(shard, replica): (ShardId, ReplicaId)| {
            let since = match self.shard(shard) {
                Some(running) => running.0.progress.suspended_since(),
                None => self.0.unopened.lock().get(&shard).copied(),
            };
            Some(Suspension { shard, replica, since: since? })
        };
        self.failed().into_iter().filter_map(suspension).collect()
    }

    /// Marks a replica that stopped after a failed read as corrupt, so that it is never restarted.
    pub fn confirm_corruption(&self, shard: ShardId) {
        self.set_suspended(shard, None);
    }

    /// Stops a replica that is about to be dropped because its log ends at `last`. Returns false if
    /// the log has grown, so that the replica may have acknowledged entries and must be kept. It is
    /// then [suspended](Self::suspended), unless it had failed already.
    pub async fn stop_replica_at(&self, shard: ShardId, last: LogIndex) -> bool {
        let Some(running) = self.shard(shard) else { return true };
        running.0.progress.suspend();
        running.0.progress.stop_serving();
        stop(&running).await;
        let is_unchanged = running.status().last == last;
        if is_unchanged {
            self.confirm_corruption(shard);
        }
        is_unchanged
    }

    /// Reopens, under the same id, a replica that was taken out of service after a failed read.
    /// Does nothing for any other replica.
    ///
    /// Waits for the disk. Not cancel-safe: a partially opened replica would keep running.
    ///
    /// # Errors
    /// The replica failed to open. It stays suspended, unless its data turned out to be corrupt.
    pub async fn resume_replica(&self, shard: ShardId) -> Result<(), ControlError> {
        let _turn = self.lock_lifecycle().await.ok_or(ControlError::Stopped)?;
        let found = self.suspended().into_iter().find(|it| it.shard == shard);
        let Some(Suspension { replica, .. }) = found else { return Ok(()) };
        self.reopen(shard, replica, |_| {}).await
    }

    /// Stops a running replica, writes the rows that `change` adds, and reopens it. Does nothing if
    /// the replica has failed or was replaced. Not cancel-safe.
    pub(crate) async fn restart_replica(
        &self,
        running: &Shard,
        change: impl FnOnce(&mut WriteBatch),
    ) -> Result<(), ControlError> {
        let _turn = self.lock_lifecycle().await.ok_or(ControlError::Stopped)?;
        let progress = &running.0.progress;
        if running.has_failed() || *progress.machine_closed.borrow() {
            return Ok(());
        }
        progress.suspend();
        progress.stop_serving();
        self.reopen(running.id(), running.replica(), change).await
    }

    async fn reopen(
        &self,
        shard: ShardId,
        replica: ReplicaId,
        change: impl FnOnce(&mut WriteBatch),
    ) -> Result<(), ControlError> {
        // Stop the old replica, but keep it registered until it is replaced. Otherwise the segment
        // files that its log needs could be deleted.
        if let Some(old) = self.shard(shard) {
            stop(&old).await;
            let mut closed = old.0.progress.machine_closed.subscribe();
            let _ = closed.wait_for(|closed| *closed).await;
        }
        // Wait for pending Raft log writes: the old replica's last votes and entries may still be
        // queued.
        let mut rows = WriteBatch::new();
        change(&mut rows);
        self.commits().write(rows, true).await.map_err(ControlError::Storage)?;
        let bound_until = Instant::now() + Duration::from_millis(self.0.options.promise_ms());
        match self.open(shard, replica, bound_until).await {
            Ok(_) => {
                self.0.broken.lock().remove(&shard);
                self.0.unopened.lock().remove(&shard);
                Ok(())
            }
            Err(error) => {
                let is_final = matches!(&error,
                    StartError::Storage(error) if error.is_corrupt() && !error.is_unreadable());
                self.set_suspended(shard, (!is_final).then(Instant::now));
                Err(ControlError::Rejected(error.to_string()))
            }
        }
    }

    /// Whether any failed replica's Raft log could not be opened. Such a log may refer to any
    /// segment file, so none may be deleted.
    pub(crate) fn has_unopened_log(&self) -> bool {
        let shards: Vec<ShardId> = self.0.unopened.lock().keys().copied().collect();
        shards.iter().any(|shard| self.0.broken.lock().contains_key(shard))
    }

    pub(super) fn set_suspended(&self, shard: ShardId, since: Option<Instant>) {
        if let Some(running) = self.shard(shard) {
            running.0.progress.set_suspended(since);
        } else if let Some(since) = since {
            self.0.unopened.lock().insert(shard, since);
        } else {
            self.0.unopened.lock().remove(&shard);
        }
    }
}

/// Converts an I/O error from opening a replica, recovering the storage error inside it.
pub(super) fn open_error(shard: ShardId, error: std::io::Error) -> StartError {
    let text = error.to_string();
    let corrupt = error.kind() == std::io::ErrorKind::InvalidData;
    match error.downcast::<Error>() {
        Ok(error) => StartError::Storage(error),
        Err(_) if corrupt => StartError::Storage(Error::corrupt(format!("shard {shard}"), text)),
        Err(_) => StartError::Raft { shard, reason: text },
    }
}

/// Builds the error for a replica that failed to start. openraft reports only text, so the kind of
/// error is inferred from the replica's state.
pub(super) fn start_error(
    shard: ShardId,
    log: &ShardLog,
    progress: &Progress,
    reason: String,
) -> StartError {
    if log.is_unreadable() || progress.suspended_since().is_some() {
        Error::unreadable(format!("shard {shard}"), std::io::Error::other(reason)).into()
    } else if log.is_corrupt() || progress.is_corrupt() {
        Error::corrupt(format!("shard {shard}"), reason).into()
    } else {
        StartError::Raft { shard, reason }
    }
}

#[cfg(test)]
mod tests {
    use kontiki_storage::id::NodeId;
    use kontiki_storage::memory::Disk;

    use super::*;
    use crate::shard::Shard;
    use crate::tests;

    const SHARD: ShardId = ShardId(1);

    async fn leader() -> (RaftNode, Shard) {
        let node = tests::start(tests::config(NodeId(1), &Disk::new()));
        let shard = tests::lead(&node, SHARD).await;
        (node, shard)
    }

    fn unreadable() -> Error {
        Error::unreadable("a segment", std::io::Error::other("I/O error"))
    }

    #[tokio::test(start_paused = true)]
    async fn a_replica_resumes_with_its_data_after_a_failed_read() {
        let (node, old) = leader().await;
        old.quarantine_for(&unreadable()).await;
        assert!(!old.role().leads);
        assert_eq!((node.failed().len(), node.suspended().len()), (1, 1));

        node.resume_replica(SHARD).await.unwrap();
        let resumed = node.shard(SHARD).unwrap();
        resumed.watch().wait_for(|role| role.ready).await.unwrap();
        assert!(node.failed().is_empty());
        assert_eq!(resumed.replica(), old.replica());
        assert!(resumed.applied() >= old.applied());
    }

    #[tokio::test(start_paused = true)]
    async fn a_replica_whose_log_has_grown_can_resume_after_it_was_stopped() {
        let (node, old) = leader().await;
        let last = old.status().last;
        old.add_learner(ReplicaId::new(NodeId(2), 1)).await.unwrap();
        assert!(!node.stop_replica_at(SHARD, last).await);
        node.resume_replica(SHARD).await.unwrap();
        let resumed = node.shard(SHARD).unwrap();
        resumed.watch().wait_for(|role| role.ready).await.unwrap();
        assert!(node.failed().is_empty() && resumed.status().last > last);
    }

    #[tokio::test(start_paused = true)]
    async fn a_replica_stopped_with_an_unchanged_log_accepts_no_entries() {
        let (node, shard) = leader().await;
        assert!(node.stop_replica_at(SHARD, shard.status().last).await);
        node.resume_replica(SHARD).await.unwrap();
        assert_eq!(node.failed(), [(SHARD, shard.replica())]);
        shard.add_learner(ReplicaId::new(NodeId(2), 1)).await.unwrap_err();
    }

    #[tokio::test(start_paused = true)]
    async fn stopping_an_intact_replica_does_not_count_as_corruption() {
        let (node, shard) = leader().await;
        assert!(node.stop_replica_at(SHARD, shard.status().last).await);
        tokio::time::sleep(Duration::from_secs(1)).await;
        assert_eq!(node.0.metrics.corrupt.get(), 0);
    }

    #[tokio::test(start_paused = true)]
    async fn a_replica_does_not_resume_once_corruption_is_confirmed() {
        let (node, shard) = leader().await;
        shard.quarantine_for(&unreadable()).await;
        node.confirm_corruption(SHARD);
        shard.quarantine_for(&unreadable()).await;
        node.resume_replica(SHARD).await.unwrap();
        assert_eq!((node.failed().len(), node.suspended().len()), (1, 0));
    }
}
