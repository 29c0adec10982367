//! Counts the records in a range of offsets, for lag. Transaction markers, aborted records and the
//! gaps of compaction take offsets, but do not count. Records of open transactions do.
//!
//! A count reads batch rows and no payloads. Each request has a budget of rows, beyond which every
//! offset counts that no jump has skipped, so a result is never too low. Full pages of rows are
//! cached, so that repeated counts of a long backlog become exact, and then read only its two ends.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use kontiki_base::CpuTimer;
use kontiki_raft::Shard;
use kontiki_shards::leader_read::StorageResult;
use kontiki_state::model_mutant::ModelMutant;
use kontiki_state::partition::PartitionState;
use kontiki_state::partition::events::read::EventIndex;
use kontiki_state::partition::read::{self, Batch, BatchReadPlan, FetchLimit};
use kontiki_storage::id::{Offset, PartitionId};
use kontiki_storage::key::index::IndexKeys;
use parking_lot::Mutex;

use crate::isolation::{BatchKind, Outcomes};

/// Number of batch rows that are read at a time, and whose count is cached.
pub(crate) const PAGE_ROWS: usize = 256;
/// The budget of rows that the counts of one request share. A cached page costs one row.
const REQUEST_ROWS: usize = 65_536;
/// The budget of a count after the shared one is spent: a page at each end, and cached pages.
const COUNT_ROWS_MIN: usize = 3 * PAGE_ROWS;
/// Maximum number of cached pages on a node, which take about 5 MB.
const CACHED_PAGES_MAX: usize = 32_768;

/// The records in a range of offsets.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Backlog {
    /// Number of records. It can be too high, but not too low.
    pub records: u64,
    /// Append time of the oldest record, in milliseconds since the Unix epoch.
    pub oldest_ms: Option<i64>,
    /// The CPU time that the partition's leader spent counting.
    pub busy: Duration,
}

/// The records from some offset up to `end`.
#[derive(Debug, Clone, Copy)]
struct Page {
    end: Offset,
    records: u64,
    oldest_ms: Option<i64>,
}

/// Identifies the contents of a partition below its last stable offset.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct LogVersion {
    partition: PartitionId,
    /// The leader epoch. A deposed leader can read rows while a range copy replaces them, and a
    /// former host while they are removed.
    epoch: u64,
    /// The progress of compaction. A removal that leaves it unchanged makes a count too high.
    compaction: Option<(Offset, Offset, u64)>,
    /// The removals of an event store, whose cleanup has no sweeps.
    removals: u64,
}

/// Counted pages by their first offset. Outdated ones stay until the cache is full.
#[derive(Debug, Default)]
pub(crate) struct PageCache(Mutex<BTreeMap<(LogVersion, Offset), Page>>);

impl PageCache {
    /// Returns the first page that begins in `from..to`, and its first offset.
    fn first_in(&self, log: LogVersion, from: Offset, to: Offset) -> Option<(Offset, Page)> {
        self.0.lock().range((log, from)..(log, to)).next().map(|((_, start), page)| (*start, *page))
    }

    fn insert(&self, log: LogVersion, from: Offset, page: Page) {
        let mut pages = self.0.lock();
        if pages.len() >= CACHED_PAGES_MAX {
            pages.clear();
        }
        pages.insert((log, from), page);
    }
}

/// Counts records in the partitions of one shard, within the budget of one request.
pub(crate) struct Counter<'a> {
    cache: &'a PageCache,
    replica: &'a Shard,
    rows_left: usize,
    rows_since_yield: usize,
}

impl<'a> Counter<'a> {
    pub(crate) fn new(cache: &'a PageCache, replica: &'a Shard) -> Self {
        Self { cache, replica, rows_left: REQUEST_ROWS, rows_since_yield: 0 }
    }

