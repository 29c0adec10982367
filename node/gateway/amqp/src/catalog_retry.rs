//! Retries a request that failed because this node's catalog lease has just expired. AMQP can
//! report that only by closing the connection, with all its consumers and exclusive queues.

use std::time::Duration;

use kontiki_broker::{Error, Session};

use crate::topology::AmqpError;

/// On an overloaded node, the lease can expire again during many retries.
const RETRIES_MAX: u32 = 20;
/// Increment of the linear backoff between retries.
const BACKOFF_STEP: Duration = Duration::from_millis(10);

/// The retry state of one request.
#[derive(Default)]
pub(crate) struct CatalogRetry {
    retries: u32,
}

impl CatalogRetry {
    /// Waits until the request that failed with `error` may be retried, or returns `error`.
    pub(crate) async fn wait(
        &mut self,
        session: &Session,
        error: AmqpError,
    ) -> Result<(), AmqpError> {
        if self.retries == RETRIES_MAX || error != Error::not_caught_up().into() {
            return Err(error);
        }
        tokio::time::sleep(BACKOFF_STEP * self.retries).await;
        self.retries += 1;
        if session.await_catalog_lease().await { Ok(()) } else { Err(error) }
    }
}
