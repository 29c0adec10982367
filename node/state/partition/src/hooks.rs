//! The trait through which partition commands call the queue state machine. A direct call is
//! impossible, because the queue crate depends on this one.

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

    /// Sets a timer for `time_ms` to apply a queue's changed settings. If a FIFO queue's delay was
    /// shortened, `unordered` is an offset and a time: until that time, messages below the offset
    /// may become due after newer ones.
    fn settings_changed(
        &mut self,
        queue: PartitionId,
        time_ms: i64,
        unordered: Option<(Offset, i64)>,
        batch: &mut WriteBatch,
    );

    /// Before a queue is deleted, applies its overflow policy to messages that exceed its limits
    /// but were kept for waiting consumers.
    fn overflow_deferred(
        &mut self,
        partitions: &mut Partitions,
        context: Context<'_>,
        queue: PartitionId,
    ) -> Result<(), Error>;

    /// Whether a queue deleted at `since_ms` must still move messages to other queues, such as dead
    /// letters. False for a partition that is not a queue.
    fn must_drain(&self, queue: PartitionId, since_ms: i64, has_dead_letter: bool) -> bool;

    /// Prepares a deleted queue to move its remaining messages to other queues: cancels any timer
    /// set for after `time_ms`.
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
