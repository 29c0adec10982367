//! Accepts connections, up to a limit.
//!
//! A connection over the limit is closed immediately, because a client left in the kernel's backlog
//! cannot distinguish that from a hung node. A connection that sends nothing is closed after a
//! timeout.
//!
//! [`Acceptor`] accepts sockets. A [`PendingConnection`] has not completed its handshake yet. A
//! [`Connection`](crate::connection::Connection) is ready for its protocol.

use std::io;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::stream::{self, Stream, StreamExt as _};
use kontiki_broker::ServingState;
use kontiki_broker::connections::{ConnectionRegistry, Registration};
use kontiki_broker::limits::{Limit, Survey};
use kontiki_broker::memory::{Memory, Purpose as MemoryPurpose, Share};
use tokio::net::TcpStream;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::Instant;

use crate::budget::ConnectionBudget;
pub use crate::closing::Audience;
use crate::closing::{ClosableListener, CloseSignal, StateWatch};
use crate::connection::{Connection, Transport};
use crate::connections::{ConnectionMetrics, OpenConnectionGuard};
use crate::peer_info::PeerInfo;
use crate::secret::{self, Secret};
use crate::tls::refusals::{RefusalLimit, refusal};
use crate::tls::{ListenerKind, PlainText, Tls};

/// Backoff after a failed accept, such as when file descriptors or memory are exhausted.
const ACCEPT_BACKOFF: Duration = Duration::from_millis(100);

/// Minimum interval between two warnings of one listener.
const WARNING_INTERVAL: Duration = Duration::from_secs(10);

/// Memory reserved for each connection, excluding its requests.
const CONNECTION_BYTES: usize = 16 << 10;

/// The first byte of a TLS connection: the handshake record type.
const TLS_HANDSHAKE_BYTE: u8 = 0x16;

/// Maximum number of established connections that wait for the server to take them.
const ESTABLISHED_MAX: usize = 16;

/// Limits of an acceptor.
#[derive(Debug, Clone, Copy)]
pub struct AcceptOptions {
    /// Maximum number of concurrent connections.
    pub connections_max: usize,
    /// Timeout for the first byte of a new connection.
    pub first_byte: Duration,
}

/// A TCP listener with connection limits.
#[derive(Debug)]
pub struct Acceptor {
    listener: ClosableListener,
    name: Arc<str>,
    options: AcceptOptions,
    slots: Arc<Semaphore>,
    budget: ConnectionBudget,
    warned_at: Option<Instant>,
    refusals: Arc<RefusalLimit>,
    connections: ConnectionMetrics,
    memory: Option<Arc<Memory>>,
    /// The registry that lists the connections, and the name of their protocol.
    registry: Option<(ConnectionRegistry, &'static str)>,
    security: ListenerSecurity,
}

/// A view of a listener's connection limits that outlives the move of its [`Acceptor`] to a task.
#[derive(Debug)]
pub struct ConnectionUsage {
    name: Arc<str>,
    slots: Arc<Semaphore>,
    slots_max: usize,
    budget: ConnectionBudget,
}

impl ConnectionUsage {
    /// Records the current usage of the listener's own limit, and of the one that it shares.
    pub fn observe(&self, survey: &mut Survey) {
        let Self { name, slots, slots_max, budget } = self;
        for (limit, used, max) in [
            (Limit::ListenerConnections, slots_max - slots.available_permits(), *slots_max),
            (Limit::FileDescriptors, budget.used(), budget.connections_max()),
        ] {
            survey.observe(limit, format_args!("listener {name}"), used as u64, max as u64);
        }
    }
}

/// The encryption and peer authentication that a listener requires.
#[derive(Debug, Clone, Default)]
pub struct ListenerSecurity {
    /// The TLS configuration and the kind of listener; `None` for plain text.
    pub tls: Option<(Arc<Tls>, ListenerKind)>,
    /// The cluster secret, which connecting nodes must prove that they know.
    pub secret: Option<Secret>,
}

impl ListenerSecurity {
    /// Whether the listener accepts unencrypted connections as well as TLS, for example while
    /// clients migrate to TLS.
    fn accepts_plain_text(&self) -> bool {
        let plain = self.tls.as_ref().map(|(tls, _)| tls.plain_text());
        plain.is_some_and(|plain| plain != PlainText::Refused)
    }
}

impl AcceptOptions {
    /// Creates options from a connection limit and a first-byte timeout in milliseconds.
    pub fn new(connections_max: usize, first_byte_ms: u64) -> Self {
        Self { connections_max, first_byte: Duration::from_millis(first_byte_ms) }
    }
}

impl Acceptor {
    /// Listens on `host:port`. `name` is the `listener` label of the metrics.
    pub async fn bind(
        name: &str,
        address: &str,
        options: AcceptOptions,
        connections: ConnectionMetrics,
    ) -> io::Result<Self> {
        let listener = ClosableListener::bind(address).await?;
        tracing::debug!(listener = name, address = %listener.address(), "listening");
        connections.add_listener(name);
        let slots = Arc::new(Semaphore::new(options.connections_max.min(Semaphore::MAX_PERMITS)));
        Ok(Self {
            listener,
            name: name.into(),
            options,
            slots,
            budget: ConnectionBudget::new(usize::MAX),
            warned_at: None,
            refusals: Arc::default(),
            connections,
            memory: None,
            registry: None,
            security: ListenerSecurity::default(),
        })
    }

