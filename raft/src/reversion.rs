//! Log reversion: a follower has lost entries that it acknowledged, for example because its node
//! was started from an older copy of its disk.
//!
//! A heartbeat names the last entry that the follower has acknowledged to this leader. A follower
//! that lacks it takes its replica out of service, durably: its votes would rest on a log and on
//! promises that it has forgotten. The leader keeps such a conflict from openraft, which asserts
//! that it cannot happen, and treats the follower as unreachable.
//!
//! A leader that was elected after the loss knows of no acknowledgement, and only catches the
//! follower up.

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

/// The acknowledgements of a leader's followers, each kept as long as openraft replicates to it.
#[derive(Clone, Default)]
pub(crate) struct Followers(Arc<Mutex<BTreeMap<ReplicaId, Weak<Acknowledged>>>>);

impl Followers {
    pub(crate) fn get(&self, follower: ReplicaId) -> Arc<Acknowledged> {
        let mut followers = self.0.lock().expect("nothing panics under this lock");
        followers.retain(|_, acknowledged| acknowledged.strong_count() > 0);
        let acknowledged = followers.get(&follower).and_then(Weak::upgrade).unwrap_or_default();
        followers.insert(follower, Arc::downgrade(&acknowledged));
        acknowledged
    }
}

/// The last entry that one follower has acknowledged.
#[derive(Default)]
pub(crate) struct Acknowledged {
    /// The leader's term, and the entry's index. Only that term counts: a leader in between may
    /// have replaced entries that were not committed.
    last: Mutex<Option<(u64, u64)>>,
    reported: AtomicBool,
}

impl Acknowledged {
    pub(crate) fn record(&self, leader: Vote, entry: Option<LogId>) {
        let mut last = self.last.lock().expect("nothing panics under this lock");
        *last = (*last).max(entry.map(|entry| (leader.leader_id.term, entry.index)));
    }

    pub(crate) fn includes(&self, leader: Vote, entry: LogId) -> bool {
        let last = *self.last.lock().expect("nothing panics under this lock");
        last.is_some_and(|(term, index)| term == leader.leader_id.term && entry.index <= index)
    }

    /// Logs the loss once, although every heartbeat meets it again.
    pub(crate) fn report(&self, shard: ShardId, follower: ReplicaId, missing: LogId) {
        if !self.reported.swap(true, Ordering::Relaxed) {
            tracing::error!(%shard, %follower, index = missing.index,
                "a follower has lost log entries that it had acknowledged; if it is not rebuilt, \
                 start its node with an empty data directory");
        }
    }
}

/// Takes a replica out of service that has lost acknowledged entries.
pub(crate) fn condemn(shard: Shard, commits: CommitQueue) {
    if shard.has_failed() {
        return;
    }
    shard.0.progress.mark_corrupt();
    // In a task of its own, because the request ends with its connection.
    tokio::spawn(async move {
        let mut rows = WriteBatch::new();
        rows.put(Family::Log, key::raft_reverted(shard.id()), marker(shard.replica()));
        // The committer reports a failed write.
        let _ = tokio::join!(commits.write(rows, false), shard.condemn(REASON));
    });
}

/// Refuses to open a replica that was condemned before the node restarted.
pub(crate) fn check(view: &dyn View, shard: ShardId, replica: ReplicaId) -> Result<(), Error> {
    if view.get(Family::Log, &key::raft_reverted(shard))? == Some(marker(replica)) {
        return Err(Error::corrupt(format!("replica {replica} of shard {shard}"), REASON));
    }
    Ok(())
}

/// Names the replica, so that a late write cannot condemn its successor.
fn marker(replica: ReplicaId) -> Bytes {
    Bytes::copy_from_slice(&replica.0.to_be_bytes())
}

#[cfg(test)]
#[path = "reversion_test.rs"]
mod tests;
