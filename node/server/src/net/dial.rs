//! Outgoing connections to other nodes: one per address, opened lazily and reopened after a
//! failure.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use hyper_util::rt::TokioIo;
use kontiki_gateway::accept::ListenerSecurity;
use kontiki_gateway::secret::Secret;
use kontiki_gateway::tls::{PlainText, Tls};
use kontiki_raft::{Dialer, TaskGroup};
use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tonic::transport::{Channel, Endpoint};

use super::resolve::connect_any;
use crate::config::DialOptions;

/// Opens and caches connections to other nodes.
#[derive(Debug)]
pub struct PeerDialer {
    options: DialOptions,
    guard: ListenerSecurity,
    channels: Mutex<BTreeMap<String, Channel>>,
    proxies: BTreeMap<String, String>,
}

impl PeerDialer {
    /// Creates a dialer whose connections use the TLS settings and peer secret in `guard`.
    pub fn new(options: DialOptions, guard: ListenerSecurity) -> Self {
        Self { options, guard, channels: Mutex::default(), proxies: BTreeMap::new() }
    }

    /// Dials each value of `proxies` instead of the peer address that is its key.
    #[must_use]
    pub fn with_proxies(self, proxies: BTreeMap<String, String>) -> Self {
        Self { proxies, ..self }
    }

    /// Returns a channel that connects on first use. The kernel closes its connection if sent bytes
    /// stay unacknowledged for `ack_timeout`.
    fn connect(
        &self,
        endpoint: Endpoint,
        ping_timeout_ms: u64,
        ack_timeout: Option<Duration>,
    ) -> Channel {
        let endpoint = endpoint.keep_alive_timeout(Duration::from_millis(ping_timeout_ms));
        let tls = self.guard.tls.as_ref().map(|(tls, _)| Arc::clone(tls));
        let secret = self.guard.secret.clone();
        // In the first phase of a migration to TLS, connect without TLS and without the peer
        // secret, because peers may not support them yet.
        let dials_plain_text =
            tls.as_ref().is_some_and(|tls| tls.plain_text() == PlainText::Preferred);
        let (tls, secret) = if dials_plain_text { (None, None) } else { (tls, secret) };
        let timeout = Duration::from_millis(self.options.connect_timeout_ms);
        endpoint.connect_with_connector_lazy(tower::service_fn(move |uri: http::Uri| {
            let (tls, secret) = (tls.clone(), secret.clone());
            // Connect in a separate task, so that a slow DNS lookup can finish even if the request
            // that triggered it is canceled.
            let task = tokio::spawn(open(uri, tls, secret, timeout, ack_timeout));
            async move { task.await.map_err(io::Error::other)?.map(TokioIo::new) }
        }))
    }

    /// Returns an endpoint whose connection and requests share a task, so that none may block.
    fn grouped_endpoint(&self, address: &str) -> Endpoint {
        self.endpoint(address).executor(TaskGroup::default())
    }

    fn bulk_keepalive_timeout_ms(&self) -> u64 {
        self.options.keepalive_timeout_ms.max(SNAPSHOT_KEEPALIVE_TIMEOUT_MS)
    }

    fn endpoint(&self, address: &str) -> Endpoint {
        let options = &self.options;
        let address = self.proxies.get(address).map_or(address, String::as_str);
        let endpoint = Endpoint::from_shared(format!("http://{address}")).unwrap_or_else(|error| {
            // This should not happen, because addresses are validated earlier. Return an
            // unreachable endpoint, so that callers get a connection error.
            tracing::error!(address, %error, "invalid node address");
            Endpoint::from_static("http://127.0.0.1:0")
        });
        endpoint
            .http2_keep_alive_interval(Duration::from_millis(options.keepalive_ms))
            .keep_alive_while_idle(true)
            .initial_stream_window_size(options.stream_window_bytes)
            .initial_connection_window_size(options.connection_window_bytes)
    }
}

/// Resolves the host, and connects to any of its addresses.
async fn open(
    uri: http::Uri,
    tls: Option<Arc<Tls>>,
    secret: Option<Secret>,
    timeout: Duration,
    ack_timeout: Option<Duration>,
) -> io::Result<Box<dyn Stream>> {
    let host = uri.host().unwrap_or_default();
    let host = host.trim_start_matches('[').trim_end_matches(']').to_owned();
    let target = (host.clone(), uri.port_u16().unwrap_or_default());
    let lookup = async move { tokio::net::lookup_host(target).await.map(Vec::from_iter) };
    let connect = move |address| {
        connect_secured(address, host.clone(), tls.clone(), secret.clone(), ack_timeout)
    };
    connect_any(lookup, timeout, connect).await
}

