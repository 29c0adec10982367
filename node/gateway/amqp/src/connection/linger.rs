//! Decides when a connection lingers: buffers publishes briefly to store them as one batch.
//!
//! AMQP has no batches, so a busy client writes one message after another. Storing each read
//! immediately produces small commits, and most of a commit's cost is independent of its size.
//! While messages stream in, the connection therefore reads at intervals and flushes them together.
//!
//! Lingering would slow down a client that waits for confirms. Such a client is detected when it
//! stops sending while its unconfirmed bytes are near their peak, or consist only of the bytes
//! buffered here. Lingering then stops, and the time before the next attempt doubles.

use std::time::Duration;

use tokio::time::Instant;

/// Interval between reads while lingering.
pub(super) const STEP: Duration = Duration::from_millis(1);
/// Maximum average gap between messages for the client to count as streaming.
const GAP_MAX: Duration = Duration::from_micros(250);
/// A batch of this size is flushed without waiting for more.
const BYTES_MAX: usize = 1 << 20;
/// Bounds of the observation period before lingering. The period grows after each unsuccessful
/// attempt.
const WATCH_MIN: Duration = Duration::from_millis(4);
const WATCH_MAX: Duration = Duration::from_secs(1);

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
pub(super) enum Next {
    /// Flush, and read as soon as more data arrives.
    Read,
    /// Keep buffering, and read again after [`STEP`].
    Step,
    /// Flush, and read again after [`STEP`].
    FlushAndStep,
}

/// Linger state of one connection.
pub(super) struct Linger {
    longest: Duration,
    /// Whether the current phase is lingering; otherwise it is observing.
    is_lingering: bool,
    /// Start of the current phase; `seen` counts the arrivals since then.
    since: Instant,
    seen: Arrivals,
    watch: Duration,
    /// Unconfirmed bytes after the last read; `peak` is their recent maximum.
    unconfirmed: usize,
    peak: usize,
}

impl Linger {
    pub(super) fn new(longest: Duration, now: Instant) -> Self {
        let (seen, watch) = (Arrivals::default(), WATCH_MIN);
        Self { longest, is_lingering: false, since: now, seen, watch, unconfirmed: 0, peak: 0 }
    }

    /// Returns the next action. `unconfirmed` is the number of bytes not stored yet, including this
    /// read.
    pub(super) fn after_read(&mut self, now: Instant, read: Arrivals, unconfirmed: usize) -> Next {
        let before = std::mem::replace(&mut self.unconfirmed, unconfirmed);
        self.peak = self.peak.max(unconfirmed);
        self.seen.messages = self.seen.messages.saturating_add(read.messages);
        self.seen.bytes += read.bytes;
        self.seen.has_method |= read.has_method;
        let (Arrivals { messages, bytes, has_method }, elapsed) = (self.seen, now - self.since);
        let streams = !has_method && GAP_MAX * messages >= elapsed && !self.longest.is_zero();
        if !self.is_lingering {
            return if elapsed < self.watch { Next::Read } else { self.begin(now, streams) };
        }
        let waits = read.messages == 0 && (before <= bytes || before >= self.peak / 4 * 3);
        let is_in_vain = waits || has_method || bytes >= BYTES_MAX;
        if !is_in_vain && elapsed < self.longest {
            return Next::Step;
        }
        let pays = streams && !is_in_vain;
        // Back off faster than recovering, so that a client that waits every other time is not
        // delayed.
        let watch = if pays { self.watch * 3 / 4 } else { self.watch * 2 };
        self.watch = watch.clamp(WATCH_MIN, WATCH_MAX);
        self.begin(now, pays)
    }

    fn begin(&mut self, now: Instant, lingers: bool) -> Next {
        (self.is_lingering, self.since, self.seen) = (lingers, now, Arrivals::default());
        self.peak -= self.peak / 64;
        if lingers { Next::FlushAndStep } else { Next::Read }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MESSAGE_BYTES: usize = 1_000;

    /// Simulates ten seconds of a client that keeps up to `window` messages unconfirmed and offers
    /// `offers(ms)` messages per millisecond. A commit takes 2 ms. Returns the number of messages
    /// and of commits.
    fn run(linger_ms: u64, window: usize, offers: impl Fn(u32) -> usize) -> (usize, usize) {
        let began = Instant::now();
        let mut linger = Linger::new(Duration::from_millis(linger_ms), began);
        let (mut sent, mut commits, mut held, mut storing) = (0, 0, 0, [0; 2]);
        for ms in 1..=10_000 {
            storing = [storing[1], 0];
            let count = offers(ms).min(window - held - storing[0]);
            (sent, held) = (sent + count, held + count);
            if count == 0 && !linger.is_lingering {
                continue;
            }
            let read = Arrivals {
                messages: count as u32,
                bytes: count * MESSAGE_BYTES,
                has_method: false,
            };
            let unconfirmed = (held + storing[0]) * MESSAGE_BYTES;
            if linger.after_read(began + STEP * ms, read, unconfirmed) != Next::Step {
                commits += usize::from(held > 0);
                storing[1] = std::mem::take(&mut held);
            }
        }
        (sent, commits)
    }

    #[test]
    fn a_stream_has_one_commit_in_each_linger_even_if_it_stutters() {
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
    fn slow_publishers_and_other_methods_never_wait() {
        assert_eq!(run(5, 1_024, |_| 3), (30_000, 10_000));
        let began = Instant::now();
        let mut linger = Linger::new(Duration::from_millis(5), began);
        let mut read = |ms, has_method| {
            linger.after_read(began + STEP * ms, Arrivals { messages: 99, bytes: 1, has_method }, 1)
        };
        assert_eq!([read(4, false), read(5, true)], [Next::FlushAndStep, Next::Read]);
    }
}
