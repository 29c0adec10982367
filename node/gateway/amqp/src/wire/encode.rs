//! Encodes outgoing frames into a buffer.

use amq_protocol::protocol::{AMQPClass, gen_class};
use amq_protocol::types::ShortString;
use bytes::BufMut as _;

use crate::wire::fields::{put_short, put_sized};
use crate::wire::frame::{END, FrameKind, OVERHEAD};
use crate::wire::method::BASIC;

/// `method!(Basic, basic::Ack { .. })` wraps a method in the library's two nested enums.
macro_rules! method {
    ($class:ident, $module:ident :: $name:ident $fields:tt) => {
        amq_protocol::protocol::AMQPClass::$class(
            amq_protocol::protocol::$module::AMQPMethod::$name(
                amq_protocol::protocol::$module::$name $fields
            )
        )
    };
}
pub(crate) use method;

/// Method id of `basic.deliver`.
const DELIVER: u16 = 60;

/// Converts text to a short string, truncating it to 255 bytes.
pub(crate) fn short(text: &str) -> ShortString {
    text[..text.floor_char_boundary(u8::MAX.into())].into()
}

/// A buffer of encoded frames for one channel.
#[derive(Debug)]
pub(crate) struct Frames {
    channel: u16,
    pub(crate) bytes: Vec<u8>,
}

impl Frames {
    pub(crate) fn new(channel: u16) -> Self {
        Self { channel, bytes: Vec::new() }
    }

    pub(crate) fn frame(&mut self, kind: FrameKind, payload: impl FnOnce(&mut Vec<u8>)) {
        self.bytes.push(kind as u8);
        self.bytes.put_u16(self.channel);
        put_sized(&mut self.bytes, payload);
        self.bytes.push(END);
    }

    pub(crate) fn method(&mut self, method: &AMQPClass) {
        self.frame(FrameKind::Method, |out| {
            let written = gen_class(method)(std::mem::take(out).into());
            *out = written.expect("writing to a Vec cannot fail").write;
        });
    }

    /// Appends `basic.deliver`. Encoded by hand to avoid the library's allocations.
    pub(crate) fn deliver(
        &mut self,
        consumer: &str,
        tag: u64,
        redelivered: bool,
        from: (&str, &str),
    ) {
        self.frame(FrameKind::Method, |out| {
            out.put_u16(BASIC);
            out.put_u16(DELIVER);
            put_short(out, consumer.as_bytes());
            out.put_u64(tag);
            out.push(redelivered.into());
            put_short(out, from.0.as_bytes());
            put_short(out, from.1.as_bytes());
        });
    }

    /// Appends the content header and body frames of a message.
    pub(crate) fn content(
        &mut self,
        properties: impl FnOnce(&mut Vec<u8>),
        body: &[u8],
        frame_max: usize,
    ) {
        self.frame(FrameKind::Header, |out| {
            out.put_u16(BASIC);
            out.put_u16(0);
            out.put_u64(body.len() as u64);
            properties(out);
        });
        let parts = body.chunks(frame_max - OVERHEAD);
        self.bytes.reserve(body.len() + parts.len() * OVERHEAD);
        for part in parts {
            self.frame(FrameKind::Body, |out| out.put_slice(part));
        }
    }
}