    /// Counts the records at those of `offsets` that are within the log.
    pub(crate) async fn count(
        &mut self,
        id: PartitionId,
        state: &PartitionState,
        offsets: Range<u64>,
    ) -> StorageResult<Backlog> {
        let to = Offset(offsets.end).min(state.log_end_offset);
        let mut next = Offset(offsets.start).max(state.log_start_offset);
        let dense_from = read::dense_from(state).min(to);
        let compaction =
            state.compaction.as_ref().map(|it| (it.compacted_to, it.dirty_from, it.clean_bytes));
        let removals = if state.settings.event_store { self.removals(id)? } else { 0 };
        let epoch = state.epoch(self.replica.role().term);
        let log = LogVersion { partition: id, epoch, compaction, removals };
        self.rows_left = self.rows_left.max(COUNT_ROWS_MIN);
        let (mut total, mut timer) = (Backlog::default(), CpuTimer::start());
        while next < dense_from && self.rows_left > 0 {
            let Some((page, rows)) = self.next_page(log, state, next, dense_from)? else { break };
            total.records += page.records;
            total.oldest_ms = total.oldest_ms.or(page.oldest_ms);
            next = page.end;
            self.rows_left = self.rows_left.saturating_sub(rows);
            self.rows_since_yield += rows;
            if self.rows_since_yield >= PAGE_ROWS {
                total.busy += timer.used();
                tokio::task::yield_now().await;
                (self.rows_since_yield, timer) = (0, CpuTimer::start());
            }
        }
        if next < to {
            total.records += state.jumps.count_used(next.0..to.0);
            if total.oldest_ms.is_none() {
                let first = self.batches(id, state, next, 1)?.and_then(|(mut all, _)| all.pop());
                total.oldest_ms = first.map(|batch| batch.row.append_time);
            }
        }
        total.busy += timer.used();
        Ok(total)
    }

    fn removals(&self, partition: PartitionId) -> StorageResult<u64> {
        let (view, space) = self.replica.view();
        let index = EventIndex { view: view.as_ref(), keys: IndexKeys { space, partition } };
        index.removals()
    }

    /// Returns a page that begins at `from` and ends by `to`, and its cost in rows.
    fn next_page(
        &self,
        log: LogVersion,
        state: &PartitionState,
        from: Offset,
        to: Offset,
    ) -> StorageResult<Option<(Page, usize)>> {
        let stop = match self.cache.first_in(log, from, to) {
            Some((start, page)) if start == from && page.end <= to => return Ok(Some((page, 1))),
            Some((start, _)) if start > from => start,
            Some(_) | None => to,
        };
        let rows_max = usize::try_from(stop.0 - from.0).map_or(PAGE_ROWS, |it| it.min(PAGE_ROWS));
        let Some((mut batches, outcomes)) = self.batches(log.partition, state, from, rows_max)?
        else {
            return Ok(None);
        };
        let rows = batches.len().max(1);
        batches.retain(|batch| batch.base_offset < stop);
        let last_of_full = batches.get(PAGE_ROWS - 1);
        let end = last_of_full.map_or(stop, |last| last.next_offset().min(stop));
        let mut page = Page { end, records: 0, oldest_ms: None };
        for batch in batches.iter().filter(|batch| outcomes.kind(batch) == BatchKind::Data) {
            page.records += batch.records_between(from, end);
            page.oldest_ms = page.oldest_ms.or(Some(batch.row.append_time));
        }
        if ModelMutant::LagCountsMarkers.is_enabled() {
            page.records += batches.iter().filter(|batch| batch.is_marker()).count() as u64;
        }
        // The records of an open transaction stop counting if it aborts.
        if last_of_full.is_some() && end <= state.last_stable_offset() {
            self.cache.insert(log, from, page);
        }
        Ok(Some((page, rows)))
    }

    /// Reads batch rows and the outcomes of their transactions. Returns `None` if retention or a
    /// snapshot has removed them since `state` was read.
    fn batches(
        &self,
        id: PartitionId,
        state: &PartitionState,
        from: Offset,
        rows_max: usize,
    ) -> StorageResult<Option<(Vec<Batch>, Outcomes)>> {
        let (view, space) = self.replica.view();
        let limit = FetchLimit { bytes_max: u64::MAX, rows_max };
        let plan = read::batches_from(view.as_ref(), space, id, state, from, limit)?;
        let BatchReadPlan::Batches(batches) = plan else { return Ok(None) };
        let mut aborted = Vec::new();
        if let Some(last) = batches.last().filter(|_| state.has_transactions()) {
            aborted = read::aborted(view.as_ref(), space, id, from, last.next_offset())?;
        }
        Ok((self.replica.view().1 == space).then(|| (batches, Outcomes::new(aborted))))
    }
}
