//! Restores a data shard from the rows of a backup.
//!
//! Rows are written to their final keys but are not visible until the restore finishes; until then
//! the shard rejects all other commands. Raft terms of the old cluster are removed from the rows,
//! because terms restart in this cluster.

use bytes::Bytes;
use kontiki_storage::id::{Offset, PartitionId};
use kontiki_storage::key::{self, Space};
use kontiki_storage::payload::PayloadRef;
use kontiki_storage::row::BatchRow;
use kontiki_storage::{Error, Family, View, WriteBatch};

use super::{Outcome, Reply, ShardMachine, era, replace};
use crate::apply::Context;
use crate::effect::Effect;
use crate::group::{self, CommittedOffset};
use crate::level::FeatureLevel;
use crate::merged::MergedView;
use crate::partition::{Command, EpochStart, PartitionState, Partitions};
use crate::queue::Queues;
use crate::rejection::Rejection;
use crate::restore::{Progress, RestoreCommand, RestoreStatus, RestoredRow, Step, invalid_row};
use crate::{catalog, transaction};

/// The state of a data shard that is being restored from a backup.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ShardRestore {
    pub(super) space: Space,
    progress: Progress,
}

impl ShardRestore {
    /// Loads the restore state from the shard's rows; `None` if no restore is in progress.
    pub(super) fn load(view: &dyn View, space: Space) -> Result<Option<Self>, Error> {
        let progress = progress(view, space)?;
        let in_progress = progress.filter(|progress| !progress.done.finished);
        Ok(in_progress.map(|progress| Self { space, progress }))
    }
}

/// Returns whether a restore of the shard is in progress.
pub fn is_restoring(view: &dyn View, space: Space) -> Result<bool, Error> {
    Ok(ShardRestore::load(view, space)?.is_some())
}

/// Returns the progress of the shard's restore, also once it has finished.
pub fn progress(view: &dyn View, space: Space) -> Result<Option<Progress>, Error> {
    let row = view.get(Family::State, &key::restore(space))?;
    row.map(|row| Progress::decode(space.shard, &row)).transpose()
}

pub(super) fn apply(
    machine: &mut ShardMachine,
    context: Context<'_>,
    catalog_effects: &mut Vec<catalog::Effect>,
    command: &RestoreCommand,
) -> Result<Result<RestoreStatus, Rejection>, Error> {
    let Context { view, stamp, payloads, batch, effects } = context;
    let (space, current) = match machine {
        ShardMachine::Catalog(catalog) => {
            return Ok(catalog.restore(command, batch, catalog_effects));
        }
        ShardMachine::Partitions(partitions, ..) => {
            let space = partitions.space();
            (space, progress(&MergedView::new(view, batch), space)?)
        }
        ShardMachine::Restoring(shard, _) => (shard.space, Some(shard.progress.clone())),
    };
    let (step, mut progress) = match Progress::step(current.as_ref(), command) {
        Ok(next) => next,
        Err(rejection) => return Ok(Err(rejection)),
    };
    match (step, command) {
        (Step::Begin, _) => {
            if let Err(rejection) = begin(machine.partitions(), view, batch, space)? {
                return Ok(Err(rejection));
            }
        }
        (Step::Advance, _) => {}
        (Step::StorePart, RestoreCommand::Part { rows, .. }) => {
            match convert_rows(space, rows, payloads) {
                Err(rejection) => return Ok(Err(rejection)),
                Ok(converted) => converted.into_iter().for_each(|row| row.put(batch)),
            }
        }
        (Step::StorePart, RestoreCommand::Replace { number, after, last, rows, .. }) => {
            let checked = replace::range(space, after, last, rows)
                .and_then(|range| Ok((range, convert_rows(space, rows, payloads)?)));
            match checked {
                Err(rejection) => return Ok(Err(rejection)),
                Ok((range, converted)) if replace::clear(view, batch, space, &range)? => {
                    converted.into_iter().for_each(|row| row.put(batch));
                }
                Ok(_) => progress.done.parts = *number,
            }
        }
        (Step::Finish, _) => {
            progress.era = command.new_era().map(|new| new.era);
            if let Some(new) = command.new_era() {
                era::enter(view, batch, space, new, stamp.time_ms)?;
            }
            transaction::restore::finish(view, batch, space)?;
            load_restored(machine, view, batch, space)?;
            effects.push(Effect::Restored);
            let updates = command.new_era().map_or(&[][..], |new| new.queue_updates.as_slice());
            update_old_queues(machine, Context { view, stamp, payloads, batch, effects }, updates)?;
        }
        (Step::AlreadyApplied | Step::StorePart | Step::Complete, _) => {
            return Ok(Ok(progress.done));
        }
    }
    batch.put(Family::State, key::restore(space), progress.encode());
    let done = progress.done;
    if !done.finished {
        let senders = machine.senders().map(std::mem::take).unwrap_or_default();
        *machine = ShardMachine::Restoring(ShardRestore { space, progress }, senders);
    }
    Ok(Ok(done))
}

