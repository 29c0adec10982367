//! One sweep of a partition: maps the keys of the dirty batches, rewrites the log up to the end of
//! the map, and records that end in the partition's state.

use std::collections::BTreeSet;
use std::mem;

use kontiki_base::batch::STORED_LIMITS;
use kontiki_base::{Code, Error};
use kontiki_records::{Batch, Decompressor, RecordRef, Retained};
use kontiki_state::accounting;
use kontiki_state::mutant::{self, Mutant};
use kontiki_state::partition::{Command, PartitionState, RemovedTombstones, read};
use kontiki_storage::id::{Offset, ProducerId};

use super::due::{self, Due};
use super::key_map::KeyMap;
use super::recent::Recent;
use super::replica::{PageBatch, Replica};
use super::rewrite::{Change, PendingChanges};
use super::throttle::Throttle;
use super::tombstones;
use crate::isolation::BatchKind;
use crate::metrics::CompactionMetrics;

/// Sweeps a partition, if a sweep is still due. If the disk is too full to replace batches, the
/// sweep still deletes whole batches, and then fails.
pub(super) async fn run(
    replica: &mut Replica,
    metrics: &CompactionMetrics,
    mut throttle: Throttle,
) -> Result<(), Error> {
    let now_ms = replica.now_ms();
    let mut due = due::due_state(replica, now_ms).await?;
    throttle.restart();
    if let Some((Due::Search, state)) = &due {
        tombstones::search(replica, state, now_ms, &mut throttle).await?;
        due = due::due_state(replica, now_ms).await?;
    }
    let Some((Due::Sweep, state)) = due else { return Ok(()) };
    let mut sweep = Sweep {
        replica,
        metrics,
        throttle,
        decompressor: Decompressor::default(),
        recent: Recent::of(&replica.node, &state),
        mapped_bytes: 0,
        refusal: None,
    };
    let mut from = state.dirty_from();
    let (end, kept) = loop {
        let plan = sweep.map(&state, from, now_ms).await?;
        let (end, is_full) = (plan.end, plan.is_full);
        let kept = sweep.rewrite(plan).await?;
        match &sweep.refusal {
            None => break (end, kept),
            // The next sweep would map the same batches again, and never reach the later ones.
            Some(_) if is_full => from = end,
            // Finishing would let tombstones expire whose older values are still stored.
            Some(error) => return Err(error.clone()),
        }
    };
    sweep.finish(end, &kept).await?;
    metrics.sweeps.inc();
    Ok(())
}

/// The result of mapping, which decides for each record whether it stays.
struct Plan {
    keys: KeyMap,
    /// The offsets in `keys`, in ascending order.
    newest: Vec<Offset>,
    /// From this offset up to `end`, every committed record has a key that is in `keys`.
    keyed_from: Offset,
    /// The end of the mapped batches.
    end: Offset,
    /// Whether the batch at `end` did not fit into `keys`.
    is_full: bool,
    /// Tombstones, and markers of transactions without batches, are removed below this offset.
    horizon: Offset,
    /// The last stable offset when the sweep started. The record before it stays, so that readers
    /// of committed records reach their end of the log too.
    stable_end: Offset,
}

impl Plan {
    fn keeps(&self, offset: Offset, record: &RecordRef<'_>) -> bool {
        let Some(key) = record.key else { return true };
        if offset.0 + 1 == self.stable_end.0 {
            return true;
        }
        if mutant::is(Mutant::CompactionDropsLatest) && offset.0 % 5 == 2 {
            return false;
        }
        let is_expired = offset < self.horizon || mutant::is(Mutant::CompactionTombstoneGoesFirst);
        !((record.value.is_none() && is_expired) || self.keys.has_newer(key, offset))
    }

    /// Whether all records of a data batch are known to be superseded, without reading them.
    fn is_superseded(&self, batch: &read::Batch) -> bool {
        let (from, to) = (batch.base_offset, batch.next_offset());
        let next = self.newest.get(self.newest.partition_point(|offset| *offset < from));
        from >= self.keyed_from && next.is_some_and(|offset| *offset >= to)
    }
}

