//! The output buffer of a connection. Channels append frames without blocking. A single writer
//! sends all buffered frames at once, and heartbeats when idle.

use std::io::{self, IoSlice};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use amq_protocol::protocol::AMQPClass;
use kontiki_broker::memory::{Memory, Share, Unread};
use tokio::io::{AsyncWrite, AsyncWriteExt as _};
use tokio::sync::Notify;
use tokio::time::{Instant, timeout};

use crate::gauge::{Charge, Gauge};
use crate::wire::encode::Frames;
use crate::wire::frame::Kind;

/// Deliveries pause while this many bytes of deliveries are unwritten.
const DELIVERY_BYTES_MAX: usize = 512 << 10;
/// Method processing pauses while this many bytes of responses are unwritten.
const ANSWER_BYTES_MAX: usize = 8 << 20;
/// Heartbeats are aligned to multiples of this period, which divides the shortest heartbeat
/// interval.
const BEAT_GRID_MS: u32 = 250;

/// Frames waiting to be written. Deliveries and responses have separate limits, so that a client
/// that does not read its deliveries can still publish and acknowledge.
pub(crate) struct Output {
    pub(crate) deliveries: Arc<Gauge>,
    pub(crate) answers: Arc<Gauge>,
    memory: Arc<Memory>,
    state: Mutex<State>,
    added: Notify,
    given_up: Notify,
}

/// Heartbeat schedule of a connection.
#[derive(Clone, Copy)]
pub(crate) struct Beats {
    /// Maximum idle time before a heartbeat is sent.
    pub(crate) every: Duration,
    /// Reference time for alignment, shared by all connections.
    pub(crate) epoch: Instant,
}

impl Beats {
    /// Returns the idle time until the next heartbeat. It is rounded down to the grid, so that the
    /// heartbeats of many connections share one wakeup.
    fn silence(self) -> Duration {
        let late_ms = self.epoch.elapsed().subsec_millis() % BEAT_GRID_MS;
        self.every.saturating_sub(Duration::from_millis(late_ms.into()))
    }
}

#[derive(Default)]
struct State {
    chunks: Vec<Chunk>,
    /// Whether the buffer is closed. Further frames are dropped.
    closed: bool,
    /// Start time of the write in progress.
    writing: Option<Instant>,
}

struct Chunk {
    bytes: Vec<u8>,
    _counted: (Charge, Share),
}

impl Output {
    pub(crate) fn new(memory: &Arc<Memory>) -> Arc<Self> {
        let output = Arc::new(Self {
            deliveries: Gauge::new(DELIVERY_BYTES_MAX),
            answers: Gauge::new(ANSWER_BYTES_MAX),
            memory: Arc::clone(memory),
            state: Mutex::default(),
            added: Notify::new(),
            given_up: Notify::new(),
        });
        memory.watch(Arc::<Self>::downgrade(&output));
        output
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("lock is never poisoned")
    }

    pub(crate) fn method(&self, channel: u16, method: &AMQPClass) {
        let mut frames = Frames::new(channel);
        frames.method(method);
        self.answer(frames);
    }

    pub(crate) fn answer(&self, frames: Frames) {
        self.add(frames.bytes, &self.answers);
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
            state.chunks.push(Chunk { bytes, _counted: (gauge.add(size), self.memory.hold(size)) });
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
        beats: Beats,
    ) -> io::Result<()> {
        let ended = tokio::select! {
            biased;
            ended = self.write_all(writer, beats) => ended,
            () = self.given_up.notified() => {
                Err(io::Error::other("client is not reading and the node is low on memory"))
            }
        };
        *self.state() = State { closed: true, ..State::default() };
        ended
    }

    async fn write_all(
        &self,
        writer: &mut (impl AsyncWrite + Unpin),
        beats: Beats,
    ) -> io::Result<()> {
        loop {
            if timeout(beats.silence(), self.added.notified()).await.is_err() {
                let mut heartbeat = Frames::new(0);
                heartbeat.frame(Kind::Heartbeat, |_| {});
                self.answer(heartbeat);
            }
            let (chunks, closed) = {
                let mut state = self.state();
                (std::mem::take(&mut state.chunks), state.closed)
            };
            let mut slices: Vec<_> = chunks.iter().map(|one| IoSlice::new(&one.bytes)).collect();
            let mut rest = &mut slices[..];
            while !rest.is_empty() {
                self.state().writing = Some(Instant::now());
                match writer.write_vectored(rest).await? {
                    0 => return Err(io::ErrorKind::WriteZero.into()),
                    written => IoSlice::advance_slices(&mut rest, written),
                }
            }
            writer.flush().await?;
            self.state().writing = None;
            if closed {
                return Ok(());
            }
        }
    }
}

impl Unread for Output {
    fn waits(&self) -> Option<(usize, Instant)> {
        Some((self.deliveries.used() + self.answers.used(), self.state().writing?))
    }

    fn give_up(&self) {
        self.given_up.notify_one();
    }
}
