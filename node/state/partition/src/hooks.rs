//! The calls from partition commands into the queue machine, which depends on this crate.

use kontiki_state_core::apply::Context;
use kontiki_storage::engine::KeyRange;
use kontiki_storage::id::{Offset, PartitionId};
use kontiki_storage::{Error, View, WriteBatch};

use crate::Partitions;
use crate::level::FeatureLevel;

/// Keeps the delivery state of queues consistent with their partitions. All errors are storage
/// errors.
pub trait QueueHooks {
    /// Adds the state of a new queue.
    fn create(&mut self, queue: PartitionId, batch: &mut WriteBatch);

    /// Schedules a tick at `time_ms` to apply a queue's changed settings. `unordered` is set if a
    /// FIFO delay was shortened: messages below that offset may be due after newer ones until that
    /// time.
    fn settings_changed(
        &mut self,
        queue: PartitionId,
        time_ms: i64,
        unordered: Option<(Offset, i64)>,
        batch: &mut WriteBatch,
    );

    /// Applies the overflow policy to excess messages that a queue being deleted had reserved for
    /// consumers.
    fn overflow_deferred(
        &mut self,
        partitions: &mut Partitions,
        context: Context<'_>,
        queue: PartitionId,
    ) -> Result<(), Error>;

    /// Whether a queue that was deleted at `since_ms` still has messages to transfer. False for a
    /// partition that is not a queue.
    fn must_drain(&self, queue: PartitionId, since_ms: i64, has_dead_letter: bool) -> bool;

    /// Closes a queue for draining: cancels any tick scheduled after `time_ms`.
    fn close(&mut self, queue: PartitionId, time_ms: i64, batch: &mut WriteBatch);

    /// Removes all state of a queue except its batches. `end` is its log end offset. Returns
    /// whether the partition was a queue.
    fn delete(
        &mut self,
        view: &dyn View,
        batch: &mut WriteBatch,
        id: PartitionId,
        end: Offset,
    ) -> Result<bool, Error>;

    /// Deletes the rows in a range. Uses a range tombstone only if there are many.
    fn clear(
        &mut self,
        view: &dyn View,
        batch: &mut WriteBatch,
        range: KeyRange,
    ) -> Result<(), Error>;

    /// Migrates all queues after the shard's feature level has risen from `before`.
    fn migrate(
        &mut self,
        partitions: &mut Partitions,
        context: Context<'_>,
        before: FeatureLevel,
    ) -> Result<(), Error>;
}
