//! Handles a fetch on a replica: selects the batches, waits for `min_bytes` and reads the
//! payloads.

use bytes::Bytes;
use kontiki_base::discards::Reason;
use kontiki_base::{Code, Error, Kind};
use kontiki_shards::leader_read::{
    RECHECK_INTERVAL, ReadAhead, ReadContext, ReadOutput, StorageResult, deleted_error, is_purged,
};
use kontiki_shards::wire::{Fetch, FetchPart, Fetched, FetchedPart, Isolation, Response};
use kontiki_state::Rejection::IsAQueue;
use kontiki_state::partition::read::{self, AbortedRange, Batch, BatchReadPlan, FetchLimit};
use kontiki_state::partition::{ExpiredRange, PartitionState};
use kontiki_storage::View;
use kontiki_storage::id::{Offset, PartitionId};
use kontiki_storage::key::Space;
use tokio::time::Instant;

use super::Followers;
use crate::fetch::{ByteAllowance, ByteBudget};
use crate::isolation::{IsolatedView, VisibleBatches, readable_end, unstable_from};

/// Payload bytes to read before yielding to other tasks.
const YIELD_BYTES: usize = 1 << 20;

/// The batches that a fetch selected in one partition, or the reason why there are none.
enum PartitionPlan {
    Read {
        state: PartitionState,
        visible: VisibleBatches,
    },
    Deleted,
    /// The partition is moving, or has moved to another shard.
    Moved,
    OutOfRange(PartitionState),
    /// The partition belongs to a queue, whose messages cannot be fetched.
    Queue,
    /// The partition does not exist on this shard, or not yet.
    Missing,
}

impl PartitionPlan {
    fn batches(&self) -> &[Batch] {
        if let Self::Read { visible, .. } = self { &visible.batches } else { &[] }
    }
}

/// The batches selected in all partitions of a fetch, from one consistent view.
struct FetchPlan {
    parts: Vec<PartitionPlan>,
    bytes: u64,
    /// Whether to respond without waiting for `min_bytes`: a partition has an error, has more
    /// records than the response can hold, or has only records that the reader must skip.
    complete: bool,
    missing: bool,
}

/// Without `followers`, the replica must be the leader.
pub(super) async fn fetch(
    reading: &ReadContext<'_>,
    fetch: &Fetch,
    followers: Option<&Followers>,
) -> Result<ReadOutput, Error> {
    let node = reading.node;
    // Keep the payloads from being moved or deleted on disk while this fetch reads them.
    let _pin = node.payloads.pin();
    let rows_max = node.options.fetch.rows_max;
    let max_wait = std::time::Duration::from_millis(fetch.wait_ms.into());
    let until = (reading.started + max_wait).min(reading.deadline);
    let options = PlanOptions { rows_max, turn: node.reads.rotation() };
    let isolation = fetch.isolation.unwrap_or_default();
    let planned = |view: &dyn View, space: Space| {
        plan_fetch(IsolatedView::new(reading.replica, view, space, isolation), fetch, options)
    };
    let (mut watch, mut ticket) = (None, None);
    let plan = loop {
        kontiki_storage::cold::admit(reading.deadline).await;
        let mut found = match followers {
            None => reading.read_confirmed(planned).await?,
            Some(followers) => {
                Box::pin(followers.check(reading)).await?;
                reading.check_corruption(reading.read_rows(planned)).await?
            }
        };
        if found.parts.iter().any(|part| matches!(part, PartitionPlan::OutOfRange(_))) {
            found = Box::pin(plan_when_current(reading, followers, planned)).await?;
        }
        let now = Instant::now();
        let enough = found.complete || found.bytes >= u64::from(fetch.min_bytes);
        let is_being_created = found.missing && now < reading.creation_deadline();
        let wait = is_being_created || (!enough && !found.missing && now < until);
        if !wait || node.is_stopping() {
            break found;
        }
        let Some(watch) = &watch else {
            // Subscribe to appends, then read again, in case records arrived just before
            // subscribing.
            watch = Some(reading.watch(fetch.partitions.iter().map(|part| part.partition)));
            continue;
        };
        // Count this fetch toward the node's limit on waiting reads. A fetch with `max_bytes` 0 is
        // exempt, because it needs almost no memory.
        if fetch.max_bytes > 0 && ticket.is_none() {
            ticket = Some(node.reads.wait_permit()?);
        }
        let recheck_at =
            now + if is_being_created { RECHECK_INTERVAL } else { node.reads.recheck_interval() };
        let wake = if is_being_created { recheck_at } else { recheck_at.min(until) };
        match followers {
            None => reading.wait(watch, wake).await,
            Some(_) => drop(tokio::time::timeout_at(wake, watch.changed()).await),
        }
    };
    drop(ticket);
    for (requested, part) in fetch.partitions.iter().zip(&plan.parts) {
        if let (PartitionPlan::OutOfRange(state), None) = (part, followers) {
            count_missed(reading, (requested.partition, state), requested.offset);
        }
    }
    respond(reading, fetch, plan, options.turn).await
}

