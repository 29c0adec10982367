//! Handles offset lookups on the leader: log start, log end, by timestamp, by leader epoch, and by
//! a number of records.

use kontiki_base::Error;
use kontiki_base::batch::STORED_LIMITS;
use kontiki_records::{Limits, RecordIter};
use kontiki_shards::leader_read::{ReadContext, ReadOutput};
use kontiki_shards::wire::{
    Counted, Counting, Found, Isolation, OffsetQuery, OffsetSpec, Response,
};
use kontiki_state::partition::PartitionState;
use kontiki_state::partition::read::{self, Batch, BatchReadPlan, FetchLimit, TimestampSearch};
use kontiki_storage::View;
use kontiki_storage::id::{Offset, PartitionId};
use kontiki_storage::key::Space;
use tokio::time::Instant;

use crate::backlog::{Backlog, Counter, PAGE_ROWS, PageCache};
use crate::isolation::{BatchKind, IsolatedView, Outcomes, readable_end, unstable_from};

/// Number of record batches that an offset search examines before it yields to other tasks.
const STEP_ROWS: usize = 1_024;

pub(super) async fn find(
    cache: &PageCache,
    reading: &ReadContext<'_>,
    queries: &[OffsetQuery],
) -> Result<ReadOutput, Error> {
    let _pin = reading.node.payloads.pin();
    let ids: Vec<u64> = queries.iter().map(|query| query.partition).collect();
    // An end below the position of a client would make it report a truncation.
    if queries.iter().any(|query| matches!(query.at, OffsetSpec::EpochEnd(_))) {
        Box::pin(reading.barrier()).await?;
    }
    let states = reading.states(&ids).await?;
    let term = reading.replica.role().term;
    let mut counter = Counter::new(cache, reading.replica);
    let mut parts = Vec::with_capacity(queries.len());
    for (query, state) in queries.iter().zip(states) {
        let found = match state {
            Err(error) => Err(error),
            Ok(state) => {
                let found = find_one(reading, &mut counter, query, &state, state.epoch(term)).await;
                match check_rows(reading, query).await.and(found) {
                    Err(error) if !error.is_damaged_batch() && !error.is_moved() => {
                        return Err(error);
                    }
                    found => found,
                }
            }
        };
        parts.push(found.into());
    }
    Ok(Response::Offsets(parts).into())
}

/// Fails if a move may have removed the rows that a query has searched.
async fn check_rows(reading: &ReadContext<'_>, query: &OffsetQuery) -> Result<(), Error> {
    match query.at {
        OffsetSpec::Earliest | OffsetSpec::Latest | OffsetSpec::EpochEnd(_) => Ok(()),
        OffsetSpec::Newest | OffsetSpec::Timestamp(_) | OffsetSpec::Offset(..) => {
            reading.check_hosted([PartitionId(query.partition)]).await
        }
    }
}

async fn find_one(
    reading: &ReadContext<'_>,
    counter: &mut Counter<'_>,
    query: &OffsetQuery,
    state: &PartitionState,
    leader_epoch: u64,
) -> Result<Found, Error> {
    let (id, last_stable_offset) = (PartitionId(query.partition), unstable_from(state));
    let none =
        Found { offset: None, timestamp_ms: None, leader_epoch, last_stable_offset, counted: None };
    let at = |offset| Found { offset: Some(offset), ..none };
    let record = |found: Option<(u64, i64)>| {
        let (offset, timestamp_ms) = found.unzip();
        Found { offset, timestamp_ms, ..none }
    };
    Ok(match query.at {
        OffsetSpec::Earliest => at(state.log_start_offset.0),
        OffsetSpec::Latest => at(state.log_end_offset.0),
        OffsetSpec::Newest => record(with_max_timestamp(reading, id, state).await?),
        OffsetSpec::EpochEnd(epoch) => {
            let is_restored = is_restored(reading, query.partition);
            let end = state.end_offset_for_epoch(epoch, leader_epoch, is_restored);
            let offset = end.map(|end| end.end_offset.0);
            let leader_epoch = end.map_or(epoch, |end| end.term);
            Found { offset, leader_epoch, ..none }
        }
        OffsetSpec::Timestamp(time) => record(first_at_time(reading, id, state, time).await?),
        OffsetSpec::Offset(offset, None) => {
            record(first_at_offset(reading, id, state, offset).await?)
        }
        OffsetSpec::Offset(from, Some(Counting::UpTo(to))) => {
            let Backlog { records, oldest_ms, busy } = counter.count(id, state, from..to).await?;
            let busy_us = u32::try_from(busy.as_micros()).unwrap_or(u32::MAX);
            Found { timestamp_ms: oldest_ms, counted: Some(Counted { records, busy_us }), ..none }
        }
        OffsetSpec::Offset(from, Some(Counting::Back(records, isolation))) => {
            let end = Offset(from).min(readable_end(state, isolation));
            let offset = Box::pin(rewind(reading, id, state, end, records, isolation)).await?;
            Found { counted: Some(Counted::default()), ..at(offset) }
        }
    })
}

/// Whether a partition's id was issued before the cluster's last restore.
fn is_restored(reading: &ReadContext<'_>, partition: u64) -> bool {
    let era = reading.node.catalog.read(|it| Some(it.cluster()?.lineage.as_ref()?.era));
    era.is_some_and(|era| partition < era.first_id())
}

