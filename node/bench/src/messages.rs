//! Numbered messages: their send times at a constant rate, and the check that each arrives once.
//!
//! A body begins with a stamp: the message's number and its send time.

use std::sync::{Arc, LazyLock};
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use parking_lot::Mutex;

use crate::stats::Latencies;

/// Size of the stamp, and so the minimum size of a body.
pub const STAMP_BYTES: usize = 16;

static EPOCH: LazyLock<Instant> = LazyLock::new(Instant::now);

/// Returns the time on the clock of stamps.
pub fn now() -> Duration {
    EPOCH.elapsed()
}

/// Overwrites the first [`STAMP_BYTES`] of a body.
pub fn stamp(body: &mut [u8], number: u64, sent: Duration) {
    let nanos = u64::try_from(sent.as_nanos()).unwrap_or(u64::MAX);
    body[..8].copy_from_slice(&number.to_be_bytes());
    body[8..STAMP_BYTES].copy_from_slice(&nanos.to_be_bytes());
}

fn read_stamp(body: &[u8]) -> Option<(u64, Duration)> {
    let (number, rest) = body.split_first_chunk::<8>()?;
    let nanos = u64::from_be_bytes(*rest.first_chunk::<8>()?);
    Some((u64::from_be_bytes(*number), Duration::from_nanos(nanos)))
}

/// The send times of messages at a constant rate. Latency counts from when a message is due, so
/// that a sender that falls behind does not hide the delay (coordinated omission).
#[derive(Debug)]
pub struct Schedule {
    start: Duration,
    per_second: u64,
    count: u64,
    next: u64,
    /// The time at which the sender's timer last fired.
    woken: Duration,
}

impl Schedule {
    /// Starts a schedule whose first message is due now.
    pub fn start(per_second: u64, count: u64) -> Self {
        Self { start: now(), per_second, count, next: 0, woken: Duration::ZERO }
    }

    fn next_due(&self) -> Option<Duration> {
        let offset = Duration::from_secs_f64(self.next as f64 / self.per_second as f64);
        (self.next < self.count).then(|| self.start + offset)
    }

    /// Returns the time until the next message is due, or `None` after the last.
    pub fn delay(&self) -> Option<Duration> {
        Some(self.next_due()?.saturating_sub(now()))
    }

    /// Call this after sleeping for [`Schedule::delay`]. A late timer is not the broker's latency,
    /// so messages that became due during the sleep count as sent now.
    pub fn exclude_timer_delay(&mut self) {
        self.woken = now();
    }

    /// Returns the number and send time of the next message, if it is due at `time`.
    pub fn take_due(&mut self, time: Duration) -> Option<(u64, Duration)> {
        let due = self.next_due().filter(|due| *due <= time)?;
        self.next += 1;
        Some((self.next - 1, due.max(self.woken)))
    }
}

/// Latencies that one thread records and another reads.
#[derive(Debug, Clone, Default)]
pub struct SharedLatencies(Arc<Mutex<Latencies>>);

impl SharedLatencies {
    fn record(&self, latency: Duration) {
        self.0.lock().record(latency);
    }

    /// Returns the latencies since the previous call.
    pub fn take(&self) -> Latencies {
        std::mem::take(&mut *self.0.lock())
    }
}

/// The received messages among those numbered `0..count`.
#[derive(Debug)]
pub struct Tally {
    count: u64,
    received: u64,
    /// One bit for each message.
    seen: Vec<u64>,
    latencies: Option<SharedLatencies>,
    /// Number of initial messages whose latency is not recorded.
    warm_up: u64,
}

impl Tally {
    pub fn new(count: u64) -> Self {
        let seen = vec![0; count.div_ceil(64) as usize];
        Self { count, received: 0, seen, latencies: None, warm_up: 0 }
    }

    /// Also records the latency of each message after the first `warm_up`.
    pub fn with_latencies(self, latencies: &SharedLatencies, warm_up: u64) -> Self {
        Self { latencies: Some(latencies.clone()), warm_up, ..self }
    }

    /// Counts a message. Fails if it was never sent, or has been received before.
    pub fn record(&mut self, body: &[u8]) -> anyhow::Result<()> {
        let stamp = read_stamp(body).filter(|(number, _)| *number < self.count);
        let (number, sent) = stamp.context("received a message that was never sent")?;
        let (word, bit) = (&mut self.seen[(number / 64) as usize], 1_u64 << (number % 64));
        ensure!(*word & bit == 0, "received message {number} twice");
        *word |= bit;
        self.received += 1;
        if let Some(latencies) = &self.latencies
            && number >= self.warm_up
        {
            latencies.record(now().saturating_sub(sent));
        }
        Ok(())
    }

    /// Returns the number of messages that were sent.
    pub fn count(&self) -> u64 {
        self.count
    }

    pub fn received(&self) -> u64 {
        self.received
    }

    pub fn is_complete(&self) -> bool {
        self.received == self.count
    }

    /// Describes the counts, for an error message.
    pub fn progress(&self) -> String {
        format!("received only {} of {} messages", self.received, self.count)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn body(number: u64) -> [u8; STAMP_BYTES] {
        let mut body = [0; STAMP_BYTES];
        stamp(&mut body, number, Duration::ZERO);
        body
    }

    #[test]
    fn a_tally_is_complete_only_with_every_message_once() {
        let mut tally = Tally::new(70);
        (1..70).rev().for_each(|number| tally.record(&body(number)).unwrap());
        assert_eq!(tally.record(&body(65)).unwrap_err().to_string(), "received message 65 twice");
        assert!(tally.record(&body(70)).is_err() && tally.record(b"short").is_err());
        assert!(!tally.is_complete());
        assert_eq!(tally.progress(), "received only 69 of 70 messages");
        tally.record(&body(0)).unwrap();
        assert!(tally.is_complete());
    }

    #[test]
    fn latencies_of_the_warm_up_are_not_recorded() {
        let latencies = SharedLatencies::default();
        let mut tally = Tally::new(2).with_latencies(&latencies, 1);
        tally.record(&body(0)).unwrap();
        assert_eq!(latencies.take().max_ms(), None);
        tally.record(&body(1)).unwrap();
        assert!(latencies.take().max_ms().is_some());
        assert_eq!(latencies.take().max_ms(), None);
    }

    #[test]
    fn late_messages_keep_their_due_time_unless_the_timer_was_late() {
        let at = Duration::from_millis;
        let mut schedule = Schedule { start: at(0), woken: at(260), ..Schedule::start(4, 4) };
        let due: Vec<_> = std::iter::from_fn(|| schedule.take_due(at(700))).collect();
        assert_eq!(due, [(0, at(260)), (1, at(260)), (2, at(500))]);
        assert_eq!(schedule.take_due(at(9_000)), Some((3, at(750))));
        assert_eq!((schedule.take_due(at(9_000)), schedule.delay()), (None, None));
    }
}
