//! Reads offset ranges of several partitions and keeps the matching records, within a budget of
//! time and bytes.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kontiki_base::batch::STORED_LIMITS;
use kontiki_base::filters::{self, YieldBudget};
use kontiki_base::{Error, ScanFilter};
use kontiki_filter::Meta;
use kontiki_records::{Batch, Decompressor, Header, RecordRef};
use kontiki_shards::Routing;
use tokio::time::{Instant, timeout};

use super::request::{Browse, FoundRecord, Origin};
use crate::Log;
use crate::fetch::{FetchPartition, FetchedRecords, Isolation, Request, fan_out};
use crate::serve::select::RecordHeaders;

/// Maximum time of one part, from the first response.
const TIME_MAX: Duration = Duration::from_millis(200);
/// Other scans wait for this one, so it must not wait long for a leader.
const FETCH_TIMEOUT: Duration = Duration::from_secs(4);
/// A part stops after this many decompressed and decoded bytes. It may keep all of them in memory.
const BYTES_MAX: usize = 64 << 20;
/// The bytes that one fetch requests from a partition.
const PARTITION_BYTES: u32 = 256 << 10;
/// Fixed cost of examining one record, in filter evaluation steps.
const RECORD_STEPS: u64 = 8;
/// Decompressing this many bytes counts as one filter evaluation step.
const STEP_BYTES: usize = 64;

/// The offsets `next..to` that one part reads in a partition, and the matches before `next`.
#[derive(Debug)]
pub(super) struct Window {
    pub(super) partition: u32,
    pub(super) next: u64,
    pub(super) to: u64,
    pub(super) found: VecDeque<FoundRecord>,
    /// The number of matches that newer ones have displaced.
    pub(super) displaced: u64,
    /// The number of records in the largest batch that was read.
    pub(super) batch_records: u64,
}

impl Window {
    pub(super) fn new(partition: u32, from: u64, to: u64) -> Self {
        Self { partition, next: from, to, found: VecDeque::new(), displaced: 0, batch_records: 0 }
    }

    pub(super) fn is_complete(&self) -> bool {
        self.next >= self.to
    }
}

pub(super) struct Reader<'a> {
    browse: &'a Browse,
    filter: ScanFilter,
    started: Option<Instant>,
    bytes: usize,
    turn: YieldBudget,
    decompressor: Decompressor,
}

impl<'a> Reader<'a> {
    pub(super) fn new(browse: &'a Browse, filter: ScanFilter) -> Self {
        let (turn, decompressor) = (YieldBudget::default(), Decompressor::default());
        Self { browse, filter, started: None, bytes: 0, turn, decompressor }
    }

    /// Whether the part has used at least the `divisor`th part of its budget.
    pub(super) fn has_used(&self, divisor: u32) -> bool {
        self.bytes >= BYTES_MAX / divisor as usize
            || self.started.is_some_and(|started| started.elapsed() >= TIME_MAX / divisor)
    }

    /// Forward scans need the first matches of a window, and the others the last.
    fn needs_more(&self, window: &Window) -> bool {
        let keeps_last = matches!(self.browse.origin, Origin::Newest | Origin::Live);
        !window.is_complete() && (keeps_last || window.found.len() < self.browse.max)
    }

    /// Reads until the windows need no more or the budget is spent. At least one window advances.
    pub(super) async fn fill(
        &mut self,
        log: &Arc<Log>,
        windows: &mut [Window],
    ) -> Result<(), Error> {
        loop {
            let mut open: Vec<_> = windows.iter_mut().filter(|it| self.needs_more(it)).collect();
            if open.is_empty() {
                return Ok(());
            }
            // `Log::fetch` would count the records as consumed.
            let request = self.request(&open);
            let outcomes = timeout(FETCH_TIMEOUT, Box::pin(fan_out::fetch(log, &request))).await;
            let outcomes = outcomes.map_err(|_| Error::leader_timeout("the topic's records"))??;
            self.started.get_or_insert_with(Instant::now);
            let mut has_advanced = false;
            for (window, outcome) in open.iter_mut().zip(outcomes) {
                let before = window.next;
                self.examine(window, outcome?).await?;
                has_advanced |= window.next > before;
                if has_advanced && self.has_used(1) {
                    return Ok(());
                }
            }
            if !has_advanced {
                // A fetch returns a batch if any partition has one, so these offsets are gaps.
                for window in open {
                    window.next = window.to;
                }
            }
        }
    }

