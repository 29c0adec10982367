//! An accepted connection, in plain text or with TLS.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use tokio::io::{AsyncBufReadExt as _, AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::time::Sleep;
use tokio_rustls::server::TlsStream;
use tonic::transport::server::Connected;

use crate::accept::ConnectionResources;
use crate::peer_info::PeerInfo;

/// The byte stream of a connection.
#[derive(Debug)]
pub(crate) enum Transport {
    /// Plain TCP.
    Plain(TcpStream),
    /// TLS over TCP.
    Tls(Box<TlsStream<TcpStream>>),
}

impl Transport {
    /// Peeks at the first byte. Returns `None` if the peer has closed the connection.
    pub(crate) async fn first_byte(&mut self) -> io::Result<Option<u8>> {
        match self {
            Self::Plain(stream) => {
                let mut first = [0];
                let read = stream.peek(&mut first).await?;
                Ok((read == 1).then_some(first[0]))
            }
            Self::Tls(stream) => Ok(stream.fill_buf().await?.first().copied()),
        }
    }
}

/// An accepted connection with timeouts and rate limiting. Dropping it frees its listener slot.
#[derive(Debug)]
pub struct Connection {
    transport: Transport,
    peer_info: PeerInfo,
    /// Fires if the client sends nothing after connecting; `None` once data has arrived.
    first_byte_timer: Option<Pin<Box<Sleep>>>,
    /// Set while the principal exceeds its byte rate quota: reads and writes wait for this timer.
    throttle: Option<Pin<Box<Sleep>>>,
    /// Fires when the client certificate expires.
    expiry: Option<Pin<Box<Sleep>>>,
    resources: ConnectionResources,
    is_closed: bool,
}

impl Connection {
    pub(crate) fn new(
        transport: Transport,
        peer_info: PeerInfo,
        first_byte: Duration,
        resources: ConnectionResources,
    ) -> Self {
        let first_byte_timer = Some(Box::pin(tokio::time::sleep(first_byte)));
        Self {
            transport,
            peer_info,
            first_byte_timer,
            throttle: None,
            expiry: None,
            resources,
            is_closed: false,
        }
    }

    /// Makes reads fail once the client's certificate expires, `after` from now. TLS itself checks
    /// expiry only during the handshake.
    pub(crate) fn with_expiry(self, after: Option<Duration>) -> Self {
        Self { expiry: after.map(|after| Box::pin(tokio::time::sleep(after))), ..self }
    }

    /// Returns the peer's address, certificate and quota.
    pub fn peer_info(&self) -> &PeerInfo {
        &self.peer_info
    }

    /// Whether the connection uses TLS.
    pub fn is_encrypted(&self) -> bool {
        matches!(self.transport, Transport::Tls(_))
    }

    /// Waits while the connection is throttled. Fails once the listener or an operator has closed
    /// the connection.
    fn poll_throttle(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        if let Some(close) = &mut self.resources.close
            && let Poll::Ready(signal) = Pin::new(close).poll(context)
        {
            (self.resources.close, self.is_closed) = (None, signal.is_ok());
        }
        let registration = self.resources.registration.as_mut();
        if self.is_closed || registration.is_some_and(|it| it.poll_closed(context).is_ready()) {
            return Poll::Ready(Err(io::ErrorKind::ConnectionAborted.into()));
        }
        if let Some(throttle) = &mut self.throttle {
            std::task::ready!(throttle.as_mut().poll(context));
            self.throttle = None;
        }
        Poll::Ready(Ok(()))
    }

    fn record_read(&mut self, bytes: usize) {
        if let Some(registration) = &self.resources.registration {
            registration.record().count_read(bytes);
        }
        self.record_transfer(bytes);
    }

    fn record_written(&mut self, written: &io::Result<usize>) {
        let bytes = written.as_ref().copied().unwrap_or_default();
        if let Some(registration) = &self.resources.registration {
            registration.record().count_written(bytes);
        }
        self.record_transfer(bytes);
    }

