//! Connections over the simulated network for tonic clients and servers. All received data is
//! recorded in the trace.

use std::future::Future;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use hyper_util::rt::TokioIo;
use kontiki_gateway::peer_info::PeerInfo;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tonic::transport::server::Connected;
use tonic::transport::{Channel, Endpoint, Uri};
use turmoil::net::{TcpListener, TcpStream};

use super::socket::Socket;
use super::{Addresses, Network, Role};
use crate::trace::{Event, Trace};

/// A connection that records the size and checksum of each read in the trace.
pub struct TracedStream {
    stream: TcpStream,
    /// Only connections between nodes have a limited bandwidth.
    socket: Option<Socket>,
    from: Arc<str>,
    to: Arc<str>,
    trace: Trace,
}

impl TracedStream {
    /// Adds a connection that `node` has accepted from another node to their network.
    pub(super) fn accepted_on(self, network: &Network, node: u32) -> Self {
        let origin = self.stream.peer_addr().expect("an accepted stream has a peer");
        let from = self.from[1..].parse().expect("only nodes connect to the peer port");
        Self { socket: Some(network.accept(origin, from, node)), ..self }
    }

    /// Reads the bytes that the link has transmitted.
    fn poll_transmitted(
        &mut self,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let Some(socket) = &self.socket else {
            return Pin::new(&mut self.stream).poll_read(cx, buf);
        };
        let peeked = self.stream.poll_peek(cx, &mut ReadBuf::new(&mut [0]));
        let limit = ready!(socket.poll_readable(cx, peeked))?.min(buf.remaining());
        let mut part = ReadBuf::new(buf.initialize_unfilled_to(limit));
        ready!(Pin::new(&mut self.stream).poll_read(cx, &mut part))?;
        let bytes = part.filled().len();
        socket.consume(bytes);
        buf.advance(bytes);
        Poll::Ready(Ok(()))
    }
}

impl AsyncRead for TracedStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buf.filled().len();
        let polled = self.poll_transmitted(cx, buf);
        if let Poll::Ready(Ok(())) = polled {
            let bytes = &buf.filled()[before..];
            self.trace.add(Event::Message {
                from: Arc::clone(&self.from),
                to: Arc::clone(&self.to),
                bytes: bytes.len(),
                crc: crc32c::crc32c(bytes),
            });
        }
        polled
    }
}

impl AsyncWrite for TracedStream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let Self { stream, socket, .. } = &mut *self;
        let write = |cx: &mut Context<'_>, bytes: &[u8]| Pin::new(stream).poll_write(cx, bytes);
        match socket {
            Some(socket) => socket.poll_write(cx, bytes, write),
            None => write(cx, bytes),
        }
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}

impl Connected for TracedStream {
    type ConnectInfo = PeerInfo;

    fn connect_info(&self) -> PeerInfo {
        PeerInfo::default()
    }
}

type DialFuture = Pin<Box<dyn Future<Output = io::Result<TokioIo<TracedStream>>> + Send>>;

/// Opens connections from one host.
#[derive(Clone)]
pub struct Connector {
    own: Arc<str>,
    addresses: Addresses,
    network: Option<(Network, Role)>,
    trace: Trace,
}

impl std::fmt::Debug for Connector {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Connector({})", self.own)
    }
}

impl Connector {
    /// Creates a connector for the host named `own`.
    pub fn new(own: &str, trace: Trace) -> Self {
        Self { own: own.into(), addresses: Addresses::default(), network: None, trace }
    }

    /// Resolves addresses through `addresses`, so that faults can redirect a node's peer
    /// connections.
    #[must_use]
    pub fn with_addresses(self, addresses: Addresses) -> Self {
        Self { addresses, ..self }
    }

    /// Adds this node's connections to the network between nodes.
    pub(super) fn on_network(self, network: Network, role: Role) -> Self {
        Self { network: Some((network, role)), ..self }
    }

    fn service(
        &self,
    ) -> impl tower::Service<
        Uri,
        Response = TokioIo<TracedStream>,
        Error = io::Error,
        Future = DialFuture,
    > + Clone
    + use<> {
        let this = self.clone();
        tower::service_fn(move |uri: Uri| -> DialFuture {
            let this = this.clone();
            Box::pin(async move {
                let Some(to) = uri.authority() else {
                    return Err(io::Error::other("address has no host"));
                };
                this.stream(to.as_str()).await.map(TokioIo::new)
            })
        })
    }

    /// Opens a plain TCP connection to `host:port`.
    pub async fn stream(&self, address: &str) -> io::Result<TracedStream> {
        let address = self.addresses.resolve(address);
        let stream = TcpStream::connect(address.as_str()).await?;
        let (from, to) = (Arc::from(address), Arc::clone(&self.own));
        let origin = stream.local_addr()?;
        let socket = self.network.as_ref().map(|(network, role)| network.attach(origin, *role));
        let socket = socket.map(|it| it.ok_or(io::ErrorKind::ConnectionReset)).transpose()?;
        Ok(TracedStream { stream, socket, from, to, trace: self.trace.clone() })
    }

    /// Returns a gRPC channel that connects on first use.
    pub fn lazy_channel(&self, endpoint: &Endpoint) -> Channel {
        endpoint.connect_with_connector_lazy(self.service())
    }

    /// Connects a gRPC channel.
    pub async fn connect_channel(
        &self,
        endpoint: &Endpoint,
    ) -> Result<Channel, tonic::transport::Error> {
        endpoint.connect_with_connector(self.service()).await
    }
}

/// Listens on a port of this host and returns the stream of incoming connections.
pub async fn listen(
    own: &str,
    port: u16,
    trace: Trace,
) -> io::Result<impl tokio_stream::Stream<Item = io::Result<TracedStream>> + Send> {
    let listener = TcpListener::bind(("0.0.0.0", port)).await?;
    let own: Arc<str> = format!("{own}:{port}").into();
    Ok(futures_util::stream::unfold((listener, own, trace), |(listener, own, trace)| async move {
        let accepted = listener.accept().await.map(|(stream, peer)| {
            let from = turmoil::reverse_lookup(peer.ip()).unwrap_or_default();
            let (from, to) = (from.into(), Arc::clone(&own));
            TracedStream { stream, socket: None, from, to, trace: trace.clone() }
        });
        Some((accepted, (listener, own, trace)))
    }))
}