/// Plans again once the replica has applied all that is committed, because the client may have read
/// further on another one.
async fn plan_when_current(
    reading: &ReadContext<'_>,
    followers: Option<&Followers>,
    planned: impl Fn(&dyn View, Space) -> StorageResult<FetchPlan>,
) -> Result<FetchPlan, Error> {
    match followers {
        None => reading.barrier().await?,
        Some(followers) => followers.catch_up(reading).await?,
    }
    reading.check_corruption(reading.read_rows(planned)).await
}

/// Parameters for selecting the batches of a fetch.
#[derive(Clone, Copy)]
struct PlanOptions {
    /// Maximum number of batches per partition.
    rows_max: usize,
    /// Selects the partition that is read first. It rotates between requests, so that no partition
    /// always uses up the byte limit.
    turn: usize,
}

fn plan_fetch(
    mut rows: IsolatedView<'_>,
    fetch: &Fetch,
    options: PlanOptions,
) -> StorageResult<FetchPlan> {
    let mut states = Vec::with_capacity(fetch.partitions.len());
    for part in &fetch.partitions {
        states.push(rows.partition(PartitionId(part.partition))?);
    }
    let isolation = rows.isolation;
    let byte_limit = |(part, state): (&FetchPart, &Option<PartitionState>)| match state {
        Some(state) if state.is_live() && part.offset < readable_end(state, isolation).0 => {
            part.max_bytes
        }
        Some(_) | None => 0,
    };
    let wanted: Vec<u32> = fetch.partitions.iter().zip(&states).map(byte_limit).collect();
    let mut budget = ByteBudget::new(fetch.max_bytes.into(), wanted, options.turn);
    let mut plan = FetchPlan { bytes: 0, complete: false, missing: false, parts: Vec::new() };
    plan.parts.resize_with(fetch.partitions.len(), || PartitionPlan::Missing);
    while let Some((at, allowed)) = budget.next() {
        let part = &fetch.partitions[at];
        let state = states[at].take();
        let found = plan_partition(&rows, part, state, allowed, options.rows_max)?;
        budget.consume(plan.add(part, &found, isolation));
        plan.parts[at] = found;
    }
    Ok(plan)
}

fn plan_partition(
    rows: &IsolatedView<'_>,
    part: &FetchPart,
    state: Option<PartitionState>,
    allowed: ByteAllowance,
    rows_max: usize,
) -> StorageResult<PartitionPlan> {
    let (view, space, id) = (rows.view(), rows.space, PartitionId(part.partition));
    let Some(state) = state else {
        return Ok(if is_purged(view, space, id)? {
            PartitionPlan::Deleted
        } else {
            PartitionPlan::Missing
        });
    };
    if !state.is_live() {
        return Ok(if state.is_moving() { PartitionPlan::Moved } else { PartitionPlan::Deleted });
    }
    if state.kind.is_queue() {
        return Ok(PartitionPlan::Queue);
    }
    let offset = Offset(part.offset);
    if state.check_offset(id, offset).is_err() {
        return Ok(PartitionPlan::OutOfRange(state));
    }
    if allowed.bytes == 0 || offset >= readable_end(&state, rows.isolation) {
        return Ok(PartitionPlan::Read { state, visible: VisibleBatches::empty(offset) });
    }
    let limit = FetchLimit { bytes_max: allowed.bytes, rows_max };
    match read::batches_from(view, space, id, &state, offset, limit)? {
        BatchReadPlan::Batches(batches) => {
            let mut visible = rows.visible(id, &state, offset, batches)?;
            let fits = |batch: &Batch| batch.row.payload.len() as u64 <= allowed.first;
            if !visible.batches.first().is_none_or(fits) {
                visible = VisibleBatches::empty(offset);
            }
            Ok(PartitionPlan::Read { state, visible })
        }
        BatchReadPlan::AboveEnd => Ok(PartitionPlan::OutOfRange(state)),
        // The requested records were just deleted. Reread the partition's state to report its new
        // log start offset.
        BatchReadPlan::BelowStart => match read::partition(view, space, id)? {
            Some(state) if state.is_live() => Ok(PartitionPlan::OutOfRange(state)),
            Some(state) if state.is_moving() => Ok(PartitionPlan::Moved),
            Some(_) | None => Ok(PartitionPlan::Deleted),
        },
    }
}

impl FetchPlan {
    /// Adds one partition's result to this fetch plan, and returns the size of its batches.
    fn add(&mut self, requested: &FetchPart, part: &PartitionPlan, isolation: Isolation) -> u64 {
        match part {
            PartitionPlan::Missing => {
                self.missing = true;
                0
            }
            PartitionPlan::Deleted
            | PartitionPlan::Moved
            | PartitionPlan::OutOfRange(_)
            | PartitionPlan::Queue => {
                self.complete = true;
                0
            }
            PartitionPlan::Read { state, visible: VisibleBatches { batches, next, .. } } => {
                let bytes = batches.iter().map(|batch| batch.row.payload.len() as u64).sum();
                self.bytes += bytes;
                // Respond at once if the partition has more records than this fetch can return.
                self.complete |= *next < readable_end(state, isolation);
                // Also report skipped offsets at once, because the reader may wait for the end.
                let has_skipped = batches.is_empty() && next.0 > requested.offset;
                self.complete |= has_skipped && isolation == Isolation::Filtered;
                bytes
            }
        }
    }
}

