//! Memory accounting for request bodies, before they are decoded.

use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use http_body::Frame;
use kontiki_broker::Error;
use kontiki_broker::memory::{Memory, Purpose, Share};
use parking_lot::Mutex;
use tonic::body::Body;
use tonic::{Extensions, Status};

use super::costs::{DecodeCosts, SizeScanner};
use crate::error::plain_status;

/// Size of the prefix of each gRPC message: compression flag and length.
pub(super) const PREFIX_BYTES: usize = 5;
/// Fixed amount of memory reserved for each gRPC message, on top of the amount for its size.
const MESSAGE_BYTES: usize = 4 << 10;
/// Bytes of memory reserved per byte of a request. It is in memory twice: as received, and as
/// stored or forwarded.
const MEMORY_FACTOR: usize = 2;
/// A request that needs at most this much memory is accepted even when the node is at its memory
/// limit, unless it writes records or messages.
const SMALL_BYTES: usize = 256 << 10;

/// Returns the memory to reserve for a message of `length` bytes before it is read.
pub(super) fn initial_bytes(length: usize) -> usize {
    length * MEMORY_FACTOR + MESSAGE_BYTES
}

/// The memory reservations of a gRPC call's unfinished requests, in arrival order.
#[derive(Clone)]
pub struct Reservations {
    shares: Arc<Mutex<VecDeque<Share>>>,
    /// Whether each request's memory reservation is released when the next request arrives. Set if
    /// the gRPC handler does not manage the reservations itself.
    last_only: bool,
}

impl Reservations {
    pub(super) fn new(last_only: bool) -> Self {
        Self { shares: Arc::default(), last_only }
    }

    /// Returns the memory reservations of a gRPC call, which are stored in its request's
    /// `extensions`.
    pub fn from_extensions(extensions: &Extensions) -> Self {
        extensions.get::<Self>().cloned().unwrap_or_else(|| Self::new(true))
    }

    /// Takes the memory reserved for the stream's next request. Call this once per request, in
    /// order, and keep the result until the request completes.
    pub fn next(&self) -> Option<Share> {
        self.shares.lock().pop_front()
    }

    pub(super) fn push(&self, share: Share) {
        let mut shares = self.shares.lock();
        if self.last_only {
            shares.clear();
        }
        shares.push_back(share);
    }

    /// Releases the memory reserved for all requests of this gRPC call.
    pub(super) fn clear(&self) {
        self.shares.lock().clear();
    }
}

/// Properties of a gRPC call that determine how memory is reserved for its requests.
#[derive(Debug, Clone, Copy)]
pub(super) struct Limits {
    /// Maximum message size. The decoder rejects a larger message from its length prefix.
    pub(super) request_bytes_max: usize,
    /// Whether the call's requests store records or messages, which determines the memory limit
    /// that applies.
    pub(super) writes: bool,
}

impl Limits {
    pub(super) fn purpose(self, bytes: usize) -> Purpose {
        if self.writes {
            Purpose::Write
        } else if bytes <= SMALL_BYTES {
            Purpose::Small
        } else {
            Purpose::Request
        }
    }
}

/// A pending memory reservation.
type PendingShare = BoxFuture<'static, Result<Share, Error>>;

/// A request body that reserves memory for each message before passing it to the decoder.
pub(super) struct MeteredRequest {
    body: Body,
    memory: Arc<Memory>,
    costs: Arc<DecodeCosts>,
    layout: usize,
    limits: Limits,
    reservations: Reservations,
    /// The memory that decompression has already reserved for the next message.
    decompressed: Option<Reservations>,
    /// The received HTTP/2 data frame that has not yet been passed to the decoder.
    data: Option<Bytes>,
    scanned: usize,
    step: FrameState,
    /// Set while the next gRPC message waits for memory: its length, what the memory is for, and
    /// the future that reserves it.
    pending: Option<(usize, Purpose, PendingShare)>,
}

enum FrameState {
    Prefix([u8; PREFIX_BYTES], usize),
    Message(PartialMessage),
    /// The message exceeds the size limit. No memory is reserved for it, because the gRPC decoder
    /// will reject it.
    Oversized,
}

/// A partly received message.
struct PartialMessage {
    left: usize,
    scan: SizeScanner,
    share: Share,
    purpose: Purpose,
    /// Memory reserved so far for the decoded form of the message. Its encoded bytes are counted
    /// separately.
    reserved: usize,
}

/// The result of reserving memory for the gRPC messages in an HTTP/2 data frame.
enum ScanOutcome {
    Complete,
    Pending,
    Rejected(Error),
}

impl MeteredRequest {
    pub(super) fn new(
        body: Body,
        memory: Arc<Memory>,
        costs: Arc<DecodeCosts>,
        layout: usize,
        limits: Limits,
        reservations: Reservations,
        decompressed: Option<Reservations>,
    ) -> Self {
        Self {
            body,
            memory,
            costs,
            layout,
            limits,
            reservations,
            decompressed,
            data: None,
            scanned: 0,
            step: FrameState::Prefix([0; PREFIX_BYTES], 0),
            pending: None,
        }
    }

