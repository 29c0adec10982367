//! Deletes a partition: gone for clients at once, its rows leave over several commands.

use kontiki_storage::id::PartitionId;
use kontiki_storage::{Family, key};

use super::{Context, Stop, at_least_one};
use crate::effect::Effect;
use crate::partition::{Partitions, Phase, Reply, retention};

/// Deletes a partition, unless it is a queue with messages in transit: that is only closed.
pub(super) fn drain(
    machine: &mut Partitions,
    mut context: Context<'_>,
    partition: PartitionId,
    limit: u32,
) -> Result<Reply, Stop> {
    at_least_one(limit)?;
    machine.overflow_deferred(context.again(), partition)?;
    let Some((state, queue)) = machine.rows.get_mut(&partition).zip(machine.queues.get(partition))
    else {
        return apply(machine, context, partition, limit);
    };
    let since_ms = state.draining_since_ms().unwrap_or(context.stamp.time_ms);
    // A tick that is late may still find messages that expired before the deletion.
    let is_due = queue.due_ms.is_some_and(|due_ms| due_ms <= since_ms);
    let has_dead_letter = state.queue.as_ref().is_some_and(|queue| queue.has_dead_letter());
    if queue.moving() == 0 && !(is_due && has_dead_letter) {
        return apply(machine, context, partition, limit);
    }
    if state.is_live() {
        state.phase = Phase::Draining { since_ms };
        machine.put(partition, context.batch);
        machine.queues.close(partition, since_ms, context.batch);
        context.effects.push(Effect::QueueChanged { queue: partition });
        context.effects.push(Effect::PartitionDeleted { partition });
    }
    Ok(Reply::Draining)
}

pub(super) fn apply(
    machine: &mut Partitions,
    context: Context<'_>,
    partition: PartitionId,
    limit: u32,
) -> Result<Reply, Stop> {
    at_least_one(limit)?;
    let Context { view, stamp, batch, effects, .. } = context;
    let now_ms = stamp.time_ms;
    let Some(state) = machine.rows.get_mut(&partition) else {
        // A command to create it may still be under way: the floor or this marker refuses it.
        if partition >= machine.floor {
            machine.rows.insert(partition, Box::new(Partitions::never_created(now_ms)));
            machine.put(partition, batch);
        }
        return Ok(Reply::PartitionDeleted { remaining: 0 });
    };
    match state.phase {
        Phase::Deleted { .. } => return Ok(Reply::PartitionDeleted { remaining: 0 }),
        Phase::Deleting { .. } => {}
        Phase::Live | Phase::Draining { .. } => {
            state.phase = Phase::Deleting { since_ms: now_ms };
            machine.queues.clear(view, batch, key::positions(machine.space, partition))?;
            if machine.queues.get(partition).is_some() {
                machine.queues.delete(view, batch, partition, state.log_end_offset)?;
                effects.push(Effect::QueueChanged { queue: partition });
            }
            effects.push(Effect::PartitionDeleted { partition });
        }
    }

    let at = (machine.space, partition);
    let removed = retention::remove_head(view, batch, at, state, limit, |_, _| true)?;
    state.log_start_offset = state.log_start_offset.max(state.first_base_offset);
    let mut left = limit - removed.batches;
    while left > 0 && machine.producers.oldest(partition).is_some() {
        machine.producers.remove_oldest(batch, partition);
        left -= 1;
    }
    let producers = u64::try_from(machine.producers.count_in(partition));
    let remaining = state.batches + producers.expect("a count in memory fits 64 bits");
    if remaining == 0 {
        state.phase = Phase::Deleted { since_ms: now_ms };
        state.epochs.clear();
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
