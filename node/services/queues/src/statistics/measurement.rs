//! Reads the figures of a queue from its rows, for descriptions, listings, activity reports and
//! metrics. Nothing is cached, so a description includes every acknowledged send.

use kontiki_raft::Shard;
use kontiki_shards::wire::{QueueConsumers, QueueCounts};
use kontiki_state::partition::PartitionState;
use kontiki_state::queue::{QueueState, Totals, read as rows};
use kontiki_storage::id::PartitionId;
use kontiki_storage::key::Space;
use kontiki_storage::{Error, View};

use crate::consumers::{ConsumerStats, leader};
use crate::counts::{measure, to_peer};
use crate::state::Queues;

/// The figures of a queue at one point in time.
#[derive(Debug)]
pub struct Measurement {
    /// The figures that a leader sends to other nodes, without `samples`.
    pub counts: QueueCounts,
    /// The row from which they were computed.
    pub state: QueueState,
}

impl Queues {
    /// Measures a queue that this node leads; `partition` is its partition state.
    pub fn measure(
        &self,
        replica: &Shard,
        queue: PartitionId,
        partition: &PartitionState,
    ) -> Result<Option<Measurement>, Error> {
        let (view, space) = replica.view();
        let found = Measurement::read(view.as_ref(), space, queue, partition)?;
        Ok(found.map(|found| found.with_consumers(self, replica, queue)))
    }
}

impl Measurement {
    /// Reads all figures except those of the consumers.
    pub(crate) fn read(
        view: &dyn View,
        space: Space,
        queue: PartitionId,
        partition: &PartitionState,
    ) -> Result<Option<Self>, Error> {
        let Some(state) = rows::queue(view, space, queue)? else { return Ok(None) };
        // `partition` may be older than `state`.
        let oldest = if partition.batches == 0 && state.unsettled == 0 {
            Vec::new()
        } else {
            rows::batches(view, space, queue, state.live_from(partition), 1)?
        };
        let Totals { enqueued, acquired, acknowledged, leases_ended, dropped, .. } = state.totals;
        let Totals { moved, purged, duplicates, failed, processing_ms, timed, .. } = state.totals;
        let counts = QueueCounts {
            bytes: partition.bytes,
            oldest_ms: oldest.first().map_or(0, |batch| batch.row.append_time),
            end_offset: partition.log_end_offset.0,
            totals: [
                enqueued,
                acquired,
                acknowledged,
                leases_ended,
                dropped,
                moved,
                purged,
                duplicates,
            ],
            processing: [failed, processing_ms, timed],
            message_bytes: [state.bytes, state.leased_bytes],
            limit_usage: partition.kind.queue().map(|settings| state.limit_usage(settings).into()),
            ..to_peer(measure(&state))
        };
        Ok(Some(Self { counts, state }))
    }

    /// Adds the figures of the consumers, some of which are only in the leader's memory.
    pub(crate) fn with_consumers(
        mut self,
        queues: &Queues,
        replica: &Shard,
        queue: PartitionId,
    ) -> Self {
        let ConsumerStats { consumers, active, breaker } =
            leader::stats(queues, replica, queue, self.state.consumers);
        let (active, breaker) = (active.map(|id| id.to_string()), breaker.number());
        self.counts.consumers = QueueConsumers { count: consumers, active, breaker };
        self
    }
}
