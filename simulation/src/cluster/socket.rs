//! The socket buffers of one connection between two nodes.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::task::{Context, Poll, Waker, ready};

use parking_lot::Mutex;

use super::network::Role;
use crate::history::Ms;

/// The size of a socket's send buffer.
pub(super) const BUFFER_BYTES: usize = 256 << 10;
/// The highest latency of any fault. turmoil has dropped the bytes that take longer.
pub(super) const LOST_AFTER_MS: Ms = 1_000;

/// One direction of a connection.
#[derive(Default)]
pub(super) struct Pipe {
    pub(super) from: u32,
    pub(super) to: u32,
    /// Orders the pipes by their last packet.
    pub(super) last_turn: u64,
    /// Bytes in the send buffer.
    unsent: usize,
    /// Bytes that were transmitted, but not read yet.
    readable: usize,
    is_blocked: bool,
    is_powered_off: bool,
    is_reader_closed: bool,
    /// How long written bytes have failed to arrive; `None` unless the reader waits for turmoil.
    missing_ms: Option<Ms>,
    reader: Option<Waker>,
    writer: Option<Waker>,
}

impl Pipe {
    pub(super) fn unsent(&self) -> usize {
        self.unsent
    }

    /// Whether there are bytes to transmit, and no blackhole holds them back.
    pub(super) fn has_data(&self) -> bool {
        self.unsent > 0 && !self.is_blocked
    }

    fn is_idle(&self) -> bool {
        self.unsent + self.readable == 0 && !self.is_blocked && !self.is_powered_off
    }

    pub(super) fn suspend_read(&mut self) {
        self.missing_ms = None;
    }

    pub(super) fn power_off(&mut self) {
        (self.unsent, self.is_powered_off) = (0, true);
    }

    pub(super) fn transmit(&mut self, bytes: usize) {
        self.unsent -= bytes;
        self.readable += bytes;
        // turmoil wakes a reader that waits for it. Like Linux, wake a writer only for a third of
        // the buffer.
        let reader = self.reader.take_if(|_| bytes > 0 && self.missing_ms.is_none());
        let writer = self.writer.take_if(|_| self.unsent <= BUFFER_BYTES * 2 / 3);
        reader.into_iter().chain(writer).for_each(Waker::wake);
    }

    pub(super) fn set_blocked(&mut self, is_blocked: bool) {
        if std::mem::replace(&mut self.is_blocked, is_blocked) && !is_blocked {
            self.wake();
        }
    }

    fn wake(&mut self) {
        self.reader.take().into_iter().chain(self.writer.take()).for_each(Waker::wake);
    }
}

/// The state that both ends of a connection share.
pub(super) struct Connection {
    /// The address of the dialing end.
    pub(super) origin: SocketAddr,
    /// `None` until the dialing node learns that the connection was accepted.
    pub(super) role: Option<Role>,
    /// The direction from the dialing node, and the opposite one.
    pub(super) pipes: [Pipe; 2],
    is_reset: bool,
    /// How long one of the directions has delivered nothing.
    silent_ms: Ms,
    /// Whether the dialing end has given up, which the other end does not learn.
    is_timed_out: bool,
}

impl Connection {
    pub(super) fn new(origin: SocketAddr, from: u32, to: u32) -> Self {
        let pipes = [(from, to), (to, from)].map(|(from, to)| Pipe { from, to, ..Pipe::default() });
        Self { origin, role: None, pipes, is_reset: false, silent_ms: 0, is_timed_out: false }
    }

    /// Whether both ends are open.
    pub(super) fn is_open(&self) -> bool {
        !self.is_reset && self.pipes.iter().all(|pipe| !pipe.is_reader_closed)
    }

    /// Whether neither end is open.
    pub(super) fn is_closed(&self) -> bool {
        let [forward, back] = &self.pipes;
        self.is_reset
            || (forward.is_reader_closed && (back.is_reader_closed || self.role.is_none()))
    }

    /// Whether no bytes are in transit, and the last step saw no fault.
    pub(super) fn is_idle(&self) -> bool {
        self.silent_ms == 0 && self.pipes[0].is_idle() && self.pipes[1].is_idle()
    }

    /// Whether either direction is cut.
    pub(super) fn is_cut(&self, is_cut: impl Fn(u32, u32) -> bool) -> bool {
        let Pipe { from, to, .. } = self.pipes[0];
        is_cut(from, to) || is_cut(to, from)
    }

    pub(super) fn reset(&mut self) {
        self.is_reset = true;
        self.pipes.iter_mut().for_each(Pipe::wake);
    }

