//! Memory accounting for response bodies.
//!
//! A body is passed to the connection in chunks, as the client reads. So a stream's next message is
//! produced only when the current one is almost read, and an unread response can be dropped to free
//! memory.

use std::pin::Pin;
use std::sync::{Arc, Weak};
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use http::HeaderMap;
use http_body::Frame;
use kontiki_broker::memory::{Memory, Share, UnreadResponse};
use kontiki_broker::{Code, Error, Kind};
use parking_lot::Mutex;
use tokio::time::Instant;
use tonic::Status;
use tonic::body::Body;

use super::CallReservation;
use crate::error::plain_status;

/// Size of the chunks that are passed to the connection.
const CHUNK_BYTES: usize = 64 << 10;
/// Response messages up to this size are covered by the fixed amount of memory that every call
/// reserves.
const UNCOUNTED_BYTES_MAX: usize = 8 << 10;

/// The body of a unary or streaming response, counted against the memory budget.
pub(super) struct MeteredResponse {
    memory: Arc<Memory>,
    state: Mutex<ResponseState>,
}

struct ResponseState {
    /// The response body; `None` once it was dropped because the client did not read it.
    body: Option<Body>,
    /// The part of the current frame that has not been passed to the connection yet.
    remaining: Bytes,
    /// When the last chunk was passed to the connection; `None` once the connection asks for more
    /// data.
    unread_since: Option<Instant>,
    /// Memory reserved for the gRPC encoder's buffer, which does not shrink between messages.
    buffer: Option<Arc<Share>>,
    /// Whether the client has been told that its unread response was dropped.
    eviction_reported: bool,
    /// Whether the response may be dropped to free memory if the client does not read it.
    evictable: bool,
    reservation: CallReservation,
}

/// Bytes that keep their memory reservation until the last slice of them is dropped.
struct ReservedBytes {
    bytes: Bytes,
    _share: Arc<Share>,
}

impl AsRef<[u8]> for ReservedBytes {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl MeteredResponse {
    /// Wraps a response body so that it counts against the memory budget.
    pub(super) fn wrap(body: Body, reservation: CallReservation) -> Body {
        if !reservation.streams {
            // The unary request is complete, so release its memory.
            reservation.reservations.clear();
        }
        if http_body::Body::is_end_stream(&body) {
            return body;
        }
        let memory = Arc::clone(&reservation.memory);
        let state = ResponseState {
            body: Some(body),
            remaining: Bytes::new(),
            unread_since: None,
            buffer: None,
            eviction_reported: false,
            // Allow an unread streaming response to be dropped whatever its size: even with small
            // messages, it can hold a lot of memory.
            evictable: reservation.streams,
            reservation,
        };
        let streams = state.evictable;
        let response = Arc::new(Self { memory, state: Mutex::new(state) });
        if streams {
            response.memory.watch(Arc::downgrade(&response) as Weak<dyn UnreadResponse>);
        }
        Body::new(ResponseBody(response))
    }
}

impl ResponseState {
    /// Returns the next chunk of the response to pass to the connection.
    fn next_chunk(&mut self, memory: &Memory) -> Frame<Bytes> {
        self.unread_since = Some(Instant::now());
        let chunk = self.remaining.split_to(self.remaining.len().min(CHUNK_BYTES));
        // If memory is scarce, send a copy: a slice would keep the whole message allocated while it
        // waits to be sent.
        let whole = self.remaining.is_empty() || !memory.is_under_pressure();
        Frame::data(if whole { chunk } else { Bytes::copy_from_slice(&chunk) })
    }
}

impl UnreadResponse for MeteredResponse {
    fn pending(&self) -> Option<(usize, Instant)> {
        let state = self.state.lock();
        let buffer = state.buffer.as_ref().map_or(0, |share| share.bytes());
        state.unread_since.map(|since| (buffer + state.reservation.share.bytes(), since))
    }

    fn abort(&self) {
        let mut state = self.state.lock();
        // Free the response's data now. The call's fixed memory overhead stays reserved until the
        // connection drops the body.
        let remaining = std::mem::take(&mut state.remaining);
        let evicted = (state.body.take(), remaining, state.buffer.take());
        state.unread_since = None;
        state.reservation.reservations.clear();
        drop(state);
        // Dropping the body closes its channel, which stops the task that sends into it.
        drop(evicted);
    }
}

/// The response body that the connection polls.
struct ResponseBody(Arc<MeteredResponse>);

impl http_body::Body for ResponseBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let response = &self.0;
        let mut state = response.state.lock();
        state.unread_since = None;
        if !state.remaining.is_empty() {
            return Poll::Ready(Some(Ok(state.next_chunk(&response.memory))));
        }
        let Some(body) = &mut state.body else {
            let first = !std::mem::replace(&mut state.eviction_reported, true);
            return Poll::Ready(first.then(|| Ok(Frame::trailers(eviction_trailers()))));
        };
        let frame = match ready!(Pin::new(body).poll_frame(context)) {
            Some(Ok(frame)) => frame,
            end @ (Some(Err(_)) | None) => return Poll::Ready(end),
        };
        let data = match frame.into_data() {
            Ok(data) => data,
            Err(trailers) => return Poll::Ready(Some(Ok(trailers))),
        };
        if data.len() > UNCOUNTED_BYTES_MAX {
            let share = Arc::new(response.memory.force_reserve(data.len()));
            state.buffer = Some(Arc::clone(&share));
            state.remaining = Bytes::from_owner(ReservedBytes { bytes: data, _share: share });
            if !std::mem::replace(&mut state.evictable, true) {
                response.memory.watch(Arc::downgrade(response) as Weak<dyn UnreadResponse>);
            }
        } else {
            state.remaining = data;
        }
        Poll::Ready(Some(Ok(state.next_chunk(&response.memory))))
    }

    fn is_end_stream(&self) -> bool {
        let state = self.0.state.lock();
        let ended = |body: &Body| http_body::Body::is_end_stream(body);
        state.remaining.is_empty() && state.body.as_ref().is_some_and(ended)
    }
}

/// Returns the gRPC trailers that end a call whose response was dropped because the client did not
/// read it.
fn eviction_trailers() -> HeaderMap {
    // The dropped response may belong to a request that was applied, so report an unknown outcome.
    let detail = "response dropped: the client did not read it within broker.memory.unread_ms and \
                  the node is low on memory; the request may have been applied, so retry only if \
                  that is safe";
    let status = plain_status(Error::new(Kind::Unknown, Code::OUTCOME_UNKNOWN, detail));
    let mut trailers = HeaderMap::new();
    // Cannot fail: the message contains only characters that are valid in a header.
    let _ = status.add_header(&mut trailers);
    trailers
}
