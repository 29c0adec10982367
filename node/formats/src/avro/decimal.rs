//! Avro's logical type `decimal`, as exact text.

use std::collections::BTreeMap;
use std::fmt::Write;

use super::document::Value;
use super::types::Id;
use crate::binary::violation;
use crate::error::Violation;

/// The scale of each type that is a decimal.
pub(super) type Scales = BTreeMap<Id, u64>;

/// The conversion takes quadratic time. This size holds any number of 1,232 digits.
const BYTES_MAX: usize = 512;
const SCALE_MAX: usize = 1_232;
/// The base of the intermediate digits. Its product with 256 fits into 64 bits.
const BASE: u64 = 10_u64.pow(16);

/// Returns the scale of a valid decimal type. The specification ignores invalid logical types.
pub(super) fn scale(schema: &Value) -> Option<u64> {
    schema.text("logicalType").filter(|name| *name == "decimal")?;
    let precision = schema.get("precision")?.scalar()?.as_u64()?;
    let scale = schema.get("scale").map_or(Some(0), |scale| scale.scalar()?.as_u64())?;
    (precision > 0 && scale <= precision).then_some(scale)
}

/// Formats a big-endian two's-complement integer with `scale` digits after the point.
pub(super) fn text(bytes: &[u8], scale: u64) -> Result<String, Violation> {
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
    let digits = format!("{:0>width$}", padded.trim_start_matches('0'), width = scale + 1);
    let (whole, fraction) = digits.split_at(digits.len() - scale);
    let sign = if is_negative { "-" } else { "" };
    let point = if scale > 0 { "." } else { "" };
    Ok(format!("{sign}{whole}{point}{fraction}"))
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
