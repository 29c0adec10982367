//! Polls for a condition with a timeout, and reports the last reason why it did not hold.

use std::fmt::Display;
use std::future::Future;
use std::time::Duration;

use tokio::time::Instant;

/// Timeout for anything that a cluster does on its own, such as an election or catching up. It is
/// generous, so that a slow machine does not fail tests.
pub const TIMEOUT: Duration = Duration::from_secs(60);

/// Polls until the closure returns `Ok`. `what` names the awaited condition in the panic message.
///
/// # Panics
/// Panics with the last error after [`TIMEOUT`].
pub async fn until<T, E: Display, F>(what: &str, poll: impl FnMut() -> F) -> T
where
    F: Future<Output = Result<T, E>>,
{
    until_within(TIMEOUT, what, poll).await
}

/// Like [`until`], with a custom timeout.
///
/// # Panics
/// Panics with the last error after `limit`.
pub async fn until_within<T, E: Display, F>(
    limit: Duration,
    what: &str,
    mut poll: impl FnMut() -> F,
) -> T
where
    F: Future<Output = Result<T, E>>,
{
    let start = Instant::now();
    loop {
        let reason = match poll().await {
            Ok(value) => return value,
            Err(reason) => reason,
        };
        assert!(start.elapsed() < limit, "timed out after {limit:?} waiting for {what}: {reason}");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}
