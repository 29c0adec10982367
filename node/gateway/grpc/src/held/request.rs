//! Memory accounting for request bodies, before they are decoded.

use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use http_body::Frame;
use kontiki_broker::Error;
use kontiki_broker::memory::{Memory, Purpose, Share};
use tonic::body::Body;
use tonic::{Extensions, Status};

use super::costs::{Costs, Scan};
use crate::error::plain_status;

/// Size of the prefix of each gRPC message: compression flag and length.
const HEAD_BYTES: usize = 5;
/// Minimum reservation for a message, in addition to its bytes.
const MESSAGE_BYTES: usize = 4 << 10;
/// Bytes reserved per request byte: one as received, and one as stored or forwarded.
const FACTOR: usize = 2;
/// Requests without records or messages are counted but never rejected up to this size.
const SMALL_BYTES: usize = 256 << 10;

/// The memory reservations of a call's unfinished requests, in arrival order.
#[derive(Clone)]
pub(crate) struct Charges {
    shares: Arc<Mutex<VecDeque<Share>>>,
    /// Whether each request releases the previous reservation, because no handler takes them.
    last_only: bool,
}

impl Charges {
    pub(super) fn new(last_only: bool) -> Self {
        Self { shares: Arc::default(), last_only }
    }

    /// Returns the reservations of the call with these extensions.
    pub(crate) fn of(extensions: &Extensions) -> Self {
        extensions.get::<Self>().cloned().unwrap_or_else(|| Self::new(true))
    }

    /// Takes the reservation of a stream's next request, which the caller keeps until the request
    /// completes. Call once per request, in order.
    pub(crate) fn next(&self) -> Option<Share> {
        self.lock().pop_front()
    }

    fn push(&self, share: Share) {
        let mut shares = self.lock();
        if self.last_only {
            shares.clear();
        }
        shares.push_back(share);
    }

    /// Releases all reservations.
    pub(super) fn clear(&self) {
        self.lock().clear();
    }

    fn lock(&self) -> std::sync::MutexGuard<'_, VecDeque<Share>> {
        self.shares.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Properties of a call that determine how its requests are counted.
#[derive(Debug, Clone, Copy)]
pub(super) struct Limits {
    /// Maximum message size. The decoder rejects a larger message from its length prefix.
    pub(super) request_bytes_max: usize,
    /// Whether the requests write records or messages.
    pub(super) writes: bool,
}

impl Limits {
    fn purpose(self, bytes: usize) -> Purpose {
        if self.writes {
            Purpose::Write
        } else if bytes <= SMALL_BYTES {
            Purpose::Small
        } else {
            Purpose::Open
        }
    }
}

/// A pending memory reservation.
type Room = BoxFuture<'static, Result<Share, Error>>;

/// A request body that reserves memory for each message before passing it to the decoder.
pub(super) struct Incoming {
    body: Body,
    memory: Arc<Memory>,
    costs: Arc<Costs>,
    shape: usize,
    limits: Limits,
    charges: Charges,
    /// The frame that is not yet passed on, and the number of its bytes already scanned.
    data: Option<Bytes>,
    looked: usize,
    step: Step,
    /// The length, purpose and pending reservation of a message that waits for memory.
    waiting: Option<(usize, Purpose, Room)>,
}

enum Step {
    Head([u8; HEAD_BYTES], usize),
    Message(Message),
    /// The message is too large: pass the rest on uncounted, for the decoder to reject.
    Pass,
}

/// A partly received message.
struct Message {
    left: usize,
    scan: Scan,
    share: Share,
    purpose: Purpose,
    /// The decoded size, excluding the encoded bytes, that `share` currently covers.
    room: usize,
}

/// The result of scanning a frame.
enum Look {
    Passed,
    Waits,
    Refused(Error),
}

impl Incoming {
    pub(super) fn new(
        body: Body,
        memory: Arc<Memory>,
        costs: Arc<Costs>,
        shape: usize,
        limits: Limits,
        charges: Charges,
    ) -> Self {
        Self {
            body,
            memory,
            costs,
            shape,
            limits,
            charges,
            data: None,
            looked: 0,
            step: Step::Head([0; HEAD_BYTES], 0),
            waiting: None,
        }
    }

