//! Passes on the calls between two nodes whose own link is cut.
//!
//! The caller sends them to the relay's address, with their recipient and the header [`RELAY`]. A
//! node that cannot relay such a call rejects it as misdirected.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::future::poll_fn;
use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::Bytes;
use futures_util::future::{Either, MapOk, TryFutureExt as _};
use kontiki_lock::Mutex;
use kontiki_proto::node::raft_server;
use kontiki_storage::id::NodeId;
use tokio::time::Instant;
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::{self, BoxFuture, Service, StdError, http};
use tonic::server::NamedService;
use tonic::transport::Channel;

use super::Links;
use super::recipient::{RELAY, TO_CLUSTER, TO_NODE};
use crate::node::RaftNode;

/// The outgoing connections of one incoming connection, by address and whether they carry Raft's
/// calls. They are not shared, so that heartbeats, entries and clients' calls stay as separate as
/// they are without a relay.
#[derive(Default)]
pub struct RelayChannels(Mutex<BTreeMap<(String, bool), Channel>>);

/// Finds the [`RelayChannels`] of the connection on which a request has arrived.
pub type RelayLookup = fn(&http::Extensions) -> Option<Arc<RelayChannels>>;

/// Relays the calls that ask for it, and passes all others to this node's service.
#[derive(Clone)]
pub struct Relay<S> {
    service: S,
    links: Arc<Links>,
    lookup: RelayLookup,
}

impl RaftNode {
    /// Wraps a service of the peer listener, so that it also relays calls to other nodes.
    pub fn relay<S>(&self, service: S, lookup: RelayLookup) -> Relay<S> {
        Relay { service, links: Arc::clone(&self.0.links), lookup }
    }

    /// Asks the link to `node` to reconnect through `relay`. It returns to the direct route when
    /// that works again, or when the relay fails.
    pub fn request_relay(&self, node: NodeId, relay: NodeId) {
        if let Some(link) = self.0.links.get(node) {
            link.relay_requests.send_replace(relay);
        }
    }

    /// Returns when a link to or from `node` was last replaced. That node has probably abandoned
    /// its earlier calls, and could not cancel them.
    pub fn reconnected_at(&self, node: NodeId) -> Option<Instant> {
        let link = self.0.links.get(node)?;
        let lost_at = *link.lost_at();
        lost_at.max(link.contact().peer_relayed_at)
    }

    /// Resolves when the link to `node` next connects through a relay. Earlier calls to that node
    /// will then get no response.
    pub async fn relayed(&self, node: NodeId) {
        let mut address = self.0.links.get(node).map(|link| link.relay_address.subscribe());
        while let Some(address) = &mut address
            && address.changed().await.is_ok()
        {
            if address.borrow().is_some() {
                return;
            }
        }
        std::future::pending().await
    }
}

impl<S: NamedService> Relay<S> {
    /// Returns the channel to a call's recipient, if the call is to be relayed and this node has a
    /// direct link to that member. No call thus passes two relays.
    fn channel(&self, request: &http::Request<Body>) -> Option<Channel> {
        let header = |name: &str| request.headers().get(name)?.to_str().ok();
        header(RELAY)?;
        header(TO_CLUSTER).filter(|id| *id == self.links.cluster())?;
        let address = self.links.get(NodeId(header(TO_NODE)?.parse().ok()?))?.direct_address()?;
        let channels = (self.lookup)(request.extensions())?;
        let mut channels = channels.0.lock();
        let dial = |(address, is_raft): &(String, bool)| {
            let dialer = self.links.dialer();
            // Snapshots and entries need the longer timeouts.
            if *is_raft {
                dialer.dial_for_snapshot(address)
            } else {
                dialer.dial_dedicated(address)
            }
        };
        let is_raft = S::NAME == raft_server::SERVICE_NAME;
        Some(channels.entry((address, is_raft)).or_insert_with_key(dial).clone())
    }
}

async fn forward(
    mut channel: Channel,
    mut request: http::Request<Body>,
) -> Result<http::Response<Body>, Infallible> {
    request.headers_mut().remove(RELAY);
    request.extensions_mut().clear();
    let response = async {
        poll_fn(|context| channel.poll_ready(context)).await?;
        channel.call(request).await
    };
    let failure = |error| Status::unavailable(format!("relayed call failed: {error}")).into_http();
    Ok(response.await.unwrap_or_else(failure))
}

impl<S, B> Service<http::Request<Body>> for Relay<S>
where
    S: Service<http::Request<Body>, Response = http::Response<B>, Error = Infallible>,
    S: NamedService,
    B: codegen::Body<Data = Bytes, Error: Into<StdError>> + Send + 'static,
{
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = Either<
        MapOk<S::Future, fn(S::Response) -> Self::Response>,
        BoxFuture<Self::Response, Infallible>,
    >;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        self.service.poll_ready(context)
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        match self.channel(&request) {
            None => Either::Left(self.service.call(request).map_ok(|it| it.map(Body::new))),
            Some(channel) => Either::Right(Box::pin(forward(channel, request))),
        }
    }
}

impl<S: NamedService> NamedService for Relay<S> {
    const NAME: &'static str = S::NAME;
}
