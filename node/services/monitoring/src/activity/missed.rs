//! Follows the records that retention deletes while groups still await them. A group's shard does
//! not know where the logs begin, so only a sample can tell.
//!
//! A running group awaits the records that its clients have not fetched. A stopped one awaits those
//! from its committed offset on or, without one, those that have arrived since it stopped.
//!
//! Memory: about 150 bytes for each affected topic of a group, and 100 for each such partition.

use std::collections::{BTreeMap, HashMap};
use std::time::Duration;

use kontiki_base::discards::RECENT;
use kontiki_state::partition::RemovedTombstones;
use tokio::time::Instant;

/// A running group must stay behind for this long. The reports of a sample are not simultaneous,
/// and a client needs time to reconnect.
const SETTLE_TIME: Duration = Duration::from_secs(10);

/// The records that a partition has lost to its retention settings.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Expired {
    /// The offset after the last record that retention has deleted.
    pub(super) end: u64,
    /// The time of that deletion, in milliseconds since 1970; 0 if it is unknown.
    pub(super) time_ms: i64,
    pub(super) tombstones: RemovedTombstones,
}

/// Whether a group has clients.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Reading {
    Stopped,
    /// With the offset up to which they have fetched, if they have.
    Running(Option<u64>),
    /// It has clients, but a node has not reported their fetches.
    Unknown,
}

/// A group in one partition, in one sample.
#[derive(Debug, Clone, Copy)]
pub(super) struct Position {
    pub(super) partition: u32,
    /// The committed offset, and when it was first set or moved back, in milliseconds since 1970.
    pub(super) committed: Option<(u64, i64)>,
    pub(super) reading: Reading,
    pub(super) expired: Expired,
    pub(super) log_end: u64,
}

impl Position {
    /// Whether the group has committed all that has expired.
    pub(super) fn is_up_to_date(&self) -> bool {
        let end = self.expired.end.max(self.expired.tombstones.end);
        self.committed.is_some_and(|(offset, _)| offset >= end)
    }
}

/// A partition in which a group is not up to date.
#[derive(Debug, Default)]
struct Gap {
    committed: Option<u64>,
    /// The highest offset that the running clients were seen at.
    fetched: Option<u64>,
    /// The log end when a group without an offset was first seen stopped.
    stopped_at: Option<u64>,
    /// The records and tombstones below these offsets are counted, or were no loss.
    records_to: u64,
    tombstones_to: u64,
    behind_since: Option<Instant>,
    has_missed: bool,
}

impl Gap {
    /// Returns the first offset that the group awaits, if that is known.
    fn awaited_from(&mut self, seen: &Position) -> Option<u64> {
        let committed = seen.committed.map(|(offset, _)| offset);
        match seen.reading {
            Reading::Stopped => {
                self.fetched = None;
                committed.or(Some(*self.stopped_at.get_or_insert(seen.log_end)))
            }
            Reading::Running(fetched) => {
                (self.fetched, self.stopped_at) = (self.fetched.max(fetched), None);
                committed.max(self.fetched)
            }
            Reading::Unknown => None,
        }
    }

    /// Returns the number of newly missed records.
    fn observe(&mut self, seen: &Position, at: Instant) -> u64 {
        let (from, expired) = (self.awaited_from(seen), seen.expired);
        if let Some((offset, since_ms)) = seen.committed {
            // Nobody awaited the records that were gone when an offset was set below them. During
            // an upgrade, each commit renews the time, even if its client has not fetched them.
            let is_reset = self.committed.replace(offset).is_none_or(|before| offset < before)
                && (1..since_ms).contains(&expired.time_ms)
                && self.fetched.is_none_or(|fetched| fetched >= expired.end);
            self.records_to = self.records_to.max(if is_reset { expired.end } else { 0 });
        }
        // Records that a client had when they expired stay no loss if it stops without a commit.
        if let Reading::Running(Some(fetched)) = seen.reading {
            self.records_to = self.records_to.max(fetched.min(expired.end));
        }
        let Some(from) = from else { return 0 };
        let records = expired.end.saturating_sub(from.max(self.records_to));
        let is_new = expired.tombstones.end > self.tombstones_to.max(expired.end);
        let committed = seen.committed.filter(|_| is_new);
        let tombstones = committed.map_or(0, |(_, ms)| expired.tombstones.missed_by(from, ms));
        if records + tombstones == 0 {
            self.behind_since = None;
            return 0;
        }
        let behind = at - *self.behind_since.get_or_insert(at);
        if seen.reading != Reading::Stopped && behind < SETTLE_TIME {
            return 0;
        }
        (self.records_to, self.tombstones_to) = (expired.end, expired.tombstones.end);
        (self.behind_since, self.has_missed) = (None, true);
        records + tombstones
    }
}

#[derive(Debug)]
struct Entry {
    /// The time of the last sample with a gap.
    seen_at: Instant,
    /// The time at which `count` last grew.
    grown_at: Instant,
    count: u64,
    gaps: BTreeMap<u32, Gap>,
    /// Whether the group's last members did not subscribe to the topic.
    is_former: bool,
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
    /// Observes a group in the reported partitions of one topic. `is_former` is `None` for a group
    /// without members. Returns the number of missed records, or 0 once they need no attention.
    pub(super) fn observe(
        &mut self,
        key: (String, u64),
        at: Instant,
        is_former: Option<bool>,
        positions: &[Position],
    ) -> u64 {
        let has_gaps = !positions.iter().all(Position::is_up_to_date);
        if !has_gaps && is_former != Some(true) && !self.entries.contains_key(&key) {
            return 0;
        }
        let gaps = BTreeMap::new();
        let fresh = Entry { seen_at: at, grown_at: at, count: 0, gaps, is_former: false };
        let (entry, mut new, mut is_open) = (self.entries.entry(key).or_insert(fresh), 0, false);
        entry.is_former = is_former.unwrap_or(entry.is_former);
        if entry.is_former || has_gaps {
            entry.seen_at = at;
        }
        for position in positions {
            if position.is_up_to_date() {
                entry.gaps.remove(&position.partition);
                continue;
            }
            let gap = entry.gaps.entry(position.partition).or_default();
            new += gap.observe(position, at);
            if entry.is_former {
                (gap.records_to, gap.has_missed) = (position.expired.end, false);
            }
            is_open |= gap.has_missed;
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
mod tests;
