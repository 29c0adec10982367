//! Finds the record batch of a queue message, and removes batches once all their messages are
//! settled.

use bytes::{Buf, Bytes};
use kontiki_storage::Error;
use kontiki_storage::id::Offset;
use kontiki_storage::key::{self, queue as keys};
use kontiki_storage::payload::PayloadRef;

use super::machine::Work;
use crate::partition::read::Batch;
use crate::partition::{PartitionState, decode_batch};

/// Returns the batch that contains `offset`.
pub(super) fn containing(work: &mut Work<'_>, offset: Offset) -> Result<Batch, Error> {
    let row_key = key::batch(work.space, work.id, offset);
    if let Some(row) = work.get(&row_key)? {
        return decode_batch(work.space.shard, &(row_key, row));
    }
    let range = key::batches(work.space, work.id, Offset(0), Offset(offset.0 + 1));
    let found = work.last(&range)?;
    let batch = found.map(|row| decode_batch(work.space.shard, &row)).transpose()?;
    batch.filter(|batch| batch.next_offset() > offset).ok_or_else(|| {
        work.corrupt("batch", format!("no batch contains offset {offset} of queue {}", work.id))
    })
}

/// Counts messages of one batch as settled, and removes the batch if none remain.
pub(super) fn settle(
    work: &mut Work<'_>,
    partition: &mut PartitionState,
    batch: &Batch,
    messages: u32,
) -> Result<(), Error> {
    let base = batch.base_offset;
    let row_key = keys::settled(work.space, work.id, base);
    let known = match batch.row.record_count {
        1 => None,
        _ => work.get(&row_key)?,
    };
    let before = match &known {
        None => 0,
        Some(row) => decode_count(work, row)?,
    };
    let settled = before + messages;
    assert!(settled <= batch.row.record_count, "a message of batch {base} was settled twice");
    if settled < batch.row.record_count {
        work.put(row_key, encode_count(settled));
        return Ok(());
    }
    if known.is_some() {
        work.delete(row_key);
    }
    remove(work, partition, batch)
}

/// Returns the number of settled messages in a stored batch.
pub(super) fn settled(work: &mut Work<'_>, base: Offset) -> Result<u32, Error> {
    let row = work.get(&keys::settled(work.space, work.id, base))?;
    row.map_or(Ok(0), |row| decode_count(work, &row))
}

fn encode_count(settled: u32) -> Bytes {
    Bytes::copy_from_slice(&settled.to_be_bytes())
}

fn decode_count(work: &Work<'_>, mut row: &[u8]) -> Result<u32, Error> {
    if row.len() == 4 { Ok(row.get_u32()) } else { Err(work.corrupt("settled", "invalid length")) }
}

fn remove(work: &mut Work<'_>, partition: &mut PartitionState, batch: &Batch) -> Result<(), Error> {
    work.delete(key::batch(work.space, work.id, batch.base_offset));
    match batch.row.payload {
        PayloadRef::Stored(location) => work.batch.release(location),
        PayloadRef::Inline(_) => {}
    }
    let bytes = u64::try_from(batch.row.payload.len()).expect("a usize fits in u64");
    assert!(bytes <= partition.bytes, "a batch is larger than its queue's byte count");
    partition.bytes -= bytes;
    partition.batches -= 1;
    if batch.base_offset == partition.first_base_offset {
        let rest = key::batches(work.space, work.id, batch.next_offset(), partition.log_end_offset);
        let next = work.first(rest)?.and_then(|(row_key, _)| key::batch_offset(&row_key));
        partition.first_base_offset = next.unwrap_or(partition.log_end_offset);
        partition.log_start_offset = partition.log_start_offset.max(partition.first_base_offset);
    }
    Ok(())
}
