//! Removes records from the start of a log, for retention or at a client's request.

use kontiki_storage::id::{Offset, PartitionId};

use super::{ApplyError, Context, check_limit};
use crate::effect::Effect;
use crate::level::FeatureLevel;
use crate::partition::retention::{self, RemovalTotals};
use crate::partition::{Partitions, Reply, TrimReply};
use crate::rejection::{Rejection, StoreOperation};

pub(super) fn retain(
    machine: &mut Partitions,
    context: Context<'_>,
    partition: PartitionId,
    limit: u32,
) -> Result<Reply, ApplyError> {
    check_limit(limit)?;
    let start = machine.live_log(partition)?.log_start_offset;
    let now_ms = context.stamp.time_ms;
    let level = machine.level();
    let counts_discards = level >= FeatureLevel::COUNTED_DISCARDS;
    let counts_awaited = level >= FeatureLevel::AWAITED_RECORDS;
    let at = (machine.space, partition);
    let state = machine.row_mut(partition);
    let Context { view, batch, .. } = context;
    let removed = retention::remove_head(view, batch, at, state, limit, |state, oldest| {
        retention::is_removable(state, oldest, now_ms, level)
    })?;
    if removed.batches > 0 {
        // The log start stays before a compaction gap, so that offsets in the gap remain valid.
        state.log_start_offset = start.max(removed.end);
        let end = if counts_awaited { removed.committed_end } else { removed.data_end };
        if counts_discards && end > start {
            (state.expired_to, state.expired_ms) = (end.0, if counts_awaited { now_ms } else { 0 });
        }
        machine.put(partition, batch);
    }
    Ok(Reply::Retained(finish(machine, context.effects, partition, start, removed)))
}

pub(super) fn delete_records(
    machine: &mut Partitions,
    context: Context<'_>,
    partition: PartitionId,
    before: Option<Offset>,
    limit: u32,
) -> Result<Reply, ApplyError> {
    check_limit(limit)?;
    let state = machine.live_log(partition)?;
    if state.settings.event_store {
        return Err(Rejection::IsAnEventStore(StoreOperation::DeleteRecords).into());
    }
    let (start, end) = (state.log_start_offset, state.log_end_offset);
    if state.settings.is_mirror && before.is_none_or(|before| before > start) {
        return Err(Rejection::IsAMirror.into());
    }
    let before = before.unwrap_or(end);
    if before > end {
        return Err(Rejection::OffsetOutOfRange { partition, offset: before, start, end }.into());
    }
    let at = (machine.space, partition);
    let state = machine.row_mut(partition);
    state.log_start_offset = start.max(before);
    let Context { view, batch, .. } = context;
    let removed = retention::remove_head(view, batch, at, state, limit, retention::below_start)?;
    if removed.batches > 0 || before > start {
        machine.put(partition, batch);
    }
    Ok(Reply::RecordsDeleted(finish(machine, context.effects, partition, start, removed)))
}

fn finish(
    machine: &Partitions,
    effects: &mut Vec<Effect>,
    partition: PartitionId,
    previous_start: Offset,
    removed: RemovalTotals,
) -> TrimReply {
    let state = machine.get(partition).expect("the command checked that the partition exists");
    let log_start_offset = state.log_start_offset;
    assert!(log_start_offset >= previous_start, "the log start offset moved backward");
    if log_start_offset != previous_start {
        effects.push(Effect::LogStartMoved { partition, log_start_offset });
    }
    let RemovalTotals { batches, bytes, more, .. } = removed;
    TrimReply { log_start_offset, batches, bytes, more }
}
