//! Decides when a connection gathers publishes for a moment before it hands them on.
//!
//! AMQP has no batches: a busy client writes message after message. Storing whatever has arrived
//! makes small commits, and most of the cost of a commit doesn't depend on its size. So while
//! messages stream in, the connection reads in steps and hands them on together.
//!
//! That would slow down a client that waits for its confirms. Such a client falls silent with as
//! much unconfirmed as it ever has, or with nothing unconfirmed but what is held back here. That
//! ends the wait, and each time the client is left alone for twice as long.

use std::time::Duration;

use tokio::time::Instant;

/// The time between two reads while it lingers.
pub(super) const STEP: Duration = Duration::from_millis(1);
/// Messages stream in if they are no further apart than this on average.
const GAP_MAX: Duration = Duration::from_micros(250);
/// So much makes a good commit without waiting for more.
const BYTES_MAX: usize = 1 << 20;
/// How long a client is watched before the first wait, and at most after those that were in vain.
const WATCH_MIN: Duration = Duration::from_millis(4);
const WATCH_MAX: Duration = Duration::from_secs(1);

/// What a read has brought.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Arrivals {
    pub(super) messages: u32,
    pub(super) bytes: usize,
    /// Also a method other than a publish, for which the client may be waiting.
    pub(super) has_method: bool,
}

/// What a connection does after a read.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Next {
    /// It hands on what it has, and reads as soon as there is more.
    Read,
    /// It keeps what it has, and reads after a [`STEP`].
    Step,
    /// It hands on what it has, and reads after a [`STEP`].
    FlushAndStep,
}

/// See the module.
pub(super) struct Linger {
    longest: Duration,
    /// Otherwise it watches.
    is_lingering: bool,
    /// When that began, and what has come since.
    since: Instant,
    seen: Arrivals,
    watch: Duration,
    /// Unconfirmed bytes after the last read, and the most of late.
    unconfirmed: usize,
    peak: usize,
}

impl Linger {
    pub(super) fn new(longest: Duration, now: Instant) -> Self {
        let (seen, watch) = (Arrivals::default(), WATCH_MIN);
        Self { longest, is_lingering: false, since: now, seen, watch, unconfirmed: 0, peak: 0 }
    }

    /// `unconfirmed`: the bytes that aren't stored yet, those of this read included.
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
        // A failure weighs more: a client that waits every other time is left alone.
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

    /// Ten seconds of a client that has up to `window` messages unconfirmed, and offers so many in
    /// each millisecond. A commit takes two. Returns the number of messages and of commits.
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
