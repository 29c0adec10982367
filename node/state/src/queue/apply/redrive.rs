//! Starts, advances and cancels redrives: background tasks that move a queue's messages to other
//! queues.

use kontiki_storage::Error;
use kontiki_storage::id::{Offset, PartitionId};
use kontiki_storage::key::{self, queue as keys};

use super::{LIST_MAX, QueueUpdate, divert};
use crate::accounting;
use crate::apply::{ApplyError, Context};
use crate::era::Era;
use crate::level::FeatureLevel;
use crate::mutant::{self, Mutant};
use crate::name::validate_queue_name;
use crate::overlay;
use crate::queue::delivery::DeliveryState;
use crate::queue::machine::Machine;
use crate::queue::message::Location;
use crate::queue::redrive::limits;
use crate::queue::search::Detached;
use crate::queue::{
    QueueState, RedriveMove, RedriveProgress, RedriveSpec, RedriveStatus, RedriveStep, RedriveTask,
    Reply, Transfer, search,
};
use crate::rejection::{RedriveUnfinished, Rejection};
use crate::restore::Progress;

pub(super) fn start(
    machine: &mut Machine<'_>,
    context: Context<'_>,
    id: PartitionId,
    spec: &RedriveSpec,
) -> Result<Reply, ApplyError> {
    spec.validate()?;
    let mut update = QueueUpdate::of(machine, context, id)?;
    if let Some(redrive) = update.queue.active_redrive {
        return Err(Rejection::RedriveUnfinished(RedriveUnfinished { queue: id, redrive }).into());
    }
    let evicted = evictable_tasks(&mut update)?;
    let left = update.queue.redrives.len() - evicted.len();
    // A finished redrive is kept while messages in transit still need its header edits. If too many
    // are kept, reject the new redrive.
    if left >= 2 * limits::FINISHED_MAX {
        let redrive = *update.queue.redrives.first().expect("the count checked above is not 0");
        return Err(Rejection::RedriveUnfinished(RedriveUnfinished { queue: id, redrive }).into());
    }
    for number in evicted {
        update.queue.redrives.remove(&number);
        update.ctx.delete(keys::redrive(update.ctx.space, id, number));
    }
    let now_ms = update.ctx.stamp.time_ms;
    let waits = update.ctx.level >= FeatureLevel::REDRIVE_WAITS;
    let before = spec.before.filter(|_| waits).unwrap_or(u64::MAX);
    let end = update.partition.log_end_offset.min(Offset(before));
    let state = &update.queue.state;
    let (counts, kept) = (state.counts(), state.kept.messages);
    let immovable = if spec.selects_all { counts.leased + state.grace.held } else { 0 };
    let empty = state.unsettled + kept + immovable == 0;
    let task = RedriveTask {
        spec: spec.clone(),
        status: if empty { RedriveStatus::Completed } else { RedriveStatus::Running },
        position: Offset(0),
        end,
        progress: RedriveProgress::default(),
        started_ms: now_ms,
        changed_ms: now_ms,
        not_before_ms: now_ms,
        outbox_end: update.queue.state.outbox_next,
        failure: None,
        total: (update.ctx.level >= FeatureLevel::SQS_AMQP)
            .then_some(counts.available + counts.scheduled + kept + immovable),
        in_transfer: waits.then_some(0),
        has_kept: kept > 0,
    };
    let number = update.queue.redrives.last().map_or(1, |last| last + 1);
    let number = number.max(era(&mut update)?.0);
    update.queue.redrives.insert(number);
    Ok(save(update, number, &task))
}

/// Returns a value that changes with each restore from a backup. It is part of every redrive's id,
/// so that ids from before a restore are never reused.
fn era(update: &mut QueueUpdate<'_>) -> Result<Era, Error> {
    let space = update.ctx.space;
    let row = overlay::get(update.ctx.view, update.ctx.batch, &key::restore(space))?;
    let progress = row.map(|row| Progress::decode(space.shard, &row)).transpose()?;
    Ok(progress.and_then(|progress| progress.era).unwrap_or(Era::FIRST))
}

/// Returns the oldest finished redrives, which can be deleted to keep the history within its limit.
/// A redrive is kept while messages in transit still need its header edits.
fn evictable_tasks(update: &mut QueueUpdate<'_>) -> Result<Vec<u64>, Error> {
    let too_many = (update.queue.redrives.len() + 1).saturating_sub(limits::FINISHED_MAX);
    let oldest: Vec<u64> = update.queue.redrives.iter().take(too_many).copied().collect();
    let mut evicted = Vec::new();
    for number in oldest {
        let task = read(update, number)?;
        let QueueState { outbox_first, parked, .. } = update.queue.state;
        let is_referenced = task.spec.edits_headers() || task.has_transfers();
        if is_referenced && (task.outbox_end > outbox_first || parked > 0) {
            break;
        }
        evicted.push(number);
    }
    Ok(evicted)
}

