//! A registry of this process's Raft groups, for looking up the progress of learners. It is used
//! only when a test enables the deliberate bug [`Mutant::LearnerInQuorum`].

use std::collections::BTreeMap;

use kontiki_lock::Mutex;
use kontiki_storage::id::{ReplicaId, ShardId};
use openraft::async_runtime::watch::WatchReceiver as _;

use crate::mutant::{self, Mutant};
use crate::replica::Raft;

static GROUPS: Mutex<BTreeMap<(ReplicaId, ShardId), Raft>> = Mutex::new(BTreeMap::new());

/// Registers a Raft group, so that [`learner_has`] can look up its learners.
pub(crate) fn register(replica: ReplicaId, shard: ShardId, raft: &Raft) {
    if mutant::is(Mutant::LearnerInQuorum) {
        let mut groups = GROUPS.lock();
        groups.insert((replica, shard), raft.clone());
    }
}

/// Whether a learner in the Raft group led by `replica` has the entry at `index`. Always false
/// unless the deliberate bug [`Mutant::LearnerInQuorum`] is enabled.
pub(crate) fn learner_has(replica: ReplicaId, shard: ShardId, index: u64) -> bool {
    if !mutant::is(Mutant::LearnerInQuorum) {
        return false;
    }
    let groups = GROUPS.lock();
    let Some(raft) = groups.get(&(replica, shard)) else { return false };
    let metrics = raft.metrics();
    let metrics = metrics.borrow_watched();
    let learners: Vec<u64> = metrics.membership_config.membership().non_write_voter_ids().collect();
    let matched = metrics.replication.iter().flatten();
    let mut of_learners = matched.filter(|(target, _)| learners.contains(target));
    of_learners.any(|(_, matched)| matched.is_some_and(|id| id.index >= index))
}
