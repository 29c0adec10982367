//! Reads the batch rows of a partition together with the outcomes of its transactions.
//!
//! Partitions that never had a Kafka transaction need no snapshot and no further rows.

use std::sync::Arc;

use kontiki_raft::Shard;
use kontiki_shards::leader_read::StorageResult;
use kontiki_shards::wire::Isolation;
use kontiki_state::partition::PartitionState;
use kontiki_state::partition::read::{self, AbortedRange, Batch};
use kontiki_storage::View;
use kontiki_storage::id::{Offset, PartitionId, ProducerId};
use kontiki_storage::key::Space;

/// Returns the offset at which a reader with this isolation stops.
pub(crate) fn readable_end(state: &PartitionState, isolation: Isolation) -> Offset {
    match isolation {
        Isolation::Uncommitted => state.log_end_offset,
        Isolation::Committed | Isolation::Filtered => state.last_stable_offset(),
    }
}

/// Returns the last stable offset, if an open transaction keeps it below the high watermark.
pub(crate) fn unstable_from(state: &PartitionState) -> Option<u64> {
    let stable = state.last_stable_offset();
    (stable < state.log_end_offset).then_some(stable.0)
}

/// The rows of one read. They come from a snapshot once a partition has transactions: otherwise
/// compaction could remove an aborted range after its batches were read, and they would look
/// committed.
pub(crate) struct IsolatedView<'a> {
    replica: &'a Shard,
    live: &'a dyn View,
    snapshot: Option<Arc<dyn View>>,
    pub(crate) space: Space,
    pub(crate) isolation: Isolation,
}

/// The batches that a reader gets from a range of a partition.
#[derive(Debug, Default)]
pub(crate) struct VisibleBatches {
    pub(crate) batches: Vec<Batch>,
    /// The end of the range, which includes the batches that are hidden from the reader.
    pub(crate) next: Offset,
    /// With [`Isolation::Committed`], the aborted transactions that have records in `batches`,
    /// sorted by first offset.
    pub(crate) aborted: Vec<AbortedRange>,
}

impl VisibleBatches {
    /// Returns an empty range at `offset`.
    pub(crate) fn empty(offset: Offset) -> Self {
        Self { next: offset, ..Self::default() }
    }
}

impl<'a> IsolatedView<'a> {
    pub(crate) fn new(
        replica: &'a Shard,
        live: &'a dyn View,
        space: Space,
        isolation: Isolation,
    ) -> Self {
        Self { replica, live, snapshot: None, space, isolation }
    }

    /// Returns the view for the batches of all partitions whose state was read so far.
    pub(crate) fn view(&self) -> &dyn View {
        match &self.snapshot {
            Some(snapshot) => snapshot.as_ref(),
            None => self.live,
        }
    }

    fn is_isolated(&self, state: &PartitionState) -> bool {
        self.isolation != Isolation::Uncommitted && state.has_transactions()
    }

    /// Reads the state of a partition, and switches to a snapshot if it needs one.
    pub(crate) fn partition(&mut self, id: PartitionId) -> StorageResult<Option<PartitionState>> {
        let state = read::partition(self.view(), self.space, id)?;
        if self.snapshot.is_some() || !state.as_ref().is_some_and(|it| self.is_isolated(it)) {
            return Ok(state);
        }
        self.snapshot = Some(self.replica.snapshot_view());
        read::partition(self.view(), self.space, id)
    }

    /// Returns the aborted transactions that overlap `from..to`, sorted by first offset.
    pub(crate) fn aborted(
        &self,
        id: PartitionId,
        state: &PartitionState,
        from: Offset,
        to: Offset,
    ) -> StorageResult<Vec<AbortedRange>> {
        if !self.is_isolated(state) || from >= to {
            return Ok(Vec::new());
        }
        read::aborted(self.view(), self.space, id, from, to)
    }

    /// Applies the isolation level to the consecutive batches that were read from offset `from`,
    /// which must be below the [`readable_end`].
    pub(crate) fn visible(
        &self,
        id: PartitionId,
        state: &PartitionState,
        from: Offset,
        mut batches: Vec<Batch>,
    ) -> StorageResult<VisibleBatches> {
        let end = readable_end(state, self.isolation);
        let next = batches.last().map_or(from, Batch::next_offset).min(end);
        if !self.is_isolated(state) {
            return Ok(VisibleBatches { batches, next, aborted: Vec::new() });
        }
        batches.retain(|batch| batch.base_offset < end);
        let outcomes = Outcomes::new(self.aborted(id, state, from, next)?);
        if self.isolation == Isolation::Committed {
            let aborted = outcomes.aborted_among(&batches);
            return Ok(VisibleBatches { batches, next, aborted });
        }
        batches.retain(|batch| outcomes.kind(batch) == BatchKind::Data);
        Ok(VisibleBatches { batches, next, aborted: Vec::new() })
    }
}

/// The role of a batch below the last stable offset.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum BatchKind {
    /// Records of a committed transaction, or of none.
    Data,
    /// Records of an aborted transaction.
    Aborted,
    /// The marker that ends a transaction of this producer.
    Marker(ProducerId),
}

/// Classifies batches by their rows, so that the payloads of hidden batches are never read.
#[derive(Debug)]
pub(crate) struct Outcomes {
    /// Sorted by producer, then by offset. The ranges of one producer do not overlap.
    aborted: Vec<AbortedRange>,
}

impl Outcomes {
    /// `aborted` must include all transactions that overlap the batches to classify.
    pub(crate) fn new(mut aborted: Vec<AbortedRange>) -> Self {
        aborted.sort_unstable_by_key(|range| (range.producer, range.marker_offset));
        Self { aborted }
    }

    pub(crate) fn kind(&self, batch: &Batch) -> BatchKind {
        let Some(producer) = batch.row.producer else { return BatchKind::Data };
        if batch.is_marker() {
            return BatchKind::Marker(producer.id);
        }
        if self.range_of(batch).is_some() { BatchKind::Aborted } else { BatchKind::Data }
    }

    /// Returns the aborted transactions that have records in `batches`, sorted by first offset.
    /// kafkajs takes only one list entry per record, so any other entry could make it apply a later
    /// one after that transaction's marker, and skip committed records.
    fn aborted_among(&self, batches: &[Batch]) -> Vec<AbortedRange> {
        let data = batches.iter().filter(|batch| !batch.is_marker());
        let mut ranges: Vec<_> = data.filter_map(|batch| self.range_of(batch)).collect();
        ranges.sort_unstable_by_key(|range| range.first_offset);
        ranges.dedup();
        ranges
    }

    fn range_of(&self, batch: &Batch) -> Option<AbortedRange> {
        let producer = batch.row.producer?.id;
        // While its transaction is open, a producer can append only transactional batches.
        let position = (producer, batch.base_offset);
        let at = self.aborted.partition_point(|it| (it.producer, it.marker_offset) < position);
        let range = *self.aborted.get(at)?;
        (range.producer == producer && range.first_offset <= batch.base_offset).then_some(range)
    }
}