    /// Scans and counts a frame. Stops early if a message has to wait for memory.
    fn look(&mut self, data: &[u8]) -> Look {
        while self.looked < data.len() {
            let bytes = &data[self.looked..];
            match &mut self.step {
                Step::Pass => self.looked = data.len(),
                Step::Head(head, count) => {
                    let more = bytes.len().min(HEAD_BYTES - *count);
                    head[*count..*count + more].copy_from_slice(&bytes[..more]);
                    *count += more;
                    self.looked += more;
                    if *count == HEAD_BYTES {
                        let [_, length @ ..] = *head;
                        let length = u32::from_be_bytes(length) as usize;
                        if !self.begin(length) {
                            return Look::Waits;
                        }
                    }
                }
                Step::Message(message) => {
                    let more = bytes.len().min(message.left);
                    message.scan.feed(&self.costs, &bytes[..more]);
                    message.left -= more;
                    self.looked += more;
                    if !message.has_room() {
                        let bytes = message.share.bytes() + message.scan.taken() - message.room;
                        return Look::Refused(self.memory.refusal(bytes, message.purpose));
                    }
                    self.end();
                }
            }
        }
        Look::Passed
    }

    /// Reserves memory for a message. Returns `false` if the reservation is pending.
    fn begin(&mut self, length: usize) -> bool {
        if length > self.limits.request_bytes_max {
            self.step = Step::Pass;
            return true;
        }
        let bytes = length * FACTOR + MESSAGE_BYTES;
        let purpose = self.limits.purpose(bytes);
        if let Some(share) = self.memory.take(bytes, purpose) {
            self.enter(length, share, purpose);
            return true;
        }
        let memory = Arc::clone(&self.memory);
        let room = async move { memory.room(bytes, purpose).await };
        self.waiting = Some((length, purpose, room.boxed()));
        false
    }

    /// Starts reading a message whose memory is reserved.
    fn enter(&mut self, length: usize, share: Share, purpose: Purpose) {
        let scan = Scan::new(self.shape, length as u64);
        let room = MESSAGE_BYTES;
        self.step = Step::Message(Message { left: length, scan, share, purpose, room });
        self.end();
    }

    /// If the current message is complete, stores its reservation and expects the next prefix.
    fn end(&mut self) {
        if !matches!(&self.step, Step::Message(message) if message.left == 0) {
            return;
        }
        let next = Step::Head([0; HEAD_BYTES], 0);
        if let Step::Message(message) = std::mem::replace(&mut self.step, next) {
            self.charges.push(message.share);
        }
    }
}

impl Message {
    /// Grows the reservation to cover the decoded size so far. Returns whether that succeeded.
    fn has_room(&mut self) -> bool {
        let taken = self.scan.taken();
        if taken <= self.room {
            return true;
        }
        // Grow by at least half if possible, to avoid one reservation per item.
        let needed = taken - self.room;
        let more = needed.max(self.share.bytes() / 2);
        self.grow(more) || self.grow(needed)
    }

    fn grow(&mut self, more: usize) -> bool {
        let is_small = self.purpose == Purpose::Small;
        let grows_large = is_small && self.share.bytes() + more > SMALL_BYTES;
        let purpose = if grows_large { Purpose::Open } else { self.purpose };
        let grown = self.share.grow(more, purpose);
        if grown {
            self.room += more;
        }
        grown
    }
}

impl http_body::Body for Incoming {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let this = self.get_mut();
        loop {
            if let Some((length, purpose, room)) = &mut this.waiting {
                let (length, purpose) = (*length, *purpose);
                let room = ready!(room.as_mut().poll(context));
                this.waiting = None;
                match room {
                    Ok(share) => this.enter(length, share, purpose),
                    Err(error) => return Poll::Ready(Some(Err(plain_status(error)))),
                }
            }
            if let Some(data) = this.data.take() {
                match this.look(&data) {
                    Look::Passed => {
                        this.looked = 0;
                        return Poll::Ready(Some(Ok(Frame::data(data))));
                    }
                    Look::Waits => {
                        this.data = Some(data);
                        continue;
                    }
                    Look::Refused(error) => {
                        return Poll::Ready(Some(Err(plain_status(error))));
                    }
                }
            }
            match ready!(Pin::new(&mut this.body).poll_frame(context)) {
                Some(Ok(frame)) => match frame.into_data() {
                    Ok(data) => this.data = Some(data),
                    Err(trailers) => return Poll::Ready(Some(Ok(trailers))),
                },
                end @ (Some(Err(_)) | None) => return Poll::Ready(end),
            }
        }
    }

    fn is_end_stream(&self) -> bool {
        self.data.is_none() && self.body.is_end_stream()
    }
}
