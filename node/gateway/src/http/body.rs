//! Request and response bodies, counted against the node's memory budget.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::stream::{self, BoxStream, StreamExt as _};
use http::Response;
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt as _, Full, StreamBody};
use hyper::body::{Body, Frame};
use kontiki_broker::memory::{Memory, Purpose, Share, UnreadResponse};
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::time::Instant;

use super::Peer;

/// A response up to this size fits into the socket buffer, so it never waits for the client.
const BUFFERED_BYTES: usize = 16 << 10;

/// Limits of a request body.
#[derive(Debug, Clone, Copy)]
pub struct BodyLimits {
    /// Maximum size.
    pub bytes_max: usize,
    /// Whether a `Content-Length` above `bytes_max` is rejected before the body is read.
    pub rejects_early: bool,
    /// Time for the whole body to arrive.
    pub timeout: Duration,
    /// Bytes of memory to reserve for each byte of the body, including its decoded form.
    pub memory_factor: usize,
    /// A body up to this size is accepted even if the memory budget is exhausted.
    pub small_bytes: usize,
}

/// The reason why a request body was not read. Each gateway maps it to its own protocol's error.
#[derive(Debug)]
pub enum BodyError<E = hyper::Error> {
    /// The body exceeds [`BodyLimits::bytes_max`].
    TooLarge,
    /// The body did not arrive within [`BodyLimits::timeout`].
    Timeout,
    /// The chunked encoding is invalid, or the connection failed.
    Read(E),
    /// The memory budget is exhausted.
    Memory(kontiki_broker::Error),
}

/// Reads a whole body, and returns it with its memory reservation. Sends `100 Continue` first if
/// the client expects it.
pub async fn read_body<B: Body<Data = Bytes> + Unpin>(
    mut body: B,
    memory: &Arc<Memory>,
    limits: BodyLimits,
) -> Result<(Bytes, Share), BodyError<B::Error>> {
    if limits.rejects_early && body.size_hint().lower() > limits.bytes_max as u64 {
        return Err(BodyError::TooLarge);
    }
    let collect = async move {
        let (mut all, mut share) = (Vec::new(), memory.force_reserve(0));
        while let Some(frame) = body.frame().await {
            let Ok(data) = frame.map_err(BodyError::Read)?.into_data() else { continue };
            let bytes = all.len() + data.len();
            if bytes > limits.bytes_max {
                return Err(BodyError::TooLarge);
            }
            // Memory is reserved as bytes arrive, not for the declared length.
            let purpose = if bytes <= limits.small_bytes { Purpose::Small } else { Purpose::Write };
            let more = limits.memory_factor * data.len();
            if !share.grow(more, purpose) {
                return Err(BodyError::Memory(share.limit_error(more, purpose)));
            }
            if all.is_empty() && body.is_end_stream() {
                return Ok((data, share));
            }
            all.extend_from_slice(&data);
        }
        Ok((Bytes::from(all), share))
    };
    tokio::time::timeout(limits.timeout, collect).await.unwrap_or(Err(BodyError::Timeout))
}

/// An extension of a response: the rest of its body, which is produced while the client reads. An
/// error closes the connection, so that the client cannot mistake the body for complete.
#[derive(Clone)]
pub struct Continuation(pub Arc<Mutex<BoxStream<'static, io::Result<Bytes>>>>);

/// Appends a response's [`Continuation`] to its body.
pub(super) fn complete(mut response: Response<Bytes>) -> Response<UnsyncBoxBody<Bytes, io::Error>> {
    let Some(Continuation(rest)) = response.extensions_mut().remove() else {
        return response.map(|body| Full::new(body).map_err(io::Error::other).boxed_unsync());
    };
    let rest = stream::poll_fn(move |cx| rest.lock().poll_next_unpin(cx));
    response.map(|first| {
        let frames = stream::iter([Ok(first)]).chain(rest).map(|chunk| chunk.map(Frame::data));
        StreamBody::new(frames).boxed_unsync()
    })
}

/// Returns a response body that counts against `memory`, unless it fits into the socket buffer. If
/// the client leaves it unread while memory is low, the connection is closed.
pub fn evictable(bytes: Vec<u8>, memory: &Arc<Memory>, peer: &Peer) -> Bytes {
    if bytes.len() <= BUFFERED_BYTES {
        return bytes.into();
    }
    let (share, close) = (memory.force_reserve(bytes.capacity()), Arc::clone(&peer.close));
    let pending = Arc::new(PendingResponse { share, since: Instant::now(), close });
    memory.watch(Arc::downgrade(&pending) as _);
    Bytes::from_owner(Counted { bytes, _reservation: pending })
}

struct Counted<R> {
    bytes: Vec<u8>,
    _reservation: R,
}

impl<R> AsRef<[u8]> for Counted<R> {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

struct PendingResponse {
    share: Share,
    since: Instant,
    close: Arc<Notify>,
}

impl UnreadResponse for PendingResponse {
    fn pending(&self) -> Option<(usize, Instant)> {
        Some((self.share.bytes(), self.since))
    }

    fn abort(&self) {
        self.close.notify_one();
    }
}
