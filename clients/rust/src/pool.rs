//! The connection pool: one connection per node, opened on first use.

mod watchdog;

use std::collections::{HashMap, HashSet};
use std::io;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use futures_util::future::BoxFuture;
use kontiki_proto::v1;
use tokio::time::Instant;
use tonic::transport::Endpoint;

use crate::connection::{Connection, Tasks};
use crate::metadata::MetadataCache;
use crate::security::Channel;
use crate::{Error, Options, Security};

/// HTTP/2 flow-control window of streams and connections, sized so that large batches do not stall.
const WINDOW_BYTES: u32 = 8 << 20;
/// How long calls to an unresponsive node fail without being sent. Ends early if the node responds
/// to a background check.
const QUARANTINE: Duration = Duration::from_secs(10);
/// A connection younger than this is not replaced, so that a burst of NOT_LEADER errors causes only
/// one reconnect.
const REDIAL_AGE: Duration = Duration::from_secs(1);
const NO_TLS: &str = "the node does not use TLS";
/// Added to the errors of a client that did not ask for TLS.
const IMPLIED_TLS: &str = "credentials for another machine need TLS: enable it on the node and \
                           trust its CA (--tls-ca), or send them unencrypted with \
                           KONTIKI_TLS=false (with a profile: --allow-plain-text)";

/// The connections of a client.
#[derive(Debug)]
pub(crate) struct Pool {
    options: Arc<Options>,
    connect: Arc<dyn Connect>,
    security: Security,
    channels: Mutex<HashMap<Arc<str>, Channel>>,
    metadata: Arc<MetadataCache>,
    /// Nodes that stopped responding, each with the time until which calls to it fail without being
    /// sent.
    quarantined: Mutex<HashMap<Arc<str>, Instant>>,
    /// The bootstrap nodes to which the last connection failed because they lack implied TLS.
    without_tls: Mutex<HashSet<Arc<str>>>,
}

impl Pool {
    pub(crate) fn new(
        options: Arc<Options>,
        connect: Arc<dyn Connect>,
        security: Security,
        metadata: Arc<MetadataCache>,
    ) -> Self {
        let (channels, quarantined, without_tls) = Default::default();
        Self { options, connect, security, channels, metadata, quarantined, without_tls }
    }

    /// Returns the cached connection to a node, or opens a new one.
    ///
    /// # Errors
    /// Returns UNAVAILABLE if connecting fails, or DENIED if no bootstrap node can get the
    /// credentials. No request has been sent in either case.
    pub(crate) async fn get(self: &Arc<Self>, address: &Arc<str>) -> Result<Channel, Error> {
        if let Some(channel) = self.channels().get(address) {
            return Ok(channel.clone());
        }
        // Fail at once if the node recently stopped responding. Its kernel might still accept a
        // connection, and the call would end with an unknown outcome.
        if self.quarantined().get(address).is_some_and(|end| *end > Instant::now()) {
            let message = format!("{address} is unreachable: the node has stopped responding");
            return Err(Error::new(v1::ErrorKind::Unavailable, message));
        }
        let channel = self.connect(address).await;
        self.without_tls().remove(address);
        let channel = channel.map_err(|failure| self.explain(address, failure))?;
        let connection = Arc::downgrade(&channel.connection);
        tokio::spawn(watchdog::run(Arc::downgrade(self), address.clone(), connection));
        let mut channels = self.channels();
        if channels.len() >= self.options.connections_max {
            // The pool is full, so evict an arbitrary connection. Calls that are using it can still
            // finish.
            let any = channels.keys().next().cloned();
            any.and_then(|any| channels.remove(&any));
        }
        // If a concurrent caller connected first, use its connection, so that there is only one per
        // node.
        Ok(channels.entry(address.clone()).or_insert(channel).clone())
    }

    fn without_tls(&self) -> MutexGuard<'_, HashSet<Arc<str>>> {
        self.without_tls.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn explain(&self, address: &Arc<str>, failure: ConnectFailure) -> Error {
        let ConnectFailure { reason, is_misconfigured, .. } = failure;
        let mut message = format!("{address} is unreachable: {reason}");
        if self.security.implies_tls(address) && (is_misconfigured || failure.is_from_handshake) {
            message = format!("{message}; {IMPLIED_TLS}");
            // The call is retried while another bootstrap node may be able to forward it.
            let (bootstrap, mut without_tls) = (&self.options.bootstrap, self.without_tls());
            if is_misconfigured && bootstrap.iter().any(|it| **it == **address) {
                without_tls.insert(Arc::clone(address));
                if bootstrap.iter().all(|it| without_tls.contains(it.as_str())) {
                    return Error::new(v1::ErrorKind::Denied, message);
                }
            }
        } else if reason == NO_TLS {
            message += ": enable it there, or connect without TLS";
        }
        Error::new(v1::ErrorKind::Unavailable, message)
    }

    /// Removes a broken connection, so that the next call connects anew. If that fails, the caller
    /// knows that its request was not sent.
    pub(crate) fn discard(&self, address: &str) {
        if let Some(channel) = self.channels().remove(address) {
            channel.connection.retire();
        }
    }

    /// Replaces a connection whose address may now resolve to a different node. Open calls finish;
    /// the next call resolves the name and connects again.
    pub(crate) fn redial(&self, address: &str) {
        let opened_at = self.channels().get(address).map(|channel| channel.connection.opened_at);
        if opened_at.is_some_and(|opened_at| opened_at.elapsed() >= REDIAL_AGE) {
            self.discard(address);
        }
    }

    fn quarantine(&self, address: &Arc<str>) {
        self.quarantined().insert(address.clone(), Instant::now() + QUARANTINE);
        self.metadata.avoid(address);
        self.discard(address);
    }

