//! The ranges of aborted Kafka transactions, with which consumers drop aborted records.

use bytes::Bytes;
use kontiki_storage::engine::{Order, ScanLimit};
use kontiki_storage::id::{Offset, PartitionId, ProducerId, ShardId};
use kontiki_storage::key::{self, Space};
use kontiki_storage::{Error, Family, View};
use minicbor::{Decode, Encode};

use super::Batch;
use crate::codec;

const VERSION: u8 = 1;

/// Rows per scan. Most fetches need only the first row to see that no range overlaps.
const SCAN_ROWS: usize = 32;

/// The offsets between which an aborted transaction has records.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AbortedRange {
    /// The transaction's producer. Batches of other producers in the range are not affected.
    pub producer: ProducerId,
    /// The offset of the transaction's first record. It can be below the log start.
    pub first_offset: Offset,
    /// The offset of the abort marker.
    pub marker_offset: Offset,
}

impl AbortedRange {
    /// Whether a batch belongs to the transaction.
    pub(crate) fn contains(&self, batch: &Batch) -> bool {
        batch.row.producer.is_some_and(|producer| producer.id == self.producer)
            && (self.first_offset..self.marker_offset).contains(&batch.base_offset)
    }
}

/// The row of an aborted range. Its key contains the partition and the marker's offset.
#[derive(Debug, Encode, Decode)]
pub(crate) struct AbortedRow {
    #[cbor(n(0), with = "crate::codec::id")]
    pub producer: ProducerId,
    #[cbor(n(1), with = "crate::codec::id")]
    pub first_offset: Offset,
    /// The last stable offset after the marker. No range with a later marker begins below it.
    #[cbor(n(2), with = "crate::codec::id")]
    pub stable_offset: Offset,
}

impl AbortedRow {
    pub(crate) fn encode(&self) -> Bytes {
        codec::encode(VERSION, self)
    }

    /// Returns the marker's offset and the row.
    pub(crate) fn decode(
        shard: ShardId,
        row_key: &[u8],
        value: &[u8],
    ) -> Result<(Offset, Self), Error> {
        let corrupt = |detail: String| Error::corrupt_row(shard, "aborted range", detail);
        let marker = key::aborted_offset(row_key);
        let marker = marker.ok_or_else(|| corrupt("its key is too short".to_owned()))?;
        let row = codec::decode(VERSION, value).map_err(|error| corrupt(error.to_string()))?;
        Ok((marker, row))
    }
}

/// Returns the aborted transactions that overlap the offsets `from..to`, sorted by first offset.
/// Reads only the ranges that ended before the last stable offset reached `to`, and one scan more.
pub fn aborted(
    view: &dyn View,
    space: Space,
    partition: PartitionId,
    from: Offset,
    to: Offset,
) -> Result<Vec<AbortedRange>, Error> {
    let mut found = Vec::new();
    if from >= to {
        return Ok(found);
    }
    let mut range = key::aborted_from(space, partition, from);
    'scan: loop {
        let limit = ScanLimit::rows(SCAN_ROWS);
        let rows = view.scan(Family::State, range.clone(), Order::Forward, limit)?;
        let Some((last, _)) = rows.last() else { break };
        range = range.after(last);
        for (row_key, value) in &rows {
            let (marker_offset, row) = AbortedRow::decode(space.shard, row_key, value)?;
            let AbortedRow { producer, first_offset, stable_offset } = row;
            if first_offset < to {
                found.push(AbortedRange { producer, first_offset, marker_offset });
            }
            if stable_offset >= to {
                break 'scan;
            }
        }
    }
    found.sort_unstable_by_key(|range| range.first_offset);
    Ok(found)
}
