//! Handles offset lookups on the leader: log start, log end, by timestamp and by leader epoch.

use kontiki_records::Limits;
use kontiki_shards::Error;
use kontiki_shards::batch::ANY;
use kontiki_shards::reading::Answer;
use kontiki_shards::reading::Reading;
use kontiki_shards::wire::{At, Found, OffsetQuery, Response};
use kontiki_state::partition::PartitionState;
use kontiki_state::partition::read::{self, Batch, Limit, Plan, Search};
use kontiki_storage::View;
use kontiki_storage::id::{Offset, PartitionId};
use kontiki_storage::key::Space;

/// Number of batch rows that a search scans before it yields.
const STEP_ROWS: usize = 1_024;

pub(super) async fn find(reading: &Reading<'_>, queries: &[OffsetQuery]) -> Result<Answer, Error> {
    let _pin = reading.node.payloads.pin();
    let ids: Vec<u64> = queries.iter().map(|query| query.partition).collect();
    let states = reading.states(&ids).await?;
    let leader_epoch = reading.replica.role().term;
    let mut parts = Vec::with_capacity(queries.len());
    for (query, state) in queries.iter().zip(states) {
        let found = match state {
            Err(error) => Err(error),
            Ok(state) => {
                let at = |offset| Found { offset: Some(offset), timestamp_ms: None, leader_epoch };
                Ok(match query.at {
                    At::Earliest => at(state.log_start_offset.0),
                    At::Latest => at(state.log_end_offset.0),
                    At::Newest => {
                        let id = PartitionId(query.partition);
                        let found = newest(reading, id, &state).await?;
                        let (offset, timestamp_ms) = found.unzip();
                        Found { offset, timestamp_ms, leader_epoch }
                    }
                    At::EpochEnd(epoch) => {
                        let end = state.end_offset_for_epoch(epoch);
                        let offset = end.map(|end| end.end_offset.0);
                        let leader_epoch = end.map_or(epoch, |end| end.term);
                        Found { offset, timestamp_ms: None, leader_epoch }
                    }
                    At::Timestamp(time) => {
                        let id = PartitionId(query.partition);
                        let found = by_time(reading, id, &state, time).await?;
                        let (offset, timestamp_ms) = found.unzip();
                        Found { offset, timestamp_ms, leader_epoch }
                    }
                    At::Offset(offset) => {
                        let id = PartitionId(query.partition);
                        let found = appended(reading, id, &state, offset).await?;
                        let (offset, timestamp_ms) = found.unzip();
                        Found { offset, timestamp_ms, leader_epoch }
                    }
                })
            }
        };
        parts.push(found.into());
    }
    Ok(Response::Offsets(parts).into())
}

/// Returns the offset of the first record at or after `offset`, and its batch's append time.
async fn appended(
    reading: &Reading<'_>,
    id: PartitionId,
    state: &PartitionState,
    offset: u64,
) -> Result<Option<(u64, i64)>, Error> {
    let from = Offset(offset).max(state.log_start_offset);
    let one = Limit { bytes_max: 1, rows_max: 1 };
    let look =
        |view: &dyn View, space: Space| read::batches_from(view, space, id, state, from, one);
    let found = match reading.sound(reading.look(look)).await? {
        Plan::Batches(batches) => batches.into_iter().next(),
        Plan::BelowStart | Plan::AboveEnd => None,
    };
    Ok(found.map(|batch| (from.0.max(batch.base_offset.0), batch.row.append_time)))
}

/// Returns the offset and timestamp of the first record with a timestamp of at least `time`.
async fn by_time(
    reading: &Reading<'_>,
    id: PartitionId,
    state: &PartitionState,
    time: i64,
) -> Result<Option<(u64, i64)>, Error> {
    let mut from: Option<Offset> = None;
    loop {
        let look = |view: &dyn View, space: Space| {
            read::batch_at_timestamp(view, space, id, state, time, from, STEP_ROWS)
        };
        let searched = reading.look(look);
        match reading.sound(searched).await? {
            Search::None => return Ok(None),
            Search::Continue(next) => from = Some(next),
            Search::Found(batch) => {
                let next = batch.next_offset();
                let first = record_at(reading, batch, state.log_start_offset, time).await?;
                if first.is_some() {
                    return Ok(first);
                }
                from = Some(next);
            }
        }
        tokio::task::yield_now().await;
    }
}

/// Returns the offset and timestamp of the record with the highest timestamp.
async fn newest(
    reading: &Reading<'_>,
    id: PartitionId,
    state: &PartitionState,
) -> Result<Option<(u64, i64)>, Error> {
    let look = |view: &dyn View, space: Space| {
        read::batch_of_max_timestamp(view, space, id, state, STEP_ROWS)
    };
    let Some(batch) = reading.sound(reading.look(look)).await? else { return Ok(None) };
    let time = batch.row.max_timestamp;
    record_at(reading, batch, state.log_start_offset, time).await
}

/// Returns the offset and timestamp of a batch's first record that has a timestamp of at least
/// `time` and an offset of at least `start`.
async fn record_at(
    reading: &Reading<'_>,
    batch: Batch,
    start: Offset,
    time: i64,
) -> Result<Option<(u64, i64)>, Error> {
    let batch = reading.batch(batch).await?;
    let options = &reading.node.options.produce;
    let limits = Limits { decompressed_bytes_max: options.decompressed_bytes_max, ..ANY };
    for record in batch.records(&limits)? {
        let record = record?;
        let offset = u64::try_from(record.offset).unwrap_or(0);
        if offset >= start.0 && record.timestamp >= time {
            return Ok(Some((offset, record.timestamp)));
        }
    }
    Ok(None)
}
