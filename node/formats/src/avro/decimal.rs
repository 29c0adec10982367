//! Avro's logical type `decimal`.

use std::collections::BTreeMap;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

use super::document::Value;
use super::types::Id;

/// The digits of each type that is a decimal.
pub(super) type Decimals = BTreeMap<Id, Digits>;

#[derive(Debug, Clone, Copy)]
pub(super) struct Digits {
    pub(super) precision: u64,
    pub(super) scale: u64,
}

/// Returns the digits of a valid decimal type. The specification ignores invalid logical types.
pub(super) fn digits(schema: &Value) -> Option<Digits> {
    schema.text("logicalType").filter(|name| *name == "decimal")?;
    let precision = schema.get("precision")?.scalar()?.as_u64()?;
    let scale = schema.get("scale").map_or(Some(0), |scale| scale.scalar()?.as_u64())?;
    (precision > 0 && scale <= precision).then_some(Digits { precision, scale })
}

/// Returns a decimal's bytes in base64. The text always has padding, which distinguishes it from
/// numbers and words such as `NULL`. Another sign byte ensures that, and keeps the value.
pub(super) fn to_base64(bytes: &[u8]) -> String {
    match bytes.first() {
        Some(first) if bytes.len().is_multiple_of(3) => {
            let sign = if *first < 0x80 { 0 } else { 0xff };
            STANDARD.encode([&[sign][..], bytes].concat())
        }
        Some(_) | None => STANDARD.encode(bytes),
    }
}

/// The reverse of [`to_base64`], for a type of `size` bytes, or 0 for any size.
pub(super) fn from_base64(text: &str, size: usize) -> Option<Vec<u8>> {
    let mut bytes = STANDARD.decode(text).ok().filter(|_| text.ends_with('='))?;
    if bytes.len() != size && bytes.get(1..).is_some_and(|rest| to_base64(rest) == text) {
        bytes.remove(0);
    }
    Some(bytes)
}
