//! Log reversion: a follower has lost entries that it acknowledged, for example because its node
//! was started from an older copy of its disk.
//!
//! Each heartbeat names the last entry that the follower has acknowledged to this leader. If the
//! follower lacks that entry, it takes its replica out of service, even across restarts: it may
//! also have forgotten its votes, so it cannot vote safely. The leader then tells openraft that the
//! follower is unreachable, because openraft panics if a log reverts.
//!
//! A leader that was elected after the loss has no record of the acknowledgment, and simply catches
//! the follower up.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, Weak};

use bytes::Bytes;
use kontiki_storage::id::{ReplicaId, ShardId};
use kontiki_storage::{Error, Family, View, WriteBatch, key};

use crate::committer::CommitQueue;
use crate::shard::Shard;
use crate::types::{LogId, Vote};

const REASON: &str = "it has lost log entries that it had acknowledged; its node was probably \
    started from an older copy of its data directory";

/// The last entry that each follower has acknowledged to this leader. Kept while openraft
/// replicates to that follower.
#[derive(Clone, Default)]
pub(crate) struct Followers(Arc<Mutex<BTreeMap<ReplicaId, Weak<FollowerAck>>>>);

impl Followers {
    pub(crate) fn get(&self, follower: ReplicaId) -> Arc<FollowerAck> {
        let mut followers = self.0.lock().expect("nothing panics under this lock");
        followers.retain(|_, acknowledged| acknowledged.strong_count() > 0);
        let acknowledged = followers.get(&follower).and_then(Weak::upgrade).unwrap_or_default();
        followers.insert(follower, Arc::downgrade(&acknowledged));
        acknowledged
    }
}

/// The last entry that one follower has acknowledged.
#[derive(Default)]
pub(crate) struct FollowerAck {
    /// The leader's term, and the index of the entry that the follower acknowledged. The index is
    /// valid only in that term, because a later leader may replace uncommitted entries.
    last: Mutex<Option<(u64, u64)>>,
    reported: AtomicBool,
}

impl FollowerAck {
    pub(crate) fn record(&self, leader: Vote, entry: Option<LogId>) {
        let mut last = self.last.lock().expect("nothing panics under this lock");
        *last = (*last).max(entry.map(|entry| (leader.leader_id.term, entry.index)));
    }

    pub(crate) fn includes(&self, leader: Vote, entry: LogId) -> bool {
        let last = *self.last.lock().expect("nothing panics under this lock");
        last.is_some_and(|(term, index)| term == leader.leader_id.term && entry.index <= index)
    }

    /// Logs that a follower has lost acknowledged entries. Logs only once, although every heartbeat
    /// detects the loss again.
    pub(crate) fn report(&self, shard: ShardId, follower: ReplicaId, missing: LogId) {
        if !self.reported.swap(true, Ordering::Relaxed) {
            tracing::error!(%shard, %follower, index = missing.index,
                "a follower has lost log entries that it had acknowledged; if it is not rebuilt, \
                 start its node with an empty data directory");
        }
    }
}

/// Durably takes a replica that has lost acknowledged entries out of service.
pub(crate) fn quarantine(shard: Shard, commits: CommitQueue) {
    if shard.has_failed() {
        return;
    }
    shard.0.progress.mark_corrupt();
    // Write in a separate task, so that the write completes even if the leader's connection closes.
    tokio::spawn(async move {
        let mut rows = WriteBatch::new();
        rows.put(Family::Log, key::raft_reverted(shard.id()), marker(shard.replica()));
        // A failed write can be ignored here: the thread that writes the Raft logs reports it.
        let _ = tokio::join!(commits.write(rows, false), shard.quarantine(REASON));
    });
}

/// Fails if this replica was durably marked, before a restart, as having lost acknowledged log
/// entries.
pub(crate) fn check(view: &dyn View, shard: ShardId, replica: ReplicaId) -> Result<(), Error> {
    if view.get(Family::Log, &key::raft_reverted(shard))? == Some(marker(replica)) {
        return Err(Error::corrupt(format!("replica {replica} of shard {shard}"), REASON));
    }
    Ok(())
}

/// Returns the stored marker that says that `replica` has lost log entries. It names the replica,
/// so that a later replacement on this node ignores it.
fn marker(replica: ReplicaId) -> Bytes {
    Bytes::copy_from_slice(&replica.0.to_be_bytes())
}

#[cfg(test)]
mod tests;
