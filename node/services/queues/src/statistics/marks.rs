//! The times of a queue's latest outcomes.
//!
//! Every replica notes the times of acknowledgements, failures and drops as it applies commands, so
//! a new leader continues with the same figures. A replica that restarts begins again.

use kontiki_state::queue::QueueState;

pub(crate) const MINUTE_MS: i64 = 60_000;
/// A series of failures or drops ends after this long without another one.
pub(crate) const RECENT_MS: i64 = 15 * MINUTE_MS;
/// The weight of the earlier mean processing time, in acknowledgements.
const MEAN_WEIGHT: u64 = 32;

/// Events that are less than [`RECENT_MS`] apart.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Streak {
    count: u64,
    pub(crate) first_ms: i64,
    pub(crate) last_ms: i64,
}

impl Streak {
    fn add(&mut self, now_ms: i64, count: u64) {
        if count == 0 {
            return;
        }
        if self.recent(now_ms) == 0 {
            (self.count, self.first_ms) = (0, now_ms);
        }
        (self.count, self.last_ms) = (self.count + count, now_ms);
    }

    pub(crate) fn recent(&self, now_ms: i64) -> u64 {
        if now_ms - self.last_ms < RECENT_MS { self.count } else { 0 }
    }
}

/// The part of a queue's state whose changes are noted.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Observed {
    pub(crate) acknowledged: u64,
    returned: u64,
    pub(crate) processing_ms: u64,
    timed: u64,
    dropped: u64,
    pub(crate) has_work: bool,
    has_leases: bool,
    has_consumers: bool,
    pub(crate) was_consumed: bool,
}

impl Observed {
    fn of(state: &QueueState) -> Self {
        let (totals, counts) = (&state.totals, state.counts());
        Self {
            acknowledged: totals.acknowledged,
            processing_ms: totals.processing_ms,
            timed: totals.timed,
            returned: totals.failed + totals.released,
            dropped: totals.dropped,
            has_work: counts.available + counts.leased > 0,
            has_leases: counts.leased > 0,
            has_consumers: state.consumers.count > 0,
            was_consumed: totals.acquired > 0 || state.consumers.attached > 0,
        }
    }
}

/// The times of a queue's latest outcomes.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Marks {
    pub(crate) latest: Observed,
    /// The time from which an acknowledgement is due; 0 until [`start`](Self::start).
    pub(crate) progress_ms: i64,
    /// The last time at which the queue had a consumer, or nothing to deliver.
    pub(crate) attended_ms: i64,
    pub(crate) processing_ms: u64,
    pub(crate) failures: Streak,
    pub(crate) drops: Streak,
}

impl Marks {
    pub(crate) fn of(state: &QueueState) -> Self {
        let processing_ms = state.totals.processing_ms / state.totals.timed.max(1);
        Self { latest: Observed::of(state), processing_ms, ..Self::default() }
    }

    /// Starts the timers, unless they run. Loading a shard's state provides no time.
    pub(crate) fn start(&mut self, now_ms: i64) {
        if self.progress_ms == 0 {
            (self.progress_ms, self.attended_ms) = (now_ms, now_ms);
        }
    }

    pub(crate) fn record(&mut self, now_ms: i64, state: &QueueState) {
        self.start(now_ms);
        let now = Observed::of(state);
        let before = std::mem::replace(&mut self.latest, now);
        let has_acknowledged = now.acknowledged > before.acknowledged;
        if now.timed > before.timed {
            let weight = before.timed.min(MEAN_WEIGHT);
            let added_ms = now.processing_ms.saturating_sub(before.processing_ms);
            self.processing_ms =
                (self.processing_ms * weight + added_ms) / (weight + now.timed - before.timed);
        }
        self.drops.add(now_ms, now.dropped.saturating_sub(before.dropped));
        self.failures.add(now_ms, now.returned.saturating_sub(before.returned));
        if has_acknowledged || state.unsettled == 0 {
            self.failures.count = 0;
        }
        // A consumer that finds an old backlog gets the full time, unless it only restarted.
        let has_begun = (now.has_leases && !before.has_leases
            || now.has_consumers && !before.has_consumers)
            && (self.failures.count == 0 || now_ms - self.attended_ms >= MINUTE_MS);
        if has_acknowledged || has_begun || !before.has_work {
            self.progress_ms = now_ms;
        }
        if has_acknowledged || before.has_leases || before.has_consumers || !before.has_work {
            self.attended_ms = now_ms;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_old_backlog_does_not_inflate_the_processing_time() {
        let mut state = QueueState::default();
        (state.totals.timed, state.totals.processing_ms) = (1_000_000, 600_000_000_000);
        let mut marks = Marks::of(&state);
        assert_eq!(marks.processing_ms, 600_000);
        for now_ms in 1..300 {
            state.totals.timed += 1;
            state.totals.processing_ms += 100;
            marks.record(now_ms, &state);
        }
        assert!(marks.processing_ms < 200, "{marks:?}");
    }
}