async fn respond(
    reading: &ReadContext<'_>,
    fetch: &Fetch,
    mut plan: FetchPlan,
    turn: usize,
) -> Result<ReadOutput, Error> {
    let share = reading.node.reads.reserve(plan.bytes)?;
    let term = reading.replica.role().term;
    let mut payloads = Vec::new();
    let mut parts: Vec<FetchedPart> = Vec::with_capacity(plan.parts.len());
    // A slow disk cuts the response short, so vary the first partition. The hash prevents a cycle.
    let first = (turn.wrapping_mul(0x9e37_79b9) >> 16) % plan.parts.len().max(1);
    plan.parts.rotate_left(first);
    let mut unyielded = 0;
    let mut ahead = ReadAhead::of(plan.parts.iter().flat_map(PartitionPlan::batches)).reserved();
    for (requested, part) in fetch.partitions.iter().cycle().skip(first).zip(plan.parts) {
        let fetched = match part {
            PartitionPlan::Deleted => Err(deleted_error()),
            PartitionPlan::Moved => Err(Error::moved()),
            PartitionPlan::Queue => Err(IsAQueue(PartitionId(requested.partition)).into()),
            PartitionPlan::Missing => Err(reading.missing_error(requested.partition)),
            PartitionPlan::OutOfRange(state) => Err(out_of_range(requested.offset, &state)),
            PartitionPlan::Read { state, visible } => {
                let VisibleBatches { batches, mut next, mut aborted } = visible;
                let (mut count, mut damage, planned_next) = (0, None, next);
                for batch in batches {
                    let base_offset = batch.base_offset;
                    if ahead.is_late(reading, &batch) {
                        next = base_offset.max(Offset(requested.offset));
                        break;
                    }
                    let bytes = match ahead.batch(reading, batch).await {
                        Ok(batch) => batch.into_bytes(),
                        Err(error) if error.is_damaged_batch() => {
                            (next, damage) = (base_offset, Some(error));
                            break;
                        }
                        Err(error) => return Err(error),
                    };
                    (count, unyielded) = (count + 1, unyielded + bytes.len());
                    payloads.push(share.attach(bytes));
                    if unyielded >= YIELD_BYTES {
                        unyielded = 0;
                        tokio::task::yield_now().await;
                    }
                }
                aborted.retain(|range| next == planned_next || range.first_offset < next);
                let start = |range: &AbortedRange| (range.producer.0, range.first_offset.0);
                let fetched = Fetched {
                    high_watermark: state.log_end_offset.0,
                    log_start_offset: state.log_start_offset.0,
                    leader_epoch: state.epoch(term),
                    next_offset: next.0,
                    batches: count,
                    last_stable_offset: unstable_from(&state),
                    aborted: (!aborted.is_empty()).then(|| aborted.iter().map(start).collect()),
                };
                // The batches before a damaged one are returned first.
                damage.filter(|_| count == 0).map_or(Ok(fetched), Err)
            }
        };
        parts.push(fetched.into());
    }
    Ok(in_request_order(parts, payloads, first))
}

/// Builds the response from partitions that were read starting at the request's position `first`.
fn in_request_order(
    mut parts: Vec<FetchedPart>,
    mut payloads: Vec<Bytes>,
    first: usize,
) -> ReadOutput {
    parts.rotate_right(first);
    let batches = parts[..first].iter().map(|part| match part {
        FetchedPart::Done(fetched) => fetched.batches as usize,
        FetchedPart::Failed(_) => 0,
    });
    payloads.rotate_right(batches.sum());
    ReadOutput { response: Response::Fetched(parts), payloads }
}

fn count_missed(reading: &ReadContext<'_>, (id, state): (u64, &PartitionState), offset: u64) {
    let missed = super::missed_in(ExpiredRange { start: offset, end: state.expired_to });
    if missed > 0
        && let Some((topic, _)) = super::select::topic_and_index(reading.node, PartitionId(id))
    {
        reading.node.discards.record(Reason::Overtaken, &topic, missed);
    }
}

fn out_of_range(offset: u64, state: &PartitionState) -> Error {
    let (start, end) = (state.log_start_offset, state.log_end_offset);
    let detail = format!(
        "offset {offset} is out of range: the log has {start} to {end}; use an offset in this \
         range, or start from the earliest or latest offset"
    );
    let error = Error::new(Kind::NotFound, Code::OFFSET_OUT_OF_RANGE, detail);
    Error { resume_at: Some(start.0), ..error }
}