    /// Counts connections against the client memory budget, and rejects new ones when memory is
    /// low.
    pub fn with_memory(self, memory: Arc<Memory>) -> Self {
        Self { memory: Some(memory), ..self }
    }

    /// Lists each connection in `registry` under `protocol`, from the end of its handshake.
    #[must_use]
    pub fn with_registry(self, registry: ConnectionRegistry, protocol: &'static str) -> Self {
        Self { registry: Some((registry, protocol)), ..self }
    }

    /// Makes each accepted connection count toward the connection limit `budget`, which other
    /// listeners may share.
    #[must_use]
    pub fn with_budget(self, budget: ConnectionBudget) -> Self {
        Self { budget, ..self }
    }

    fn warn(&mut self, message: &str) {
        if self.warned_at.is_none_or(|at| at.elapsed() >= WARNING_INTERVAL) {
            self.warned_at = Some(Instant::now());
            tracing::warn!(listener = &*self.name, "{message}");
        }
    }

    /// Sets the TLS and cluster secret handshakes that connections must complete.
    #[must_use]
    pub fn with_security(self, security: ListenerSecurity) -> Self {
        Self { security, ..self }
    }

    /// Makes the port and its connections follow the state of their node.
    #[must_use]
    pub fn following(mut self, state: watch::Receiver<ServingState>, audience: Audience) -> Self {
        (self.listener.node, self.listener.audience) = (StateWatch(state), audience);
        self
    }

    pub(crate) fn node_state(&self) -> StateWatch {
        self.listener.node.clone()
    }

    /// Reserves memory for a new connection.
    ///
    /// # Errors
    /// The memory budget is exhausted.
    fn reserve_memory(&self) -> Result<Option<Share>, kontiki_broker::Error> {
        let Some(memory) = &self.memory else { return Ok(None) };
        let share = memory.try_reserve(CONNECTION_BYTES, MemoryPurpose::Open);
        share.map(Some).ok_or_else(|| memory.limit_error(CONNECTION_BYTES, MemoryPurpose::Open))
    }

    /// Returns the local address, including the port that the system chose if port 0 was requested.
    ///
    /// # Errors
    /// Never fails: the address is stored when the listener is bound.
    pub fn address(&self) -> io::Result<SocketAddr> {
        Ok(self.listener.address())
    }

    /// Returns the maximum number of concurrent connections.
    pub fn connections_max(&self) -> usize {
        self.options.connections_max.min(self.budget.connections_max())
    }

    /// Returns a view of the connection limits. Call it after [`with_budget`](Self::with_budget).
    pub fn usage(&self) -> ConnectionUsage {
        ConnectionUsage {
            name: Arc::clone(&self.name),
            slots: Arc::clone(&self.slots),
            slots_max: self.options.connections_max.min(Semaphore::MAX_PERMITS),
            budget: self.budget.clone(),
        }
    }

    /// Returns the TLS configuration, if the listener uses TLS.
    pub fn tls(&self) -> Option<Arc<Tls>> {
        self.security.tls.as_ref().map(|(tls, _)| Arc::clone(tls))
    }

