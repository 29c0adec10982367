//! Closes a listener and its connections while the node must not serve clients.

use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use tokio::net::{TcpListener, TcpSocket, TcpStream, ToSocketAddrs};
use tokio::sync::{oneshot, watch};

/// The interval between attempts to bind the port again.
const BIND_RETRY: Duration = Duration::from_secs(1);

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

/// A listening socket that can be closed and opened again.
#[derive(Debug)]
pub(crate) struct ClosableListener {
    /// `None` while the listener is closed.
    socket: Option<TcpListener>,
    address: SocketAddr,
    closed: watch::Receiver<bool>,
    connections: Vec<oneshot::Sender<()>>,
}

impl ClosableListener {
    pub(crate) async fn bind(address: &str) -> io::Result<Self> {
        let socket = listen(address).await?;
        let (address, closed) = (socket.local_addr()?, watch::channel(false).1);
        Ok(Self { socket: Some(socket), address, closed, connections: Vec::new() })
    }

    pub(crate) fn address(&self) -> SocketAddr {
        self.address
    }

    pub(crate) fn close_while(&mut self, closed: watch::Receiver<bool>) {
        self.closed = closed;
    }

    /// Accepts the next connection. Cancel safe.
    pub(crate) async fn accept(&mut self) -> io::Result<(TcpStream, SocketAddr, CloseSignal)> {
        loop {
            let Some(socket) = &self.socket else {
                self.reopen().await?;
                continue;
            };
            tokio::select! {
                biased;
                () = wait_for_value(&mut self.closed, true) => {}
                accepted = socket.accept() => {
                    let (stream, from) = accepted?;
                    return Ok((stream, canonical(from), self.register()));
                }
            }
            self.socket = None;
            for connection in self.connections.drain(..) {
                // The connection may have closed already.
                let _ = connection.send(());
            }
        }
    }

    async fn reopen(&mut self) -> io::Result<()> {
        wait_for_value(&mut self.closed, false).await;
        match listen(self.address).await {
            Ok(socket) => {
                self.socket = Some(socket);
                Ok(())
            }
            Err(error) => {
                tokio::time::sleep(BIND_RETRY).await;
                Err(error)
            }
        }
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

async fn wait_for_value(closed: &mut watch::Receiver<bool>, value: bool) {
    if closed.wait_for(|closed| *closed == value).await.is_err() {
        std::future::pending::<()>().await;
    }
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
