//! Replaces unreadable batch rows with rows whose payload is lost, so that they can be skipped like
//! any lost batch.
//!
//! The boundaries of the lost batches are unknown, so each run of missing offsets gets one row.
//! The result differs from the other replicas, so they must copy it, if there are any.

use std::ops::Range;

use bytes::Bytes;
use kontiki_storage::engine::{KeyRange, Order, Row, ScanLimit};
use kontiki_storage::id::{Offset, PartitionId, SegmentId};
use kontiki_storage::key::index::IndexKeys;
use kontiki_storage::key::{self, Space};
use kontiki_storage::payload::{PayloadLocation, PayloadRef};
use kontiki_storage::row::{BatchRow, RowProducer, Sizes};
use kontiki_storage::{Engine, Error, Family, View, WriteBatch};

use crate::partition::erasure::{Deletions, partly_settled};
use crate::partition::events::read::EventIndex;
use crate::partition::moves::Stage;
use crate::partition::read::{self, Batch};
use crate::partition::transaction::{STAGED, marker};
use crate::partition::{CompactionState, PartitionState, Phase, ProducerEpoch, decode_batch};
use crate::queue;
use crate::transaction_id::{Decision, ProducerIdentity};

/// The maximum number of offsets in a lost batch, and of consecutive point reads without a result.
const RUN_MAX: u32 = 1 << 20;

const PAGE: ScanLimit = ScanLimit { rows: 1_024, bytes: 1 << 20 };

/// Whether the `gaps` of a shard's state can have held only the batches of partitions.
pub fn can_fill(space: Space, gaps: &[KeyRange]) -> bool {
    let first = key::batch(space, STAGED, Offset(u64::MAX));
    gaps.iter().all(|gap| gap.start >= first && gap.end <= key::payload_owners(space).end)
}

/// Copies the rows in `gaps` that are in other files of the store `source` than the damaged one.
pub fn keep_readable(
    source: &dyn View,
    engine: &dyn Engine,
    space: Space,
    gaps: &[KeyRange],
) -> Result<(), Error> {
    for partition in affected(engine, space, gaps, 0)? {
        for run in partition.survey()?.runs {
            partition.copy_readable(source, run.offsets)?;
        }
    }
    Ok(())
}

/// Whether the state lacks a batch row of another replica, which is `lag_ms` behind it. That
/// replica may still have batches that this one has deleted, and may have newer ones.
///
/// # Errors
/// Storage errors, or the row may have records that must not reappear.
pub fn is_missing(view: &dyn View, space: Space, row: &Row, lag_ms: i64) -> Result<bool, Error> {
    let batch = decode_batch(space.shard, row)?;
    let Some(id) = key::partition_of(&row.0) else { return Ok(false) };
    let Some(state) = read::partition(view, space, id)?.filter(is_readable) else {
        return Ok(false);
    };
    let (from, to) = (batch.base_offset, batch.next_offset());
    let previous = read::batch_before(view, space, id, batch.last_offset())?;
    let is_present = previous.is_some_and(|it| it.next_offset() > from);
    if is_present || from < state.first_base_offset || to > state.log_end_offset {
        return Ok(false);
    }
    if state.kind.is_queue() {
        let settled = count_settled(view, space, id, from.0..to.0)?;
        return Ok(settled.is_some_and(|count| u64::from(count) < to.0 - from.0));
    }
    let is_compacted = state.compaction.as_ref().is_some_and(|it| from < it.compacted_to);
    let count = u64::from(batch.row.record_count);
    let is_usable = if !state.settings.event_store {
        // Older records are harmless while the tombstones and abort markers for them remain.
        !is_compacted || lag_ms <= state.settings.delete_retention_ms
    } else if is_compacted || count < to.0 - from.0 {
        let index = EventIndex { view, keys: IndexKeys { space, partition: id } };
        match index.events_of(&batch)?.len() as u64 {
            0 => return Ok(false),
            events => events == count,
        }
    } else {
        true
    };
    let reason = || format!("the only copy of offset {from} of partition {id} may be outdated");
    is_usable.then_some(true).ok_or_else(|| Error::corrupt_row(space.shard, "batch", reason()))
}

