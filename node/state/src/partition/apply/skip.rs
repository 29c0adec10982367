//! Gives up a batch whose payload has no intact copy.

use kontiki_storage::id::{Offset, PartitionId, ProducerId};
use kontiki_storage::key::index::IndexKeys;
use kontiki_storage::key::{self, Space};
use kontiki_storage::payload::PayloadRef;
use kontiki_storage::row::{BatchRow, RowProducer};
use kontiki_storage::{Error, View, WriteBatch};

use super::{Context, append, compact};
use crate::accounting;
use crate::effect::Effect;
use crate::overlay;
use crate::partition::read::Batch;
use crate::partition::retention::{self, payload_len};
use crate::partition::transaction::marker;
use crate::partition::{
    LookupProgress, PartitionState, Partitions, ProducerEpoch, QueueHooks, Reply,
};
use crate::transaction_id::{Decision, ProducerIdentity};

/// The producer of a marker that only ends a gap. Its id is never issued.
pub(super) const NO_PRODUCER: ProducerIdentity =
    ProducerIdentity { id: ProducerId(i64::MAX.cast_unsigned()), epoch: ProducerEpoch(0) };

pub(super) fn apply(
    machine: &mut Partitions,
    queues: &mut dyn QueueHooks,
    context: Context<'_>,
    partition: PartitionId,
    base_offset: Offset,
    record_count: u32,
) -> Result<Reply, Error> {
    const NOT_APPLIED: Reply = Reply::Compacted { applied: false };
    let Context { view, batch, payloads, effects, .. } = context;
    let space = machine.space;
    let row = overlay::get(view, batch, &key::batch(space, partition, base_offset))?;
    let Some(row) = row.filter(|_| machine.get(partition).is_some()) else {
        return Ok(NOT_APPLIED);
    };
    let old = Batch { base_offset, row: BatchRow::decode(&row)? };
    if old.row.record_count != record_count || old.is_marker() {
        return Ok(NOT_APPLIED);
    }
    let state = machine.row_mut(partition);
    if state.kind.is_queue() || state.settings.event_store {
        let Some(payload) = payloads.first() else { return Ok(NOT_APPLIED) };
        replace_payload(batch, (space, partition), state, old, payload);
    } else {
        remove(view, batch, (space, partition), state, old)?;
        // Only the lost records name their keys, so the whole index is built again. The new
        // generation is above all settings versions.
        if state.lookups.is_some_and(|index| index.next > base_offset) {
            queues.clear(view, batch, IndexKeys { space, partition }.lookups())?;
            let generation = u64::MAX - base_offset.0;
            state.lookups = Some(LookupProgress::new(generation, state.log_start_offset));
            effects.push(Effect::LookupsChanged { partition });
        }
    }
    state.bound_compaction();
    machine.put(partition, batch);
    Ok(Reply::Compacted { applied: true })
}

pub(super) fn replace_payload(
    batch: &mut WriteBatch,
    (space, id): (Space, PartitionId),
    state: &mut PartitionState,
    old: Batch,
    payload: &PayloadRef,
) {
    if let PayloadRef::Stored(location) = old.row.payload {
        batch.release(location);
    }
    let old_bytes = payload_len(&old.row);
    let row = BatchRow { payload: payload.clone(), ..old.row };
    state.bytes = accounting::subtract(state.bytes + payload_len(&row), old_bytes);
    state.resize_clean(old.base_offset, old_bytes, payload_len(&row));
    append::put_row(batch, key::batch(space, id, old.base_offset), &row);
}

/// Removes a topic's batch as log compaction would.
fn remove(
    view: &dyn View,
    batch: &mut WriteBatch,
    at: (Space, PartitionId),
    state: &mut PartitionState,
    old: Batch,
) -> Result<(), Error> {
    let is_first = old.base_offset == state.first_base_offset;
    compact::perform(batch, at, state, (old.clone(), None));
    if old.next_offset() == state.log_end_offset {
        end_with_marker(batch, at, state, old);
    }
    if is_first {
        let oldest = retention::oldest_rows(view, batch, at, state)?;
        state.first_base_offset = retention::decode(at.0.shard, &oldest[0])?.base_offset;
    }
    Ok(())
}

/// Stores a commit marker at the last offset of `old`. Consumers cannot pass a gap at the end of a
/// log, but they all skip markers.
fn end_with_marker(
    batch: &mut WriteBatch,
    (space, id): (Space, PartitionId),
    state: &mut PartitionState,
    old: Batch,
) {
    let (offset, ProducerIdentity { id: producer, epoch }) = (old.last_offset(), NO_PRODUCER);
    let (_, bytes) = marker::encode(NO_PRODUCER, Decision::Commit, old.row.append_time);
    let producer = RowProducer { id: producer, epoch: epoch.0, base_sequence: marker::SEQUENCE.0 };
    let row = BatchRow {
        payload: PayloadRef::Inline(bytes),
        last_offset_delta: 0,
        record_count: 1,
        // A marker must not affect searches by timestamp.
        max_timestamp: -1,
        producer: Some(producer),
        ..old.row
    };
    state.batches += 1;
    state.bytes += payload_len(&row);
    state.resize_clean(offset, 0, payload_len(&row));
    state.note_marker();
    append::put_row(batch, key::batch(space, id, offset), &row);
}