    /// Accepts the next connection that is within the limits, without performing its handshake.
    pub async fn accept(&mut self) -> PendingConnection {
        // Let earlier handshakes and the node's own work run first. On an overloaded node, further
        // clients then wait in the kernel's backlog, where their timeouts have not started.
        tokio::task::yield_now().await;
        loop {
            let (stream, from, close) = match self.listener.accept().await {
                Ok(accepted) => accepted,
                Err(error) => {
                    self.warn(&format!("accept failed: {error}; retrying"));
                    tokio::time::sleep(ACCEPT_BACKOFF).await;
                    continue;
                }
            };
            let Ok(slots) = Arc::clone(&self.slots).try_acquire_owned() else {
                self.connections.record_rejected(&self.name);
                let limit = self.options.connections_max;
                self.warn(&format!("rejecting connections: connections_max ({limit}) reached"));
                continue;
            };
            let Some(descriptor) = self.budget.try_acquire() else {
                self.connections.record_rejected(&self.name);
                let limit = self.budget.connections_max();
                self.warn(&format!(
                    "rejecting connections: the open file limit (RLIMIT_NOFILE) allows only \
                     {limit}; raise it with `ulimit -n` or LimitNOFILE"
                ));
                continue;
            };
            let memory = match self.reserve_memory() {
                Ok(memory) => memory,
                Err(error) => {
                    tracing::debug!(listener = &*self.name, %error, "connection rejected");
                    self.connections.record_rejected(&self.name);
                    continue;
                }
            };
            if let Err(error) = stream.set_nodelay(true) {
                // The peer has already disconnected.
                tracing::debug!(listener = &*self.name, %error, "connection closed during accept");
                continue;
            }
            return PendingConnection {
                stream,
                from,
                first_byte: self.options.first_byte,
                security: self.security.clone(),
                name: Arc::clone(&self.name),
                refusals: Arc::clone(&self.refusals),
                registry: self.registry.clone(),
                resources: ConnectionResources {
                    _metrics: self.connections.opened(&self.name),
                    _slot: slots,
                    _descriptor: descriptor,
                    _memory: memory,
                    close: Some(close),
                    registration: None,
                },
            };
        }
    }

    /// Like [`accept`](Self::accept), but returns `None` once the node is stopping.
    async fn next(&mut self) -> Option<PendingConnection> {
        tokio::select! {
            biased;
            () = self.node_state().stopping() => None,
            pending = self.accept() => Some(pending),
        }
    }

    /// Runs `handle` in a task for each connection until the node stops or `stop` completes, then
    /// waits for all of these tasks.
    pub async fn serve<F>(self, stop: impl Future<Output = ()>, handle: impl Fn(Connection) -> F)
    where
        F: Future<Output = ()> + Send + 'static,
    {
        let (mut accepted, mut stop) = (pin!(self.into_stream()), pin!(stop));
        let mut connections = JoinSet::new();
        loop {
            tokio::select! {
                connection = accepted.next() => {
                    let Some(Ok(connection)) = connection else { break };
                    connections.spawn(handle(connection));
                }
                // Remove finished connection tasks, which would otherwise accumulate in the
                // `JoinSet`.
                Some(_) = connections.join_next() => {}
                () = &mut stop => break,
            }
        }
        while connections.join_next().await.is_some() {}
    }

    /// Returns the connections that complete their handshake, as a stream without errors. It ends,
    /// and closes the port, when the node stops.
    pub fn into_stream(mut self) -> impl Stream<Item = io::Result<Connection>> + Send {
        if self.security.tls.is_none() && self.security.secret.is_none() {
            let next = async |mut acceptor: Self| {
                let connection = acceptor.next().await?.into_plain();
                Some((Ok(connection), acceptor))
            };
            return stream::unfold(self, next).left_stream();
        }
        // Each handshake runs in its own task, so that a slow peer does not block others.
        let (ready, connections) = mpsc::channel(ESTABLISHED_MAX);
        let stopping = self.node_state().stopping();
        tokio::spawn(async move {
            loop {
                let pending = tokio::select! {
                    pending = self.next() => pending,
                    () = ready.closed() => None,
                };
                let Some(pending) = pending else { return };
                let ready = ready.clone();
                tokio::spawn(async move {
                    if let Some(connection) = pending.handshake().await {
                        // The server may have stopped in the meantime.
                        let _ = ready.send(Ok(connection)).await;
                    }
                });
            }
        });
        let next = async |mut connections: mpsc::Receiver<_>| {
            let next = connections.recv().await?;
            Some((next, connections))
        };
        stream::unfold(connections, next).take_until(stopping).right_stream()
    }
}

/// The resources that a connection holds until it is closed.
#[derive(Debug)]
pub(crate) struct ConnectionResources {
    _metrics: OpenConnectionGuard,
    _slot: OwnedSemaphorePermit,
    _descriptor: OwnedSemaphorePermit,
    _memory: Option<Share>,
    /// Signals that the connection must close. `None` once the signal has been received, or if it
    /// can no longer arrive.
    pub(crate) close: Option<CloseSignal>,
    /// The connection's entry in the list of client connections.
    pub(crate) registration: Option<Registration>,
}

impl ConnectionResources {
    /// Adds the connection to its listener's registry, and returns the description of its peer.
    fn register(
        &mut self,
        registry: Option<(ConnectionRegistry, &'static str)>,
        from: SocketAddr,
        transport: &Transport,
        certificate: Option<String>,
    ) -> PeerInfo {
        let is_encrypted = matches!(transport, Transport::Tls(_));
        self.registration =
            registry.map(|(registry, protocol)| registry.register(protocol, from, is_encrypted));
        let record = self.registration.as_ref().map(|it| Arc::clone(it.record()));
        PeerInfo::new(Some(from), transport, certificate, record)
    }
}

/// An accepted connection that has not completed its TLS or cluster secret handshake.
#[derive(Debug)]
pub struct PendingConnection {
    stream: TcpStream,
    from: SocketAddr,
    first_byte: Duration,
    security: ListenerSecurity,
    name: Arc<str>,
    refusals: Arc<RefusalLimit>,
    registry: Option<(ConnectionRegistry, &'static str)>,
    resources: ConnectionResources,
}

impl PendingConnection {
    /// Returns the connection without any handshake.
    fn into_plain(self) -> Connection {
        let Self { stream, from, first_byte, registry, mut resources, .. } = self;
        let wire = Transport::Plain(stream);
        let peer_info = resources.register(registry, from, &wire, None);
        Connection::new(wire, peer_info, first_byte, resources)
    }

