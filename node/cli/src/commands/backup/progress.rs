//! Shows the progress of a backup command on standard error: as one line that is redrawn on a
//! terminal, and otherwise as a line every few seconds, for a job's log.

use std::io::{self, IsTerminal as _, Write as _};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use kontiki_archive::Progress;
use tokio::time::Instant;

use crate::commands::{output, produce};

const TERMINAL_INTERVAL: Duration = Duration::from_millis(200);
const LOG_INTERVAL: Duration = Duration::from_secs(5);

/// Runs `work`, and shows its progress meanwhile.
pub(super) async fn show<T>(verb: &str, progress: &Progress, work: impl Future<Output = T>) -> T {
    let (is_terminal, started) = (io::stderr().is_terminal(), Instant::now());
    let interval = if is_terminal { TERMINAL_INTERVAL } else { LOG_INTERVAL };
    let mut work = Box::pin(work);
    loop {
        let result = tokio::time::timeout(interval, &mut work).await;
        let line =
            result.is_err().then(|| format!("{verb}: {}", text(progress, started.elapsed())));
        if is_terminal {
            // A failure to print progress must not fail the command.
            let _ = write!(io::stderr(), "\r{}\x1b[K", line.unwrap_or_default());
        } else if let Some(line) = line {
            output::notice(&line);
        }
        if let Ok(result) = result {
            return result;
        }
    }
}

fn text(progress: &Progress, elapsed: Duration) -> String {
    let load = |counter: &AtomicU64| counter.load(Ordering::Relaxed);
    let total_bytes = Some(load(&progress.total_bytes));
    let bytes = produce::progress::text(load(&progress.bytes), total_bytes, elapsed);
    match load(&progress.total_shards) {
        0 => bytes,
        total => format!("{} of {total} shards  {bytes}", load(&progress.shards)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_backup_counts_shards_and_an_existing_one_bytes() {
        let (progress, second) = (Progress::default(), Duration::from_secs(1));
        progress.bytes.store(1 << 20, Ordering::Relaxed);
        progress.total_shards.store(9, Ordering::Relaxed);
        assert_eq!(text(&progress, second), "0 of 9 shards  1.0 MiB  1.0 MiB/s");
        progress.total_shards.store(0, Ordering::Relaxed);
        progress.total_bytes.store(2 << 20, Ordering::Relaxed);
        assert_eq!(text(&progress, second), " 50 %  1.0 of 2.0 MiB  1.0 MiB/s");
    }
}
