//! Collects the events of one page, within limits on their number, their size and the work to find
//! them.
//!
//! A number is a revision in the read of a stream, and otherwise an offset. The selected records
//! are copied into one buffer, so that a page keeps no whole batch in memory for a single event.

use std::ops::Range;
use std::time::Duration;

use bytes::Bytes;
use kontiki_base::Error;
use kontiki_base::batch::STORED_LIMITS;
use kontiki_records::{BatchBuilder, Compression, Decompressor, RecordRef};
use kontiki_shards::ReadReservation;
use kontiki_shards::leader_read::{OpenBatch, ReadAhead, ReadContext};
use kontiki_state::partition::read;
use kontiki_storage::engine::Order;
use kontiki_storage::id::Offset;
use tokio::time::Instant;

use super::query::Summary;
use super::snapshot::Snapshot;
use crate::event::type_of;
use crate::filter::CompiledFilter;
use crate::request::{LIMIT_DEFAULT, Read};

/// Maximum size of a page's records, unless it has only one. An event is about as large in a
/// client's encoding, so a response stays far below gRPC's default limit of 4 MiB.
const BYTES_MAX: u32 = 2 << 20;
/// Upper bounds on the lengths and numbers in a record, and in a header.
const RECORD_OVERHEAD: usize = 36;
const HEADER_OVERHEAD: usize = 10;

/// A page ends after examining this many bytes.
const WORK_BYTES_MAX: usize = 16 << 20;
/// Reading a row counts as examining this many bytes.
const ROW_WORK_BYTES: usize = 512;
/// A page also ends after this time, because a regular expression can be slow on few bytes.
const DURATION_MAX: Duration = Duration::from_secs(2);
/// A read yields to other tasks after working for this long.
const SLICE: Duration = Duration::from_millis(1);

/// Maximum number of cold batches that a read through an index loads together.
const PLANNED_BATCHES_MAX: usize = 32;

/// An event that an index refers to.
#[derive(Debug, Clone, Copy)]
pub(super) struct IndexEntry {
    pub(super) number: u64,
    pub(super) offset: u64,
}

/// Records with their numbers.
type Numbered<'a> = Vec<(u64, RecordRef<'a>)>;

struct LoadedBatch {
    offsets: Range<u64>,
    batch: OpenBatch,
}

impl LoadedBatch {
    /// Returns the records at `offsets`, in ascending order.
    fn between(&self, offsets: &Range<u64>) -> Result<Numbered<'_>, Error> {
        let mut records = self.batch.records();
        records.skip_to(offsets.start.cast_signed());
        let mut found = Vec::new();
        for record in records {
            let record = record?;
            let offset = record.offset.cast_unsigned();
            if offset >= offsets.end {
                break;
            }
            found.push((offset, record));
        }
        Ok(found)
    }

    /// Returns the records of `entries`, which must be in ascending order.
    fn find<'a>(
        &self,
        entries: impl Iterator<Item = &'a IndexEntry>,
    ) -> Result<Numbered<'_>, Error> {
        let mut records = self.batch.records();
        let mut found = Vec::new();
        for &IndexEntry { number, offset } in entries {
            records.skip_to(offset.cast_signed());
            let record = records.next().transpose()?;
            let record = record.filter(|record| record.offset == offset.cast_signed());
            found.push((number, record.ok_or_else(|| missing_record(offset))?));
        }
        Ok(found)
    }
}

fn missing_record(offset: u64) -> Error {
    Error::internal(format!("the event index refers to offset {offset}, which has no record"))
}

/// A page that is being read.
pub(super) struct PageBuilder<'a> {
    pub(super) reading: &'a ReadContext<'a>,
    pub(super) snapshot: &'a Snapshot,
    pub(super) filter: &'a CompiledFilter,
    pub(super) order: Order,
    /// The numbers that are not examined yet.
    remaining: Range<u64>,
    limit: usize,
    bytes_max: usize,
    records: BatchBuilder,
    positions: Vec<u64>,
    /// Whether the page has reached its limit on events, bytes or time.
    is_full: bool,
    work_bytes: usize,
    started: Instant,
    slice_start: Instant,
    /// The batch of the last index entry, which may also have the next ones.
    loaded: Option<LoadedBatch>,
    ahead: ReadAhead,
    /// The memory of `records` while the read yields.
    reservation: Option<ReadReservation>,
}

