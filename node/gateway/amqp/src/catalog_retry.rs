//! Retries a request that failed because this node's catalog lease has just expired, or a
//! declaration that failed for another transient reason. AMQP can report that only by closing the
//! connection, with all its consumers and exclusive queues.

use std::time::Duration;

use kontiki_broker::{Error, Session};

use crate::topology::AmqpError;

/// On an overloaded node, the lease can expire again during many retries.
const RETRIES_MAX: u32 = 20;
/// Other transient failures are retried less often, because each may have waited for a timeout.
const IDEMPOTENT_RETRIES_MAX: u32 = 3;
/// Increment of the linear backoff between retries.
const BACKOFF_STEP: Duration = Duration::from_millis(10);

/// The retry state of one request.
#[derive(Default)]
pub(crate) struct CatalogRetry {
    retries: u32,
    /// The remaining retries after transient failures other than an expired lease.
    others_left: u32,
}

impl CatalogRetry {
    /// Returns the state of a request that may also be repeated after an unknown outcome.
    pub(crate) fn idempotent() -> Self {
        Self { retries: 0, others_left: IDEMPOTENT_RETRIES_MAX }
    }

    /// Waits until the request that failed with `error` may be retried, or returns `error`.
    pub(crate) async fn wait(
        &mut self,
        session: &Session,
        error: AmqpError,
    ) -> Result<(), AmqpError> {
        let is_stale = error == Error::not_caught_up().into();
        let is_retried = error.code == AmqpError::CONNECTION_FORCED && self.others_left > 0;
        if self.retries == RETRIES_MAX || !is_stale && !is_retried {
            return Err(error);
        }
        self.others_left -= u32::from(!is_stale);
        tokio::time::sleep(BACKOFF_STEP * self.retries).await;
        self.retries += 1;
        if session.await_catalog_lease().await { Ok(()) } else { Err(error) }
    }
}

#[cfg(test)]
mod tests {
    use kontiki_broker::testing::{self, Disk, TestNode};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_idempotent_requests_are_retried_after_an_unknown_outcome() {
        let session =
            TestNode::start(testing::start(&Disk::new(), 1_800_000_000_000)).await.session();
        let unknown = || Error::outcome_unknown("shard 0");
        for (mut retry, error, expected) in [
            (CatalogRetry::default(), Error::not_caught_up(), RETRIES_MAX),
            (CatalogRetry::default(), unknown(), 0),
            (CatalogRetry::idempotent(), unknown(), IDEMPOTENT_RETRIES_MAX),
            (CatalogRetry::idempotent(), Error::unknown_topic("q"), 0),
        ] {
            while retry.wait(&session, error.clone().into()).await.is_ok() {}
            assert_eq!(retry.retries, expected, "{error}");
        }
    }
}