/// Connects, performs the TLS handshake and authenticates with the peer secret, as configured.
async fn connect_secured(
    address: SocketAddr,
    host: String,
    tls: Option<Arc<Tls>>,
    secret: Option<Secret>,
    ack_timeout: Option<Duration>,
) -> io::Result<Box<dyn Stream>> {
    let stream = TcpStream::connect(address).await?;
    stream.set_nodelay(true)?;
    kontiki_platform::set_ack_timeout(&stream, ack_timeout)?;
    let mut stream: Box<dyn Stream> = match tls {
        None => Box::new(stream),
        Some(tls) => Box::new(tls.connect(&host, stream).await?),
    };
    if let Some(secret) = secret {
        secret.dial(&mut stream).await?;
    }
    Ok(stream)
}

/// A plain TCP or TLS stream.
trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}

/// Keepalive timeout of snapshot connections. A ping may wait behind 4 MiB of snapshot data, which
/// takes this long at 140 kB/s.
const SNAPSHOT_KEEPALIVE_TIMEOUT_MS: u64 = 30_000;

/// The keepalive timeout of other connections that carry data, as a multiple of the configured one.
/// By default, a ping can then wait behind a full window of 16 MiB at 10 Mbit/s.
const DATA_KEEPALIVE_FACTOR: u64 = 5;

impl Dialer for PeerDialer {
    fn dial_dedicated(&self, address: &str) -> Channel {
        let DialOptions { keepalive_ms, keepalive_timeout_ms: timeout_ms, .. } = self.options;
        // TCP acknowledgments do not wait behind data, so they reveal a partition before pings.
        let ack_timeout_ms = keepalive_ms.saturating_add(timeout_ms).min(i32::MAX as u64);
        let ping_timeout_ms = timeout_ms.saturating_mul(DATA_KEEPALIVE_FACTOR);
        let ack_timeout = Duration::from_millis(ack_timeout_ms);
        self.connect(self.grouped_endpoint(address), ping_timeout_ms, Some(ack_timeout))
    }

    fn dial_for_entries(&self, address: &str) -> Channel {
        // Raft detects a stall itself, and then lets the followers elect another leader.
        self.connect(self.grouped_endpoint(address), self.bulk_keepalive_timeout_ms(), None)
    }

    fn dial_for_snapshot(&self, address: &str) -> Channel {
        // The request of a snapshot reads from the disk.
        self.connect(self.endpoint(address), self.bulk_keepalive_timeout_ms(), None)
    }

    fn dial(&self, address: &str) -> Channel {
        let mut channels = self.channels.lock();
        if let Some(channel) = channels.get(address) {
            return channel.clone();
        }
        if channels.len() >= self.options.addresses_max {
            // Clearing the cache does not close connections that are in use, because their users
            // hold clones of the channels.
            channels.clear();
        }
        let channel =
            self.connect(self.grouped_endpoint(address), self.options.keepalive_timeout_ms, None);
        channels.insert(address.to_owned(), channel.clone());
        channel
    }

    fn evict(&self, address: &str) {
        self.channels.lock().remove(address);
    }
}

#[cfg(test)]
mod tests {
    mod tls_migration;

    use super::*;

    fn cached_addresses(peers: &PeerDialer) -> Vec<String> {
        peers.channels.lock().keys().cloned().collect()
    }

    #[tokio::test]
    async fn connections_are_cached_per_address_up_to_a_limit() {
        let options = DialOptions { addresses_max: 2, ..DialOptions::default() };
        let peers = PeerDialer::new(options, ListenerSecurity::default());
        for address in ["a:1", "b:2", "a:1"] {
            peers.dial(address);
        }
        assert_eq!(cached_addresses(&peers), ["a:1", "b:2"]);
        peers.evict("a:1");
        assert_eq!(cached_addresses(&peers), ["b:2"]);
        peers.dial("a:1");
        peers.dial("c:3");
        assert_eq!(cached_addresses(&peers), ["c:3"]);
    }

    #[test]
    fn a_proxy_replaces_only_its_own_address() {
        let peers = PeerDialer::new(DialOptions::default(), ListenerSecurity::default());
        let peers = peers.with_proxies([("a:1".to_owned(), "proxy:7".to_owned())].into());
        let ports = ["a:1", "a:2"].map(|address| peers.endpoint(address).uri().port_u16());
        assert_eq!(ports, [Some(7), Some(2)]);
    }

    #[tokio::test]
    async fn requests_to_an_invalid_address_fail() {
        let peers = PeerDialer::new(DialOptions::default(), ListenerSecurity::default());
        let mut channel = peers.dial("no address");
        let ready = std::future::poll_fn(|cx| tower_ready(&mut channel, cx)).await;
        let called = match ready {
            Ok(()) => tonic::client::GrpcService::call(&mut channel, http::Request::default())
                .await
                .map(|_| ()),
            Err(error) => Err(error),
        };
        assert!(called.is_err());
    }

    fn tower_ready(
        channel: &mut Channel,
        cx: &mut std::task::Context<'_>,
    ) -> std::task::Poll<Result<(), tonic::transport::Error>> {
        tonic::client::GrpcService::<tonic::body::Body>::poll_ready(channel, cx)
    }
}
