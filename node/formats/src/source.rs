//! JSON that is encoded as Avro or Protobuf. Numbers keep their spelling, so that decimals and
//! large integers are never rounded.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::ops::Range;
use std::str::FromStr;

use base64::Engine as _;
use base64::engine::general_purpose::{STANDARD_NO_PAD, URL_SAFE_NO_PAD};

use crate::binary::{violation, within};
use crate::decimal::Decimal;
use crate::error::Violation;
use crate::text;
use crate::value::{JsonValue, Position, Token};

/// Maximum size of the JSON text, and of the encoded value.
pub(crate) const BYTES_MAX: usize = 16 << 20;
/// Maximum number of JSON values and member names. A Protobuf message needs about 600 bytes.
const TOKENS_MAX: usize = 500_000;
/// Maximum total of the digits of all decimals, whose conversion takes quadratic time.
const DIGITS_MAX: usize = 1 << 20;
/// Maximum total size of Protobuf fields in wire format. Two bytes can hold a message.
const WIRE_BYTES_MAX: usize = 1 << 20;

pub(crate) struct Source {
    json: JsonValue,
    /// The place of each number in the text.
    numbers: BTreeMap<Position, Range<usize>>,
    digits: Cell<usize>,
    wire_bytes: Cell<usize>,
}

/// One value of a [`Source`].
#[derive(Clone, Copy)]
pub(crate) struct Item<'a> {
    source: &'a Source,
    position: Position,
}

impl Source {
    pub(crate) fn parse(bytes: &[u8]) -> Result<Self, Violation> {
        let too_large = || {
            violation(format_args!(
                "the JSON exceeds {BYTES_MAX} bytes or {TOKENS_MAX} values and names"
            ))
        };
        let tokens = text::tokens(str::from_utf8(bytes).unwrap_or_default());
        let mut values = tokens.filter(|token| !matches!(*token, "," | ":" | "]" | "}"));
        if bytes.len() > BYTES_MAX || values.nth(TOKENS_MAX).is_some() {
            return Err(too_large());
        }
        let json = JsonValue::parse(bytes)?;
        let positions = (0..json.end(0)).filter(|at| matches!(json.token(*at), Token::Number(_)));
        let places = text::numbers(json.text()).map(|number| {
            let start = number.as_ptr().addr() - json.text().as_ptr().addr();
            start..start + number.len()
        });
        let numbers = positions.zip(places).collect();
        Ok(Self { json, numbers, digits: 0.into(), wire_bytes: 0.into() })
    }

    pub(crate) fn root(&self) -> Item<'_> {
        Item { source: self, position: 0 }
    }

    pub(crate) fn size(&self) -> usize {
        self.json.text().len()
    }
}

