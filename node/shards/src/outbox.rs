//! The leader's end of the stream on which another node reads messages and records.
//!
//! A [`SendWindow`] limits the bytes in transit, and the other node frees it as soon as they
//! arrive, whether or not their consumer takes them. Before a read leases or loads anything, it
//! takes a [`Reservation`], so little waits here, and nothing waits until its deadline.
//!
//! Memory: the backlog is at most three times [`BACKLOG_BYTES_MAX`], plus the responses that exceed
//! their reservations. Payloads also count against the node's read budget until they are sent.

#[cfg(test)]
mod tests;
mod turns;

use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use futures_util::task::AtomicWaker;
use kontiki_base::{Code, Error, Kind};
use kontiki_lock::Mutex;
use kontiki_proto::node::{ConsumeResponse, Credit, ReadResponse};
use kontiki_raft::SendWindow;
use prometheus_client::metrics::counter::Counter;
use prost::Message as _;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, timeout, timeout_at};

use self::turns::{Charge, Class, Ticket, Turns};

/// The id of a request for a receipt, and of the receipts.
pub(crate) const RECEIPT_ID: u64 = 0;
/// The backlog holds what the link sends in this time, beyond one window. A lease takes a commit,
/// during which the link must not become idle.
const BACKLOG_TIME: Duration = Duration::from_millis(200);
/// Limits the leases that wait if a fast link suddenly becomes slow.
const BACKLOG_BYTES_MAX: u64 = 16 << 20;
/// The interval at which a busy window measures the round trip again.
const TICK_INTERVAL: Duration = Duration::from_secs(1);
/// A response that waits this long shows that the link is full.
const DELAY_MIN: Duration = Duration::from_millis(50);
/// How long a read keeps its turns while it waits for the disk.
const LOADING_HOLD_MAX: Duration = Duration::from_millis(250);
/// The time after which a reader should retry if its turn has not come.
const RETRY_AFTER_MS: u32 = 100;

/// The responses that wait for the stream to one node.
pub(crate) struct Outbox {
    state: Mutex<State>,
    sender: AtomicWaker,
    /// Counts the reservations that had to wait.
    waits: Counter,
}

struct State {
    window: SendWindow,
    /// Whether the other node sends receipts and joins fragments. Otherwise there is no window.
    has_window: bool,
    ticked_at: Instant,
    /// The bytes sent since the last tick, and the highest such figure.
    sent_bytes: u64,
    sent_bytes_max: u64,
    turns: Turns,
    reads: BTreeMap<u64, Read>,
    /// The reads that have a response, by its class.
    ready: [VecDeque<u64>; 3],
    /// The bytes by which small responses are ahead of large ones. Each get half of the link.
    small_lead: i64,
    is_closed: bool,
}

struct Read {
    /// Dropping it cancels the read.
    credit: watch::Sender<Credit>,
    responses: VecDeque<QueuedResponse>,
}

struct QueuedResponse {
    response: ReadResponse,
    is_last: bool,
    queued_at: Instant,
    /// The unsent part of its encoding, if it is sent in fragments.
    unsent: Option<Bytes>,
    charge: Charge,
}

impl Outbox {
    pub(crate) fn new(waits: Counter) -> Arc<Self> {
        let state = State {
            window: SendWindow::default(),
            has_window: false,
            ticked_at: Instant::now(),
            sent_bytes: 0,
            sent_bytes_max: 0,
            turns: Turns::default(),
            reads: BTreeMap::new(),
            ready: Default::default(),
            small_lead: 0,
            is_closed: false,
        };
        Arc::new(Self { state: Mutex::new(state), sender: AtomicWaker::new(), waits })
    }

    /// Adds a read, and returns its credit. From the first one that `has_window`, the stream does.
    pub(crate) fn open(
        &self,
        id: u64,
        credit: Credit,
        has_window: bool,
    ) -> watch::Receiver<Credit> {
        let ((credit, credits), mut state) = (watch::channel(credit), self.state.lock());
        state.has_window |= has_window;
        state.reads.insert(id, Read { credit, responses: VecDeque::new() });
        credits
    }

    pub(crate) fn set_credit(&self, id: u64, credit: Credit) {
        self.state.lock().reads.get(&id).map(|read| read.credit.send_replace(credit));
    }

    /// Cancels a read, and discards its unsent responses.
    pub(crate) fn cancel(&self, id: u64) {
        self.state.lock().cancel(id);
    }

    /// Cancels all reads, and ends the stream.
    pub(crate) fn close(&self) {
        let mut state = self.state.lock();
        state.is_closed = true;
        while let Some((&id, _)) = state.reads.first_key_value() {
            state.cancel(id);
        }
        drop(state);
        self.sender.wake();
    }

