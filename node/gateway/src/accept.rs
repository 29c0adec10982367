//! Takes connections, up to a number of them.
//!
//! A connection that would be one too many is closed at once: who is let wait in the system's
//! queue can't tell it from a node that hangs. One that says nothing is closed after a while.
//!
//! [`Acceptor`] takes them; an [`Arrival`] is one whose other side has yet to prove who it is;
//! a [`Connection`](crate::connection::Connection) is ready for its protocol.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use futures_util::stream::{self, Stream, StreamExt as _};
use kontiki_broker::memory::{Memory, Purpose as Held, Share};
use tokio::net::TcpStream;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, watch};
use tokio::time::Instant;

use crate::budget::ConnectionBudget;
use crate::closing::{ClosableListener, CloseSignal};
use crate::connection::{Connection, Wire};
use crate::connections::{Connections, Counted};
use crate::line::Line;
use crate::secret::{self, Secret};
use crate::tls::{PlainText, Purpose, Tls};

/// How long to wait when the system has no more files or memory for a connection.
const BREATHER: Duration = Duration::from_millis(100);

/// A listener warns at most this often.
const WARNING_INTERVAL: Duration = Duration::from_secs(10);

/// What a connection takes in memory before it has any calls.
const CONNECTION_BYTES: usize = 16 << 10;

/// The first byte of a connection with TLS: its record is a handshake.
const HANDSHAKE: u8 = 0x16;

/// Connections that are ready, and wait for the server to take them.
const READY: usize = 16;

/// Limits of an acceptor.
#[derive(Debug, Clone, Copy)]
pub struct AcceptOptions {
    /// Connections at a time.
    pub connections_max: usize,
    /// How long a new connection may say nothing.
    pub first_byte: Duration,
}

/// A listener with limits.
#[derive(Debug)]
pub struct Acceptor {
    listener: ClosableListener,
    name: Arc<str>,
    options: AcceptOptions,
    room: Arc<Semaphore>,
    budget: ConnectionBudget,
    warned_at: Option<Instant>,
    connections: Connections,
    memory: Option<Arc<Memory>>,
    guard: Guard,
}

/// What the other side has to prove, and how it is talked to.
#[derive(Debug, Clone, Default)]
pub struct Guard {
    /// Encryption, where there is any.
    pub tls: Option<(Arc<Tls>, Purpose)>,
    /// The secret of the cluster, which other nodes have to know.
    pub secret: Option<Secret>,
}

impl Guard {
    /// Whether a cluster is being changed over to encryption.
    fn takes_plain_text(&self) -> bool {
        let plain = self.tls.as_ref().map(|(tls, _)| tls.plain_text());
        plain.is_some_and(|plain| plain != PlainText::Refused)
    }
}

impl AcceptOptions {
    /// So many connections, which may be silent for so many milliseconds at first.
    #[must_use]
    pub fn new(connections_max: usize, first_byte_ms: u64) -> Self {
        Self { connections_max, first_byte: Duration::from_millis(first_byte_ms) }
    }
}

impl Acceptor {
    /// Listens at `host:port`; `name` is what its metrics are labelled with.
    ///
    /// # Errors
    /// The address can't be resolved or is taken.
    pub async fn bind(
        name: &str,
        address: &str,
        options: AcceptOptions,
        connections: Connections,
    ) -> io::Result<Self> {
        let listener = ClosableListener::bind(address).await?;
        tracing::debug!(listener = name, address = %listener.address(), "listening");
        let room = Arc::new(Semaphore::new(options.connections_max.min(Semaphore::MAX_PERMITS)));
        Ok(Self {
            listener,
            name: name.into(),
            options,
            room,
            budget: ConnectionBudget::new(usize::MAX),
            warned_at: None,
            connections,
            memory: None,
            guard: Guard::default(),
        })
    }

    /// Its connections count against the memory for clients, and are closed at once where that is
    /// short.
    pub fn counted(self, memory: Arc<Memory>) -> Self {
        Self { memory: Some(memory), ..self }
    }

