//! The output buffer of a connection. Channels append frames without blocking, and write a small
//! amount themselves if the socket takes it at once. The connection's task writes the rest, and
//! heartbeats when idle.

use std::future::poll_fn;
use std::io::{self, IoSlice};
use std::pin::{Pin, pin};
use std::sync::{Arc, OnceLock, Weak};
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use amq_protocol::protocol::AMQPClass;
use kontiki_broker::memory::{Memory, Share, UnreadResponse};
use kontiki_lock::Mutex;
use tokio::io::{AsyncWrite, AsyncWriteExt as _};
use tokio::sync::Notify;
use tokio::time::{Instant, sleep};

use crate::gauge::{Gauge, GaugeGuard};
use crate::wire::encode::Frames;
use crate::wire::frame::FrameKind;

/// Deliveries pause while this many bytes of deliveries are unwritten.
const DELIVERY_BYTES_MAX: usize = 512 << 10;
/// The connection stops processing AMQP methods while this many bytes of responses wait to be
/// written to the socket.
const RESPONSE_BYTES_MAX: usize = 8 << 20;
/// A channel writes at most this many bytes itself. The connection's task writes more, in parallel
/// with the channel's work.
const DIRECT_BYTES_MAX: usize = 64 << 10;
/// Heartbeat timers fire at multiples of this period, so that connections share wakeups. It must
/// divide the shortest heartbeat interval evenly.
const HEARTBEAT_GRID_MS: u32 = 250;

/// The sending half of a connection's socket.
pub(crate) type Writer = Box<dyn AsyncWrite + Send + Unpin>;

/// Frames leave the buffer only under this lock, which keeps them in order.
type SocketLock = tokio::sync::Mutex<Writer>;

/// The frames that wait to be written to a connection's socket. Deliveries and responses have
/// separate size limits, so unread deliveries do not block publishes or acknowledgements.
pub(crate) struct Output {
    pub(crate) deliveries: Arc<Gauge>,
    pub(crate) responses: Arc<Gauge>,
    memory: Arc<Memory>,
    state: Mutex<OutputState>,
    /// The socket, and the waker of the connection's task, which the socket must always wake.
    socket: OnceLock<(Weak<SocketLock>, Waker)>,
    added: Notify,
    aborted: Notify,
}

/// Heartbeat schedule of a connection.
#[derive(Clone, Copy)]
pub(crate) struct HeartbeatSchedule {
    /// Maximum idle time before a heartbeat is sent.
    pub(crate) interval: Duration,
    /// A reference instant shared by all connections, so that their heartbeat timers fire together.
    pub(crate) epoch: Instant,
}

impl HeartbeatSchedule {
    /// Returns the time until a heartbeat is due after a write. It is shortened so that timers fire
    /// at multiples of `HEARTBEAT_GRID_MS`, and connections share wakeups.
    fn time_left(self, written_at: Instant) -> Duration {
        let late_ms = (written_at - self.epoch).subsec_millis() % HEARTBEAT_GRID_MS;
        self.interval.saturating_sub(Duration::from_millis(late_ms.into()) + written_at.elapsed())
    }
}

#[derive(Default)]
struct OutputState {
    chunks: Vec<Chunk>,
    /// Whether the buffer is closed. Further frames are dropped.
    closed: bool,
    /// Start time of the write in progress.
    write_started_at: Option<Instant>,
    /// Time of the last write, which postpones the next heartbeat.
    written_at: Option<Instant>,
}

struct Chunk {
    bytes: Vec<u8>,
    _reservations: (GaugeGuard, Share),
}

impl Output {
    pub(crate) fn new(memory: &Arc<Memory>) -> Arc<Self> {
        let output = Arc::new(Self {
            deliveries: Gauge::new(DELIVERY_BYTES_MAX),
            responses: Gauge::new(RESPONSE_BYTES_MAX),
            memory: Arc::clone(memory),
            state: Mutex::default(),
            socket: OnceLock::new(),
            added: Notify::new(),
            aborted: Notify::new(),
        });
        memory.watch(Arc::<Self>::downgrade(&output));
        output
    }

    /// Sends a method through the connection's task.
    pub(crate) fn method(&self, channel: u16, method: &AMQPClass) {
        let mut frames = Frames::new(channel);
        frames.method(method);
        self.respond(frames);
        self.added.notify_one();
    }

    /// Buffers responses until the next [`flush`](Self::flush).
    pub(crate) fn respond(&self, frames: Frames) {
        self.add(frames.bytes, &self.responses);
    }

    /// Buffers deliveries until the next [`flush`](Self::flush).
    pub(crate) fn deliver(&self, frames: Frames) {
        self.add(frames.bytes, &self.deliveries);
    }

    fn add(&self, bytes: Vec<u8>, gauge: &Arc<Gauge>) {
        if bytes.is_empty() {
            return;
        }
        let size = bytes.capacity() + size_of::<Chunk>();
        let mut state = self.state.lock();
        if !state.closed {
            state.chunks.push(Chunk {
                bytes,
                _reservations: (gauge.add(size), self.memory.force_reserve(size)),
            });
        }
    }