    fn record_transfer(&mut self, bytes: usize) {
        if let Some(throttle) = self.peer_info.record_transfer(bytes) {
            self.throttle = Some(Box::pin(tokio::time::sleep(throttle)));
        }
    }
}

impl Connected for Connection {
    type ConnectInfo = PeerInfo;

    fn connect_info(&self) -> PeerInfo {
        self.peer_info.clone()
    }
}

impl AsyncRead for Connection {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if self.expiry.as_mut().is_some_and(|expiry| expiry.as_mut().poll(context).is_ready()) {
            let reason = "the client certificate has expired";
            return Poll::Ready(Err(io::Error::new(io::ErrorKind::PermissionDenied, reason)));
        }
        std::task::ready!(self.poll_throttle(context))?;
        let before = buffer.filled().len();
        let read = match self
            .peer_info
            .chunk_bytes_max()
            .filter(|chunk_max| *chunk_max < buffer.remaining())
        {
            None => Pin::new(&mut self.transport).poll_read(context, buffer),
            Some(chunk_max) => {
                let mut part = ReadBuf::new(buffer.initialize_unfilled_to(chunk_max));
                let read = Pin::new(&mut self.transport).poll_read(context, &mut part);
                let bytes = part.filled().len();
                buffer.advance(bytes);
                read
            }
        };
        let bytes = buffer.filled().len() - before;
        if bytes > 0 {
            self.first_byte_timer = None;
            self.record_read(bytes);
        }
        if read.is_pending()
            && let Some(first_byte_timer) = &mut self.first_byte_timer
            && first_byte_timer.as_mut().poll(context).is_ready()
        {
            let reason = "no data received on a new connection before the timeout";
            return Poll::Ready(Err(io::Error::new(io::ErrorKind::TimedOut, reason)));
        }
        read
    }
}

impl AsyncWrite for Connection {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        std::task::ready!(self.poll_throttle(context))?;
        let chunk_max = self.peer_info.chunk_bytes_max().unwrap_or(bytes.len()).min(bytes.len());
        let written = Pin::new(&mut self.transport).poll_write(context, &bytes[..chunk_max]);
        let written = std::task::ready!(written);
        self.record_written(&written);
        Poll::Ready(written)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.transport).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.transport).poll_shutdown(context)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        if self.peer_info.chunk_bytes_max().is_some() {
            // Under a rate limit, each write is small, so write only the first buffer. The caller
            // writes the others later.
            let first = slices.iter().find(|slice| !slice.is_empty());
            return self.poll_write(context, first.map_or(&[][..], |slice| &**slice));
        }
        let written = Pin::new(&mut self.transport).poll_write_vectored(context, slices);
        let written = std::task::ready!(written);
        self.record_written(&written);
        Poll::Ready(written)
    }

    fn is_write_vectored(&self) -> bool {
        self.transport.is_write_vectored()
    }
}

/// Evaluates an expression on the inner stream, whether plain or TLS.
macro_rules! delegate {
    ($transport:expr, $stream:ident => $call:expr) => {
        match $transport {
            Transport::Plain($stream) => $call,
            Transport::Tls($stream) => $call,
        }
    };
}

impl AsyncRead for Transport {
    fn poll_read(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        delegate!(self.get_mut(), stream => Pin::new(stream).poll_read(context, buffer))
    }
}

impl AsyncWrite for Transport {
    fn poll_write(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        delegate!(self.get_mut(), stream => Pin::new(stream).poll_write(context, bytes))
    }

    fn poll_flush(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        delegate!(self.get_mut(), stream => Pin::new(stream).poll_flush(context))
    }

    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        delegate!(self.get_mut(), stream => Pin::new(stream).poll_shutdown(context))
    }

    fn poll_write_vectored(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        delegate!(self.get_mut(), stream => Pin::new(stream).poll_write_vectored(context, slices))
    }

    fn is_write_vectored(&self) -> bool {
        delegate!(self, stream => stream.is_write_vectored())
    }
}
