//! The gateway for clients of SQS and SNS: their HTTP requests, translated to use cases of the
//! broker. An SQS queue is a queue, an SNS topic is an exchange; nothing is stored here.
//!
//! | module | what it holds |
//! |---|---|
//! | `request` | the way from a request to its response |
//! | `signature` | who has signed a request |
//! | `wire` | JSON and Query/XML behind one reader and one writer |
//! | `action`, `fault` | the tables of actions and of errors |
//! | `gateway`, `call` | what all connections share; what an action is given |
//! | `policy` | queue policies |
//! | `names` | URLs, ARNs and ids |
//! | `message` | attributes, receipt handles and notifications |
//! | `sqs`, `sns`, `batch` | the actions, and what their batches share |
//! | [`options`] | every setting |

// The futures of use cases are nested deeply.
#![recursion_limit = "256"]

mod action;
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

/// Serves the clients of a listener with a name, or of the node's own, until `stop` is true, and
/// then until every connection has ended.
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
            shutdown_timeout: Duration::from_secs(2),
            memory: Some(Arc::clone(&gateway.memory)),
        };
        kontiki_gateway::http::serve(acceptor, gateway, limits, stop).await;
    })
}
