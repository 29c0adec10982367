//! Decides when a shard proposes another entry while earlier ones are in flight.
//!
//! Commands that wait here are batched, can still be refused with a definite error, and delay no
//! other shard. The window therefore holds only what the network and the disks need to stay busy.

use std::time::Duration;

use tokio::time::Instant;

/// This many entries are proposed without a delay, whatever their size.
const IMMEDIATE_ENTRIES: usize = 4;
/// Further small entries are spread over the duration of a commit, so that none waits for more than
/// this fraction of it. It is below the default of `raft.append_window`.
const ENTRIES_PER_COMMIT: u32 = 24;
/// Bounds the CPU time that those entries cost.
const INTERVAL_MIN: Duration = Duration::from_millis(1);
/// The queueing delay that the byte limit aims for, unless a commit takes longer.
const QUEUE_TARGET: Duration = Duration::from_millis(10);
const BYTES_MIN: usize = 3 << 20;

/// The place of an entry in the [`Window`].
#[derive(Clone, Copy)]
pub(super) struct Slot {
    pub(super) proposed_at: Instant,
    bytes: usize,
    /// The bytes of the earlier entries that were in flight.
    bytes_ahead: usize,
}

#[derive(Default)]
pub(super) struct Window {
    entries: usize,
    bytes: usize,
    bytes_limit: usize,
    proposed_at: Option<Instant>,
    /// The shortest commit since the window was last empty.
    latency_min: Duration,
    latency: Duration,
}

impl Window {
    pub(super) fn entries(&self) -> usize {
        self.entries
    }

    /// Returns the time from which the next entry may be proposed; `None` if one must complete
    /// first. A large entry would gain nothing from further batching.
    pub(super) fn opens_at(&self, is_large: bool, now: Instant) -> Option<Instant> {
        if self.entries < IMMEDIATE_ENTRIES {
            Some(now)
        } else if self.bytes >= self.bytes_limit.max(BYTES_MIN) {
            None
        } else if is_large {
            Some(now)
        } else {
            Some(self.proposed_at? + INTERVAL_MIN.max(self.latency / ENTRIES_PER_COMMIT))
        }
    }

    pub(super) fn insert(&mut self, bytes: usize, now: Instant) -> Slot {
        let slot = Slot { proposed_at: now, bytes, bytes_ahead: self.bytes };
        (self.entries, self.bytes) = (self.entries + 1, self.bytes + bytes);
        self.proposed_at = Some(now);
        slot
    }

    pub(super) fn remove(&mut self, slot: Slot) {
        (self.entries, self.bytes) = (self.entries - 1, self.bytes - slot.bytes);
    }

    /// Sets the byte limit to what the shard commits in the target time, at this entry's rate.
    pub(super) fn on_commit(&mut self, slot: Slot, now: Instant) {
        self.latency = (now - slot.proposed_at).max(Duration::from_micros(1));
        if slot.bytes_ahead == 0 || self.latency < self.latency_min {
            self.latency_min = self.latency;
        }
        let target = self.latency_min + self.latency_min.max(QUEUE_TARGET);
        let ratio = target.div_duration_f64(self.latency).min(2.0);
        let fitting = ((slot.bytes_ahead + slot.bytes) as f64 * ratio) as usize;
        // An early commit is no reason to shrink: the clients may have had no more to send.
        self.bytes_limit = if ratio >= 1.0 { fitting.max(self.bytes_limit) } else { fitting };
    }
}

#[cfg(test)]
mod tests {
    use std::collections::VecDeque;

    use super::*;

    /// Offers entries without pause to a link with a latency and a time per entry, in microseconds.
    /// Returns the number in flight at the end, which is at most 32.
    fn entries_in_flight(bytes: usize, latency_us: u64, entry_us: u64) -> usize {
        let (mut window, mut in_flight) = (Window::default(), VecDeque::new());
        let (mut now, micros) = (Instant::now(), Duration::from_micros);
        let mut link_free_at = now;
        for _ in 0..200_000 {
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
        assert_eq!(entries_in_flight(1 << 20, 100_000, 1_000), 32);
        assert!((23..=25).contains(&entries_in_flight(100, 100_000, 50)));
    }

    #[test]
    fn a_full_link_or_a_busy_cpu_does_not_widen_the_window() {
        assert_eq!(entries_in_flight(1 << 20, 2_000, 160_000), IMMEDIATE_ENTRIES);
        assert_eq!(entries_in_flight(100, 100, 500), IMMEDIATE_ENTRIES);
    }
}
