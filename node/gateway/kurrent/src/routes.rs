//! The services of a KurrentDB listener.

use std::convert::Infallible;
use std::future::{Ready, ready};
use std::sync::Arc;
use std::task::{Context, Poll};

use kontiki_broker::events::store_name;
use kontiki_broker::{Broker, Listener, Protocol};
use kontiki_grpc::{DecodeCosts, Metered};
use tonic::body::Body;
use tonic::codegen::Service;
use tonic::server::NamedService;
use tonic::service::Routes;

use crate::authentication::{Authenticated, Authenticator};
use crate::error::unsupported;
use crate::gateway::Gateway;
use crate::http_api::{Dispatcher, HttpApi};
use crate::options::Options;
use crate::projection::service::{self as projections, EnableOnly};
use crate::wire::features::server_features_server::ServerFeaturesServer;
use crate::wire::gossip::gossip_server::GossipServer;
use crate::wire::persistent::persistent_subscriptions_server::PersistentSubscriptionsServer;
use crate::wire::projections::projections_server::ProjectionsServer;
use crate::wire::records::streams_service_server::StreamsServiceServer;
use crate::wire::streams::streams_server::StreamsServer;
use crate::{discovery, persistent, records, streams, wire};

/// The methods that store events. They are the first to wait when memory is low.
const WRITE_METHODS: [&str; 4] = [
    "/event_store.client.streams.Streams/Append",
    "/event_store.client.streams.Streams/BatchAppend",
    "/kurrentdb.protocol.v2.streams.StreamsService/AppendSession",
    "/kurrentdb.protocol.v2.streams.StreamsService/AppendRecords",
];

/// Maximum size of a request that needs no credentials. Valid ones are empty.
const PUBLIC_BYTES_MAX: usize = 1 << 10;

/// The services that are refused: name, description and alternative.
const REFUSED: [(&str, &str, &str); 3] = [
    ("event_store.client.users.Users", "KurrentDB's user calls", "use `kontiki user`"),
    ("event_store.client.operations.Operations", "operations calls", "use `kontiki cluster`"),
    ("event_store.client.monitoring.Monitoring", "monitoring calls", "read /metrics"),
];

/// Returns the services of a listener. `limits` are those of the native gRPC listener. `listener`
/// is the name of an additional listener, or `None` for the node's default one.
pub fn routes(
    broker: Broker,
    options: &Options,
    limits: &kontiki_grpc::Options,
    listener: Option<&str>,
) -> Routes {
    let listener = Listener { protocol: Protocol::Kurrent, name: listener.map(Arc::from) };
    let authenticator = Arc::new(Authenticator { broker: broker.clone(), listener });
    let (memory, costs) = (broker.memory(), Arc::new(DecodeCosts::for_api(wire::DESCRIPTORS)));
    let store = store_name(&options.store).to_owned();
    let gateway = Arc::new(Gateway { broker, store, limits: limits.clone() });
    macro_rules! service {
        ($server:ident, $module:ident, $bytes_max:expr, is_public: $is_public:literal) => {{
            let service = $server::new($module::Service::new(Arc::clone(&gateway)));
            let service = Authenticated {
                authenticator: Arc::clone(&authenticator),
                service: service.max_decoding_message_size($bytes_max),
                is_public: $is_public,
            };
            Metered::new(service, &memory, &costs, $bytes_max).with_write_methods(&WRITE_METHODS)
        }};
    }
    let (data, admin) = (limits.message_bytes_max, limits.admin_message_bytes_max);
    let grpc = Routes::new(service!(StreamsServer, streams, data, is_public: false))
        .add_service(service!(StreamsServiceServer, records, data, is_public: false))
        .add_service(service!(PersistentSubscriptionsServer, persistent, admin, is_public: false))
        .add_service(service!(GossipServer, discovery, PUBLIC_BYTES_MAX, is_public: true))
        .add_service(service!(ServerFeaturesServer, discovery, PUBLIC_BYTES_MAX, is_public: true))
        .add_service(EnableOnly(service!(ProjectionsServer, projections, admin, is_public: false)))
        .add_service(Refused::<0>)
        .add_service(Refused::<1>)
        .add_service(Refused::<2>)
        .prepare();
    let dispatcher = Dispatcher { grpc, http: Arc::new(HttpApi { authenticator, gateway }) };
    Routes::from(Routes::default().into_axum_router().fallback_service(dispatcher)).prepare()
}

/// Refuses every call of the service at this index of [`REFUSED`].
#[derive(Clone)]
struct Refused<const INDEX: usize>;

impl<const INDEX: usize> NamedService for Refused<INDEX> {
    const NAME: &'static str = REFUSED[INDEX].0;
}

impl<const INDEX: usize> Service<http::Request<Body>> for Refused<INDEX> {
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = Ready<Result<Self::Response, Infallible>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, _: http::Request<Body>) -> Self::Future {
        let (_, feature, alternative) = REFUSED[INDEX];
        ready(Ok(unsupported(feature, alternative).into_http()))
    }
}
