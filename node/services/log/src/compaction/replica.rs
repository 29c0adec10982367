//! Reads a compacted partition from the local replica, and proposes commands to its shard.

use std::sync::Arc;

use bytes::Bytes;
use kontiki_raft::Shard;
use kontiki_records::Batch;
use kontiki_shards::batch::STORED_LIMITS;
use kontiki_shards::leader_read::{ReadContext, StorageResult};
use kontiki_shards::{Code, Error, Kind, Node, ProposeOptions, Routing, is_ready_leader, memory};
use kontiki_state::partition::read::{self, BatchReadPlan, FetchLimit};
use kontiki_state::partition::{Command, PartitionState, Reply};
use kontiki_state::shard::{self, decode_outcome};
use kontiki_storage::View;
use kontiki_storage::id::{Offset, PartitionId};
use kontiki_storage::key::Space;
use kontiki_storage::payload::PayloadRef;
use tokio::time::Instant;

/// The size of the pages in which a sweep reads the log.
const PAGE: FetchLimit = FetchLimit { bytes_max: 1 << 20, rows_max: 256 };

/// A partition in a shard that this node leads. Reads need no confirmation of the leadership: a
/// record that is superseded in an outdated replica is also superseded in the current one.
pub(super) struct Replica {
    pub(super) node: Arc<Node>,
    pub(super) shard: Shard,
    pub(super) partition: PartitionId,
}

/// Consecutive batches of a partition.
pub(super) struct Page {
    /// Each batch's row, and its records if they were requested.
    pub(super) batches: Vec<(read::Batch, Option<Batch>)>,
    _memory: memory::Share,
}

/// Returns the error that ends a sweep after a concurrent change.
fn interrupted(detail: &str) -> Error {
    Error::new(Kind::Unavailable, Code::NOT_READY, detail)
}

fn not_compactable() -> Error {
    interrupted("the partition is no longer compacted by this node")
}

impl Replica {
    /// Returns the earliest time of the shard's, the cluster's and the wall clock, so that a clock
    /// that is ahead removes no record early.
    pub(super) fn now_ms(&self) -> i64 {
        self.shard.time_ms().min(self.node.time_ms()).min(self.node.wall_ms())
    }

    fn context(&self) -> ReadContext<'_> {
        let (deadline, started) = (self.node.default_deadline(), Instant::now());
        ReadContext { node: &self.node, replica: &self.shard, deadline, started }
    }

    fn read_state(&self, view: &dyn View, space: Space) -> StorageResult<Option<PartitionState>> {
        if !is_ready_leader(&self.shard) || self.node.is_stopping() {
            return Ok(None);
        }
        let state = read::partition(view, space, self.partition)?;
        Ok(state.filter(|state| state.is_live() && state.settings.cleanup_policy.compacts()))
    }

    /// Returns the partition's state; `None` if the partition is deleted or not compacted, or if
    /// this node is stopping or is not the leader.
    pub(super) async fn state(&self) -> Result<Option<PartitionState>, Error> {
        let context = self.context();
        let found = context.read_rows(|view, space| self.read_state(view, space));
        context.check_corruption(found).await
    }

    /// Like [`state`](Self::state), but returns an error instead of `None`.
    pub(super) async fn require_state(&self) -> Result<PartitionState, Error> {
        self.state().await?.ok_or_else(not_compactable)
    }

    /// Returns the batch rows from `from` on, or from the log start if that is later.
    async fn rows(&self, from: Offset, limit: FetchLimit) -> Result<Vec<read::Batch>, Error> {
        let context = self.context();
        loop {
            let found = context.read_rows(|view, space| {
                let Some(state) = self.read_state(view, space)? else { return Ok(None) };
                let from = from.max(state.log_start_offset);
                read::batches_from(view, space, self.partition, &state, from, limit).map(Some)
            });
            match context.check_corruption(found).await?.ok_or_else(not_compactable)? {
                BatchReadPlan::Batches(batches) => return Ok(batches),
                BatchReadPlan::AboveEnd => return Ok(Vec::new()),
                // Retention moved the log start during the read.
                BatchReadPlan::BelowStart => tokio::task::yield_now().await,
            }
        }
    }

    /// Returns the row of the first batch that has a record at or after `from`.
    pub(super) async fn batch_from(&self, from: Offset) -> Result<Option<read::Batch>, Error> {
        Ok(self.rows(from, FetchLimit { rows_max: 1, ..PAGE }).await?.into_iter().next())
    }

    /// Returns the first page of the batches in `from..end`; `None` if there are none. Loads the
    /// records of the batches that `needs_records` selects.
    pub(super) async fn page(
        &self,
        from: Offset,
        end: Offset,
        needs_records: impl Fn(&read::Batch) -> bool,
    ) -> Result<Option<Page>, Error> {
        if from >= end {
            return Ok(None);
        }
        // Keep the payloads from being deleted on disk between reading a row and its payload.
        let _pin = self.node.payloads.pin();
        let (mut batches, mut bytes) = (Vec::new(), 0);
        for stored in self.rows(from, PAGE).await? {
            if stored.base_offset >= end {
                break;
            }
            let records =
                if needs_records(&stored) { Some(self.load(&stored).await?) } else { None };
            bytes += records.as_ref().map_or(0, |batch| batch.bytes().len());
            batches.push((stored, records));
        }
        if batches.is_empty() {
            return Ok(None);
        }
        Ok(Some(Page { batches, _memory: self.node.memory.force_reserve(bytes) }))
    }

    /// Loads a batch as it is stored: the offsets in its header are not those of the log.
    async fn load(&self, stored: &read::Batch) -> Result<Batch, Error> {
        let context = self.context();
        let parsed = match &stored.row.payload {
            PayloadRef::Inline(bytes) => Batch::parse(bytes.clone(), &STORED_LIMITS),
            PayloadRef::Stored(location) => {
                let bytes = self.node.payloads.read(*location);
                Batch::from_verified(context.check_corruption(bytes).await?, &STORED_LIMITS)
            }
        };
        match parsed {
            Ok(batch) => Ok(batch),
            Err(error) => {
                let reason = format!("the batch at offset {}: {error}", stored.base_offset);
                Err(context.fail_replica(&reason).await)
            }
        }
    }

    /// Proposes a compaction command, and waits until it is applied.
    pub(super) async fn propose(
        &self,
        command: Command,
        payloads: Vec<Bytes>,
    ) -> Result<(), Error> {
        let deadline = self.node.default_deadline();
        let options =
            ProposeOptions { routing: Routing::LeaderOnly, ..ProposeOptions::applied_by(deadline) };
        let command = shard::Command::from(command).encode();
        let mut proposal = self.node.router.propose(self.shard.id(), command, payloads, options);
        let response = tokio::time::timeout_at(deadline, &mut proposal).await;
        let response = response.unwrap_or_else(|_| Err(proposal.timeout_error()))?;
        let reply = decode_outcome(&response)?.map_err(Error::from)?;
        if matches!(reply, shard::Reply::Partition(Reply::Compacted { applied: true })) {
            Ok(())
        } else {
            Err(interrupted("the partition changed during the sweep"))
        }
    }
}
