//! A validated record batch, stored as shared, immutable bytes.
//!
//! A [`Batch`] guarantees a valid header, a length field that matches its bytes, and a verified
//! checksum. It guarantees nothing about its records: [`crate::validate_records`] checks those.

use bytes::{Bytes, BytesMut};

use crate::header::{BEFORE_LENGTH, CHECKSUM_START};
use crate::limits::at_most;
use crate::{
    BatchHeader, Decompressor, Error, HEADER_BYTES, Limits, PREFIX_BYTES, RecordIter, RecordRefs,
    TimestampType,
};

/// The position and mask of the attribute bit that marks a delete horizon.
const DELETE_HORIZON_AT: usize = 22;
const DELETE_HORIZON: u8 = 1 << 6;

/// A record batch with a valid header and checksum. Clones share the bytes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Batch {
    header: BatchHeader,
    bytes: Bytes,
}

impl Batch {
    /// Parses `bytes` as exactly one batch.
    ///
    /// # Errors
    /// Any error of [`BatchHeader::peek`]; [`Error::TooLarge`] if a limit is exceeded;
    /// [`Error::Truncated`] or [`Error::Trailing`] if the length field does not match `bytes`;
    /// [`Error::Checksum`] on a checksum mismatch.
    pub fn parse(bytes: Bytes, limits: &Limits) -> Result<Self, Error> {
        let batch = Self::from_verified(bytes, limits)?;
        let computed = checksum(&batch.bytes);
        if computed != batch.header.crc {
            return Err(Error::Checksum { stored: batch.header.crc, computed });
        }
        Ok(batch)
    }

    /// Like [`Batch::parse`], but skips the checksum. For bytes from a source that verifies its own
    /// checksums, such as payload segments.
    ///
    /// # Errors
    /// Same as [`Batch::parse`], except [`Error::Checksum`].
    pub fn from_verified(bytes: Bytes, limits: &Limits) -> Result<Self, Error> {
        let header = BatchHeader::peek(&bytes)?;
        check_limits(&header, limits)?;
        let needed = u64::from(header.batch_bytes);
        let available = bytes.len() as u64;
        if available < needed {
            return Err(Error::Truncated { field: "record batch", needed, available });
        }
        if available > needed {
            let bytes = available.saturating_sub(needed);
            return Err(Error::Trailing { field: "record batch", bytes });
        }
        Ok(Self { header, bytes })
    }

    /// Like [`Batch::parse`], for a batch from the log of a Kafka broker. Clears the mark with
    /// which its compaction stores a delete horizon as the base timestamp (KIP-534). The records'
    /// timestamps are relative to that base, so they do not change.
    pub fn parse_compacted(bytes: Bytes, limits: &Limits) -> Result<Self, Error> {
        if bytes.get(DELETE_HORIZON_AT).is_none_or(|bits| bits & DELETE_HORIZON == 0) {
            return Self::parse(bytes, limits);
        }
        let (computed, mut bytes) = (checksum(&bytes), into_mutable(bytes));
        bytes.get_mut(DELETE_HORIZON_AT).into_iter().for_each(|bits| *bits &= !DELETE_HORIZON);
        let Self { header, bytes } = Self::from_verified(bytes.freeze(), limits)?;
        if computed != header.crc {
            return Err(Error::Checksum { stored: header.crc, computed });
        }
        Ok(Self::seal(header, into_mutable(bytes)))
    }

    /// Splits the first batch off `bytes`, which may contain several.
    ///
    /// # Errors
    /// Same as [`Batch::parse`], except [`Error::Trailing`]. On error, `bytes` is unchanged.
    pub fn split_first(bytes: &mut Bytes, limits: &Limits) -> Result<Self, Error> {
        let header = BatchHeader::peek(bytes)?;
        check_limits(&header, limits)?;
        let length = header.batch_bytes as usize;
        if bytes.len() < length {
            return Err(Error::Truncated {
                field: "record batch",
                needed: length as u64,
                available: bytes.len() as u64,
            });
        }
        let batch = Self::parse(bytes.slice(..length), limits)?;
        bytes::Buf::advance(bytes, length);
        Ok(batch)
    }

    /// Builds a batch from `buffer`, which holds room for the header followed by the encoded
    /// records. Fills in the header, with its length and checksum.
    pub(crate) fn seal(mut header: BatchHeader, mut buffer: BytesMut) -> Self {
        header.batch_bytes =
            u32::try_from(buffer.len()).expect("the builder limits the batch size");
        write_front(&mut buffer, &header.encode());
        header.crc = checksum(&buffer);
        write_front(&mut buffer, &header.encode());
        Self { header, bytes: buffer.freeze() }
    }

    /// The decoded header.
    pub fn header(&self) -> &BatchHeader {
        &self.header
    }

    /// The encoded batch.
    pub fn bytes(&self) -> &Bytes {
        &self.bytes
    }

    /// Returns the encoded batch without incrementing its reference count.
    pub fn into_bytes(self) -> Bytes {
        self.bytes
    }

    /// The encoded records, still compressed.
    pub fn encoded_records(&self) -> Bytes {
        self.bytes.slice(HEADER_BYTES..)
    }

    /// Returns the first [`PREFIX_BYTES`] bytes of this batch with the given base offset and leader
    /// epoch. Followed by [`Batch::tail`] they form the whole batch, so a server can send both
    /// without copying the records.
    pub fn prefix_at(&self, base_offset: i64, leader_epoch: i32) -> [u8; PREFIX_BYTES] {
        let header = BatchHeader { base_offset, leader_epoch, ..self.header };
        header.encode().first_chunk().copied().expect("the header is longer than its prefix")
    }