pub(super) fn step(
    machine: &mut Machine<'_>,
    context: Context<'_>,
    id: PartitionId,
    step: &RedriveStep,
) -> Result<Reply, ApplyError> {
    check_step(step)?;
    let RedriveStep { redrive, from, to, counted, moves, failure } = step;
    let mut update = QueueUpdate::of(machine, context, id)?;
    let mut task = find_task(&mut update, *redrive)?;
    if !task.status.is_active() || task.position != *from {
        return Ok(status_reply(*redrive, &task));
    }
    let now_ms = update.ctx.stamp.time_ms;
    task.changed_ms = now_ms;
    // A recovery from damaged disks can remove messages in transfer without counting them.
    task.in_transfer = task.in_transfer.map(|count| count.min(update.queue.state.moving()));
    if task.status == RedriveStatus::Cancelling {
        task.finish_if_done();
        // Messages that cannot return stay in transfer, and must not block later redrives.
        if failure.is_some() && update.ctx.level >= FeatureLevel::REDRIVE_WAITS {
            task.status = RedriveStatus::Cancelled;
        }
        return Ok(save(update, *redrive, &task));
    }
    if let Some(reason) = failure {
        task.status = RedriveStatus::Failed;
        task.failure = Some(reason.clone());
        return Ok(save(update, *redrive, &task));
    }
    let moved = if task.spec.dry_run {
        counted.moved
    } else {
        start_transfers(&mut update, *redrive, &mut task, moves)?
    };
    task.progress.examined += counted.examined;
    task.progress.moved += moved;
    task.progress.stranded += counted.stranded;
    task.progress.filter_errors += counted.filter_errors;
    task.position = *to;
    task.outbox_end = update.queue.state.outbox_next;
    let pause_ms = (moved * 1_000).checked_div(task.spec.per_second.into()).unwrap_or(0);
    task.not_before_ms = now_ms.saturating_add(i64::try_from(pause_ms).unwrap_or(i64::MAX));
    let enough = task.spec.max > 0 && task.progress.moved >= task.spec.max;
    if enough && task.has_transfers() {
        task.end = task.position;
    } else if enough {
        task.status = RedriveStatus::Completed;
    }
    task.finish_if_done();
    Ok(save(update, *redrive, &task))
}

/// Starts to move the messages of a step, and returns their number.
fn start_transfers(
    update: &mut QueueUpdate<'_>,
    redrive: u64,
    task: &mut RedriveTask,
    moves: &[RedriveMove],
) -> Result<u64, Error> {
    let mut moved = 0;
    for group in moves {
        for offset in &group.offsets {
            // The state may have changed since the leader selected the message.
            let state = task.spec.selects_all.then(|| state_of(update, *offset)).transpose()?;
            let due_ms = match state {
                Some(State::Immovable) => {
                    task.progress.stranded += 1;
                    continue;
                }
                Some(State::Movable { due_ms }) => due_ms,
                None => None,
            };
            let Some(next) = detach(update, &task.spec, *offset)? else { continue };
            if mutant::is(Mutant::QueueRedriveDrops) && offset.0 % 5 == 2 {
                update.discard(next, "")?;
                continue;
            }
            let target = group.target.clone();
            let transfer = if task.spec.edits_headers() || task.in_transfer.is_some() {
                Transfer::Redriven { target, redrive, due_ms }
            } else {
                Transfer::Diverted { target }
            };
            update.dispose(next, transfer)?;
            moved += 1;
        }
    }
    task.in_transfer = task.in_transfer.map(|count| count + moved);
    Ok(moved)
}

/// Takes a selected message out of the queue, unless it is leased or gone.
fn detach(
    update: &mut QueueUpdate<'_>,
    spec: &RedriveSpec,
    offset: Offset,
) -> Result<Option<Detached>, Error> {
    let Some(mut next) = update.detach_kept(offset)? else {
        return divert::detach_unleased(update, offset);
    };
    next.message.is_retried = spec.target.is_none();
    Ok(Some(next))
}

/// The state of a selected message.
enum State {
    /// The message is leased or held.
    Immovable,
    /// The message moves unless it has left the queue. It is scheduled if it has a due time.
    Movable { due_ms: Option<i64> },
}

