//! Avro's logical type `decimal`.

use std::collections::BTreeMap;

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
