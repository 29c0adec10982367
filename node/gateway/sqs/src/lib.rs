//! The SQS and SNS gateway: translates HTTP requests into broker calls. An SQS queue is a Kontiki
//! queue, and an SNS topic is an exchange. The gateway stores nothing itself.
//!
//! | module | contents |
//! |---|---|
//! | `request` | request handling, from body to response |
//! | `signature` | Signature Version 4 verification |
//! | `wire` | JSON and Query/XML behind one reader and one writer |
//! | `fault` | the table of error codes |
//! | `gateway`, `call` | per-listener state; per-request context |
//! | `policy` | the cache of policies; they and the actions are in `kontiki_access::policy` |
//! | `names` | URLs, ARNs and IDs |
//! | `message` | attributes, receipt handles and notifications |
//! | `sqs`, `sns`, `batch` | the actions, and shared code for batch actions |
//! | [`options`] | settings |

// The broker's futures are deeply nested.
#![recursion_limit = "256"]

mod batch;
mod call;
mod fault;
mod gateway;
mod message;
mod names;
pub mod options;
mod policy;
mod request;
mod signature;
mod sns;
mod sqs;
#[cfg(test)]
mod tests;
mod wire;

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use kontiki_broker::{Broker, Listener, Protocol};
use kontiki_gateway::accept::Acceptor;
use kontiki_gateway::http::Limits;
use tokio::sync::watch;

use self::gateway::Gateway;
pub use self::options::{Auth, Options};

/// Serves SQS and SNS clients on the named `listener`, or on the node's default listener if `None`.
/// Returns once `stop` is true and all connections have closed.
pub fn serve<'a>(
    broker: Broker,
    options: &'a Options,
    listener: Option<&'a str>,
    acceptor: Acceptor,
    stop: watch::Receiver<bool>,
) -> BoxFuture<'a, ()> {
    // Boxed, so that it is compiled and optimized in this crate instead of the caller's.
    Box::pin(async move {
        let listener = Listener { protocol: Protocol::Sqs, name: listener.map(Arc::from) };
        let gateway = Arc::new(Gateway::new(broker, listener, options.clone()));
        let limits = Limits {
            header_bytes_max: 64 << 10,
            header_timeout: None,
            idle_timeout: Some(Duration::from_millis(options.idle_ms)),
            keep_alive_max: None,
            shutdown_timeout: Duration::from_secs(2),
            memory: Some(Arc::clone(&gateway.memory)),
        };
        kontiki_gateway::http::serve(acceptor, gateway, limits, stop).await;
    })
}
