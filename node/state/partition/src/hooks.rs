//! The calls from partition commands into the queue machine, which depends on this crate.

use kontiki_state_core::apply::Context;
use kontiki_storage::engine::KeyRange;
use kontiki_storage::id::{Offset, PartitionId};
use kontiki_storage::{Error, View, WriteBatch};

use crate::Partitions;
use crate::level::FeatureLevel;

/// Keeps the delivery state of queues in step with their partitions. All errors are of storage.
pub trait QueueHooks {
    /// Adds the state of a new queue.
    fn create(&mut self, queue: PartitionId, batch: &mut WriteBatch);

    /// Settings of a queue have changed: a tick is to look what follows from it. `late`: up to
    /// where messages may be due later than those behind them now, and until when.
    fn wake(
        &mut self,
        queue: PartitionId,
        time_ms: i64,
        late: Option<(Offset, i64)>,
        batch: &mut WriteBatch,
    );

    /// A queue is being deleted: the excess that waited for consumers overflows after all.
    fn overflow_deferred(
        &mut self,
        partitions: &mut Partitions,
        context: Context<'_>,
        queue: PartitionId,
    ) -> Result<(), Error>;

    /// Whether a queue that was deleted at `since_ms` still has messages to transfer. False for a
    /// partition that is not a queue.
    fn must_drain(&self, queue: PartitionId, since_ms: i64, has_dead_letter: bool) -> bool;

    /// A queue begins to drain: no tick is wanted for anything after `time_ms`.
    fn close(&mut self, queue: PartitionId, time_ms: i64, batch: &mut WriteBatch);

    /// Removes everything that a queue keeps besides its batches. `end` is its next offset. Returns
    /// whether the partition was a queue.
    fn delete(
        &mut self,
        view: &dyn View,
        batch: &mut WriteBatch,
        id: PartitionId,
        end: Offset,
    ) -> Result<bool, Error>;

    /// Removes the rows of a range, with a range tombstone only if they are many.
    fn clear(
        &mut self,
        view: &dyn View,
        batch: &mut WriteBatch,
        range: KeyRange,
    ) -> Result<(), Error>;

    /// Migrates all queues after the shard's feature level has risen from `before`.
    fn follow(
        &mut self,
        partitions: &mut Partitions,
        context: Context<'_>,
        before: FeatureLevel,
    ) -> Result<(), Error>;
}
