//! Keeps what the next commands of a shard's queues would otherwise read back from storage.
//!
//! The cache always agrees with the rows, so a replica that starts without it gets the same
//! results. Queue commands keep it current. The shard's machine clears it before any other command
//! that may change those rows.
//!
//! Memory: at most about 1 MB per shard.

use std::collections::BTreeMap;

use kontiki_storage::id::{NodeId, Offset, PartitionId};
use kontiki_storage::payload::PayloadRef;

use super::WriteOnce;
use crate::partition::read::Batch;

/// The cached batches are cleared when they would exceed this size.
const BATCH_BYTES_MAX: usize = 512 << 10;
/// Estimated memory for a cached batch, beside its payload and message sizes.
const BATCH_OVERHEAD_BYTES: usize = 512;
/// The cached writers, of about 100 bytes each, are cleared when they reach this number.
const WRITERS_MAX: usize = 4_096;

/// The recently leased batches and the recent writers of a shard.
#[derive(Debug, Clone, Default)]
pub(super) struct RowCache {
    batches: BTreeMap<(PartitionId, Offset), Batch>,
    batch_bytes: usize,
    writers: BTreeMap<(PartitionId, NodeId), LastWrite>,
}

/// The last [`WriteOnce`] that a partition has stored for a node.
#[derive(Debug, Clone, Copy)]
struct LastWrite {
    process: [u8; 16],
    sequence: u64,
    rank: u64,
}

fn size_of_batch(batch: &Batch) -> usize {
    let sizes = size_of::<u32>() * batch.row.record_count as usize;
    BATCH_OVERHEAD_BYTES + batch.row.payload.len() + sizes
}

impl RowCache {
    /// Returns the batch that contains `offset`, if it is cached.
    pub(super) fn batch(&self, queue: PartitionId, offset: Offset) -> Option<&Batch> {
        let (_, batch) = self.batches.range((queue, Offset(0))..=(queue, offset)).next_back()?;
        (offset < batch.next_offset()).then_some(batch)
    }

    /// Keeps a batch for the settlement of its messages, unless its payload is in a segment.
    /// Compaction moves such a payload and changes its row without a command.
    pub(super) fn put_batch(&mut self, queue: PartitionId, batch: Batch) {
        let bytes = size_of_batch(&batch);
        if matches!(batch.row.payload, PayloadRef::Stored(_)) || bytes > BATCH_BYTES_MAX {
            return;
        }
        if self.batch_bytes + bytes > BATCH_BYTES_MAX {
            (self.batches, self.batch_bytes) = (BTreeMap::new(), 0);
        }
        if self.batches.insert((queue, batch.base_offset), batch).is_none() {
            self.batch_bytes += bytes;
        }
    }

    pub(super) fn remove_batch(&mut self, queue: PartitionId, base: Offset) {
        if let Some(batch) = self.batches.remove(&(queue, base)) {
            self.batch_bytes -= size_of_batch(&batch);
        }
    }

    /// Returns the rank of a command's process, if the command is known to need no earlier result:
    /// it is not a repeat, and has no predecessor.
    pub(super) fn rank_if_new(&self, command: &WriteOnce) -> Option<u64> {
        let last = self.writers.get(&(command.partition, command.node))?;
        let is_new = last.process == command.process && last.sequence < command.sequence;
        (is_new && command.predecessor.is_none()).then_some(last.rank)
    }

    /// Records that the row of a command's process was written.
    pub(super) fn put_writer(&mut self, command: &WriteOnce, rank: u64) {
        let WriteOnce { partition, node, process, sequence, .. } = *command;
        if self.writers.len() >= WRITERS_MAX {
            self.writers.clear();
        }
        self.writers.insert((partition, node), LastWrite { process, sequence, rank });
    }
}