    /// Sends the buffered frames. A channel calls this whenever it begins to wait.
    pub(crate) fn flush(&self) {
        let bytes = self.unwritten();
        if bytes > DIRECT_BYTES_MAX || (bytes > 0 && !self.try_write()) {
            self.added.notify_one();
        }
    }

    fn unwritten(&self) -> usize {
        self.deliveries.used() + self.responses.used()
    }

    /// Writes what the socket takes at once. Returns whether that was everything.
    fn try_write(&self) -> bool {
        let Some((socket, waker)) = self.socket.get() else { return false };
        let Some(socket) = socket.upgrade() else { return false };
        let Ok(mut writer) = socket.try_lock() else { return false };
        let mut chunks = {
            let mut state = self.state.lock();
            // After the close, the connection's task may have given up in the middle of a frame.
            if state.closed || state.chunks.is_empty() {
                return false;
            }
            state.written_at = Some(Instant::now());
            std::mem::take(&mut state.chunks)
        };
        let mut context = Context::from_waker(waker);
        let polled = Pin::new(&mut *writer).poll_write_vectored(&mut context, &slices_of(&chunks));
        let mut written = match polled {
            Poll::Ready(Ok(written)) => written,
            Poll::Pending => 0,
            // TLS may have taken some of the bytes, so they must not be written again.
            Poll::Ready(Err(_)) => {
                self.close();
                self.aborted.notify_one();
                return false;
            }
        };
        chunks.retain_mut(|Chunk { bytes, .. }| {
            let count = written.min(bytes.len());
            written -= count;
            bytes.drain(..count);
            !bytes.is_empty()
        });
        if chunks.is_empty() {
            return matches!(Pin::new(&mut *writer).poll_flush(&mut context), Poll::Ready(Ok(())));
        }
        self.state.lock().chunks.splice(..0, chunks);
        false
    }

    /// Closes the buffer. The writer exits after writing the remaining frames.
    pub(crate) fn close(&self) {
        self.state.lock().closed = true;
        self.added.notify_one();
    }

    /// Writes frames and heartbeats until the buffer is closed.
    pub(crate) async fn run(
        &self,
        socket: &Arc<SocketLock>,
        heartbeats: HeartbeatSchedule,
    ) -> io::Result<()> {
        let ended = tokio::select! {
            biased;
            ended = self.write_all(socket, heartbeats) => ended,
            () = self.aborted.notified() => {
                Err(io::Error::other("write failed, or client is not reading and memory is low"))
            }
        };
        *self.state.lock() = OutputState { closed: true, ..OutputState::default() };
        ended
    }

    async fn write_all(
        &self,
        socket: &Arc<SocketLock>,
        heartbeats: HeartbeatSchedule,
    ) -> io::Result<()> {
        let waker = poll_fn(|context| Poll::Ready(context.waker().clone())).await;
        self.socket.get_or_init(|| (Arc::downgrade(socket), waker));
        // Writes do not reset this timer: it is set again when it fires.
        let mut timer = pin!(sleep(heartbeats.time_left(Instant::now())));
        loop {
            let has_fired = tokio::select! {
                biased;
                () = self.added.notified() => false,
                () = &mut timer => true,
            };
            if has_fired && heartbeats.time_left(self.written_at()).is_zero() {
                let mut heartbeat = Frames::new(0);
                heartbeat.frame(FrameKind::Heartbeat, |_| {});
                self.respond(heartbeat);
            }
            let mut writer = socket.lock().await;
            if self.write_buffered(&mut writer).await? {
                return Ok(());
            }
            if has_fired {
                timer.set(sleep(heartbeats.time_left(self.written_at())));
            }
        }
    }

    fn written_at(&self) -> Instant {
        self.state.lock().written_at.unwrap_or_else(Instant::now)
    }

    /// Writes the buffered frames. Returns whether they were the last.
    async fn write_buffered(&self, writer: &mut Writer) -> io::Result<bool> {
        let (chunks, closed) = {
            let mut state = self.state.lock();
            state.write_started_at = Some(Instant::now());
            (std::mem::take(&mut state.chunks), state.closed)
        };
        let mut slices = slices_of(&chunks);
        let mut rest = &mut slices[..];
        while !rest.is_empty() {
            match writer.write_vectored(rest).await? {
                0 => return Err(io::ErrorKind::WriteZero.into()),
                written => IoSlice::advance_slices(&mut rest, written),
            }
            let (mut state, now) = (self.state.lock(), Some(Instant::now()));
            (state.write_started_at, state.written_at) = (now, now);
        }
        writer.flush().await?;
        self.state.lock().write_started_at = None;
        Ok(closed)
    }
}

fn slices_of(chunks: &[Chunk]) -> Vec<IoSlice<'_>> {
    chunks.iter().map(|chunk| IoSlice::new(&chunk.bytes)).collect()
}

impl UnreadResponse for Output {
    fn pending(&self) -> Option<(usize, Instant)> {
        Some((self.unwritten(), self.state.lock().write_started_at?))
    }

    fn abort(&self) {
        self.aborted.notify_one();
    }
}
