//! Authenticates each call and serves it on a session for its principal.
//!
//! Credentials come from the call's `authorization` metadata (see `access.proto`) or from the
//! connection's client certificate. Only the health service needs no authentication.

use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::task::{Context, Poll};

use kontiki_broker::access::Entry;
use kontiki_broker::{Broker, Client, Error, Listener};
use kontiki_gateway::authorization::Authorization;
use kontiki_gateway::line::Line;
use tonic::body::Body;
use tonic::codegen::{BoxFuture, Service as Serve};
use tonic::server::NamedService;

use super::{Options, Service, error};

/// The future of an HTTP response.
type Answering = BoxFuture<http::Response<Body>, Infallible>;

/// Authenticates calls and creates their sessions. Each listener has one.
pub(super) struct Entrance {
    broker: Broker,
    listener: Listener,
    options: Arc<Options>,
    turn: Arc<AtomicUsize>,
    /// The session that all calls share if authentication is disabled.
    open: Option<Arc<Service>>,
}

impl Entrance {
    pub(super) fn new(broker: Broker, listener: Listener, options: &Options) -> Arc<Self> {
        let (options, turn) = (Arc::new(options.clone()), Arc::default());
        let closed = broker.door().is_closed();
        let mut entrance = Self { broker, listener, options, turn, open: None };
        if !closed {
            entrance.open = Some(entrance.service(Client::anonymous()));
        }
        Arc::new(entrance)
    }

    fn service(&self, client: Client) -> Arc<Service> {
        let session = self.broker.session(self.listener.clone(), client);
        let (options, turn) = (Arc::clone(&self.options), Arc::clone(&self.turn));
        Arc::new(Service { session, options, turn })
    }

    /// Charges the connection to the authenticated principal, and creates a session.
    fn admit(&self, line: &Line, entry: Entry) -> Result<Arc<Service>, Error> {
        line.belongs_to(&entry.client)?;
        Ok(self.service(entry.client))
    }

    /// Authenticates a call without blocking. Returns `None` if its credentials need verification.
    fn known(&self, request: &http::Request<Body>) -> Result<Option<Arc<Service>>, Error> {
        if let Some(open) = &self.open {
            return Ok(Some(Arc::clone(open)));
        }
        let line = line(request);
        let said = Authorization::of(request.headers())?;
        let from = line.from().map(|from| from.ip());
        let entry = self.broker.door().recall(said.credentials(&line), from);
        entry.map(|entry| self.admit(&line, entry)).transpose()
    }

    /// Verifies the credentials of a call and creates its session.
    async fn check(&self, line: &Line, said: &Authorization) -> Result<Arc<Service>, Error> {
        let from = line.from().map(|from| from.ip());
        let door = self.broker.door().via(self.listener.protocol.name());
        let entry = door.enter(said.credentials(line), from).await?;
        self.admit(line, entry)
    }
}

/// Returns the peer's address, certificate and quota; empty if the connection did not come from the
/// gateway's acceptor.
fn line(request: &http::Request<Body>) -> Line {
    request.extensions().get::<Line>().cloned().unwrap_or_default()
}

/// A gRPC service that authenticates every call first.
pub(super) struct Gate<S> {
    entrance: Arc<Entrance>,
    serve: Arc<dyn Fn(Arc<Service>) -> S + Send + Sync>,
}

impl<S> Gate<S> {
    /// `serve` builds the inner service. It runs once per call, which is cheap.
    pub(super) fn new(
        entrance: &Arc<Entrance>,
        serve: impl Fn(Arc<Service>) -> S + Send + Sync + 'static,
    ) -> Self {
        Self { entrance: Arc::clone(entrance), serve: Arc::new(serve) }
    }
}

impl<S> Clone for Gate<S> {
    fn clone(&self) -> Self {
        Self { entrance: Arc::clone(&self.entrance), serve: Arc::clone(&self.serve) }
    }
}

impl<S: NamedService> NamedService for Gate<S> {
    const NAME: &'static str = S::NAME;
}

impl<S> Serve<http::Request<Body>> for Gate<S>
where
    S: Serve<
            http::Request<Body>,
            Response = http::Response<Body>,
            Error = Infallible,
            Future = Answering,
        > + Send
        + 'static,
{
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = Answering;

    fn poll_ready(&mut self, _context: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<Body>) -> Answering {
        match self.entrance.known(&request) {
            Ok(Some(service)) => (self.serve)(service).call(request),
            Ok(None) => {
                let (entrance, serve) = (Arc::clone(&self.entrance), Arc::clone(&self.serve));
                Box::pin(async move {
                    let line = line(&request);
                    let checked = match Authorization::of(request.headers()) {
                        Ok(said) => entrance.check(&line, &said).await,
                        Err(error) => Err(error),
                    };
                    match checked {
                        Ok(service) => serve(service).call(request).await,
                        Err(error) => Ok(error::plain_status(error).into_http()),
                    }
                })
            }
            Err(error) => Box::pin(async move { Ok(error::plain_status(error).into_http()) }),
        }
    }
}
