//! Finds the record batch of a queue message, and removes batches once all their messages are
//! settled.

use kontiki_storage::Error;
use kontiki_storage::id::Offset;
use kontiki_storage::key::{self, queue as keys};
use kontiki_storage::payload::PayloadRef;

use super::machine::QueueContext;
use crate::partition::erasure::Deletions;
use crate::partition::read::Batch;
use crate::partition::{PartitionState, decode_batch};

/// Returns the batch that contains `offset`.
pub(super) fn containing(ctx: &mut QueueContext<'_>, offset: Offset) -> Result<Batch, Error> {
    if let Some(batch) = ctx.pending.cache.batch(ctx.id, offset) {
        return Ok(batch.clone());
    }
    let row_key = key::batch(ctx.space, ctx.id, offset);
    if let Some(row) = ctx.get(&row_key)? {
        return decode_batch(ctx.space.shard, &(row_key, row));
    }
    let range = key::batches(ctx.space, ctx.id, Offset(0), Offset(offset.0 + 1));
    let found = ctx.last(&range)?;
    let batch = found.map(|row| decode_batch(ctx.space.shard, &row)).transpose()?;
    batch.filter(|batch| batch.next_offset() > offset).ok_or_else(|| {
        ctx.corrupt("batch", format!("no batch contains offset {offset} of queue {}", ctx.id))
    })
}

/// Records that `messages` more messages of a batch are settled. Removes the batch once all its
/// messages are.
pub(super) fn settle(
    ctx: &mut QueueContext<'_>,
    partition: &mut PartitionState,
    batch: &Batch,
    messages: u32,
) -> Result<(), Error> {
    let base = batch.base_offset;
    let row_key = keys::settled(ctx.space, ctx.id, base);
    let known = match batch.row.record_count {
        1 => None,
        _ => ctx.get(&row_key)?,
    };
    let before = match &known {
        None => Deletions::default(),
        Some(row) => Deletions::decode(ctx.space, row)?,
    };
    let settled = before.count + messages;
    assert!(settled <= batch.row.record_count, "a message of batch {base} was settled twice");
    if settled < batch.row.record_count {
        let row = before.raised_to(settled, ctx.stamp.time_ms).encode(ctx.level);
        ctx.put(row_key, row);
        return Ok(());
    }
    if known.is_some() {
        ctx.delete(row_key);
    }
    remove(ctx, partition, batch)
}

/// Returns the number of settled messages in a stored batch.
pub(crate) fn settled_count(ctx: &mut QueueContext<'_>, base: Offset) -> Result<u32, Error> {
    let row = ctx.get(&keys::settled(ctx.space, ctx.id, base))?;
    row.map_or(Ok(0), |row| Deletions::decode(ctx.space, &row).map(|settled| settled.count))
}

fn remove(
    ctx: &mut QueueContext<'_>,
    partition: &mut PartitionState,
    batch: &Batch,
) -> Result<(), Error> {
    ctx.delete(key::batch(ctx.space, ctx.id, batch.base_offset));
    ctx.pending.cache.remove_batch(ctx.id, batch.base_offset);
    match batch.row.payload {
        PayloadRef::Stored(location) => ctx.batch.release(location),
        PayloadRef::Inline(_) => {}
    }
    let bytes = u64::try_from(batch.row.payload.len()).expect("a usize fits in u64");
    assert!(bytes <= partition.bytes, "a batch is larger than its queue's byte count");
    partition.bytes -= bytes;
    partition.batches -= 1;
    if batch.base_offset == partition.first_base_offset {
        partition.first_base_offset = first_base_offset(ctx, partition, batch.next_offset())?;
        partition.log_start_offset = partition.log_start_offset.max(partition.first_base_offset);
    }
    Ok(())
}

/// Returns the offset of a queue's oldest batch, given that none begins before `from`, or else the
/// end of its log.
fn first_base_offset(
    ctx: &mut QueueContext<'_>,
    partition: &PartitionState,
    from: Offset,
) -> Result<Offset, Error> {
    let end = partition.log_end_offset;
    if partition.batches == 0 {
        return Ok(end);
    }
    // Most queues are settled in order, and a scan costs several times as much as a lookup.
    let is_batch_at_each_offset = from.0 + partition.batches == end.0;
    if is_batch_at_each_offset || ctx.get(&key::batch(ctx.space, ctx.id, from))?.is_some() {
        return Ok(from);
    }
    let next = ctx.first(key::batches(ctx.space, ctx.id, from, end))?;
    Ok(next.and_then(|(row_key, _)| key::batch_offset(&row_key)).unwrap_or(end))
}
