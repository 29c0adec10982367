//! The stored state of a queue that its dispatcher needs, from the state machine or from the rows.

use std::sync::Arc;

use kontiki_state::partition::PartitionState;
use kontiki_state::queue::{ConsumerRow, QueueSettings, QueueState};
use kontiki_state::shard::ShardMachine;
use kontiki_storage::id::PartitionId;

pub(super) struct Snapshot {
    pub(super) settings: Arc<QueueSettings>,
    pub(super) state: QueueState,
    /// Bytes of the queue's stored batches, which may include settled messages.
    pub(super) bytes: u64,
    /// The id and the priority of the single active consumer.
    pub(super) active: Option<(Arc<str>, i32)>,
}

impl Snapshot {
    /// Returns `None` unless `partition` is a queue. `consumer` finds a consumer by its key.
    pub(super) fn new(
        partition: &PartitionState,
        state: QueueState,
        consumer: impl FnOnce(u64) -> Option<ConsumerRow>,
    ) -> Option<Self> {
        let settings = Arc::clone(partition.kind.queue()?);
        let key = state.consumers.active.filter(|_| settings.single_active_consumer);
        let active = key.and_then(consumer).map(|row| (Arc::<str>::from(row.id), row.priority));
        Some(Self { settings, state, bytes: partition.bytes, active })
    }

    /// Returns `None` unless the queue is live.
    pub(super) fn of(machine: &ShardMachine, queue: PartitionId) -> Option<Self> {
        let (partition, queues) = (machine.partitions()?.live(queue).ok()?, machine.queues()?);
        let consumer = |key: u64| queues.consumers(queue)?.get(&key).cloned();
        Self::new(partition, queues.get(queue)?.clone(), consumer)
    }
}
