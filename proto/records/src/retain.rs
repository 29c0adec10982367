//! Removes records from a batch, for log compaction. The other records are copied as encoded, so
//! they keep their offsets and timestamps, and the batch may become sparse. Erasure empties
//! records instead, so the batch keeps its offsets.

use bytes::{BufMut, BytesMut};

use crate::compression::Compressor;
use crate::limits::at_most;
use crate::{
    Batch, BatchHeader, Compression, Decompressor, Error, HEADER_BYTES, Limits, RecordRef, varint,
};

/// The result of [`Batch::retain`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Retained {
    /// Every record was kept.
    All,
    /// No record was kept.
    None,
    /// A batch of the kept records, which ends at the last of them.
    Some(Batch),
}

impl Batch {
    /// Keeps the encoded records for which `keep` is true; same base offset, base timestamp, codec
    /// and producer. Calls `keep` once per record, in order.
    ///
    /// A compressed result may be larger than this batch, if its producer compressed it better.
    ///
    /// # Errors
    /// Any error in decoding the records; [`Error::Codec`] if compression fails;
    /// [`Error::TooLarge`] if the result exceeds `batch_bytes_max`.
    pub fn retain(
        &self,
        limits: &Limits,
        decompressor: &mut Decompressor,
        mut keep: impl FnMut(&RecordRef<'_>) -> bool,
    ) -> Result<Retained, Error> {
        let plain = self.decompressed(limits, decompressor)?;
        let mut header = BatchHeader { record_count: 0, max_timestamp: i64::MIN, ..*self.header() };
        let mut records = self.record_refs(&plain, limits);
        // Adjacent kept records are copied together, and only once a record is removed.
        let mut kept = Vec::new();
        let mut run = 0..0;
        while let Some(record) = records.next() {
            let record = record?;
            let end = plain.len().saturating_sub(records.bytes_left());
            if keep(&record) {
                run.end = end;
                let delta = record.offset.abs_diff(header.base_offset);
                header.last_offset_delta = u32::try_from(delta).expect("a delta has 31 bits");
                header.record_count = header.record_count.saturating_add(1);
                // With log append time, every record has the header's timestamp.
                header.max_timestamp = header.max_timestamp.max(record.timestamp);
            } else {
                kept.extend_from_slice(plain.get(run).unwrap_or_default());
                run = end..end;
            }
        }
        if header.record_count == 0 {
            return Ok(Retained::None);
        }
        if header.record_count == self.header().record_count {
            return Ok(Retained::All);
        }
        kept.extend_from_slice(plain.get(run).unwrap_or_default());
        encode(header, kept, limits).map(Retained::Some)
    }

    /// Returns this batch with no key, no headers and an empty value in the records that `selects`
    /// accepts. All offsets and timestamps stay, as do the codec and the producer.
    pub fn erase(
        &self,
        limits: &Limits,
        decompressor: &mut Decompressor,
        mut selects: impl FnMut(&RecordRef<'_>) -> bool,
    ) -> Result<Self, Error> {
        let (plain, header) = (self.decompressed(limits, decompressor)?, *self.header());
        let mut records = self.record_refs(&plain, limits);
        let (mut out, mut empty, mut start) = (BytesMut::new(), BytesMut::new(), 0);
        while let Some(record) = records.next() {
            let record = record?;
            let end = plain.len().saturating_sub(records.bytes_left());
            if selects(&record) {
                let time = record.timestamp.saturating_sub(header.base_timestamp);
                let offset = record.offset.saturating_sub(header.base_offset);
                empty.clear();
                // Attributes, deltas, key length, value length and header count. A null value would
                // be a tombstone.
                for field in [0, time, offset, -1, 0, 0] {
                    varint::write(&mut empty, field);
                }
                varint::write(&mut out, i64::try_from(empty.len()).unwrap_or(i64::MAX));
                out.put_slice(&empty);
            } else {
                out.put_slice(plain.get(start..end).unwrap_or_default());
            }
            start = end;
        }
        encode(header, out.into(), limits)
    }
}

/// Builds a batch from uncompressed, encoded records, with the codec of `header`.
fn encode(header: BatchHeader, mut records: Vec<u8>, limits: &Limits) -> Result<Batch, Error> {
    if header.compression != Compression::None {
        let plain = std::mem::take(&mut records);
        Compressor::default().run(header.compression, &plain, &mut records)?;
    }
    let bytes = records.len().saturating_add(HEADER_BYTES);
    let limit = u64::from(limits.batch_bytes_max);
    at_most("record batch size in bytes", bytes as u64, "batch_bytes_max", limit)?;
    let mut buffer = BytesMut::with_capacity(bytes);
    buffer.put_bytes(0, HEADER_BYTES);
    buffer.put_slice(&records);
    Ok(Batch::seal(header, buffer))
}
