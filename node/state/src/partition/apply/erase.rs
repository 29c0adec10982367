//! Replaces a batch with one in which its deleted records are empty.

use kontiki_storage::key::{self, queue as keys};
use kontiki_storage::row::BatchRow;
use kontiki_storage::{Error, Family, View};

use super::{Context, skip};
use crate::level::FeatureLevel;
use crate::merged::MergedView;
use crate::partition::erasure::{self, Deletions};
use crate::partition::read::Batch;
use crate::partition::{EraseRecords, Partitions, QueueHooks, Reply};

pub(super) fn apply(
    machine: &mut Partitions,
    queues: &dyn QueueHooks,
    context: Context<'_>,
    command: &EraseRecords,
) -> Result<Reply, Error> {
    let Context { view, batch, payloads, .. } = context;
    let found = check(machine, queues, &MergedView::new(view, batch), command)?;
    let (Some((stored, settled)), Some(payload)) = (found, payloads.first()) else {
        return Ok(Reply::Compacted { applied: false });
    };
    let (space, id) = (machine.space, command.partition);
    if let Some(settled) = settled {
        let row = Deletions { oldest_ms: None, ..settled }.encode(machine.level());
        batch.put(Family::State, keys::settled(space, id, stored.base_offset), row);
    }
    let state = machine.row_mut(id);
    skip::replace_payload(batch, (space, id), state, stored, payload);
    state.bound_compaction();
    machine.put(id, batch);
    Ok(Reply::Compacted { applied: true })
}

/// Returns the stored batch with its new number of erased records and, in a queue, its deletions.
/// Returns `None` if the command is outdated or names a live record.
fn check(
    machine: &Partitions,
    queues: &dyn QueueHooks,
    rows: &dyn View,
    command: &EraseRecords,
) -> Result<Option<(Batch, Option<Deletions>)>, Error> {
    let (space, id, base_offset) = (machine.space, command.partition, command.base_offset);
    let is_supported = machine.level() >= FeatureLevel::ERASED_RECORDS;
    let state = machine.get(id).filter(|state| is_supported && state.is_live());
    let row = rows.get(Family::State, &key::batch(space, id, base_offset))?;
    let (Some(state), Some(row)) = (state, row) else { return Ok(None) };
    let mut stored = Batch { base_offset, row: BatchRow::decode(&row)? };
    let deleted = if state.kind.is_queue() {
        queues.settled(rows, id, &stored)?
    } else {
        Vec::from_iter(erasure::below_start(state, &stored).map(|count| (0, count)))
    };
    let count: u32 = deleted.iter().map(|(start, end)| end - start).sum();
    let settled = rows.get(Family::State, &keys::settled(space, id, base_offset))?;
    let settled = settled.map(|row| Deletions::decode(space, &row)).transpose()?;
    // A queue counts its settlements independently of the messages' rows, so both must agree.
    let is_valid = deleted == command.deleted
        && stored.row.record_count == command.record_count
        && count > stored.row.erased
        && (!state.kind.is_queue() || settled.is_some_and(|settled| settled.count == count));
    stored.row.erased = count;
    Ok(is_valid.then_some((stored, settled)))
}
