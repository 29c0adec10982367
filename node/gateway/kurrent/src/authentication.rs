//! Authenticates each call before its request is read, and gives it a session.

use std::convert::Infallible;
use std::sync::Arc;
use std::task::{Context, Poll};

use http::header::AUTHORIZATION;
use kontiki_broker::{Broker, Client, Error, Listener, Session};
use kontiki_gateway::authorization::Authorization;
use kontiki_gateway::peer_info::PeerInfo;
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::{BoxFuture, Service};
use tonic::server::NamedService;

use crate::error::status;

/// Returns the session of a call to an [`Authenticated`] service.
pub(crate) fn session<T>(request: &tonic::Request<T>) -> Result<Session, Status> {
    let session = request.extensions().get::<Session>().cloned();
    session.ok_or_else(|| Status::internal("the call has no session"))
}

/// Creates the sessions of one listener.
pub(crate) struct Authenticator {
    pub(crate) broker: Broker,
    pub(crate) listener: Listener,
}

impl Authenticator {
    /// Verifies a call's credentials. They are ignored if authentication is disabled, because
    /// clients often send KurrentDB's default login.
    pub(crate) async fn authenticate(
        &self,
        headers: &http::HeaderMap,
        peer: &PeerInfo,
    ) -> Result<Session, Error> {
        let authenticator = self.broker.authenticator();
        let session = |client| {
            let session = self.broker.session(self.listener.clone(), client);
            session.with_address(peer.remote_address()).with_dialed(None, peer.local_address())
        };
        if !authenticator.is_enabled() {
            return Ok(session(Client::anonymous()));
        }
        let authorization = Authorization::from_headers(headers)?;
        let remote = peer.remote_address().map(|remote| remote.ip());
        let cached = authenticator.authenticate_cached(authorization.credentials(peer), remote);
        let entry = if let Some(entry) = cached {
            entry
        } else {
            let verifier = authenticator.with_protocol(self.listener.protocol.name());
            verifier.authenticate(authorization.credentials(peer), remote).await?
        };
        peer.charge_to(&entry.client)?;
        let session = session(entry.client);
        session.await_rights().await;
        Ok(session)
    }
}

/// A gRPC service whose calls carry a [`session`]. Those of a public service also carry the address
/// that the client dialed.
#[derive(Clone)]
pub(crate) struct Authenticated<S> {
    pub(crate) authenticator: Arc<Authenticator>,
    pub(crate) service: S,
    /// Whether a call without credentials is served too. It then has no session.
    pub(crate) is_public: bool,
}

impl<S: NamedService> NamedService for Authenticated<S> {
    const NAME: &'static str = S::NAME;
}

impl<S> Service<http::Request<Body>> for Authenticated<S>
where
    S: Service<http::Request<Body>, Response = http::Response<Body>, Error = Infallible>,
    S: Clone + Send + 'static,
    S::Future: Send,
{
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<Self::Response, Infallible>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        let Self { authenticator, mut service, is_public } = self.clone();
        Box::pin(async move {
            let (mut parts, body) = request.into_parts();
            let peer = parts.extensions.get::<PeerInfo>().cloned().unwrap_or_default();
            peer.set_user_agent(&parts.headers);
            let is_anonymous = !parts.headers.contains_key(AUTHORIZATION)
                && peer.certificate().is_none()
                && authenticator.broker.authenticator().is_enabled();
            if !(is_public && is_anonymous) {
                let authenticated = authenticator.authenticate(&parts.headers, &peer).await;
                match authenticated {
                    Ok(session) => parts.extensions.insert(session),
                    Err(error) => return Ok(status(error).into_http()),
                };
            }
            if let Some(dialed) = parts.uri.authority().filter(|_| is_public) {
                parts.extensions.insert(dialed.clone());
            }
            service.call(http::Request::from_parts(parts, body)).await
        })
    }
}
