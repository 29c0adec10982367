//! Follows the records that retention deletes above the committed offsets of groups. A group's
//! shard does not know where the logs begin, so only a sample can tell.
//!
//! Memory: about 150 bytes for each affected topic of a group, and 20 for each such partition.

use std::collections::{BTreeMap, HashMap};
use std::ops::Range;

use kontiki_shards::discards::RECENT;
use tokio::time::Instant;

#[derive(Debug)]
struct Entry {
    /// The time of the last sample with an offset below the deleted records' end.
    seen_at: Instant,
    /// The time at which `count` last grew.
    grown_at: Instant,
    count: u64,
    /// The offset up to which each partition's records are in `count`.
    counted_to: BTreeMap<u32, u64>,
}

/// The records that a group has missed in one topic.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Missed {
    /// Those that no earlier sample has shown.
    pub(super) new: u64,
    /// All of them, or 0 once they need no attention.
    pub(super) total: u64,
}

/// The groups that have missed records, by name and topic id.
#[derive(Debug, Default)]
pub(super) struct MissedRecords(HashMap<(String, u64), Entry>);

impl MissedRecords {
    /// Observes a group's partitions whose offsets are below the end of the deleted records.
    pub(super) fn observe(
        &mut self,
        key: (String, u64),
        at: Instant,
        has_members: bool,
        gaps: &[(u32, Range<u64>)],
    ) -> Missed {
        if gaps.is_empty() && !self.0.contains_key(&key) {
            return Missed::default();
        }
        let fresh = Entry { seen_at: at, grown_at: at, count: 0, counted_to: BTreeMap::new() };
        let (entry, mut new) = (self.0.entry(key).or_insert(fresh), 0);
        for (partition, gap) in gaps {
            let counted_to = entry.counted_to.entry(*partition).or_default();
            new += gap.end.saturating_sub(gap.start.max(*counted_to));
            *counted_to = gap.end.max(*counted_to);
            entry.seen_at = at;
        }
        if new > 0 {
            (entry.count, entry.grown_at) = (entry.count + new, at);
        }
        // A member of an idle topic commits nothing, and prevents a reset of the offset.
        let needs_attention = at - entry.grown_at < RECENT || !has_members && !gaps.is_empty();
        Missed { new, total: if needs_attention { entry.count } else { 0 } }
    }

    /// Forgets the groups that have moved on, or were deleted.
    pub(super) fn forget_old(&mut self, at: Instant) {
        self.0.retain(|_, entry| at - entry.seen_at < 2 * RECENT);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_record_counts_once_and_only_a_stopped_group_keeps_its_finding() {
        let (mut all, start) = (MissedRecords::default(), Instant::now());
        let mut observe = |periods: u32, has_members, gap: Option<Range<u64>>| {
            let (at, gaps) = (start + RECENT * periods, Vec::from_iter(gap.map(|it| (0, it))));
            all.forget_old(at);
            let Missed { new, total } = all.observe((String::new(), 1), at, has_members, &gaps);
            (new, total)
        };
        assert_eq!(observe(0, false, Some(1..11)), (10, 10));
        assert_eq!(observe(1, false, Some(1..11)), (0, 10));
        assert_eq!(observe(1, true, Some(1..11)), (0, 0));
        assert_eq!(observe(2, true, Some(5..15)), (4, 14));
        assert_eq!(observe(2, true, None), (0, 14));
        assert_eq!(observe(3, false, None), (0, 0));
        assert_eq!(observe(4, false, Some(20..22)), (2, 2));
    }
}
