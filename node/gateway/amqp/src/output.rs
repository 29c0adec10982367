//! Frames that wait to be written. Channels add to them without waiting; one writer sends all that
//! is there at once, and heartbeats when there is nothing.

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

/// With so many bytes of deliveries unwritten, consumers get no more.
const DELIVERY_BYTES_MAX: usize = 512 << 10;
/// With so many bytes of answers unwritten, the client's methods wait.
const ANSWER_BYTES_MAX: usize = 8 << 20;
/// Heartbeats are sent at multiples of this, which divides the shortest silence.
const BEAT_GRID_MS: u32 = 250;

/// See the module. Deliveries and answers are counted apart, so that a client that doesn't read
/// its deliveries can still publish and acknowledge.
pub(crate) struct Output {
    pub(crate) deliveries: Arc<Gauge>,
    pub(crate) answers: Arc<Gauge>,
    memory: Arc<Memory>,
    state: Mutex<State>,
    added: Notify,
    given_up: Notify,
}

/// When heartbeats are sent.
#[derive(Clone, Copy)]
pub(crate) struct Beats {
    /// The longest silence.
    pub(crate) every: Duration,
    /// The same for all connections.
    pub(crate) epoch: Instant,
}

impl Beats {
    /// How long to be silent from now on: a little less than is permitted, so that the heartbeats
    /// of many connections wake the node once.
    fn silence(self) -> Duration {
        let late_ms = self.epoch.elapsed().subsec_millis() % BEAT_GRID_MS;
        self.every.saturating_sub(Duration::from_millis(late_ms.into()))
    }
}

#[derive(Default)]
struct State {
    chunks: Vec<Chunk>,
    /// Nothing more is taken.
    closed: bool,
    /// When the write that is under way began.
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
        self.state.lock().expect("nothing panics under this lock")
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

    /// The writer ends when it has written what is there.
    pub(crate) fn close(&self) {
        self.state().closed = true;
        self.added.notify_one();
    }

    /// Writes until it is closed, with heartbeats.
    pub(crate) async fn run(
        &self,
        writer: &mut (impl AsyncWrite + Unpin),
        beats: Beats,
    ) -> io::Result<()> {
        let ended = tokio::select! {
            biased;
            ended = self.write_all(writer, beats) => ended,
            () = self.given_up.notified() => {
                Err(io::Error::other("the client doesn't read, and memory is short"))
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
