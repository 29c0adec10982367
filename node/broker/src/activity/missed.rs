//! Follows the records that retention deletes above the committed offsets of groups. A group's
//! shard does not know where the logs begin, so only a sample can tell.
//!
//! Memory: about 150 bytes for each affected topic of a group, and 30 for each such partition.

use std::collections::{BTreeMap, HashMap};
use std::ops::Range;

use kontiki_shards::discards::RECENT;
use tokio::time::Instant;

#[derive(Debug)]
struct Entry {
    /// The time of the last sample with an offset below the deleted records' end, or without one.
    seen_at: Instant,
    /// The time at which `count` last grew.
    grown_at: Instant,
    count: u64,
    /// For each partition, the offsets from its first sample to the end of those in `count`.
    counted: BTreeMap<u32, Range<u64>>,
    /// Whether the group's last members did not subscribe to the topic.
    is_former: bool,
}

/// A partition in which a group has no offset, or one below the end of the deleted records.
#[derive(Debug, Clone, Copy)]
pub(super) struct Gap {
    pub(super) partition: u32,
    /// Without an offset, the records that were deleted before the first sample are no loss.
    pub(super) offset: Option<u64>,
    pub(super) end: u64,
}

/// The groups that have missed records.
#[derive(Debug, Default)]
pub(super) struct MissedRecords {
    /// By the group's name and the topic's id.
    entries: HashMap<(String, u64), Entry>,
    /// The records that no node's counter is known to include.
    pub(super) unreported: u64,
}

impl MissedRecords {
    /// Observes a group's gaps in one topic. `is_former` is `None` for a group without members.
    /// Returns the number of missed records, or 0 once they need no attention.
    pub(super) fn observe(
        &mut self,
        key: (String, u64),
        at: Instant,
        is_former: Option<bool>,
        gaps: &[Gap],
    ) -> u64 {
        if gaps.is_empty() && is_former != Some(true) && !self.entries.contains_key(&key) {
            return 0;
        }
        let counted = BTreeMap::new();
        let fresh = Entry { seen_at: at, grown_at: at, count: 0, counted, is_former: false };
        let (entry, mut new, mut is_open) = (self.entries.entry(key).or_insert(fresh), 0, false);
        entry.is_former = is_former.unwrap_or(entry.is_former);
        if entry.is_former || !gaps.is_empty() {
            entry.seen_at = at;
        }
        for Gap { partition, offset, end } in gaps {
            let first = offset.unwrap_or(*end);
            let counted = entry.counted.entry(*partition).or_insert(first..first);
            new += end.saturating_sub(counted.end.max(offset.unwrap_or(0)));
            counted.end = counted.end.max(*end);
            is_open |= offset.unwrap_or(counted.start) < *end;
        }
        if entry.is_former {
            return 0;
        }
        if new > 0 {
            (entry.count, entry.grown_at) = (entry.count + new, at);
            self.unreported += new;
        }
        // A member of an idle topic commits nothing, and prevents a reset of the offset.
        let needs_attention = at - entry.grown_at < RECENT || is_former.is_none() && is_open;
        if needs_attention { entry.count } else { 0 }
    }

    /// Forgets the groups that have moved on, or were deleted.
    pub(super) fn forget_old(&mut self, at: Instant) {
        self.entries.retain(|_, entry| at - entry.seen_at < 2 * RECENT);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const EMPTY: Option<bool> = None;
    const READS: Option<bool> = Some(false);
    const HAS_LEFT: Option<bool> = Some(true);

    /// The committed offset, and the end of the expired records.
    type Seen = Option<(Option<u64>, u64)>;

    /// Returns a function that observes one partition, and returns the new and all missed records.
    fn observer() -> impl FnMut(u32, Option<bool>, Seen) -> (u64, u64) {
        let (mut all, start) = (MissedRecords::default(), Instant::now());
        move |periods, is_former, gap| {
            let gaps = Vec::from_iter(gap.map(|(offset, end)| Gap { partition: 0, offset, end }));
            let at = start + RECENT * periods;
            all.forget_old(at);
            let total = all.observe((String::new(), 1), at, is_former, &gaps);
            (std::mem::take(&mut all.unreported), total)
        }
    }

    #[test]
    fn each_record_counts_once_and_only_a_stopped_group_keeps_its_finding() {
        let mut observe = observer();
        assert_eq!(observe(0, EMPTY, Some((Some(1), 11))), (10, 10));
        assert_eq!(observe(1, EMPTY, Some((Some(1), 11))), (0, 10));
        assert_eq!(observe(1, READS, Some((Some(1), 11))), (0, 0));
        assert_eq!(observe(2, READS, Some((Some(5), 15))), (4, 14));
        assert_eq!(observe(2, READS, None), (0, 14));
        assert_eq!(observe(3, EMPTY, None), (0, 0));
        assert_eq!(observe(4, EMPTY, Some((Some(20), 22))), (2, 2));
    }

    #[test]
    fn without_an_offset_only_later_deletions_count() {
        let mut observe = observer();
        assert_eq!(observe(0, EMPTY, Some((None, 50))), (0, 0));
        assert_eq!(observe(1, EMPTY, Some((None, 57))), (7, 7));
        assert_eq!(observe(2, EMPTY, Some((None, 57))), (0, 7));
    }

    #[test]
    fn a_group_that_restarts_misses_nothing_in_a_topic_that_it_has_left() {
        let mut observe = observer();
        assert_eq!(observe(0, HAS_LEFT, None), (0, 0));
        for period in 1..5 {
            assert_eq!(observe(period, EMPTY, Some((Some(1), 10 * u64::from(period)))), (0, 0));
        }
        assert_eq!(observe(5, READS, Some((Some(1), 45))), (5, 5));
    }
}