    fn quarantined(&self) -> std::sync::MutexGuard<'_, HashMap<Arc<str>, Instant>> {
        self.quarantined.lock().unwrap_or_else(PoisonError::into_inner)
    }

    async fn connect(&self, address: &Arc<str>) -> Result<Channel, ConnectFailure> {
        let options = &self.options;
        let keepalive = Duration::from_millis(options.keepalive_ms);
        let timeout = Duration::from_millis(options.connect_timeout_ms);
        let tasks = Tasks::new();
        let endpoint = (self.security.endpoint(address))
            .map_err(|error| ConnectFailure {
                is_misconfigured: true,
                ..ConnectFailure::new(&error)
            })?
            .executor(tasks.clone())
            .connect_timeout(timeout)
            .tcp_nodelay(true)
            .http2_keep_alive_interval(keepalive)
            .keep_alive_timeout(keepalive / 2)
            .keep_alive_while_idle(true)
            .initial_stream_window_size(WINDOW_BYTES)
            .initial_connection_window_size(WINDOW_BYTES);
        let connected = self.connect.connect(endpoint);
        match tokio::time::timeout(timeout, connected).await {
            Ok(Ok(channel)) => Ok(self.security.channel(Arc::new(Connection::new(channel, tasks)))),
            Ok(Err(error)) => Err(ConnectFailure::new(&error)),
            Err(_) => Err(ConnectFailure {
                reason: format!("connection timed out after {} ms", timeout.as_millis()),
                ..ConnectFailure::default()
            }),
        }
    }

    fn channels(&self) -> std::sync::MutexGuard<'_, HashMap<Arc<str>, Channel>> {
        self.channels.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// A failed connection attempt.
#[derive(Default)]
struct ConnectFailure {
    /// The innermost error, which is the informative one ("connection refused").
    reason: String,
    /// The node accepted the connection and closed it during the handshake, so it is running.
    is_closed_by_node: bool,
    /// The node has closed the connection, or TLS has rejected its response.
    is_from_handshake: bool,
    /// A retry cannot help: the node does not use TLS, or the client's settings are unusable.
    is_misconfigured: bool,
}

impl ConnectFailure {
    fn new(error: &(dyn std::error::Error + 'static)) -> Self {
        let mut innermost = error;
        while let Some(source) = innermost.source() {
            innermost = source;
        }
        let kind = innermost.downcast_ref::<io::Error>().map(io::Error::kind);
        let is_closed_by_node = matches!(
            kind,
            Some(
                io::ErrorKind::UnexpectedEof
                    | io::ErrorKind::ConnectionReset
                    | io::ErrorKind::BrokenPipe
            )
        );
        let is_from_handshake = is_closed_by_node || kind == Some(io::ErrorKind::InvalidData);
        let reason = innermost.to_string();
        // This is how rustls reports a plaintext response. Tonic does not export the error's type.
        let is_misconfigured = reason.contains("InvalidContentType");
        let reason = if is_misconfigured { NO_TLS.to_owned() } else { reason };
        Self { reason, is_closed_by_node, is_from_handshake, is_misconfigured }
    }
}

/// A custom connector for [`Client::with_connect`](crate::Client::with_connect). Implement it for
/// transports other than TCP (Unix sockets, a proxy, a simulated network) or for custom TLS.
pub trait Connect: Send + Sync + std::fmt::Debug {
    /// Connects to `endpoint`, which already has the client's timeout and keepalive settings.
    fn connect(&self, endpoint: Endpoint) -> Connecting;
}

/// The future returned by [`Connect::connect`].
pub type Connecting =
    BoxFuture<'static, Result<tonic::transport::Channel, tonic::transport::Error>>;

/// Connects over TCP.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Tcp;

impl Connect for Tcp {
    fn connect(&self, endpoint: Endpoint) -> Connecting {
        Box::pin(async move { endpoint.connect().await })
    }
}

#[cfg(test)]
mod tests {
    use tokio::io::AsyncWriteExt as _;
    use tokio::net::TcpListener;
    use tonic::transport::ClientTlsConfig;

    use super::*;

    async fn tls_endpoint() -> (TcpListener, Endpoint) {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
        let uri = format!("https://{}", listener.local_addr().expect("the listener is bound"));
        let endpoint = Endpoint::from_shared(uri).expect("a valid URI");
        (listener, endpoint.tls_config(ClientTlsConfig::new()).expect("valid TLS settings"))
    }

    #[tokio::test]
    async fn a_tls_handshake_that_the_node_closes_shows_that_it_is_running() {
        let (listener, endpoint) = tls_endpoint().await;
        let close = async { drop(listener.accept().await) };
        let (connected, ()) = tokio::join!(Tcp.connect(endpoint), close);
        let failure =
            ConnectFailure::new(&connected.expect_err("the server closed the connection"));
        assert!(failure.is_closed_by_node, "{}", failure.reason);

        let unreachable = io::Error::from(io::ErrorKind::HostUnreachable);
        assert!(!ConnectFailure::new(&unreachable).is_closed_by_node);
    }

    #[tokio::test]
    async fn a_plaintext_response_to_a_tls_handshake_is_explained() {
        let (listener, endpoint) = tls_endpoint().await;
        let respond = async {
            let (mut stream, _) = listener.accept().await.expect("the client connects");
            let settings_frame = [0, 0, 0, 4, 0, 0, 0, 0, 0];
            stream.write_all(&settings_frame).await.expect("the client is connected");
            stream
        };
        let (connected, _stream) = tokio::join!(Tcp.connect(endpoint), respond);
        let reason = ConnectFailure::new(&connected.expect_err("the response is not TLS")).reason;
        assert!(reason.contains("does not use TLS"), "{reason}");
    }
}
