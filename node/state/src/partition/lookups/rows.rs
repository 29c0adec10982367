//! The row of a key in the index for lookups.

use bytes::Bytes;
use kontiki_storage::Error;
use kontiki_storage::id::{Offset, ShardId};
use minicbor::{Decode, Encode};

use crate::codec;

const VERSION: u8 = 1;

/// The location of a key's newest record. Compaction changes no field.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub struct LookupRow {
    /// The record's offset.
    #[cbor(n(0), with = "crate::codec::id")]
    pub offset: Offset,
    /// The base offset of its batch, so that finding the batch needs no scan.
    #[cbor(n(1), with = "crate::codec::id")]
    pub base_offset: Offset,
    /// The record's append time, if it is a tombstone. Such rows need feature level 9, and can
    /// outlive their records.
    #[n(2)]
    pub deleted_ms: Option<i64>,
}

impl LookupRow {
    pub(super) fn encode(&self) -> Bytes {
        codec::encode(VERSION, self)
    }

    pub(super) fn decode(shard: ShardId, value: &[u8]) -> Result<Self, Error> {
        codec::decode(VERSION, value)
            .map_err(|error| Error::corrupt_row(shard, "lookup", error.to_string()))
    }
}
