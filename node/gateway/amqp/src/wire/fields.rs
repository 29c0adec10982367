//! Zero-copy parsing of strings, tables and arrays. Field types follow RabbitMQ.

use amq_protocol::types::generation::{gen_field_table, gen_value};
use amq_protocol::types::{AMQPValue, FieldTable};
use bytes::BufMut as _;

use crate::topology::AmqpError;

/// Maximum nesting depth of tables and arrays.
const DEPTH_MAX: usize = 32;
/// Approximate memory used per encoded byte when a table is decoded.
pub(crate) const DECODED_SIZE_FACTOR: usize = 16;

/// A read cursor over the remaining bytes.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Cursor<'a>(pub(crate) &'a [u8]);

/// A complete encoded value, starting with its type tag.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Value<'a>(pub(crate) &'a [u8]);

pub(crate) fn malformed(reason: impl std::fmt::Display) -> AmqpError {
    AmqpError::new(AmqpError::SYNTAX_ERROR, reason)
}

impl<'a> Cursor<'a> {
    pub(crate) fn take(&mut self, count: usize) -> Result<&'a [u8], AmqpError> {
        self.0
            .split_off(..count)
            .ok_or_else(|| malformed("field extends past the end of its frame"))
    }

    pub(crate) fn array<const N: usize>(&mut self) -> Result<[u8; N], AmqpError> {
        Ok(self.take(N)?.try_into().expect("`take` returned N bytes"))
    }

    /// Reads bytes with a 1-byte length prefix.
    pub(crate) fn short(&mut self) -> Result<&'a [u8], AmqpError> {
        let [length] = self.array()?;
        self.take(length.into())
    }

    /// Reads bytes with a 4-byte length prefix.
    pub(crate) fn long(&mut self) -> Result<&'a [u8], AmqpError> {
        let length = u32::from_be_bytes(self.array()?);
        self.take(length as usize)
    }

    /// Reads a table and validates it recursively.
    pub(crate) fn table(&mut self) -> Result<&'a [u8], AmqpError> {
        let table = self.long()?;
        check(b'F', table, 1)?;
        Ok(table)
    }

    fn name(&mut self) -> Result<&'a str, AmqpError> {
        str::from_utf8(self.short()?).map_err(|_| malformed("table field name is not valid UTF-8"))
    }

    fn value(&mut self) -> Result<Value<'a>, AmqpError> {
        let all = self.0;
        match self.array()? {
            [b'V'] => self.take(0),
            [b't' | b'b' | b'B'] => self.take(1),
            [b's' | b'u' | b'U'] => self.take(2),
            [b'I' | b'i' | b'f'] => self.take(4),
            [b'D'] => self.take(5),
            [b'l' | b'L' | b'd' | b'T'] => self.take(8),
            [b'S' | b'x' | b'A' | b'F'] => self.long(),
            [other] => Err(malformed(format_args!("unknown field type {other:#04x} in a table"))),
        }?;
        Ok(Value(&all[..all.len() - self.0.len()]))
    }
}

/// Validates the content of a table (`F`) or an array (`A`).
pub(crate) fn check(kind: u8, content: &[u8], depth: usize) -> Result<(), AmqpError> {
    if depth > DEPTH_MAX {
        return Err(malformed(format_args!("tables are nested more than {DEPTH_MAX} deep")));
    }
    let mut cursor = Cursor(content);
    while !cursor.0.is_empty() {
        if kind == b'F' {
            cursor.name()?;
        }
        if let [kind @ (b'A' | b'F'), _, _, _, _, inner @ ..] = cursor.value()?.0 {
            check(*kind, inner, depth + 1)?;
        }
    }
    Ok(())
}

/// Iterates over the names and values of a validated table, in order.
pub(crate) fn entries(table: &[u8]) -> impl Iterator<Item = (&str, Value<'_>)> {
    let mut cursor = Cursor(table);
    std::iter::from_fn(move || {
        cursor.0.first()?;
        Some((cursor.name().ok()?, cursor.value().ok()?))
    })
}

impl<'a> Value<'a> {
    /// Returns the value's bytes if it is a long string.
    pub(crate) fn string(self) -> Option<&'a [u8]> {
        self.0.strip_prefix(b"S")?.get(4..)
    }

    /// Decodes the value. It must come from a validated table.
    pub(crate) fn decode(self) -> AMQPValue {
        let parsed = amq_protocol::types::parsing::parse_value(self.0);
        parsed.map_or(AMQPValue::Void, |(_, value)| value)
    }
}

/// Writes a short string, truncated to 255 bytes (at a character boundary if it is UTF-8).
pub(crate) fn put_short(out: &mut Vec<u8>, bytes: &[u8]) {
    let length = u8::try_from(bytes.len()).unwrap_or_else(|_| {
        (252..=255).rfind(|at| bytes[usize::from(*at)] & 0xc0 != 0x80).unwrap_or(u8::MAX)
    });
    out.push(length);
    out.put_slice(&bytes[..length.into()]);
}

/// Writes the output of `write` with a 4-byte length prefix.
pub(crate) fn put_sized(out: &mut Vec<u8>, write: impl FnOnce(&mut Vec<u8>)) {
    let at = out.len();
    out.put_u32(0);
    write(out);
    let length = u32::try_from(out.len() - at - 4).expect("messages are smaller than 4 GiB");
    out[at..at + 4].copy_from_slice(&length.to_be_bytes());
}

/// Writes an entry of a table.
pub(crate) fn put_entry(out: &mut Vec<u8>, name: &str, value: &AMQPValue) {
    put_short(out, name.as_bytes());
    let written = gen_value(value)(std::mem::take(out).into());
    *out = written.expect("writing to a Vec cannot fail").write;
}

/// Reads an integer of any width, because clients choose the smallest type that fits.
pub(crate) fn integer(value: &AMQPValue) -> Option<i64> {
    (value.as_long_long_int())
        .or(value.as_long_int().map(i64::from))
        .or(value.as_long_uint().map(i64::from))
        .or(value.as_short_int().map(i64::from))
        .or(value.as_short_uint().map(i64::from))
        .or(value.as_short_short_int().map(i64::from))
        .or(value.as_short_short_uint().map(i64::from))
}

/// Estimates the memory used by a decoded table.
pub(crate) fn estimated_size(table: &FieldTable) -> usize {
    gen_field_table(table)(Vec::new().into())
        .map_or(0, |written| written.write.len() * DECODED_SIZE_FACTOR)
}
