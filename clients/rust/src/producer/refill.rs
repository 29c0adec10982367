//! Adaptive lingering: waits briefly for the records that an acknowledgment is likely to trigger.
//!
//! An application with a fixed number of records in flight sends one new record for each
//! acknowledged one. If the first new record were sent alone, the others would wait for its
//! response, and two small batches would alternate instead of one large batch. After a response,
//! the next batch therefore waits briefly for as many records as were acknowledged, provided that
//! recent waits have succeeded.
//!
//! This module reads no clock: callers pass in the time.

use std::time::Duration;

use tokio::time::Instant;

/// Maximum time to wait for the expected records.
const WAIT: Duration = Duration::from_millis(1);
/// Maximum number of responses to skip after a wait that timed out. The number starts at one and
/// doubles with each timeout.
const PAUSE_MAX: u32 = 64;

/// Predicts how many records will follow a response.
#[derive(Debug)]
pub(crate) struct Refill {
    expected: Option<Expected>,
    /// The number of responses to skip before waiting again.
    skip: u32,
    pause: u32,
}

#[derive(Debug, Clone, Copy)]
struct Expected {
    /// The expected number of records in the next batch.
    records: usize,
    until: Instant,
}

impl Refill {
    /// Creates a state that waits after the first response.
    pub(crate) fn new() -> Self {
        Self { expected: None, skip: 0, pause: 1 }
    }

    /// Reports that `records` records were acknowledged while `waiting` others are buffered. Call
    /// this before the application is notified.
    pub(crate) fn told(&mut self, now: Instant, records: usize, waiting: usize) {
        if self.skip > 0 {
            self.skip -= 1;
            return;
        }
        let before = self.expected.map_or(waiting, |expected| expected.records);
        self.expected = Some(Expected { records: before + records, until: now + WAIT });
    }

    /// Returns the time until which a batch of `records` records should wait for more, if at all.
    pub(crate) fn until(&self, records: usize) -> Option<Instant> {
        self.expected.filter(|expected| records < expected.records).map(|expected| expected.until)
    }

    /// Whether a batch of `records` records has just reached the expected size.
    pub(crate) fn completes(&self, records: usize) -> bool {
        self.expected.is_some_and(|expected| records == expected.records)
    }

    /// Reports that a batch of `records` records is sent, and backs off if it is smaller than
    /// expected.
    pub(crate) fn sent(&mut self, records: usize) {
        let Some(expected) = self.expected.take() else { return };
        if records >= expected.records {
            self.pause = 1;
        } else {
            self.skip = self.pause;
            self.pause = (self.pause * 2).min(PAUSE_MAX);
        }
    }

    /// Clears the expectation without counting it as met or missed.
    pub(crate) fn forget(&mut self) {
        self.expected = None;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn as_many_are_waited_for_as_were_answered() {
        let (mut refill, now) = (Refill::new(), Instant::now());
        assert_eq!(refill.until(1), None, "no response yet");
        refill.told(now, 10, 3);
        refill.told(now, 5, 4);
        assert_eq!(refill.until(17), Some(now + WAIT));
        assert!(!refill.completes(17) && refill.completes(18));
        assert_eq!(refill.until(18), None);
        refill.sent(18);
        assert_eq!(refill.until(1), None);
    }

    #[tokio::test]
    async fn who_waits_in_vain_waits_less_and_less() {
        let (mut refill, now) = (Refill::new(), Instant::now());
        let mut waited = Vec::new();
        for answer in 0..200 {
            refill.told(now, 10, 0);
            if refill.until(1).is_some() {
                waited.push(answer);
            }
            refill.sent(1);
        }
        assert_eq!(waited, [0, 2, 5, 10, 19, 36, 69, 134, 199]);
        refill.told(now, 10, 0);
        refill.sent(10);
        let waits = (0..PAUSE_MAX).any(|_| {
            refill.told(now, 10, 0);
            refill.until(1).is_some()
        });
        assert!(waits, "waiting resumes eventually");
        refill.sent(10);
        refill.told(now, 10, 0);
        assert!(refill.until(9).is_some(), "a successful wait resets the backoff");
    }
}
