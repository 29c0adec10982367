//! The rows and payloads that one query sees. It uses a snapshot, because it yields to other tasks.

use std::sync::Arc;

use kontiki_base::Error;
use kontiki_base::batch::STORED_LIMITS;
use kontiki_records::{Decompressor, RecordRef};
use kontiki_shards::leader_read::{ReadContext, StorageResult};
use kontiki_state::partition::PartitionState;
use kontiki_state::partition::read::{self, Batch};
use kontiki_storage::View;
use kontiki_storage::id::PartitionId;
use kontiki_storage::key::Space;
use kontiki_storage::payload::SegmentPin;
use tokio::time::Instant;

pub(super) struct Snapshot<'a> {
    pub(super) reading: &'a ReadContext<'a>,
    view: Arc<dyn View>,
    space: Space,
    _payloads: SegmentPin,
}

impl<'a> Snapshot<'a> {
    /// Takes a snapshot that has every acknowledged write.
    pub(super) async fn take(reading: &'a ReadContext<'a>) -> Result<Self, Error> {
        let take = |_: &dyn View, space: Space| -> StorageResult<Self> {
            let pin = reading.node.payloads.pin();
            Ok(Self { reading, view: reading.replica.snapshot_view(), space, _payloads: pin })
        };
        reading.read_confirmed(take).await
    }

    /// Reads rows. It fails once the sender has stopped waiting, and yields if the task has run
    /// for long.
    pub(super) async fn read<T>(
        &self,
        rows: impl FnOnce(&dyn View, Space) -> StorageResult<T>,
    ) -> Result<T, Error> {
        tokio::task::coop::consume_budget().await;
        if Instant::now() >= self.reading.deadline {
            return Err(Error::leader_timeout(&format!("shard {}", self.space.shard)));
        }
        let found = rows(self.view.as_ref(), self.space);
        self.reading.check_corruption(found).await
    }

    /// Returns the state of a partition, unless it is deleted or still being created. Fails if it
    /// is moving.
    pub(super) async fn partition(&self, id: PartitionId) -> Result<Option<PartitionState>, Error> {
        let state = self.read(|view, space| read::partition(view, space, id)).await?;
        if state.as_ref().is_some_and(PartitionState::is_moving) {
            return Err(Error::moved());
        }
        Ok(state.filter(PartitionState::is_live))
    }

    /// Calls `visit` with each record of a batch, and returns their uncompressed size.
    pub(super) async fn visit(
        &self,
        stored: Batch,
        mut visit: impl FnMut(&RecordRef<'_>),
    ) -> Result<u64, Error> {
        let _memory = self.reading.node.reads.reserve(stored.row.payload.len() as u64)?;
        let batch = self.reading.batch(stored).await?;
        let bytes = batch.decompressed(&STORED_LIMITS, &mut Decompressor::default())?;
        for record in batch.record_refs(&bytes, &STORED_LIMITS) {
            visit(&record?);
        }
        tokio::task::yield_now().await;
        Ok(bytes.len() as u64)
    }
}
