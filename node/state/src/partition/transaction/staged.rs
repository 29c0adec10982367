//! Stages the batches of units of work, and appends them at commit.
//!
//! A staged payload is an ordinary batch row under a partition id that is never issued, so
//! snapshots, backups and segment compaction treat it like any other batch.

use kontiki_storage::id::{Offset, PartitionId};
use kontiki_storage::key::{self, Space};
use kontiki_storage::payload::PayloadRef;
use kontiki_storage::row::{BatchRow, Sizes};
use kontiki_storage::{Error, Family};

use crate::apply::{ApplyError, Context};
use crate::overlay;
use crate::partition::append::{self, ValidAppend};
use crate::partition::{Append, AppendSource, BatchAppendReply, BatchHeader, Partitions};
use crate::rejection::Rejection;

/// The partition id of staged batches. The catalog issues ids from 1.
pub const STAGED: PartitionId = PartitionId(0);

/// Keeps a payload until [`take_payload`]. The caller must never use a `slot` twice.
pub fn stage_payload(
    space: Space,
    context: Context<'_>,
    slot: u64,
    payload: &PayloadRef,
    header: &BatchHeader,
) {
    let row = BatchRow {
        payload: payload.clone(),
        last_offset_delta: header.last_offset_delta,
        record_count: header.record_count,
        max_timestamp: header.max_timestamp,
        running_max_timestamp: header.max_timestamp,
        leader_epoch: context.stamp.term,
        append_time: context.stamp.time_ms,
        producer: None,
        sizes: Sizes::default(),
        erased: 0,
    };
    append::put_row(context.batch, key::batch(space, STAGED, Offset(slot)), &row);
}

/// Deletes a staged batch and releases its payload, which a row may acquire in the same command.
/// Returns the payload's current location: segment compaction may have moved it since staging.
///
/// # Errors
/// Fails on a storage error. An empty slot is reported as corruption.
pub fn take_payload(space: Space, context: Context<'_>, slot: u64) -> Result<PayloadRef, Error> {
    let row_key = key::batch(space, STAGED, Offset(slot));
    let value = overlay::get(context.view, context.batch, &row_key)?.ok_or_else(|| {
        Error::corrupt_row(space.shard, "batch", format!("staged batch {slot} is missing"))
    })?;
    let payload = BatchRow::decode(&value)?.payload;
    if let PayloadRef::Stored(location) = payload {
        context.batch.release(location);
    }
    context.batch.delete(Family::State, row_key);
    Ok(payload)
}

/// Validates a batch that a unit of work produces to a topic, without changing any state.
///
/// # Errors
/// The rejections of an ordinary append. The batch must also have no producer.
pub fn check_produce(
    partitions: &mut Partitions,
    mut context: Context<'_>,
    append: &Append,
    wall_ms: Option<i64>,
) -> Result<(), ApplyError> {
    partitions.live_log(append.partition)?;
    // Its sequence could be outdated at commit, which cannot be refused.
    if let Some(producer) = append.header.producer {
        let expected = "none in a unit of work";
        return Err(Rejection::invalid("producer id", producer.id, expected).into());
    }
    let source = wall_ms.map_or(AppendSource::Producer, AppendSource::ProducerAt);
    append::check(partitions, &mut context, append, source).map(drop)
}

/// Appends a batch that passed [`check_produce`], whatever the partition's settings are now, and
/// acquires `payload`. Returns `None` if the partition is deleted or has no offsets left.
///
/// # Errors
/// None at present: the append needs no stored row.
pub fn commit_produce(
    partitions: &mut Partitions,
    mut context: Context<'_>,
    append: &Append,
    wall_ms: Option<i64>,
    payload: &PayloadRef,
) -> Result<Option<BatchAppendReply>, Error> {
    let now_ms = context.stamp.time_ms;
    let timestamp_ms = wall_ms.map_or(now_ms, |wall_ms| wall_ms.max(now_ms));
    let state = partitions.live_log(append.partition).ok();
    let new =
        state.and_then(|state| ValidAppend::staged(state, &append.header, payload, timestamp_ms));
    let Some(new) = new else { return Ok(None) };
    let reply = append::perform(partitions, context.reborrow(), append, new);
    partitions.put_at_flush(append.partition);
    Ok(Some(reply))
}
