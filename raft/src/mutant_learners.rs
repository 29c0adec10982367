//! Support for the deliberate bug [`Mutant::LearnerInQuorum`]: a registry of this process's Raft
//! groups, to look up learner progress. Unused unless that mutant is armed.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};

use kontiki_storage::id::{ReplicaId, ShardId};
use openraft::async_runtime::watch::WatchReceiver as _;

use crate::mutant::{self, Mutant};
use crate::replica::Raft;

static GROUPS: Mutex<BTreeMap<(ReplicaId, ShardId), Raft>> = Mutex::new(BTreeMap::new());

/// Registers a Raft group for [`learner_has`].
pub(crate) fn register(replica: ReplicaId, shard: ShardId, raft: &Raft) {
    if mutant::is(Mutant::LearnerInQuorum) {
        let mut groups = GROUPS.lock().unwrap_or_else(PoisonError::into_inner);
        groups.insert((replica, shard), raft.clone());
    }
}

/// Whether the mutant is armed and a learner of the group led by `replica` has the entry at
/// `index`.
pub(crate) fn learner_has(replica: ReplicaId, shard: ShardId, index: u64) -> bool {
    if !mutant::is(Mutant::LearnerInQuorum) {
        return false;
    }
    let groups = GROUPS.lock().unwrap_or_else(PoisonError::into_inner);
    let Some(raft) = groups.get(&(replica, shard)) else { return false };
    let metrics = raft.metrics();
    let metrics = metrics.borrow_watched();
    let learners: Vec<u64> = metrics.membership_config.membership().learner_ids().collect();
    let matched = metrics.replication.iter().flatten();
    let mut of_learners = matched.filter(|(target, _)| learners.contains(target));
    of_learners.any(|(_, matched)| matched.is_some_and(|id| id.index >= index))
}