/// Returns the offset of the first record at or after `offset`, and its batch's append time.
async fn first_at_offset(
    reading: &ReadContext<'_>,
    id: PartitionId,
    state: &PartitionState,
    offset: u64,
) -> Result<Option<(u64, i64)>, Error> {
    let from = Offset(offset).max(state.log_start_offset);
    let one = FetchLimit { bytes_max: 1, rows_max: 1 };
    let query =
        |view: &dyn View, space: Space| read::batches_from(view, space, id, state, from, one);
    let found = match reading.check_corruption(reading.read_rows(query)).await? {
        BatchReadPlan::Batches(batches) => batches.into_iter().next(),
        BatchReadPlan::BelowStart | BatchReadPlan::AboveEnd => None,
    };
    Ok(found.map(|batch| (from.0.max(batch.base_offset.0), batch.row.append_time)))
}

/// Returns the offset from which a reader gets `missing` records below `end`, or the log start if
/// there are fewer.
async fn rewind(
    reading: &ReadContext<'_>,
    id: PartitionId,
    state: &PartitionState,
    mut end: Offset,
    mut missing: u64,
    isolation: Isolation,
) -> Result<u64, Error> {
    let start = state.log_start_offset;
    loop {
        let if_dense = end.0.saturating_sub(missing).max(start.0);
        if if_dense == start.0 || if_dense >= read::dense_from(state).0 {
            return Ok(if_dense);
        }
        let query = |view: &dyn View, space: Space| {
            let mut rows = IsolatedView::new(reading.replica, view, space, isolation);
            let current = rows.partition(id)?;
            let state = current.as_ref().unwrap_or(state);
            let batches = read::batches_before(rows.view(), space, id, state, end, PAGE_ROWS)?;
            let from = batches.last().map_or(end, |oldest| oldest.base_offset);
            Ok((batches, Outcomes::new(rows.aborted(id, state, from, end)?)))
        };
        let (mut batches, outcomes) = reading.check_corruption(reading.read_rows(query)).await?;
        let Some(oldest) = batches.last().map(|batch| batch.base_offset) else {
            return Ok(start.0);
        };
        batches.retain(|batch| outcomes.kind(batch) == BatchKind::Data);
        for batch in batches {
            let records = batch.records_between(start, end);
            if records >= missing {
                return Ok(rewind_in_batch(reading, batch, end, missing).await?.max(start.0));
            }
            missing -= records;
        }
        end = oldest;
        if Instant::now() >= reading.deadline {
            return Err(Error::leader_timeout(&format!("shard {}", reading.replica.id())));
        }
        tokio::task::yield_now().await;
    }
}

/// Returns the offset from which `batch` has `records` records below `end`.
async fn rewind_in_batch(
    reading: &ReadContext<'_>,
    batch: Batch,
    end: Offset,
    records: u64,
) -> Result<u64, Error> {
    let (base, end) = (batch.base_offset.0, batch.next_offset().min(end).0);
    if batch.row.record_count > batch.row.last_offset_delta {
        return Ok(end - records);
    }
    // Only the payload shows which offsets compaction has left.
    let mut offsets = Vec::new();
    for record in load_records(reading, batch).await? {
        offsets.push(record?.offset.cast_unsigned());
    }
    let newest_first = offsets.into_iter().rev().filter(|offset| *offset < end);
    Ok(newest_first.zip(1_u64..).find(|(_, nth)| *nth == records).map_or(base, |it| it.0))
}

/// Returns the offset and timestamp of the first record with a timestamp of at least `time`.
async fn first_at_time(
    reading: &ReadContext<'_>,
    id: PartitionId,
    state: &PartitionState,
    time: i64,
) -> Result<Option<(u64, i64)>, Error> {
    let mut from: Option<Offset> = None;
    loop {
        let query = |view: &dyn View, space: Space| {
            read::batch_at_timestamp(view, space, id, state, time, from, STEP_ROWS)
        };
        let searched = reading.read_rows(query);
        match reading.check_corruption(searched).await? {
            TimestampSearch::None => return Ok(None),
            TimestampSearch::Continue(next) => from = Some(next),
            TimestampSearch::Found(batch) => {
                let next = batch.next_offset();
                let first = find_in_batch(reading, batch, state.log_start_offset, time).await?;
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
async fn with_max_timestamp(
    reading: &ReadContext<'_>,
    id: PartitionId,
    state: &PartitionState,
) -> Result<Option<(u64, i64)>, Error> {
    let query = |view: &dyn View, space: Space| {
        read::batch_of_max_timestamp(view, space, id, state, STEP_ROWS)
    };
    let Some(batch) = reading.check_corruption(reading.read_rows(query)).await? else {
        return Ok(None);
    };
    let time = batch.row.max_timestamp;
    find_in_batch(reading, batch, state.log_start_offset, time).await
}

async fn load_records(reading: &ReadContext<'_>, batch: Batch) -> Result<RecordIter, Error> {
    let batch = reading.batch(batch).await?;
    let options = &reading.node.options.produce;
    let limits = Limits { decompressed_bytes_max: options.decompressed_bytes_max, ..STORED_LIMITS };
    Ok(batch.records(&limits)?)
}

/// Finds the first record in `batch` at or after both offset `start` and timestamp `time`. Returns
/// its offset and timestamp.
async fn find_in_batch(
    reading: &ReadContext<'_>,
    batch: Batch,
    start: Offset,
    time: i64,
) -> Result<Option<(u64, i64)>, Error> {
    for record in load_records(reading, batch).await? {
        let record = record?;
        let offset = u64::try_from(record.offset).unwrap_or(0);
        if offset >= start.0 && record.timestamp >= time {
            return Ok(Some((offset, record.timestamp)));
        }
    }
    Ok(None)
}