    /// Reserves memory for the gRPC messages in an HTTP/2 data frame. Stops early if a message has
    /// to wait for memory.
    fn scan_frame(&mut self, data: &[u8]) -> ScanOutcome {
        while self.scanned < data.len() {
            let bytes = &data[self.scanned..];
            match &mut self.step {
                FrameState::Oversized => self.scanned = data.len(),
                FrameState::Prefix(prefix, count) => {
                    let more = bytes.len().min(PREFIX_BYTES - *count);
                    prefix[*count..*count + more].copy_from_slice(&bytes[..more]);
                    *count += more;
                    self.scanned += more;
                    if *count == PREFIX_BYTES {
                        let [_, length @ ..] = *prefix;
                        let length = u32::from_be_bytes(length) as usize;
                        if !self.reserve(length) {
                            return ScanOutcome::Pending;
                        }
                    }
                }
                FrameState::Message(message) => {
                    let more = bytes.len().min(message.left);
                    message.scan.feed(&self.costs, &bytes[..more]);
                    message.left -= more;
                    self.scanned += more;
                    if let Err(error) = message.ensure_reserved() {
                        return ScanOutcome::Rejected(error);
                    }
                    self.finish_message();
                }
            }
        }
        ScanOutcome::Complete
    }

    /// Reserves memory for a gRPC message. Returns `false` if the message has to wait for memory.
    fn reserve(&mut self, length: usize) -> bool {
        if length > self.limits.request_bytes_max {
            self.step = FrameState::Oversized;
            return true;
        }
        let bytes = initial_bytes(length);
        let purpose = self.limits.purpose(bytes);
        let reserved = self.decompressed.as_ref().and_then(Reservations::next);
        if let Some(share) = reserved.or_else(|| self.memory.try_reserve(bytes, purpose)) {
            self.start_message(length, share, purpose);
            return true;
        }
        let memory = Arc::clone(&self.memory);
        let reserved = async move { memory.reserve(bytes, purpose).await };
        self.pending = Some((length, purpose, reserved.boxed()));
        false
    }

    /// Starts reading a message whose memory is reserved.
    fn start_message(&mut self, length: usize, share: Share, purpose: Purpose) {
        let scan = SizeScanner::new(self.layout, length as u64);
        let reserved = MESSAGE_BYTES;
        self.step =
            FrameState::Message(PartialMessage { left: length, scan, share, purpose, reserved });
        self.finish_message();
    }

    /// If the current gRPC message is complete, stores its memory reservation and prepares for the
    /// next message's length prefix.
    fn finish_message(&mut self) {
        if !matches!(&self.step, FrameState::Message(message) if message.left == 0) {
            return;
        }
        let next = FrameState::Prefix([0; PREFIX_BYTES], 0);
        if let FrameState::Message(message) = std::mem::replace(&mut self.step, next) {
            self.reservations.push(message.share);
        }
    }
}

impl PartialMessage {
    /// Grows the memory reservation to cover the message's estimated decoded size so far.
    fn ensure_reserved(&mut self) -> Result<(), Error> {
        let decoded_bytes = self.scan.decoded_bytes();
        if decoded_bytes <= self.reserved {
            return Ok(());
        }
        // Try to grow the memory reservation by at least half, so that it rarely has to grow again.
        let needed = decoded_bytes - self.reserved;
        let more = needed.max(self.share.bytes() / 2);
        if self.grow(more) || self.grow(needed) {
            return Ok(());
        }
        Err(self.share.limit_error(needed, self.purpose_of(needed)))
    }

    /// Returns the purpose of `more` bytes, with which a small request may become a large one.
    fn purpose_of(&self, more: usize) -> Purpose {
        let is_small = self.purpose == Purpose::Small;
        let grows_large = is_small && self.share.bytes() + more > SMALL_BYTES;
        if grows_large { Purpose::Request } else { self.purpose }
    }

    fn grow(&mut self, more: usize) -> bool {
        let purpose = self.purpose_of(more);
        let grown = self.share.grow(more, purpose);
        if grown {
            self.reserved += more;
        }
        grown
    }
}

impl http_body::Body for MeteredRequest {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let this = self.get_mut();
        loop {
            if let Some((length, purpose, reserved)) = &mut this.pending {
                let (length, purpose) = (*length, *purpose);
                let reserved = ready!(reserved.as_mut().poll(context));
                this.pending = None;
                match reserved {
                    Ok(share) => this.start_message(length, share, purpose),
                    Err(error) => return Poll::Ready(Some(Err(plain_status(error)))),
                }
            }
            if let Some(data) = this.data.take() {
                match this.scan_frame(&data) {
                    ScanOutcome::Complete => {
                        this.scanned = 0;
                        return Poll::Ready(Some(Ok(Frame::data(data))));
                    }
                    ScanOutcome::Pending => {
                        this.data = Some(data);
                        continue;
                    }
                    ScanOutcome::Rejected(error) => {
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
