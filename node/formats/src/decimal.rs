//! Converts between the text of a decimal and the scaled integer that Avro and Protobuf store.

use std::fmt::{self, Write};

use crate::binary::violation;
use crate::error::Violation;

/// The conversion takes quadratic time. This size holds any number of 1,232 digits.
pub(crate) const BYTES_MAX: usize = 512;
const SCALE_MAX: usize = 1_232;
/// The base of the intermediate digits. Its product with 256 fits into 64 bits.
const BASE: u64 = 10_u64.pow(16);

/// A decimal number: `digits` divided by 10 to the power of `scale`.
pub(crate) struct Decimal {
    is_negative: bool,
    /// Without leading zeros; empty for zero.
    digits: String,
    pub(crate) scale: usize,
}

impl Decimal {
    /// Parses a number such as `-12.30` or `1e3` without rounding it.
    pub(crate) fn parse(text: &str) -> Result<Self, Violation> {
        let invalid = || violation(format_args!("expected a number of at most {SCALE_MAX} digits"));
        let unsigned = text.strip_prefix(['-', '+']).unwrap_or(text);
        let (mantissa, exponent) = unsigned.split_once(['e', 'E']).unwrap_or((unsigned, "0"));
        let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
        let exponent: isize = exponent.parse::<i16>().map_err(|_| invalid())?.into();
        let scale = fraction.len().cast_signed() - exponent;
        let (zeros, scale) = (scale.min(0).unsigned_abs(), scale.max(0).unsigned_abs());
        let length = whole.len() + fraction.len();
        let mut all = whole.bytes().chain(fraction.bytes());
        if length == 0 || scale.max(length + zeros) > SCALE_MAX || !all.all(|b| b.is_ascii_digit())
        {
            return Err(invalid());
        }
        let digits = [whole, fraction, &"0".repeat(zeros)].concat().trim_start_matches('0').into();
        Ok(Self { is_negative: text.starts_with('-'), digits, scale })
    }

    /// Changes the number of digits after the point. It fails instead of rounding.
    pub(crate) fn with_scale(mut self, scale: u64) -> Result<Self, Violation> {
        let scale = usize::try_from(scale).ok().filter(|scale| *scale <= SCALE_MAX);
        let scale =
            scale.ok_or_else(|| violation(format_args!("the scale exceeds {SCALE_MAX}")))?;
        if (scale..self.scale).any(|_| self.digits.pop().is_some_and(|digit| digit != '0')) {
            return Err(violation(format_args!("expected at most {scale} digits after the point")));
        }
        if !self.digits.is_empty() {
            self.digits.extend((self.scale..scale).map(|_| '0'));
        }
        Ok(Self { scale, ..self })
    }

    pub(crate) fn precision(&self) -> usize {
        self.digits.len().max(1)
    }

    /// Returns the scaled integer in big-endian two's complement, in at least `size` bytes.
    pub(crate) fn bytes(&self, size: usize) -> Vec<u8> {
        // The least significant byte is first. Each holds at least two digits.
        let mut bytes = vec![0_u8; size.max(self.digits.len() / 2 + 1)];
        for digit in self.digits.bytes() {
            let mut carry = i32::from(digit - b'0') * if self.is_negative { -1 } else { 1 };
            for byte in &mut bytes {
                let sum = i32::from(*byte) * 10 + carry;
                (*byte, carry) = (sum.to_le_bytes()[0], sum >> 8);
            }
        }
        while bytes.len() > size && matches!(bytes[..], [.., 0..=127, 0] | [.., 128..=255, 255]) {
            bytes.pop();
        }
        bytes.reverse();
        bytes
    }
}

impl fmt::Display for Decimal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let digits = format!("{:0>width$}", self.digits, width = self.scale + 1);
        let (whole, fraction) = digits.split_at(digits.len() - self.scale);
        let sign = if self.is_negative { "-" } else { "" };
        let point = if self.scale > 0 { "." } else { "" };
        write!(f, "{sign}{whole}{point}{fraction}")
    }
}

/// Formats a big-endian two's-complement integer with `scale` digits after the point.
pub(crate) fn text(bytes: &[u8], scale: u64) -> Result<String, Violation> {
    let scale = usize::try_from(scale).unwrap_or(usize::MAX);
    if bytes.len() > BYTES_MAX || scale > SCALE_MAX {
        return Err(violation(format_args!(
            "the decimal exceeds {BYTES_MAX} bytes or the scale {SCALE_MAX}; decode it as bytes"
        )));
    }
    let is_negative = bytes.first().is_some_and(|byte| *byte >= 0x80);
    // The magnitude, with the least significant part first.
    let mut parts = Vec::new();
    for &byte in bytes {
        multiply_add(&mut parts, 256, u64::from(if is_negative { !byte } else { byte }));
    }
    multiply_add(&mut parts, 1, u64::from(is_negative));
    let mut padded = String::new();
    for part in parts.iter().rev() {
        // Writes to a string cannot fail.
        let _ = write!(padded, "{part:016}");
    }
    let digits = padded.trim_start_matches('0').to_owned();
    Ok(Decimal { is_negative, digits, scale }.to_string())
}

fn multiply_add(parts: &mut Vec<u64>, factor: u64, mut carry: u64) {
    for part in parts.iter_mut() {
        let sum = *part * factor + carry;
        (*part, carry) = (sum % BASE, sum / BASE);
    }
    if carry > 0 {
        parts.push(carry);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    proptest::proptest! {
        #[test]
        fn parsing_reverses_formatting(number: i128, shift in 0..128_u32, scale in 0..50_u64) {
            let bytes = (number >> shift).to_be_bytes();
            let shown = text(&bytes, scale).unwrap();
            let parsed = Decimal::parse(&shown).unwrap().with_scale(scale).unwrap();
            assert_eq!(parsed.bytes(16), bytes);
            assert_eq!(text(&parsed.bytes(0), scale).unwrap(), shown);
        }
    }

    #[test]
    fn every_digit_is_kept_within_the_limits() {
        for number in [0, 1, -1, -256, -i128::from(BASE), i128::MAX, i128::MIN] {
            assert_eq!(text(&number.to_be_bytes(), 0).unwrap(), number.to_string());
        }
        assert_eq!(text(&[0xfb], 3).unwrap(), "-0.005");
        assert_eq!(text(&[], 2).unwrap(), "0.00");
        assert_eq!(text(&[0x7f; BYTES_MAX], 0).unwrap().len(), 1_233);
        assert!(text(&[1; BYTES_MAX + 1], 0).is_err());
        assert!(text(&[1], u64::MAX).is_err());
    }
}
