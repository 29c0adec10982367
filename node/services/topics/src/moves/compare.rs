//! Compares a partition with the rows that earlier attempts have left on its target. The copy
//! itself is thus the only record of a move's progress.

use kontiki_base::Error;
use kontiki_shards::boxed;
use kontiki_shards::leader_read::{ReadContext, ReadOutput};
use kontiki_shards::wire::{DigestQuery, RangeDigest, Response};
use kontiki_state::Rejection;
use kontiki_state::partition::moves::{Stage, digest_rows};
use kontiki_state::partition::read;
use kontiki_storage::engine::{KeyRange, Order, Row, ScanLimit};
use kontiki_storage::id::PartitionId;
use kontiki_storage::key::{self, Space};
use kontiki_storage::payload::PayloadRef;
use kontiki_storage::row::BatchRow;
use kontiki_storage::{Family, View, blocking, range};

use crate::Topics;

/// A range ends at this many rows, or bytes with payloads. One changed row causes its whole range
/// to be copied again.
const RANGE: ScanLimit = ScanLimit { rows: 32, bytes: 256 << 10 };
/// The rows that one request reads, without the payloads in segments.
const PAGE: ScanLimit = ScanLimit { rows: 4_096, bytes: 4 << 20 };

impl Topics {
    /// Serves a request for the digests of an incomplete copy on a shard that this node leads.
    ///
    /// # Errors
    /// This node is not the leader, or the copy is not at the requested step.
    #[boxed]
    pub async fn copied_ranges(
        reading: &ReadContext<'_>,
        query: &DigestQuery,
    ) -> Result<ReadOutput, Error> {
        let digests = reading.read_confirmed(|view, space| {
            // After this check, only a step that fences the caller can change the rows.
            let state = read::partition(view, space, PartitionId(query.partition))?;
            match state.and_then(|state| state.move_stage()) {
                Some((_, Stage::Incoming(it)))
                    if (it.attempt, it.sequence) == (query.attempt, query.sequence) => {}
                Some(_) | None => return Ok(None),
            }
            let mut keys =
                KeyRange { start: query.start.clone().into(), end: query.end.clone().into() };
            blocking::run(|| {
                Ok(Some(summarize(space, &range::take_rows(view, space, &mut keys, PAGE)?)))
            })
        });
        let digests = digests.await?.ok_or(Rejection::MoveNotReady(reading.replica.id()))?;
        Ok(Response::CopiedRanges(digests).into())
    }
}

/// Returns the payload of a batch's row; `None` for any other row, or a corrupt one.
pub(super) fn payload_of((row_key, value): &Row) -> Option<PayloadRef> {
    key::owns_payload(row_key).then(|| BatchRow::decode(value).ok())?.map(|row| row.payload)
}

/// Returns the size of a row with its payload.
pub(super) fn copied_size(row: &Row) -> usize {
    row.0.len()
        + row.1.len()
        + payload_of(row).filter(|it| it.location().is_some()).map_or(0, |it| it.len())
}

fn summarize(space: Space, rows: &[Row]) -> Vec<RangeDigest> {
    let (mut digests, mut first, mut bytes) = (Vec::new(), 0, 0);
    for (end, row) in (1..).zip(rows) {
        bytes += copied_size(row);
        if bytes >= RANGE.bytes || end - first == RANGE.rows || end == rows.len() {
            let last_key = key::strip_space(&row.0).to_vec();
            digests.push(RangeDigest { last_key, digest: digest_rows(space, &rows[first..end]) });
            (first, bytes) = (end, 0);
        }
    }
    digests
}

/// Compares the start of `rest` with the target's digests. Returns up to `limit` ranges that
/// differ, and the part of `rest` that remains to be compared.
pub(super) fn differences(
    (view, space): (&dyn View, Space),
    mut rest: KeyRange,
    digests: &[RangeDigest],
    limit: usize,
) -> Result<(Vec<KeyRange>, KeyRange), kontiki_storage::Error> {
    let mut different = Vec::new();
    for RangeDigest { last_key, digest } in digests {
        let end = rest.after(&key::with_space(space, last_key)).start;
        let range = KeyRange { start: std::mem::replace(&mut rest.start, end.clone()), end };
        // One more row than a range can have shows that the target lacks some.
        let scan = ScanLimit { rows: RANGE.rows + 1, bytes: usize::MAX };
        if digest_rows(space, &view.scan(Family::State, range.clone(), Order::Forward, scan)?)
            != *digest
        {
            different.push(range);
            if different.len() == limit {
                break;
            }
        }
    }
    Ok((different, rest))
}
