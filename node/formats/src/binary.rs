//! Byte input and JSON output for the two binary formats, Avro and Protobuf.

use std::fmt::{Display, LowerExp};
use std::io::Write;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;

use crate::error::Violation;
use crate::limits::VALUE_DEPTH_MAX;

/// Limit of a decoded value. Field names make the JSON much larger than the binary form.
const JSON_BYTES_MAX: usize = 16 << 20;
/// Limit of a name with its namespace or package, which is stored once for each member.
pub(crate) const NAME_BYTES_MAX: usize = 512;

/// A violation by the value that is being read.
#[cold]
pub(crate) fn violation(reason: impl Display) -> Violation {
    Violation::new("", reason.to_string())
}

/// Prepends a path segment. Paths are built on the way out, so that valid data needs none.
#[cold]
pub(crate) fn within(segment: impl Display, inner: Violation) -> Violation {
    Violation::new(format!("/{segment}{}", inner.path), inner.reason)
}

/// The depth of the members of a value at `depth`.
pub(crate) fn deeper(depth: usize) -> Result<usize, Violation> {
    if depth >= VALUE_DEPTH_MAX {
        return Err(violation(format_args!("nested more than {VALUE_DEPTH_MAX} levels deep")));
    }
    Ok(depth + 1)
}

/// The bytes that are not read yet.
pub(crate) struct Input<'a>(pub(crate) &'a [u8]);

impl<'a> Input<'a> {
    pub(crate) fn take(&mut self, length: u64) -> Result<&'a [u8], Violation> {
        let split = usize::try_from(length).ok().and_then(|at| self.0.split_at_checked(at));
        let (taken, rest) = split.ok_or_else(truncated)?;
        self.0 = rest;
        Ok(taken)
    }

    pub(crate) fn array<const N: usize>(&mut self) -> Result<[u8; N], Violation> {
        let (taken, rest) = self.0.split_first_chunk().ok_or_else(truncated)?;
        self.0 = rest;
        Ok(*taken)
    }

    pub(crate) fn varint(&mut self) -> Result<u64, Violation> {
        let mut value = 0;
        for shift in (0..64).step_by(7) {
            let [byte] = self.array()?;
            value |= u64::from(byte & 0x7f) << shift;
            if byte < 0x80 && (shift < 63 || byte < 2) {
                return Ok(value);
            }
        }
        Err(violation("the integer has more than 64 bits"))
    }

    pub(crate) fn zigzag(&mut self) -> Result<i64, Violation> {
        let value = self.varint()?;
        Ok((value >> 1).cast_signed() ^ -(value & 1).cast_signed())
    }
}

fn truncated() -> Violation {
    violation("the data ends before the value is complete")
}

pub(crate) fn utf8(bytes: &[u8]) -> Result<&str, Violation> {
    str::from_utf8(bytes).map_err(|_| violation("the string is not valid UTF-8"))
}

/// JSON text under construction. Writes to its vector cannot fail.
#[derive(Default)]
pub(crate) struct Output(Vec<u8>);

impl Output {
    pub(crate) fn raw(&mut self, text: impl Display) {
        let _ = write!(self.0, "{text}");
    }

    pub(crate) fn string(&mut self, text: &str) {
        let _ = serde_json::to_writer(&mut self.0, text);
    }

    pub(crate) fn bytes(&mut self, bytes: &[u8]) {
        self.string(&STANDARD.encode(bytes));
    }

    /// Writes a number, or a string for the values that JSON cannot express.
    pub(crate) fn float(&mut self, value: impl Into<f64> + Copy + Display + LowerExp) {
        match value.into() {
            wide if wide.is_nan() => self.string("NaN"),
            f64::INFINITY => self.string("Infinity"),
            f64::NEG_INFINITY => self.string("-Infinity"),
            wide if wide == 0.0 || (1e-6..1e16).contains(&wide.abs()) => self.raw(value),
            _ => self.raw(format_args!("{value:e}")),
        }
    }

    /// Starts an item of an array.
    pub(crate) fn item(&mut self) {
        if !matches!(self.0.last(), Some(b'[' | b'{')) {
            self.0.push(b',');
        }
    }

    /// Starts a member of an object.
    pub(crate) fn key(&mut self, name: &str) {
        self.item();
        self.string(name);
        self.0.push(b':');
    }

    pub(crate) fn check_size(&self) -> Result<(), Violation> {
        if self.0.len() > JSON_BYTES_MAX {
            return Err(violation(format_args!("the JSON form exceeds {JSON_BYTES_MAX} bytes")));
        }
        Ok(())
    }

    pub(crate) fn finish(self) -> Result<String, Violation> {
        self.check_size()?;
        String::from_utf8(self.0).map_err(violation)
    }
}
