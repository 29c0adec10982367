//! Reads a compacted partition from the local replica, and proposes commands to its shard.

use std::sync::Arc;

use bytes::Bytes;
use kontiki_base::batch::STORED_LIMITS;
use kontiki_base::{Code, Error, Kind, memory};
use kontiki_raft::Shard;
use kontiki_records::Batch;
use kontiki_shards::leader_read::{ReadAhead, ReadContext, StorageResult};
use kontiki_shards::wire::Isolation;
use kontiki_shards::{Node, ProposeOptions, Routing, is_ready_leader};
use kontiki_state::partition::read::{self, AbortedRange, BatchReadPlan, FetchLimit};
use kontiki_state::partition::{Command, PartitionState, Reply};
use kontiki_state::settings::UNLIMITED;
use kontiki_state::shard::{self, decode_outcome};
use kontiki_storage::id::{Offset, PartitionId};
use kontiki_storage::payload::PayloadRef;
use tokio::time::Instant;

use crate::isolation::{BatchKind, IsolatedView, Outcomes};

/// The size of the pages in which a sweep reads the log.
const PAGE: FetchLimit = FetchLimit { bytes_max: 1 << 20, rows_max: 256 };

/// A partition in a shard that this node leads. Reads need no confirmation of the leadership: a
/// record that is superseded in an outdated replica is also superseded in the current one.
pub(super) struct Replica {
    pub(super) node: Arc<Node>,
    pub(super) shard: Shard,
    pub(super) partition: PartitionId,
    /// The dirty batches below this offset have no tombstone.
    pub(super) searched_to: Offset,
    /// Lowers the topic's `compaction_lag_ms_max`, because a tombstone is due.
    pub(super) lag_ms_max: Option<i64>,
}

/// Consecutive batches of a partition.
pub(super) struct Page {
    pub(super) batches: Vec<PageBatch>,
    _memory: memory::Share,
}

/// One batch of a [`Page`].
pub(super) struct PageBatch {
    pub(super) stored: read::Batch,
    /// Valid only for a batch that was below the last stable offset before the page was read.
    pub(super) kind: BatchKind,
    /// The records of a [`BatchKind::Data`] batch, if they were requested.
    pub(super) records: Option<Batch>,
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

    fn read_state(&self, rows: &mut IsolatedView<'_>) -> StorageResult<Option<PartitionState>> {
        if !is_ready_leader(&self.shard) || self.node.is_stopping() {
            return Ok(None);
        }
        let mut state = rows.partition(self.partition)?;
        if let (Some(state), Some(limit)) = (&mut state, self.lag_ms_max) {
            let own = &mut state.settings.compaction_lag_ms_max;
            *own = if *own == UNLIMITED { limit } else { limit.min(*own) };
        }
        Ok(state.filter(|state| state.is_live() && state.settings.is_compacted()))
    }

    /// Returns the partition's state; `None` if the partition is deleted or not compacted, or if
    /// this node is stopping or is not the leader.
    pub(super) async fn state(&self) -> Result<Option<PartitionState>, Error> {
        let context = self.context();
        let found = context.read_rows(|view, space| {
            self.read_state(&mut IsolatedView::new(
                &self.shard,
                view,
                space,
                Isolation::Uncommitted,
            ))
        });
        context.check_corruption(found).await
    }

    /// Like [`state`](Self::state), but returns an error instead of `None`.
    pub(super) async fn require_state(&self) -> Result<PartitionState, Error> {
        self.state().await?.ok_or_else(not_compactable)
    }

    /// Returns the batch rows from `from` on, or from the log start if that is later. Unless
    /// `isolation` is `Uncommitted`, also returns the aborted transactions among them.
    async fn rows(
        &self,
        from: Offset,
        limit: FetchLimit,
        isolation: Isolation,
    ) -> Result<(Vec<read::Batch>, Vec<AbortedRange>), Error> {
        let context = self.context();
        loop {
            let found = context.read_rows(|view, space| {
                let mut rows = IsolatedView::new(&self.shard, view, space, isolation);
                let Some(state) = self.read_state(&mut rows)? else { return Ok(None) };
                let (id, from) = (self.partition, from.max(state.log_start_offset));
                let plan = read::batches_from(rows.view(), space, id, &state, from, limit)?;
                let to = match &plan {
                    BatchReadPlan::Batches(all) => {
                        all.last().map_or(from, read::Batch::next_offset)
                    }
                    BatchReadPlan::AboveEnd | BatchReadPlan::BelowStart => from,
                };
                Ok(Some((plan, rows.aborted(id, &state, from, to)?)))
            });
            let found = context.check_corruption(found).await?;
            let (plan, aborted) = found.ok_or_else(not_compactable)?;
            match plan {
                BatchReadPlan::Batches(batches) => return Ok((batches, aborted)),
                BatchReadPlan::AboveEnd => return Ok((Vec::new(), aborted)),
                // Retention moved the log start during the read.
                BatchReadPlan::BelowStart => tokio::task::yield_now().await,
            }
        }
    }

    /// Returns the row of the first batch that has a record at or after `from`.
    pub(super) async fn batch_from(&self, from: Offset) -> Result<Option<read::Batch>, Error> {
        let one = FetchLimit { rows_max: 1, ..PAGE };
        let (batches, _) = self.rows(from, one, Isolation::Uncommitted).await?;
        Ok(batches.into_iter().next())
    }

    /// Returns the first page of the batches in `from..end`; `None` if there are none. Loads the
    /// records of the data batches that `needs_records` selects.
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
        let (rows, aborted) = self.rows(from, PAGE, Isolation::Committed).await?;
        let outcomes = Outcomes::new(aborted);
        let is_needed = |it: &read::Batch| {
            it.base_offset < end && outcomes.kind(it) == BatchKind::Data && needs_records(it)
        };
        let mut ahead = ReadAhead::of(rows.iter().filter(|it| is_needed(it)));
        for stored in rows {
            if stored.base_offset >= end {
                break;
            }
            let kind = outcomes.kind(&stored);
            let records =
                if is_needed(&stored) { Some(self.load(&stored, &mut ahead).await?) } else { None };
            bytes += records.as_ref().map_or(0, |batch| batch.bytes().len());
            batches.push(PageBatch { stored, kind, records });
        }
        if batches.is_empty() {
            return Ok(None);
        }
        Ok(Some(Page { batches, _memory: self.node.memory.force_reserve(bytes) }))
    }

    /// Loads a batch as it is stored: the offsets in its header are not those of the log.
    async fn load(&self, stored: &read::Batch, ahead: &mut ReadAhead) -> Result<Batch, Error> {
        let context = self.context();
        let parsed = match &stored.row.payload {
            PayloadRef::Inline(bytes) => Batch::parse(bytes.clone(), &STORED_LIMITS),
            PayloadRef::Stored(location) => {
                Batch::from_verified(ahead.payload(&context, *location).await?, &STORED_LIMITS)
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
