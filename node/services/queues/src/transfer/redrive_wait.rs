//! Redrives whose target is full. The target's state machine rejects their messages, which are then
//! parked in the source queue until they fit or the redrive is canceled.

use kontiki_base::{Error, Kind};
use kontiki_raft::{DamagedBatch, Shard};
use kontiki_state::accounting;
use kontiki_state::queue::{RedriveStatus, RedriveTask, Transfer, read as rows};
use kontiki_storage::id::PartitionId;
use kontiki_storage::key::Space;
use kontiki_storage::{Error as StorageError, View};

/// The number of messages in transfer at which a redrive stops selecting more.
const IN_TRANSFER_MAX: u64 = 10_000;
/// The number of targets with parked messages that are searched for a redrive's messages.
const TARGETS_MAX: usize = 64;

/// Returns a queue's redrives as clients see them. An active one counts only the messages that have
/// arrived, and its `failure` is the reason why it waits.
pub(crate) fn tasks(
    view: &dyn View,
    space: Space,
    queue: PartitionId,
    damaged: &[DamagedBatch],
) -> Result<Vec<(u64, RedriveTask)>, StorageError> {
    let mut tasks = rows::redrives(view, space, queue)?;
    for (_, task) in
        tasks.iter_mut().filter(|(_, it)| it.status != RedriveStatus::Failed && it.has_transfers())
    {
        task.progress.moved =
            accounting::subtract(task.progress.moved, task.in_transfer.unwrap_or(0));
        if !task.status.is_active() {
            continue;
        }
        task.failure = full_target(view, space, queue, task)?.map(|name| {
            format!(
                "waiting for room in queue {name:?}, which is full or unavailable: consume its \
                 messages or raise its limits"
            )
        });
    }
    let mut lost: Vec<_> =
        damaged.iter().filter(|it| it.is_lost && it.partition == queue).collect();
    lost.sort_by_key(|batch| batch.base_offset);
    for (_, task) in tasks.iter_mut().filter(|(_, it)| it.status.is_active() && !lost.is_empty()) {
        if let Some(batch) = blocking_batch(view, space, queue, task, &lost)? {
            task.failure = Some(format!(
                "unable to pass the lost batch at offsets {} to {}: run `kontiki cluster health` \
                 for advice",
                batch.base_offset, batch.last_offset
            ));
        }
    }
    Ok(tasks)
}

/// Returns the `lost` batch that holds up the messages in transfer. If nothing else does, returns
/// the first one that `task` has yet to read.
fn blocking_batch<'a>(
    view: &dyn View,
    space: Space,
    queue: PartitionId,
    task: &RedriveTask,
    lost: &[&'a DamagedBatch],
) -> Result<Option<&'a DamagedBatch>, StorageError> {
    let mut heads = Vec::new();
    if task.in_transfer.unwrap_or(0) > 0
        && let Some(state) = rows::queue(view, space, queue)?
    {
        let first = rows::outbox(view, space, queue, &state, 1)?.pop();
        heads.extend(first.map(|(_, row)| row.offset.0));
        for target in rows::parked_targets(view, space, queue, None, TARGETS_MAX)? {
            let first = rows::parked(view, space, queue, (target, 0), 1)?.pop();
            let first = first.filter(|(_, row)| row.outgoing.transfer.explicit_target().is_some());
            heads.extend(first.map(|(_, row)| row.outgoing.offset.0));
        }
    }
    let is_head = |batch: &&DamagedBatch| {
        heads.iter().any(|offset| (batch.base_offset..=batch.last_offset).contains(offset))
    };
    let is_ahead = |batch: &&DamagedBatch| {
        task.failure.is_none()
            && batch.last_offset >= task.position.0
            && batch.base_offset < task.end.0
    };
    Ok(lost.iter().copied().find(is_head).or_else(|| lost.iter().copied().find(is_ahead)))
}

/// Returns a target of `task` for which redriven messages are parked.
fn full_target(
    view: &dyn View,
    space: Space,
    queue: PartitionId,
    task: &RedriveTask,
) -> Result<Option<String>, StorageError> {
    for target in rows::parked_targets(view, space, queue, None, TARGETS_MAX)? {
        if let Some((_, head)) = rows::parked(view, space, queue, (target, 0), 1)?.pop()
            && let Some(name) = head.outgoing.transfer.explicit_target()
            && task.spec.target.as_ref().is_none_or(|own| own == name)
        {
            return Ok(Some(name.to_owned()));
        }
    }
    Ok(None)
}

/// Whether a redrive's next step has to wait for its messages in transfer. A redrive with several
/// targets continues past a full one.
pub(crate) fn must_wait(
    view: &dyn View,
    space: Space,
    queue: PartitionId,
    task: &RedriveTask,
) -> Result<bool, StorageError> {
    let Some(state) = rows::queue(view, space, queue)? else { return Ok(false) };
    let in_transfer = task.in_transfer.unwrap_or(0).min(state.counts().moving);
    let may_be_full = task.spec.target.is_some() && state.parked > 0;
    Ok(in_transfer > 0
        && (!task.is_selecting()
            || in_transfer >= IN_TRANSFER_MAX
            || may_be_full && full_target(view, space, queue, task)?.is_some()))
}

/// Whether messages that failed with `error` return to `queue` because its redrive is canceled.
/// Only a rejection by the target's state machine proves that they have not arrived.
pub(crate) fn is_cancelled(
    shard: &Shard,
    queue: PartitionId,
    transfer: &Transfer,
    error: Option<&Error>,
) -> Result<bool, Error> {
    if !error.is_some_and(|it| it.kind == Kind::Throttled && it.code.is_state_machine_code()) {
        return Ok(false);
    }
    let (view, space) = shard.view();
    let newest = rows::redrives(view.as_ref(), space, queue)?.pop();
    let Some((number, task)) = newest.filter(|(_, it)| it.has_transfers()) else {
        return Ok(false);
    };
    let is_own = matches!(transfer, Transfer::Redriven { redrive, .. } if *redrive == number);
    Ok(task.status == RedriveStatus::Cancelling
        || is_own && task.status == RedriveStatus::Cancelled)
}
