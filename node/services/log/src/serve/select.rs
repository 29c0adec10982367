//! Evaluates a subscription's filter on the leader, so that only matching records cross the
//! network.
//!
//! One request examines at most `broker.subscribe.examined_records` records and
//! `broker.subscribe.examined_bytes` of batches, and stops after [`EXAMINED_MAX`]. The next request
//! continues from there. Matching records are returned uncompressed, under the same byte limit. A
//! single batch or record may exceed that limit. A record above the size limit of a batch is
//! compressed again.
//!
//! Subscriptions stop at the last stable offset, and skip aborted batches and markers. They also
//! stop before a record on which the filter reaches a resource limit; a request for it fails.

use std::time::Duration;

use bytes::Bytes;
use kontiki_base::Error;
use kontiki_base::batch::STORED_LIMITS;
use kontiki_base::filters::{self, YIELD_STEPS, YieldBudget};
use kontiki_base::options::bounds::BATCH_BYTES_MAX;
use kontiki_filter::{Evaluation, Filter, Meta};
use kontiki_records::{BatchBuilder, Compression, Decompressor, Limits, RecordRef};
use kontiki_shards::Node;
use kontiki_shards::leader_read::{
    ReadAhead, ReadContext, ReadOutput, StorageResult, absent_error, deleted_error, is_purged,
};
use kontiki_shards::wire::{
    Attach, Isolation, Positions, Response, Select, SelectPart, SelectedPart, SelectedRecords,
};
use kontiki_state::partition::read::{self, BatchReadPlan, FetchLimit};
use kontiki_state::partition::{ExpiredRange, PositionKey};
use kontiki_storage::View;
use kontiki_storage::id::{Offset, PartitionId, SubscriptionId};
use kontiki_storage::key::Space;
use tokio::time::Instant;

use crate::Log;
use crate::isolation::{IsolatedView, VisibleBatches, readable_end};

/// Maximum time that one request spends evaluating filters.
const EXAMINED_MAX: Duration = Duration::from_millis(200);
/// Fixed cost of examining one record, in filter evaluation steps. With this value, the task yields
/// after at most 64 records.
const RECORD_STEPS: u64 = YIELD_STEPS / 64;
/// Decompressing this many bytes counts as the same work as examining one record.
const RECORD_WORK_BYTES: usize = 16 << 10;

/// The batches to examine in one partition, or the partition's error.
enum PartitionPlan {
    /// Batches starting at offset `from`; `end` is the log end offset. Retention has deleted
    /// the `expired` offsets of the request.
    Read { from: Offset, end: Offset, expired: ExpiredRange, visible: VisibleBatches },
    /// The partition cannot be read: it is deleted or moving, or belongs to a queue.
    Failed(Error),
}

/// The record batches that one subscription request will filter, all read from one storage
/// snapshot. Partitions without new records are omitted.
struct SelectPlan {
    parts: Vec<(PartitionId, PartitionPlan)>,
    bytes: u64,
    /// Maximum total size of the batches to filter. A single batch may exceed it.
    bytes_max: u64,
}

pub(super) async fn select(
    log: &Log,
    reading: &ReadContext<'_>,
    select: &Select,
) -> Result<ReadOutput, Error> {
    let filter = select.filter.as_ref().map(|text| log.filters.get_or_compile(text)).transpose()?;
    // Keep compaction from moving payloads or removing their segment files during the read.
    let _pin = log.node.payloads.pin();
    let until = reading.started + Duration::from_millis(select.wait_ms.into());
    let until = until.min(reading.deadline);
    let turn = log.node.reads.rotation();
    let isolation =
        if select.is_uncommitted { Isolation::Uncommitted } else { Isolation::Filtered };
    let (mut watch, mut ticket) = (None, None);
    let plan = loop {
        let planned = |view: &dyn View, space: Space| {
            let rows = IsolatedView::new(reading.replica, view, space, isolation);
            plan_select(log, rows, select, turn)
        };
        kontiki_storage::cold::admit(reading.deadline).await;
        let found = reading.read_confirmed(planned).await?;
        let now = Instant::now();
        if !found.parts.is_empty() || now >= until || log.node.is_stopping() {
            break found;
        }
        let Some(watch) = &watch else {
            // Start watching for appends, then read again in case one happened in between.
            watch = Some(reading.watch(select.partitions.iter().map(|part| part.partition)));
            continue;
        };
        if ticket.is_none() {
            ticket = Some(log.node.reads.wait_permit()?);
        }
        reading.wait(watch, (now + log.node.reads.recheck_interval()).min(until)).await;
    };
    drop(ticket);
    respond(log, reading, filter.as_ref(), plan).await
}