/// Deletes the rows that must not be mixed with those of the backup.
fn begin(
    shard: Option<&Partitions>,
    view: &dyn View,
    batch: &mut WriteBatch,
    space: Space,
) -> Result<Result<(), Rejection>, Error> {
    if shard.is_some_and(has_only_leftovers) {
        while !replace::clear(view, batch, space, &key::space_rows(space))? {}
        batch.delete(Family::State, key::floor::row(space));
    } else if let Err(rejection) = shard.map_or(Ok(()), check_unused) {
        return Ok(Err(rejection));
    } else {
        // Clear the shard's feature level: the backup brings its own, or else level 1 applies.
        batch.delete(Family::State, key::level(space));
        transaction::restore::begin(view, batch, space)?;
    }
    Ok(Ok(()))
}

/// Replaces a restoring machine with one for the restored rows. It keeps its senders.
fn load_restored(
    machine: &mut ShardMachine,
    view: &dyn View,
    batch: &WriteBatch,
    space: Space,
) -> Result<(), Error> {
    let partitions = Partitions::load_with(view, batch, space)?;
    let queues = Queues::load(&MergedView::new(view, batch), space)?;
    let senders = machine.senders().map(std::mem::take).unwrap_or_default();
    *machine = ShardMachine::Partitions(
        partitions,
        queues,
        super::fence::load(&MergedView::new(view, batch), space)?,
        senders,
    );
    Ok(())
}

/// Applies [`queue_updates`](crate::restore::NewEra::queue_updates), and then the sparing raise.
/// A send between the two would drop the messages above a lowered limit.
fn update_old_queues(
    machine: &mut ShardMachine,
    mut context: Context<'_>,
    updates: &[Command],
) -> Result<(), Error> {
    if let ShardMachine::Partitions(partitions, queues, ..) = machine
        && partitions.level().needs_sparing()
        && !updates.is_empty()
    {
        let raise = Command::RaiseLevel { level: FeatureLevel::SPARING_RAISES };
        for command in updates.iter().chain([&raise]) {
            super::machine::begin(partitions, queues, context.batch);
            // A rejection changes nothing. The backup may lack the partition of a new queue.
            let _ = partitions.apply(queues, context.reborrow(), command)?;
        }
    }
    Ok(())
}

/// Applies [`RestoreCommand::DiscardUnused`]. The reply is `finished` if the partition is deleted.
pub(super) fn discard_unused(
    machine: &mut ShardMachine,
    context: Context<'_>,
    partition: PartitionId,
) -> Result<Outcome, Error> {
    let is_unused = |it: &PartitionState| {
        it.log_end_offset.0 == 0
            && it.event_token.is_none()
            && it.move_stage().is_none()
            && !it.is_moving()
    };
    let mut status = RestoreStatus::default();
    if let ShardMachine::Partitions(partitions, queues, ..) = machine
        && progress(&MergedView::new(context.view, context.batch), partitions.space())?.is_none()
        && partitions.get(partition).map_or(partition < partitions.floor(), is_unused)
    {
        super::machine::begin(partitions, queues, context.batch);
        let delete = Command::DeletePartition { partition, limit: 1_000 };
        status.finished = partitions.apply(queues, context, &delete)?.is_ok();
    }
    Ok(Ok(Reply::Restored(status)))
}

