//! Point-in-time copies of all shards, for a backup.
//!
//! Each leader [pauses](RaftNode::hold) the proposals of its shard. Once all are paused, each takes
//! a storage snapshot and [resumes](HeldShard::release). A write in any copy was thus proposed
//! before the first snapshot, so the copies also have every write that had completed by then.
//! Entries in flight need not complete, which can take seconds on a full link. Resuming fails if
//! the pause timed out or the leader changed.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use kontiki_proto::node::snapshot_part::Row;
use kontiki_storage::engine::KeyRange;
use kontiki_storage::id::ShardId;
use kontiki_storage::payload::Payloads;
use kontiki_storage::{Error, Family, key, range};
use tokio::time::Instant;

use crate::error::ReadError;
use crate::node::RaftNode;
use crate::shard::{Shard, Submitter};
use crate::snapshot::{LiveSnapshot, RowReader};

/// The reason why a shard could not be copied.
#[derive(Debug, thiserror::Error)]
pub enum HoldError {
    /// The local replica is not the leader, or lost leadership while writes were paused.
    #[error(transparent)]
    Leader(#[from] ReadError),
    /// The write pause expired before the copy was complete, or another copy is in progress.
    #[error(
        "failed to pause writes to shard {0} long enough: it is overloaded or already being copied"
    )]
    Timeout(ShardId),
    /// Reading the shard's state failed.
    #[error(transparent)]
    Storage(#[from] Error),
}

/// A guard that pauses a shard's proposals until it is released, is dropped, or reaches its
/// deadline.
pub struct HeldShard {
    shard: Shard,
    term: u64,
    hold: HoldGuard,
    node: RaftNode,
}

struct HoldGuard {
    submitter: Submitter,
    number: u64,
}

impl Drop for HoldGuard {
    fn drop(&mut self) {
        self.submitter.end_hold(self.number);
    }
}

impl RaftNode {
    /// Lets followers catch up by range copy. Call this once all nodes support it.
    pub fn allow_range_copy(&self) {
        self.0.source.allow_ranges();
        // A salvage leaves incomplete replicas, which only a range copy completes.
        self.0.staging.engine.allow_salvage(crate::salvage::is_useful);
    }

    /// Limits the bytes per second of this node's copies further than its options do.
    pub fn throttle_copies(&self, bytes_per_second: Option<u64>) {
        self.0.source.throttle(bytes_per_second);
    }

    /// Returns the approximate disk space that a copy of each local replica needs. May read files.
    pub fn replica_sizes(&self) -> BTreeMap<ShardId, u64> {
        let staging = &self.0.staging;
        let payloads = staging.accounting.bytes_by_shard();
        let size = |shard: ShardId| {
            let rows = staging.engine.file_bytes(Family::State, &key::shard_state(shard));
            (shard, rows + payloads.get(&shard).copied().unwrap_or(0))
        };
        self.shards().iter().map(Shard::id).map(size).collect()
    }

    /// Pauses writes to a shard that this node leads, so that it can be copied for a backup. The
    /// pause ends at `until` at the latest.
    ///
    /// # Errors
    /// This node is not the leader, or the shard is already paused.
    pub fn hold(&self, id: ShardId, until: Instant) -> Result<HeldShard, HoldError> {
        let shard = self.shard(id).ok_or(ReadError::NotLeader { leader: None })?;
        let role = shard.role();
        if !role.ready || shard.has_failed() {
            return Err(ReadError::NotLeader { leader: role.leader }.into());
        }
        let submitter = shard.0.submitter.clone();
        let number = submitter.pause(until).ok_or(HoldError::Timeout(id))?;
        let hold = HoldGuard { submitter, number };
        Ok(HeldShard { shard, term: role.term, hold, node: self.clone() })
    }
}

impl HeldShard {
    /// Returns the id of the shard whose writes are paused.
    pub fn shard(&self) -> ShardId {
        self.shard.id()
    }

    /// Copies the shard's state, and resumes its [paused](RaftNode::hold) writes.
    ///
    /// # Errors
    /// Fails if the pause had already timed out or this node lost leadership, because the copy may
    /// then be out of date.
    pub async fn release(self) -> Result<ShardCopy, HoldError> {
        let Self { shard, term, hold, node } = self;
        // A follower may already have shown clients an entry that this replica has yet to apply.
        shard.read_barrier().await?;
        let staging = &node.0.staging;
        let (live, payloads) = (staging.live(shard.id())?, Arc::clone(&staging.payloads));
        let copy = ShardCopy { live, payloads, part_bytes: node.0.options.snapshot_part_bytes };
        if !hold.submitter.end_hold(hold.number) {
            return Err(HoldError::Timeout(shard.id()));
        }
        shard.read_barrier().await?;
        let role = shard.role();
        if role.term != term {
            return Err(ReadError::NotLeader { leader: role.leader }.into());
        }
        Ok(copy)
    }
}

/// A point-in-time copy of a shard's state. While it exists, the rows and segment files that it
/// needs are kept on disk.
#[derive(Clone)]
pub struct ShardCopy {
    live: LiveSnapshot,
    payloads: Arc<dyn Payloads>,
    part_bytes: usize,
}

impl ShardCopy {
    /// Returns the rows in `range`. Keys omit the shard's key prefix.
    pub fn rows(&self, range: KeyRange) -> CopyRows {
        let rows = RowReader::new(self.live.clone(), Arc::clone(&self.payloads), self.part_bytes);
        CopyRows(rows.within([range].into()))
    }

    /// Returns the digest of a part. It is the same on every replica.
    pub fn digest(&self, rows: &[Row]) -> Bytes {
        range::backup_digest(self.live.space, rows.iter().map(|row| (&row.key, &row.value)))
    }

    /// Returns the size of the rows in `keys`, if they are those of a part with this digest.
    pub fn unchanged_bytes(&self, keys: KeyRange, digest: &[u8]) -> Result<Option<u64>, Error> {
        range::unchanged_bytes(self.live.view.as_ref(), self.live.space, keys, digest)
    }

    /// Returns the size at which a part ends.
    pub fn part_bytes(&self) -> usize {
        self.part_bytes
    }
}

/// Reads the rows to back up from a point-in-time copy of a shard.
pub struct CopyRows(RowReader);

impl CopyRows {
    /// Returns the next rows; empty at the end.
    pub fn next_part(&mut self) -> Result<Vec<Row>, Error> {
        loop {
            let mut part = self.0.next_part()?;
            let is_end = part.is_empty();
            part.retain(|row| key::is_backed_up(&row.key));
            if is_end || !part.is_empty() {
                return Ok(part);
            }
        }
    }
}

/// CRC32C over keys, values and payloads of rows.
pub fn checksum(rows: &[Row]) -> u32 {
    crate::snapshot::checksum(0, rows)
}

#[cfg(test)]
mod tests;