impl<'a> PageBuilder<'a> {
    pub(super) fn new(
        reading: &'a ReadContext<'a>,
        snapshot: &'a Snapshot,
        filter: &'a CompiledFilter,
        read: &Read,
        numbers: Range<u64>,
        bytes_max: Option<u32>,
    ) -> Self {
        let (now, bytes_max) = (Instant::now(), bytes_max.unwrap_or(u32::MAX));
        Self {
            reading,
            snapshot,
            filter,
            order: if read.is_backward { Order::Reverse } else { Order::Forward },
            remaining: numbers,
            limit: if read.limit == 0 { LIMIT_DEFAULT } else { read.limit as usize },
            bytes_max: reading.node.memory.read_size(BYTES_MAX).min(bytes_max) as usize,
            records: BatchBuilder::new(STORED_LIMITS),
            positions: Vec::new(),
            is_full: false,
            work_bytes: 0,
            started: now,
            slice_start: now,
            loaded: None,
            ahead: ReadAhead::default(),
            reservation: None,
        }
    }

    /// Whether the page takes no more events.
    pub(super) fn is_done(&self) -> bool {
        self.remaining.is_empty() || self.is_full || self.work_bytes >= WORK_BYTES_MAX
    }

    pub(super) fn has_events(&self) -> bool {
        !self.positions.is_empty()
    }

    pub(super) fn remaining(&self) -> Range<u64> {
        self.remaining.clone()
    }

    /// Returns the number that the read would examine last in `numbers`, which must not be empty.
    pub(super) fn last_of(&self, numbers: &Range<u64>) -> u64 {
        match self.order {
            Order::Forward => numbers.end - 1,
            Order::Reverse => numbers.start,
        }
    }

    /// Returns the number of rows to scan next.
    pub(super) fn scan_rows(&self) -> usize {
        (self.limit - self.positions.len()).clamp(16, 256)
    }

    /// Marks the numbers up to `number`, in the order of the read, as examined.
    pub(super) fn pass(&mut self, number: u64) {
        match self.order {
            Order::Forward => self.remaining.start = self.remaining.start.max(number + 1),
            Order::Reverse => self.remaining.end = self.remaining.end.min(number),
        }
    }

    /// Passes the gap from the number `last` to `end`, unless the page ended before `last`.
    fn pass_gap(&mut self, last: Option<u64>, end: u64) {
        if last.is_none_or(|last| !self.remaining.contains(&last)) {
            self.pass(end);
        }
    }

    /// Counts the reading of `rows`, and yields if the time slice is used up.
    pub(super) async fn spend(&mut self, rows: usize) -> Result<(), Error> {
        self.work_bytes += rows * ROW_WORK_BYTES;
        if self.slice_start.elapsed() >= SLICE {
            self.reserve()?;
            tokio::task::yield_now().await;
            kontiki_storage::cold::admit(self.reading.deadline).await;
            self.slice_start = Instant::now();
            self.is_full |= self.started.elapsed() >= DURATION_MAX;
        }
        Ok(())
    }

    fn reserve(&mut self) -> Result<(), Error> {
        self.reservation = None;
        self.reservation = Some(self.reading.node.reads.reserve(self.records.bytes() as u64)?);
        Ok(())
    }

    /// Examines the remaining records of `batches`, until the page is done.
    pub(super) async fn add_batches(&mut self, batches: Vec<read::Batch>) -> Result<(), Error> {
        self.ahead = ReadAhead::of(&batches);
        for stored in batches {
            let keep = self.may_end_in(&stored);
            let loaded = self.load(stored, keep).await?;
            let last = self.add(loaded.between(&self.remaining)?).await?;
            self.pass_gap(last, self.last_of(&loaded.offsets));
            if self.is_done() {
                break;
            }
        }
        Ok(())
    }

    /// Whether the page may end before it has examined the rest of a batch.
    fn may_end_in(&self, stored: &read::Batch) -> bool {
        let end = stored.next_offset().0.min(self.remaining.end);
        let count = end.saturating_sub(stored.base_offset.0.max(self.remaining.start)) as usize;
        self.positions.len() + count > self.limit
            || self.records.bytes() + stored.row.payload.len() > self.bytes_max
    }

    /// Examines `entries`, which are all candidates up to the number `end`, in the order of the
    /// read. It passes at least one number, so that the next page never repeats this one.
    pub(super) async fn add_entries(
        &mut self,
        entries: &[IndexEntry],
        end: u64,
    ) -> Result<(), Error> {
        let mut rest = entries;
        while let Some(first) = rest.first() {
            if self.ahead.is_cold() {
                self.plan_entries(rest);
            }
            let loaded = self.load_at(first.offset).await?;
            let count = rest.partition_point(|entry| loaded.offsets.contains(&entry.offset));
            let (own, later) = rest.split_at(count);
            let records = match self.order {
                Order::Forward => loaded.find(own.iter())?,
                Order::Reverse => loaded.find(own.iter().rev())?,
            };
            self.add(records).await?;
            self.loaded = Some(loaded);
            rest = later;
            if self.is_done() {
                break;
            }
        }
        self.pass_gap(entries.last().map(|entry| entry.number), end);
        Ok(())
    }