impl<'a> Item<'a> {
    pub(crate) fn token(self) -> &'a Token {
        self.source.json.token(self.position)
    }

    pub(crate) fn is_null(self) -> bool {
        matches!(self.token(), Token::Null)
    }

    pub(crate) fn is_object(self) -> bool {
        matches!(self.token(), Token::Object { .. })
    }

    /// Returns the violation of a value that has the wrong type.
    pub(crate) fn mismatch(self, expected: &str) -> Violation {
        let found = match self.token() {
            Token::Null => "null",
            Token::Bool(_) => "a boolean",
            Token::Number(_) => "a number",
            Token::String { .. } => "a string",
            Token::Array { .. } => "an array",
            Token::Object { .. } => "an object",
        };
        violation(format_args!("expected {expected}, found {found}"))
    }

    pub(crate) fn boolean(self) -> Result<bool, Violation> {
        if let Token::Bool(value) = self.token() {
            Ok(*value)
        } else {
            Err(self.mismatch("a boolean"))
        }
    }

    pub(crate) fn string(self) -> Result<&'a str, Violation> {
        self.source.json.string(self.position).ok_or_else(|| self.mismatch("a string"))
    }

    pub(crate) fn bytes(self) -> Result<Vec<u8>, Violation> {
        let text = self.string()?.trim_end_matches('=');
        let decoded = STANDARD_NO_PAD.decode(text).or_else(|_| URL_SAFE_NO_PAD.decode(text));
        decoded.map_err(|_| violation("expected bytes in base64"))
    }

    /// Returns bytes that are to be parsed as Protobuf fields.
    pub(crate) fn wire_fields(self) -> Result<Vec<u8>, Violation> {
        let (bytes, total) = (self.bytes()?, &self.source.wire_bytes);
        total.set(total.get() + bytes.len());
        if total.get() > WIRE_BYTES_MAX {
            return Err(violation(format_args!(
                "the unknown fields exceed {WIRE_BYTES_MAX} bytes in total"
            )));
        }
        Ok(bytes)
    }

    /// The spelling of a number, or the content of a string, which may be a number.
    pub(crate) fn spelling(self) -> Option<&'a str> {
        let Source { json, numbers, .. } = self.source;
        json.string(self.position).or_else(|| json.text().get(numbers.get(&self.position)?.clone()))
    }

    /// Returns a decimal with `scale` digits after the point, or else with those that it has.
    pub(crate) fn decimal(self, scale: Option<u64>) -> Result<Decimal, Violation> {
        let mut number = Decimal::parse(self.spelling().ok_or_else(|| self.mismatch("a number"))?)?;
        if let Some(scale) = scale {
            number = number.with_scale(scale)?;
        }
        let digits = &self.source.digits;
        digits.set(digits.get() + number.precision());
        if digits.get() > DIGITS_MAX {
            return Err(violation(format_args!(
                "the decimals exceed {DIGITS_MAX} digits in total"
            )));
        }
        Ok(number)
    }

    /// Returns an integer, which may be spelled like `5.0` or `1e3`.
    pub(crate) fn integer<T: FromStr>(self) -> Result<T, Violation> {
        let text = self.spelling().ok_or_else(|| self.mismatch("an integer"))?;
        let respelled = || Decimal::parse(text).ok()?.with_scale(0).ok()?.to_string().parse().ok();
        text.parse().ok().or_else(respelled).ok_or_else(|| {
            let sign = if "-1".parse::<T>().is_ok() { "" } else { "unsigned " };
            violation(format_args!("expected an {sign}integer of {} bits", 8 * size_of::<T>()))
        })
    }

    pub(crate) fn float<T: FromStr + Into<f64> + Copy>(self) -> Result<T, Violation> {
        let text = self.spelling().unwrap_or_default();
        let number: T = text.parse().map_err(|_| self.mismatch("a number"))?;
        if number.into().is_finite() || matches!(text, "NaN" | "Infinity" | "-Infinity") {
            return Ok(number);
        }
        Err(violation(format_args!("the number exceeds a float of {} bits", 8 * size_of::<T>())))
    }

    pub(crate) fn items(self) -> Result<Vec<Self>, Violation> {
        let Token::Array { .. } = self.token() else { return Err(self.mismatch("an array")) };
        Ok(self
            .source
            .json
            .items(self.position)
            .map(|position| Self { position, ..self })
            .collect())
    }

    /// Returns the members of an object. A repeated name is refused, as one value would be lost.
    pub(crate) fn members(self) -> Result<BTreeMap<&'a str, Self>, Violation> {
        if !self.is_object() {
            return Err(self.mismatch("an object"));
        }
        let mut members = BTreeMap::new();
        for (name, position) in self.source.json.members(self.position) {
            if members.insert(name, Self { position, ..self }).is_some() {
                return Err(within(name, violation("the member is repeated")));
            }
        }
        Ok(members)
    }

    /// The name of the member that has this value.
    pub(crate) fn name(self) -> Self {
        Self { position: self.position - 1, ..self }
    }

    /// The work of reading this value, without the contents of its members and items.
    pub(crate) fn cost(self) -> usize {
        let json = &self.source.json;
        let names: usize = json.members(self.position).map(|(name, _)| 1 + name.len() / 16).sum();
        1 + names + json.items(self.position).count() + self.spelling().map_or(0, str::len) / 16
    }
}