fn plan_select(
    log: &Log,
    mut rows: IsolatedView<'_>,
    select: &Select,
    turn: usize,
) -> StorageResult<SelectPlan> {
    let bytes_max = u64::from(select.max_bytes.min(log.node.options.subscribe.examined_bytes));
    let mut plan = SelectPlan { parts: Vec::new(), bytes: 0, bytes_max };
    let begin = turn.checked_rem(select.partitions.len()).unwrap_or(0);
    let (before, after) = select.partitions.split_at(begin);
    for part in after.iter().chain(before) {
        let id = PartitionId(part.partition);
        let left = bytes_max.saturating_sub(plan.bytes);
        let at_most = if plan.bytes == 0 { left.max(1) } else { left };
        if let Some(found) = plan_partition(log, &mut rows, select, *part, at_most)? {
            if let PartitionPlan::Read { visible, .. } = &found {
                let bytes = visible.batches.iter().map(|batch| batch.row.payload.len() as u64);
                plan.bytes += bytes.sum::<u64>();
            }
            plan.parts.push((id, found));
        }
    }
    Ok(plan)
}

/// Returns the batches of one partition that the filter must examine, or the partition's error.
/// `None` if the partition has nothing new.
fn plan_partition(
    log: &Log,
    rows: &mut IsolatedView<'_>,
    select: &Select,
    part: SelectPart,
    bytes_max: u64,
) -> StorageResult<Option<PartitionPlan>> {
    let id = PartitionId(part.partition);
    let state = rows.partition(id)?;
    let (view, space) = (rows.view(), rows.space);
    let Some(state) = state else {
        // The partition may still be being created.
        let known = log.node.catalog.read(|catalog| catalog.partition(id).is_some());
        let is_deleted = !known || is_purged(view, space, id)?;
        return Ok(is_deleted.then(|| PartitionPlan::Failed(deleted_error())));
    };
    if !state.is_live() {
        return Ok(Some(PartitionPlan::Failed(absent_error(&state))));
    }
    if state.kind.is_queue() {
        return Ok(Some(PartitionPlan::Failed(kontiki_state::Rejection::IsAQueue(id).into())));
    }
    let (start, end) = (state.log_start_offset, state.log_end_offset);
    let from = Offset(part.offset).max(start).min(end);
    let mut visible = VisibleBatches::empty(from);
    if from < readable_end(&state, rows.isolation) && bytes_max > 0 {
        let rows_max = log.node.options.fetch.rows_max;
        let limit = FetchLimit { bytes_max, rows_max };
        match read::batches_from(view, space, id, &state, from, limit)? {
            BatchReadPlan::Batches(found) => visible = rows.visible(id, &state, from, found)?,
            // The offset is no longer within the log. Return no batches; the next request handles
            // the new bounds.
            BatchReadPlan::BelowStart | BatchReadPlan::AboveEnd => {}
        }
    }
    visible.batches.retain(|batch| !batch.is_marker());
    let moved = visible.next.0 != part.offset;
    let expired = ExpiredRange { start: part.offset, end: state.expired_to };
    if let Some(subscription) = select.subscription.map(SubscriptionId) {
        log.note_reader(PositionKey { partition: id, subscription }, part.offset, expired);
    }
    Ok(moved.then_some(PartitionPlan::Read { from, end, expired, visible }))
}

