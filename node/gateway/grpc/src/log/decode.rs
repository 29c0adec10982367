//! Decodes stored record batches into individual records.
//!
//! Batches are fully validated when they are produced, so a decoding failure is reported as
//! corruption.

use bytes::Bytes;
use kontiki_broker::fetch::{Allowed, Fetched};
use kontiki_broker::options::bounds;
use kontiki_broker::{Code, Error, Kind};
use kontiki_proto::v1;
use kontiki_records::{Batch, Decompressor, Limits, RecordRef};

use crate::size;

/// The widest limits for a batch. The topic's own limits were checked when it was produced.
const STORED: Limits = Limits {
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
    left: usize,
    begun: bool,
}

/// The decoded records of one partition.
#[derive(Debug, Default, PartialEq)]
pub(super) struct Decoded {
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
        Self { decompressor: Decompressor::default(), left: bytes_max, begun: false }
    }

    /// Decodes the records from offset `from` on, within the size limits of `allowed`.
    ///
    /// # Errors
    /// A batch is corrupt.
    pub(super) fn records(
        &mut self,
        fetched: Fetched,
        from: u64,
        allowed: Allowed,
    ) -> Result<Decoded, Error> {
        let mut decoded = Decoded { next_offset: from, ..Decoded::default() };
        if allowed.first == 0 && !fetched.batches.is_empty() {
            return Ok(decoded);
        }
        for bytes in fetched.batches {
            let batch = Batch::from_verified(bytes, &STORED).map_err(|why| damaged(from, &why))?;
            if batch.header().control {
                continue;
            }
            let base = offset(batch.header().base_offset);
            let decompressed = batch.decompressed(&STORED, &mut self.decompressor);
            let bytes = decompressed.map_err(|why| damaged(base, &why))?;
            if self.begun && bytes.len() > self.left {
                decoded.next_offset = base.max(from);
                return Ok(decoded);
            }
            self.begun = true;
            self.left = self.left.saturating_sub(bytes.len());
            for record in batch.record_refs(&bytes, &STORED) {
                let record = record.map_err(|why| damaged(base, &why))?;
                let at = offset(record.offset);
                if at < from {
                    continue;
                }
                let record = wire(&bytes, record);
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
fn wire(bytes: &Bytes, record: RecordRef<'_>) -> v1::Record {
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

fn damaged(offset: u64, why: &kontiki_records::Error) -> Error {
    let detail = format!(
        "corrupt record batch at offset {offset} ({why}): transfer leadership to read it from \
         another replica, or skip the batch"
    );
    Error::new(Kind::Internal, Code::CORRUPT, detail)
}

#[cfg(test)]
#[path = "decode_test.rs"]
mod tests;
