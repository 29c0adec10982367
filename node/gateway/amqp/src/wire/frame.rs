//! Frames: type, channel, size, payload, and an end marker.

use crate::topology::AmqpError;

/// The first bytes that a client sends.
pub(crate) const PROTOCOL_HEADER: &[u8; 8] = b"AMQP\0\0\x09\x01";
/// Size of a frame excluding its payload.
pub(crate) const OVERHEAD: usize = 8;
pub(crate) const END: u8 = 0xce;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum FrameKind {
    Method = 1,
    Header = 2,
    Body = 3,
    Heartbeat = 8,
}

#[derive(Debug, Clone, Copy)]
pub(crate) struct Frame<'a> {
    pub(crate) kind: FrameKind,
    pub(crate) channel: u16,
    pub(crate) payload: &'a [u8],
}

/// Parses the first frame in `bytes`; `None` if it is incomplete. As in RabbitMQ, `frame_max`
/// limits only the payload, because some clients do not count the frame's overhead.
pub(crate) fn parse(bytes: &[u8], frame_max: usize) -> Result<Option<Frame<'_>>, AmqpError> {
    let Some((&[kind, high, low, size @ ..], rest)) = bytes.split_first_chunk::<7>() else {
        return Ok(None);
    };
    let frame_error = |text: String| Err(AmqpError::new(AmqpError::FRAME_ERROR, text));
    let kind = match kind {
        1 => FrameKind::Method,
        2 => FrameKind::Header,
        3 => FrameKind::Body,
        8 => FrameKind::Heartbeat,
        other => return frame_error(format!("unknown frame type {other}")),
    };
    let (channel, size) = (u16::from_be_bytes([high, low]), u32::from_be_bytes(size) as usize);
    if size > frame_max {
        return frame_error(format!("frame of {size} bytes exceeds frame_max {frame_max}"));
    }
    match rest.get(size) {
        None => Ok(None),
        Some(&END) => Ok(Some(Frame { kind, channel, payload: &rest[..size] })),
        Some(other) => frame_error(format!("invalid frame end marker {other:#04x}")),
    }
}
