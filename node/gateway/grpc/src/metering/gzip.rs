//! Decompresses requests that have `grpc-encoding: gzip`.
//!
//! Tonic would do so after the memory accounting, which would then see only compressed bytes. Here,
//! the size in the gzip trailer (RFC 1952) is checked and reserved first, and limits the output.

use std::io::Read as _;
use std::sync::Arc;

use bytes::Bytes;
use flate2::bufread::GzDecoder;
use futures_util::{StreamExt as _, stream};
use http_body::Frame;
use http_body_util::{BodyDataStream, StreamBody};
use kontiki_broker::Error;
use kontiki_broker::memory::{Memory, Share};
use tonic::Status;
use tonic::body::Body;

use super::request::{Limits, PREFIX_BYTES};
use crate::error::plain_status;

/// Returns a request body with the same messages, none of which is compressed.
pub(super) fn decompress(body: Body, memory: Arc<Memory>, limits: Limits) -> Body {
    let (frames, unread, shares) = (BodyDataStream::new(body), Bytes::new(), Vec::new());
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
    /// The memory of the latest message.
    shares: Vec<Share>,
}

impl Messages {
    /// Returns the next message with its prefix, or no bytes at the end. A message that is
    /// truncated or not compressed is returned unchanged.
    async fn next_message(&mut self) -> Result<Vec<u8>, Status> {
        self.shares.clear();
        let mut message = Vec::new();
        self.read(&mut message, PREFIX_BYTES).await?;
        let Some(&[flag, length @ ..]) = message.first_chunk::<PREFIX_BYTES>() else {
            return Ok(message);
        };
        let end = PREFIX_BYTES + self.reserve(u32::from_be_bytes(length)).await?;
        self.read(&mut message, end).await?;
        let Some(compressed) = message.get(PREFIX_BYTES..end).filter(|_| flag == 1) else {
            return Ok(message);
        };
        let declared = compressed.last_chunk().copied().map_or(0, u32::from_le_bytes);
        let size = self.reserve(declared).await?;
        let mut plain = Vec::with_capacity(PREFIX_BYTES + size + 1);
        plain.push(0);
        plain.extend(declared.to_be_bytes());
        // Reading past the declared size makes the decoder verify the checksum.
        let read = GzDecoder::new(compressed).take(u64::from(declared) + 1).read_to_end(&mut plain);
        if read.is_ok_and(|read| read == size) {
            return Ok(plain);
        }
        Err(plain_status(Error::invalid("the compressed request", "corrupt", "one gzip member")))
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

    /// Checks a message's size, reserves that much memory, and returns the size.
    async fn reserve(&mut self, size: u32) -> Result<usize, Status> {
        let (size, limit) = (size as usize, self.limits.request_bytes_max);
        if size > limit {
            let message = format!("a request of {size} bytes exceeds the limit of {limit} bytes");
            return Err(Status::out_of_range(message + ": send smaller requests"));
        }
        let share = self.memory.reserve(size, self.limits.purpose(size)).await;
        self.shares.push(share.map_err(plain_status)?);
        Ok(size)
    }
}