async fn respond(
    log: &Log,
    reading: &ReadContext<'_>,
    filter: Option<&Filter>,
    plan: SelectPlan,
) -> Result<ReadOutput, Error> {
    let share = log.node.reads.reserve(plan.bytes)?;
    let mut payloads = Vec::new();
    let mut parts = Vec::with_capacity(plan.parts.len());
    let mut budget = Budget::new(log, plan.bytes_max);
    let mut ahead = plan.read_ahead();
    for (id, planned) in plan.parts {
        let failed = |error: Error| SelectedPart::Failed { partition: id.0, failed: error.into() };
        let (from, end, expired, visible) = match planned {
            PartitionPlan::Read { from, end, expired, visible } => (from, end, expired, visible),
            PartitionPlan::Failed(error) => {
                parts.push(failed(error));
                continue;
            }
        };
        // An unknown partition means that this node or the requesting node has a stale catalog. The
        // error makes the requesting node check its catalog before it retries.
        let Some((topic, partition)) = topic_and_index(&log.node, id) else {
            parts.push(failed(deleted_error()));
            continue;
        };
        let meta = Meta { topic: &topic, partition, ..Meta::default() };
        let mut selected = empty_selection(id, from, end, expired);
        let mut damage = None;
        for batch in visible.batches {
            if ahead.is_late(reading, &batch) {
                budget.records = 0;
            }
            if budget.is_spent() {
                break;
            }
            let next = batch.next_offset();
            let stored = match ahead.batch(reading, batch).await {
                Err(error) if error.is_damaged_batch() => {
                    damage = Some(error);
                    break;
                }
                stored => stored?,
            };
            let chosen = budget.filter_batch(&stored, filter, meta, &mut selected).await?;
            if let Some((bytes, offsets)) = chosen {
                payloads.push(share.attach(bytes));
                selected.batches.push(offsets);
            }
            if budget.is_spent() || budget.exceeded.is_some() {
                break;
            }
            selected.next_offset = next.0;
        }
        let exceeded = budget.exceeded.take();
        if !budget.is_spent() && damage.is_none() && exceeded.is_none() {
            selected.next_offset = visible.next.0;
        }
        // The records before a damaged batch or an undecided record are returned first.
        let damage = damage.filter(|_| selected.next_offset == from.0);
        let exceeded = exceeded.filter(|_| selected.next_offset == expired.start);
        parts.push(damage.or(exceeded).map_or(SelectedPart::Done(selected), failed));
    }
    Ok(ReadOutput { response: Response::Selected(parts), payloads })
}

fn empty_selection(
    id: PartitionId,
    from: Offset,
    end: Offset,
    expired: ExpiredRange,
) -> SelectedRecords {
    SelectedRecords {
        partition: id.0,
        next_offset: from.0,
        end_offset: end.0,
        missed: Some(super::missed_in(expired)).filter(|missed| *missed > 0),
        expired_to: (expired.start < expired.end).then_some(expired.end),
        ..SelectedRecords::default()
    }
}

pub(super) fn topic_and_index(node: &Node, id: PartitionId) -> Option<(String, u32)> {
    node.catalog.read(|catalog| {
        let location = catalog.partition(id)?;
        Some((catalog.topic(location.topic)?.name.clone(), location.index))
    })
}

impl SelectPlan {
    fn read_ahead(&self) -> ReadAhead {
        let batches = self.parts.iter().flat_map(|(_, part)| match part {
            PartitionPlan::Read { visible, .. } => &visible.batches[..],
            PartitionPlan::Failed(_) => &[],
        });
        ReadAhead::of(batches).reserved()
    }
}

