//! Slows down who guesses passwords: after some failures nothing is checked for a while.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use kontiki_state::catalog::access::PRINCIPAL_BYTES_MAX;
use tokio::time::Instant;

/// Failures that have no consequence.
const FREE: u32 = 5;
/// The first pause; it doubles.
const FIRST: Duration = Duration::from_secs(1);
/// The longest pause. Whoever waits for as long begins anew.
const LONGEST: Duration = Duration::from_secs(60);
/// Names and addresses that are remembered.
const REMEMBERED: usize = 10_000;

/// By whom a name was tried, and which.
type Key = (Option<IpAddr>, String);

/// No user has a longer name, and strangers don't decide how much is remembered.
fn key(from: Option<IpAddr>, name: &str) -> Key {
    (from, name.chars().take(PRINCIPAL_BYTES_MAX).collect())
}

/// Failures of late.
#[derive(Debug, Default)]
pub(crate) struct Failures(Mutex<HashMap<Key, (u32, Instant)>>);

impl Failures {
    /// How long somebody has to wait before they may try this name again.
    pub(crate) fn wait(&self, from: Option<IpAddr>, name: &str) -> Option<Duration> {
        let known = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let (count, last) = known.get(&key(from, name))?;
        let left = pause(*count).checked_sub(last.elapsed())?;
        (!left.is_zero()).then_some(left)
    }

    /// One more.
    pub(crate) fn add(&self, from: Option<IpAddr>, name: &str) {
        let mut known = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if known.len() >= REMEMBERED {
            known.retain(|_, (_, last)| last.elapsed() < LONGEST);
        }
        if known.len() >= REMEMBERED {
            // So many at a time are an attack from everywhere: passwords are checked one after the
            // other all the same.
            known.clear();
        }
        let now = Instant::now();
        let entry = known.entry(key(from, name)).or_insert((0, now));
        if entry.1.elapsed() >= LONGEST {
            entry.0 = 0;
        }
        *entry = (entry.0.saturating_add(1), now);
    }

    /// It was right this time.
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
        assert_eq!(failures.wait(here, "ann"), None, "it is forgotten");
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
