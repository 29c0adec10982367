//! Polls the cluster description until a condition holds.

use std::time::Duration;

use kontiki_client::{Admin, v1};
use tokio::time::Instant;

use crate::commands::CommandError;
use crate::commands::output::line;

/// Interval between polls.
pub(super) const LOOK: Duration = Duration::from_secs(1);
/// Timeout of one poll, after which the request is retried on another node.
const LOOK_MAX: Duration = Duration::from_secs(10);

/// Result of checking the condition against one cluster description.
pub(super) enum Found {
    /// The condition holds.
    Done,
    /// The condition does not hold yet, for this reason.
    Waits(String),
}

/// Polls until the condition holds, for at most `wait_ms`, and returns the last description. Prints
/// the reason for waiting whenever it changes, unless `is_quiet` is set.
pub(super) async fn until(
    admin: &Admin,
    wait_ms: u64,
    is_quiet: bool,
    look: impl Fn(&v1::DescribeClusterResponse) -> Found,
) -> Result<v1::DescribeClusterResponse, CommandError> {
    let end = Instant::now() + Duration::from_millis(wait_ms);
    let mut said = String::new();
    loop {
        let within = end.max(Instant::now() + LOOK).min(Instant::now() + LOOK_MAX);
        let asked = admin.describe_cluster(v1::DescribeClusterRequest {});
        let waits_for = match tokio::time::timeout_at(within, asked).await {
            Ok(Ok(seen)) => match look(&seen) {
                Found::Done => return Ok(seen),
                Found::Waits(what) => what,
            },
            Ok(Err(error)) => error.message,
            Err(_) => "no node has responded".to_owned(),
        };
        if !is_quiet && waits_for != said {
            line(&format!("waiting: {waits_for}"))?;
        }
        said = waits_for;
        if Instant::now() + LOOK > end {
            return Err(CommandError::late(format!("timed out waiting: {said}")));
        }
        tokio::time::sleep(LOOK).await;
    }
}
