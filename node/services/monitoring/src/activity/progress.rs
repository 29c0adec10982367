//! Remembers, across samples, for how long each group or subscription has not advanced. Stored
//! state cannot tell: clients repeat the same commit, and healthy ones can be reading old records.
//!
//! Every node follows all groups, so a leader change resets nothing.
//!
//! Memory: about 100 bytes for each group's topic with lag, and 50 for each such partition.

use std::collections::{BTreeMap, HashMap};
use std::ops::Range;
use std::time::Duration;

use tokio::time::Instant;

use super::SubscriptionActivity;
use super::missed::MissedRecords;

/// Running consumers always have some lag, because they commit periodically. It counts only from
/// this many records, and from the records that the topic receives in this time.
const BEHIND_RECORDS_MIN: u64 = 100;
const BEHIND_S_MIN: f64 = 30.0;
/// The interval at which lag is compared with its earlier value.
const CHECK_INTERVAL: Duration = Duration::from_secs(150);
/// A group that no sample has had for this long is forgotten. Longer than the interval of samples.
const FORGET_AFTER: Duration = Duration::from_secs(1_800);

/// A partition in which a group has unread records.
pub(super) struct Unread {
    pub(super) partition: u32,
    /// From the committed offset, or else 0, to the high watermark.
    pub(super) offsets: Range<u64>,
    /// Whether a member may have started at the partition's end, and so has nothing to commit.
    pub(super) may_be_skipped: bool,
}

/// A group's lag in one topic, in one sample.
pub(super) struct Observation {
    pub(super) has_members: bool,
    pub(super) lag: u64,
    pub(super) records_in: f64,
    pub(super) unread: Vec<Unread>,
}

/// For how long a group has failed to keep up with a topic.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Delay {
    /// The longest time for which a partition with lag has kept its offset, and that partition.
    pub(crate) stalled: Option<(Duration, u32)>,
    /// Whether that time is only a lower bound, because it began with this node's first sample.
    pub(crate) may_be_longer: bool,
    /// For how long the group has had no members; zero if it advances without any.
    pub(crate) absent: Duration,
    /// For how long the lag has been high, and higher at each check.
    pub(crate) behind: Duration,
}

/// A committed offset that has not changed.
#[derive(Debug)]
struct Position {
    since: Instant,
    /// The unread offsets at that time.
    offsets: Range<u64>,
    /// Whether members have had this offset. Only the first ones restart the timer, so that a crash
    /// loop cannot.
    was_attended: bool,
}

#[derive(Debug)]
struct Entry {
    seen_at: Instant,
    empty_since: Option<Instant>,
    advances_alone: bool,
    /// The time and lag of the last check, and the number of checks in a row with higher lag.
    check: (Instant, u64, u32),
    partitions: BTreeMap<u32, Position>,
}

/// A group and a topic id, or a subscription and `None`.
type Key = (String, Option<u64>);

/// The groups and subscriptions that have lag.
#[derive(Debug, Default)]
pub(super) struct GroupProgress {
    entries: HashMap<Key, Entry>,
    first_sample: Option<Instant>,
    pub(super) missed: MissedRecords,
}

