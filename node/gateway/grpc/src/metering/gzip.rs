//! Decompresses requests that have `grpc-encoding: gzip`.
//!
//! Tonic would do so after the memory accounting, which would then see only compressed bytes. Here,
//! the size in the gzip trailer (RFC 1952) is checked and reserved first, and limits the output.

use std::io::Read as _;
use std::sync::Arc;

use bytes::Bytes;
use flate2::bufread::MultiGzDecoder;
use futures_util::{StreamExt as _, stream};
use http_body::Frame;
use http_body_util::{BodyDataStream, StreamBody};
use kontiki_broker::Error;
use kontiki_broker::memory::{Memory, Share};
use tonic::Status;
use tonic::body::Body;

use super::request::{Limits, PREFIX_BYTES, Reservations, initial_bytes};
use crate::error::plain_status;

/// Returns a request body with the same messages, none of which is compressed. The memory of each
/// message is passed on through `shares`, so that it is counted once and without a gap.
pub(super) fn decompress(
    body: Body,
    memory: Arc<Memory>,
    limits: Limits,
    shares: Reservations,
) -> Body {
    let (frames, unread) = (BodyDataStream::new(body), Bytes::new());
    let messages = Messages { frames, unread, memory, limits, shares };
    let next = |mut messages: Messages| async move {
        let message = messages.next_message().await?;
        Ok::<_, Status>(
            (!message.is_empty()).then(|| (Frame::data(Bytes::from(message)), messages)),
        )
    };
    Body::new(StreamBody::new(stream::try_unfold(messages, next)))
}

struct Messages {
    frames: BodyDataStream<Body>,
    /// The rest of the latest frame.
    unread: Bytes,
    memory: Arc<Memory>,
    limits: Limits,
    shares: Reservations,
}

impl Messages {
    /// Returns the next message with its prefix, or no bytes at the end. A message that is
    /// truncated or not compressed is returned unchanged.
    async fn next_message(&mut self) -> Result<Vec<u8>, Status> {
        let mut message = Vec::new();
        self.read(&mut message, PREFIX_BYTES).await?;
        let Some(&[flag, length @ ..]) = message.first_chunk::<PREFIX_BYTES>() else {
            return Ok(message);
        };
        let length = self.check_size(u32::from_be_bytes(length))?;
        let mut share =
            self.reserve(if flag == 1 { length } else { initial_bytes(length) }).await?;
        let end = PREFIX_BYTES + length;
        self.read(&mut message, end).await?;
        let Some(compressed) = message.get(PREFIX_BYTES..end).filter(|_| flag == 1) else {
            self.shares.push(share);
            return Ok(message);
        };
        let declared = compressed.last_chunk().copied().map_or(0, u32::from_le_bytes);
        let size = self.check_size(declared)?;
        // The reservation is for two copies, and the compressed message is the first of them.
        let total = initial_bytes(size);
        let (more, purpose) = (total.saturating_sub(length).max(size), self.limits.purpose(total));
        share.grow_or_wait(more, purpose).await.map_err(plain_status)?;
        let mut plain = Vec::with_capacity(PREFIX_BYTES + size + 1);
        plain.push(0);
        plain.extend(declared.to_be_bytes());
        // Reading past the declared size verifies the checksum, and finds any further data. The
        // size is only that of the last member, so a request with data in several is refused.
        let mut decoder = MultiGzDecoder::new(compressed).take(u64::from(declared) + 1);
        let read = decoder.read_to_end(&mut plain);
        if read.is_ok_and(|read| read == size) {
            self.shares.push(share);
            return Ok(plain);
        }
        let found = "corrupt or has several gzip members";
        Err(plain_status(Error::invalid("the compressed request", found, "one valid member")))
    }

    /// Extends `message` to `length` bytes, unless the body ends first.
    async fn read(&mut self, message: &mut Vec<u8>, length: usize) -> Result<(), Status> {
        message.reserve_exact(length - message.len());
        while message.len() < length {
            if self.unread.is_empty() {
                let Some(frame) = self.frames.next().await else { break };
                self.unread = frame?;
            }
            let count = self.unread.len().min(length - message.len());
            message.extend_from_slice(&self.unread.split_to(count));
        }
        Ok(())
    }

    /// Returns a message's size if it is within the limit.
    fn check_size(&self, size: u32) -> Result<usize, Status> {
        let (size, limit) = (size as usize, self.limits.request_bytes_max);
        if size > limit {
            let message = format!("a request of {size} bytes exceeds the limit of {limit} bytes");
            return Err(Status::out_of_range(message + ": send smaller requests"));
        }
        Ok(size)
    }

    /// Takes `&mut self` because a body is not `Sync`, and the future must be `Send`.
    async fn reserve(&mut self, bytes: usize) -> Result<Share, Status> {
        self.memory.reserve(bytes, self.limits.purpose(bytes)).await.map_err(plain_status)
    }
}
