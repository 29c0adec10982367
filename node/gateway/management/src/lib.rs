//! The HTTP API that RabbitMQ's tools use: <https://www.rabbitmq.com/docs/http-api-reference>.
//!
//! Declarations follow the same rules as over AMQP: see [`kontiki_amqp::topology`].
//!
//! | module | contents |
//! |---|---|
//! | `connection`, `multipart`, `routes` | HTTP handling and authentication; uploads; routing |
//! | `call`, `fields`, `response` | request context, body fields, responses |
//! | `listing`, `output` | pages of lists; sending them in chunks |
//! | `cluster`, `nodes`, `features`, `health`, `ports` | overview, nodes, flags, health checks |
//! | `hosts`, `users`, `parameters` | virtual hosts, users, permissions, policies, limits |
//! | `queues`, `exchanges`, `bindings` | topology endpoints |
//! | `user_limits` | user limits and topic permissions |
//! | `replicas` | the nodes that store each queue |
//! | `statistics` | message counts and rates |
//! | `messages`, `properties` | publishing and getting messages |
//! | `clients` | connections, channels and consumers of all nodes |
//! | `export`, `import` | definitions |
//! | [`options`] | settings and limits |

#![recursion_limit = "256"]

mod bindings;
mod call;
mod clients;
mod cluster;
mod connection;
mod exchanges;
mod export;
mod features;
mod fields;
mod health;
mod hosts;
mod import;
mod listing;
mod messages;
mod multipart;
mod nodes;
pub mod options;
mod output;
mod parameters;
mod permissions;
mod ports;
mod properties;
mod queues;
mod replicas;
mod response;
mod routes;
mod statistics;
#[cfg(test)]
mod tests;
mod user_limits;
mod users;

use std::sync::Arc;
use std::time::Duration;

use kontiki_amqp::Registry;
use kontiki_amqp::topology::Hosts;
use kontiki_broker::{Broker, Listener, Protocol};
use kontiki_gateway::accept::Acceptor;
use kontiki_gateway::http::Limits;
use tokio::sync::{Semaphore, watch};

pub use self::options::Options;
pub use self::ports::Port;

/// State shared by all connections of a listener.
struct Gateway {
    broker: Broker,
    hosts: Hosts,
    listener: Listener,
    options: Options,
    ports: Arc<[Port]>,
    request_permits: Semaphore,
}

/// Accepts and serves connections until `stop` is true, then waits for the open ones to close.
/// `listener` is the name of the configured listener, or `None` for the default one.
pub async fn serve(
    broker: Broker,
    options: &Options,
    listener: Option<&str>,
    acceptor: Acceptor,
    registry: Registry,
    ports: Arc<[Port]>,
    stop: watch::Receiver<bool>,
) {
    let hosts = registry.hosts.clone();
    clients::register_handler(&broker, registry);
    let listener = Listener { protocol: Protocol::Amqp, name: listener.map(Arc::from) };
    let request_permits = Semaphore::new(options.requests_max);
    let gateway = Arc::new(Gateway {
        broker,
        hosts,
        listener,
        options: options.clone(),
        ports,
        request_permits,
    });
    let limits = Limits {
        header_bytes_max: 32 << 10,
        header_timeout: Some(Duration::from_millis(options.read_timeout_ms)),
        idle_timeout: None,
        keep_alive_max: None,
        shutdown_timeout: Duration::from_secs(5),
        memory: None,
    };
    kontiki_gateway::http::serve(acceptor, gateway, limits, stop).await;
}