/// Stores rows of lost batches for the offsets that are missing in `gaps`. `now_ms` is the time of
/// the last applied command.
///
/// # Errors
/// Storage errors, or a missing batch may not be older than `lost_before_ms`.
pub fn fill(
    engine: &dyn Engine,
    space: Space,
    gaps: &[KeyRange],
    now_ms: i64,
    lost_before_ms: i64,
) -> Result<(), Error> {
    let mut partitions = affected(engine, space, gaps, now_ms)?.into_iter();
    partitions.try_for_each(|partition| {
        if partition.state.is_moving() && !partition.state.is_complete_copy() {
            return partition.fence_copy();
        }
        Partition { lost_before_ms, ..partition }.fill()
    })
}

/// Returns the partitions whose batch rows overlap with a gap.
fn affected<'a>(
    engine: &'a dyn Engine,
    space: Space,
    gaps: &'a [KeyRange],
    now_ms: i64,
) -> Result<Vec<Partition<'a>>, Error> {
    let all = read::partitions(engine, space, None, usize::MAX)?.into_iter();
    let affected = all.filter(|(id, _)| {
        let rows = key::batches(space, *id, Offset(0), Offset(u64::MAX));
        gaps.iter().any(|gap| gap.overlaps(&rows))
    });
    let lost_before_ms = i64::MAX;
    let partition =
        |(id, state)| Partition { engine, space, id, state, gaps, now_ms, lost_before_ms };
    Ok(affected.map(partition).collect())
}

fn is_readable(state: &PartitionState) -> bool {
    matches!(state.phase, Phase::Live | Phase::Draining { .. }) || state.is_complete_copy()
}

/// Returns the number of settled messages among `offsets`; `None` if the queue does not exist.
fn count_settled(
    view: &dyn View,
    space: Space,
    id: PartitionId,
    offsets: Range<u64>,
) -> Result<Option<u32>, Error> {
    let Some(state) = queue::read::queue(view, space, id)? else { return Ok(None) };
    let mut settled = 0;
    for offset in offsets.map(Offset) {
        let message = queue::read::message_state(view, space, id, &state, offset)?;
        settled += u32::from(message.is_none());
    }
    Ok(Some(settled))
}

/// Returns a location that no segment file has, and whose checksum no payload matches. It differs
/// between batches, because a node records damage by location.
fn lost_location(partition: PartitionId, base_offset: u64) -> PayloadLocation {
    let offset = u32::try_from(base_offset & u64::from(u32::MAX)).expect("the value is masked");
    PayloadLocation { segment: SegmentId(partition.0 | 1 << 63), offset, length: 0, crc: 1 }
}

struct Partition<'a> {
    engine: &'a dyn Engine,
    space: Space,
    id: PartitionId,
    state: PartitionState,
    gaps: &'a [KeyRange],
    now_ms: i64,
    lost_before_ms: i64,
}

/// Consecutive offsets without a row.
struct Run {
    offsets: Range<u64>,
    /// The running maximum timestamp and the append time of the next batch. With earlier times,
    /// retention could delete the lost records before they are due, and thus hide their loss.
    times: (i64, i64),
}

impl Run {
    /// Returns parts of at most [`RUN_MAX`] offsets, which bounds the payload that skips each.
    fn split(&self) -> impl Iterator<Item = Self> {
        let part = |start: u64| start..self.offsets.end.min(start + u64::from(RUN_MAX));
        let starts = self.offsets.clone().step_by(RUN_MAX as usize);
        starts.map(move |start| Self { offsets: part(start), times: self.times })
    }
}

/// The totals of a partition's stored batches, and the offsets that its gaps may have held.
#[derive(Default)]
struct Survey {
    first: Option<Offset>,
    batches: u64,
    bytes: u64,
    runs: Vec<Run>,
}