/// The work that one request may still do.
struct Budget {
    /// Number of records that the request may still examine; 0 ends the request.
    records: usize,
    /// Remaining byte budget for the matching records that are copied into the response.
    bytes: usize,
    /// Whether the response already contains a matching record.
    has_selection: bool,
    /// The resource limit that the filter reached on the next record of the current partition.
    exceeded: Option<Error>,
    until: Instant,
    turn: YieldBudget,
    decompressor: Decompressor,
    decompressed_bytes_max: u32,
}

impl Budget {
    fn new(log: &Log, bytes_max: u64) -> Self {
        Self {
            records: log.node.options.subscribe.examined_records,
            bytes: usize::try_from(bytes_max).unwrap_or(usize::MAX),
            has_selection: false,
            exceeded: None,
            until: Instant::now() + EXAMINED_MAX,
            turn: YieldBudget::default(),
            decompressor: Decompressor::default(),
            decompressed_bytes_max: log.node.options.produce.decompressed_bytes_max,
        }
    }

    fn is_spent(&self) -> bool {
        self.records == 0
    }

    /// Filters a batch, starting at `selected.next_offset`. Returns a batch of the matching records
    /// and their offsets; the offsets are omitted if the batch is unchanged. If the request reaches
    /// its work limit, `selected.next_offset` is where to continue.
    async fn filter_batch(
        &mut self,
        batch: &kontiki_records::Batch,
        filter: Option<&Filter>,
        meta: Meta<'_>,
        selected: &mut SelectedRecords,
    ) -> Result<Option<(Bytes, Vec<u64>)>, Error> {
        let header = batch.header();
        let base = u64::try_from(header.base_offset).unwrap_or(0);
        if filter.is_none() && base >= selected.next_offset {
            let count = usize::try_from(header.record_count).unwrap_or(usize::MAX);
            // Keep the record budget above 0. At 0, the caller would assume that this batch was
            // only partly returned, and would not advance past it.
            self.records = self.records.saturating_sub(count).max(1);
            return Ok(Some((batch.bytes().clone(), Vec::new())));
        }
        let limits =
            Limits { decompressed_bytes_max: self.decompressed_bytes_max, ..STORED_LIMITS };
        let bytes = batch.decompressed(&limits, &mut self.decompressor)?;
        let mut builder = BatchBuilder::new(STORED_LIMITS);
        let mut offsets = Vec::new();
        for record in batch.record_refs(&bytes, &limits) {
            let record = record?;
            let offset = u64::try_from(record.offset).unwrap_or(0);
            if offset < selected.next_offset {
                continue;
            }
            self.account_work(RECORD_STEPS).await;
            if self.is_spent() {
                break;
            }
            let Evaluation { matches, steps } = evaluate(filter, &record, meta).await;
            match filters::verdict(matches) {
                Ok(Some(true)) => {
                    let headers: Vec<_> = record.headers.iter().collect();
                    if !self.reserve_bytes(&record, &headers) {
                        break;
                    }
                    let headers = headers.iter().copied();
                    builder.push_with(record.timestamp, record.key, record.value, headers)?;
                    offsets.push(offset);
                }
                Ok(Some(false)) => selected.unmatched += 1,
                Ok(None) => {
                    selected.failed += 1;
                    selected.failed_offsets.push(offset);
                }
                Err(error) => {
                    selected.next_offset = offset;
                    self.stop(error, meta, steps).await;
                    break;
                }
            }
            self.records -= 1;
            selected.next_offset = offset + 1;
            self.account_work(steps).await;
        }
        let work = (bytes.len() / RECORD_WORK_BYTES) as u64;
        self.account_work(RECORD_STEPS * work).await;
        if offsets.is_empty() { Ok(None) } else { Ok(Some((encode(builder)?, offsets))) }
    }

    /// Ends the filtering of a partition at a resource limit, which the filter reached in `steps`.
    async fn stop(&mut self, error: Error, meta: Meta<'_>, steps: u64) {
        let Meta { topic, partition, .. } = meta;
        self.exceeded = Some(error.about(format_args!("partition {partition} of {topic:?}")));
        self.account_work(steps).await;
    }

