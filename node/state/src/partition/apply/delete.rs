//! Deletes a partition. Clients lose access at once; the rows are removed over several commands.

use kontiki_storage::id::PartitionId;
use kontiki_storage::key::index::IndexKeys;
use kontiki_storage::{Family, key};

use super::{ApplyError, Context, check_limit};
use crate::effect::Effect;
use crate::partition::{Partitions, Phase, QueueHooks, Reply, retention};
use crate::rejection::Rejection;

/// Deletes a partition. A queue that is still moving messages to other queues is only closed to
/// clients until those moves finish.
pub(super) fn drain(
    machine: &mut Partitions,
    queues: &mut dyn QueueHooks,
    mut context: Context<'_>,
    partition: PartitionId,
    limit: u32,
) -> Result<Reply, ApplyError> {
    check_limit(limit)?;
    queues.overflow_deferred(machine, context.reborrow(), partition)?;
    let Some(state) = machine.rows.get_mut(&partition) else {
        return apply(machine, queues, context, partition, limit);
    };
    let since_ms = state.draining_since_ms().unwrap_or(context.stamp.time_ms);
    let has_dead_letter = state.kind.queue().is_some_and(|queue| queue.has_dead_letter());
    if !queues.must_drain(partition, since_ms, has_dead_letter) {
        return apply(machine, queues, context, partition, limit);
    }
    if state.is_live() {
        state.phase = Phase::Draining { since_ms };
        machine.put(partition, context.batch);
        queues.close(partition, since_ms, context.batch);
        context.effects.push(Effect::QueueChanged { queue: partition });
        context.effects.push(Effect::PartitionDeleted { partition });
    }
    Ok(Reply::Draining)
}

pub(super) fn apply(
    machine: &mut Partitions,
    queues: &mut dyn QueueHooks,
    context: Context<'_>,
    partition: PartitionId,
    limit: u32,
) -> Result<Reply, ApplyError> {
    check_limit(limit)?;
    let Context { view, stamp, batch, effects, .. } = context;
    let now_ms = stamp.time_ms;
    let Some(state) = machine.rows.get_mut(&partition) else {
        // The command that creates this partition may still arrive, so mark the id as deleted. Ids
        // below `floor` need no marker, because they can no longer be created.
        if partition >= machine.floor {
            machine.rows.insert(partition, Box::new(Partitions::never_created(now_ms)));
            machine.put(partition, batch);
        }
        return Ok(Reply::PartitionDeleted { remaining: 0 });
    };
    match state.phase {
        Phase::Deleted { .. } => return Ok(Reply::PartitionDeleted { remaining: 0 }),
        Phase::Moving => return Err(Rejection::PartitionMoved { partition }.into()),
        Phase::Deleting { .. } => {}
        Phase::Live | Phase::Draining { .. } => {
            state.phase = Phase::Deleting { since_ms: now_ms };
            state.transactions = None;
            queues.clear(view, batch, key::positions(machine.space, partition))?;
            queues.clear(view, batch, key::writer::all(machine.space, partition))?;
            queues.clear(view, batch, IndexKeys { space: machine.space, partition }.all())?;
            if queues.delete(view, batch, partition, state.log_end_offset)? {
                effects.push(Effect::QueueChanged { queue: partition });
            }
            effects.push(Effect::PartitionDeleted { partition });
        }
    }

    let at = (machine.space, partition);
    let removed = retention::remove_head(view, batch, at, state, limit, |_, _| true)?;
    state.log_start_offset = state.log_start_offset.max(state.first_base_offset);
    let mut left = limit - removed.batches;
    while left > 0 && machine.producers.remove_oldest(batch, partition, state) {
        left -= 1;
    }
    let producers = u64::try_from(machine.producers.count_in(partition));
    let remaining = state.batches + producers.expect("a usize fits in u64");
    if remaining == 0 {
        state.phase = Phase::Deleted { since_ms: now_ms };
        state.epochs.clear();
        state.compaction = None;
        machine.producers.uncache(partition);
        if partition < machine.floor {
            machine.rows.remove(&partition);
            batch.delete(Family::State, key::partition(machine.space, partition));
            return Ok(Reply::PartitionDeleted { remaining });
        }
    }
    machine.put(partition, batch);
    Ok(Reply::PartitionDeleted { remaining })
}
