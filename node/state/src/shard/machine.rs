//! The state machine of a shard: either the catalog or a data shard.

use bytes::Bytes;
use kontiki_storage::id::ShardId;
use kontiki_storage::key::Space;
use kontiki_storage::payload::PayloadRef;
use kontiki_storage::{Error, View, WriteBatch};

use super::restore::{self, ShardRestore};
use super::{Command, Outcome, Reply, Senders, encode_outcome, era, fence};
use crate::apply::Context;
use crate::catalog::{self, Catalog, FeatureLevel};
use crate::effect::Effect;
use crate::partition::{self, Partitions};
use crate::queue::{self, Queues};
use crate::rejection::Rejection;
use crate::restore::RestoreCommand;
use crate::stamp::Stamp;
use crate::switch::Fence;
use crate::{group, transaction};

/// Notifications from a shard's state machine to the local node, for example to wake a long poll.
/// The catalog uses one list, and data shards use the other.
#[derive(Debug, Default)]
pub struct Effects {
    /// Notifications from the catalog's state machine to the local node.
    pub catalog: Vec<catalog::Effect>,
    /// Notifications from a data shard's state machine to the local node.
    pub data: Vec<Effect>,
}

/// The state machine that the Raft layer drives.
///
/// Its in-memory state includes changes that are not yet stored. Other threads must therefore read
/// stored rows, with [`crate::partition::read`].
#[derive(Debug, Clone)]
#[allow(clippy::large_enum_variant, reason = "a node has only one for each replica")]
pub enum ShardMachine {
    /// The catalog, on shard 0.
    Catalog(Catalog),
    /// The partitions and queues of a data shard.
    Partitions(Partitions, Queues, Option<Fence>, Senders),
    /// A data shard that is being restored from a backup.
    Restoring(ShardRestore, Senders),
}

impl ShardMachine {
    /// Loads a shard's state from its rows; the shard ID determines the kind of machine. Call this
    /// at startup and whenever a snapshot has replaced the rows.
    pub fn load(view: &dyn View, space: Space) -> Result<Self, Error> {
        Ok(if space.shard == ShardId::CATALOG {
            Self::Catalog(Catalog::load(view, space)?)
        } else if let Some(restoring) = ShardRestore::load(view, space)? {
            Self::Restoring(restoring, Senders::load(view, space)?)
        } else {
            let (partitions, queues) = (Partitions::load(view, space)?, Queues::load(view, space)?);
            let (fence, senders) = (fence::load(view, space)?, Senders::load(view, space)?);
            Self::Partitions(partitions, queues, fence, senders)
        })
    }

    /// Applies one committed command and returns its encoded [`Outcome`], or
    /// [`Skipped`](super::Skipped). Call [`flush`](Self::flush) before `batch` is written.
    ///
    /// Keep passing the same `batch` until it has been written: `view` and `batch` together must
    /// hold the rows of all earlier commands, or replicas diverge. The payload of a rejected or
    /// duplicate record batch is not kept.
    ///
    /// # Errors
    /// Returns storage errors. The replica must then stop or reload its state.
    pub fn apply(
        &mut self,
        view: &dyn View,
        stamp: Stamp,
        command: &[u8],
        payloads: &[PayloadRef],
        batch: &mut WriteBatch,
        effects: &mut Effects,
    ) -> Result<Bytes, Error> {
        let command = match self.senders().map(|it| it.admit(command, stamp.index.0)) {
            None => command,
            Some(Ok(command)) => command,
            Some(Err(skipped)) => return Ok(skipped.encode()),
        };
        if matches!(self, Self::Restoring(..)) {
            // A restore scans all rows, which must not depend on where a replica's batches end.
            self.flush(batch);
        }
        let admitted = self.admit(command);
        if let Self::Partitions(partitions, queues, ..) = self
            && admitted.as_ref().is_ok_and(needs_current_rows)
        {
            partitions.flush(batch);
            queues.flush(batch);
            queues.clear_cache();
        }
        let context = Context { view, stamp, payloads, batch, effects: &mut effects.data };
        let outcome = self.execute(context, &mut effects.catalog, admitted)?;
        #[cfg(feature = "faults")]
        crate::fault::check(command, payloads);
        Ok(encode_outcome(&outcome))
    }

    /// Adds the rows that are written once for each batch, instead of for each command.
    pub fn flush(&mut self, batch: &mut WriteBatch) {
        match self {
            Self::Catalog(_) => {}
            Self::Partitions(partitions, queues, _, senders) => {
                partitions.flush(batch);
                queues.flush(batch);
                senders.flush(partitions.space(), batch);
            }
            Self::Restoring(restoring, senders) => senders.flush(restoring.space, batch),
        }
    }

    pub(super) fn senders(&mut self) -> Option<&mut Senders> {
        match self {
            Self::Catalog(_) => None,
            Self::Partitions(.., senders) | Self::Restoring(_, senders) => Some(senders),
        }
    }

