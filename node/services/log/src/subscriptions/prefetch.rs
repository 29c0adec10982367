//! A subscription's read-ahead buffer for one partition. Batches are decoded one at a time, when
//! their records are needed.
//!
//! Memory: the encoded batches plus one decoded batch, whose size
//! `broker.produce.decompressed_bytes_max` limits.

use std::collections::VecDeque;

use bytes::Bytes;
use kontiki_base::Error;
use kontiki_base::batch::STORED_LIMITS;
use kontiki_base::trace::{MessageSpan, Operation, TraceContext};
use kontiki_records::{Batch, Record, RecordIter};
use kontiki_storage::id::PartitionId;

/// Prefetched records of one partition that have not been delivered yet.
#[derive(Debug)]
pub(super) struct PrefetchBuffer {
    pub(super) partition: PartitionId,
    /// The offset from which the subscription continues after all buffered records are delivered.
    pub(super) next: u64,
    batches: VecDeque<EncodedBatch>,
    /// Total size of `batches`, in bytes.
    encoded_bytes: u64,
    first: Option<DecodedBatch>,
}

/// A batch that has not been decoded yet.
#[derive(Debug)]
struct EncodedBatch {
    batch: Batch,
    /// The offset of each record in the partition. Empty if the offsets encoded in the batch are
    /// correct.
    offsets: Vec<u64>,
}

/// The undelivered records of a decoded batch.
#[derive(Debug)]
struct DecodedBatch {
    /// Size of the whole decoded batch, which stays in memory while any of its records does.
    bytes: u64,
    records: RecordIter,
    offsets: std::vec::IntoIter<u64>,
    /// The next record to deliver.
    next: NextRecord,
}

/// A record with its log offset and its size in bytes.
#[derive(Debug)]
struct NextRecord {
    offset: u64,
    record: Record,
    bytes: usize,
}

impl PrefetchBuffer {
    pub(super) fn new(partition: PartitionId, next: u64) -> Self {
        Self { partition, next, batches: VecDeque::new(), encoded_bytes: 0, first: None }
    }

    /// Adds a batch, and returns its record count.
    ///
    /// # Errors
    /// The batch is corrupt, or the number of offsets does not match.
    pub(super) fn push(&mut self, payload: Bytes, offsets: Vec<u64>) -> Result<u64, Error> {
        let batch = Batch::parse(payload, &STORED_LIMITS).map_err(decode_error)?;
        let count = u64::from(batch.header().record_count);
        if !offsets.is_empty() && offsets.len() as u64 != count {
            return Err(Error::internal(
                "selected batch has a different number of records and offsets",
            ));
        }
        self.encoded_bytes += batch.bytes().len() as u64;
        self.batches.push_back(EncodedBatch { batch, offsets });
        Ok(count)
    }

    /// Whether all records have been taken.
    pub(super) fn is_empty(&self) -> bool {
        self.first.is_none() && self.batches.is_empty()
    }

    /// Returns the buffer's memory use, in bytes.
    pub(super) fn bytes(&self) -> u64 {
        self.encoded_bytes + self.first.as_ref().map_or(0, |first| first.bytes)
    }

    /// Takes up to `count` records from a single batch, with at most `bytes_max` bytes (but at
    /// least one record). The result is empty only if the buffer is empty or `count` is 0.
    pub(super) fn take(
        &mut self,
        count: usize,
        bytes_max: usize,
    ) -> Result<Vec<(u64, Record)>, Error> {
        let mut taken = Vec::new();
        let mut left = bytes_max;
        while taken.len() < count {
            let Some(DecodedBatch { bytes, mut records, mut offsets, next }) =
                self.take_decoded()?
            else {
                break;
            };
            if next.bytes > left && !taken.is_empty() {
                self.first = Some(DecodedBatch { bytes, records, offsets, next });
                break;
            }
            left = left.saturating_sub(next.bytes);
            taken.push((next.offset, next.record));
            let Some(next) = decode_next(&mut records, &mut offsets)? else { break };
            self.first = Some(DecodedBatch { bytes, records, offsets, next });
        }
        Ok(taken)
    }

    /// Returns the batch to deliver from: the one that is already decoded, or else the next one,
    /// which it decodes.
    fn take_decoded(&mut self) -> Result<Option<DecodedBatch>, Error> {
        if let Some(first) = self.first.take() {
            return Ok(Some(first));
        }
        while let Some(EncodedBatch { batch, offsets }) = self.batches.pop_front() {
            self.encoded_bytes -= batch.bytes().len() as u64;
            let mut records = batch.records(&STORED_LIMITS).map_err(decode_error)?;
            let mut offsets = offsets.into_iter();
            let bytes = records.bytes_left() as u64;
            if let Some(next) = decode_next(&mut records, &mut offsets)? {
                return Ok(Some(DecodedBatch { bytes, records, offsets, next }));
            }
        }
        Ok(None)
    }
}

fn decode_next(
    records: &mut RecordIter,
    offsets: &mut std::vec::IntoIter<u64>,
) -> Result<Option<NextRecord>, Error> {
    let before = records.bytes_left();
    let Some(record) = records.next() else { return Ok(None) };
    let record = record.map_err(decode_error)?;
    let stored = u64::try_from(record.offset).unwrap_or(0);
    let offset = offsets.next().unwrap_or(stored);
    Ok(Some(NextRecord { offset, record, bytes: before - records.bytes_left() }))
}

fn decode_error(error: kontiki_records::Error) -> Error {
    Error::internal(format!("failed to decode selected records: {error}"))
}

/// Records the span of a delivery to a subscriber.
pub(super) fn trace_delivery(topic: &str, records: &[(u64, Record)]) {
    let span = MessageSpan::start(Operation::Receive, None, topic, |summary| {
        for (_, record) in records {
            summary.add(|| TraceContext::from_headers(record.headers.as_refs().iter()));
        }
    });
    span.finish(None);
}

#[cfg(test)]
mod tests;
