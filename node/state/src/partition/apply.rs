//! Applies partition commands, one file per command or pair of commands. Each command is validated
//! before it writes, so a rejected command changes nothing.

pub mod append;
mod cleanup;
pub(crate) mod compact;
mod create;
mod delete;
mod erase;
mod expire;
mod feature_level;
mod mirror;
mod moves;
mod position;
mod settings;
mod skip;
mod trim;

use kontiki_storage::{Error, WriteBatch};

use self::moves::Move;
use super::{AppendSource, Command, Partitions, QueueHooks, Reply};
use crate::apply::{ApplyError, Context, outcome};
use crate::partition::Append;
use crate::partition::{events, lookups};
use crate::rejection::Rejection;

impl Partitions {
    /// Applies one committed command: updates the state, adds the changed rows to `batch`, and adds
    /// notifications for the broker to `effects`. `view` and `batch` together must reflect all
    /// earlier commands. The row of an appended partition is added only by a later flush.
    ///
    /// # Errors
    /// Fails on a storage error, after which this state machine must not be used again. A
    /// [`Rejection`] is a committed result, like a reply.
    pub fn apply(
        &mut self,
        queues: &mut dyn QueueHooks,
        context: Context<'_>,
        command: &Command,
    ) -> Result<Result<Reply, Rejection>, Error> {
        outcome(self.dispatch(queues, context, command))
    }

    /// Prepares for a command that writes to `batch`. Must be called before every command of the
    /// shard, including queue and group commands.
    pub fn begin(&mut self, batch: &WriteBatch) {
        self.producers.begin(batch);
    }

    fn append(
        &mut self,
        queues: &mut dyn QueueHooks,
        mut context: Context<'_>,
        append: &Append,
        command: &Command,
    ) -> Result<Reply, ApplyError> {
        let (wall_ms, resumes, number) = if let Command::AppendAt { wall_ms, .. } = *command {
            (Some(wall_ms), false, 0)
        } else if let Command::AppendResuming { wall_ms, .. } = *command {
            (wall_ms, true, 0)
        } else if let Command::AppendMoved { wall_ms, resumes, moves, .. } = *command {
            (wall_ms, resumes, moves)
        } else {
            (None, false, 0)
        };
        let plain = wall_ms.map_or(AppendSource::Producer, AppendSource::ProducerAt);
        let source = if resumes { AppendSource::Resuming(wall_ms) } else { plain };
        let partition = append.partition;
        Move { machine: self, queues, context: context.reborrow(), partition, number }
            .admit_append()?;
        append::apply(self, context, append, source)
    }

    fn dispatch(
        &mut self,
        queues: &mut dyn QueueHooks,
        mut context: Context<'_>,
        command: &Command,
    ) -> Result<Reply, ApplyError> {
        match command {
            Command::Append(append)
            | Command::AppendAt { append, .. }
            | Command::AppendResuming { append, .. }
            | Command::AppendMoved { append, .. } => self.append(queues, context, append, command),
            &Command::Move { partition, number, ref step } => {
                Move { machine: self, queues, context: context.reborrow(), partition, number }
                    .apply(step)
            }
            Command::CreatePartition {
                partition,
                topic,
                settings,
                settings_version,
                queue,
                level,
            } => {
                let (topic, version) = (*topic, *settings_version);
                let spec = create::PartitionSpec { topic, settings, version, queue };
                create::apply(self, queues, context, *partition, spec, *level)
            }
            Command::DeletePartition { partition, limit } => {
                delete::apply(self, queues, context, *partition, *limit)
            }
            Command::DrainPartition { partition, limit } => {
                delete::drain(self, queues, context, *partition, *limit)
            }
            Command::UpdateSettings { partition, settings, settings_version, queue } => {
                let (version, queue) = (*settings_version, queue.as_ref());
                settings::apply(self, queues, context, *partition, settings, version, queue)
            }
            Command::Retain { partition, limit } => trim::retain(self, context, *partition, *limit),
            Command::DeleteRecords { partition, before, limit } => {
                trim::delete_records(self, context, *partition, *before, *limit)
            }
            Command::Expire { limit } => Ok(expire::apply(self, context, *limit)?),
            Command::CommitPositions(positions) => position::commit(self, context, positions),
            Command::DeletePositions(positions) => position::delete(self, context, positions),
            Command::RemoveMarkers { below, limit } => {
                Ok(cleanup::remove_markers(self, context, *below, *limit)?)
            }
            Command::RemoveOrigins(rows) => Ok(cleanup::remove_origins(self, context, rows)),
            Command::RaiseLevel { level } => feature_level::apply(self, queues, context, *level),
            Command::RaiseSparing { level } => feature_level::spare(self, queues, context, *level),
            Command::IndexLookups(command) => Ok(lookups::apply(self, context, command)?),
            Command::Rewrite { partition, changes } => {
                compact::rewrite(self, context, *partition, changes)
            }
            &Command::FinishSweep { partition, end, clean_bytes, first_tombstone, removed } => {
                let tombstones = (first_tombstone, removed);
                compact::finish_sweep(self, context, partition, end, clean_bytes, tombstones)
            }
            &Command::SkipBatch { partition, base_offset, record_count } => {
                Ok(skip::apply(self, queues, context, partition, base_offset, record_count)?)
            }
            Command::EraseRecords(command) => Ok(erase::apply(self, queues, context, command)?),
            Command::AppendMirrored(command) => mirror::apply(self, context, command),
            Command::CleanEvents(command) => events::clean(self, context, command),
            Command::AppendEvents(command) => {
                let valid = events::check(self, &mut context, command)?;
                Ok(Reply::Appended(events::perform(self, context, command, valid)))
            }
        }
    }
}

fn check_limit(limit: u32) -> Result<(), Rejection> {
    if limit == 0 { Err(Rejection::invalid("limit", limit, "at least 1")) } else { Ok(()) }
}
