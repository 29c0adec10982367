//! Single-attempt requests to a specific node, for workloads that must know which node handled a
//! request and how the attempt ended. The production client retries on other nodes instead.

use std::collections::BTreeMap;
use std::time::Duration;

use kontiki_client::{Error, v1};
use kontiki_proto::details;
use parking_lot::Mutex;
use rand::Rng as _;
use rand::rngs::SmallRng;
use tokio::time::timeout;
use tonic::transport::{Channel, Endpoint};
use tonic::{Response, Status};

use crate::cluster::{CLIENT_PORT, Connector, TracedStream, host};

/// Timeout for a request to a node.
pub(super) const REQUEST_TIMEOUT: Duration = Duration::from_secs(4);
/// Timeout for connecting; also the keepalive interval and timeout.
const CONNECT_TIMEOUT: Duration = Duration::from_millis(500);

/// A client for sending requests to individual initial nodes of the cluster.
pub struct DirectClient {
    connector: Connector,
    nodes: u32,
    channels: Mutex<BTreeMap<u32, Channel>>,
}

impl DirectClient {
    /// Creates a client for the nodes with IDs 1 to `nodes`.
    pub fn new(connector: Connector, nodes: u32) -> Self {
        Self { connector, nodes, channels: Mutex::default() }
    }

    /// Returns a random node, which may be down.
    pub(super) fn random_node(&self, rng: &mut SmallRng) -> u32 {
        rng.random_range(1..=self.nodes)
    }

    /// Returns the IDs of the nodes that the cluster started with.
    pub(super) fn node_ids(&self) -> impl Iterator<Item = u32> + use<> {
        1..=self.nodes
    }

    /// Returns the cached channel to a node, connecting if there is none.
    pub(super) async fn channel(&self, node: u32) -> Result<Channel, Error> {
        if let Some(channel) = self.channels.lock().get(&node) {
            return Ok(channel.clone());
        }
        let address = format!("http://{}:{CLIENT_PORT}", host(node));
        let endpoint = Endpoint::from_shared(address)
            .expect("node addresses are valid host:port pairs")
            .connect_timeout(CONNECT_TIMEOUT)
            .http2_keep_alive_interval(CONNECT_TIMEOUT)
            .keep_alive_timeout(CONNECT_TIMEOUT)
            .keep_alive_while_idle(true);
        let connected = timeout(CONNECT_TIMEOUT, self.connector.connect_channel(&endpoint)).await;
        let Ok(Ok(channel)) = connected else {
            return Err(failure(v1::ErrorKind::Unavailable, "node is unreachable"));
        };
        self.channels.lock().insert(node, channel.clone());
        Ok(channel)
    }

    /// Returns the connector, for clients that learn the nodes' addresses themselves.
    pub(super) fn connector(&self) -> Connector {
        self.connector.clone()
    }

    /// Opens a plain TCP connection to a port of a node.
    pub(super) async fn stream(&self, node: u32, port: u16) -> std::io::Result<TracedStream> {
        timeout(CONNECT_TIMEOUT, self.connector.stream(&format!("{}:{port}", host(node)))).await?
    }

    /// Sends one request to a node, without retries.
    ///
    /// # Errors
    /// Returns the node's error, `Unavailable` if connecting fails, or `Unknown` if no response
    /// arrives.
    pub async fn call<A>(
        &self,
        node: u32,
        work: impl AsyncFnOnce(Channel) -> Result<Response<A>, Status>,
    ) -> Result<A, Error> {
        let channel = self.channel(node).await?;
        let error = match timeout(REQUEST_TIMEOUT, work(channel)).await {
            Ok(Ok(response)) => return Ok(response.into_inner()),
            Ok(Err(status)) => self::error(&status),
            Err(_) => failure(v1::ErrorKind::Unknown, "request timed out"),
        };
        self.evict_if_broken(node, &error);
        Err(error)
    }

    /// Drops the cached channel to a node if the error suggests that its connection is dead.
    pub(super) fn evict_if_broken(&self, node: u32, error: &Error) {
        if error.kind == v1::ErrorKind::Unknown && error.code == 0 {
            self.channels.lock().remove(&node);
        }
    }
}

/// Converts a gRPC status to a client error. Without error details from the node, the outcome is
/// unknown.
pub(super) fn error(status: &Status) -> Error {
    let detailed = details::error(status).map(Error::from);
    detailed.unwrap_or_else(|| failure(v1::ErrorKind::Unknown, status.message()))
}

pub(super) fn failure(kind: v1::ErrorKind, message: &str) -> Error {
    let error = v1::Error { message: message.to_owned(), ..v1::Error::default() };
    Error::from(v1::Error { kind: kind.into(), ..error })
}