    /// Its connections count against `budget` from the moment that they are accepted.
    #[must_use]
    pub fn within(self, budget: ConnectionBudget) -> Self {
        Self { budget, ..self }
    }

    fn warn(&mut self, message: &str) {
        if self.warned_at.is_none_or(|at| at.elapsed() >= WARNING_INTERVAL) {
            self.warned_at = Some(Instant::now());
            tracing::warn!(listener = &*self.name, "{message}");
        }
    }

    /// Whoever connects has to prove this.
    #[must_use]
    pub fn guarded(self, guard: Guard) -> Self {
        Self { guard, ..self }
    }

    /// The port and all of its connections are closed while `closed` is true.
    #[must_use]
    pub fn closed_while(mut self, closed: watch::Receiver<bool>) -> Self {
        self.listener.close_while(closed);
        self
    }

    /// What a new connection takes.
    ///
    /// # Errors
    /// There is no room.
    fn memory(&self) -> Result<Option<Share>, kontiki_broker::Error> {
        let Some(memory) = &self.memory else { return Ok(None) };
        let share = memory.take(CONNECTION_BYTES, Held::Open);
        share.map(Some).ok_or_else(|| memory.refusal(CONNECTION_BYTES, Held::Open))
    }

    /// Where it listens: the port that the system has chosen, where 0 was asked for.
    ///
    /// # Errors
    /// The system has lost the socket.
    pub fn address(&self) -> io::Result<SocketAddr> {
        Ok(self.listener.address())
    }

    /// Its certificates, if it speaks TLS.
    #[must_use]
    pub fn tls(&self) -> Option<Arc<Tls>> {
        self.guard.tls.as_ref().map(|(tls, _)| Arc::clone(tls))
    }

    /// The next connection, about which nothing is known yet.
    pub async fn accept(&mut self) -> Arrival {
        loop {
            let (stream, from, close) = match self.listener.accept().await {
                Ok(accepted) => accepted,
                Err(error) => {
                    self.warn(&format!("accept failed: {error}; retrying"));
                    tokio::time::sleep(BREATHER).await;
                    continue;
                }
            };
            let Ok(room) = Arc::clone(&self.room).try_acquire_owned() else {
                self.connections.refused(&self.name);
                let limit = self.options.connections_max;
                self.warn(&format!("refusing connections: connections_max is {limit}"));
                continue;
            };
            let Some(descriptor) = self.budget.take() else {
                self.connections.refused(&self.name);
                let limit = self.budget.connections_max();
                self.warn(&format!(
                    "refusing connections: the limit of open files (RLIMIT_NOFILE) allows {limit}; \
                     raise it with `ulimit -n` or LimitNOFILE"
                ));
                continue;
            };
            let memory = match self.memory() {
                Ok(memory) => memory,
                Err(error) => {
                    tracing::debug!(listener = &*self.name, %error, "a connection was refused");
                    self.connections.refused(&self.name);
                    continue;
                }
            };
            if let Err(error) = stream.set_nodelay(true) {
                // The other side is gone already.
                tracing::debug!(listener = &*self.name, %error, "a connection ended at once");
                continue;
            }
            return Arrival {
                stream,
                from,
                first_byte: self.options.first_byte,
                guard: self.guard.clone(),
                name: Arc::clone(&self.name),
                place: Place {
                    _counted: self.connections.opened(&self.name),
                    _room: room,
                    _descriptor: descriptor,
                    _memory: memory,
                    close: Some(close),
                },
            };
        }
    }

    /// All connections that have proved what they had to. It never ends, and has no errors.
    pub fn into_stream(mut self) -> impl Stream<Item = io::Result<Connection>> + Send {
        if self.guard.tls.is_none() && self.guard.secret.is_none() {
            let next = async |mut acceptor: Self| {
                let connection = acceptor.accept().await.plain();
                Some((Ok(connection), acceptor))
            };
            return stream::unfold(self, next).left_stream();
        }
        // Whoever takes its time holds up nobody else.
        let (ready, connections) = mpsc::channel(READY);
        tokio::spawn(async move {
            loop {
                let arrival = tokio::select! {
                    arrival = self.accept() => arrival,
                    () = ready.closed() => return,
                };
                let ready = ready.clone();
                tokio::spawn(async move {
                    if let Some(connection) = arrival.prove().await {
                        // The server may have ended meanwhile.
                        let _ = ready.send(Ok(connection)).await;
                    }
                });
            }
        });
        let next = async |mut connections: mpsc::Receiver<_>| {
            let next = connections.recv().await?;
            Some((next, connections))
        };
        stream::unfold(connections, next).right_stream()
    }
}