    fn request(&self, windows: &[&mut Window]) -> Request {
        let partitions = windows.iter().map(|window| FetchPartition {
            topic: self.browse.topic.clone(),
            partition: window.partition,
            offset: window.next,
            max_bytes: PARTITION_BYTES,
        });
        let is_uncommitted = self.browse.is_uncommitted;
        Request {
            partitions: partitions.collect(),
            min_bytes: 0,
            max_bytes: 0,
            max_wait: Duration::ZERO,
            routing: Routing::Forward,
            isolation: if is_uncommitted { Isolation::Uncommitted } else { Isolation::Filtered },
        }
    }

    async fn examine(&mut self, window: &mut Window, fetched: FetchedRecords) -> Result<(), Error> {
        for bytes in fetched.batches {
            let batch = Batch::from_verified(bytes, &STORED_LIMITS)?;
            if batch.header().control {
                continue;
            }
            let bytes = batch.decompressed(&STORED_LIMITS, &mut self.decompressor)?;
            self.bytes += bytes.len();
            self.turn.consume((bytes.len() / STEP_BYTES) as u64).await;
            window.batch_records = window.batch_records.max(batch.header().record_count.into());
            let mut records = batch.record_refs(&bytes, &STORED_LIMITS);
            records.skip_to(window.next.cast_signed());
            for record in records {
                let record = record?;
                let offset = record.offset.cast_unsigned();
                if offset >= window.to {
                    window.next = window.to;
                    return Ok(());
                }
                let steps =
                    self.select(window, &record, &bytes).await? + record.headers.len() as u64;
                window.next = offset + 1;
                let has_yielded = self.turn.consume(RECORD_STEPS + steps).await;
                if !self.needs_more(window) || (has_yielded && self.is_late()) {
                    return Ok(());
                }
            }
            window.next =
                batch.header().next_offset().cast_unsigned().clamp(window.next, window.to);
            if self.has_used(1) {
                return Ok(());
            }
        }
        window.next = fetched.next_offset.clamp(window.next, window.to);
        Ok(())
    }

    fn is_late(&self) -> bool {
        self.started.is_some_and(|started| started.elapsed() >= TIME_MAX)
    }

    /// Keeps a record of the batch `bytes` if it matches. Returns the cost of the filter.
    async fn select(
        &mut self,
        window: &mut Window,
        record: &RecordRef<'_>,
        bytes: &Bytes,
    ) -> Result<u64, Error> {
        let Browse { topic, key, max, .. } = self.browse;
        let (named, mut steps) = (RecordHeaders(record), 0);
        if let Some(wanted) = key.as_deref().filter(|wanted| Some(*wanted) != record.key) {
            let json = self.filter.decode_key(record.key, &named, &mut steps);
            // A decoded string also matches without its quotes.
            let is_wanted = |json: &[u8]| {
                json == wanted || matches!(json, [b'"', text @ .., b'"'] if text == wanted)
            };
            if !json.as_deref().is_some_and(is_wanted) {
                return Ok(steps);
            }
        }
        let (offset, timestamp_ms) = (record.offset.cast_unsigned(), record.timestamp);
        let meta =
            Meta { topic, partition: window.partition, offset, timestamp_ms, ..Meta::default() };
        let evaluation =
            self.filter.evaluate(&named, record.key, record.value.unwrap_or_default(), meta).await;
        let matches = filters::verdict(evaluation.matches).map_err(|error| {
            error.about(format_args!("offset {offset} of partition {}", window.partition))
        })?;
        if matches == Some(true) {
            let share = |part: Option<&[u8]>| part.map(|part| bytes.slice_ref(part));
            // A header can take two bytes in its batch, and 64 here.
            self.bytes += record.headers.len() * size_of::<Header>();
            let headers = record.headers.iter();
            let headers = headers
                .map(|(name, value)| Header { name: bytes.slice_ref(name), value: share(value) });
            window.found.push_back(FoundRecord {
                partition: window.partition,
                offset,
                timestamp_ms,
                key: share(record.key),
                value: share(record.value),
                headers: headers.collect(),
            });
            // The extra match marks the place where the next part of a backward scan continues.
            if window.found.len() > max + 1 {
                window.found.pop_front();
                window.displaced += 1;
            }
        }
        Ok(steps + evaluation.steps)
    }
}

/// Removes at most `max` records from the front or the back of the windows, merged by timestamp.
pub(super) fn merge(windows: &mut [Window], max: usize, is_backward: bool) -> Vec<FoundRecord> {
    let next = || {
        let found = windows.iter_mut().map(|it| &mut it.found).filter(|it| !it.is_empty());
        if is_backward {
            found.max_by_key(|it| it.back().map(|record| record.timestamp_ms))?.pop_back()
        } else {
            found.min_by_key(|it| it.front().map(|record| record.timestamp_ms))?.pop_front()
        }
    };
    std::iter::from_fn(next).take(max).collect()
}
