//! The REST API of Confluent's schema registry:
//! <https://docs.confluent.io/platform/current/schema-registry/develop/api.html>.
//!
//! It has two extensions: a version's `label`, and `/subjects/{subject}/converters`.
//!
//! | module | contents |
//! |---|---|
//! | `connection`, `media` | HTTP handling and authentication; content types |
//! | `resource`, `routes` | paths; the endpoint for each method and path |
//! | `context` | contexts in paths and names |
//! | `call`, `query`, `error` | request context, query parameters, Confluent's error codes |
//! | `definition` | schemas and versions as JSON |
//! | `schemas`, `subjects`, `config`, `converters` | the endpoints |

#![recursion_limit = "256"]

mod call;
mod config;
mod connection;
mod context;
mod converters;
mod definition;
mod error;
mod media;
mod query;
mod resource;
mod routes;
mod schemas;
mod subjects;
#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::time::Duration;

use kontiki_broker::{Broker, Listener, Protocol};
use kontiki_gateway::accept::Acceptor;
use kontiki_gateway::http::Limits;
use tokio::sync::watch;

use self::connection::{Gateway, READ_TIMEOUT};

/// Accepts and serves connections until `stop` is true, then waits for the open ones to close.
/// `listener` is the name of the configured listener, or `None` for the default one.
pub async fn serve(
    broker: Broker,
    listener: Option<&str>,
    acceptor: Acceptor,
    stop: watch::Receiver<bool>,
) {
    let listener = Listener { protocol: Protocol::Registry, name: listener.map(Arc::from) };
    let limits = Limits {
        header_bytes_max: 32 << 10,
        header_timeout: Some(READ_TIMEOUT),
        idle_timeout: None,
        keep_alive_max: None,
        shutdown_timeout: Duration::from_secs(5),
        memory: Some(broker.memory()),
    };
    let gateway = Arc::new(Gateway { broker, listener });
    kontiki_gateway::http::serve(acceptor, gateway, limits, stop).await;
}
