//! Appends batches to a mirror, at the offsets that they have in its source.

use kontiki_storage::WriteBatch;
use kontiki_storage::id::Offset;
use kontiki_storage::key;
use kontiki_storage::payload::PayloadRef;
use kontiki_storage::row::{BatchRow, RowProducer, Sizes};

use super::append::{self, OFFSET_MAX};
use super::skip::NO_PRODUCER;
use super::{ApplyError, Context};
use crate::effect::Effect;
use crate::mutant::{self, Mutant};
use crate::partition::mirror::{
    AppendMirrored, BATCHES_MAX, MirrorProgress, MirrorReply, MirroredBatch,
};
use crate::partition::retention::{next_offset, payload_len};
use crate::partition::transaction::marker;
use crate::partition::{PartitionState, Partitions, Reply};
use crate::rejection::Rejection;
use crate::stamp::Stamp;
use crate::transaction_id::Decision;

pub(super) fn apply(
    machine: &mut Partitions,
    context: Context<'_>,
    command: &AppendMirrored,
) -> Result<Reply, ApplyError> {
    let Context { stamp, payloads, batch, effects, .. } = context;
    let &AppendMirrored { partition, start, end, source_epoch, .. } = command;
    let state = machine.live_log(partition)?;
    if !state.settings.is_mirror {
        return Err(Rejection::NotAMirror.into());
    }
    if start != state.log_end_offset {
        return Ok(reply(state, stamp));
    }
    check(command, payloads)?;
    let (space, state) = (machine.space, machine.row_mut(partition));
    let store = |state: &mut PartitionState, batch: &mut WriteBatch, base_offset, mut row| {
        add_batch(state, stamp, base_offset, &mut row);
        append::put_row(batch, key::batch(space, partition, base_offset), &row);
    };
    for (mirrored, payload) in command.batches.iter().zip(payloads) {
        let closes_gap = mutant::is(Mutant::MirrorClosesGaps);
        let base_offset = if closes_gap { state.log_end_offset } else { mirrored.base_offset };
        store(state, batch, base_offset, row_of(mirrored, payload.clone(), stamp));
    }
    // Consumers cannot pass a gap at the end of a log, but they all skip markers.
    if state.log_end_offset < end {
        store(state, batch, Offset(end.0 - 1), marker_row(stamp));
        state.note_marker();
    }
    let synced = state.mirror.filter(|_| !command.is_caught_up && start.0 > 0);
    let synced_ms = synced.map_or(stamp.time_ms, |progress| progress.synced_ms);
    state.mirror = Some(MirrorProgress { source_epoch, synced_ms });
    if end > start {
        effects.push(Effect::Appended { partition, next_offset: end });
    }
    let log_start_offset = command.log_start.min(end);
    if log_start_offset > state.log_start_offset {
        // Retention removes the batches.
        state.log_start_offset = log_start_offset;
        effects.push(Effect::LogStartMoved { partition, log_start_offset });
    }
    let reply = reply(state, stamp);
    machine.put(partition, batch);
    Ok(reply)
}

fn reply(state: &PartitionState, stamp: Stamp) -> Reply {
    let synced_ms = state.mirror.map_or(stamp.time_ms, |progress| progress.synced_ms);
    Reply::Mirrored(MirrorReply {
        log_start: state.log_start_offset,
        end: state.log_end_offset,
        source_epoch: state.mirror.and_then(|progress| progress.source_epoch),
        unsynced_ms: stamp.time_ms.saturating_sub(synced_ms).try_into().unwrap_or(0),
    })
}

/// Checks that the batches match their payloads, and follow each other within the command's range.
fn check(command: &AppendMirrored, payloads: &[PayloadRef]) -> Result<(), Rejection> {
    let AppendMirrored { start, end, batches, .. } = command;
    if !(start.0..=OFFSET_MAX).contains(&end.0) {
        return Err(Rejection::invalid("the end offset", end, &format!("{start} to {OFFSET_MAX}")));
    }
    if batches.len() > BATCHES_MAX.min(payloads.len()) {
        let expected = format!("at most {BATCHES_MAX}, each with a payload");
        return Err(Rejection::invalid("the number of batches", batches.len(), &expected));
    }
    let mut next = *start;
    for (MirroredBatch { base_offset, header, .. }, payload) in batches.iter().zip(payloads) {
        let is_valid = (next..*end).contains(base_offset)
            && next_offset(*base_offset, header.last_offset_delta) <= *end
            && header.record_count.checked_sub(1).is_some_and(|it| it <= header.last_offset_delta)
            && header.bytes as usize == payload.len()
            && header.max_timestamp >= -1
            && header.producer.is_none()
            && !header.attributes.control;
        if !is_valid {
            let expected = format!("a batch of records without a producer, from {next} to {end}");
            return Err(Rejection::invalid("the batch at offset", base_offset, &expected));
        }
        next = next_offset(*base_offset, header.last_offset_delta);
    }
    Ok(())
}

fn row_of(mirrored: &MirroredBatch, payload: PayloadRef, stamp: Stamp) -> BatchRow {
    let MirroredBatch { header, has_append_time, .. } = mirrored;
    BatchRow {
        payload,
        last_offset_delta: header.last_offset_delta,
        record_count: header.record_count,
        max_timestamp: header.max_timestamp,
        running_max_timestamp: -1,
        leader_epoch: 0,
        // Readers get the later of the two times.
        append_time: if *has_append_time { header.max_timestamp } else { stamp.time_ms },
        producer: None,
        sizes: Sizes::default(),
        erased: 0,
    }
}

fn marker_row(stamp: Stamp) -> BatchRow {
    let (header, bytes) = marker::encode(NO_PRODUCER, Decision::Commit, stamp.time_ms);
    let marker = MirroredBatch { base_offset: Offset(0), header, has_append_time: false };
    let (id, epoch, base_sequence) = (NO_PRODUCER.id, NO_PRODUCER.epoch.0, marker::SEQUENCE.0);
    BatchRow {
        // A marker must not affect searches by timestamp.
        max_timestamp: -1,
        producer: Some(RowProducer { id, epoch, base_sequence }),
        ..row_of(&marker, PayloadRef::Inline(bytes), stamp)
    }
}

/// Adds a batch to the partition's state, and sets the row's fields that depend on that state.
fn add_batch(state: &mut PartitionState, stamp: Stamp, base_offset: Offset, row: &mut BatchRow) {
    let next = next_offset(base_offset, row.last_offset_delta);
    if state.log_end_offset.0 + u64::from(row.record_count) < next.0 {
        state.compaction.get_or_insert_default().compacted_to = next;
    }
    if state.batches == 0 {
        state.first_base_offset = base_offset;
    }
    row.leader_epoch = state.epoch(stamp.term);
    state.enter_epoch(row.leader_epoch);
    state.running_max_timestamp = state.running_max_timestamp.max(row.max_timestamp);
    row.running_max_timestamp = state.running_max_timestamp;
    state.log_end_offset = next;
    state.bytes += payload_len(row);
    state.batches += 1;
}
