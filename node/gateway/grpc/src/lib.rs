//! The gateway for gRPC: `kontiki.v1`, with health and reflection.
//!
//! | module | what it holds |
//! |---|---|
//! | `log` | records, a file for each verb |
//! | `queue` | messages of queues, and queues |
//! | `exchange` | exchanges, bindings, and what is published |
//! | `pubsub` | subscriptions to topics |
//! | `groups` | consumer groups |
//! | `requests` | messages that are answered |
//! | `topics`, `cluster`, `access`, `backup` | what administrators ask for |
//! | `gate` | who calls |
//! | `fields`, `deadline` | what all verbs check: fields, and how long a caller waits |
//! | `size` | how large answers may be |
//! | `held` | what calls hold in memory, counted against the node's budget |
//! | `error` | from the broker's kinds to status codes, once |
//! | `health`, `reflection` | the standard services |
//! | [`options`] | every limit |
//!
//! A request that can't be understood is refused as a whole, with the name of the field. What
//! concerns one partition (it doesn't exist, it has no leader) is said in its place in the answer.

mod access;
mod backup;
mod cluster;
mod deadline;
mod error;
mod exchange;
mod fields;
mod filters;
mod gate;
mod groups;
mod health;
mod held;
mod log;
pub mod options;
mod pubsub;
mod queue;
mod reflection;
mod requests;
mod size;
mod topics;

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use kontiki_broker::{Broker, Error, Listener, Protocol, Session};
use kontiki_proto::v1;
use kontiki_proto::v1::access_server::AccessServer;
use kontiki_proto::v1::backup_server::BackupServer;
use kontiki_proto::v1::cluster_server::ClusterServer;
use kontiki_proto::v1::exchanges_server::ExchangesServer;
use kontiki_proto::v1::groups_server::GroupsServer;
use kontiki_proto::v1::log_server::LogServer;
use kontiki_proto::v1::pub_sub_server::PubSubServer;
use kontiki_proto::v1::queue_server::QueueServer;
use kontiki_proto::v1::requests_server::RequestsServer;
use kontiki_proto::v1::topics_server::TopicsServer;
use tonic::Status;
use tonic::service::Routes;
use tonic::transport::Server;

use self::gate::{Entrance, Gate};
use self::held::{Costs, Metered};
pub use self::options::Options;

/// What the answers of all verbs need. Cheap to clone.
#[derive(Clone)]
struct Service {
    session: Session,
    options: Arc<Options>,
    /// Counts fetches, so that their answers don't all begin with the same partition.
    turn: Arc<AtomicUsize>,
}

impl Service {
    fn turn(&self) -> usize {
        self.turn.fetch_add(1, Ordering::Relaxed)
    }

    /// A failure, inside an answer.
    fn error(&self, error: Error) -> v1::Error {
        error::wire(error, |node| self.session.client_address(node))
    }

    /// A failure of the whole call.
    fn status(&self, error: Error) -> Status {
        error::status(error, |node| self.session.client_address(node))
    }
}

/// Sets what connections of clients may do.
#[must_use]
pub fn configure(server: Server, options: &Options) -> Server {
    server
        .max_concurrent_streams(options.streams_max)
        .http2_keepalive_interval(Some(Duration::from_millis(options.keepalive_interval_ms)))
        .http2_keepalive_timeout(Some(Duration::from_millis(options.keepalive_timeout_ms)))
        .initial_stream_window_size(options.stream_window_bytes)
        .initial_connection_window_size(options.connection_window_bytes)
        .http2_max_header_list_size(options.header_bytes_max)
        .tcp_nodelay(true)
}

/// All services: `kontiki.v1`, health, reflection; for clients of a listener with a name, or of the
/// node's own.
#[must_use]
pub fn routes(broker: Broker, options: &Options, listener: Option<&str>) -> Routes {
    let ready = {
        let broker = broker.clone();
        Arc::new(move || broker.is_ready().is_ok())
    };
    let stopped = {
        let broker = broker.clone();
        Arc::new(move || {
            let broker = broker.clone();
            Box::pin(async move { broker.stopped().await }) as health::Stopped
        })
    };
    let watched = Duration::from_millis(options.health_watch_ms);
    let (memory, costs) = (broker.memory(), Arc::new(Costs::new()));
    let listener = Listener { protocol: Protocol::Grpc, name: listener.map(Arc::from) };
    let gate = Entrance::new(broker, listener, options);
    let (most, admin_most) = (options.message_bytes_max, options.admin_message_bytes_max);
    /// A service behind the gate, with requests up to a size.
    macro_rules! behind {
        ($server:ident, $most:expr) => {{
            let most = $most;
            let serve = move |service| $server::from_arc(service).max_decoding_message_size(most);
            Metered::new(Gate::new(&gate, serve), &memory, &costs, most)
        }};
    }
    let routes = Routes::new(behind!(LogServer, most))
        .add_service(behind!(QueueServer, most))
        .add_service(behind!(ExchangesServer, most))
        .add_service(behind!(RequestsServer, most))
        .add_service(behind!(TopicsServer, admin_most))
        .add_service(behind!(PubSubServer, admin_most))
        .add_service(behind!(GroupsServer, admin_most))
        .add_service(behind!(ClusterServer, admin_most))
        .add_service(behind!(AccessServer, admin_most))
        .add_service(behind!(BackupServer, most))
        .add_service(health::service(ready, stopped, watched));
    reflection::add(routes, &gate).prepare()
}
