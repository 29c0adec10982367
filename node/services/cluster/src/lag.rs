//! Decides whether a follower has caught up with its leader, for health reports, replica moves and
//! leadership transfers.
//!
//! A size limit alone cannot decide that: 50 MiB are a fraction of a second on a busy cluster, and
//! a long outage on a slow link. So the age of the missing entries counts too.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use kontiki_lock::Mutex;
use kontiki_raft::{Shard, Status};
use kontiki_storage::id::{LogIndex, ReplicaId, ShardId};
use tokio::time::Instant;

use crate::Cluster;
use crate::leader::{CAUGHT_UP_LAG_MAX, lag};

/// The most committed bytes that a caught-up follower lacks: twice the default append window.
pub(crate) const BYTES_MAX: u64 = 64 << 20;
/// A follower that lacks entries older than this may lack only [`OLD_BYTES_MAX`].
const RECENT: Duration = Duration::from_secs(1);
const OLD_BYTES_MAX: u64 = 1 << 20;
/// A follower that lacks an entry older than this is not caught up, however small the entry is.
const AGE_MAX: Duration = Duration::from_secs(5);
/// The shortest interval between two samples of a leader's applied index.
const SAMPLE_INTERVAL: Duration = Duration::from_millis(250);

/// The entries that a follower lacks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Lag {
    /// Their number; `u64::MAX` if the follower has not responded, or is receiving a copy.
    pub(crate) entries: u64,
    /// The size of the committed ones; `u64::MAX` if it is unknown.
    bytes: u64,
    /// The time for which the oldest one has at least been committed.
    age: Duration,
}

impl Lag {
    const NONE: Self = Self { entries: 0, bytes: 0, age: Duration::ZERO };
    pub(crate) const UNKNOWN: Self = Self { entries: u64::MAX, bytes: u64::MAX, ..Self::NONE };

    /// Whether the missing entries are few and small, regardless of their age.
    pub(crate) fn is_small(self) -> bool {
        self.entries <= CAUGHT_UP_LAG_MAX && self.bytes <= BYTES_MAX
    }

    /// Whether commits would continue without a noticeable pause if they needed this follower.
    pub(crate) fn is_caught_up(self) -> bool {
        self.is_small() && self.age < AGE_MAX && (self.age < RECENT || self.bytes <= OLD_BYTES_MAX)
    }
}

/// The applied index of a leader at recent times, oldest first.
#[derive(Default)]
struct Samples(VecDeque<(Instant, LogIndex)>);

impl Samples {
    fn add(&mut self, now: Instant, applied: LogIndex) {
        let is_due = |(at, index): &(Instant, LogIndex)| {
            *index < applied && now.duration_since(*at) >= SAMPLE_INTERVAL
        };
        if self.0.back().is_none_or(is_due) {
            self.0.push_back((now, applied));
        }
        // Of the samples that have reached the maximum age, only the newest matters.
        while self.0.get(1).is_some_and(|(at, _)| now.duration_since(*at) >= AGE_MAX) {
            self.0.pop_front();
        }
    }

    /// Returns the time for which the entry after `matched` has at least been applied. An entry
    /// from before the first sample is not taken for a recent one, because the leader may be new.
    fn age(&self, now: Instant, matched: LogIndex) -> Duration {
        let oldest = self.0.iter().find(|(_, applied)| *applied > matched);
        let age = oldest.map_or(Duration::ZERO, |(at, _)| now.duration_since(*at));
        let is_sampled = self.0.front().is_some_and(|(_, first)| *first <= matched);
        if is_sampled { age } else { age.max(RECENT) }
    }
}

/// The samples of the shards that this node leads.
#[derive(Default)]
pub(crate) struct AppliedHistory(Mutex<BTreeMap<ShardId, Samples>>);

impl AppliedHistory {
    /// Samples the applied index of those of the node's `shards` that it leads.
    pub(crate) fn sample(&self, shards: &[Shard]) {
        let (now, mut history) = (Instant::now(), self.0.lock());
        let mut before = std::mem::take(&mut *history);
        for shard in shards.iter().filter(|shard| shard.role().leads) {
            let mut samples = before.remove(&shard.id()).unwrap_or_default();
            samples.add(now, shard.applied());
            history.insert(shard.id(), samples);
        }
    }
}

impl Cluster {
    /// Returns the lag of a replica of a shard that this node leads.
    pub(crate) fn lag_of(&self, shard: &Shard, status: &Status, replica: ReplicaId) -> Lag {
        if replica == status.replica {
            return Lag::NONE;
        }
        let entries = lag(status, replica);
        if entries == u64::MAX || shard.copies().iter().any(|copy| copy.to == replica) {
            return Lag::UNKNOWN;
        }
        if entries > CAUGHT_UP_LAG_MAX {
            return Lag { entries, ..Lag::UNKNOWN };
        }
        let matched = LogIndex(status.last.0 - entries);
        if matched >= status.applied {
            return Lag { entries, ..Lag::NONE };
        }
        // Entries in flight do not count, because commits wait for them in any case.
        let (missing, in_flight) = (shard.lag_bytes(matched), shard.lag_bytes(status.applied));
        let bytes = missing.map_or(u64::MAX, |all| all.saturating_sub(in_flight.unwrap_or(0)));
        let age =
            self.0.applied.0.lock().get(&shard.id()).map(|it| it.age(Instant::now(), matched));
        Lag { entries, bytes, age: age.unwrap_or(RECENT) }
    }

    /// Whether a replica of a shard that this node leads [has caught up](Lag::is_caught_up).
    pub(crate) fn is_caught_up(&self, shard: &Shard, status: &Status, replica: ReplicaId) -> bool {
        self.lag_of(shard, status, replica).is_caught_up()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_caught_up(entries: u64, bytes: u64, age_ms: u64) -> bool {
        Lag { entries, bytes, age: Duration::from_millis(age_ms) }.is_caught_up()
    }

    #[test]
    fn entries_bytes_and_age_each_limit_the_lag() {
        assert!(is_caught_up(0, 0, 0));
        assert!(is_caught_up(60, 60 << 20, 900), "heavy load");
        assert!(is_caught_up(900, 100 << 10, 3_000), "a slow disk");
        assert!(!is_caught_up(1_001, 1_001, 0));
        assert!(!is_caught_up(200, 180 << 20, 0));
        assert!(!is_caught_up(20, 18 << 20, 1_000), "a slow link");
        assert!(!is_caught_up(1, 10, 5_000), "the follower accepts nothing");
        assert!(!Lag::UNKNOWN.is_small());
    }

    #[test]
    fn the_age_of_an_entry_is_that_of_the_first_sample_that_includes_it() {
        let (start, mut samples) = (Instant::now(), Samples::default());
        let at = |ms| start + Duration::from_millis(ms);
        samples.add(start, LogIndex(1));
        assert_eq!(samples.age(start, LogIndex(0)), RECENT, "a new leader");
        (0..=10_000).for_each(|ms| samples.add(at(ms), LogIndex(ms)));
        assert_eq!(samples.0.len(), 21);
        let age_ms = |matched| samples.age(at(10_000), LogIndex(matched)).as_millis();
        assert_eq!([10_000, 9_999, 8_999, 0].map(age_ms), [0, 0, 1_000, 5_000]);
        samples.add(at(60_000), LogIndex(10_000));
        assert_eq!(samples.age(at(60_000), LogIndex(9_999)), Duration::from_secs(50));
    }
}
