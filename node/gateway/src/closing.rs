//! Makes a listener and its connections follow the node's [`ServingState`].

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use futures_util::FutureExt as _;
use kontiki_broker::ServingState;
use tokio::net::{TcpListener, TcpSocket, TcpStream, ToSocketAddrs};
use tokio::sync::{oneshot, watch};
use tokio::time::{Instant, sleep, sleep_until, timeout};

/// The interval between attempts to bind the port again.
const BIND_RETRY: Duration = Duration::from_secs(1);
/// The time in which the connections of a draining node can end in their protocol's own way.
const DRAIN_GRACE: Duration = Duration::from_secs(1);
/// The time for which a new connection waits for a node that is catching up.
const CATCH_UP_WAIT: Duration = Duration::from_secs(3);

/// The number of connections that can wait to be accepted, unless `net.core.somaxconn` is lower.
/// Tokio's default of 128 overflows when the clients of a failed node reconnect.
const BACKLOG: u32 = 16_384;

/// Listens on the first address that can be bound.
async fn listen(address: impl ToSocketAddrs) -> io::Result<TcpListener> {
    let bind = |address: SocketAddr| {
        let socket = if address.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
        socket.set_reuseaddr(true)?;
        socket.bind(address)?;
        socket.listen(BACKLOG)
    };
    let unresolved = io::Error::new(io::ErrorKind::InvalidInput, "the host name has no address");
    let mut bound = Err(unresolved);
    for address in tokio::net::lookup_host(address).await? {
        bound = bound.or_else(|_| bind(address));
    }
    bound
}

/// Resolves to `Ok` when the connection must close.
pub(crate) type CloseSignal = oneshot::Receiver<()>;

/// The users of a listener.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Audience {
    /// Only applications, which try their next address if the port is closed.
    Applications,
    /// Applications that use AMQP, which even a partly isolated node cannot serve.
    AmqpApplications,
    /// Operators too, who must reach a node that is isolated or catching up.
    Operators,
}

/// The state of a listener's node. The default always serves.
#[derive(Debug, Clone)]
pub(crate) struct StateWatch(pub(crate) watch::Receiver<ServingState>);

impl Default for StateWatch {
    fn default() -> Self {
        Self(watch::channel(ServingState::Serving).1)
    }
}

impl StateWatch {
    async fn until(mut self, condition: impl Fn(ServingState) -> bool) {
        if self.0.wait_for(|state| condition(*state)).await.is_err() {
            std::future::pending::<()>().await;
        }
    }

    /// Resolves when the node begins to send its clients elsewhere. Operators can connect to a node
    /// that is isolated already.
    pub(crate) async fn began_draining(self) {
        let first = *self.0.borrow();
        let is_exempt = |state| state == ServingState::Isolated && state == first;
        self.until(|state| state >= ServingState::Isolated && !is_exempt(state)).await;
    }

    /// Resolves when the node shuts down.
    pub(crate) async fn stopping(self) {
        self.until(|state| state == ServingState::Stopping).await;
    }
}

/// A listening socket that can be closed and opened again.
#[derive(Debug)]
pub(crate) struct ClosableListener {
    /// `None` while the listener is closed.
    socket: Option<TcpListener>,
    address: SocketAddr,
    pub(crate) node: StateWatch,
    pub(crate) audience: Audience,
    /// The last state that the listener has followed.
    state: ServingState,
    connections: Vec<oneshot::Sender<()>>,
    /// The connections that were open when the node began to drain, and when they are aborted.
    draining: (Vec<oneshot::Sender<()>>, Instant),
}

impl ClosableListener {
    pub(crate) async fn bind(address: &str) -> io::Result<Self> {
        let socket = listen(address).await?;
        Ok(Self {
            address: socket.local_addr()?,
            socket: Some(socket),
            node: StateWatch::default(),
            audience: Audience::Applications,
            state: ServingState::Serving,
            connections: Vec::new(),
            draining: (Vec::new(), Instant::now()),
        })
    }

    pub(crate) fn address(&self) -> SocketAddr {
        self.address
    }

    /// Accepts the next connection. Canceling it closes one that waits for the node to catch up.
    pub(crate) async fn accept(&mut self) -> io::Result<(TcpStream, SocketAddr, CloseSignal)> {
        loop {
            self.follow_state().await?;
            let known = self.state;
            let next = async { Some(self.socket.as_ref()?.accept().await) };
            let accepted = tokio::select! {
                biased;
                () = self.node.clone().until(|state| state != known) => continue,
                () = sleep_until(self.draining.1), if !self.draining.0.is_empty() => None,
                Some(accepted) = next => Some(accepted?),
            };
            match accepted {
                Some((stream, from)) if self.admits().await => {
                    return Ok((stream, canonical(from), self.register()));
                }
                // The connections in the backlog have waited too.
                Some(_) => self.close_backlog(),
                // A connection may have closed already.
                None => self.draining.0.drain(..).for_each(|it| it.send(()).unwrap_or_default()),
            }
        }
    }

    async fn follow_state(&mut self) -> io::Result<()> {
        let state = *self.node.0.borrow();
        let (drains_from, closed_from) = match self.audience {
            Audience::Applications => (ServingState::Isolated, ServingState::Isolated),
            Audience::AmqpApplications => {
                (ServingState::PartlyIsolated, ServingState::PartlyIsolated)
            }
            Audience::Operators => (ServingState::Isolated, ServingState::Removed),
        };
        if std::mem::replace(&mut self.state, state) != state && state >= drains_from {
            self.draining.0.append(&mut self.connections);
            self.draining.1 = Instant::now() + DRAIN_GRACE;
        }
        if state >= closed_from {
            self.socket = None;
        } else if self.socket.is_none() {
            let bound = listen(self.address).await;
            if bound.is_err() {
                sleep(BIND_RETRY).await;
            }
            self.socket = Some(bound?);
        }
        Ok(())
    }

    /// Delays a connection while the node is catching up, so that its first calls do not fail.
    async fn admits(&self) -> bool {
        if self.audience == Audience::Operators || self.state != ServingState::CatchingUp {
            return true;
        }
        let changed = self.node.clone().until(|state| state != ServingState::CatchingUp);
        timeout(CATCH_UP_WAIT, changed).await.is_ok()
            && *self.node.0.borrow() == ServingState::Serving
    }

    fn close_backlog(&self) {
        let Some(socket) = &self.socket else { return };
        while let Some(Ok(_)) = socket.accept().now_or_never() {}
    }

    fn register(&mut self) -> CloseSignal {
        // Remove closed connections only when the vector is full, so that the amortized cost per
        // connection is constant.
        if self.connections.len() == self.connections.capacity() {
            self.connections.retain(|connection| !connection.is_closed());
            self.connections.reserve(self.connections.len());
        }
        let (sender, receiver) = oneshot::channel();
        self.connections.push(sender);
        receiver
    }
}

/// A listener on `[::]` sees an IPv4 client as `::ffff:a.b.c.d`. Returns the IPv4 address, so that
/// a client has the same address on all listeners, in the audit log and for login throttling.
fn canonical(mut address: SocketAddr) -> SocketAddr {
    address.set_ip(address.ip().to_canonical());
    address
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_ipv4_mapped_addresses_are_converted() {
        let convert = |text: &str| canonical(text.parse().unwrap()).to_string();
        assert_eq!(convert("[::ffff:10.0.0.1]:7"), "10.0.0.1:7");
        for address in ["10.0.0.1:7", "[::1]:7", "[fe80::1%2]:7"] {
            assert_eq!(convert(address), address);
        }
    }
}
