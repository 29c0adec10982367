//! The gRPC services of each kind of listener.

use std::convert::Infallible;
use std::sync::{Arc, LazyLock};
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use kontiki_broker::{Broker, Listener, Protocol};
use kontiki_gateway::definitions::DefinitionHandler;
use kontiki_gateway::peer_info::PeerInfo;
use kontiki_proto::v1::access_server::AccessServer;
use kontiki_proto::v1::backup_server::BackupServer;
use kontiki_proto::v1::cluster_server::ClusterServer;
use kontiki_proto::v1::definitions_server::DefinitionsServer;
use kontiki_proto::v1::events_server::EventsServer;
use kontiki_proto::v1::exchanges_server::ExchangesServer;
use kontiki_proto::v1::feeds_server::FeedsServer;
use kontiki_proto::v1::groups_server::GroupsServer;
use kontiki_proto::v1::inspection_server::InspectionServer;
use kontiki_proto::v1::log_server::LogServer;
use kontiki_proto::v1::lookups_server::LookupsServer;
use kontiki_proto::v1::mirrors_server::MirrorsServer;
use kontiki_proto::v1::pub_sub_server::PubSubServer;
use kontiki_proto::v1::queue_server::QueueServer;
use kontiki_proto::v1::requests_server::RequestsServer;
use kontiki_proto::v1::schemas_server::SchemasServer;
use kontiki_proto::v1::topics_server::TopicsServer;
use kontiki_proto::v1::tracking_server::TrackingServer;
use kontiki_proto::v1::transactions_server::TransactionsServer;
use tonic::body::Body;
use tonic::codec::CompressionEncoding;
use tonic::codegen::{Service, StdError};
use tonic::server::NamedService as _;
use tonic::service::Routes;

use crate::authentication::{AuthenticatedService, CallAuthenticator};
use crate::metering::{DecodeCosts, Metered};
use crate::{Options, health, reflection};

/// Shared by all listeners, because it takes milliseconds to compute.
static DECODE_COSTS: LazyLock<Arc<DecodeCosts>> = LazyLock::new(|| Arc::new(DecodeCosts::new()));

/// State that all gRPC services of one listener share.
struct Layers {
    broker: Broker,
    authenticator: Arc<CallAuthenticator>,
    costs: Arc<DecodeCosts>,
}

/// Wraps a gRPC service with authentication, memory accounting and a limit on the request size.
/// Returns it with its name.
macro_rules! service {
    ($layers:expr, $server:ident, $bytes_max:expr) => {{
        let bytes_max = $bytes_max;
        let serve = move |service| {
            // `Metered` decompresses requests. This lists gzip in the error for other encodings.
            let server = $server::from_arc(service).accept_compressed(CompressionEncoding::Gzip);
            server.max_decoding_message_size(bytes_max)
        };
        let authenticated = AuthenticatedService::new(&$layers.authenticator, serve);
        let name = $server::<crate::Service>::NAME;
        (name, Metered::new(authenticated, &$layers.broker.memory(), &$layers.costs, bytes_max))
    }};
}

/// Returns all client services: `kontiki.v1`, health and reflection. `listener` is the name of an
/// additional listener, or `None` for the node's default listener.
// Not inlined, so that tonic's generic servers are compiled once instead of in each calling crate.
pub fn routes(
    broker: Broker,
    options: &Options,
    listener: Option<&str>,
    definitions: &'static dyn DefinitionHandler,
) -> Routes {
    let listener = Listener { protocol: Protocol::Grpc, name: listener.map(Arc::from) };
    let authenticator = CallAuthenticator::new(broker.clone(), listener, options, definitions);
    let layers = Layers { broker, authenticator, costs: Arc::clone(&DECODE_COSTS) };
    let (bytes_max, admin_bytes_max) = (options.message_bytes_max, options.admin_message_bytes_max);
    let services = [
        service!(layers, LogServer, bytes_max),
        service!(layers, LookupsServer, bytes_max),
        service!(layers, MirrorsServer, bytes_max),
        service!(layers, TrackingServer, admin_bytes_max),
        service!(layers, QueueServer, bytes_max),
        service!(layers, InspectionServer, admin_bytes_max),
        service!(layers, ExchangesServer, bytes_max),
        service!(layers, RequestsServer, bytes_max),
        service!(layers, TransactionsServer, bytes_max),
        service!(layers, EventsServer, bytes_max),
        service!(layers, PubSubServer, admin_bytes_max),
        service!(layers, FeedsServer, admin_bytes_max),
        service!(layers, TopicsServer, admin_bytes_max),
        service!(layers, GroupsServer, admin_bytes_max),
        service!(layers, ClusterServer, admin_bytes_max),
        service!(layers, AccessServer, admin_bytes_max),
        service!(layers, SchemasServer, bytes_max),
        service!(layers, DefinitionsServer, bytes_max),
        service!(layers, BackupServer, bytes_max),
    ];
    let names = services.iter().map(|(name, _)| *name).collect();
    let routes = services.into_iter().fold(Routes::default(), add_named);
    add_standard_services(routes, names, &layers, options).prepare()
}

/// Like [`Routes::add_service`], which takes the name from the type, and so compiles the router's
/// layers again for each service.
pub(super) fn add_named<S>(routes: Routes, (name, service): (&str, S)) -> Routes
where
    S: Service<http::Request<Body>, Response = http::Response<Body>, Error = Infallible>,
    S: Clone + Send + Sync + 'static,
    S::Future: Send,
{
    routes.into_axum_router().route_service(&format!("/{name}/{{*rest}}"), Route(service)).into()
}

/// Converts the router's request body to tonic's.
#[derive(Clone)]
struct Route<S>(S);

impl<S, B> Service<http::Request<B>> for Route<S>
where
    S: Service<http::Request<Body>>,
    B: http_body::Body<Data = Bytes, Error: Into<StdError>> + Send + 'static,
{
    type Response = S::Response;
    type Error = S::Error;
    type Future = S::Future;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.0.poll_ready(context)
    }

    fn call(&mut self, request: http::Request<B>) -> S::Future {
        self.0.call(request.map(Body::new))
    }
}

/// Adds the gRPC health and reflection services to the routes of the services `names`.
fn add_standard_services(
    routes: Routes,
    names: Vec<&'static str>,
    layers: &Layers,
    options: &Options,
) -> Routes {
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
        routes.add_service(health::service(names, ready, stopped, poll_interval)),
        &layers.authenticator,
    )
}

/// The services for other nodes.
pub fn peer_routes(broker: &Broker) -> Routes {
    let lookup = |extensions: &http::Extensions| extensions.get::<PeerInfo>()?.shared(Arc::default);
    Routes::new(broker.relay(broker.raft_service(), lookup))
        .add_service(broker.relay(broker.peer_service(), lookup))
}
