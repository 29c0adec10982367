//! Decides when a shard proposes another entry while earlier ones are in flight.
//!
//! Commands that wait here are batched, can still be refused with a definite error, and delay no
//! other shard. The window therefore holds only what the network and the disks need to stay busy.

use std::time::Duration;

use tokio::time::Instant;

use crate::options::SHORT_COMMIT;

/// This many entries are proposed without a delay, whatever their size.
const IMMEDIATE_ENTRIES: usize = 4;
/// Further small entries are spread over the duration of a commit, so that none waits for more than
/// this fraction of it. It is below the default of `raft.append_window`.
const ENTRIES_PER_COMMIT: u32 = 24;
/// Bounds the CPU time that those entries cost.
const INTERVAL_MIN: Duration = Duration::from_millis(1);
/// The queueing delay that the window aims for, unless a commit takes longer.
const QUEUE_TARGET: Duration = Duration::from_millis(10);
const BYTES_MIN: usize = 3 << 20;
/// If this many commits in a row are late even in the smallest window, the path has become slower.
const LATE_COMMITS_MAX: u32 = 32;
/// The longest latency that is inferred in that way. A longer one is probably a full link.
const INFERRED_LATENCY_MAX: Duration = Duration::from_millis(100);

/// One short commit shows for this long that longer ones have waited for a CPU.
const SHORT_COMMIT_VALIDITY: Duration = Duration::from_secs(1);

/// A leader's estimate of how long its commits take.
#[derive(Debug, Clone, Copy, Default)]
pub struct CommitTime {
    /// The duration of the last commit.
    pub duration: Duration,
    /// Whether commits are mostly CPU time, to which overlapping ones would only add.
    pub is_short: bool,
}

/// The place of an entry in the [`Window`].
#[derive(Clone, Copy)]
pub(super) struct Slot {
    pub(super) proposed_at: Instant,
    bytes: usize,
    /// The bytes of the earlier entries that were in flight.
    bytes_ahead: usize,
    entries_ahead: usize,
}

#[derive(Default)]
pub(super) struct Window {
    entries: usize,
    bytes: usize,
    bytes_limit: usize,
    /// Set once a commit has been late since the window was last empty.
    entries_limit: Option<usize>,
    proposed_at: Option<Instant>,
    /// The shortest commit since the window was last empty.
    latency_min: Duration,
    latency: Duration,
    late_commits: u32,
    short_commit_at: Option<Instant>,
}

impl Window {
    pub(super) fn entries(&self) -> usize {
        self.entries
    }

    pub(super) fn bytes(&self) -> usize {
        self.bytes
    }

    pub(super) fn commit_time(&self, now: Instant) -> CommitTime {
        let is_short = self.short_commit_at.is_some_and(|at| now < at + SHORT_COMMIT_VALIDITY);
        CommitTime { duration: self.latency, is_short }
    }

    /// Returns the time from which the next entry may be proposed; `None` if one must complete
    /// first. A large entry would gain nothing from further batching.
    pub(super) fn opens_at(&self, is_large: bool, now: Instant) -> Option<Instant> {
        if self.entries < IMMEDIATE_ENTRIES {
            Some(now)
        } else if self.bytes >= self.bytes_limit.max(BYTES_MIN)
            || self.entries_limit.is_some_and(|limit| self.entries >= limit)
        {
            None
        } else if is_large {
            Some(now)
        } else {
            let least = if self.latency_min < SHORT_COMMIT { SHORT_COMMIT } else { INTERVAL_MIN };
            Some(self.proposed_at? + least.max(self.latency / ENTRIES_PER_COMMIT))
        }
    }

    fn target(&self) -> Duration {
        self.latency_min + self.latency_min.max(QUEUE_TARGET)
    }

    pub(super) fn insert(&mut self, bytes: usize, now: Instant) -> Slot {
        let slot =
            Slot { proposed_at: now, bytes, bytes_ahead: self.bytes, entries_ahead: self.entries };
        (self.entries, self.bytes) = (self.entries + 1, self.bytes + bytes);
        self.proposed_at = Some(now);
        slot
    }