    fn execute(
        &mut self,
        context: Context<'_>,
        catalog_effects: &mut Vec<catalog::Effect>,
        command: Result<Command, Rejection>,
    ) -> Result<Outcome, Error> {
        Ok(match (command, &mut *self) {
            (Err(rejection), _) => Err(rejection),
            (Ok(Command::Restore(RestoreCommand::QueueEnds { .. })), Self::Restoring(shard, _)) => {
                Ok(queue_ends(&context, shard.space)?)
            }
            (
                Ok(Command::Restore(RestoreCommand::QueueEnds { .. })),
                Self::Partitions(partitions, ..),
            ) => Ok(queue_ends(&context, partitions.space())?),
            (Ok(Command::Restore(RestoreCommand::DiscardUnused { partition, .. })), _) => {
                restore::discard_unused(self, context, partition)?
            }
            (Ok(Command::Switch(step)), _) => {
                fence::apply(self, step, context.batch, catalog_effects)
            }
            (Ok(Command::Restore(request)), _) => {
                restore::apply(self, context, catalog_effects, &request)?.map(Reply::Restored)
            }
            (Ok(Command::Catalog(command)), Self::Catalog(catalog)) => catalog
                .apply(context.stamp, &command, context.batch, catalog_effects)
                .map(Reply::Catalog),
            (Ok(Command::Partition(command)), Self::Partitions(partitions, queues, ..)) => {
                begin(partitions, queues, context.batch);
                partitions.apply(queues, context, &command)?.map(Reply::Partition)
            }
            (Ok(Command::Queue(command)), Self::Partitions(partitions, queues, ..)) => {
                begin(partitions, queues, context.batch);
                queues.apply(partitions, context, &command)?.map(Reply::Queue)
            }
            (Ok(Command::Group(command)), Self::Partitions(partitions, queues, ..)) => {
                begin(partitions, queues, context.batch);
                let (space, level) = (partitions.space(), partitions.level());
                group::apply(space, level, context, &command)?.map(Reply::Group)
            }
            (Ok(Command::Transaction(command)), Self::Partitions(partitions, queues, ..)) => {
                begin(partitions, queues, context.batch);
                transaction::apply(partitions, queues, context, &command)?.map(Reply::Transaction)
            }
            (
                Ok(
                    Command::Partition(_)
                    | Command::Queue(_)
                    | Command::Group(_)
                    | Command::Transaction(_),
                ),
                Self::Restoring(restoring, _),
            ) => Err(Rejection::Restoring(restoring.space.shard)),
            (
                Ok(
                    Command::Partition(_)
                    | Command::Queue(_)
                    | Command::Group(_)
                    | Command::Transaction(_),
                ),
                Self::Catalog(catalog),
            ) => Err(Rejection::WrongShard { shard: catalog.space().shard }),
            (Ok(Command::Catalog(_)), Self::Partitions(partitions, ..)) => {
                Err(Rejection::WrongShard { shard: partitions.space().shard })
            }
            (Ok(Command::Catalog(_)), Self::Restoring(restoring, _)) => {
                Err(Rejection::WrongShard { shard: restoring.space.shard })
            }
        })
    }

    fn admit(&self, command: &[u8]) -> Result<Command, Rejection> {
        let command = Command::decode(command)?;
        fence::check(self, &command)?;
        if let Some(partitions) = self.partitions() {
            super::moves::check(partitions, &command)?;
        }
        Ok(command)
    }

    /// Returns the feature level that this shard has adopted; `None` before the cluster is
    /// bootstrapped, or while the shard is being restored.
    pub fn feature_level(&self) -> Option<FeatureLevel> {
        match self {
            Self::Catalog(catalog) => catalog.cluster().map(|cluster| cluster.feature_level),
            Self::Partitions(partitions, ..) => Some(partitions.level()),
            Self::Restoring(..) => None,
        }
    }

    /// Returns the catalog, if this is the catalog shard.
    pub fn catalog(&self) -> Option<&Catalog> {
        match self {
            Self::Catalog(catalog) => Some(catalog),
            Self::Partitions(..) | Self::Restoring(..) => None,
        }
    }

    /// Returns the partitions, if this is a data shard that is not being restored.
    pub fn partitions(&self) -> Option<&Partitions> {
        match self {
            Self::Catalog(_) | Self::Restoring(..) => None,
            Self::Partitions(partitions, ..) => Some(partitions),
        }
    }

    /// Returns the queues among the [partitions](Self::partitions).
    pub fn queues(&self) -> Option<&Queues> {
        match self {
            Self::Catalog(_) | Self::Restoring(..) => None,
            Self::Partitions(_, queues, ..) => Some(queues),
        }
    }
}

/// Must be called before each command of a data shard, to tell the partition and queue state
/// machines about the pending write batch.
pub(super) fn begin(partitions: &mut Partitions, queues: &mut Queues, batch: &WriteBatch) {
    partitions.begin(batch);
    queues.begin(batch);
}

/// Whether a command may read the rows of partitions and queues instead of their in-memory state,
/// drop that state, or change rows that the queues cache. The frequent commands do none of this.
fn needs_current_rows(command: &Command) -> bool {
    use partition::Command as P;
    !matches!(
        command,
        Command::Queue(_)
            | Command::Group(_)
            | Command::Transaction(_)
            | Command::Partition(
                P::Append(_)
                    | P::AppendAt { .. }
                    | P::AppendResuming { .. }
                    | P::AppendMoved { .. }
                    | P::AppendEvents(_)
                    | P::CommitPositions(_)
            )
    )
}

fn queue_ends(context: &Context<'_>, space: Space) -> Result<Reply, Error> {
    Ok(Reply::Queue(queue::Reply::Ends(era::queue_ends(context.view, context.batch, space)?)))
}