    /// Returns the batch without its first [`PREFIX_BYTES`] bytes, which hold the base offset,
    /// length and leader epoch.
    pub fn tail(&self) -> Bytes {
        self.bytes.slice(PREFIX_BYTES..)
    }

    /// Sets the base offset and leader epoch. Copies the bytes if they are shared;
    /// [`Batch::prefix_at`] avoids the copy.
    #[must_use]
    pub fn at(self, base_offset: i64, leader_epoch: i32) -> Self {
        let prefix = self.prefix_at(base_offset, leader_epoch);
        let mut bytes = into_mutable(self.bytes);
        write_front(&mut bytes, &prefix);
        let header = BatchHeader { base_offset, leader_epoch, ..self.header };
        Self { header, bytes: bytes.freeze() }
    }

    /// Sets `timestamp` (ms since the Unix epoch) as the log append time of all records. Recomputes
    /// the checksum, and copies the bytes if they are shared.
    #[must_use]
    pub fn with_log_append_time(self, timestamp: i64) -> Self {
        let timestamp_type = TimestampType::LogAppend;
        let header = BatchHeader { timestamp_type, max_timestamp: timestamp, ..self.header };
        Self::seal(header, into_mutable(self.bytes))
    }

    /// Sets the header's `max_timestamp`, for clients that do not compute it. Recomputes the
    /// checksum, and copies the bytes if they are shared.
    #[must_use]
    pub fn with_max_timestamp(self, max_timestamp: i64) -> Self {
        let header = BatchHeader { max_timestamp, ..self.header };
        Self::seal(header, into_mutable(self.bytes))
    }

    /// Removes the producer and its transaction, and sets the header's fields that follow from the
    /// records. Copies the bytes if they are shared and the header changes.
    #[must_use]
    pub fn without_producer(self, last_offset_delta: u32, max_timestamp: i64) -> Self {
        let (producer, transactional) = (None, false);
        let header = BatchHeader {
            producer,
            transactional,
            last_offset_delta,
            max_timestamp,
            ..self.header
        };
        if header == self.header { self } else { Self::seal(header, into_mutable(self.bytes)) }
    }

    /// Returns an iterator that decodes the records lazily. A compressed batch is decompressed up
    /// front. Keys, values and headers are slices of the batch or of the decompressed buffer.
    ///
    /// # Errors
    /// [`Error::Codec`] if decompression fails; [`Error::TooLarge`] if the decompressed records
    /// exceed the limit.
    pub fn records(&self, limits: &Limits) -> Result<RecordIter, Error> {
        self.records_with(limits, &mut Decompressor::default())
    }

    /// Like [`Batch::records`], but reuses a decompressor across batches.
    pub fn records_with(
        &self,
        limits: &Limits,
        decompressor: &mut Decompressor,
    ) -> Result<RecordIter, Error> {
        let bytes = self.decompressed(limits, decompressor)?;
        Ok(RecordIter::new(self.header, bytes, limits.headers_max))
    }

    /// Returns the decompressed, still encoded records: a slice of this batch if it is
    /// uncompressed, otherwise a new buffer.
    pub fn decompressed(
        &self,
        limits: &Limits,
        decompressor: &mut Decompressor,
    ) -> Result<Bytes, Error> {
        decompressor.run(self.header.compression, self.encoded_records(), limits)
    }

    /// Iterates over records borrowed from the result of [`Batch::decompressed`], which avoids
    /// reference counting.
    pub fn record_refs<'a>(&self, decompressed: &'a [u8], limits: &Limits) -> RecordRefs<'a> {
        RecordRefs::new(self.header, decompressed, limits.headers_max)
    }
}

/// An iterator over consecutive batches in a buffer, such as the body of a fetch response or
/// produce request.
#[derive(Debug, Clone)]
pub struct Batches {
    bytes: Bytes,
    limits: Limits,
    allow_truncated: bool,
}

impl Batches {
    /// Iterates over all batches in `bytes`. A truncated last batch is an error.
    pub fn new(bytes: Bytes, limits: Limits) -> Self {
        Self { bytes, limits, allow_truncated: false }
    }

    /// Iterates over the complete batches in `bytes`. A truncated last batch, which Kafka allows in
    /// fetch responses, is ignored.
    pub fn with_cut_end(bytes: Bytes, limits: Limits) -> Self {
        Self { bytes, limits, allow_truncated: true }
    }
}

impl Iterator for Batches {
    type Item = Result<Batch, Error>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.bytes.is_empty() {
            return None;
        }
        let next = Batch::split_first(&mut self.bytes, &self.limits);
        if next.is_err() {
            self.bytes.clear();
        }
        match next {
            Err(Error::Truncated { .. }) if self.allow_truncated => None,
            next => Some(next),
        }
    }
}

fn check_limits(header: &BatchHeader, limits: &Limits) -> Result<(), Error> {
    let size = u64::from(header.batch_bytes);
    at_most("record batch size in bytes", size, "batch_bytes_max", limits.batch_bytes_max.into())?;
    let count = u64::from(header.record_count);
    at_most("record_count", count, "records_max", limits.records_max.into())
}

fn checksum(batch: &[u8]) -> u32 {
    crc32c::crc32c(batch.get(CHECKSUM_START..).unwrap_or_default())
}

fn into_mutable(bytes: Bytes) -> BytesMut {
    bytes.try_into_mut().unwrap_or_else(|shared| BytesMut::from(&shared[..]))
}

fn write_front(buffer: &mut [u8], front: &[u8]) {
    let target = buffer.get_mut(..front.len()).expect("a batch starts with a header");
    target.copy_from_slice(front);
}

const _: () = assert!(BEFORE_LENGTH < PREFIX_BYTES && PREFIX_BYTES < CHECKSUM_START);
