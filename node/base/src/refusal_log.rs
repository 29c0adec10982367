//! Logs schema violations at a limited rate. Some clients, such as librdkafka, do not show the
//! node's error text, so the log is where their users find the reason.

use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

use crate::validator::Mismatch;

/// Minimum time between two warnings for one destination.
const INTERVAL: Duration = Duration::from_secs(10);
/// Maximum number of warnings in one interval.
const WARNINGS_MAX: usize = 10;

/// The destinations and times of the warnings in the last interval.
#[derive(Debug, Default)]
pub struct RefusalLog(Mutex<Vec<(String, Instant)>>);

impl RefusalLog {
    /// Logs a refusal unless that exceeds the rate. The name in `destination` is already quoted.
    pub fn warn(&self, destination: &str, mismatch: &Mismatch) {
        if self.admit(destination) {
            let Mismatch { subject, version, path: field, reason } = mismatch;
            tracing::warn!(
                %destination, ?subject, version, ?field, ?reason,
                "schema violation; write refused"
            );
        }
    }

    fn admit(&self, destination: &str) -> bool {
        let mut recent = self.0.lock();
        let now = Instant::now();
        recent.retain(|(_, at)| now < *at + INTERVAL);
        if recent.len() >= WARNINGS_MAX || recent.iter().any(|(name, _)| name == destination) {
            return false;
        }
        recent.push((destination.to_owned(), now));
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn warnings_are_limited_per_destination_and_in_total() {
        let log = RefusalLog::default();
        assert_eq!(["a", "a", "b"].map(|name| log.admit(name)), [true, false, true]);
        let others = (0..100).filter(|number| log.admit(&number.to_string()));
        assert_eq!(others.count(), WARNINGS_MAX - 2);
        tokio::time::advance(INTERVAL).await;
        assert!(log.admit("a"));
    }
}
