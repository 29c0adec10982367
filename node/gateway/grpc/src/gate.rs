//! Lets calls in: finds out who makes them, and has them served on a session of theirs.
//!
//! Who calls is said in the metadata of each call (`authorization`, see `access.proto`), or by the
//! certificate of the connection. Health is the only service that isn't behind it.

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

/// What an answer comes as.
type Answering = BoxFuture<http::Response<Body>, Infallible>;

/// One for each listener.
pub(super) struct Entrance {
    broker: Broker,
    listener: Listener,
    options: Arc<Options>,
    turn: Arc<AtomicUsize>,
    /// Where nobody has to say who they are, all calls have one session.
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

    /// Somebody has proved who they are.
    fn admit(&self, line: &Line, entry: Entry) -> Result<Arc<Service>, Error> {
        line.belongs_to(&entry.client)?;
        Ok(self.service(entry.client))
    }

    /// Whoever makes a call, where they need no further checking.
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

    /// The same for one who does.
    async fn check(&self, line: &Line, said: &Authorization) -> Result<Arc<Service>, Error> {
        let from = line.from().map(|from| from.ip());
        let door = self.broker.door().via(self.listener.protocol.name());
        let entry = door.enter(said.credentials(line), from).await?;
        self.admit(line, entry)
    }
}

/// Connections of other servers than ours say nothing about themselves.
fn line(request: &http::Request<Body>) -> Line {
    request.extensions().get::<Line>().cloned().unwrap_or_default()
}

/// A service behind it.
pub(super) struct Gate<S> {
    entrance: Arc<Entrance>,
    serve: Arc<dyn Fn(Arc<Service>) -> S + Send + Sync>,
}

impl<S> Gate<S> {
    /// Each call gets a service of its own, which costs next to nothing.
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