    pub(crate) fn on_receipts(&self, count: u32) {
        let mut state = self.state.lock();
        (0..count).for_each(|_| state.window.on_receipt());
        state.grant_turns();
        drop(state);
        self.sender.wake();
    }

    /// Returns the stream's next message.
    pub(crate) fn poll_next(&self, context: &Context<'_>) -> Poll<Option<ConsumeResponse>> {
        self.sender.register(context.waker());
        let mut state = self.state.lock();
        if state.is_closed {
            return Poll::Ready(None);
        }
        if state.has_window && state.window.request_receipt() {
            return Poll::Ready(Some(ConsumeResponse { id: RECEIPT_ID, ..Default::default() }));
        }
        let next = state.window.is_open().then(|| state.next_message()).flatten();
        next.map_or(Poll::Pending, |message| Poll::Ready(Some(message)))
    }
}

impl State {
    fn backlog_limit(&self) -> u64 {
        if !self.has_window {
            return BACKLOG_BYTES_MAX;
        }
        // The window of a link that was never busy says nothing about its rate.
        let ahead = (self.window.bytes_in(BACKLOG_TIME) as u64).min(self.sent_bytes_max);
        (self.window.limit() as u64 + ahead).min(BACKLOG_BYTES_MAX)
    }

    /// The size of a fragment, and the least that a flow may send in its turn.
    fn fragment_bytes(&self) -> usize {
        self.window.unsplit_bytes_max() / 4
    }

    fn grant_turns(&mut self) {
        self.turns.grant(self.backlog_limit());
    }

    fn cancel(&mut self, id: u64) {
        for mut queued in self.reads.remove(&id).into_iter().flat_map(|read| read.responses) {
            let bytes = queued.charge.bytes;
            self.turns.remove(&mut queued.charge, bytes);
        }
        self.grant_turns();
    }

    /// Takes the next response or fragment.
    fn next_message(&mut self) -> Option<ConsumeResponse> {
        let fragment_bytes = self.fragment_bytes();
        let (id, read) = loop {
            let [urgent, small, large] = &mut self.ready;
            if small.is_empty() || large.is_empty() {
                self.small_lead = 0;
            }
            let (first, second) = if self.small_lead > 0 { (large, small) } else { (small, large) };
            let id = [urgent, first, second].into_iter().find_map(VecDeque::pop_front)?;
            if let Some(read) = self.reads.get_mut(&id) {
                break (id, read);
            }
        };
        let next = read.responses.front_mut().expect("a read is ready only with a response");
        let (is_last, is_delayed) = (next.is_last, next.queued_at.elapsed() >= DELAY_MIN);
        let mut message = ConsumeResponse { id, is_last, is_delayed, ..Default::default() };
        match &mut next.unsent {
            Some(unsent) => {
                message.fragment = unsent.split_to(unsent.len().min(fragment_bytes));
                message.remaining_bytes = unsent.len() as u64;
            }
            None => message.read = Some(std::mem::take(&mut next.response)),
        }
        let bytes = next.charge.bytes - message.remaining_bytes;
        self.turns.remove(&mut next.charge, bytes);
        match next.charge.class {
            Class::Urgent => {}
            Class::Small => self.small_lead += bytes.cast_signed(),
            Class::Large => self.small_lead -= bytes.cast_signed(),
        }
        if message.remaining_bytes > 0 {
            self.ready[next.charge.class as usize].push_front(id);
        } else if message.is_last {
            self.reads.remove(&id);
        } else {
            read.responses.pop_front();
            read.responses.front().inspect(|it| self.ready[it.charge.class as usize].push_back(id));
        }
        if self.has_window {
            self.window.on_sent(bytes as usize);
        }
        self.sent_bytes += bytes;
        self.sent_bytes_max = self.sent_bytes_max.max(self.sent_bytes);
        self.grant_turns();
        Some(message)
    }
}

/// The share of the link to a node that the reads of one queue or partition have together.
#[derive(Clone)]
pub struct Flow {
    outbox: Arc<Outbox>,
    key: u64,
}

impl Flow {
    pub(crate) fn new(outbox: &Arc<Outbox>, key: u64) -> Self {
        Self { outbox: Arc::clone(outbox), key }
    }

    /// Returns the size to which a response should be cut now.
    pub fn room(&self) -> u64 {
        let state = self.outbox.state.lock();
        state.turns.free(state.backlog_limit()).max(state.fragment_bytes() as u64)
    }