impl GroupProgress {
    pub(super) fn observe(&mut self, key: Key, at: Instant, seen: Observation) -> Delay {
        let Observation { has_members, lag, records_in, unread } = seen;
        if unread.is_empty() {
            self.entries.remove(&key);
            return Delay::default();
        }
        let entry = self.entries.entry(key).or_insert_with(|| Entry {
            seen_at: at,
            empty_since: None,
            advances_alone: false,
            check: (at, lag, 0),
            partitions: BTreeMap::new(),
        });
        let (checked_at, checked_lag, rises) = entry.check;
        if lag < BEHIND_RECORDS_MIN || (lag as f64) < records_in * BEHIND_S_MIN {
            entry.check = (at, lag, 0);
        } else if at - checked_at >= CHECK_INTERVAL {
            entry.check = (at, lag, if lag > checked_lag { rises + 1 } else { 0 });
        }
        let mut earlier = std::mem::take(&mut entry.partitions);
        for Unread { partition, offsets, may_be_skipped } in unread {
            let known = earlier.remove(&partition);
            let has_advanced = known.as_ref().is_some_and(|it| it.offsets.start < offsets.start);
            entry.advances_alone |= has_advanced && entry.empty_since.is_some();
            let unmoved = known.filter(|it| {
                it.offsets.start == offsets.start
                    && (it.was_attended || !has_members)
                    && (!may_be_skipped || it.offsets.end < offsets.end)
            });
            let fresh = Position { since: at, offsets, was_attended: has_members };
            entry.partitions.insert(partition, unmoved.unwrap_or(fresh));
        }
        entry.seen_at = at;
        entry.advances_alone &= !has_members;
        entry.empty_since = (!has_members).then_some(entry.empty_since.unwrap_or(at));
        let oldest = entry.partitions.iter().map(|(number, it)| (it.since, *number)).min();
        Delay {
            stalled: oldest.map(|(since, number)| (at - since, number)),
            may_be_longer: oldest.map(|(since, _)| since) == self.first_sample,
            absent: at - entry.empty_since.filter(|_| !entry.advances_alone).unwrap_or(at),
            behind: CHECK_INTERVAL * entry.check.2,
        }
    }

    /// Observes a subscription. The time of its oldest record serves as its position.
    pub(super) fn observe_subscription(
        &mut self,
        one: &SubscriptionActivity,
        at: Instant,
    ) -> Delay {
        let Some((lag, oldest_ms)) = one.lag else { return Delay::default() };
        let position = oldest_ms.filter(|_| lag > 0).map(i64::unsigned_abs);
        let unread =
            position.map(|ms| Unread { partition: 0, offsets: ms..ms, may_be_skipped: false });
        let (has_members, unread) = (one.attached.is_some() || one.is_feed, Vec::from_iter(unread));
        let seen = Observation { has_members, lag, records_in: 0.0, unread };
        self.observe((one.subscription.clone(), None), at, seen)
    }

    /// Begins a sample, and forgets deleted objects.
    pub(super) fn begin(&mut self, at: Instant) {
        self.first_sample.get_or_insert(at);
        self.missed.forget_old(at);
        self.entries.retain(|_, entry| at - entry.seen_at < FORGET_AFTER);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Observes one partition at each check. Returns the intervals stalled, absent and behind.
    fn observe(members: &[bool], may_be_skipped: bool, samples: &[Range<u64>]) -> [u64; 3] {
        let (mut progress, mut at) = (GroupProgress::default(), Instant::now());
        let mut delay = Delay::default();
        for (offsets, &has_members) in samples.iter().cloned().zip(members.iter().cycle()) {
            let lag = offsets.end - offsets.start;
            let unread = vec![Unread { partition: 0, offsets, may_be_skipped }];
            let seen = Observation { has_members, lag, records_in: 1.0, unread };
            at += CHECK_INTERVAL;
            delay = progress.observe((String::new(), None), at, seen);
        }
        [delay.stalled.unwrap().0, delay.absent, delay.behind].map(|it| it.as_secs() / 150)
    }

    #[test]
    fn only_an_unchanged_offset_stalls_and_only_growing_lag_is_behind() {
        assert_eq!(observe(&[true], false, &[5..9, 5..9, 5..9]), [2, 0, 0]);
        assert_eq!(observe(&[true], false, &[0..50, 50..900, 99..900]), [0; 3], "it catches up");
        assert_eq!(observe(&[true], false, &[0..200, 10..300, 20..400]), [0, 0, 2]);
        assert_eq!(observe(&[true], true, &[0..900, 0..900, 0..900]), [0; 3], "it skipped them");
        assert_eq!(observe(&[true], true, &[0..9, 0..9, 0..10, 0..10]), [2, 0, 0]);
    }

    #[test]
    fn members_restart_the_timer_once_and_are_not_needed_to_advance() {
        assert_eq!(observe(&[false, true], false, &[5..9, 5..9, 5..9, 5..9]), [2, 0, 0]);
        assert_eq!(observe(&[false], false, &[5..9, 5..9]), [1, 1, 0]);
        assert_eq!(observe(&[false], false, &[4..9, 5..9, 5..9]), [1, 0, 0]);
    }
}