    /// Performs the TLS handshake and verifies the certificate and the cluster secret. On failure,
    /// logs the reason and returns `None`.
    pub async fn handshake(self) -> Option<Connection> {
        let (from, name, timeout) = (self.from, Arc::clone(&self.name), self.first_byte);
        let refusals = Arc::clone(&self.refusals);
        let error = match tokio::time::timeout(timeout, self.try_handshake()).await {
            Ok(Ok(connection)) => return Some(connection),
            Ok(Err(error)) => error,
            Err(_) => io::Error::new(io::ErrorKind::TimedOut, "handshake timed out"),
        };
        if let Some(why) = refusal(&error)
            && let Some(suppressed) = refusals.admit(&from.ip().to_string(), &why)
        {
            tracing::warn!(listener = &*name, %from, %why, suppressed, "connection rejected");
        } else {
            tracing::debug!(listener = &*name, %from, why = %error, "connection rejected");
        }
        None
    }

    async fn try_handshake(self) -> io::Result<Connection> {
        let Self { stream, from, first_byte, security, registry, mut resources, .. } = self;
        let is_migrating = security.accepts_plain_text();
        let (mut certificate, mut valid_for) = (None, None);
        let mut wire = match security.tls {
            Some((tls, purpose)) if is_encrypted(&stream, tls.plain_text()).await? => {
                let stream = tls.acceptor(purpose).accept(stream).await?;
                let presented = stream.get_ref().1.peer_certificates().and_then(<[_]>::first);
                if let (ListenerKind::Nodes, Some(presented)) = (purpose, presented) {
                    let denied = |why| io::Error::new(io::ErrorKind::PermissionDenied, why);
                    tls.check_node(presented).map_err(denied)?;
                }
                certificate = presented.and_then(|der| tls.client_name(der));
                valid_for =
                    presented.filter(|_| purpose != ListenerKind::Nodes).and_then(Tls::valid_for);
                Transport::Tls(Box::new(stream))
            }
            Some(_) | None => Transport::Plain(stream),
        };
        if let Some(secret) = &security.secret {
            // While the cluster migrates to TLS, also accept nodes that do not use the cluster
            // secret yet.
            if !is_migrating || secret::is_handshake_start(wire.first_byte().await?) {
                secret.accept(&mut wire).await?;
            }
        }
        let peer_info = resources.register(registry, from, &wire, certificate);
        Ok(Connection::new(wire, peer_info, first_byte, resources).with_expiry(valid_for))
    }
}

/// Whether to treat a connection as TLS. Peeks at its first byte only if plain text is allowed.
async fn is_encrypted(stream: &TcpStream, plain: PlainText) -> io::Result<bool> {
    match plain {
        PlainText::Refused => Ok(true),
        PlainText::Accepted | PlainText::Preferred => {
            let mut first = [0];
            let read = stream.peek(&mut first).await?;
            Ok(read == 1 && first[0] == TLS_HANDSHAKE_BYTE)
        }
    }
}

#[cfg(test)]
mod tests;
