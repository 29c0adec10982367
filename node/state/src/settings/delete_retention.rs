//! Field codec that omits `delete_retention_ms` while it has its default value, and decodes a
//! missing field as the default.

use minicbor::Decoder;
use minicbor::decode::Error;

pub(super) use crate::codec::unlimited::encode;

/// One day. Stored settings omit this value, so it must never change.
pub(super) const DEFAULT_MS: i64 = 86_400_000;

pub(super) fn decode<Ctx>(d: &mut Decoder<'_>, _: &mut Ctx) -> Result<i64, Error> {
    Ok(d.decode::<Option<i64>>()?.unwrap_or(DEFAULT_MS))
}

pub(super) fn is_nil(value: &i64) -> bool {
    *value == DEFAULT_MS
}

pub(super) fn nil() -> Option<i64> {
    Some(DEFAULT_MS)
}
