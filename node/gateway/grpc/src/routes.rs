//! The gRPC services of each kind of listener.

use std::sync::Arc;
use std::time::Duration;

use kontiki_broker::{Broker, Listener, Protocol};
use kontiki_proto::latest::access_server::AccessServer;
use kontiki_proto::latest::backup_server::BackupServer;
use kontiki_proto::latest::cluster_server::ClusterServer;
use kontiki_proto::latest::definitions_server::DefinitionsServer;
use kontiki_proto::latest::events_server::EventsServer;
use kontiki_proto::latest::exchanges_server::ExchangesServer;
use kontiki_proto::latest::feeds_server::FeedsServer;
use kontiki_proto::latest::groups_server::GroupsServer;
use kontiki_proto::latest::inspection_server::InspectionServer;
use kontiki_proto::latest::log_server::LogServer;
use kontiki_proto::latest::lookups_server::LookupsServer;
use kontiki_proto::latest::mirrors_server::MirrorsServer;
use kontiki_proto::latest::pub_sub_server::PubSubServer;
use kontiki_proto::latest::queue_server::QueueServer;
use kontiki_proto::latest::requests_server::RequestsServer;
use kontiki_proto::latest::schemas_server::SchemasServer;
use kontiki_proto::latest::topics_server::TopicsServer;
use kontiki_proto::latest::tracking_server::TrackingServer;
use kontiki_proto::latest::transactions_server::TransactionsServer;
use tonic::service::Routes;

use crate::authentication::{AuthenticatedService, CallAuthenticator};
use crate::metering::{DecodeCosts, Metered};
use crate::{Options, health, reflection};

/// State that all gRPC services of one listener share.
struct Layers {
    broker: Broker,
    authenticator: Arc<CallAuthenticator>,
    costs: Arc<DecodeCosts>,
}

/// Wraps a gRPC service with authentication, memory accounting and a limit on the request size.
macro_rules! service {
    ($layers:expr, $server:ident, $bytes_max:expr) => {{
        let bytes_max = $bytes_max;
        let serve = move |service| $server::from_arc(service).max_decoding_message_size(bytes_max);
        let authenticated = AuthenticatedService::new(&$layers.authenticator, serve);
        Metered::new(authenticated, &$layers.broker.memory(), &$layers.costs, bytes_max)
    }};
}

/// Returns all client services: `kontiki.v1`, health and reflection. `listener` is the name of an
/// additional listener, or `None` for the node's default listener.
// Not inlined, so that tonic's generic servers are compiled once instead of in each calling crate.
#[must_use]
pub fn routes(broker: Broker, options: &Options, listener: Option<&str>) -> Routes {
    let listener = Listener { protocol: Protocol::Grpc, name: listener.map(Arc::from) };
    let authenticator = CallAuthenticator::new(broker.clone(), listener, options);
    let layers = Layers { broker, authenticator, costs: Arc::new(DecodeCosts::new()) };
    let admin_bytes_max = options.admin_message_bytes_max;
    let routes = data_routes(&layers, options)
        .add_service(service!(layers, TopicsServer, admin_bytes_max))
        .add_service(service!(layers, GroupsServer, admin_bytes_max))
        .add_service(service!(layers, ClusterServer, admin_bytes_max))
        .add_service(service!(layers, AccessServer, admin_bytes_max))
        .add_service(service!(layers, SchemasServer, options.message_bytes_max))
        .add_service(service!(layers, DefinitionsServer, options.message_bytes_max))
        .add_service(service!(layers, BackupServer, options.message_bytes_max));
    add_standard_services(routes, &layers, options).prepare()
}

/// Builds the routes of the gRPC services that carry records and messages.
fn data_routes(layers: &Layers, options: &Options) -> Routes {
    let bytes_max = options.message_bytes_max;
    Routes::new(service!(layers, LogServer, bytes_max))
        .add_service(service!(layers, LookupsServer, bytes_max))
        .add_service(service!(layers, MirrorsServer, bytes_max))
        .add_service(service!(layers, TrackingServer, options.admin_message_bytes_max))
        .add_service(service!(layers, QueueServer, bytes_max))
        .add_service(service!(layers, InspectionServer, options.admin_message_bytes_max))
        .add_service(service!(layers, ExchangesServer, bytes_max))
        .add_service(service!(layers, RequestsServer, bytes_max))
        .add_service(service!(layers, TransactionsServer, bytes_max))
        .add_service(service!(layers, EventsServer, bytes_max))
        .add_service(service!(layers, PubSubServer, options.admin_message_bytes_max))
        .add_service(service!(layers, FeedsServer, options.admin_message_bytes_max))
}

/// Adds the gRPC health and reflection services.
fn add_standard_services(routes: Routes, layers: &Layers, options: &Options) -> Routes {
    let ready = {
        let broker = layers.broker.clone();
        Arc::new(move || broker.is_ready().is_ok())
    };
    let stopped = {
        let broker = layers.broker.clone();
        Arc::new(move || {
            let broker = broker.clone();
            Box::pin(async move { broker.stopped().await }) as health::StopFuture
        })
    };
    let poll_interval = Duration::from_millis(options.health_watch_ms);
    reflection::add(
        routes.add_service(health::service(ready, stopped, poll_interval)),
        &layers.authenticator,
    )
}

/// The services for other nodes.
#[must_use]
pub fn peer_routes(broker: &Broker) -> Routes {
    Routes::new(broker.raft_service()).add_service(broker.peer_service())
}
