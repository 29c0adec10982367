//! Retries a request that failed because this node's catalog lease has just expired. AMQP can
//! report that only by closing the connection, with all its consumers and exclusive queues.

use kontiki_broker::{Error, Session};

use crate::topology::AmqpError;

/// The lease can expire again during a retry.
const RETRIES_MAX: u8 = 3;

/// The retry state of one request.
#[derive(Default)]
pub(crate) struct CatalogRetry {
    retries: u8,
}

impl CatalogRetry {
    /// Waits until the request that failed with `error` may be retried, or returns `error`.
    pub(crate) async fn wait(
        &mut self,
        session: &Session,
        error: AmqpError,
    ) -> Result<(), AmqpError> {
        self.retries += 1;
        let is_retried = self.retries <= RETRIES_MAX && error == Error::not_caught_up().into();
        if is_retried && session.await_catalog_lease().await { Ok(()) } else { Err(error) }
    }
}
