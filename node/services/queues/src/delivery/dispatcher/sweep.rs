//! Ends waiting receive requests that have timed out or whose caller has disconnected. Finding them
//! takes a scan of all waiting requests, so with many of them it runs periodically, not after each
//! event.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use super::Dispatcher;
use crate::delivery::waiter::ReceiveWaiter;

/// The interval between scans for timed-out receive requests while many are pending.
pub(super) const SWEEP_INTERVAL: Duration = Duration::from_millis(250);
/// A lease command that skips this many messages may have stopped at its limit on skipped messages.
const LONG_SEARCH_MESSAGES: u64 = 1_024;

/// Schedules the scans for timed-out receive requests while many are pending.
#[derive(Debug, Default)]
pub(super) struct SweepSchedule {
    /// No waiting receive request times out before this time.
    first_deadline: Option<Instant>,
    /// Time of the next scan for timed-out receive requests; `None` means that it is due now.
    next: Option<Instant>,
}

impl SweepSchedule {
    pub(super) fn first_deadline(&self) -> Option<Instant> {
        self.first_deadline
    }

    /// Records when a receive request times out, and makes sure that a scan for timeouts runs by
    /// then.
    pub(super) fn add(&mut self, until: Instant) {
        self.first_deadline = Some(self.first_deadline.map_or(until, |first| first.min(until)));
        self.next = self.next.map(|next| next.min(until));
    }

    fn is_due(&self, now: Instant) -> bool {
        self.next.is_none_or(|next| next <= now)
    }

    /// Schedules the next scan for timed-out receive requests. `first_deadline` is the earliest
    /// deadline of those still waiting; if it has passed, the scan is due at once.
    fn swept(&mut self, now: Instant, first_deadline: Option<Instant>) {
        self.first_deadline = first_deadline;
        self.next = first_deadline.is_none_or(|first| first > now).then(|| now + SWEEP_INTERVAL);
    }
}

impl Dispatcher {
    pub(super) fn sweep(&mut self) {
        let now = Instant::now();
        let gone = self.consumers.lock_term(self.term).take_detached();
        let is_first_gone = self.waiting.front().is_some_and(ReceiveWaiter::is_abandoned);
        if self.has_backlog() && gone.is_empty() && !is_first_gone && !self.schedule.is_due(now) {
            return;
        }
        let gone: BTreeSet<Arc<str>> = gone.into_iter().collect();
        let has_attempted = self.has_attempted();
        let mut is_searching = None;
        for _ in 0..self.waiting.len() {
            let mut waiter = self.waiting.pop_front().expect("the loop runs once per element");
            let mut is_late = (has_attempted || waiter.responder.is_none()) && waiter.until <= now;
            if is_late && waiter.wanted.is_sqs {
                is_late = !*is_searching.get_or_insert_with(|| self.is_search_unfinished());
            }
            let is_gone = gone.contains(&waiter.consumer);
            if is_gone && waiter.is_leasing() {
                // It then ends with its commands, like a refill.
                (waiter.wanted.max, waiter.read_ahead) = (0, 0);
            }
            let has_ended = (is_late || is_gone) && !waiter.is_leasing();
            if has_ended || waiter.is_abandoned() {
                self.result(waiter, Ok(Vec::new()));
            } else {
                self.waiting.push_back(waiter);
            }
        }
        let may_expire = self.waiting.iter().filter(|waiter| !waiter.is_leasing());
        self.schedule.swept(now, may_expire.map(|waiter| waiter.until).min());
    }

    /// Whether receives may time out. They do so only after an attempt to lease messages, so that
    /// even those with a wait time of 0 get a chance.
    pub(super) fn has_attempted(&self) -> bool {
        self.empty_at.is_some() || self.blocked
    }

    /// Ends the receives that only read ahead, unless a command serves them. Returns whether there
    /// may have been any.
    pub(super) fn end_refills(&mut self) -> bool {
        let is_unserved = |it: &ReceiveWaiter| it.wanted.max == 0 && !it.is_leasing();
        while self.has_refills
            && let Some(waiter) = self.remove(is_unserved)
        {
            self.result(waiter, Ok(Vec::new()));
        }
        std::mem::take(&mut self.has_refills)
    }

    /// Whether the last lease command may have stopped before it reached a deliverable message. SQS
    /// receives leave long runs of settled messages ahead of a FIFO queue's cursor, and a client
    /// would take an empty response to mean that the queue is empty.
    fn is_search_unfinished(&self) -> bool {
        let Some(before) = self.empty_at.as_ref().filter(|_| !self.blocked) else { return false };
        let Ok(Some(after)) = self.read_queue() else { return false };
        after.state.cursor.0.saturating_sub(before.cursor.0) >= LONG_SEARCH_MESSAGES
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const WAIT: Duration = Duration::from_secs(60);

    #[test]
    fn the_number_of_sweeps_depends_on_time_and_not_on_arrivals() {
        let (mut schedule, start, mut sweeps) = (SweepSchedule::default(), Instant::now(), 0);
        for arrival in 0..10_000 {
            let now = start + Duration::from_micros(100 * arrival);
            schedule.add(now + WAIT);
            if schedule.is_due(now) {
                schedule.swept(now, Some(start + WAIT));
                sweeps += 1;
            }
        }
        assert_eq!(sweeps, 4);
    }

    #[test]
    fn a_receive_that_does_not_wait_is_not_delayed_by_the_schedule() {
        let (mut schedule, now) = (SweepSchedule::default(), Instant::now());
        schedule.swept(now, Some(now + WAIT));
        assert!(!schedule.is_due(now));
        schedule.add(now);
        assert!(schedule.is_due(now));
        schedule.swept(now, Some(now));
        assert!(schedule.is_due(now), "an expired receive remains");
    }
}
