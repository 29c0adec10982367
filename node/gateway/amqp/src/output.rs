//! The output buffer of a connection. Channels append frames without blocking. A single writer
//! sends all buffered frames at once, and heartbeats when idle.

use std::io::{self, IoSlice};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use amq_protocol::protocol::AMQPClass;
use kontiki_broker::memory::{Memory, Share, UnreadResponse};
use tokio::io::{AsyncWrite, AsyncWriteExt as _};
use tokio::sync::Notify;
use tokio::time::{Instant, timeout};

use crate::gauge::{Gauge, GaugeGuard};
use crate::wire::encode::Frames;
use crate::wire::frame::FrameKind;

/// Deliveries pause while this many bytes of deliveries are unwritten.
const DELIVERY_BYTES_MAX: usize = 512 << 10;
/// The connection stops processing AMQP methods while this many bytes of responses wait to be
/// written to the socket.
const RESPONSE_BYTES_MAX: usize = 8 << 20;
/// Heartbeat timers fire at multiples of this period, so that connections share wakeups. It must
/// divide the shortest heartbeat interval evenly.
const HEARTBEAT_GRID_MS: u32 = 250;

/// The frames that wait to be written to a connection's socket. Deliveries and responses have
/// separate size limits, so unread deliveries do not block publishes or acknowledgements.
pub(crate) struct Output {
    pub(crate) deliveries: Arc<Gauge>,
    pub(crate) responses: Arc<Gauge>,
    memory: Arc<Memory>,
    state: Mutex<OutputState>,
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
    /// Returns how long the connection may stay idle before a heartbeat is sent. It is shortened so
    /// that timers fire at multiples of `HEARTBEAT_GRID_MS`, and connections share wakeups.
    fn idle_timeout(self) -> Duration {
        let late_ms = self.epoch.elapsed().subsec_millis() % HEARTBEAT_GRID_MS;
        self.interval.saturating_sub(Duration::from_millis(late_ms.into()))
    }
}

#[derive(Default)]
struct OutputState {
    chunks: Vec<Chunk>,
    /// Whether the buffer is closed. Further frames are dropped.
    closed: bool,
    /// Start time of the write in progress.
    write_started_at: Option<Instant>,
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
            added: Notify::new(),
            aborted: Notify::new(),
        });
        memory.watch(Arc::<Self>::downgrade(&output));
        output
    }

    fn state(&self) -> MutexGuard<'_, OutputState> {
        self.state.lock().expect("lock is never poisoned")
    }

    pub(crate) fn method(&self, channel: u16, method: &AMQPClass) {
        let mut frames = Frames::new(channel);
        frames.method(method);
        self.respond(frames);
    }

    pub(crate) fn respond(&self, frames: Frames) {
        self.add(frames.bytes, &self.responses);
    }

    pub(crate) fn deliver(&self, frames: Frames) {
        self.add(frames.bytes, &self.deliveries);
    }

    fn add(&self, bytes: Vec<u8>, gauge: &Arc<Gauge>) {
        if bytes.is_empty() {
            return;
        }
        let size = bytes.capacity() + size_of::<Chunk>();
        let mut state = self.state();
        if !state.closed {
            state.chunks.push(Chunk {
                bytes,
                _reservations: (gauge.add(size), self.memory.force_reserve(size)),
            });
        }
        drop(state);
        self.added.notify_one();
    }

    /// Closes the buffer. The writer exits after writing the remaining frames.
    pub(crate) fn close(&self) {
        self.state().closed = true;
        self.added.notify_one();
    }

    /// Writes frames and heartbeats until the buffer is closed.
    pub(crate) async fn run(
        &self,
        writer: &mut (impl AsyncWrite + Unpin),
        heartbeats: HeartbeatSchedule,
    ) -> io::Result<()> {
        let ended = tokio::select! {
            biased;
            ended = self.write_all(writer, heartbeats) => ended,
            () = self.aborted.notified() => {
                Err(io::Error::other("client is not reading and the node is low on memory"))
            }
        };
        *self.state() = OutputState { closed: true, ..OutputState::default() };
        ended
    }

    async fn write_all(
        &self,
        writer: &mut (impl AsyncWrite + Unpin),
        heartbeats: HeartbeatSchedule,
    ) -> io::Result<()> {
        loop {
            if timeout(heartbeats.idle_timeout(), self.added.notified()).await.is_err() {
                let mut heartbeat = Frames::new(0);
                heartbeat.frame(FrameKind::Heartbeat, |_| {});
                self.respond(heartbeat);
            }
            let (chunks, closed) = {
                let mut state = self.state();
                (std::mem::take(&mut state.chunks), state.closed)
            };
            let mut slices: Vec<_> = chunks.iter().map(|one| IoSlice::new(&one.bytes)).collect();
            let mut rest = &mut slices[..];
            while !rest.is_empty() {
                self.state().write_started_at = Some(Instant::now());
                match writer.write_vectored(rest).await? {
                    0 => return Err(io::ErrorKind::WriteZero.into()),
                    written => IoSlice::advance_slices(&mut rest, written),
                }
            }
            writer.flush().await?;
            self.state().write_started_at = None;
            if closed {
                return Ok(());
            }
        }
    }
}

impl UnreadResponse for Output {
    fn pending(&self) -> Option<(usize, Instant)> {
        Some((self.deliveries.used() + self.responses.used(), self.state().write_started_at?))
    }

    fn abort(&self) {
        self.aborted.notify_one();
    }
}