    /// Asks for a turn to send `bytes`. If it has to wait, `wake` is notified when it is granted.
    #[must_use]
    pub fn reserve(&self, bytes: u64, wake: &Arc<Notify>) -> Reservation {
        let mut state = self.outbox.state.lock();
        let limit = state.backlog_limit();
        let (ticket, charge) = state.turns.reserve(self.key, bytes, limit, wake);
        let has_waited = state.turns.is_waiting(ticket);
        drop(state);
        self.outbox.waits.inc_by(has_waited.into());
        Reservation { flow: self.clone(), ticket, charge, has_waited }
    }

    /// Waits for a turn to send `bytes`. `None`: it has not come by `until`.
    pub async fn wait_for_turn(&self, bytes: u64, until: Instant) -> Option<Reservation> {
        let wake = Arc::default();
        let reservation = self.reserve(bytes, &wake);
        if !reservation.is_granted() {
            timeout_at(until, wake.notified()).await.ok()?;
        }
        Some(reservation)
    }

    /// Queues a response of the read `id`. Returns false if that was canceled.
    pub(crate) fn send(&self, id: u64, response: ReadResponse, is_last: bool) -> bool {
        let (bytes, mut state) = (response.encoded_len(), self.outbox.state.lock());
        let mut unsent = None;
        if state.has_window && bytes > state.window.unsplit_bytes_max() {
            // Other reads must not wait for the copy.
            drop(state);
            unsent = Some(Bytes::from(response.encode_to_vec()));
            state = self.outbox.state.lock();
        }
        let State { reads, turns, ready, window, ticked_at, sent_bytes, .. } = &mut *state;
        let Some(read) = reads.get_mut(&id) else { return false };
        let queued_at = Instant::now();
        if queued_at >= *ticked_at + TICK_INTERVAL {
            (*ticked_at, *sent_bytes) = (queued_at, 0);
            window.tick();
            turns.forget_idle();
        }
        let charge = turns.add(self.key, bytes as u64);
        if read.responses.is_empty() {
            ready[charge.class as usize].push_back(id);
        }
        read.responses.push_back(QueuedResponse { response, is_last, queued_at, unsent, charge });
        drop(state);
        self.outbox.sender.wake();
        true
    }
}

impl fmt::Debug for Flow {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Flow").field(&self.key).finish()
    }
}

impl PartialEq for Flow {
    fn eq(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.outbox, &other.outbox) && self.key == other.key
    }
}

impl Eq for Flow {}

/// A flow's turn, or its place among the waiting flows. Drop it when the response is ready.
#[derive(Debug)]
pub struct Reservation {
    flow: Flow,
    ticket: Ticket,
    charge: Charge,
    has_waited: bool,
}

impl Reservation {
    /// Returns the flow that has made it.
    pub fn flow(&self) -> &Flow {
        &self.flow
    }

    /// Returns its size.
    pub fn bytes(&self) -> u64 {
        self.charge.bytes
    }

    /// Whether the turn has come.
    pub fn is_granted(&self) -> bool {
        !self.has_waited || !self.flow.outbox.state.lock().turns.is_waiting(self.ticket)
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        let mut state = self.flow.outbox.state.lock();
        state.turns.release(self.ticket, self.charge);
        state.grant_turns();
    }
}

/// Waits for the records of a response. A slow disk must not block the link for other readers, so
/// `release` then gives up the turns.
pub async fn release_if_slow<F: Future>(
    mut loading: Pin<&mut F>,
    release: impl FnOnce(),
) -> F::Output {
    if let Ok(loaded) = timeout(LOADING_HOLD_MAX, loading.as_mut()).await {
        return loaded;
    }
    release();
    loading.await
}

/// Whether a response of `bytes` may be sent on reservations of `reserved`, which are estimates.
pub fn is_covered(bytes: u64, reserved: u64) -> bool {
    bytes <= 2 * reserved
}

/// Returns the total size of a response's payloads.
pub fn payload_bytes(payloads: &[Bytes]) -> u64 {
    payloads.iter().map(|payload| payload.len() as u64).sum()
}

/// Returns the time at which a read stops waiting for its turn, if it waits for data `until` a
/// time. Its response then has time to arrive before the `deadline`.
pub fn turn_deadline(until: Instant, deadline: Instant) -> Instant {
    until.min(deadline) + deadline.saturating_duration_since(until) / 2
}

/// Returns the error of a read whose turn has not come in time.
pub fn full_link_error() -> Error {
    let detail = "other readers fill the network link from the leader to this node: retry, read \
                  through the leader's node, or add bandwidth";
    Error { retry_after_ms: RETRY_AFTER_MS, ..Error::new(Kind::Throttled, Code::LINK_FULL, detail) }
}
