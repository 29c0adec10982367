//! Bodies of requests and responses, counted in the node's memory budget.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http_body_util::BodyExt as _;
use hyper::body::{Body as _, Incoming};
use kontiki_broker::memory::{Memory, Purpose, Share, Unread};
use tokio::sync::Notify;
use tokio::time::Instant;

use crate::fault::{Code, Fault};
use crate::options::Options;

/// A body up to this size is never refused: receives and deletes must get through to a full node.
const SMALL_BYTES: usize = 4 << 10;
/// A response up to this size fits into the socket's buffer, and doesn't wait for its reader.
const BUFFERED_BYTES: usize = 16 << 10;

/// Reads a body, whether it has a length or comes in chunks.
pub(crate) async fn read(
    body: Incoming,
    memory: &Arc<Memory>,
    options: &Options,
) -> Result<(Bytes, Share), Fault> {
    let collected = collect(body, memory, options.request_bytes_max);
    let in_time = tokio::time::timeout(Duration::from_millis(options.body_ms), collected).await;
    in_time.map_err(|_| {
        let limit = options.body_ms;
        Code::RequestTimeout.with(format!("The body took longer than sqs.body_ms, {limit} ms."))
    })?
}

async fn collect(
    mut body: Incoming,
    memory: &Arc<Memory>,
    bytes_max: usize,
) -> Result<(Bytes, Share), Fault> {
    let too_large = || {
        let text = format!("The request is larger than sqs.request_bytes_max, {bytes_max} bytes.");
        Code::RequestEntityTooLarge.with(text)
    };
    if body.size_hint().lower() > bytes_max as u64 {
        return Err(too_large());
    }
    let mut share = memory.hold(0);
    let mut all = Vec::new();
    while let Some(frame) = body.frame().await {
        let broken = |error| Code::Serialization.with(format!("The body is broken: {error}."));
        let Ok(data) = frame.map_err(broken)?.into_data() else { continue };
        let bytes = all.len() + data.len();
        if bytes > bytes_max {
            return Err(too_large());
        }
        // Memory is taken as bytes arrive, not as they are announced; twice, for the decoded copy.
        let purpose = if bytes <= SMALL_BYTES { Purpose::Small } else { Purpose::Write };
        if !share.grow(2 * data.len(), purpose) {
            return Err(memory.refusal(2 * bytes, purpose).into());
        }
        if all.is_empty() && body.is_end_stream() {
            return Ok((data, share));
        }
        all.extend_from_slice(&data);
    }
    Ok((all.into(), share))
}

/// A response body that counts until it is written. If its client doesn't read it while memory is
/// short, `close` is notified.
pub(crate) fn counted(bytes: Vec<u8>, memory: &Arc<Memory>, close: &Arc<Notify>) -> Bytes {
    if bytes.len() <= BUFFERED_BYTES {
        return bytes.into();
    }
    let share = memory.hold(bytes.capacity());
    let waiting = Arc::new(Waiting { share, since: Instant::now(), close: Arc::clone(close) });
    memory.watch(Arc::downgrade(&waiting) as _);
    Bytes::from_owner(Counted { bytes, _waiting: waiting })
}

struct Counted {
    bytes: Vec<u8>,
    _waiting: Arc<Waiting>,
}

impl AsRef<[u8]> for Counted {
    fn as_ref(&self) -> &[u8] {
        &self.bytes
    }
}

struct Waiting {
    share: Share,
    since: Instant,
    close: Arc<Notify>,
}

impl Unread for Waiting {
    fn waits(&self) -> Option<(usize, Instant)> {
        Some((self.share.bytes(), self.since))
    }

    fn give_up(&self) {
        self.close.notify_one();
    }
}
