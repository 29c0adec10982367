//! Deletes records from the start of a partition.

use futures_util::future::join_all;
use kontiki_base::options::bounds;
use kontiki_base::{Code, Error, Kind};
use kontiki_shards::boxed;
use kontiki_state::partition;
use kontiki_storage::id::Offset;
use tokio::time::Instant;

use crate::Log;

/// Code of the state machine's rejection of an offset above the high watermark.
const OUT_OF_RANGE: u32 = 110;

/// The records to delete from one partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DeleteTarget {
    /// Topic name.
    pub topic: String,
    /// Partition number.
    pub partition: u32,
    /// Offset below which records are deleted; `None` deletes all records.
    pub before: Option<u64>,
}

impl Log {
    /// Deletes records. Returns the new log start offset of each target, in request order.
    ///
    /// # Errors
    /// Fails if `targets` is empty or has more than [`bounds::PARTITIONS_MAX`] entries.
    #[boxed]
    pub async fn delete_records(
        &self,
        targets: Vec<DeleteTarget>,
    ) -> Result<Vec<Result<u64, Error>>, Error> {
        let count = targets.len();
        if count == 0 || count > bounds::PARTITIONS_MAX {
            let expected = format!("1 to {}", bounds::PARTITIONS_MAX);
            return Err(Error::invalid("the number of targets", count, &expected));
        }
        let deadline = self.node.default_deadline();
        let deleted = targets.iter().map(|target| self.delete_below(target, deadline));
        Ok(join_all(deleted).await)
    }
}

impl Log {
    async fn delete_below(&self, target: &DeleteTarget, deadline: Instant) -> Result<u64, Error> {
        let DeleteTarget { topic, partition, before } = target;
        let location = self.node.catalog.locate(topic, *partition)?;
        // One command removes at most `limit` batches. Retention removes the rest later.
        let command = partition::Command::DeleteRecords {
            partition: location.partition,
            before: before.map(Offset),
            limit: self.node.options.timers.retention_batches,
        };
        let with_partition = |error: Error| {
            // Report an out-of-range offset as an invalid request, not as a missing record.
            let invalid = error.code == Code(OUT_OF_RANGE);
            let kind = if invalid { Kind::Invalid } else { error.kind };
            Error { kind, ..error }.about(format_args!("{topic}/{partition}"))
        };
        let reply = self
            .node
            .call_partitions(location.shard, command, deadline)
            .await
            .map_err(with_partition)?;
        if let partition::Reply::RecordsDeleted(trimmed) = reply {
            return Ok(trimmed.log_start_offset.0);
        }
        Err(Error::internal(format!("unexpected reply to a record deletion: {reply:?}")))
    }
}