/// What a connection takes until it has ended.
#[derive(Debug)]
pub(crate) struct Place {
    _counted: Counted,
    _room: OwnedSemaphorePermit,
    _descriptor: OwnedSemaphorePermit,
    _memory: Option<Share>,
    /// `None` once the listener has ended without closing its connections.
    pub(crate) close: Option<CloseSignal>,
}

/// A connection whose other side has yet to prove what it has to.
#[derive(Debug)]
pub struct Arrival {
    stream: TcpStream,
    from: SocketAddr,
    first_byte: Duration,
    guard: Guard,
    name: Arc<str>,
    place: Place,
}

impl Arrival {
    /// Nothing has to be proved.
    fn plain(self) -> Connection {
        let line = Line::new(Some(self.from), None);
        Connection::new(Wire::Plain(self.stream), line, self.first_byte, self.place)
    }

    /// Encrypts, and checks certificate and secret. `None`: it was refused, and the log says why.
    pub async fn prove(self) -> Option<Connection> {
        let (from, name, within) = (self.from, Arc::clone(&self.name), self.first_byte);
        let why = match tokio::time::timeout(within, self.proved()).await {
            Ok(Ok(connection)) => return Some(connection),
            Ok(Err(error)) => error,
            Err(_) => io::Error::new(io::ErrorKind::TimedOut, "it took too long to say who it is"),
        };
        if why.kind() == io::ErrorKind::PermissionDenied {
            tracing::warn!(listener = &*name, %from, %why, "a connection was refused");
        } else {
            tracing::debug!(listener = &*name, %from, %why, "a connection was refused");
        }
        None
    }

    async fn proved(self) -> io::Result<Connection> {
        let Self { stream, from, first_byte, guard, place, .. } = self;
        let is_changing = guard.takes_plain_text();
        let (mut certificate, mut valid_for) = (None, None);
        let mut wire = match guard.tls {
            Some((tls, purpose)) if is_encrypted(&stream, tls.plain_text()).await? => {
                let stream = tls.acceptor(purpose).accept(stream).await?;
                let shown = stream.get_ref().1.peer_certificates().and_then(<[_]>::first);
                if let (Purpose::Nodes, Some(shown)) = (purpose, shown) {
                    let denied = |why| io::Error::new(io::ErrorKind::PermissionDenied, why);
                    tls.check_node(shown).map_err(denied)?;
                }
                certificate = shown.and_then(Tls::owner);
                valid_for = shown.filter(|_| purpose != Purpose::Nodes).and_then(Tls::valid_for);
                Wire::Tls(Box::new(stream))
            }
            Some(_) | None => Wire::Plain(stream),
        };
        if let Some(secret) = &guard.secret {
            // While a cluster is changed over, some nodes have none yet.
            if !is_changing || secret::begins(wire.first_byte().await?) {
                secret.accept(&mut wire).await?;
            }
        }
        let line = Line::new(Some(from), certificate);
        Ok(Connection::new(wire, line, first_byte, place).expiring(valid_for))
    }
}

/// Whether a connection begins with a handshake; only asked where it may be without.
async fn is_encrypted(stream: &TcpStream, plain: PlainText) -> io::Result<bool> {
    match plain {
        PlainText::Refused => Ok(true),
        PlainText::Accepted | PlainText::Preferred => {
            let mut first = [0];
            let read = stream.peek(&mut first).await?;
            Ok(read == 1 && first[0] == HANDSHAKE)
        }
    }
}

#[cfg(test)]
#[path = "accept_test.rs"]
mod tests;