/// Whether a restore may delete all rows of the shard. Without topics, they are only tombstones,
/// groups and transactional ids, which would be confused with those of the backup.
fn has_only_leftovers(shard: &Partitions) -> bool {
    shard.level() >= FeatureLevel::RESTORE_AFTER_USE && !shard.iter().any(|(_, it)| it.is_live())
}

fn check_unused(shard: &Partitions) -> Result<(), Rejection> {
    if shard.iter().next().is_some() || shard.floor().0 > 0 {
        let id = shard.space().shard;
        let text = format!("shard {id} is not empty: restore into a new cluster");
        return Err(Rejection::NotRestorable(text));
    }
    Ok(())
}

/// A row of a backup, converted for storage in this shard.
struct ConvertedRow {
    key: Bytes,
    value: Bytes,
    payload: Option<PayloadRef>,
}

impl ConvertedRow {
    fn put(self, batch: &mut WriteBatch) {
        if let Some(PayloadRef::Stored(location)) = self.payload {
            batch.acquire(location, self.key.clone());
        }
        batch.put(Family::State, self.key, self.value);
    }
}

/// Converts the rows of one backup part. Fails if any of them is invalid.
fn convert_rows(
    space: Space,
    rows: &[RestoredRow],
    payloads: &[PayloadRef],
) -> Result<Vec<ConvertedRow>, Rejection> {
    let mut payloads = payloads.iter();
    let mut converted = Vec::with_capacity(rows.len());
    for row in rows {
        if !key::is_backed_up(&row.key) {
            return Err(invalid_row("of a type that backups do not contain"));
        }
        let payload = match row.payload {
            true => Some(payloads.next().ok_or_else(|| invalid_row("missing its payload"))?),
            false => None,
        };
        converted.push(convert_row(space, row, payload)?);
    }
    Ok(converted)
}

fn convert_row(
    space: Space,
    row: &RestoredRow,
    payload: Option<&PayloadRef>,
) -> Result<ConvertedRow, Rejection> {
    let full_key = key::with_space(space, &row.key);
    let value = Bytes::copy_from_slice(&row.value);
    if key::owns_payload(&full_key) {
        let mut batch =
            BatchRow::decode(&value).map_err(|_| invalid_row("a corrupt record batch"))?;
        match (&batch.payload, payload) {
            (_, Some(payload)) => batch.payload = payload.clone(),
            (PayloadRef::Inline(_), None) => {}
            (PayloadRef::Stored(_), None) => return Err(invalid_row("missing its payload")),
        }
        batch.leader_epoch = 0;
        let (value, payload) = (batch.encode(), Some(batch.payload));
        return Ok(ConvertedRow { key: full_key, value, payload });
    }
    let value = if key::partitions(space).contains(&full_key) {
        let state = PartitionState::decode(space.shard, &value);
        let mut state = state.map_err(|_| invalid_row("a corrupt partition"))?;
        if !state.epochs.is_empty() {
            state.epochs = vec![EpochStart { term: 0, start: Offset(0) }];
        }
        state.encode()
    } else if key::group::row_of(&full_key) == Some(key::group::Row::Committed) {
        // Drop the offset's leader epoch: epochs restart in the restored cluster, and Kafka clients
        // would compare the old one with the new ones.
        let committed = CommittedOffset::decode(space.shard, &value);
        CommittedOffset {
            leader_epoch: None,
            ..committed.map_err(|_| invalid_row("a corrupt offset"))?
        }
        .encode()
    } else if key::group::row_of(&full_key) == Some(key::group::Row::Pending) {
        group::restore_pending(space, &value).map_err(|_| invalid_row("a corrupt offset"))?
    } else {
        let checks = [
            Partitions::check_row,
            group::check_row,
            Queues::check_row,
            transaction::restore::check_row,
        ];
        for check in checks {
            check(space, &full_key, &value).map_err(|_| invalid_row("corrupt"))?;
        }
        value
    };
    Ok(ConvertedRow { key: full_key, value, payload: None })
}