    /// Plans to read the first batches of `entries`. Their rows are then read twice, so this is
    /// done only after a cache miss. The second read reports any error.
    fn plan_entries(&mut self, mut entries: &[IndexEntry]) {
        let mut batches = Vec::new();
        while batches.len() < PLANNED_BATCHES_MAX
            && let [first, later @ ..] = entries
            && let Ok(Some(batch)) = self.snapshot.index().batch(Offset(first.offset))
        {
            let offsets = batch.base_offset.0..batch.next_offset().0;
            entries = &later[later.partition_point(|entry| offsets.contains(&entry.offset))..];
            batches.push(batch);
        }
        self.ahead = ReadAhead::of(&batches);
    }

    async fn load_at(&mut self, offset: u64) -> Result<LoadedBatch, Error> {
        if let Some(loaded) = self.loaded.take().filter(|it| it.offsets.contains(&offset)) {
            return Ok(loaded);
        }
        let found = self.snapshot.index().batch(Offset(offset));
        let stored = self.reading.check_corruption(found).await?;
        self.load(stored.ok_or_else(|| missing_record(offset))?, true).await
    }

    async fn load(&mut self, stored: read::Batch, keep: bool) -> Result<LoadedBatch, Error> {
        self.work_bytes += stored.row.payload.len();
        self.spend(1).await?;
        let offsets = stored.base_offset.0..stored.next_offset().0;
        let batch =
            self.ahead.open(self.reading, stored, keep, &mut Decompressor::default()).await?;
        Ok(LoadedBatch { offsets, batch })
    }

    /// Examines `records`, which are in ascending order, until the page is full. Returns the number
    /// of the last one in the order of the read.
    async fn add(&mut self, mut records: Numbered<'_>) -> Result<Option<u64>, Error> {
        if self.order == Order::Reverse {
            records.reverse();
        }
        let mut headers = Vec::new();
        for (number, record) in &records {
            let event_type = type_of(record.headers.iter());
            if self.filter.matches(record.key.unwrap_or_default(), event_type) {
                headers.clear();
                headers.extend(record.headers.iter());
                if !self.push(record, &headers)? {
                    break;
                }
            }
            self.pass(*number);
            if self.filter.has_regex() {
                self.spend(0).await?;
            }
            if self.is_full {
                break;
            }
        }
        Ok(records.last().map(|(number, _)| *number))
    }

    /// Copies a record to the page. Returns false if it does not fit.
    fn push(
        &mut self,
        record: &RecordRef<'_>,
        headers: &[(&[u8], Option<&[u8]>)],
    ) -> Result<bool, Error> {
        let length = |field: Option<&[u8]>| field.map_or(0, <[u8]>::len);
        let mut bytes = RECORD_OVERHEAD + length(record.key) + length(record.value);
        for (name, value) in headers {
            bytes += HEADER_OVERHEAD + name.len() + length(*value);
        }
        if !self.positions.is_empty() && self.records.bytes() + bytes > self.bytes_max {
            self.is_full = true;
            return Ok(false);
        }
        let headers = headers.iter().copied();
        self.records.push_with(record.timestamp, record.key, record.value, headers)?;
        self.positions.push(record.offset.cast_unsigned() + 1);
        self.is_full |= self.positions.len() >= self.limit;
        Ok(true)
    }

    /// Returns the page. Its batch counts toward the node's client memory until it is dropped, but
    /// not toward the read budget, which stalled subscribers would otherwise exhaust.
    pub(super) fn finish(mut self) -> Result<(Summary, Option<Bytes>), Error> {
        let mut batch = None;
        if !self.positions.is_empty() {
            self.reserve()?;
            let bytes = self.records.finish(Compression::None, None)?.into_bytes();
            batch = Some(self.reading.node.reads.attach_memory(bytes));
        }
        let next = match self.order {
            Order::Forward => self.remaining.next(),
            Order::Reverse => self.remaining.next_back(),
        };
        let next = next.map(|number| number + self.snapshot.cursor_shift());
        let (head, stream) = (self.snapshot.head(), self.snapshot.stream);
        let (positions, jumps) = (self.positions, self.snapshot.state.jumps.clone());
        Ok((Summary { positions, next, head, stream, jumps, ..Summary::default() }, batch))
    }
}
