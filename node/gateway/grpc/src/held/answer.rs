//! Memory accounting for response bodies.
//!
//! A body is passed to the connection in chunks, as the client reads. The next message of a stream
//! is therefore not polled until the current one is almost read, and an unread response can be
//! evicted.

use std::pin::Pin;
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use http::HeaderMap;
use http_body::Frame;
use kontiki_broker::memory::{Memory, Share, Unread};
use kontiki_broker::{Code, Error, Kind};
use tokio::time::Instant;
use tonic::Status;
use tonic::body::Body;

use super::Held;
use crate::error::plain_status;

/// Size of the chunks that are passed to the connection.
const PIECE_BYTES: usize = 64 << 10;
/// Messages up to this size are covered by the call's base reservation.
const COUNTED_BYTES: usize = 8 << 10;

/// The body of a unary or streaming response, counted against the memory budget.
pub(super) struct Answer {
    memory: Arc<Memory>,
    state: Mutex<State>,
}

struct State {
    /// `None` after eviction.
    body: Option<Body>,
    /// The part of the current frame that has not been passed to the connection yet.
    rest: Bytes,
    /// The time when the last chunk was passed to the connection; `None` once the connection polls
    /// again, which it does when the client has read enough.
    handed: Option<Instant>,
    /// Reservation for the encoder's last buffer, which the encoder keeps for the next message
    /// regardless of its size.
    buffer: Option<Arc<Share>>,
    /// Whether the trailers that report the eviction have been sent.
    told: bool,
    /// Whether the response is registered for eviction in case the client does not read it.
    watched: bool,
    held: Held,
}

/// Bytes that keep their memory reservation until the last slice of them is dropped.
struct Counted {
    bytes: Bytes,
    _share: Arc<Share>,
}

impl AsRef<[u8]> for Counted {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

impl Answer {
    /// Wraps a response body so that it counts against the memory budget.
    pub(super) fn body(body: Body, held: Held) -> Body {
        if !held.streams {
            // The unary request is complete, so release its memory.
            held.charges.clear();
        }
        if http_body::Body::is_end_stream(&body) {
            return body;
        }
        let memory = Arc::clone(&held.memory);
        let state = State {
            body: Some(body),
            rest: Bytes::new(),
            handed: None,
            buffer: None,
            told: false,
            // A stream may hold much memory even if its messages are small.
            watched: held.streams,
            held,
        };
        let streams = state.watched;
        let answer = Arc::new(Self { memory, state: Mutex::new(state) });
        if streams {
            answer.memory.watch(Arc::downgrade(&answer) as Weak<dyn Unread>);
        }
        Body::new(Outgoing(answer))
    }

    fn state(&self) -> std::sync::MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl State {
    /// Returns the next chunk of the current frame.
    fn piece(&mut self, memory: &Memory) -> Frame<Bytes> {
        self.handed = Some(Instant::now());
        let piece = self.rest.split_to(self.rest.len().min(PIECE_BYTES));
        // A chunk that is stuck in the connection keeps the whole message allocated, so copy it
        // under memory pressure.
        let whole = self.rest.is_empty() || !memory.is_in_demand();
        Frame::data(if whole { piece } else { Bytes::copy_from_slice(&piece) })
    }
}

impl Unread for Answer {
    fn waits(&self) -> Option<(usize, Instant)> {
        let state = self.state();
        let buffer = state.buffer.as_ref().map_or(0, |share| share.bytes());
        state.handed.map(|since| (buffer + state.held.share.bytes(), since))
    }

    fn give_up(&self) {
        let mut state = self.state();
        // The call's base reservation remains until the connection drops the body.
        let rest = std::mem::take(&mut state.rest);
        let given_up = (state.body.take(), rest, state.buffer.take());
        state.handed = None;
        state.held.charges.clear();
        drop(state);
        // Dropping the body closes its channel, which stops the task that sends into it.
        drop(given_up);
    }
}

/// The response body that the connection polls.
struct Outgoing(Arc<Answer>);

impl http_body::Body for Outgoing {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let answer = &self.0;
        let mut state = answer.state();
        state.handed = None;
        if !state.rest.is_empty() {
            return Poll::Ready(Some(Ok(state.piece(&answer.memory))));
        }
        let Some(body) = &mut state.body else {
            let first = !std::mem::replace(&mut state.told, true);
            return Poll::Ready(first.then(|| Ok(Frame::trailers(given_up()))));
        };
        let frame = match ready!(Pin::new(body).poll_frame(context)) {
            Some(Ok(frame)) => frame,
            end @ (Some(Err(_)) | None) => return Poll::Ready(end),
        };
        let data = match frame.into_data() {
            Ok(data) => data,
            Err(trailers) => return Poll::Ready(Some(Ok(trailers))),
        };
        if data.len() > COUNTED_BYTES {
            let share = Arc::new(answer.memory.hold(data.len()));
            state.buffer = Some(Arc::clone(&share));
            state.rest = Bytes::from_owner(Counted { bytes: data, _share: share });
            if !std::mem::replace(&mut state.watched, true) {
                answer.memory.watch(Arc::downgrade(answer) as Weak<dyn Unread>);
            }
        } else {
            state.rest = data;
        }
        Poll::Ready(Some(Ok(state.piece(&answer.memory))))
    }

    fn is_end_stream(&self) -> bool {
        let state = self.0.state();
        let ended = |body: &Body| http_body::Body::is_end_stream(body);
        state.rest.is_empty() && state.body.as_ref().is_some_and(ended)
    }
}

/// Returns the trailers that end a call whose response was evicted.
fn given_up() -> HeaderMap {
    // The request may have been applied, so the outcome is unknown.
    let detail = "response dropped: the client did not read it within broker.memory.unread_ms and \
                  the node is low on memory; the request may have been applied, so retry only if \
                  that is safe";
    let status = plain_status(Error::new(Kind::Unknown, Code::OUTCOME_UNKNOWN, detail));
    let mut trailers = HeaderMap::new();
    // Cannot fail: the message contains only characters that are valid in a header.
    let _ = status.add_header(&mut trailers);
    trailers
}
