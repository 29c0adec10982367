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

/// Appends an integer in the encoding that [`Input::zigzag`] reads.
pub(crate) fn write_zigzag(bytes: &mut Vec<u8>, number: i64) {
    prost::encoding::encode_varint(((number << 1) ^ (number >> 63)).cast_unsigned(), bytes);
}

/// The way in which Avro and Protobuf values are written as JSON.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum JsonForm {
    /// Protobuf's standard mapping. An Avro decimal is base64, like other bytes.
    Standard,
    /// As `Standard`, but an Avro decimal is a string such as `"12.30"`.
    DecimalStrings,
    /// As `Standard` or `DecimalStrings`, without the names of branches and message types. They
    /// would change the paths in converters.
    Unnamed {
        /// Whether an Avro decimal is a string of digits.
        has_decimal_strings: bool,
    },
    /// For people and filters: decimals and 64-bit integers are numbers, which some parsers round,
    /// and Protobuf fields without presence appear even if they have their default value. It
    /// never names the branch of a union or the type of a message.
    Readable,
}

impl JsonForm {
    /// Returns the same form without the names of branches and message types.
    #[must_use]
    pub fn unnamed(self) -> Self {
        let has_decimal_strings = self.writes_decimals();
        if self.names_types() { Self::Unnamed { has_decimal_strings } } else { self }
    }

    pub(crate) fn names_types(self) -> bool {
        matches!(self, Self::Standard | Self::DecimalStrings)
    }

    pub(crate) fn writes_decimals(self) -> bool {
        !matches!(self, Self::Standard | Self::Unnamed { has_decimal_strings: false })
    }
}

/// JSON text under construction. Writes to its vector cannot fail.
pub(crate) struct Output {
    text: Vec<u8>,
    pub(crate) form: JsonForm,
}

impl Output {
    pub(crate) fn new(form: JsonForm) -> Self {
        Self { text: Vec::new(), form }
    }

    /// Writes a number that a double cannot always hold.
    pub(crate) fn exact_number(&mut self, number: impl Display) {
        let quote = if self.form == JsonForm::Readable { "" } else { "\"" };
        self.raw(format_args!("{quote}{number}{quote}"));
    }

    pub(crate) fn raw(&mut self, text: impl Display) {
        let _ = write!(self.text, "{text}");
    }

    pub(crate) fn string(&mut self, text: &str) {
        let _ = serde_json::to_writer(&mut self.text, text);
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
        if !matches!(self.text.last(), Some(b'[' | b'{')) {
            self.text.push(b',');
        }
    }

    /// Starts a member of an object.
    pub(crate) fn key(&mut self, name: &str) {
        self.item();
        self.string(name);
        self.text.push(b':');
    }

    /// The text so far.
    pub(crate) fn text(&self) -> &[u8] {
        &self.text
    }

    /// Turns the value that begins at `start` into the only member of an object.
    pub(crate) fn wrap(&mut self, start: usize, name: &str) {
        let value = self.text.split_off(start);
        self.raw('{');
        self.key(name);
        self.text.extend(value);
        self.raw('}');
    }

    pub(crate) fn check_size(&self) -> Result<(), Violation> {
        if self.text.len() > JSON_BYTES_MAX {
            return Err(violation(format_args!("the JSON form exceeds {JSON_BYTES_MAX} bytes")));
        }
        Ok(())
    }

    pub(crate) fn finish(self) -> Result<String, Violation> {
        self.check_size()?;
        String::from_utf8(self.text).map_err(violation)
    }
}