    pub(super) fn remove(&mut self, slot: Slot) {
        (self.entries, self.bytes) = (self.entries - 1, self.bytes - slot.bytes);
        self.entries_limit = self.entries_limit.filter(|_| self.entries > 0);
    }

    /// Sets the limits to what the shard commits in the target time, at this entry's rate.
    pub(super) fn on_commit(&mut self, slot: Slot, now: Instant) {
        self.latency = (now - slot.proposed_at).max(Duration::from_micros(1));
        if self.latency < SHORT_COMMIT {
            self.short_commit_at = Some(now);
        }
        if slot.entries_ahead == 0 || self.latency < self.latency_min {
            self.latency_min = self.latency;
        }
        let is_late = self.latency > self.target() && slot.entries_ahead < IMMEDIATE_ENTRIES;
        self.late_commits = if is_late { self.late_commits + 1 } else { 0 };
        if self.late_commits == LATE_COMMITS_MAX {
            self.latency_min = self.latency_min.max(self.latency.min(INFERRED_LATENCY_MAX));
            self.late_commits = 0;
        }
        let ratio = self.target().div_duration_f64(self.latency).min(2.0);
        let bytes = ((slot.bytes_ahead + slot.bytes) as f64 * ratio) as usize;
        let entries = ((slot.entries_ahead + 1) as f64 * ratio) as usize;
        (self.bytes_limit, self.entries_limit) = if ratio < 1.0 {
            (bytes, Some(entries))
        } else {
            // An early commit is no reason to shrink: the clients may have had no more to send.
            (self.bytes_limit.max(bytes), self.entries_limit.map(|limit| limit.max(entries)))
        };
    }
}

#[cfg(test)]
mod tests {
    use std::collections::VecDeque;

    use super::*;

    /// Offers entries without pause to a link with a latency and a time per entry, in microseconds.
    /// The latency changes halfway. Returns the number in flight at the end, at most 32.
    fn entries_in_flight(bytes: usize, latency_us: [u64; 2], entry_us: u64) -> usize {
        let (mut window, mut in_flight) = (Window::default(), VecDeque::new());
        let (mut now, micros) = (Instant::now(), Duration::from_micros);
        let mut link_free_at = now;
        for step in 0..200_000 {
            let latency_us = latency_us[step / 100_000];
            now += micros(50);
            while let Some(&(_, slot)) = in_flight.front().filter(|(at, _)| *at <= now) {
                window.on_commit(slot, now);
                window.remove(slot);
                in_flight.pop_front();
            }
            let due = window.opens_at(bytes >= 1 << 20, now);
            if window.entries() < 32 && due.is_some_and(|at| at <= now) {
                link_free_at = link_free_at.max(now) + micros(entry_us);
                in_flight.push_back((link_free_at + micros(latency_us), window.insert(bytes, now)));
            }
        }
        window.entries()
    }

    #[test]
    fn latency_widens_the_window() {
        for latency_us in [[100_000; 2], [2_000, 100_000]] {
            assert_eq!(entries_in_flight(1 << 20, latency_us, 1_000), 32);
            assert!((23..=25).contains(&entries_in_flight(100, latency_us, 50)));
        }
    }

    #[test]
    fn one_short_commit_counts_for_a_second() {
        let (mut window, mut now) = (Window::default(), Instant::now());
        for (ms, is_short) in [(7, false), (2, true), (7, true), (999, false)] {
            let slot = window.insert(1, now);
            now += Duration::from_millis(ms);
            window.on_commit(slot, now);
            window.remove(slot);
            assert_eq!(window.commit_time(now).is_short, is_short, "after {ms} ms");
        }
    }

    #[test]
    fn a_full_link_or_a_busy_cpu_keeps_the_window_small() {
        assert_eq!(entries_in_flight(1 << 20, [2_000; 2], 160_000), IMMEDIATE_ENTRIES);
        assert_eq!(entries_in_flight(100, [100; 2], 500), IMMEDIATE_ENTRIES);
        assert_eq!(entries_in_flight(100, [100; 2], 2_000), IMMEDIATE_ENTRIES);
    }
}
