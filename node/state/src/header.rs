//! The metadata of a record batch that the state machine needs without decoding the batch.

use std::fmt;

use kontiki_storage::id::ProducerId;
use minicbor::{Decode, Encode};

use crate::settings::Compression;

/// The producer's epoch: a higher one fences all lower ones of the same producer id.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Encode, Decode)]
#[cbor(transparent)]
pub struct ProducerEpoch(#[n(0)] pub i16);

impl fmt::Display for ProducerEpoch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// A record's sequence number within one producer, epoch and partition. Wraps to 0 after
/// `i32::MAX`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Encode, Decode)]
#[cbor(transparent)]
pub struct Sequence(#[n(0)] pub i32);

impl Sequence {
    /// Returns the sequence number `count` records later, wrapping to 0 after `i32::MAX`.
    pub fn advance(self, count: u32) -> Self {
        assert!(self.0 >= 0, "a sequence is never negative");
        let period = i64::from(i32::MAX) + 1;
        let sum = (i64::from(self.0) + i64::from(count)) % period;
        Self(i32::try_from(sum).expect("a remainder of 2^31 fits i32"))
    }
}

impl fmt::Display for Sequence {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// The id, epoch and base sequence of the idempotent producer that wrote a batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub struct ProducerStamp {
    /// The producer.
    #[cbor(n(0), with = "crate::codec::id")]
    pub id: ProducerId,
    /// The producer epoch.
    #[n(1)]
    pub epoch: ProducerEpoch,
    /// The sequence of the first record.
    #[n(2)]
    pub base_sequence: Sequence,
}

/// The batch attributes that the state machine uses.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub struct Attributes {
    /// The compression codec of the records.
    #[n(0)]
    pub compression: Compression,
    /// Whether the batch belongs to a transaction.
    #[n(1)]
    pub transactional: bool,
    /// Whether the batch is a control batch instead of client records.
    #[n(2)]
    pub control: bool,
}

impl Default for Attributes {
    fn default() -> Self {
        Self { compression: Compression::None, transactional: false, control: false }
    }
}

/// The batch metadata that an append command carries.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub struct BatchHeader {
    /// Number of records, at least 1.
    #[n(0)]
    pub record_count: u32,
    /// Offset of the last record relative to the first. Must be `record_count - 1`, because
    /// produced batches have no gaps.
    #[n(1)]
    pub last_offset_delta: u32,
    /// Timestamp of the first record, in milliseconds since the Unix epoch; -1 = none.
    #[n(2)]
    pub base_timestamp: i64,
    /// The highest timestamp in the batch; -1 = none.
    #[n(3)]
    pub max_timestamp: i64,
    /// Payload length, in bytes.
    #[n(4)]
    pub bytes: u32,
    /// The batch attributes.
    #[n(5)]
    pub attributes: Attributes,
    /// The producer, if it is idempotent.
    #[n(6)]
    pub producer: Option<ProducerStamp>,
}
