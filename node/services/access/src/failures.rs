//! Exponential backoff after failed logins, to slow down password guessing.

use std::collections::HashMap;
use std::net::IpAddr;
use std::time::Duration;

use kontiki_state::catalog::access::PRINCIPAL_BYTES_MAX;
use parking_lot::Mutex;
use tokio::time::Instant;

/// Number of failures at which the backoff starts.
const BACKOFF_THRESHOLD: u32 = 5;
/// The initial backoff. It doubles with each further failure.
const BACKOFF_MIN: Duration = Duration::from_secs(1);
/// The maximum backoff. The failure count resets after this long without a failure.
const BACKOFF_MAX: Duration = Duration::from_secs(60);
/// Maximum number of tracked pairs of address and name.
const ENTRIES_MAX: usize = 10_000;

/// The client's address and the user name that it tried.
type Key = (Option<IpAddr>, String);

/// Truncates the name to the maximum length of user names, to bound memory use.
fn key(from: Option<IpAddr>, name: &str) -> Key {
    (from, name.chars().take(PRINCIPAL_BYTES_MAX).collect())
}

/// Recent failed logins: count and time of the last one, by address and name.
#[derive(Debug, Default)]
pub(crate) struct LoginFailures(Mutex<HashMap<Key, (u32, Instant)>>);

impl LoginFailures {
    /// Returns how long this address must wait before it may try `name` again.
    pub(crate) fn remaining_backoff(&self, from: Option<IpAddr>, name: &str) -> Option<Duration> {
        let entries = self.0.lock();
        let (count, last) = entries.get(&key(from, name))?;
        let left = backoff(*count).checked_sub(last.elapsed())?;
        (!left.is_zero()).then_some(left)
    }

    /// Records a failed login.
    pub(crate) fn add(&self, from: Option<IpAddr>, name: &str) {
        let mut entries = self.0.lock();
        if entries.len() >= ENTRIES_MAX {
            entries.retain(|_, (_, last)| last.elapsed() < BACKOFF_MAX);
        }
        if entries.len() >= ENTRIES_MAX {
            // The table is still full, which takes a distributed attack. Forget all failures;
            // guessing stays slow, because passwords are checked one at a time.
            entries.clear();
        }
        let now = Instant::now();
        let entry = entries.entry(key(from, name)).or_insert((0, now));
        if entry.1.elapsed() >= BACKOFF_MAX {
            entry.0 = 0;
        }
        *entry = (entry.0.saturating_add(1), now);
    }

    /// Resets the failure count after a successful login.
    pub(crate) fn reset(&self, from: Option<IpAddr>, name: &str) {
        let mut entries = self.0.lock();
        if !entries.is_empty() {
            entries.remove(&key(from, name));
        }
    }
}

fn backoff(failures: u32) -> Duration {
    match failures.checked_sub(BACKOFF_THRESHOLD) {
        None => Duration::ZERO,
        Some(more) => BACKOFF_MIN.saturating_mul(1 << more.min(10)).min(BACKOFF_MAX),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn the_backoff_grows_with_each_failure() {
        let failures = LoginFailures::default();
        let (address, other_address) =
            (Some(IpAddr::from([127, 0, 0, 1])), Some(IpAddr::from([127, 0, 0, 2])));
        for _ in 1..BACKOFF_THRESHOLD {
            failures.add(address, "ann");
            assert_eq!(failures.remaining_backoff(address, "ann"), None);
        }
        failures.add(address, "ann");
        assert_eq!(failures.remaining_backoff(address, "ann"), Some(BACKOFF_MIN));
        assert_eq!(
            (
                failures.remaining_backoff(address, "bob"),
                failures.remaining_backoff(other_address, "ann")
            ),
            (None, None)
        );
        tokio::time::advance(BACKOFF_MIN).await;
        assert_eq!(failures.remaining_backoff(address, "ann"), None);
        failures.add(address, "ann");
        assert_eq!(failures.remaining_backoff(address, "ann"), Some(BACKOFF_MIN * 2));
        (0..20).for_each(|_| failures.add(address, "ann"));
        assert_eq!(failures.remaining_backoff(address, "ann"), Some(BACKOFF_MAX));
        tokio::time::advance(BACKOFF_MAX).await;
        failures.add(address, "ann");
        assert_eq!(failures.remaining_backoff(address, "ann"), None, "the failure count was reset");
    }

    #[tokio::test(start_paused = true)]
    async fn a_successful_login_resets_the_backoff() {
        let failures = LoginFailures::default();
        (0..BACKOFF_THRESHOLD).for_each(|_| failures.add(None, "ann"));
        assert!(failures.remaining_backoff(None, "ann").is_some());
        failures.reset(None, "ann");
        assert_eq!(failures.remaining_backoff(None, "ann"), None);
    }
}
