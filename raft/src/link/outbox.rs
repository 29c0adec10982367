//! The sending side of a data connection: shares it fairly among the shards.
//!
//! Each shard has a FIFO queue, which `raft.append_window` bounds. The shard that has sent the
//! fewest bytes goes next, and a frame that would occupy the link for long is sent in fragments.

#[cfg(test)]
mod tests;
mod window;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use futures_util::stream::{self, Stream};
use kontiki_lock::Mutex;
use kontiki_proto::node::{Frame, FrameKind, Frames};
use kontiki_storage::id::{NodeId, ReplicaId};
use tokio::sync::Notify;
use tokio::time::Instant;

pub use self::window::SendWindow;
use super::fragments::Unsent;
use super::{BATCH_BYTES_MAX, BATCH_FRAMES_MAX, frame_bytes};
use crate::load::{CLIENT_WEIGHT, Load, Peak};

/// The session of receipts, which no other request has.
pub(super) const RECEIPT_SESSION: u64 = 0;
/// Shorter waits for the link are not worth recording.
const RECORDED_WAIT_MIN: Duration = Duration::from_millis(2);

/// The class of a frame, which determines its share of a full link.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Priority {
    Client,
    CatchUp,
}

struct Queued {
    frame: Frame,
    unsent: Unsent,
    priority: Priority,
    queued_at: Instant,
}

#[derive(Default)]
struct ShardQueue {
    frames: VecDeque<Queued>,
    /// The weighted bytes that the shard has sent, on the scale of [`State::virtual_time`].
    virtual_time: u64,
    sent_at: Option<Instant>,
}

struct State {
    shards: BTreeMap<u32, ShardQueue>,
    /// The virtual time of the last frame. An idle shard continues from it, and saves no credit.
    virtual_time: u64,
    window: SendWindow,
    is_closed: bool,
    wait: Peak,
}

/// The frames that wait for one data connection.
pub(super) struct Outbox {
    own: NodeId,
    load: Arc<Load>,
    state: Mutex<State>,
    wake: Notify,
}

impl Outbox {
    pub(super) fn new(own: NodeId, load: Arc<Load>) -> Arc<Self> {
        let state = State {
            shards: BTreeMap::new(),
            virtual_time: 0,
            window: SendWindow::default(),
            is_closed: false,
            wait: Peak::default(),
        };
        Arc::new(Self { own, load, state: Mutex::new(state), wake: Notify::new() })
    }

    fn update<T>(&self, change: impl FnOnce(&mut State) -> T) -> T {
        let result = change(&mut self.state.lock());
        self.wake.notify_one();
        result
    }

    /// Queues a frame behind the others of its shard. Returns false if the connection has ended.
    pub(super) fn push(&self, frame: Frame, priority: Priority) -> bool {
        self.update(|state| {
            if state.is_closed {
                return false;
            }
            let queue = state.shards.entry(frame.shard).or_default();
            if frame.kind == FrameKind::Close as i32 {
                queue.frames.retain(|queued| queued.frame.session != frame.session);
            }
            queue.virtual_time = queue.virtual_time.max(state.virtual_time);
            let (unsent, queued_at) = (Unsent::default(), Instant::now());
            queue.frames.push_back(Queued { frame, unsent, priority, queued_at });
            true
        })
    }

    /// Discards all frames, and ends the stream.
    pub(super) fn close(&self) {
        self.update(|state| (state.is_closed, state.shards) = (true, BTreeMap::new()));
    }

    pub(super) fn on_receipt(&self) {
        self.update(|state| state.window.on_receipt());
    }

    /// See [`SendWindow::tick`].
    pub(super) fn tick(&self) -> usize {
        self.update(|state| state.window.tick())
    }

    /// Returns when the last frame of `shard` left its queue; the current time if one still waits.
    pub(super) fn drained_at(&self, shard: u32) -> Option<Instant> {
        let state = self.state.lock();
        let queue = state.shards.get(&shard)?;
        if queue.frames.is_empty() { queue.sent_at } else { Some(Instant::now()) }
    }

    /// Returns how long clients' entries have recently waited here.
    pub(super) fn wait(&self) -> Duration {
        self.state.lock().wait.get()
    }

    /// Returns the messages of the connection.
    pub(super) fn messages(self: Arc<Self>) -> impl Stream<Item = Frames> + Send + 'static {
        stream::unfold((self, false), |(outbox, must_flush)| async move {
            // tonic joins all messages that are ready, which would delay the requested receipt.
            if must_flush {
                tokio::task::yield_now().await;
            }
            loop {
                let frames = outbox.next_batch()?;
                if let Some(last) = frames.last() {
                    let must_flush = last.session == RECEIPT_SESSION;
                    return Some((Frames { hello: None, frames }, (outbox, must_flush)));
                }
                outbox.wake.notified().await;
            }
        })
    }

    /// Takes the frames that may be sent now; `None` once the outbox is closed.
    fn next_batch(&self) -> Option<Vec<Frame>> {
        let mut state = self.state.lock();
        let (mut batch, mut bytes) = (Vec::new(), 0);
        loop {
            if state.window.request_receipt() {
                // The peer responds to this frame as soon as it has read it.
                let (kind, from) = (FrameKind::Clock as i32, ReplicaId::new(self.own, 0).0);
                batch.push(Frame { kind, from, session: RECEIPT_SESSION, ..Frame::default() });
                break;
            }
            let is_full = bytes >= BATCH_BYTES_MAX || batch.len() >= BATCH_FRAMES_MAX;
            if is_full || !state.window.is_open() {
                break;
            }
            let Some((frame, size)) = state.next_frame(&self.load) else { break };
            bytes += size;
            batch.push(frame);
        }
        (!state.is_closed).then_some(batch)
    }
}

impl State {
    /// Takes the next frame or fragment, and returns it with its size.
    fn next_frame(&mut self, load: &Load) -> Option<(Frame, usize)> {
        let waiting = self.shards.values_mut().filter(|queue| !queue.frames.is_empty());
        let queue = waiting.min_by_key(|queue| queue.virtual_time)?;
        let (next, limit) = (queue.frames.front_mut()?, self.window.unsplit_bytes_max());
        if frame_bytes(&next.frame) > limit {
            next.unsent = Unsent::take(&mut next.frame);
        }
        let now = Instant::now();
        let (priority, wait) = (next.priority, now - next.queued_at);
        let fragment = next.unsent.next(&next.frame, limit / 4);
        let frame = fragment.or_else(|| Some(queue.frames.pop_front()?.frame))?;
        let size = frame_bytes(&frame);
        let weight = if priority == Priority::Client { 1 } else { CLIENT_WEIGHT };
        self.virtual_time = queue.virtual_time;
        queue.virtual_time += size as u64 * weight;
        queue.sent_at = Some(now);
        self.window.on_sent(size);
        if priority == Priority::Client && wait >= RECORDED_WAIT_MIN {
            self.wait.record(wait);
            load.record_send(wait, size);
        }
        Some((frame, size))
    }
}
