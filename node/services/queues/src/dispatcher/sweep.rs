//! Answers receivers that have waited long enough or have gone. That takes a pass over all of them,
//! so a crowd is swept on a schedule, not after each event.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use super::Dispatcher;

/// The interval between two sweeps of a crowd.
pub(super) const CROWD_STEP: Duration = Duration::from_millis(250);

/// When a crowd needs its next sweep.
#[derive(Debug, Default)]
pub(super) struct Schedule {
    /// No wait ends before this.
    first_end: Option<Instant>,
    /// `None`: at once.
    next: Option<Instant>,
}

impl Schedule {
    pub(super) fn first_end(&self) -> Option<Instant> {
        self.first_end
    }

    /// Notes a new wait. One that ends before the next sweep brings that forward.
    pub(super) fn add(&mut self, until: Instant) {
        self.first_end = Some(self.first_end.map_or(until, |first| first.min(until)));
        self.next = self.next.map(|next| next.min(until));
    }

    fn is_due(&self, now: Instant) -> bool {
        self.next.is_none_or(|next| next <= now)
    }

    /// `first_end` is that of the remaining waits. One that is over was kept because the queue had
    /// to be asked for it first, and is answered by the very next sweep.
    fn swept(&mut self, now: Instant, first_end: Option<Instant>) {
        self.first_end = first_end;
        self.next = first_end.is_none_or(|first| first > now).then(|| now + CROWD_STEP);
    }
}

impl Dispatcher {
    pub(super) fn sweep(&mut self) {
        let now = Instant::now();
        let gone = self.consumers.of_term(self.term).take_gone();
        let is_first_gone = self.waiting.front().is_some_and(|first| first.answer.is_closed());
        if self.is_crowded() && gone.is_empty() && !is_first_gone && !self.schedule.is_due(now) {
            return;
        }
        let gone: BTreeSet<Arc<str>> = gone.into_iter().collect();
        // A receiver that does not wait is still asked for once.
        let has_asked = self.empty_at.is_some() || self.held_up;
        for _ in 0..self.waiting.len() {
            let waiter = self.waiting.pop_front().expect("one for each turn");
            let is_late = has_asked && waiter.until <= now;
            if is_late || waiter.answer.is_closed() || gone.contains(&waiter.consumer) {
                self.answer(waiter, Ok(Vec::new()));
            } else {
                self.waiting.push_back(waiter);
            }
        }
        self.schedule.swept(now, self.waiting.iter().map(|waiter| waiter.until).min());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const WAIT: Duration = Duration::from_secs(60);

    #[test]
    fn the_number_of_sweeps_depends_on_time_and_not_on_arrivals() {
        let (mut schedule, start, mut sweeps) = (Schedule::default(), Instant::now(), 0);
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
        let (mut schedule, now) = (Schedule::default(), Instant::now());
        schedule.swept(now, Some(now + WAIT));
        assert!(!schedule.is_due(now));
        schedule.add(now);
        assert!(schedule.is_due(now));
        schedule.swept(now, Some(now));
        assert!(schedule.is_due(now), "it was kept");
    }
}