/// Statistics of the batches that a sweep kept.
#[derive(Default)]
struct Kept {
    first_base_offset: Option<Offset>,
    bytes: u64,
    /// The first tombstone or marker that stays only because it has not expired, or is last.
    first_tombstone: Option<Offset>,
    /// The tombstones that were not kept, although no record supersedes them.
    expired: RemovedTombstones,
    /// The producers that have a kept batch in a transaction whose marker is still ahead.
    transactions: BTreeSet<ProducerId>,
}

impl Kept {
    /// Whether a marker stays. A marker that stays for its transaction's batches does not make a
    /// sweep due: the sweep that removes the last of them also reaches the marker.
    fn keeps_marker(&mut self, plan: &Plan, marker: &read::Batch, producer: ProducerId) -> bool {
        if self.transactions.remove(&producer) {
            return true;
        }
        let keeps = marker.base_offset >= plan.horizon || marker.next_offset() == plan.stable_end;
        if keeps {
            self.first_tombstone.get_or_insert(marker.base_offset);
        }
        keeps
    }
}

struct Sweep<'a> {
    replica: &'a Replica,
    metrics: &'a CompactionMetrics,
    throttle: Throttle,
    decompressor: Decompressor,
    recent: Recent,
    /// The total size of the dirty batches that have been mapped.
    mapped_bytes: u64,
    /// The error with which a full disk has refused to replace batches.
    refusal: Option<Error>,
}

/// Returns a record's offset in the log. The base offset in a stored header is arbitrary.
fn offset_of(stored: &read::Batch, batch: &Batch, record: &RecordRef<'_>) -> Offset {
    Offset(stored.base_offset.0 + record.offset.abs_diff(batch.header().base_offset))
}

