//! Polls the cluster description until a condition holds.

use std::time::Duration;

use kontiki_client::{Admin, v1};
use tokio::time::Instant;

use crate::commands::CommandError;
use crate::commands::output::line;

/// Interval between polls.
pub(super) const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Timeout of one poll, after which the request is retried on another node.
const POLL_TIMEOUT: Duration = Duration::from_secs(10);

/// Result of checking the condition against one cluster description.
pub(super) enum PollStatus {
    /// The condition holds.
    Done,
    /// The condition does not hold yet, for this reason.
    Pending(String),
}

/// Polls until the condition holds, for at most `wait_ms`, and returns the last description. Prints
/// the reason for waiting whenever it changes, unless `is_quiet` is set.
pub(super) async fn until(
    admin: &Admin,
    wait_ms: u64,
    is_quiet: bool,
    check: impl Fn(&v1::DescribeClusterResponse) -> PollStatus,
) -> Result<v1::DescribeClusterResponse, CommandError> {
    let deadline = Instant::now() + Duration::from_millis(wait_ms);
    let mut last_reason = String::new();
    loop {
        let poll_deadline =
            deadline.max(Instant::now() + POLL_INTERVAL).min(Instant::now() + POLL_TIMEOUT);
        let request = admin.describe_cluster(v1::DescribeClusterRequest {});
        let reason = match tokio::time::timeout_at(poll_deadline, request).await {
            Ok(Ok(cluster)) => match check(&cluster) {
                PollStatus::Done => return Ok(cluster),
                PollStatus::Pending(pending) => pending,
            },
            Ok(Err(error)) => error.message,
            Err(_) => "no node has responded".to_owned(),
        };
        if !is_quiet && reason != last_reason {
            line(&format!("waiting: {reason}"))?;
        }
        last_reason = reason;
        if Instant::now() + POLL_INTERVAL > deadline {
            return Err(CommandError::timed_out(format!("timed out waiting: {last_reason}")));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}
