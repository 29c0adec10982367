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
const WAIT_MAX: Duration = Duration::from_millis(1);
/// Maximum number of responses after which batches are sent without lingering. Each linger that
/// times out doubles the current number, up to this limit.
const SKIP_MAX: u32 = 64;

/// Decides how long a producer lingers, by predicting how many new records each response triggers.
#[derive(Debug)]
pub(crate) struct AdaptiveLinger {
    expected: Option<Expectation>,
    /// The number of upcoming responses after which batches are sent without lingering.
    skip: u32,
    next_skip: u32,
}

#[derive(Debug, Clone, Copy)]
struct Expectation {
    /// The expected number of records in the next batch.
    records: usize,
    until: Instant,
}

impl AdaptiveLinger {
    /// Creates the initial state, in which waiting for more records is enabled.
    pub(crate) fn new() -> Self {
        Self { expected: None, skip: 0, next_skip: 1 }
    }

    /// Starts lingering for the `records` new records that an acknowledgment is likely to trigger,
    /// on top of the `buffered` ones. Call this before the application is notified.
    pub(crate) fn on_response(&mut self, now: Instant, records: usize, buffered: usize) {
        if self.skip > 0 {
            self.skip -= 1;
            return;
        }
        let before = self.expected.map_or(buffered, |expected| expected.records);
        self.expected = Some(Expectation { records: before + records, until: now + WAIT_MAX });
    }

    /// Returns the time until which a batch of `records` records should wait for more, if at all.
    pub(crate) fn wait_until(&self, records: usize) -> Option<Instant> {
        self.expected.filter(|expected| records < expected.records).map(|expected| expected.until)
    }

    /// Whether a batch of `records` records has just reached the expected size.
    pub(crate) fn completes(&self, records: usize) -> bool {
        self.expected.is_some_and(|expected| records == expected.records)
    }

    /// Records that a batch of `records` records was sent. If lingering did not collect the
    /// expected number, the next batches do not linger.
    pub(crate) fn on_sent(&mut self, records: usize) {
        let Some(expected) = self.expected.take() else { return };
        if records >= expected.records {
            self.next_skip = 1;
        } else {
            self.skip = self.next_skip;
            self.next_skip = (self.next_skip * 2).min(SKIP_MAX);
        }
    }

    /// Cancels the current linger, without affecting whether later batches linger.
    pub(crate) fn clear(&mut self) {
        self.expected = None;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn waits_for_as_many_records_as_were_acknowledged() {
        let (mut linger, now) = (AdaptiveLinger::new(), Instant::now());
        assert_eq!(linger.wait_until(1), None, "no response yet");
        linger.on_response(now, 10, 3);
        linger.on_response(now, 5, 4);
        assert_eq!(linger.wait_until(17), Some(now + WAIT_MAX));
        assert!(!linger.completes(17) && linger.completes(18));
        assert_eq!(linger.wait_until(18), None);
        linger.on_sent(18);
        assert_eq!(linger.wait_until(1), None);
    }

    #[tokio::test]
    async fn unsuccessful_waits_back_off_exponentially() {
        let (mut linger, now) = (AdaptiveLinger::new(), Instant::now());
        let mut waited = Vec::new();
        for response in 0..200 {
            linger.on_response(now, 10, 0);
            if linger.wait_until(1).is_some() {
                waited.push(response);
            }
            linger.on_sent(1);
        }
        assert_eq!(waited, [0, 2, 5, 10, 19, 36, 69, 134, 199]);
        linger.on_response(now, 10, 0);
        linger.on_sent(10);
        let waits = (0..SKIP_MAX).any(|_| {
            linger.on_response(now, 10, 0);
            linger.wait_until(1).is_some()
        });
        assert!(waits, "waiting resumes eventually");
        linger.on_sent(10);
        linger.on_response(now, 10, 0);
        assert!(linger.wait_until(9).is_some(), "a successful wait resets the backoff");
    }
}
