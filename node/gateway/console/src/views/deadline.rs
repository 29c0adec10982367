//! A time limit for reads from a shard's leader. The broker would keep retrying for longer than a
//! page waits, which would then blame this node.

use std::time::Duration;

use kontiki_broker::Error;

const READ_TIMEOUT: Duration = Duration::from_secs(4);

/// Awaits a read of `subject`, or fails because its leader does not respond.
pub(super) async fn in_time<T>(
    subject: &str,
    read: impl Future<Output = Result<T, Error>>,
) -> Result<T, Error> {
    let result = tokio::time::timeout(READ_TIMEOUT, read).await;
    result.unwrap_or_else(|_| Err(Error::leader_timeout(subject)))
}
