//! Progress line for `produce --file`, shown on standard error if it is a terminal.

use std::io::{self, IsTerminal as _, Write as _};
use std::time::Duration;

use tokio::time::Instant;

/// Minimum interval between updates.
const UPDATE_INTERVAL: Duration = Duration::from_millis(200);

/// Tracks the bytes sent and redraws the progress line.
#[derive(Debug)]
pub(super) struct Progress {
    visible: bool,
    size: Option<u64>,
    sent: u64,
    started: Instant,
    last_drawn: Option<Instant>,
}

impl Progress {
    pub(super) fn new(size: Option<u64>) -> Self {
        let visible = io::stderr().is_terminal();
        Self { visible, size, sent: 0, started: Instant::now(), last_drawn: None }
    }

    /// Adds to the number of bytes sent, and redraws the line if an update is due.
    pub(super) fn add(&mut self, bytes: u64) {
        self.sent += bytes;
        if self.visible
            && self.last_drawn.is_none_or(|last_drawn| last_drawn.elapsed() >= UPDATE_INTERVAL)
        {
            self.write();
        }
    }

    /// Draws the final state and ends the line.
    pub(super) fn end(&mut self) {
        if self.visible && self.last_drawn.is_some() {
            self.write();
            let _ = writeln!(io::stderr());
        }
    }

    fn write(&mut self) {
        self.last_drawn = Some(Instant::now());
        let text = text(self.sent, self.size, self.started.elapsed());
        // A failure to print progress must not fail the upload.
        let _ = write!(io::stderr(), "\r{text}\x1b[K").and_then(|()| io::stderr().flush());
    }
}

/// Formats the bytes done, their share of `size` if that is known, and the rate.
pub(in crate::commands) fn text(sent: u64, size: Option<u64>, elapsed: Duration) -> String {
    let mib = |bytes: f64| bytes / f64::from(1 << 20);
    let rate = mib(sent as f64) / elapsed.as_secs_f64().max(0.001);
    match size.filter(|size| *size > 0) {
        Some(size) => {
            let percent = sent.saturating_mul(100) / size;
            let (sent, size) = (mib(sent as f64), mib(size as f64));
            format!("{percent:3} %  {sent:.1} of {size:.1} MiB  {rate:.1} MiB/s")
        }
        None => format!("{:.1} MiB  {rate:.1} MiB/s", mib(sent as f64)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn progress_shows_percent_size_and_rate() {
        let two = Duration::from_secs(2);
        assert_eq!(text(1 << 20, Some(4 << 20), two), " 25 %  1.0 of 4.0 MiB  0.5 MiB/s");
        assert_eq!(text(3 << 20, None, two), "3.0 MiB  1.5 MiB/s");
        assert_eq!(text(0, Some(0), Duration::ZERO), "0.0 MiB  0.0 MiB/s");
    }
}