impl Sweep<'_> {
    /// Maps the dirty batches from `from` on, as far as they may be swept, or until the map is
    /// full. Aborted batches and markers supersede nothing.
    async fn map(
        &mut self,
        state: &PartitionState,
        from: Offset,
        now_ms: i64,
    ) -> Result<Plan, Error> {
        let replica = self.replica;
        let mut plan = Plan {
            keys: KeyMap::new(replica.node.options.compaction.map_bytes_max),
            newest: Vec::new(),
            keyed_from: from,
            end: from,
            is_full: false,
            horizon: state.tombstone_horizon(now_ms),
            stable_end: state.last_stable_offset(),
        };
        'pages: while let Some(page) = replica.page(plan.end, plan.stable_end, |_| true).await? {
            for PageBatch { stored, records, .. } in &page.batches {
                let bytes = self.mapped_bytes + stored.row.payload.len() as u64;
                let is_recent = self.recent.spares(due::age_ms(stored, now_ms), bytes);
                if is_recent || !due::is_sweepable(stored, state, now_ms) {
                    break 'pages;
                }
                if records.is_some() && !plan.keys.has_capacity(stored.row.record_count) {
                    plan.is_full = true;
                    break 'pages;
                }
                if let Some(batch) = records {
                    self.map_batch(&mut plan, stored, batch)?;
                }
                (plan.end, self.mapped_bytes) = (stored.next_offset(), bytes);
                self.throttle.pause_if_due().await;
            }
            self.throttle.pause().await;
        }
        plan.newest = plan.keys.sorted_offsets();
        Ok(plan)
    }

    fn map_batch(
        &mut self,
        plan: &mut Plan,
        stored: &read::Batch,
        batch: &Batch,
    ) -> Result<(), Error> {
        let bytes = batch.decompressed(&STORED_LIMITS, &mut self.decompressor)?;
        for record in batch.record_refs(&bytes, &STORED_LIMITS) {
            let record = record?;
            match record.key {
                Some(_)
                    if record.value.is_none()
                        && mutant::is(Mutant::CompactionTombstoneGoesFirst) => {}
                Some(key) => plan.keys.insert(key, offset_of(stored, batch, &record)),
                None => plan.keyed_from = stored.next_offset(),
            }
        }
        Ok(())
    }

    /// Removes the records that the plan does not keep, in offset order.
    async fn rewrite(&mut self, plan: Plan) -> Result<Kept, Error> {
        let replica = self.replica;
        let (mut kept, mut pending) = (Kept::default(), PendingChanges::default());
        let needs_records = |stored: &read::Batch| !plan.is_superseded(stored);
        let mut from = Offset(0);
        while let Some(page) = replica.page(from, plan.end, needs_records).await? {
            for batch in &page.batches {
                let stored = &batch.stored;
                from = stored.next_offset();
                let change = self.change(&plan, batch, &mut kept)?;
                let bytes = change.as_ref().map_or(stored.row.payload.len(), Change::new_bytes);
                if bytes > 0 {
                    kept.first_base_offset.get_or_insert(stored.base_offset);
                    kept.bytes += bytes as u64;
                }
                if let Some(change) = change {
                    if !pending.has_capacity(&change) {
                        self.propose(mem::take(&mut pending)).await?;
                    }
                    pending.push(replica, change);
                }
                self.throttle.pause_if_due().await;
            }
            self.throttle.pause().await;
        }
        self.propose(pending).await?;
        Ok(kept)
    }

    /// Returns the change to a batch; `None` if it stays as it is.
    fn change(
        &mut self,
        plan: &Plan,
        PageBatch { stored, kind, records }: &PageBatch,
        kept: &mut Kept,
    ) -> Result<Option<Change>, Error> {
        let keeps = match (*kind, records) {
            (BatchKind::Data, Some(batch)) => return self.filter(plan, stored, batch, kept),
            (BatchKind::Data, None) => false,
            // The marker of the last stable batch is beyond this sweep, so it stays too.
            (BatchKind::Aborted, _) => stored.next_offset() == plan.stable_end,
            (BatchKind::Marker(producer), _) => kept.keeps_marker(plan, stored, producer),
        };
        Ok((!keeps).then(|| Change::new(stored, None)))
    }

    /// Returns the change to a data batch; `None` if all its records stay.
    fn filter(
        &mut self,
        plan: &Plan,
        stored: &read::Batch,
        batch: &Batch,
        kept: &mut Kept,
    ) -> Result<Option<Change>, Error> {
        let retained = batch.retain(&STORED_LIMITS, &mut self.decompressor, |record| {
            let offset = offset_of(stored, batch, record);
            let keeps = plan.keeps(offset, record);
            match record.key.filter(|_| record.value.is_none()) {
                Some(_) if keeps => _ = kept.first_tombstone.get_or_insert(offset),
                Some(key) if !plan.keys.has_newer(key, offset) => {
                    (kept.expired.count, kept.expired.end) = (kept.expired.count + 1, offset.0 + 1);
                }
                Some(_) | None => {}
            }
            keeps
        })?;
        if batch.header().transactional && retained != Retained::None {
            kept.transactions.extend(stored.row.producer.map(|producer| producer.id));
        }
        Ok(match retained {
            Retained::All => None,
            Retained::None => Some(Change::new(stored, None)),
            Retained::Some(survivors) => Some(Change::new(stored, Some(survivors))),
        })
    }

    async fn propose(&mut self, mut pending: PendingChanges) -> Result<(), Error> {
        self.throttle.pause().await;
        let mut result = pending.propose(self.replica, self.metrics).await;
        if result.as_ref().is_err_and(|error| error.code == Code::DISK_FULL) {
            self.refusal = result.err();
            pending.retain_deletions();
            result = pending.propose(self.replica, self.metrics).await;
        }
        result?;
        self.throttle.restart();
        Ok(())
    }

    /// Marks the log below `end` as clean.
    async fn finish(&mut self, end: Offset, kept: &Kept) -> Result<(), Error> {
        let replica = self.replica;
        let state = replica.require_state().await?;
        let end = end.max(state.first_base_offset);
        let mut clean_bytes = kept.bytes;
        if kept.first_base_offset.is_some_and(|first| first != state.first_base_offset) {
            // Retention has removed batches that the sweep counted, so count from the other end.
            let mut from = end;
            clean_bytes = state.bytes;
            while let Some(page) = replica.page(from, state.log_end_offset, |_| false).await? {
                for PageBatch { stored, .. } in &page.batches {
                    from = stored.next_offset();
                    clean_bytes =
                        accounting::subtract(clean_bytes, stored.row.payload.len() as u64);
                }
                self.throttle.pause().await;
            }
        }
        let (partition, first_tombstone) = (replica.partition, kept.first_tombstone);
        let removed = Some(kept.expired).filter(|expired| expired.count > 0);
        let command =
            Command::FinishSweep { partition, end, clean_bytes, first_tombstone, removed };
        replica.propose(command, Vec::new()).await
    }
}