    /// Resets a connection that has lost bytes, once its link works. turmoil does not retransmit,
    /// so the shortest loss would otherwise last until the keepalive timeout.
    /// Also applies the `TCP_USER_TIMEOUT` of dedicated connections. Call it in every step in which
    /// the connection is not idle, or has a fault.
    pub(super) fn detect_loss(&mut self, ack_timeout_ms: Ms, is_cut: impl Fn(u32, u32) -> bool) {
        let mut is_lost = false;
        for pipe in self.pipes.iter_mut().filter(|pipe| pipe.unsent + pipe.readable > 0) {
            pipe.missing_ms = pipe.missing_ms.map(|ms| ms + 1);
            is_lost |= pipe.missing_ms > Some(LOST_AFTER_MS);
        }
        let works =
            |pipe: &Pipe| !pipe.is_blocked && !pipe.is_powered_off && !is_cut(pipe.from, pipe.to);
        self.silent_ms = if self.pipes.iter().all(works) { 0 } else { self.silent_ms + 1 };
        if is_lost && self.is_open() && self.silent_ms == 0 {
            self.reset();
        } else if self.silent_ms == ack_timeout_ms && self.role == Some(Role::Dedicated) {
            self.is_timed_out = true;
            self.pipes.iter_mut().for_each(Pipe::wake);
        }
    }

    fn require_intact(&self, end: &Socket) -> io::Result<()> {
        if self.is_timed_out && end.outbound == 0 {
            return Err(io::ErrorKind::TimedOut.into());
        }
        if self.is_reset { Err(io::ErrorKind::ConnectionReset.into()) } else { Ok(()) }
    }
}

/// One end of a connection.
pub(super) struct Socket {
    connection: Arc<Mutex<Connection>>,
    /// The indexes of this end's pipes.
    outbound: usize,
    inbound: usize,
}

impl Socket {
    pub(super) fn accepted(connection: Arc<Mutex<Connection>>) -> Self {
        Self { connection, outbound: 1, inbound: 0 }
    }

    pub(super) fn dialed(connection: Arc<Mutex<Connection>>, role: Role) -> Self {
        connection.lock().role = Some(role);
        Self { connection, outbound: 0, inbound: 1 }
    }

    /// Returns how many bytes may be read; 0 at the end of the stream. `peeked` is the result of
    /// peeking into turmoil's stream.
    pub(super) fn poll_readable(
        &self,
        cx: &Context<'_>,
        peeked: Poll<io::Result<usize>>,
    ) -> Poll<io::Result<usize>> {
        let mut connection = self.connection.lock();
        connection.require_intact(self)?;
        let pipe = &mut connection.pipes[self.inbound];
        pipe.reader = Some(cx.waker().clone());
        pipe.missing_ms = peeked.is_pending().then_some(pipe.missing_ms.unwrap_or(0));
        if pipe.is_blocked {
            return Poll::Pending;
        }
        match (ready!(peeked)?, pipe.readable) {
            (0, _) => Poll::Ready(Ok(0)),
            (_, 0) => Poll::Pending,
            (_, readable) => Poll::Ready(Ok(readable)),
        }
    }

    /// Records a read.
    pub(super) fn consume(&self, bytes: usize) {
        self.connection.lock().pipes[self.inbound].readable -= bytes;
    }

    /// Passes the bytes that fit into the send buffer to `write`.
    pub(super) fn poll_write(
        &self,
        cx: &mut Context<'_>,
        bytes: &[u8],
        write: impl FnOnce(&mut Context<'_>, &[u8]) -> Poll<io::Result<usize>>,
    ) -> Poll<io::Result<usize>> {
        let mut connection = self.connection.lock();
        connection.require_intact(self)?;
        let hides_reset = connection.pipes[self.inbound].is_blocked;
        let pipe = &mut connection.pipes[self.outbound];
        if pipe.unsent == BUFFER_BYTES {
            pipe.writer = Some(cx.waker().clone());
            return Poll::Pending;
        }
        let bytes = &bytes[..bytes.len().min(BUFFER_BYTES - pipe.unsent)];
        let written = match ready!(write(cx, bytes)) {
            Err(_) if hides_reset => bytes.len(),
            result => result?,
        };
        pipe.unsent += written;
        Poll::Ready(Ok(written))
    }
}

impl Drop for Socket {
    fn drop(&mut self) {
        let pipes = &mut self.connection.lock().pipes;
        pipes[self.inbound].is_reader_closed = true;
        (pipes[self.inbound].reader, pipes[self.outbound].writer) = (None, None);
    }
}
