//! Collects a sweep's changes to batches into bounded `Rewrite` commands.

use kontiki_base::{Error, memory};
use kontiki_records::{Batch, TimestampType};
use kontiki_state::accounting;
use kontiki_state::partition::{BatchChange, CHANGES_MAX, Command, Replacement, read};
use kontiki_storage::id::Offset;

use super::replica::Replica;
use crate::metrics::CompactionMetrics;

/// Maximum payload bytes of one command, unless a single batch is larger.
const COMMAND_BYTES_MAX: usize = 4 << 20;

/// The deletion or replacement of one stored batch.
pub(super) struct Change {
    base_offset: Offset,
    record_count: u32,
    bytes: usize,
    max_timestamp: i64,
    /// The remaining records; `None` deletes the batch.
    survivors: Option<Batch>,
}

impl Change {
    /// Creates a change that replaces `stored` with `survivors`, or deletes it.
    pub(super) fn new(stored: &read::Batch, survivors: Option<Batch>) -> Self {
        Self {
            base_offset: stored.base_offset,
            record_count: stored.row.record_count,
            bytes: stored.row.payload.len(),
            max_timestamp: stored.row.max_timestamp,
            survivors,
        }
    }

    /// Returns the size of the batch after the change.
    pub(super) fn new_bytes(&self) -> usize {
        self.survivors.as_ref().map_or(0, |batch| batch.bytes().len())
    }
}

/// The changes that are not yet proposed, in offset order.
#[derive(Default)]
pub(super) struct PendingChanges {
    changes: Vec<(Change, memory::Share)>,
    bytes: usize,
}

impl PendingChanges {
    /// Whether `change` fits into the same command as the pending changes.
    pub(super) fn has_capacity(&self, change: &Change) -> bool {
        self.changes.len() < CHANGES_MAX && self.bytes + change.new_bytes() <= COMMAND_BYTES_MAX
    }

    /// Adds a change, and counts its payload toward the node's memory budget.
    pub(super) fn push(&mut self, replica: &Replica, change: Change) {
        let share = replica.node.memory.force_reserve(change.new_bytes());
        self.bytes += change.new_bytes();
        self.changes.push((change, share));
    }

    /// Drops the replacements. A command without payloads is accepted on a much fuller disk.
    pub(super) fn retain_deletions(&mut self) {
        self.changes.retain(|(change, _)| change.survivors.is_none());
        self.bytes = 0;
    }

    /// Proposes the changes as one command, and waits until it is applied.
    pub(super) async fn propose(
        &mut self,
        replica: &Replica,
        metrics: &CompactionMetrics,
    ) -> Result<(), Error> {
        // A change to a batch that retention has removed would fail the whole command.
        let first = replica.require_state().await?.first_base_offset;
        self.changes.retain(|(change, _)| change.base_offset >= first);
        if self.changes.is_empty() {
            return Ok(());
        }
        let (mut changes, mut payloads) = (Vec::new(), Vec::new());
        let (mut removed_records, mut removed_bytes) = (0, 0);
        for (change, _) in &self.changes {
            let replacement = change.survivors.as_ref().map(|batch| {
                let payload = u16::try_from(payloads.len()).expect("CHANGES_MAX fits in 16 bits");
                payloads.push(batch.bytes().clone());
                let header = batch.header();
                let max_timestamp = match header.timestamp_type {
                    TimestampType::Create => header.max_timestamp.max(-1).min(change.max_timestamp),
                    TimestampType::LogAppend => change.max_timestamp,
                };
                let (record_count, last_offset_delta) =
                    (header.record_count, header.last_offset_delta);
                Replacement { payload, record_count, last_offset_delta, max_timestamp }
            });
            let (base_offset, record_count) = (change.base_offset, change.record_count);
            let kept = replacement.as_ref().map_or(0, |it| it.record_count);
            removed_records += u64::from(accounting::subtract(record_count, kept));
            removed_bytes += change.bytes.saturating_sub(change.new_bytes()) as u64;
            changes.push(BatchChange { base_offset, record_count, replacement });
        }
        let command = Command::Rewrite { partition: replica.partition, changes };
        replica.propose(command, payloads).await?;
        metrics.records.inc_by(removed_records);
        metrics.bytes.inc_by(removed_bytes);
        Ok(())
    }
}
