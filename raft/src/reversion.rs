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
//!
//! If a majority has reverted, it can elect a leader that lacks committed entries. A replica that
//! has them then halts, even across restarts, because it may hold their only copy.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};

use bytes::Bytes;
use kontiki_lock::Mutex;
use kontiki_storage::id::{LogIndex, ReplicaId, ShardId};
use kontiki_storage::{Error, Family, View, WriteBatch, key};
use openraft::async_runtime::watch::WatchReceiver as _;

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
        let mut followers = self.0.lock();
        followers.retain(|_, acknowledged| acknowledged.strong_count() > 0);
        let acknowledged = followers.get(&follower).and_then(Weak::upgrade).unwrap_or_default();
        followers.insert(follower, Arc::downgrade(&acknowledged));
        acknowledged
    }

    /// Whether a majority of `voters` other than `follower` has `entry`, counting the leader.
    pub(crate) fn has_quorum_without(
        &self,
        follower: ReplicaId,
        voters: &[ReplicaId],
        leader: Vote,
        entry: LogId,
    ) -> bool {
        let followers = self.0.lock();
        let has_entry = |voter: &&ReplicaId| {
            let acknowledged = followers.get(voter).and_then(Weak::upgrade);
            voter.0 == leader.leader_id.voted_for
                || **voter != follower && acknowledged.is_some_and(|it| it.includes(leader, entry))
        };
        voters.iter().filter(has_entry).count() * 2 > voters.len()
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
        let mut last = self.last.lock();
        *last = (*last).max(entry.map(|entry| (leader.leader_id.term, entry.index)));
    }

    pub(crate) fn includes(&self, leader: Vote, entry: LogId) -> bool {
        let last = *self.last.lock();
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
/// entries. If its leader had lost them instead, returns the index at which the replica halted.
pub(crate) fn check(
    view: &dyn View,
    shard: ShardId,
    replica: ReplicaId,
) -> Result<Option<LogIndex>, Error> {
    let row = view.get(Family::Log, &key::raft_reverted(shard))?.unwrap_or_default();
    match row.strip_prefix(&marker(replica)[..]) {
        None => Ok(None),
        Some([]) => Err(Error::corrupt(format!("replica {replica} of shard {shard}"), REASON)),
        Some(index) => Ok(index.try_into().ok().map(|index| LogIndex(u64::from_be_bytes(index)))),
    }
}

/// Halts a replica if `leader` lacks one of its committed entries, judging by the ids that the
/// leader has `named` from its own log. Returns whether the replica has halted. openraft must not
/// see such a request: it would panic, or overwrite the entries.
pub(crate) fn halt_if_leader_reverted(
    shard: &Shard,
    leader: Vote,
    mut named: impl Iterator<Item = LogId>,
) -> bool {
    if shard.halted_at().is_some() {
        return true;
    }
    let (term, committed) = {
        let receiver = shard.0.raft.metrics();
        let metrics = receiver.borrow_watched();
        (metrics.current_term, metrics.local_committed)
    };
    // A deposed leader may lack committed entries; openraft rejects its requests.
    let is_current = leader.leader_id.term >= term && !shard.is_incomplete();
    let Some(committed) = committed.filter(|_| is_current) else { return false };
    if !named.any(|id| excludes(id, committed)) {
        return false;
    }
    let (shard, index) = (shard.clone(), LogIndex(committed.index));
    halt(&shard, index);
    // Store the halt. After a restart, the leader might send a snapshot, which shows no conflict.
    tokio::spawn(async move {
        let value = [&marker(shard.replica())[..], &index.0.to_be_bytes()].concat();
        let mut rows = WriteBatch::new();
        rows.put(Family::Log, key::raft_reverted(shard.id()), value);
        // A failure can be ignored here: it poisons the engine, which stops the node.
        if shard.0.engine.write(rows).is_ok() {
            let _ = shard.0.engine.sync().await;
        }
    });
    true
}

/// Whether a log with the entry `id` cannot also have `other`, because terms never decrease.
fn excludes(id: LogId, other: LogId) -> bool {
    let (term, other_term) = (id.leader_id.term, other.leader_id.term);
    (id.index <= other.index && term > other_term) || (id.index >= other.index && term < other_term)
}

fn halt(shard: &Shard, index: LogIndex) {
    tracing::error!(shard = %shard.id(), index = index.0,
        "replica halted, because it has acknowledged records that the shard's leader lacks; the \
         other nodes were probably started from older copies of their data directories. Do not \
         delete this node's data: stop it, and run `kontiki recover` on its directory alone");
    shard.0.progress.set_halted(index);
    shard.0.submitter.close();
    let raft = shard.0.raft.clone();
    tokio::spawn(async move { raft.shutdown().await.is_ok() });
}

/// Halts a replica that has just been opened, if it halted for its leader's reversion before a
/// restart. Call it before the replica receives requests.
pub(crate) async fn restore_halt(shard: &Shard, stored: Option<LogIndex>) {
    // Wait for openraft's first metrics, from which the committed entries are read.
    let _ = shard.0.raft.with_raft_state(|_| ()).await;
    if let Some(index) = stored {
        halt(shard, index);
    }
}

/// Returns the stored marker that says that `replica` has lost log entries. It names the replica,
/// so that a later replacement on this node ignores it.
fn marker(replica: ReplicaId) -> Bytes {
    Bytes::copy_from_slice(&replica.0.to_be_bytes())
}

#[cfg(test)]
mod tests;
