//! The trait through which partition commands call the queue state machine. A direct call is
//! impossible, because the queue crate depends on this one.

use kontiki_storage::engine::KeyRange;
use kontiki_storage::id::{Offset, PartitionId};
use kontiki_storage::{Error, View, WriteBatch};

use crate::apply::Context;
use crate::effect::Effect;
use crate::level::FeatureLevel;
use crate::partition::Partitions;
use crate::partition::read::Batch;
use crate::queue_settings::QueueSettings;

/// Keeps the delivery state of queues consistent with their partitions. All errors are storage
/// errors.
pub trait QueueHooks {
    /// Adds the state of a new queue.
    fn create(&mut self, queue: PartitionId, level: FeatureLevel, batch: &mut WriteBatch);

    /// Sets a timer that applies a queue's changed settings at `time_ms`. `unordered` is set if a
    /// FIFO queue's delay was shortened, so that new messages can become available before older
    /// ones. It holds the offset below which messages have the old delay, and the time at which
    /// that delay is over.
    /// `change` has the old and the new settings, and `end` is the end of the log.
    fn settings_changed(
        &mut self,
        queue: PartitionId,
        time_ms: i64,
        unordered: Option<(Offset, i64)>,
        change: [&QueueSettings; 2],
        end: Offset,
        batch: &mut WriteBatch,
    );

    /// A queue may exceed its limits while consumers are waiting for messages. Applies its overflow
    /// policy to that excess before the queue is deleted.
    fn overflow_deferred(
        &mut self,
        partitions: &mut Partitions,
        context: Context<'_>,
        queue: PartitionId,
    ) -> Result<(), Error>;

    /// Whether a queue that was deleted at `since_ms` still has messages to move to other queues,
    /// such as dead letters. False for a topic's partition.
    fn must_drain(&self, queue: PartitionId, since_ms: i64, has_dead_letter: bool) -> bool;

    /// Called when a deleted queue still has messages to move to other queues. Cancels any of its
    /// timers set for after `time_ms`.
    fn close(&mut self, queue: PartitionId, time_ms: i64, batch: &mut WriteBatch);

    /// Deletes a queue's delivery state, but not its record batches. `end` is its log end offset.
    /// Returns whether the partition was a queue.
    fn delete(
        &mut self,
        view: &dyn View,
        batch: &mut WriteBatch,
        id: PartitionId,
        end: Offset,
    ) -> Result<bool, Error>;

    /// Forgets a queue that a move has frozen. Its rows stay.
    fn unload(&mut self, queue: PartitionId, effects: &mut Vec<Effect>);

    /// Loads a partition that a move has opened, if it is a queue.
    fn load_moved(&mut self, context: Context<'_>, queue: PartitionId) -> Result<(), Error>;

    /// Checks that a row can be decoded, if it belongs to a queue.
    fn check_row(&self, row_key: &[u8], value: &[u8]) -> Result<(), Error>;

    /// Returns a batch's settled messages as ascending ranges of offset deltas.
    fn settled(
        &self,
        view: &dyn View,
        queue: PartitionId,
        batch: &Batch,
    ) -> Result<Vec<(u32, u32)>, Error>;

    /// Deletes the rows in a range. Uses a range tombstone only if there are many.
    fn clear(
        &mut self,
        view: &dyn View,
        batch: &mut WriteBatch,
        range: KeyRange,
    ) -> Result<(), Error>;

    /// Converts the stored state of all queues to the shard's new feature level. `before` is the
    /// previous level.
    fn migrate(
        &mut self,
        partitions: &mut Partitions,
        context: Context<'_>,
        before: FeatureLevel,
    ) -> Result<(), Error>;

    /// Spares the messages that a raise would otherwise remove. Call it after
    /// [`migrate`](Self::migrate), which estimates their sizes.
    fn spare_stored(&mut self, partitions: &mut Partitions, context: Context<'_>);
}
