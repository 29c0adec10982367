//! Waits until the cluster is as somebody wants it, and says what for.

use std::time::Duration;

use kontiki_client::{Admin, v1};
use tokio::time::Instant;

use crate::commands::CommandError;
use crate::commands::output::line;

/// How often the cluster is looked at.
pub(super) const LOOK: Duration = Duration::from_secs(1);
/// A look that takes longer is begun again, with another node.
const LOOK_MAX: Duration = Duration::from_secs(10);

/// What a look has found.
pub(super) enum Found {
    /// It is so.
    Done,
    /// Not yet: what is waited for, in words.
    Waits(String),
}

/// Looks again and again until it is so, for so many milliseconds. Says whenever it waits for
/// something else, unless the answer is for a program. Returns the last look.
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
            Err(_) => "an answer of any node".to_owned(),
        };
        if !is_quiet && waits_for != said {
            line(&format!("waiting: {waits_for}"))?;
        }
        said = waits_for;
        if Instant::now() + LOOK > end {
            return Err(CommandError::late(format!("still waiting: {said}")));
        }
        tokio::time::sleep(LOOK).await;
    }
}