impl Partition<'_> {
    fn fill(mut self) -> Result<(), Error> {
        let Survey { runs, bytes, .. } = self.survey()?;
        if is_readable(&self.state) {
            let offsets: u64 = runs.iter().map(|run| run.offsets.end - run.offsets.start).sum();
            let average = (self.state.bytes.max(bytes) - bytes) / offsets.max(1);
            for run in runs.iter().flat_map(Run::split) {
                self.replace(&run, u32::try_from(average).unwrap_or(u32::MAX))?;
            }
            self.reopen_erasures()?;
        } else if !self.state.kind.is_queue() {
            // The removal of a deleted topic's batches requires that they are consecutive.
            for run in runs.iter().flat_map(Run::split) {
                self.put_batch(&self.placeholder(&run, run.offsets.clone()))?;
            }
        }
        // Another replica may have provided records that an earlier sweep had removed here.
        if self.state.settings.cleanup_policy.compacts()
            && let Some(it) = &mut self.state.compaction
        {
            **it = CompactionState { compacted_to: it.compacted_to, ..CompactionState::default() };
        }
        let Survey { first, batches, bytes, .. } = self.survey()?;
        self.state.first_base_offset = first.unwrap_or(self.state.log_end_offset);
        (self.state.batches, self.state.bytes) = (batches, bytes);
        self.state.bound_compaction();
        self.put(key::partition(self.space, self.id), self.state.encode())
    }

    /// Makes the further steps of a move to this replica fail, because its copy now lacks rows.
    fn fence_copy(mut self) -> Result<(), Error> {
        let stage = self.state.moves.as_mut().and_then(|moves| moves.stage.as_mut());
        if let Some((_, Stage::Incoming(incoming))) = stage {
            incoming.attempt = u64::MAX;
        }
        self.put(key::partition(self.space, self.id), self.state.encode())
    }

    /// Lets erasure visit the batches that another replica has provided before it erased them.
    fn reopen_erasures(&self) -> Result<(), Error> {
        let Self { engine, space, id, .. } = *self;
        let mut from = Offset(0);
        loop {
            let page = partly_settled(engine, space, id, (from, Offset(u64::MAX)), PAGE.rows)?;
            let Some((last, _)) = page.last() else { return Ok(()) };
            from = Offset(last.0 + 1);
            for (base_offset, deletions) in page.into_iter().filter(|it| it.1.oldest_ms.is_none()) {
                let row = engine.get(Family::State, &key::batch(space, id, base_offset))?;
                let erased = row.map(|row| BatchRow::decode(&row)).transpose()?.map(|it| it.erased);
                if erased.is_some_and(|erased| erased < deletions.count) {
                    let reopened = Deletions { oldest_ms: Some(0), ..deletions };
                    let row = reopened.encode(read::level(engine, space)?);
                    self.put(key::queue::settled(space, id, base_offset), row)?;
                }
            }
        }
    }

    fn survey(&self) -> Result<Survey, Error> {
        let (mut survey, mut next) = (Survey::default(), self.state.first_base_offset);
        let mut rest = key::batches(self.space, self.id, Offset(0), Offset(u64::MAX));
        loop {
            let page = self.engine.scan(Family::State, rest.clone(), Order::Forward, PAGE)?;
            let Some((last, _)) = page.last() else { break };
            rest = rest.after(last);
            for row in &page {
                let batch = decode_batch(self.space.shard, row)?;
                let times = (batch.row.running_max_timestamp, batch.row.append_time);
                survey.runs.extend(self.runs(next, batch.base_offset, times));
                survey.first.get_or_insert(batch.base_offset);
                survey.batches += 1;
                survey.bytes += batch.row.payload.len() as u64;
                next = batch.next_offset();
            }
        }
        let times = (self.state.running_max_timestamp, self.now_ms);
        survey.runs.extend(self.runs(next, self.state.log_end_offset, times));
        Ok(survey)
    }

    /// Returns the offsets between two batches whose rows may be lost.
    fn runs(&self, from: Offset, to: Offset, times: (i64, i64)) -> impl Iterator<Item = Run> {
        self.state.jumps.used(from.0..to.0).filter_map(move |offsets| {
            let rows =
                key::batches(self.space, self.id, Offset(offsets.start), Offset(offsets.end));
            self.gaps.iter().any(|gap| gap.overlaps(&rows)).then_some(Run { offsets, times })
        })
    }

    fn copy_readable(&self, source: &dyn View, offsets: Range<u64>) -> Result<(), Error> {
        let (mut offset, mut misses) = (offsets.start, 0);
        while offset < offsets.end && misses < RUN_MAX {
            let row_key = key::batch(self.space, self.id, Offset(offset));
            match source.get(Family::State, &row_key) {
                Ok(Some(row)) => {
                    offset += u64::from(BatchRow::decode(&row)?.last_offset_delta);
                    misses = 0;
                    self.put(row_key, row)?;
                }
                Ok(None) | Err(Error::Corrupt { .. }) => misses += 1,
                Err(error) => return Err(error),
            }
            offset += 1;
        }
        Ok(())
    }

    /// Stores the rows for a run. `size` is the estimated size of a queue's message.
    fn replace(&self, run: &Run, size: u32) -> Result<(), Error> {
        let (from, to) = (Offset(run.offsets.start), Offset(run.offsets.end));
        if self.state.kind.is_queue() {
            return self.replace_messages(run, size);
        }
        if self.state.settings.event_store {
            let mut batch = self.placeholder(run, run.offsets.clone());
            let keys = IndexKeys { space: self.space, partition: self.id };
            let events = EventIndex { view: self.engine, keys }.events_of(&batch)?.len();
            batch.row.record_count = u32::try_from(events).expect("at most one for each offset");
            return if events == 0 { Ok(()) } else { self.put_batch(&batch) };
        }
        // Without its abort marker, consumers would also drop the producer's later transactions.
        let mut aborted = read::aborted(self.engine, self.space, self.id, from, to)?;
        aborted.retain(|it| it.marker_offset < to);
        aborted.sort_by_key(|it| it.marker_offset);
        let mut next = from.0;
        for range in aborted {
            let (at, id) = (range.marker_offset.0, range.producer);
            if next < at {
                self.put_batch(&self.placeholder(run, next..at))?;
            }
            next = at + 1;
            let mut batch = self.placeholder(run, at..next);
            let producer = ProducerIdentity { id, epoch: ProducerEpoch(0) };
            let (_, bytes) = marker::encode(producer, Decision::Abort, batch.row.append_time);
            (batch.row.payload, batch.row.max_timestamp) = (PayloadRef::Inline(bytes), -1);
            batch.row.producer =
                Some(RowProducer { id, epoch: 0, base_sequence: marker::SEQUENCE.0 });
            self.put_batch(&batch)?;
        }
        if next < to.0 { self.put_batch(&self.placeholder(run, next..to.0)) } else { Ok(()) }
    }

    fn replace_messages(&self, run: &Run, size: u32) -> Result<(), Error> {
        let Self { engine, space, id, .. } = *self;
        let Some(settled) = count_settled(engine, space, id, run.offsets.clone())? else {
            return Ok(());
        };
        let mut batch = self.placeholder(run, run.offsets.clone());
        batch.row.sizes = Sizes::new(&[size]);
        let (from, to) = (batch.base_offset, batch.next_offset());
        let mut rows = WriteBatch::new();
        rows.delete_range(Family::State, key::queue::settled_range(space, id, from, to));
        engine.write(rows)?;
        if settled == batch.row.record_count {
            return Ok(());
        }
        if settled > 0 {
            let deletions = Deletions::default().raised_to(settled, batch.row.append_time);
            let row = deletions.encode(read::level(engine, space)?);
            self.put(key::queue::settled(space, id, from), row)?;
        }
        self.put_batch(&batch)
    }

    fn placeholder(&self, run: &Run, offsets: Range<u64>) -> Batch {
        let count = u32::try_from(offsets.end - offsets.start).expect("runs are split");
        let (timestamp, append_time) = run.times;
        let row = BatchRow {
            payload: PayloadRef::Stored(lost_location(self.id, offsets.start)),
            last_offset_delta: count - 1,
            record_count: count,
            max_timestamp: timestamp,
            running_max_timestamp: timestamp,
            leader_epoch: 0,
            append_time,
            producer: None,
            sizes: Sizes::default(),
            erased: 0,
        };
        Batch { base_offset: Offset(offsets.start), row }
    }

    fn put_batch(&self, batch: &Batch) -> Result<(), Error> {
        if batch.row.append_time >= self.lost_before_ms && is_readable(&self.state) {
            let (offset, id) = (batch.base_offset, self.id);
            let reason = format!("offset {offset} of partition {id} may be in another node's log");
            return Err(Error::corrupt_row(self.space.shard, "batch", reason));
        }
        self.put(key::batch(self.space, self.id, batch.base_offset), batch.row.encode())
    }

    fn put(&self, row_key: Bytes, value: Bytes) -> Result<(), Error> {
        let mut rows = WriteBatch::new();
        rows.put(Family::State, row_key, value);
        self.engine.write(rows).map(drop)
    }
}
