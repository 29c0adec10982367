//! The deadline of a call, from its `grpc-timeout` header.
//!
//! The node responds slightly before the deadline, so that the client receives the outcome of its
//! request instead of timing out locally.

use std::pin::{Pin, pin};
use std::task::{Context, Poll};
use std::time::Duration;

use kontiki_broker::Error;
use tokio::task::coop::unconstrained;
use tokio::time::{Instant, Sleep, sleep_until};
use tonic::metadata::MetadataMap;

/// The node responds this much before a call's deadline at most, so that the response arrives in
/// time. For short timeouts, the margin is a tenth of the timeout.
const MARGIN_MAX: Duration = Duration::from_millis(50);
const MARGIN_DIVISOR: u32 = 10;
/// A long poll ends this much earlier at most, so that another node's empty response arrives in
/// time. For short timeouts, the margin is a quarter of the time that is left.
const POLL_MARGIN_MAX: Duration = Duration::from_millis(500);

/// The time by which the node must respond; `None` if the client set no timeout.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Deadline(Option<Instant>);

impl Deadline {
    /// Returns the deadline of a call that has just arrived. An invalid header is ignored, as in
    /// the gRPC libraries.
    pub(super) fn from_metadata(metadata: &MetadataMap) -> Self {
        let header = metadata.get("grpc-timeout").and_then(|value| value.to_str().ok());
        let timeout = header.and_then(parse);
        let minus_margin = |timeout: Duration| timeout - (timeout / MARGIN_DIVISOR).min(MARGIN_MAX);
        Self(timeout.and_then(|timeout| Instant::now().checked_add(minus_margin(timeout))))
    }

    /// Shortens `timeout` to the time left until the deadline. If the deadline has passed, 1 ms is
    /// assumed to be left.
    pub(super) fn limit(self, timeout: Duration) -> Duration {
        let Some(deadline) = self.0 else { return timeout };
        let left = deadline.saturating_duration_since(Instant::now());
        timeout.min(left.max(Duration::from_millis(1)))
    }

    /// Shortens the wait of a long poll, so that its response arrives before the deadline.
    pub(super) fn limit_wait(self, wait: Duration) -> Duration {
        let left = self.limit(Duration::MAX);
        wait.min(left - (left / 4).min(POLL_MARGIN_MAX))
    }

    /// Awaits `outcome` until the deadline.
    ///
    /// # Errors
    /// The error of `outcome`, or an "outcome unknown" error if the deadline passes first.
    pub(super) async fn within<T>(
        self,
        method: &str,
        outcome: impl Future<Output = Result<T, Error>>,
    ) -> Result<T, Error> {
        let Some(deadline) = self.0 else { return outcome.await };
        tokio::time::timeout_at(deadline, outcome).await.map_err(|_| timed_out(method))?
    }

    /// Returns a timer that expires at the deadline.
    pub(super) fn timer(self, method: &'static str) -> Timer {
        Timer(self.0.map(|deadline| (Box::pin(sleep_until(deadline)), method)))
    }
}

/// The non-generic form of [`Deadline::within`]. The default never expires.
#[derive(Default)]
pub(super) struct Timer(Option<(Pin<Box<Sleep>>, &'static str)>);

impl Timer {
    /// Returns an "outcome unknown" error once the deadline has passed.
    pub(super) fn poll_expired(&mut self, context: &mut Context<'_>) -> Poll<Error> {
        let Some((sleep, method)) = &mut self.0 else { return Poll::Pending };
        // A handler that always uses up the task's budget must time out too.
        pin!(unconstrained(sleep)).poll(context).map(|()| timed_out(method))
    }
}

/// Returns the error for a missed deadline. It spells `method` as the `.proto` files do.
fn timed_out(method: &str) -> Error {
    let words = method.split('_').filter_map(|word| word.split_at_checked(1));
    let name: String = words.map(|(first, rest)| first.to_ascii_uppercase() + rest).collect();
    Error::outcome_unknown(&name)
}

/// Parses a `TimeoutValue TimeoutUnit` of gRPC over HTTP/2: one to eight digits, followed by one of
/// H, M, S, m, u, n.
fn parse(header: &str) -> Option<Duration> {
    let unit = header.chars().next_back()?;
    let digits = header.strip_suffix(unit)?;
    if digits.is_empty() || digits.len() > 8 || !digits.bytes().all(|b| b.is_ascii_digit()) {
        return None;
    }
    let value: u64 = digits.parse().ok()?;
    match unit {
        'H' => Some(Duration::from_secs(value * 3_600)),
        'M' => Some(Duration::from_secs(value * 60)),
        'S' => Some(Duration::from_secs(value)),
        'm' => Some(Duration::from_millis(value)),
        'u' => Some(Duration::from_micros(value)),
        'n' => Some(Duration::from_nanos(value)),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use kontiki_broker::Kind;

    fn deadline(header: &'static str) -> Deadline {
        let mut metadata = MetadataMap::new();
        metadata.insert("grpc-timeout", tonic::metadata::MetadataValue::from_static(header));
        Deadline::from_metadata(&metadata)
    }

    #[test]
    fn all_units_are_parsed() {
        assert_eq!(parse("3H"), Some(Duration::from_secs(10_800)));
        assert_eq!(parse("2M"), Some(Duration::from_secs(120)));
        assert_eq!(parse("10S"), Some(Duration::from_secs(10)));
        assert_eq!(parse("250m"), Some(Duration::from_millis(250)));
        assert_eq!(parse("7u"), Some(Duration::from_micros(7)));
        assert_eq!(parse("99999999n"), Some(Duration::from_nanos(99_999_999)));
        assert_eq!(parse("99999999H"), Some(Duration::from_secs(99_999_999 * 3_600)));
        assert_eq!(parse("0S"), Some(Duration::ZERO));
    }

    #[test]
    fn an_invalid_timeout_is_ignored() {
        for header in ["", "S", "10", "10s", "+1S", "-1S", "1 S", "123456789S", "1.5S", "é", "1é"]
        {
            assert_eq!(parse(header), None, "{header:?}");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn the_shorter_timeout_applies() {
        let minute = Duration::from_secs(60);
        assert_eq!(Deadline::from_metadata(&MetadataMap::new()).limit(minute), minute);
        assert_eq!(deadline("90S").limit(minute), minute);
        assert_eq!(deadline("10S").limit(minute), Duration::from_millis(9_950));
        assert_eq!(deadline("100m").limit(minute), Duration::from_millis(90));
        assert_eq!(deadline("0S").limit(minute), Duration::from_millis(1));
        assert_eq!(deadline("soon").limit(minute), minute);
    }

    #[tokio::test(start_paused = true)]
    async fn an_outcome_after_the_deadline_is_unknown() {
        let never = std::future::pending::<Result<(), Error>>();
        let error = deadline("1S").within("CreateTopic", never).await.expect_err("timed out");
        assert_eq!(error.kind, Kind::Unknown);
        assert!(error.detail.starts_with("timed out waiting for CreateTopic"));
        let done = deadline("1S").within("CreateTopic", async { Ok(5) }).await;
        assert_eq!(done, Ok(5));
    }
}
