//! Replaces unreadable batch rows with rows whose payload is lost, so that they can be skipped like
//! any lost batch.
//!
//! The boundaries of the lost batches are unknown, so each run of missing offsets gets one row.
//! The result differs from the other replicas, so a node may use this only if there are none.

use std::ops::Range;

use bytes::Bytes;
use kontiki_storage::engine::{KeyRange, Order, ScanLimit};
use kontiki_storage::id::{Offset, PartitionId, SegmentId};
use kontiki_storage::key::index::IndexKeys;
use kontiki_storage::key::{self, Space};
use kontiki_storage::payload::{PayloadLocation, PayloadRef};
use kontiki_storage::row::{BatchRow, RowProducer, Sizes};
use kontiki_storage::{Engine, Error, Family, View, WriteBatch};

use crate::partition::erasure::Deletions;
use crate::partition::events::read::EventIndex;
use crate::partition::read::{self, Batch};
use crate::partition::transaction::{STAGED, marker};
use crate::partition::{PartitionState, Phase, ProducerEpoch, decode_batch};
use crate::queue;
use crate::transaction_id::{Decision, ProducerIdentity};

/// The maximum number of consecutive missing offsets that are examined one by one.
const RUN_MAX: u32 = 1 << 20;

const PAGE: ScanLimit = ScanLimit { rows: 1_024, bytes: 1 << 20 };

/// Fills the `gaps` of a shard's state in `engine`. `source` is the damaged store, in which point
/// reads may still reach some of the rows. `now_ms` is the time of the last applied command.
///
/// # Errors
/// Storage errors, or a gap may have held other rows than the batches of partitions.
pub fn fill_gaps(
    source: &dyn View,
    engine: &dyn Engine,
    space: Space,
    gaps: &[KeyRange],
    now_ms: i64,
) -> Result<(), Error> {
    let first = key::batch(space, STAGED, Offset(u64::MAX));
    if gaps.iter().any(|gap| gap.start < first || gap.end > key::payload_owners(space).end) {
        let reason = "rows other than record batches are unreadable";
        return Err(Error::corrupt(format!("the state of shard {}", space.shard), reason));
    }
    for (id, state) in read::partitions(engine, space, None, usize::MAX)? {
        let rows = key::batches(space, id, Offset(0), Offset(u64::MAX));
        if gaps.iter().any(|gap| gap.overlaps(&rows)) {
            Partition { engine, space, id, state, gaps, now_ms }.fill(source)?;
        }
    }
    Ok(())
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
}

/// Consecutive offsets without a row.
struct Run {
    offsets: Range<u64>,
    /// The running maximum timestamp and the append time of the next batch. With earlier times,
    /// retention could delete the lost records before they are due, and thus hide their loss.
    times: (i64, i64),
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
    fn fill(mut self, source: &dyn View) -> Result<(), Error> {
        for run in self.survey()?.runs {
            self.copy_readable(source, run.offsets)?;
        }
        let Survey { runs, bytes, .. } = self.survey()?;
        if matches!(self.state.phase, Phase::Live | Phase::Draining { .. }) {
            let offsets: u64 = runs.iter().map(|run| run.offsets.end - run.offsets.start).sum();
            let average = (self.state.bytes.max(bytes) - bytes) / offsets.max(1);
            for run in &runs {
                self.replace(run, u32::try_from(average).unwrap_or(u32::MAX))?;
            }
        }
        let Survey { first, batches, bytes, .. } = self.survey()?;
        self.state.first_base_offset = first.unwrap_or(self.state.log_end_offset);
        (self.state.batches, self.state.bytes) = (batches, bytes);
        self.state.bound_compaction();
        self.put(key::partition(self.space, self.id), self.state.encode())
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
                survey.runs.extend(self.run(next, batch.base_offset, times));
                survey.first.get_or_insert(batch.base_offset);
                survey.batches += 1;
                survey.bytes += batch.row.payload.len() as u64;
                next = batch.next_offset();
            }
        }
        let times = (self.state.running_max_timestamp, self.now_ms);
        survey.runs.extend(self.run(next, self.state.log_end_offset, times));
        Ok(survey)
    }

    fn run(&self, from: Offset, to: Offset, times: (i64, i64)) -> Option<Run> {
        let rows = key::batches(self.space, self.id, from, to);
        let is_lost = self.gaps.iter().any(|gap| gap.overlaps(&rows));
        is_lost.then_some(Run { offsets: from.0..to.0, times })
    }

    /// Copies the rows that are in other files than the damaged one.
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
            let mut batch = self.placeholder(run, run.offsets.clone())?;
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
                self.put_batch(&self.placeholder(run, next..at)?)?;
            }
            next = at + 1;
            let mut batch = self.placeholder(run, at..next)?;
            let producer = ProducerIdentity { id, epoch: ProducerEpoch(0) };
            let (_, bytes) = marker::encode(producer, Decision::Abort, batch.row.append_time);
            (batch.row.payload, batch.row.max_timestamp) = (PayloadRef::Inline(bytes), -1);
            batch.row.producer =
                Some(RowProducer { id, epoch: 0, base_sequence: marker::SEQUENCE.0 });
            self.put_batch(&batch)?;
        }
        if next < to.0 { self.put_batch(&self.placeholder(run, next..to.0)?) } else { Ok(()) }
    }

    fn replace_messages(&self, run: &Run, size: u32) -> Result<(), Error> {
        let Self { engine, space, id, .. } = *self;
        let Some(state) = queue::read::queue(engine, space, id)? else { return Ok(()) };
        let mut batch = self.placeholder(run, run.offsets.clone())?;
        batch.row.sizes = Sizes::new(&[size]);
        let mut settled = 0;
        for offset in run.offsets.clone().map(Offset) {
            let message = queue::read::message_state(engine, space, id, &state, offset)?;
            settled += u32::from(message.is_none());
        }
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

    fn placeholder(&self, run: &Run, offsets: Range<u64>) -> Result<Batch, Error> {
        let has_payload = self.state.kind.is_queue() || self.state.settings.event_store;
        let limit = if has_payload { RUN_MAX } else { u32::MAX };
        let count = u32::try_from(offsets.end - offsets.start).ok().filter(|it| *it <= limit);
        let reason = || format!("more than {limit} consecutive offsets are unreadable");
        let count = count.ok_or_else(|| Error::corrupt_row(self.space.shard, "batch", reason()))?;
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
        Ok(Batch { base_offset: Offset(offsets.start), row })
    }

    fn put_batch(&self, batch: &Batch) -> Result<(), Error> {
        self.put(key::batch(self.space, self.id, batch.base_offset), batch.row.encode())
    }

    fn put(&self, row_key: Bytes, value: Bytes) -> Result<(), Error> {
        let mut rows = WriteBatch::new();
        rows.put(Family::State, row_key, value);
        self.engine.write(rows).map(drop)
    }
}
