//! Repeats requests while the store throttles, fails or drops connections. Every request of this
//! crate is idempotent.

use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use kontiki_client::Backoff;
use object_store::client::{HttpError, HttpErrorKind};
use tokio::time::Instant;

use crate::error::{is_misrouted, is_missing_bucket, is_transient, reason, sources};

/// Time after its first failure for which a request is repeated.
const RETRY_TIMEOUT: Duration = Duration::from_secs(300);
/// The same for a store that was never reached, whose endpoint is probably wrong.
const FIRST_CONTACT_TIMEOUT: Duration = Duration::from_secs(25);
const BACKOFF_MS_MIN: u64 = 200;
const BACKOFF_MS_MAX: u64 = 10_000;
/// Number of failures of one request after which the user is told why the command is waiting.
const FAILURES_BEFORE_WARNING: u32 = 5;

/// The retry state that all requests to one store share.
#[derive(Debug, Default)]
pub(crate) struct Retry {
    was_reached: AtomicBool,
}

impl Retry {
    /// Calls `request` until it succeeds, fails permanently, or has failed for too long.
    pub(crate) async fn run<T, F>(&self, request: impl Fn() -> F) -> object_store::Result<T>
    where
        F: Future<Output = object_store::Result<T>>,
    {
        let mut first_failure = None;
        let mut backoff = Backoff::between(BACKOFF_MS_MIN, BACKOFF_MS_MAX);
        let mut failures = 0;
        loop {
            let result = request().await;
            if !result.as_ref().is_err_and(is_unreachable) {
                self.was_reached.store(true, Ordering::Relaxed);
            }
            let was_reached = self.was_reached.load(Ordering::Relaxed);
            let error = match result {
                // A bucket that has never responded is probably mistyped.
                Err(error) if !was_reached && is_missing_bucket(&error) => return Err(error),
                Err(error) if is_transient(&error) => error,
                result @ (Ok(_) | Err(_)) => return result,
            };
            let timeout = if was_reached { RETRY_TIMEOUT } else { FIRST_CONTACT_TIMEOUT };
            let elapsed = first_failure.get_or_insert_with(Instant::now).elapsed();
            if elapsed >= timeout {
                return Err(error);
            }
            failures += 1;
            if failures == FAILURES_BEFORE_WARNING {
                let (error, seconds) = (reason(&error), timeout.as_secs());
                tracing::warn!(%error, "request to the store failed; retrying for {seconds} s");
            }
            tokio::time::sleep(backoff.next(0).min(timeout.saturating_sub(elapsed))).await;
        }
    }
}

/// Whether the endpoint accepts no connection, does not respond with HTTP, or does not lead to the
/// bucket. The client reports a connection attempt without an answer as `Timeout`, not `Connect`.
fn is_unreachable(error: &object_store::Error) -> bool {
    let mut failures = sources(error).filter_map(|source| source.downcast_ref::<HttpError>());
    let kinds = [HttpErrorKind::Connect, HttpErrorKind::Timeout, HttpErrorKind::Unknown];
    is_misrouted(error) || failures.any(|it| kinds.contains(&it.kind()))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn status(text: &str) -> object_store::Error {
        let source = format!("Server returned non-2xx status code: {text}").into();
        object_store::Error::Generic { store: "S3", source }
    }

    fn transport(kind: HttpErrorKind) -> object_store::Error {
        let source = Box::new(HttpError::new(kind, std::io::Error::other("failed")));
        object_store::Error::Generic { store: "S3", source }
    }

    /// Returns whether a request succeeds if the store fails for its first `seconds`.
    async fn outlasts(
        retry: &Retry,
        seconds: u64,
        error: impl Fn() -> object_store::Error,
    ) -> bool {
        let end = Instant::now() + Duration::from_secs(seconds);
        let respond = || if Instant::now() < end { Err(error()) } else { Ok(()) };
        retry.run(|| std::future::ready(respond())).await.is_ok()
    }

    #[tokio::test(start_paused = true)]
    async fn transient_failures_are_retried_for_five_minutes() {
        let timeout = "400 Bad Request: <Error><Code>RequestTimeout</Code></Error>";
        let sts = "400 Bad Request: <Error><Code>IDPCommunicationError</Code></Error>";
        let full = "507 Insufficient Storage: ";
        for text in ["503 Service Unavailable: ", "429 Too Many Requests: ", full, timeout, sts] {
            assert!(outlasts(&Retry::default(), 299, || status(text)).await, "{text}");
            assert!(!outlasts(&Retry::default(), 301, || status(text)).await, "{text}");
        }
        assert!(outlasts(&Retry::default(), 299, || transport(HttpErrorKind::Interrupted)).await);
        for text in ["403 Forbidden: ", "400 Bad Request: ", "501 Not Implemented: "] {
            assert!(!outlasts(&Retry::default(), 1, || status(text)).await, "{text}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_404_that_is_not_about_the_object_is_an_outage_once_the_bucket_has_responded() {
        let proxy = || status("404 Not Found: 404 page not found");
        let no_bucket = || status("404 Not Found: <Error><Code>NoSuchBucket</Code></Error>");
        let no_key = || status("404 Not Found: <Error><Code>NoSuchKey</Code></Error>");
        let retry = Retry::default();
        assert!(!outlasts(&retry, 1, no_bucket).await);
        assert!(!outlasts(&retry, 26, proxy).await);
        assert!(outlasts(&retry, 24, proxy).await);
        assert!(outlasts(&retry, 299, proxy).await);
        assert!(outlasts(&retry, 299, no_bucket).await);
        assert!(!outlasts(&retry, 1, no_key).await);
    }

    #[tokio::test(start_paused = true)]
    async fn a_store_that_was_never_reached_fails_sooner() {
        for kind in [HttpErrorKind::Connect, HttpErrorKind::Timeout] {
            let (retry, failure) = (Retry::default(), || transport(kind));
            assert!(!outlasts(&retry, 26, failure).await, "{kind:?}");
            assert!(outlasts(&retry, 24, failure).await, "{kind:?}");
            assert!(outlasts(&retry, 299, failure).await, "{kind:?}");
        }
    }
}
