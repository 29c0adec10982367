//! Reassembles the frames of one channel: a publish is a method frame, a header frame and body
//! frames.
//!
//! Each message is copied once into its own allocation, so that it does not keep the read buffer
//! alive.

use std::sync::Arc;

use amq_protocol::protocol::{AMQPClass, basic};
use bytes::Bytes;
use kontiki_broker::memory::Share;

use crate::command::{COMMAND_BYTES, Content};
use crate::gauge::GaugeGuard;
use crate::topology::AmqpError;
use crate::wire::fields::{Cursor, DECODED_SIZE_FACTOR};
use crate::wire::frame::FrameKind;
use crate::wire::method::{self, BASIC, Fault};

/// A content header.
pub(super) struct ContentHeader<'a> {
    pub(super) size: usize,
    properties: &'a [u8],
}

impl<'a> ContentHeader<'a> {
    pub(super) fn parse(payload: &'a [u8]) -> Result<Self, AmqpError> {
        let mut cursor = Cursor(payload);
        let class = u16::from_be_bytes(cursor.array()?);
        if class != BASIC {
            let text = format!("expected content header for class 60, got one for class {class}");
            return Err(AmqpError::new(AmqpError::UNEXPECTED_FRAME, text));
        }
        let _weight = cursor.take(2)?;
        let size = usize::try_from(u64::from_be_bytes(cursor.array()?)).unwrap_or(usize::MAX);
        Ok(Self { size, properties: cursor.0 })
    }

    /// Returns the estimated memory of the message.
    pub(super) fn cost(&self) -> usize {
        COMMAND_BYTES + self.properties.len() * DECODED_SIZE_FACTOR + self.size
    }
}

/// A message whose body is incomplete.
struct PartialMessage {
    /// The properties, then the body.
    bytes: Vec<u8>,
    body_at: usize,
    memory: Share,
    _incomplete: GaugeGuard,
}

/// Frame reassembly state of one channel.
#[derive(Default)]
pub(super) struct FrameAssembler {
    /// The last `basic.publish` and its encoding, cached so that an identical one is not decoded
    /// again.
    publish: Arc<basic::Publish>,
    encoded: Vec<u8>,
    expects_header: bool,
    /// Body bytes still to be received.
    missing: usize,
    /// The message being received; `None` while a body is being discarded.
    partial: Option<PartialMessage>,
}

impl FrameAssembler {
    /// Checks that a frame of this kind is expected next.
    pub(super) fn check_expected(&self, kind: FrameKind) -> Result<(), AmqpError> {
        let expected = match (self.expects_header, self.missing) {
            (true, _) => FrameKind::Header,
            (false, 0) => FrameKind::Method,
            (false, _) => FrameKind::Body,
        };
        if kind == expected {
            return Ok(());
        }
        let text = format!("expected a {expected:?} frame, got a {kind:?} frame instead");
        Err(AmqpError::new(AmqpError::UNEXPECTED_FRAME, text.to_lowercase()))
    }

    /// Decodes a method frame. Returns `None` for `basic.publish`, whose content follows.
    pub(super) fn method(&mut self, payload: &[u8]) -> Result<Option<AMQPClass>, Fault> {
        if payload.is_empty() || payload != self.encoded {
            let method = method::decode(payload)?;
            let AMQPClass::Basic(basic::AMQPMethod::Publish(publish)) = method else {
                return Ok(Some(method));
            };
            self.publish = Arc::new(publish);
            payload.clone_into(&mut self.encoded);
        }
        self.expects_header = true;
        Ok(None)
    }

    /// Starts receiving a message body. If no memory was reserved for it (`reservation` is `None`),
    /// the body is discarded.
    pub(super) fn header(
        &mut self,
        content_header: &ContentHeader<'_>,
        reservation: Option<(Share, GaugeGuard)>,
    ) {
        let ContentHeader { size, properties } = *content_header;
        (self.expects_header, self.missing) = (false, size);
        self.partial = reservation.map(|(memory, incomplete)| {
            let mut bytes = Vec::with_capacity(properties.len() + size);
            bytes.extend_from_slice(properties);
            PartialMessage { bytes, body_at: properties.len(), memory, _incomplete: incomplete }
        });
    }

    pub(super) fn body(&mut self, part: &[u8]) -> Result<(), AmqpError> {
        self.missing = self.missing.checked_sub(part.len()).ok_or_else(|| {
            let excess = part.len() - self.missing;
            let text = format!("content is {excess} bytes larger than the size in its header");
            AmqpError::new(AmqpError::FRAME_ERROR, text)
        })?;
        if let Some(partial) = &mut self.partial {
            partial.bytes.extend_from_slice(part);
        }
        Ok(())
    }

    /// Returns the message if it is complete.
    pub(super) fn finish(&mut self) -> Option<(Content, Share)> {
        let partial = self.partial.take_if(|_| self.missing == 0)?;
        let mut properties = Bytes::from(partial.bytes);
        let body = properties.split_off(partial.body_at);
        Some((Content { publish: Arc::clone(&self.publish), properties, body }, partial.memory))
    }
}
