//! Enforces a user's quota on this node: connections, request rate and byte rate.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use kontiki_base::{Code, Error, Kind};
use kontiki_state::catalog::access::Quota;
use parking_lot::Mutex;
use tokio::time::Instant;

/// One read or write uses at most 1/N of the user's per-second byte quota, so that a large response
/// does not hold up the user's other connections.
const CHUNKS_PER_SECOND: u64 = 256;
/// Minimum size of one rate-limited read or write. Smaller ones are not worth a system call.
const CHUNK_BYTES_MIN: u64 = 4 << 10;

/// The quota of one user, and its current usage of connections, requests and bytes.
#[derive(Debug)]
pub struct Usage {
    name: Arc<str>,
    quota: Mutex<Quota>,
    connections: AtomicU32,
    requests: Mutex<TokenBucket>,
    bytes: Mutex<TokenBucket>,
}

/// A token bucket that holds one second's quota. A negative balance is debt to be repaid.
#[derive(Debug, Clone, Copy)]
pub(crate) struct TokenBucket {
    tokens: f64,
    refilled_at: Instant,
}

impl TokenBucket {
    pub(crate) fn full(rate: f64) -> Self {
        Self { tokens: rate, refilled_at: Instant::now() }
    }

    /// Adds the tokens accrued since the last refill.
    fn refill(&mut self, rate: f64) {
        let since = self.refilled_at.elapsed().as_secs_f64();
        self.refilled_at = Instant::now();
        self.tokens = (self.tokens + since * rate).min(rate);
    }

    /// Removes `tokens`, and returns the time until the resulting debt is repaid, if there is any.
    pub(crate) fn take(&mut self, tokens: f64, rate: f64) -> Option<Duration> {
        self.refill(rate);
        self.tokens -= tokens;
        self.time_until(0.0, rate)
    }

    /// Cancels the debt above `max` tokens.
    pub(crate) fn limit_debt(&mut self, max: f64) {
        self.tokens = self.tokens.max(-max);
    }

    /// Returns the time until the bucket holds `needed` tokens, or `None` if it already does.
    fn time_until(&self, needed: f64, rate: f64) -> Option<Duration> {
        let deficit = needed - self.tokens;
        (deficit > 0.0).then(|| Duration::from_secs_f64(deficit / rate))
    }
}

/// Counts one connection against the user's quota until dropped.
#[derive(Debug)]
pub struct ConnectionPermit(Arc<Usage>);

impl Drop for ConnectionPermit {
    fn drop(&mut self) {
        self.0.connections.fetch_sub(1, Ordering::Relaxed);
    }
}

impl Usage {
    /// Creates a tracker with no usage and full buckets.
    pub fn new(name: Arc<str>, quota: Quota) -> Self {
        let requests = Mutex::new(TokenBucket::full(quota.requests_per_s.into()));
        let bytes = Mutex::new(TokenBucket::full(quota.bytes_per_s as f64));
        Self { name, quota: Mutex::new(quota), connections: AtomicU32::new(0), requests, bytes }
    }

    /// Returns the user's name.
    pub fn name(&self) -> &str {
        &self.name
    }

    /// Returns the number of open connections, and their quota; 0 if it is unlimited.
    pub fn connections(&self) -> (u64, u64) {
        (self.connections.load(Ordering::Relaxed).into(), self.quota.lock().connections.into())
    }

    /// Replaces the quota, effective immediately.
    pub(crate) fn set_quota(&self, quota: Quota) {
        *self.quota.lock() = quota;
    }

    fn throttled(&self, limit: impl std::fmt::Display, unit: &str, after: Duration) -> Error {
        let retry_after_ms = u32::try_from(after.as_millis().max(1)).unwrap_or(u32::MAX);
        let detail = format!(
            "{} has reached the quota of {limit} {unit} on this node: retry after {retry_after_ms} \
             ms, or ask an administrator to raise the quota",
            self.name
        );
        Error { retry_after_ms, ..Error::new(Kind::Throttled, Code::THROTTLED, detail) }
    }

    /// Counts a new connection.
    ///
    /// # Errors
    /// `Throttled`, if the connection quota is reached.
    pub fn connect(self: &Arc<Self>) -> Result<ConnectionPermit, Error> {
        let max = self.quota.lock().connections;
        let before = self.connections.fetch_add(1, Ordering::Relaxed);
        let permit = ConnectionPermit(Arc::clone(self));
        if max > 0 && before >= max {
            return Err(self.throttled(max, "connections", Duration::from_secs(1)));
        }
        Ok(permit)
    }

