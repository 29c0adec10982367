//! Sizes and spaces the commands of a copy, and decides when it has caught up. It does no I/O.
//!
//! The first pass sends a window of commands at once. Its duration consists of the latency of a
//! commit, which costs other clients nothing, and the time in which it occupies, or waits for,
//! links, disks and cores.

use std::time::Duration;

use kontiki_base::Error;

use super::source::conflict;

/// The size of a command of the first pass at a low latency. It is small, because the writes of
/// other partitions wait behind it.
const COMMAND_BYTES_MIN: usize = 256 << 10;
/// That size at a high latency, and the size of a command with changed rows, which must outpace the
/// partition's writers.
pub(super) const COMMAND_BYTES_MAX: usize = 2 << 20;
/// A large window has this many commands, so that reading, sending and storing them overlap.
const WINDOW_COMMANDS: usize = 4;
pub(super) const WINDOW_BYTES_MAX: usize = WINDOW_COMMANDS * COMMAND_BYTES_MAX;
/// Any further latency counts as load.
const LATENCY_MAX: Duration = Duration::from_millis(250);
/// Without a configured rate, the first pass is idle this many times as long as it was busy.
const IDLE_FACTOR: u32 = 3;
/// A command that has waited for an election says nothing about the load.
const IDLE_MAX: Duration = Duration::from_secs(2);

/// A pass that is this short is not worth repeating.
const PASS_GOAL: Duration = Duration::from_millis(50);
/// The longest acceptable last pass, unless it is a single command.
const PASS_MAX: Duration = Duration::from_secs(1);
/// The number of passes in a row without progress after which the copy cannot get any closer.
const FUTILE_PASSES_MAX: u32 = 20;

/// Returns the reason for canceling the move of a partition whose writers outpace the copy.
pub(super) fn too_busy() -> Error {
    conflict("the partition changes faster than it can be copied: move it at a lower load")
}

/// The pace of the first pass.
pub(super) struct Pace {
    /// 0 if no rate is configured.
    bytes_per_second: u64,
    /// The duration of the fastest window.
    latency: Duration,
    /// The size of the next window.
    pub window_bytes: usize,
}

impl Pace {
    /// `latency` is the duration of a step without rows.
    pub(super) fn new(bytes_per_second: u64, latency: Duration) -> Self {
        Self {
            bytes_per_second,
            latency: latency.min(LATENCY_MAX),
            window_bytes: COMMAND_BYTES_MIN,
        }
    }

    pub(super) fn command_bytes(&self) -> usize {
        (self.window_bytes / WINDOW_COMMANDS).max(COMMAND_BYTES_MIN)
    }

    /// Records a window, and returns the time from its start to the start of the next.
    pub(super) fn interval(&mut self, bytes: usize, took: Duration) -> Duration {
        self.latency = self.latency.min(took);
        let busy = took.saturating_sub(self.latency);
        let (interval, is_at_rate) = match self.bytes_per_second {
            0 => (took + (busy * IDLE_FACTOR).saturating_sub(self.latency).min(IDLE_MAX), false),
            rate => {
                let interval = Duration::from_secs_f64(bytes as f64 / rate as f64);
                (interval, interval >= took)
            }
        };
        // A write behind a larger window then waits for about one more commit.
        if busy < self.latency && bytes >= self.window_bytes && !is_at_rate {
            let factor = if busy * 3 < self.latency && self.bytes_per_second == 0 { 4 } else { 2 };
            self.window_bytes = (self.window_bytes * factor).min(WINDOW_BYTES_MAX);
        } else if busy > self.latency * 2 {
            let divisor = if busy > self.latency * 8 { 8 } else { 2 };
            self.window_bytes = (self.window_bytes / divisor).max(COMMAND_BYTES_MIN);
        }
        interval
    }
}

/// One pass over the changed rows.
#[derive(Clone, Copy, Default)]
pub(super) struct Pass {
    pub took: Duration,
    pub commands: u64,
}

/// The passes before a seal. Progress is counted in commands, so slow nodes do not look busy.
#[derive(Default)]
pub(super) struct Convergence {
    fewest_commands: Option<u64>,
    futile_passes: u32,
}

impl Convergence {
    /// Records a pass. Returns whether another one would hardly shorten the pause.
    pub(super) fn is_reached(&mut self, Pass { took, commands }: Pass) -> Result<bool, Error> {
        if self.fewest_commands.is_none_or(|fewest| commands < fewest) {
            *self = Self { fewest_commands: Some(commands), futile_passes: 0 };
            return Ok(took <= PASS_GOAL || commands == 0);
        }
        self.futile_passes += 1;
        if commands <= 1 || took <= PASS_MAX / 2 {
            Ok(true)
        } else if self.futile_passes < FUTILE_PASSES_MAX {
            Ok(false)
        } else if took <= PASS_MAX {
            Ok(true)
        } else {
            Err(too_busy())
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: fn(u64) -> Duration = Duration::from_millis;

    /// Returns the window size, and the busy share of the time in percent, after ten windows.
    fn settle(pace: &mut Pace, latency_ms: u64, bytes_per_ms: usize) -> (usize, u128) {
        let mut last = (0, 0);
        for _ in 0..10 {
            let (bytes, busy) = (pace.window_bytes, MS((pace.window_bytes / bytes_per_ms) as u64));
            let interval = pace.interval(bytes, MS(latency_ms) + busy);
            last = (bytes, 100 * busy.as_millis() / interval.as_millis());
        }
        last
    }

    #[test]
    fn latency_enlarges_windows_and_load_shrinks_and_delays_them() {
        let mut distant = Pace::new(0, MS(100));
        assert_eq!(settle(&mut distant, 100, 50_000), (WINDOW_BYTES_MAX, 25));
        assert_eq!(settle(&mut distant, 100, 625), (COMMAND_BYTES_MIN, 25));
        assert_eq!(settle(&mut Pace::new(0, MS(1)), 1, 50_000), (COMMAND_BYTES_MIN, 25));
        assert_eq!(distant.interval(1, MS(9_000)), MS(9_000) + IDLE_MAX);
    }

    #[test]
    fn a_configured_rate_applies_with_the_smallest_windows_that_reach_it() {
        assert_eq!(Pace::new(500, MS(1)).interval(1_000, MS(10)), MS(2_000));
        assert_eq!(settle(&mut Pace::new(4 << 20, MS(100)), 100, 50_000).0, 512 << 10);
    }

    #[test]
    fn slow_passes_converge_unless_they_stay_large() {
        let passes = |counts: Vec<u64>| {
            let mut convergence = Convergence::default();
            let mut add =
                |commands| convergence.is_reached(Pass { took: MS(3_000 * commands), commands });
            counts.into_iter().map(&mut add).enumerate().find(|(_, it)| *it != Ok(false))
        };
        assert_eq!(passes((1..=50).rev().chain([1]).collect()), Some((50, Ok(true))));
        assert_eq!(passes(vec![5; 50]), Some((20, Err(too_busy()))));
    }
}
