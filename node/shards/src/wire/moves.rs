//! The comparison of a moving partition with its incomplete copy. Keys omit their space.

use minicbor::{Decode, Encode};

/// A request for the digests of the first rows that a move's target has in a key range.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct DigestQuery {
    #[n(0)]
    pub partition: u64,
    /// The attempt whose rows the digests must reflect.
    #[n(1)]
    pub attempt: u64,
    /// The number of its `Copy` steps that they must reflect.
    #[n(2)]
    pub sequence: u64,
    #[cbor(n(3), with = "minicbor::bytes")]
    pub start: Vec<u8>,
    #[cbor(n(4), with = "minicbor::bytes")]
    pub end: Vec<u8>,
}

/// The digest of all rows after the previous range, up to and including `last_key`.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct RangeDigest {
    #[cbor(n(0), with = "minicbor::bytes")]
    pub last_key: Vec<u8>,
    #[cbor(n(1), with = "minicbor::bytes")]
    pub digest: Vec<u8>,
}
