//! Batch progress: a line that is updated in place on a terminal, or periodic lines otherwise.

use std::time::Duration;

use super::clock::Stopwatch;
use super::terminal;
use crate::report::Totals;

/// Interval between updates of the progress line on a terminal.
const REPLACE_EVERY: Duration = Duration::from_millis(250);
/// Interval between progress lines when stderr is not a terminal.
const LINE_EVERY: Duration = Duration::from_secs(10);

/// The limit on the size of a batch.
#[derive(Debug, Clone, Copy)]
pub enum Amount {
    /// A fixed number of seeds.
    Seeds(u64),
    /// As many seeds as start within this time.
    Time(Duration),
}

/// Prints the progress of a batch.
#[derive(Debug)]
pub struct Progress {
    amount: Amount,
    watch: Stopwatch,
    shown: Duration,
    replaces: bool,
}

impl Progress {
    /// Starts tracking a batch.
    #[must_use]
    pub fn new(amount: Amount) -> Self {
        let replaces = terminal::is_terminal();
        Self { amount, watch: Stopwatch::start(), shown: Duration::ZERO, replaces }
    }

    /// Returns the time since the batch started.
    #[must_use]
    pub fn elapsed(&self) -> Duration {
        self.watch.elapsed()
    }

    /// Prints the progress if the update interval has elapsed.
    pub fn show(&mut self, totals: &Totals) {
        let now = self.elapsed();
        let every = if self.replaces { REPLACE_EVERY } else { LINE_EVERY };
        if now < self.shown + every {
            return;
        }
        self.shown = now;
        let line = line(self.amount, totals, now);
        if self.replaces {
            terminal::in_place(&line);
        } else {
            terminal::aside(&line);
        }
    }

    /// Clears the progress line.
    pub fn end(&self) {
        if self.replaces {
            terminal::in_place("");
        }
    }
}

fn line(amount: Amount, totals: &Totals, elapsed: Duration) -> String {
    let done = totals.seeds;
    let seconds = elapsed.as_secs();
    let far = match amount {
        Amount::Seeds(all) => format!("{done}/{all} seeds in {seconds} s"),
        Amount::Time(limit) => format!("{done} seeds in {seconds} of {} s", limit.as_secs()),
    };
    let failed = totals.failed;
    format!("{far}, {failed} failed, {}", totals.speed(elapsed))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_line_says_how_far_and_how_fast() {
        let totals = Totals { seeds: 30, failed: 1, simulated_ms: 1_200_000, ..Totals::default() };
        assert_eq!(
            line(Amount::Seeds(100), &totals, Duration::from_secs(60)),
            "30/100 seeds in 60 s, 1 failed, 30.0 seeds per minute, 20.0 simulated s per s"
        );
        let of_time = line(Amount::Time(Duration::from_secs(600)), &totals, Duration::ZERO);
        assert!(of_time.starts_with("30 seeds in 0 of 600 s, 1 failed, "), "{of_time}");
    }
}
