//! Retries a request that failed because this node's catalog lease has just expired, or a
//! declaration that failed for another transient reason. AMQP can report that only by closing the
//! connection, with all its consumers and exclusive queues.

use std::time::Duration;

use kontiki_broker::{Error, Session};

use crate::topology::{AmqpError, VirtualHost};

/// The lease can expire again during a retry.
const RETRIES_MAX: u32 = 3;
/// The number of pauses for which an idempotent request waits for a current catalog: about 30 s. An
/// overloaded node can be without its lease for that long, and an isolated one closes its
/// connections sooner.
const PAUSES_MAX: u32 = 150;
const PAUSE: Duration = Duration::from_millis(200);

/// The retry state of one request.
#[derive(Default)]
pub(crate) struct CatalogRetry {
    retries: u32,
    pauses: u32,
}

impl CatalogRetry {
    /// Waits until the request that failed with `error` may be retried, or returns `error`.
    pub(crate) async fn wait(
        &mut self,
        session: &Session,
        error: AmqpError,
    ) -> Result<(), AmqpError> {
        let is_stale = error == Error::not_caught_up().into();
        if is_stale && self.may_retry(session).await { Ok(()) } else { Err(error) }
    }

    /// Like [`wait`](Self::wait), for a request that may be repeated after an unknown outcome.
    pub(crate) async fn wait_idempotent(
        &mut self,
        host: &VirtualHost,
        error: AmqpError,
    ) -> Result<(), AmqpError> {
        let session = host.session();
        if error != Error::not_caught_up().into() {
            let is_transient = error.code == AmqpError::CONNECTION_FORCED && !host.is_closing();
            return if is_transient && self.may_retry(session).await { Ok(()) } else { Err(error) };
        }
        while self.pauses < PAUSES_MAX && !host.is_closing() {
            self.pauses += 1;
            tokio::time::sleep(PAUSE).await;
            if session.require_current_catalog().is_ok() {
                return Ok(());
            }
        }
        Err(error)
    }

    async fn may_retry(&mut self, session: &Session) -> bool {
        self.retries += 1;
        self.retries <= RETRIES_MAX && session.await_catalog_lease().await
    }
}

#[cfg(test)]
mod tests {
    use kontiki_broker::testing::{self, Disk, TestNode};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_idempotent_requests_are_retried_after_an_unknown_outcome() {
        let node = TestNode::start(testing::start(&Disk::new(), 1_800_000_000_000)).await;
        let host = VirtualHost::open(&node.broker, node.session(), "/").unwrap();
        let unknown = || Error::outcome_unknown("shard 0");
        assert!(CatalogRetry::default().wait(host.session(), unknown().into()).await.is_err());
        for (error, expected) in [
            (Error::not_caught_up(), PAUSES_MAX),
            (unknown(), RETRIES_MAX),
            (Error::unknown_topic("q"), 0),
        ] {
            let (mut retry, mut count) = (CatalogRetry::default(), 0);
            while retry.wait_idempotent(&host, error.clone().into()).await.is_ok() {
                count += 1;
            }
            assert_eq!(count, expected, "{error}");
        }
    }
}
