//! Writes and deletes the rows of the index. Updates read no row: the proposer has computed them.

use kontiki_storage::id::{Offset, PartitionId};
use kontiki_storage::key::index::IndexKeys;
use kontiki_storage::{Error, Family};
use minicbor::{Decode, Encode};

use super::rows::LookupRow;
use crate::apply::Context;
use crate::effect::Effect;
use crate::partition::{LookupProgress, PartitionState, Partitions, QueueHooks, Reply};
use crate::rejection::Rejection;

/// Maximum number of changes in one [`IndexLookups`].
pub const ROWS_MAX: usize = 4_096;

/// The arguments of [`Command::IndexLookups`](crate::partition::Command::IndexLookups).
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct IndexLookups {
    /// The indexed partition.
    #[cbor(n(0), with = "crate::codec::id")]
    pub partition: PartitionId,
    /// The progress from which the changes were computed. While it is the same, no row has been
    /// written, so a delayed deletion cannot remove a newer row.
    #[n(1)]
    pub expected: LookupProgress,
    /// The new [`LookupProgress::next`]; at most the last stable offset.
    #[cbor(n(2), with = "crate::codec::id")]
    pub next: Offset,
    /// The new [`LookupProgress::pruned_to`]; at most `next` and the log start.
    #[cbor(n(3), with = "crate::codec::id")]
    pub pruned_to: Offset,
    /// At most [`ROWS_MAX`] changes.
    #[n(4)]
    pub changes: Vec<RowChange>,
}

/// The new state of one key in the index.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct RowChange {
    /// The key, which the proposer has shortened if it is long.
    #[cbor(n(0), with = "minicbor::bytes")]
    pub key: Vec<u8>,
    /// A record between the expected and the new progress; `None` deletes the row.
    #[n(1)]
    pub row: Option<LookupRow>,
}

impl IndexLookups {
    /// Returns a command that changes nothing yet.
    pub fn new(partition: PartitionId, expected: LookupProgress) -> Self {
        let LookupProgress { next, pruned_to, .. } = expected;
        Self { partition, expected, next, pruned_to, changes: Vec::new() }
    }

    /// Returns the index's progress after the command.
    pub fn progress(&self) -> LookupProgress {
        LookupProgress { next: self.next, pruned_to: self.pruned_to, ..self.expected }
    }

    fn is_valid(&self, state: &PartitionState) -> bool {
        let Self { expected, next, pruned_to, .. } = *self;
        let mut rows = self.changes.iter().filter_map(|change| change.row);
        state.lookups == Some(expected)
            && (expected.next..=state.last_stable_offset()).contains(&next)
            && (expected.pruned_to..=next.min(state.log_start_offset)).contains(&pruned_to)
            && self.changes.len() <= ROWS_MAX
            && rows.all(|row| (expected.next..next).contains(&row.offset))
    }
}

pub(crate) fn apply(
    machine: &mut Partitions,
    context: Context<'_>,
    command: &IndexLookups,
) -> Result<Reply, Rejection> {
    let partition = command.partition;
    if !command.is_valid(machine.live(partition)?) {
        return Ok(Reply::Compacted { applied: false });
    }
    let keys = IndexKeys { space: machine.space, partition };
    for RowChange { key, row } in &command.changes {
        if let Some(row) = row {
            context.batch.put(Family::State, keys.lookup(key), LookupRow::encode(row));
        } else {
            context.batch.delete(Family::State, keys.lookup(key));
        }
    }
    machine.row_mut(partition).lookups = Some(command.progress());
    machine.put(partition, context.batch);
    context.effects.push(Effect::LookupsChanged { partition });
    Ok(Reply::Compacted { applied: true })
}

/// Starts or removes the index if the partition's settings have changed accordingly. The caller
/// must then persist the partition's row.
pub(crate) fn follow_settings(
    machine: &mut Partitions,
    queues: &mut dyn QueueHooks,
    context: Context<'_>,
    partition: PartitionId,
) -> Result<(), Error> {
    let keys = IndexKeys { space: machine.space, partition };
    let state = machine.row_mut(partition);
    if state.settings.lookups == state.lookups.is_some() {
        return Ok(());
    }
    if state.lookups.take().is_some() {
        queues.clear(context.view, context.batch, keys.lookups())?;
    } else {
        state.lookups = Some(LookupProgress::new(state.settings_version, state.log_start_offset));
    }
    context.effects.push(Effect::LookupsChanged { partition });
    Ok(())
}