    /// Counts a request.
    ///
    /// # Errors
    /// Fails with `Throttled` if the request rate quota is exceeded.
    pub fn request(&self) -> Result<(), Error> {
        let rate = self.quota.lock().requests_per_s;
        if rate == 0 {
            return Ok(());
        }
        let mut requests = self.requests.lock();
        requests.refill(rate.into());
        match requests.time_until(1.0, rate.into()) {
            Some(after) => Err(self.throttled(rate, "requests per second", after)),
            None => {
                requests.tokens -= 1.0;
                Ok(())
            }
        }
    }

    /// Counts a request that is served even above the quota. Returns how long to throttle the
    /// client.
    pub fn charge_request(&self) -> Duration {
        let rate = f64::from(self.quota.lock().requests_per_s);
        if rate == 0.0 {
            return Duration::ZERO;
        }
        self.requests.lock().take(1.0, rate).unwrap_or_default()
    }

    /// Returns the maximum bytes per read or write, or `None` if the byte rate is unlimited.
    pub fn chunk_bytes(&self) -> Option<usize> {
        let rate = self.quota.lock().bytes_per_s;
        let chunk_bytes = (rate / CHUNKS_PER_SECOND).max(CHUNK_BYTES_MIN);
        (rate > 0).then(|| usize::try_from(chunk_bytes).unwrap_or(usize::MAX))
    }

    /// Counts bytes that were read or written. Returns how long the connection must pause.
    pub fn transferred(&self, bytes: usize) -> Option<Duration> {
        let rate = self.quota.lock().bytes_per_s as f64;
        if rate == 0.0 {
            return None;
        }
        self.bytes.lock().take(bytes as f64, rate)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn usage(quota: Quota) -> Arc<Usage> {
        Arc::new(Usage::new("ann".into(), quota))
    }

    #[test]
    fn connections_are_counted_until_dropped() {
        let usage = usage(Quota { connections: 1, ..Quota::default() });
        let first = usage.connect().expect("the quota allows one connection");
        let error = usage.connect().expect_err("the quota is reached");
        assert_eq!(error.kind, Kind::Throttled);
        assert!(error.detail.contains("ann") && error.retry_after_ms > 0, "{error:?}");
        drop(first);
        assert!(usage.connect().is_ok());
        usage.set_quota(Quota::default());
        let many: Vec<_> = (0..9).map(|_| usage.connect()).collect();
        assert!(many.iter().all(Result::is_ok), "the quota is now unlimited");
    }

    #[tokio::test(start_paused = true)]
    async fn the_request_quota_refills_over_time() {
        let usage = usage(Quota { requests_per_s: 10, ..Quota::default() });
        assert!((0..10).all(|_| usage.request().is_ok()));
        let error = usage.request().expect_err("the bucket is empty");
        assert_eq!(error.retry_after_ms, 100);
        tokio::time::advance(Duration::from_millis(100)).await;
        assert!(usage.request().is_ok() && usage.request().is_err());
    }

    #[tokio::test(start_paused = true)]
    async fn requests_charged_above_the_quota_cause_a_pause() {
        let usage = usage(Quota { requests_per_s: 10, ..Quota::default() });
        assert!((0..10).all(|_| usage.charge_request().is_zero()));
        assert_eq!(usage.charge_request(), Duration::from_millis(100));
        tokio::time::advance(Duration::from_millis(200)).await;
        assert!(usage.charge_request().is_zero());
        assert!(self::usage(Quota::default()).charge_request().is_zero());
    }

    #[tokio::test(start_paused = true)]
    async fn bytes_above_the_quota_cause_a_pause() {
        let usage = usage(Quota { bytes_per_s: 1_000, ..Quota::default() });
        assert_eq!(usage.transferred(1_000), None);
        assert_eq!(usage.transferred(500), Some(Duration::from_millis(500)));
        tokio::time::advance(Duration::from_millis(600)).await;
        assert_eq!(usage.transferred(100), None);
        let unlimited = self::usage(Quota::default());
        assert_eq!((unlimited.transferred(1 << 40), unlimited.chunk_bytes()), (None, None));
    }
}
