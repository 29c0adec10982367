//! Decides when a connection lingers: buffers publishes briefly to store them as one batch.
//!
//! AMQP has no batches, so a busy client writes one message after another. Storing each read
//! immediately produces small commits, and most of a commit's cost is independent of its size.
//! While messages stream in, the connection therefore reads at intervals and flushes them together.
//!
//! Lingering would slow down a client that waits for confirms. The connection assumes that the
//! client waits if it pauses while unusually many bytes are unconfirmed, or while all its
//! unconfirmed messages are still buffered. Lingering then stops, and the time before the next
//! attempt doubles.

use std::time::Duration;

use tokio::time::Instant;

/// Interval between socket reads while publishes are being buffered.
pub(super) const STEP: Duration = Duration::from_millis(1);
/// Maximum average gap between a client's publishes at which the connection buffers them into
/// batches.
const GAP_MAX: Duration = Duration::from_micros(250);
/// A batch of this size is flushed without waiting for more.
const BYTES_MAX: usize = 1 << 20;
/// Minimum and maximum time for which a connection measures its publish rate before it tries to
/// buffer publishes. The time grows whenever buffering does not help.
const OBSERVE_MIN: Duration = Duration::from_millis(4);
const OBSERVE_MAX: Duration = Duration::from_secs(1);

/// Counts of the commands received in one read.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Arrivals {
    pub(super) messages: u32,
    pub(super) bytes: usize,
    /// Whether a method other than a publish arrived. The client may be waiting for its response.
    pub(super) has_method: bool,
}

/// The connection's next action after a read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ReadAction {
    /// Pass the buffered publishes on to be stored, and read the socket as soon as more data
    /// arrives.
    Read,
    /// Keep buffering the publishes, and read the socket again after [`STEP`].
    Step,
    /// Pass the buffered publishes on to be stored, and read the socket again after [`STEP`].
    FlushAndStep,
}

/// State with which one connection decides whether to buffer publishes into batches.
pub(super) struct Linger {
    linger_max: Duration,
    /// Whether publishes are being buffered. Otherwise the connection only measures how fast they
    /// arrive.
    is_lingering: bool,
    /// When the connection last started or stopped buffering publishes.
    since: Instant,
    seen: Arrivals,
    observe_period: Duration,
    /// Number of received bytes that were not yet stored at the last socket read.
    unconfirmed: usize,
    peak: usize,
}

impl Linger {
    pub(super) fn new(linger_max: Duration, now: Instant) -> Self {
        let (seen, observe_period) = (Arrivals::default(), OBSERVE_MIN);
        Self {
            linger_max,
            is_lingering: false,
            since: now,
            seen,
            observe_period,
            unconfirmed: 0,
            peak: 0,
        }
    }

    /// Decides after a socket read whether to keep buffering publishes. `unconfirmed` is the number
    /// of received bytes that are not stored yet, including this read.
    pub(super) fn after_read(
        &mut self,
        now: Instant,
        read: Arrivals,
        unconfirmed: usize,
    ) -> ReadAction {
        let before = std::mem::replace(&mut self.unconfirmed, unconfirmed);
        self.peak = self.peak.max(unconfirmed);
        self.seen.messages = self.seen.messages.saturating_add(read.messages);
        self.seen.bytes += read.bytes;
        self.seen.has_method |= read.has_method;
        let (Arrivals { messages, bytes, has_method }, elapsed) = (self.seen, now - self.since);
        let is_streaming =
            !has_method && GAP_MAX * messages >= elapsed && !self.linger_max.is_zero();
        if !self.is_lingering {
            return if elapsed < self.observe_period {
                ReadAction::Read
            } else {
                self.start_phase(now, is_streaming)
            };
        }
        let awaits_confirms =
            read.messages == 0 && (before <= bytes || before >= self.peak / 4 * 3);
        let should_stop = awaits_confirms || has_method || bytes >= BYTES_MAX;
        if !should_stop && elapsed < self.linger_max {
            return ReadAction::Step;
        }
        let is_effective = is_streaming && !should_stop;
        // Double the pause between attempts to buffer if buffering did not help, but shorten it
        // only slowly if it did. A client that often waits for confirms is then rarely delayed.
        let observe_period =
            if is_effective { self.observe_period * 3 / 4 } else { self.observe_period * 2 };
        self.observe_period = observe_period.clamp(OBSERVE_MIN, OBSERVE_MAX);
        self.start_phase(now, is_effective)
    }

    fn start_phase(&mut self, now: Instant, lingers: bool) -> ReadAction {
        (self.is_lingering, self.since, self.seen) = (lingers, now, Arrivals::default());
        self.peak -= self.peak / 64;
        if lingers { ReadAction::FlushAndStep } else { ReadAction::Read }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MESSAGE_BYTES: usize = 1_000;

    /// Simulates a publishing client for ten seconds, and returns the numbers of messages and
    /// commits. The client sends `offers(ms)` messages per millisecond, with at most `window`
    /// unconfirmed. A commit takes 2 ms.
    fn run(linger_ms: u64, window: usize, offers: impl Fn(u32) -> usize) -> (usize, usize) {
        let began = Instant::now();
        let mut linger = Linger::new(Duration::from_millis(linger_ms), began);
        let (mut sent, mut commits, mut buffered, mut storing) = (0, 0, 0, [0; 2]);
        for ms in 1..=10_000 {
            storing = [storing[1], 0];
            let count = offers(ms).min(window - buffered - storing[0]);
            (sent, buffered) = (sent + count, buffered + count);
            if count == 0 && !linger.is_lingering {
                continue;
            }
            let read = Arrivals {
                messages: count as u32,
                bytes: count * MESSAGE_BYTES,
                has_method: false,
            };
            let unconfirmed = (buffered + storing[0]) * MESSAGE_BYTES;
            if linger.after_read(began + STEP * ms, read, unconfirmed) != ReadAction::Step {
                commits += usize::from(buffered > 0);
                storing[1] = std::mem::take(&mut buffered);
            }
        }
        (sent, commits)
    }

    #[test]
    fn streaming_publisher_gets_one_commit_per_linger_despite_gaps() {
        assert_eq!(run(0, 1_024, |_| 20), (200_000, 10_000));
        assert_eq!(run(5, 1_024, |_| 20), (200_000, 2_003));
        let (_, commits) = run(5, 1_024, |ms| if ms % 97 == 0 { 0 } else { 20 });
        assert!(commits < 3_000, "{commits}");
    }

    #[test]
    fn a_client_that_waits_for_confirms_keeps_its_rate() {
        for window in [1, 8, 16, 64, 256, 1_024, 8_192] {
            for offered in [5, 20, 100, 1_000] {
                let [with, without] = [5, 0].map(|ms| run(ms, window, |_| offered).0);
                assert!(with * 100 >= without * 95, "{window}, {offered}: {with} of {without}");
            }
        }
    }

    #[test]
    fn slow_publishers_and_other_methods_are_not_delayed() {
        assert_eq!(run(5, 1_024, |_| 3), (30_000, 10_000));
        let began = Instant::now();
        let mut linger = Linger::new(Duration::from_millis(5), began);
        let mut read = |ms, has_method| {
            linger.after_read(began + STEP * ms, Arrivals { messages: 99, bytes: 1, has_method }, 1)
        };
        assert_eq!([read(4, false), read(5, true)], [ReadAction::FlushAndStep, ReadAction::Read]);
    }
}
