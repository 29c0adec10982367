//! Reads payloads, and waits for the repair of a damaged one. Unlike a corrupt row, a damaged
//! payload leaves its replica in service.

use bytes::Bytes;
use kontiki_base::batch::STORED_LIMITS;
use kontiki_base::{Code, Error, Kind};
use kontiki_raft::{DamagedBatch, RepairError};
use kontiki_records::{Batch, BatchBuilder, Compression, Header};
use kontiki_storage::id::{Offset, PartitionId};
use kontiki_storage::payload::PayloadLocation;
use kontiki_storage::row::BatchRow;
use tokio::time::{Instant, timeout_at};

use super::{ReadAhead, ReadContext};

/// The retry delay suggested to a client while a batch is not repaired.
const REPAIR_RETRY_MS: u32 = 500;

/// Builds the batch that takes the place of a queue's lost one: an empty message with the header
/// `kontiki-lost` for each record.
///
/// # Errors
/// The batch would exceed [`STORED_LIMITS`].
pub fn lost_messages(lost: &BatchRow) -> Result<Bytes, kontiki_records::Error> {
    let mut builder = BatchBuilder::new(STORED_LIMITS);
    let headers = [Header::new("kontiki-lost", "true")];
    for _ in 0..lost.record_count {
        builder.push(lost.max_timestamp.max(0), None, Some(&[]), &headers)?;
    }
    builder.finish(Compression::None, None).map(Batch::into_bytes)
}

impl ReadContext<'_> {
    /// Reads a payload. If it is damaged, fetches it from another replica first.
    ///
    /// # Errors
    /// The batch is [damaged](Error::is_damaged_batch), or storage fails.
    pub async fn payload(&self, location: PayloadLocation) -> Result<Bytes, Error> {
        ReadAhead::default().payload(self, location).await
    }

    /// Handles the `error` of a payload's read: waits for the repair of damage, and reads again.
    pub(super) async fn recover_payload(
        &self,
        location: PayloadLocation,
        error: kontiki_storage::Error,
    ) -> Result<Bytes, Error> {
        if error.damaged_payload().is_none() {
            return self.check_corruption(Err(error)).await;
        }
        // Stop before the caller does, so that it gets the reason and the other batches.
        let now = Instant::now();
        let until = now + self.deadline.saturating_duration_since(now) / 2;
        match timeout_at(until, self.node.raft.repair(location)).await {
            Ok(Ok(())) => match self.node.payloads.load(vec![location]).await.remove(0) {
                Err(error) if error.damaged_payload().is_some() => Err(self.unrepaired_error()),
                found => self.check_corruption(found).await,
            },
            Ok(Err(RepairError::Lost(batch))) => Err(self.lost_error(&batch)),
            Ok(Err(RepairError::Unavailable)) | Err(_) => Err(self.unrepaired_error()),
        }
    }

    /// Checks that this node knows of no lost batch with records at or after `from`.
    ///
    /// # Errors
    /// The error of a read of such a batch.
    pub fn check_not_lost(&self, partition: PartitionId, from: Offset) -> Result<(), Error> {
        let mut all = self.node.raft.damaged_batches().into_iter();
        let lost =
            all.find(|it| it.is_lost && it.partition == partition && it.last_offset >= from.0);
        lost.map_or(Ok(()), |batch| Err(self.lost_error(&batch)))
    }

    fn unrepaired_error(&self) -> Error {
        let detail = format!(
            "a record batch of shard {} is damaged on node {}, and no other replica has provided a \
             copy yet: retry, and run `kontiki cluster health` if this persists",
            self.replica.id(),
            self.node.id
        );
        let error = Error::new(Kind::Unavailable, Code::BATCH_DAMAGED, detail);
        Error { retry_after_ms: REPAIR_RETRY_MS, ..error }
    }

    /// The kind is `Conflict`, because clients retry internal errors without reporting them.
    fn lost_error(&self, batch: &DamagedBatch) -> Error {
        let DamagedBatch { partition, base_offset: first, last_offset: last, .. } = *batch;
        let found = self.node.catalog.read(|catalog| {
            let at = catalog.partition(partition)?;
            let topic = catalog.topic(at.topic)?;
            Some((topic.name.clone(), at.index, topic.queue.is_some()))
        });
        let detail = match found {
            // The command comes early, because AMQP cuts a reply text at 255 bytes.
            Some((name, index, is_queue)) => format!(
                "offsets {first} to {last} of {} {name}, partition {index}, are damaged on all \
                 replicas: run `kontiki topic skip-damaged {name} --partition {index} --offset \
                 {first}` to give them up, or restore a backup",
                if is_queue { "queue" } else { "topic" }
            ),
            None => format!(
                "offsets {first} to {last} of the partition with the id {partition} are damaged on \
                 all replicas: run `kontiki cluster health` for advice"
            ),
        };
        Error::new(Kind::Conflict, Code::BATCH_LOST, detail)
    }
}
