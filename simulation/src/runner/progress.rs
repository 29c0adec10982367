//! Shows the progress of a batch of simulation runs: a line that is updated in place on a terminal,
//! or periodic lines otherwise.

use std::time::Duration;

use super::clock::Stopwatch;
use super::terminal;
use crate::report::Totals;

/// Interval between updates of the progress line on a terminal.
const TERMINAL_INTERVAL: Duration = Duration::from_millis(250);
/// Interval between progress lines when stderr is not a terminal.
const LINE_INTERVAL: Duration = Duration::from_secs(10);

/// The limit on a batch of simulation runs: a number of seeds or a duration.
#[derive(Debug, Clone, Copy)]
pub enum BatchLimit {
    /// A fixed number of seeds.
    Seeds(u64),
    /// Keep starting new seeds until this time has elapsed.
    Time(Duration),
}

/// Prints the progress of a batch of simulation runs.
#[derive(Debug)]
pub struct Progress {
    batch_limit: BatchLimit,
    stopwatch: Stopwatch,
    last_shown: Duration,
    in_place: bool,
}

impl Progress {
    /// Starts tracking the progress of a batch of simulation runs.
    pub fn new(batch_limit: BatchLimit) -> Self {
        let in_place = terminal::is_terminal();
        Self { batch_limit, stopwatch: Stopwatch::start(), last_shown: Duration::ZERO, in_place }
    }

    /// Returns the time since this batch of simulation runs started.
    pub fn elapsed(&self) -> Duration {
        self.stopwatch.elapsed()
    }

    /// Prints the progress if the update interval has elapsed.
    pub fn show(&mut self, totals: &Totals) {
        let now = self.elapsed();
        let interval = if self.in_place { TERMINAL_INTERVAL } else { LINE_INTERVAL };
        if now < self.last_shown + interval {
            return;
        }
        self.last_shown = now;
        let line = line(self.batch_limit, totals, now);
        if self.in_place {
            terminal::overwrite_status(&line);
        } else {
            terminal::print_status(&line);
        }
    }

    /// Clears the progress line.
    pub fn end(&self) {
        if self.in_place {
            terminal::overwrite_status("");
        }
    }
}

fn line(batch_limit: BatchLimit, totals: &Totals, elapsed: Duration) -> String {
    let done = totals.seeds;
    let seconds = elapsed.as_secs();
    let progress = match batch_limit {
        BatchLimit::Seeds(all) => format!("{done}/{all} seeds in {seconds} s"),
        BatchLimit::Time(limit) => format!("{done} seeds in {seconds} of {} s", limit.as_secs()),
    };
    let failed = totals.failed;
    format!("{progress}, {failed} failed, {}", totals.speed(elapsed))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn line_shows_progress_and_speed() {
        let totals = Totals { seeds: 30, failed: 1, simulated_ms: 1_200_000, ..Totals::default() };
        assert_eq!(
            line(BatchLimit::Seeds(100), &totals, Duration::from_secs(60)),
            "30/100 seeds in 60 s, 1 failed, 30.0 seeds per minute, 20.0 simulated s per s"
        );
        let timed = line(BatchLimit::Time(Duration::from_secs(600)), &totals, Duration::ZERO);
        assert!(timed.starts_with("30 seeds in 0 of 600 s, 1 failed, "), "{timed}");
    }
}
