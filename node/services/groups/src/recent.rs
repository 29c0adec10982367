//! Tracks, for each shard that this node leads, the most recently used groups without members and
//! the total number of groups.
//!
//! Lag metrics use this index to avoid reading every abandoned group. Group coordinators update it,
//! and a periodic scan rebuilds it. A race can at worst export metrics for the wrong groups until
//! the next scan.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use kontiki_state::group::{CommittedOffset, GroupSummary, TopicPartition};
use kontiki_storage::id::ShardId;
use parking_lot::Mutex;

/// Index of the most recently used groups without members, per shard.
#[derive(Debug)]
pub(crate) struct RecentGroups {
    /// Maximum number of group names per shard.
    names_max: usize,
    shards: Mutex<BTreeMap<ShardId, ShardGroups>>,
}

#[derive(Debug, Default)]
struct ShardGroups {
    count: usize,
    used_ms: BTreeMap<String, i64>,
}

impl RecentGroups {
    pub(crate) fn new(names_max: usize) -> Self {
        Self { names_max, shards: Mutex::default() }
    }

    /// Records that a group without members committed, or lost its last member, at `used_ms`.
    pub(crate) fn record_use(&self, shard: ShardId, name: &str, used_ms: i64) {
        let mut shards = self.shards.lock();
        let names = &mut shards.entry(shard).or_default().used_ms;
        if let Some(known) = names.get_mut(name) {
            *known = used_ms.max(*known);
            return;
        }
        if names.len() >= self.names_max {
            let oldest = names.iter().min_by_key(|(_, ms)| **ms).filter(|(_, ms)| **ms <= used_ms);
            let Some(oldest) = oldest.map(|(name, _)| name.clone()) else { return };
            names.remove(&oldest);
        }
        names.insert(name.to_owned(), used_ms);
    }

    /// Removes a group that has members again or was deleted.
    pub(crate) fn remove(&self, shard: ShardId, name: &str) {
        if let Some(groups) = self.shards.lock().get_mut(&shard) {
            groups.used_ms.remove(name);
        }
    }

    /// Updates the number of groups in a shard.
    pub(crate) fn update_count(&self, shard: ShardId, update: impl FnOnce(usize) -> usize) {
        let mut shards = self.shards.lock();
        let groups = shards.entry(shard).or_default();
        groups.count = update(groups.count);
    }

    /// Removes the shards that this node no longer leads.
    pub(crate) fn retain(&self, is_led: impl Fn(ShardId) -> bool) {
        self.shards.lock().retain(|shard, _| is_led(*shard));
    }

    /// Returns the total number of groups, with or without members.
    pub(crate) fn count(&self) -> usize {
        self.shards.lock().values().map(|groups| groups.count).sum()
    }

    /// Returns the most recently used groups across all shards.
    pub(crate) fn latest(&self) -> Vec<(ShardId, String)> {
        let shards = self.shards.lock();
        let all = shards.iter().flat_map(|(shard, groups)| {
            groups.used_ms.iter().map(move |(name, ms)| (Reverse(*ms), *shard, name))
        });
        let mut all: Vec<_> = all.collect();
        all.sort_unstable();
        all.into_iter().take(self.names_max).map(|(_, shard, name)| (shard, name.clone())).collect()
    }
}

/// Returns the time of a group's last commit or membership change.
pub(crate) fn used_ms(head: &GroupSummary, committed: &[(TopicPartition, CommittedOffset)]) -> i64 {
    committed.iter().map(|(_, one)| one.committed_ms).fold(head.saved_ms, i64::max)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_latest_of_many_groups_are_kept() {
        let recent = RecentGroups::new(2);
        recent.record_use(ShardId(1), "crashed", 20_000);
        for number in 0..10_000_u32 {
            recent.record_use(ShardId(1 + number % 2), &format!("old-{number}"), number.into());
        }
        let expected = [(ShardId(1), "crashed".to_owned()), (ShardId(2), "old-9999".to_owned())];
        assert_eq!(recent.latest(), expected);
        assert!(recent.shards.lock().values().all(|groups| groups.used_ms.len() == 2));
        recent.retain(|shard| shard == ShardId(1));
        recent.remove(ShardId(1), "crashed");
        assert_eq!(recent.latest(), [(ShardId(1), "old-9998".to_owned())]);
    }
}
