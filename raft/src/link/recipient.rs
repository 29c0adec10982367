//! Calls between nodes name their intended recipient, and any other node rejects them.
//!
//! An address can temporarily lead to the wrong node or cluster (stale DNS, reused IP addresses). A
//! gRPC channel would stay connected to that node, so the caller drops its channel after such a
//! rejection.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll};

use kontiki_storage::id::NodeId;
use tonic::body::Body;
use tonic::codegen::http::{self, HeaderValue};
use tonic::codegen::{BoxFuture, Service};
use tonic::metadata::{MetadataMap, MetadataValue};
use tonic::service::Interceptor;
use tonic::transport::Channel;
use tonic::{Request, Status};

use super::Links;

pub(super) const TO_NODE: &str = "kontiki-to-node";
pub(super) const TO_CLUSTER: &str = "kontiki-to-cluster";
/// The request header that asks another node to [relay](super::relay) a call to its recipient.
pub(super) const RELAY: &str = "kontiki-relay";
/// The response header that marks a call as rejected because it reached the wrong node.
const MISDIRECTED: &str = "kontiki-misdirected";

/// Whether a call reached the wrong node, which did not execute it.
pub fn is_misdirected(status: &Status) -> bool {
    status.metadata().contains_key(MISDIRECTED)
}

/// A channel for calls to one node of this cluster. Get a new one after an error.
#[derive(Clone)]
pub struct PeerChannel {
    channel: Channel,
    links: Arc<Links>,
    address: Arc<str>,
    node: HeaderValue,
    cluster: Option<HeaderValue>,
    pub(super) is_relayed: bool,
    is_misdirected: Option<Arc<AtomicBool>>,
}

impl PeerChannel {
    pub(super) fn new(links: &Arc<Links>, node: NodeId, address: &str, channel: Channel) -> Self {
        Self {
            channel,
            links: Arc::clone(links),
            address: address.into(),
            node: HeaderValue::from(node.0),
            cluster: HeaderValue::try_from(links.cluster()).ok().filter(|id| !id.is_empty()),
            is_relayed: links
                .get(node)
                .is_some_and(|link| link.relay_address.borrow().as_deref() == Some(address)),
            is_misdirected: None,
        }
    }

    /// Makes the channel set the flag `is_misdirected` when a call reaches the wrong node. Use it
    /// for channels outside the connection cache, which cannot simply be evicted.
    #[must_use]
    pub fn reporting_to(self, is_misdirected: Arc<AtomicBool>) -> Self {
        Self { is_misdirected: Some(is_misdirected), ..self }
    }
}

impl Service<http::Request<Body>> for PeerChannel {
    type Response = http::Response<Body>;
    type Error = tonic::transport::Error;
    type Future = BoxFuture<Self::Response, Self::Error>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Self::Error>> {
        self.channel.poll_ready(context)
    }

    fn call(&mut self, mut request: http::Request<Body>) -> Self::Future {
        request.headers_mut().insert(TO_NODE, self.node.clone());
        if let Some(cluster) = &self.cluster {
            request.headers_mut().insert(TO_CLUSTER, cluster.clone());
        }
        if self.is_relayed {
            request.headers_mut().insert(RELAY, HeaderValue::from_static("1"));
        }
        let response = self.channel.call(request);
        let (links, address) = (Arc::clone(&self.links), Arc::clone(&self.address));
        let is_misdirected = self.is_misdirected.clone();
        Box::pin(async move {
            let response = response.await?;
            if response.headers().contains_key(MISDIRECTED) {
                match is_misdirected {
                    Some(flag) => flag.store(true, Ordering::Relaxed),
                    None => links.redial(&address),
                }
            }
            Ok(response)
        })
    }
}

/// Rejects calls that name another node or cluster as their recipient.
#[derive(Clone)]
pub struct RecipientCheck {
    pub(super) node: NodeId,
    pub(super) links: Arc<Links>,
}

impl RecipientCheck {
    pub(super) fn check(&self, metadata: &MetadataMap) -> Result<(), Status> {
        let header = |name: &'static str| metadata.get(name).and_then(|value| value.to_str().ok());
        let Some(to_node) = header(TO_NODE) else { return Ok(()) };
        let (node, cluster) = (self.node, self.links.cluster());
        let to_cluster = header(TO_CLUSTER).unwrap_or(&cluster);
        // Skip the cluster id check until this node has joined a cluster: it has no data to serve
        // before then.
        let is_own_cluster = cluster.is_empty() || to_cluster == cluster;
        if is_own_cluster && to_node.parse::<u32>() == Ok(node.0) {
            return Ok(());
        }
        let mut status = Status::unavailable(format!(
            "the address of node {to_node} of cluster {to_cluster} leads to node {node} of \
             cluster {cluster}; check DNS and the advertised addresses"
        ));
        status.metadata_mut().insert(MISDIRECTED, MetadataValue::from_static("1"));
        Err(status)
    }
}

impl Interceptor for RecipientCheck {
    fn call(&mut self, request: Request<()>) -> Result<Request<()>, Status> {
        self.check(request.metadata())?;
        Ok(request)
    }
}