    /// Reserves space in the response for a matching record. If it does not fit, stops the
    /// filtering and returns false.
    fn reserve_bytes(
        &mut self,
        record: &RecordRef<'_>,
        headers: &[(&[u8], Option<&[u8]>)],
    ) -> bool {
        let of = |part: Option<&[u8]>| part.map_or(0, <[u8]>::len);
        let headers = headers.iter().map(|(name, value)| name.len() + of(*value));
        let bytes = of(record.key) + of(record.value) + headers.sum::<usize>();
        if self.has_selection && bytes > self.bytes {
            self.records = 0;
            return false;
        }
        self.has_selection = true;
        self.bytes = self.bytes.saturating_sub(bytes);
        true
    }

    /// Counts `steps` of filter work, and periodically yields to other tasks. Stops the filtering
    /// once the request's time limit has passed.
    async fn account_work(&mut self, steps: u64) {
        if self.turn.consume(steps).await && Instant::now() >= self.until {
            self.records = 0;
        }
    }
}

/// Encodes the matching records of a batch. A record that was stored compressed can exceed the size
/// limit of a batch, and thus that of a message between nodes, unless it is compressed again.
fn encode(mut matching: BatchBuilder) -> Result<Bytes, Error> {
    let fits = matching.bytes() <= BATCH_BYTES_MAX as usize;
    let compression = if fits { Compression::None } else { Compression::Zstd };
    Ok(matching.finish(compression, None)?.into_bytes())
}

pub(crate) struct RecordHeaders<'r>(pub(crate) &'r RecordRef<'r>);

impl kontiki_filter::Headers for RecordHeaders<'_> {
    fn visit<'a>(&'a self, visitor: &mut dyn FnMut(&'a str, &'a [u8])) {
        for (name, value) in self.0.headers.iter() {
            if let Ok(name) = std::str::from_utf8(name) {
                visitor(name, value.unwrap_or_default());
            }
        }
    }
}

async fn evaluate(filter: Option<&Filter>, record: &RecordRef<'_>, meta: Meta<'_>) -> Evaluation {
    let Some(filter) = filter else { return Evaluation { matches: Ok(true), steps: 0 } };
    let offset = u64::try_from(record.offset).unwrap_or(0);
    let meta = Meta { offset, timestamp_ms: record.timestamp, ..meta };
    let headers = RecordHeaders(record);
    let body = record.value.unwrap_or_default();
    let route = || filter.route(&kontiki_filter::Message::new(&headers, record.key, body, meta));
    filters::run(filters::message_bytes(&headers, record.key, body), route).await
}

/// Returns a durable subscription's committed positions in the requested partitions.
pub(super) async fn positions(
    reading: &ReadContext<'_>,
    request: &Positions,
) -> Result<ReadOutput, Error> {
    let subscription = SubscriptionId(request.subscription);
    let planned = |view: &dyn View, space: Space| {
        let one = |id: &u64| {
            let position = read::position(view, space, PartitionId(*id), subscription)?;
            Ok(position.map(|position| position.offset.0))
        };
        request.partitions.iter().map(one).collect::<StorageResult<Vec<_>>>()
    };
    // A copy that is being written or removed lacks positions.
    let ids = || request.partitions.iter().copied().map(PartitionId).collect::<Vec<_>>();
    reading.check_hosted(ids()).await?;
    let found = reading.read_confirmed(planned).await?;
    reading.check_hosted(ids()).await?;
    Ok(Response::Positions(found).into())
}

/// Handles a request to become the consumer of a durable subscription. Runs on the catalog's
/// leader.
pub(super) async fn attach(
    log: &Log,
    reading: &ReadContext<'_>,
    attach: Attach,
) -> Result<ReadOutput, Error> {
    reading.read_confirmed(|_, _| Ok(())).await?;
    let term = reading.replica.role().term;
    let attached = log.attachments.handle(term, attach, Instant::now())?;
    Ok(Response::Attached(attached).into())
}

#[cfg(test)]
mod tests;