fn state_of(update: &mut QueueUpdate<'_>, offset: Offset) -> Result<State, Error> {
    let due_ms = match update.queue.deliveries.get(&offset).map(|delivery| delivery.state) {
        Some(DeliveryState::Leased { .. }) => return Ok(State::Immovable),
        Some(DeliveryState::Returned { due_ms }) => due_ms,
        None => match search::read_row(&mut update.ctx, offset)?.map(|row| row.location) {
            Some(Location::Held) => return Ok(State::Immovable),
            Some(Location::InOrder { due_ms }) => due_ms,
            Some(Location::Due { due_ms }) => Some(due_ms),
            Some(
                Location::Ready | Location::GroupHead | Location::Settled | Location::Outbox { .. },
            )
            | None => None,
        },
    };
    Ok(State::Movable { due_ms: due_ms.filter(|due_ms| *due_ms > update.ctx.stamp.time_ms) })
}

/// Whether a transfer belongs to the queue's active redrive.
pub(super) fn owns(update: &QueueUpdate<'_>, transfer: &Transfer) -> bool {
    let active = update.queue.active_redrive;
    matches!(transfer, Transfer::Redriven { redrive, .. } if Some(*redrive) == active)
}

/// Records that `count` transfers of the active redrive have ended. `is_returned` means that the
/// messages are in their source queue again.
pub(super) fn end_transfers(
    update: &mut QueueUpdate<'_>,
    count: u64,
    is_returned: bool,
) -> Result<(), Error> {
    let Some(number) = update.queue.active_redrive.filter(|_| count > 0) else { return Ok(()) };
    let mut task = read(update, number)?;
    let Some(in_transfer) = task.in_transfer else { return Ok(()) };
    task.in_transfer = Some(accounting::subtract(in_transfer, count));
    if is_returned {
        task.progress.moved = accounting::subtract(task.progress.moved, count);
        if task.status == RedriveStatus::Running {
            task.progress.stranded += count;
        }
    }
    task.changed_ms = update.ctx.stamp.time_ms;
    task.finish_if_done();
    put(update, number, &task);
    Ok(())
}

fn check_step(step: &RedriveStep) -> Result<(), ApplyError> {
    let RedriveStep { from, to, moves, failure, .. } = step;
    let offsets = moves.iter().map(|group| group.offsets.len()).sum::<usize>();
    if offsets > LIST_MAX {
        let expected = format!("at most {LIST_MAX} in one command");
        return Err(Rejection::invalid("the number of messages to move", offsets, &expected).into());
    }
    if to <= from && failure.is_none() {
        return Err(Rejection::invalid("to", to.0, "an offset greater than from").into());
    }
    if failure.as_ref().is_some_and(|reason| reason.len() > limits::FAILURE_BYTES_MAX) {
        let expected = format!("at most {} bytes", limits::FAILURE_BYTES_MAX);
        return Err(Rejection::invalid("failure", "too long", &expected).into());
    }
    for group in moves {
        validate_queue_name(&group.target)?;
    }
    Ok(())
}

pub(super) fn cancel(
    machine: &mut Machine<'_>,
    context: Context<'_>,
    id: PartitionId,
    number: u64,
) -> Result<Reply, ApplyError> {
    let mut update = QueueUpdate::of(machine, context, id)?;
    let mut task = find_task(&mut update, number)?;
    if task.status != RedriveStatus::Running {
        return Ok(status_reply(number, &task));
    }
    task.status = RedriveStatus::Cancelling;
    task.changed_ms = update.ctx.stamp.time_ms;
    Ok(save(update, number, &task))
}

fn find_task(update: &mut QueueUpdate<'_>, number: u64) -> Result<RedriveTask, ApplyError> {
    if !update.queue.redrives.contains(&number) {
        let expected = "the number of an existing redrive task";
        return Err(Rejection::invalid("redrive", number, expected).into());
    }
    Ok(read(update, number)?)
}

fn read(update: &mut QueueUpdate<'_>, number: u64) -> Result<RedriveTask, Error> {
    let (space, id) = (update.ctx.space, update.ctx.id);
    let row = update.ctx.get(&keys::redrive(space, id, number))?;
    let row =
        row.ok_or_else(|| update.ctx.corrupt("redrive", format!("task {number} is missing")))?;
    RedriveTask::decode(space.shard, &row)
}

/// Stores the state of a redrive (a bulk move of messages) and of its queue, and returns the
/// redrive's status.
fn save(mut update: QueueUpdate<'_>, number: u64, task: &RedriveTask) -> Reply {
    put(&mut update, number, task);
    update.finish();
    status_reply(number, task)
}

fn put(update: &mut QueueUpdate<'_>, number: u64, task: &RedriveTask) {
    update.queue.active_redrive = task.status.is_active().then_some(number);
    let (space, id) = (update.ctx.space, update.ctx.id);
    update.ctx.put(keys::redrive(space, id, number), task.encode());
}

fn status_reply(number: u64, task: &RedriveTask) -> Reply {
    Reply::Redriving { redrive: number, status: task.status, progress: task.progress }
}
