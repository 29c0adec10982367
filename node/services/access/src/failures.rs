//! Exponential backoff after failed logins, to slow down password guessing.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use kontiki_state::catalog::access::PRINCIPAL_BYTES_MAX;
use tokio::time::Instant;

/// Number of failures at which the backoff starts.
const FREE: u32 = 5;
/// The initial backoff. It doubles with each further failure.
const FIRST: Duration = Duration::from_secs(1);
/// The maximum backoff. The failure count resets after this long without a failure.
const LONGEST: Duration = Duration::from_secs(60);
/// Maximum number of tracked pairs of address and name.
const REMEMBERED: usize = 10_000;

/// The client's address and the user name that it tried.
type Key = (Option<IpAddr>, String);

/// Truncates the name to the maximum length of user names, to bound memory use.
fn key(from: Option<IpAddr>, name: &str) -> Key {
    (from, name.chars().take(PRINCIPAL_BYTES_MAX).collect())
}

/// Recent failed logins: count and time of the last one, by address and name.
#[derive(Debug, Default)]
pub(crate) struct Failures(Mutex<HashMap<Key, (u32, Instant)>>);

impl Failures {
    /// Returns how long this address must wait before it may try `name` again.
    pub(crate) fn wait(&self, from: Option<IpAddr>, name: &str) -> Option<Duration> {
        let known = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let (count, last) = known.get(&key(from, name))?;
        let left = pause(*count).checked_sub(last.elapsed())?;
        (!left.is_zero()).then_some(left)
    }

    /// Records a failed login.
    pub(crate) fn add(&self, from: Option<IpAddr>, name: &str) {
        let mut known = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if known.len() >= REMEMBERED {
            known.retain(|_, (_, last)| last.elapsed() < LONGEST);
        }
        if known.len() >= REMEMBERED {
            // Only a distributed attack fills the table. Password checks are still limited to one
            // at a time.
            known.clear();
        }
        let now = Instant::now();
        let entry = known.entry(key(from, name)).or_insert((0, now));
        if entry.1.elapsed() >= LONGEST {
            entry.0 = 0;
        }
        *entry = (entry.0.saturating_add(1), now);
    }

    /// Resets the failure count after a successful login.
    pub(crate) fn forget(&self, from: Option<IpAddr>, name: &str) {
        let mut known = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if !known.is_empty() {
            known.remove(&key(from, name));
        }
    }
}

fn pause(failures: u32) -> Duration {
    match failures.checked_sub(FREE) {
        None => Duration::ZERO,
        Some(more) => FIRST.saturating_mul(1 << more.min(10)).min(LONGEST),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn who_guesses_waits_longer_and_longer() {
        let failures = Failures::default();
        let (here, there) =
            (Some(IpAddr::from([127, 0, 0, 1])), Some(IpAddr::from([127, 0, 0, 2])));
        for _ in 1..FREE {
            failures.add(here, "ann");
            assert_eq!(failures.wait(here, "ann"), None);
        }
        failures.add(here, "ann");
        assert_eq!(failures.wait(here, "ann"), Some(FIRST));
        assert_eq!((failures.wait(here, "bob"), failures.wait(there, "ann")), (None, None));
        tokio::time::advance(FIRST).await;
        assert_eq!(failures.wait(here, "ann"), None);
        failures.add(here, "ann");
        assert_eq!(failures.wait(here, "ann"), Some(FIRST * 2));
        (0..20).for_each(|_| failures.add(here, "ann"));
        assert_eq!(failures.wait(here, "ann"), Some(LONGEST));
        tokio::time::advance(LONGEST).await;
        failures.add(here, "ann");
        assert_eq!(failures.wait(here, "ann"), None, "the failure count was reset");
    }

    #[tokio::test(start_paused = true)]
    async fn the_right_password_wipes_them_out() {
        let failures = Failures::default();
        (0..FREE).for_each(|_| failures.add(None, "ann"));
        assert!(failures.wait(None, "ann").is_some());
        failures.forget(None, "ann");
        assert_eq!(failures.wait(None, "ann"), None);
    }
}
