//! Finds the deleted records of a batch that still has live ones: a queue's settled messages, and a
//! topic's records below the log start. The leader replaces such a batch with `EraseRecords`.

use bytes::{Buf, BufMut, Bytes, BytesMut};
use kontiki_storage::engine::{Order, Row, ScanLimit};
use kontiki_storage::id::{Offset, PartitionId};
use kontiki_storage::key::{Space, queue as keys};
use kontiki_storage::{Error, Family, View};

use super::read::Batch;
use super::state::PartitionState;
use crate::level::FeatureLevel;

/// How many records of a batch are deleted, and when. A queue stores this in a row for each batch
/// that is partly settled. Times are in milliseconds since 1970, and 0 if they were not recorded.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Deletions {
    /// Number of deleted records, including the erased ones.
    pub count: u32,
    /// The time of the oldest deletion that is not erased; `None` if all are.
    pub oldest_ms: Option<i64>,
    /// The time of the newest deletion.
    pub newest_ms: i64,
}

impl Deletions {
    /// Returns the state after further deletions have raised the count to `count`.
    #[must_use]
    pub fn raised_to(self, count: u32, now_ms: i64) -> Self {
        Self { count, oldest_ms: self.oldest_ms.or(Some(now_ms)), newest_ms: now_ms }
    }

    pub(crate) fn encode(self, level: FeatureLevel) -> Bytes {
        let mut row = BytesMut::with_capacity(20);
        row.put_u32(self.count);
        if level >= FeatureLevel::ERASED_RECORDS {
            row.put_i64(self.newest_ms);
            if let Some(oldest_ms) = self.oldest_ms {
                row.put_i64(oldest_ms);
            }
        }
        row.freeze()
    }

    pub(crate) fn decode(space: Space, mut row: &[u8]) -> Result<Self, Error> {
        if !matches!(row.len(), 4 | 12 | 20) {
            return Err(Error::corrupt_row(space.shard, "settled", "invalid length"));
        }
        let count = row.get_u32();
        Ok(match row.try_get_i64().ok() {
            Some(newest_ms) => Self { count, oldest_ms: row.try_get_i64().ok(), newest_ms },
            None => Self { count, oldest_ms: Some(0), newest_ms: 0 },
        })
    }
}

/// Returns at most `limit` partly settled batches of a queue, with base offsets in `from..to`.
pub fn partly_settled(
    view: &dyn View,
    space: Space,
    queue: PartitionId,
    (from, to): (Offset, Offset),
    limit: usize,
) -> Result<Vec<(Offset, Deletions)>, Error> {
    let range = keys::settled_range(space, queue, from, to);
    let rows = view.scan(Family::State, range, Order::Forward, ScanLimit::rows(limit))?;
    let short = || Error::corrupt_row(space.shard, "settled", "its key is too short");
    let decode = |(row_key, value): &Row| {
        Ok((keys::offset_of(row_key).ok_or_else(short)?, Deletions::decode(space, value)?))
    };
    rows.iter().map(decode).collect()
}

/// Returns the number of a batch's offsets below the log start, if that is inside the batch.
pub fn below_start(state: &PartitionState, batch: &Batch) -> Option<u32> {
    let count = state.log_start_offset.0.checked_sub(batch.base_offset.0)?;
    u32::try_from(count).ok().filter(|count| (1..=batch.row.last_offset_delta).contains(count))
}
