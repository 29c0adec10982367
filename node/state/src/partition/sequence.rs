//! The sequence state of an idempotent producer in a partition, and the check of its next batch.
//!
//! The state holds the last five batches, as many as a Kafka producer can have in flight. A retry
//! of any of them returns the original offset and is not stored again.

use bytes::Bytes;
use kontiki_storage::Error;
use kontiki_storage::id::{Offset, PartitionId, ShardId};
use minicbor::{Decode, Encode};

use crate::codec;
use crate::header::{ProducerEpoch, ProducerStamp, Sequence};
use crate::rejection::Rejection;

const VERSION: u8 = 1;

/// Number of a producer's most recent batches for which retries are detected.
pub const WINDOW_BATCHES: usize = 5;

/// The sequence and offset of a recently appended batch, kept to detect retries.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub struct ProducerBatch {
    /// Sequence number of the batch's first record.
    #[n(0)]
    pub base_sequence: Sequence,
    /// Number of records in the batch.
    #[n(1)]
    pub record_count: u32,
    /// Offset of the batch's first record.
    #[cbor(n(2), with = "crate::codec::id")]
    pub base_offset: Offset,
    /// Append time, in milliseconds since 1970.
    #[n(3)]
    pub append_time_ms: i64,
}

impl ProducerBatch {
    /// Returns the sequence number of the batch's last record.
    pub fn last_sequence(&self) -> Sequence {
        self.base_sequence.advance(self.record_count - 1)
    }

    /// Returns the base sequence expected for the next batch.
    pub fn next_sequence(&self) -> Sequence {
        self.base_sequence.advance(self.record_count)
    }
}

/// The row of a producer in a partition.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct ProducerState {
    /// The producer's latest epoch; older epochs are fenced.
    #[n(0)]
    pub epoch: ProducerEpoch,
    /// The last 1 to [`WINDOW_BATCHES`] batches in this epoch, oldest first.
    #[n(1)]
    pub window: Vec<ProducerBatch>,
}

impl ProducerState {
    /// Returns the producer's latest batch.
    pub fn last(&self) -> &ProducerBatch {
        self.window.last().expect("a window holds at least one batch")
    }

    /// Returns the time of the producer's last append, in milliseconds since 1970.
    pub fn last_append_ms(&self) -> i64 {
        self.last().append_time_ms
    }

    pub(super) fn encode(&self) -> Bytes {
        assert!(self.is_consistent(), "inconsistent producer state: {self:?}");
        codec::encode(VERSION, self)
    }

    pub(super) fn decode(shard: ShardId, row: &[u8]) -> Result<Self, Error> {
        let state: Self = codec::decode(VERSION, row)
            .map_err(|error| Error::corrupt_row(shard, "producer", error.to_string()))?;
        if state.is_consistent() {
            Ok(state)
        } else {
            Err(Error::corrupt_row(shard, "producer", "inconsistent batch sequences"))
        }
    }

    fn is_consistent(&self) -> bool {
        let follows = |a: &ProducerBatch, b: &ProducerBatch| {
            a.next_sequence() == b.base_sequence && a.base_offset < b.base_offset
        };
        (1..=WINDOW_BATCHES).contains(&self.window.len())
            && self.window.iter().all(|batch| batch.record_count > 0 && batch.base_sequence.0 >= 0)
            && self.window.is_sorted_by(follows)
    }
}

/// The result of checking a batch's sequence number.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum SequenceCheck {
    /// The first batch of a producer epoch.
    First,
    /// The batch has the next expected sequence.
    Next,
    /// A retry of a stored batch.
    Duplicate(ProducerBatch),
}

/// Checks the producer epoch and sequence of a batch of `record_count` records.
pub(super) fn check(
    partition: PartitionId,
    known: Option<&ProducerState>,
    stamp: ProducerStamp,
    record_count: u32,
) -> Result<SequenceCheck, Rejection> {
    let ProducerStamp { id: producer, epoch, base_sequence: got } = stamp;
    let first = got == Sequence(0);
    let Some(known) = known else {
        // An unknown producer must start at sequence 0. Otherwise its second batch could be stored
        // although its first was rejected.
        let unknown = Rejection::UnknownProducerId { partition, producer, got };
        return if first { Ok(SequenceCheck::First) } else { Err(unknown) };
    };
    if epoch < known.epoch {
        let current = known.epoch;
        return Err(Rejection::ProducerFenced { partition, producer, epoch, current });
    }
    let out_of_order =
        |expected| Rejection::OutOfOrderSequence { partition, producer, epoch, expected, got };
    if epoch > known.epoch {
        return if first { Ok(SequenceCheck::First) } else { Err(out_of_order(Sequence(0))) };
    }
    let same =
        |batch: &&ProducerBatch| batch.base_sequence == got && batch.record_count == record_count;
    if let Some(original) = known.window.iter().rev().find(same) {
        return Ok(SequenceCheck::Duplicate(*original));
    }
    let expected = known.last().next_sequence();
    if got == expected { Ok(SequenceCheck::Next) } else { Err(out_of_order(expected)) }
}

/// Returns the producer's state after `batch` was stored.
pub(super) fn record_batch(
    known: Option<ProducerState>,
    epoch: ProducerEpoch,
    batch: ProducerBatch,
) -> ProducerState {
    match known {
        Some(mut state) if state.epoch == epoch => {
            if state.window.len() == WINDOW_BATCHES {
                state.window.remove(0);
            }
            state.window.push(batch);
            state
        }
        Some(_) | None => ProducerState { epoch, window: vec![batch] },
    }
}
