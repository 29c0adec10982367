//! Authenticates each call and serves it on a session for its principal.
//!
//! Credentials come from the call's `authorization` metadata (see `access.proto`) or from the
//! connection's client certificate. Only the health service needs no authentication.

use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::task::{Context, Poll};

use http::uri::{Authority, Uri};
use kontiki_broker::access::AuthenticatedClient;
use kontiki_broker::{Broker, Client, Code, Error, Kind, Listener};
use kontiki_gateway::authorization::Authorization;
use kontiki_gateway::browser;
use kontiki_gateway::definitions::DefinitionHandler;
use kontiki_gateway::peer_info::PeerInfo;
use tonic::body::Body;
use tonic::codegen::{BoxFuture, Service as TowerService};

use super::{Options, Service, error};

/// The future of an HTTP response.
type ResponseFuture = BoxFuture<http::Response<Body>, Infallible>;

/// Authenticates calls and creates their sessions. Each listener has one.
pub(super) struct CallAuthenticator {
    broker: Broker,
    listener: Listener,
    options: Arc<Options>,
    fetch_count: Arc<AtomicUsize>,
    definitions: &'static dyn DefinitionHandler,
    /// The client of all calls if authentication is disabled. Each connection then has one session.
    anonymous: Option<Client>,
}

impl CallAuthenticator {
    pub(super) fn new(
        broker: Broker,
        listener: Listener,
        options: &Options,
        definitions: &'static dyn DefinitionHandler,
    ) -> Arc<Self> {
        let (options, fetch_count) = (Arc::new(options.clone()), Arc::default());
        let anonymous = (!broker.authenticator().is_enabled()).then(Client::anonymous);
        Arc::new(Self { broker, listener, options, fetch_count, definitions, anonymous })
    }

    fn service(&self, client: Client, peer_info: &PeerInfo, uri: &Uri) -> Arc<Service> {
        let session = self.broker.session(self.listener.clone(), client);
        let authority = uri.authority().filter(|it| it.port().is_some()).map(Authority::as_str);
        let session = session.with_address(peer_info.remote_address());
        let session = session.with_dialed(authority, peer_info.local_address());
        let (options, fetch_count) = (Arc::clone(&self.options), Arc::clone(&self.fetch_count));
        Arc::new(Service { session, options, fetch_count, definitions: Some(self.definitions) })
    }

    /// Counts the connection toward the authenticated user's quota, and creates a session.
    fn admit(
        &self,
        peer_info: &PeerInfo,
        uri: &Uri,
        entry: AuthenticatedClient,
    ) -> Result<Arc<Service>, Error> {
        peer_info.charge_to(&entry.client)?;
        Ok(self.service(entry.client, peer_info, uri))
    }

    /// Authenticates a call if that needs no slow check, for example from cached credentials.
    /// Otherwise returns `None`.
    fn authenticate_cached(
        &self,
        request: &http::Request<Body>,
    ) -> Result<Option<Arc<Service>>, Error> {
        // With TLS, browsers speak HTTP/2, and tonic accepts any content type.
        if browser::is_from_page(request.headers()) {
            return Err(Error::new(Kind::Denied, Code::NOT_PERMITTED, browser::REFUSAL));
        }
        let peer_info = peer_info(request);
        if let Some(anonymous) = &self.anonymous {
            let create = || self.service(anonymous.clone(), &peer_info, request.uri());
            return Ok(Some(peer_info.shared(create).unwrap_or_else(create)));
        }
        let authorization = Authorization::from_headers(request.headers())?;
        let remote = peer_info.remote_address().map(|remote| remote.ip());
        let entry = self
            .broker
            .authenticator()
            .authenticate_cached(authorization.credentials(&peer_info), remote);
        entry.map(|entry| self.admit(&peer_info, request.uri(), entry)).transpose()
    }

    /// Verifies the credentials of a call and creates its session.
    async fn authenticate(
        &self,
        peer_info: &PeerInfo,
        uri: &Uri,
        authorization: &Authorization,
    ) -> Result<Arc<Service>, Error> {
        let remote = peer_info.remote_address().map(|remote| remote.ip());
        let verifier = self.broker.authenticator().with_protocol(self.listener.protocol.name());
        let entry = verifier.authenticate(authorization.credentials(peer_info), remote).await?;
        self.admit(peer_info, uri, entry)
    }
}

/// Returns the client's address, certificate and quota, as recorded for its connection. Empty if
/// none were recorded.
fn peer_info(request: &http::Request<Body>) -> PeerInfo {
    request.extensions().get::<PeerInfo>().cloned().unwrap_or_default()
}

/// Serves an authenticated call.
type Serve = dyn Fn(Arc<Service>, http::Request<Body>) -> ResponseFuture + Send + Sync;

/// A gRPC service that authenticates every call first. All services have this one type, so that
/// the layers around it are compiled once.
#[derive(Clone)]
pub(super) struct AuthenticatedService {
    authenticator: Arc<CallAuthenticator>,
    serve: Arc<Serve>,
}

impl AuthenticatedService {
    /// Creates the wrapper. For each authenticated call, `build` returns the gRPC service that
    /// handles it.
    pub(super) fn new<S: TowerService<http::Request<Body>, Future = ResponseFuture>>(
        authenticator: &Arc<CallAuthenticator>,
        build: impl Fn(Arc<Service>) -> S + Send + Sync + 'static,
    ) -> Self {
        let serve = Arc::new(move |service, request| build(service).call(request));
        Self { authenticator: Arc::clone(authenticator), serve }
    }
}

impl TowerService<http::Request<Body>> for AuthenticatedService {
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = ResponseFuture;

    fn poll_ready(&mut self, _context: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<Body>) -> ResponseFuture {
        if let Some(peer_info) = request.extensions().get::<PeerInfo>() {
            peer_info.set_user_agent(request.headers());
        }
        match self.authenticator.authenticate_cached(&request) {
            Ok(Some(service)) => (self.serve)(service, request),
            Ok(None) => {
                let (authenticator, serve) =
                    (Arc::clone(&self.authenticator), Arc::clone(&self.serve));
                Box::pin(async move {
                    let peer_info = peer_info(&request);
                    let authenticated = match Authorization::from_headers(request.headers()) {
                        Ok(authorization) => {
                            let uri = request.uri();
                            authenticator.authenticate(&peer_info, uri, &authorization).await
                        }
                        Err(error) => Err(error),
                    };
                    match authenticated {
                        Ok(service) => serve(service, request).await,
                        Err(error) => Ok(error::plain_status(error).into_http()),
                    }
                })
            }
            Err(error) => Box::pin(async move { Ok(error::plain_status(error).into_http()) }),
        }
    }
}
