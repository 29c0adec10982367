//! Decodes stored record batches into individual records.
//!
//! Batches are fully validated when they are produced, so a decoding failure is reported as
//! corruption.

use bytes::Bytes;
use kontiki_broker::fetch::{ByteAllowance, FetchedRecords};
use kontiki_broker::options::bounds;
use kontiki_broker::{Code, Error, Kind};
use kontiki_proto::v1;
use kontiki_records::{Batch, Decompressor, Limits, RecordRef};

use crate::size;

/// The most permissive limits for decoding a stored batch. The topic's own limits were checked when
/// the batch was produced.
const STORED_LIMITS: Limits = Limits {
    batch_bytes_max: bounds::BATCH_BYTES_MAX,
    decompressed_bytes_max: i32::MAX.cast_unsigned(),
    records_max: i32::MAX.cast_unsigned(),
    headers_max: i32::MAX.cast_unsigned(),
    zstd_window_log_max: 27,
};

/// Decodes the batches of one response.
#[derive(Debug)]
pub(super) struct Decoder {
    decompressor: Decompressor,
    /// Remaining budget for decompressed bytes.
    remaining_bytes: usize,
    has_decoded: bool,
    /// The batches of the last partition that exceeded the budget.
    pub(super) remaining_batches: Vec<Bytes>,
}

/// The decoded records of one partition.
#[derive(Debug, Default, PartialEq)]
pub(super) struct DecodedRecords {
    pub(super) records: Vec<v1::Record>,
    /// The offset to fetch next: the one after the last record that fit into the response.
    pub(super) next_offset: u64,
    /// Encoded size of the records in the response.
    pub(super) bytes: u64,
}

impl Decoder {
    /// Creates a decoder that decompresses at most `bytes_max` bytes, but always at least one
    /// batch.
    pub(super) fn new(bytes_max: usize) -> Self {
        Self {
            decompressor: Decompressor::default(),
            remaining_bytes: bytes_max,
            has_decoded: false,
            remaining_batches: Vec::new(),
        }
    }

    /// Decodes the records from offset `from` on, within the size limits of `allowed`.
    pub(super) fn records(
        &mut self,
        fetched: FetchedRecords,
        from: u64,
        allowed: ByteAllowance,
    ) -> Result<DecodedRecords, Error> {
        let mut decoded = DecodedRecords { next_offset: from, ..DecodedRecords::default() };
        if allowed.first == 0 && !fetched.batches.is_empty() {
            return Ok(decoded);
        }
        let mut batches = fetched.batches.into_iter();
        while let Some(bytes) = batches.next() {
            let batch = Batch::from_verified(bytes, &STORED_LIMITS)
                .map_err(|cause| corrupt_batch(from, &cause))?;
            if batch.header().control {
                continue;
            }
            let base = offset(batch.header().base_offset);
            let decompressed = batch.decompressed(&STORED_LIMITS, &mut self.decompressor);
            let bytes = decompressed.map_err(|cause| corrupt_batch(base, &cause))?;
            if self.has_decoded && bytes.len() > self.remaining_bytes {
                decoded.next_offset = base.max(from);
                self.remaining_batches = [batch.into_bytes()].into_iter().chain(batches).collect();
                return Ok(decoded);
            }
            self.has_decoded = true;
            self.remaining_bytes = self.remaining_bytes.saturating_sub(bytes.len());
            for record in batch.record_refs(&bytes, &STORED_LIMITS) {
                let record = record.map_err(|cause| corrupt_batch(base, &cause))?;
                let at = offset(record.offset);
                if at < from {
                    continue;
                }
                let record = record_to_wire(&bytes, record);
                let size = size::of(&record) as u64;
                if !allowed.fits(decoded.bytes, size) {
                    decoded.next_offset = at;
                    return Ok(decoded);
                }
                decoded.bytes += size;
                decoded.records.push(record);
            }
        }
        decoded.next_offset = fetched.next_offset;
        Ok(decoded)
    }
}

/// Converts a record to its protobuf message, without copying key, value or header values.
fn record_to_wire(bytes: &Bytes, record: RecordRef<'_>) -> v1::Record {
    let share = |part: Option<&[u8]>| part.map(|part| bytes.slice_ref(part));
    let header = |(name, value)| v1::Header {
        name: String::from_utf8_lossy(name).into_owned(),
        value: share(value),
    };
    v1::Record {
        key: share(record.key),
        value: share(record.value),
        headers: record.headers.iter().map(header).collect(),
        timestamp_ms: record.timestamp,
        offset: offset(record.offset),
    }
}

fn offset(stored: i64) -> u64 {
    u64::try_from(stored).unwrap_or_default()
}

fn corrupt_batch(offset: u64, cause: &kontiki_records::Error) -> Error {
    let detail = format!(
        "corrupt record batch at offset {offset} ({cause}): transfer leadership to read it from \
         another replica, or skip the batch"
    );
    Error::new(Kind::Internal, Code::CORRUPT, detail)
}

#[cfg(test)]
mod tests;
