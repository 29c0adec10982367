//! Encodes records into a batch.
//!
//! Records are encoded directly into the output buffer, after space reserved for the header, so an
//! uncompressed batch costs one allocation and no copy. Reuse a builder: it retains the size of its
//! last batch and its codec state.

use bytes::{BufMut, Bytes, BytesMut};

use crate::compression::Compressor;
use crate::limits::at_most;
use crate::{
    Batch, BatchHeader, Compression, ControlMarker, Error, HEADER_BYTES, Header, Limits, Producer,
    TimestampType, varint,
};

/// Maximum bytes per record besides key, value and headers: length, attributes, timestamp delta,
/// offset delta, key length, value length, header count.
const RECORD_OVERHEAD_MAX: usize = 5 + 1 + 10 + 5 + 5 + 5 + 5;
/// Maximum bytes per header besides name and value.
const HEADER_OVERHEAD_MAX: usize = 5 + 5;

const RECORD_ATTRIBUTES: u8 = 0;
const NO_LENGTH: i64 = -1;
const UNKNOWN_LEADER_EPOCH: i32 = -1;

/// Encodes records into batches.
#[derive(Debug)]
pub struct BatchBuilder {
    limits: Limits,
    /// Space for the header, followed by the records. Empty until the first record is added.
    buffer: BytesMut,
    record_count: u32,
    /// The number of offsets without a record.
    skipped: u32,
    base_timestamp: i64,
    max_timestamp: i64,
    /// Capacity to reserve for the next batch; by default the size of the previous one.
    reserve_bytes: usize,
    forces_compression: bool,
    compressor: Compressor,
    scratch: Vec<u8>,
}

impl BatchBuilder {
    /// Creates an empty builder. It rejects records that exceed `limits`, so a parser with the same
    /// limits accepts its batches.
    pub fn new(limits: Limits) -> Self {
        Self {
            limits,
            buffer: BytesMut::new(),
            record_count: 0,
            skipped: 0,
            base_timestamp: 0,
            max_timestamp: 0,
            reserve_bytes: HEADER_BYTES,
            forces_compression: false,
            compressor: Compressor::default(),
            scratch: Vec::new(),
        }
    }

    /// Sets the expected size of the next batch's records, so that its buffer is allocated once and
    /// never copied to grow.
    pub fn reserve(&mut self, record_bytes: usize) {
        self.reserve_bytes = record_bytes.saturating_add(HEADER_BYTES);
    }

    /// Makes the builder use the requested codec even if that enlarges a batch, as long as the
    /// batch stays within `batch_bytes_max`.
    pub fn force_compression(&mut self) {
        self.forces_compression = true;
    }

    /// Returns an upper bound on the encoded size of a record, before compression.
    pub fn record_bytes_max(key: Option<&[u8]>, value: Option<&[u8]>, headers: &[Header]) -> usize {
        let headers = headers.iter().fold(0_usize, |sum, header| {
            sum.saturating_add(HEADER_OVERHEAD_MAX)
                .saturating_add(header.name.len())
                .saturating_add(header.value.as_ref().map_or(0, Bytes::len))
        });
        RECORD_OVERHEAD_MAX
            .saturating_add(key.map_or(0, <[u8]>::len))
            .saturating_add(value.map_or(0, <[u8]>::len))
            .saturating_add(headers)
    }

    /// Returns the encoded size of a record that is first in its batch, before compression.
    pub fn record_bytes(key: Option<&[u8]>, value: Option<&[u8]>, headers: &[Header]) -> usize {
        let headers = headers.iter().map(|header| (&header.name[..], header.value.as_deref()));
        let (body, _) = body_bytes(0, 0, key, value, headers);
        body.saturating_add(varint::size(body as i64))
    }

    /// Appends a record and returns its zero-based index in the batch. `timestamp` is in ms since
    /// the Unix epoch.
    ///
    /// # Errors
    /// [`Error::TooLarge`] if the record count, header count or size exceeds its limit; the batch
    /// is unchanged. [`Error::Invalid`] if the timestamp differs from the first record's by more
    /// than 2^63 ms.
    pub fn push(
        &mut self,
        timestamp: i64,
        key: Option<&[u8]>,
        value: Option<&[u8]>,
        headers: &[Header],
    ) -> Result<u32, Error> {
        let headers = headers.iter().map(|header| (&header.name[..], header.value.as_deref()));
        self.push_with(timestamp, key, value, headers)
    }

    /// Gives the next record this offset delta, which makes the batch sparse. It must be above that
    /// of the previous record, and a record must follow.
    pub fn skip_to(&mut self, offset_delta: u32) {
        self.skipped = self.skipped.max(offset_delta.saturating_sub(self.record_count));
    }

    /// Like [`BatchBuilder::push`], but takes the headers as name-value pairs. Iterates over them
    /// twice.
    pub fn push_with<'a>(
        &mut self,
        timestamp: i64,
        key: Option<&[u8]>,
        value: Option<&[u8]>,
        headers: impl IntoIterator<Item = (&'a [u8], Option<&'a [u8]>)> + Clone,
    ) -> Result<u32, Error> {
        let position = self.record_count;
        let count = u64::from(position).saturating_add(1);
        at_most("record_count", count, "records_max", self.limits.records_max.into())?;
        let base = if position == 0 { timestamp } else { self.base_timestamp };
        let delta = timestamp.checked_sub(base).ok_or(Error::Invalid {
            field: "timestamp",
            value: timestamp,
            expected: "a value within 2^63 ms of the first record's timestamp",
        })?;
        let offset_delta = position.saturating_add(self.skipped);
        let (body, header_count) = body_bytes(delta, offset_delta, key, value, headers.clone());
        at_most("header count", header_count, "headers_max", self.limits.headers_max.into())?;
        let record = body.saturating_add(varint::size(body as i64));
        self.check_uncompressed_size(record)?;

        self.reserve_record(record);
        let start = self.buffer.len();
        let out = &mut self.buffer;
        varint::write(out, body as i64);
        out.put_u8(RECORD_ATTRIBUTES);
        varint::write(out, delta);
        varint::write(out, i64::from(offset_delta));
        write_nullable(out, key);
        write_nullable(out, value);
        varint::write(out, i64::try_from(header_count).unwrap_or(i64::MAX));
        for (name, value) in headers {
            write_nullable(out, Some(name));
            write_nullable(out, value);
        }
        assert_eq!(
            out.len().checked_sub(start),
            Some(record),
            "encoded record size differs from the computed size"
        );

        self.max_timestamp =
            if position == 0 { timestamp } else { self.max_timestamp.max(timestamp) };
        self.base_timestamp = base;
        self.record_count = position.saturating_add(1);
        Ok(position)
    }

    /// Returns the number of records added so far.
    pub fn len(&self) -> u32 {
        self.record_count
    }

    /// Whether the builder has no records.
    pub fn is_empty(&self) -> bool {
        self.record_count == 0
    }

    /// Returns the current batch size in bytes, including the header, before compression.
    pub fn bytes(&self) -> usize {
        self.buffer.len().max(HEADER_BYTES)
    }

    /// Discards the records.
    pub fn clear(&mut self) {
        self.buffer.clear();
        (self.record_count, self.skipped) = (0, 0);
    }

    /// Builds a batch with base offset 0 and unknown leader epoch, and empties the builder. Stores
    /// the records uncompressed if compression would not make them smaller, unless it is
    /// [forced](Self::force_compression).
    ///
    /// # Errors
    /// [`Error::Invalid`] if there are no records; [`Error::TooLarge`] above `batch_bytes_max`;
    /// [`Error::Codec`] if compression fails. On error, the records stay in the builder.
    pub fn finish(
        &mut self,
        compression: Compression,
        producer: Option<Producer>,
    ) -> Result<Batch, Error> {
        self.build(compression, producer, false, false)
    }

    /// Like [`BatchBuilder::finish`], but marks the batch as transactional.
    pub fn finish_transactional(
        &mut self,
        compression: Compression,
        producer: Producer,
    ) -> Result<Batch, Error> {
        self.build(compression, Some(producer), true, false)
    }

    /// Builds the control batch that ends a producer's transaction in a partition. `timestamp` is
    /// in ms since the Unix epoch.
    pub fn control(
        marker: ControlMarker,
        timestamp: i64,
        producer_id: i64,
        producer_epoch: i16,
    ) -> Batch {
        let mut builder = Self::new(Limits::default());
        let (key, value) = marker.encode();
        let producer = Producer { id: producer_id, epoch: producer_epoch, base_sequence: -1 };
        builder
            .push(timestamp, Some(&key), Some(&value), &[])
            .and_then(|_| builder.build(Compression::None, Some(producer), true, true))
            .expect("a control record is within the default limits")
    }

    fn build(
        &mut self,
        compression: Compression,
        producer: Option<Producer>,
        transactional: bool,
        control: bool,
    ) -> Result<Batch, Error> {
        let Some(last_offset_delta) = self.record_count.checked_sub(1) else {
            let expected = "1 or more";
            return Err(Error::Invalid { field: "record_count", value: 0, expected });
        };
        let (compression, buffer) = self.take_buffer(compression)?;
        let header = BatchHeader {
            base_offset: 0,
            batch_bytes: 0,
            leader_epoch: UNKNOWN_LEADER_EPOCH,
            crc: 0,
            compression,
            timestamp_type: TimestampType::Create,
            transactional,
            control,
            last_offset_delta: last_offset_delta.saturating_add(self.skipped),
            base_timestamp: self.base_timestamp,
            max_timestamp: self.max_timestamp,
            producer,
            record_count: self.record_count,
        };
        self.clear();
        Ok(Batch::seal(header, buffer))
    }

    /// Compresses the records if that makes them smaller or is forced. Returns the codec used, and
    /// a buffer with space for the batch header followed by the records.
    fn take_buffer(&mut self, compression: Compression) -> Result<(Compression, BytesMut), Error> {
        self.reserve_bytes = self.buffer.len();
        if compression != Compression::None {
            let records = self.buffer.get(HEADER_BYTES..).unwrap_or_default();
            self.compressor.run(compression, records, &mut self.scratch)?;
            let bytes = self.scratch.len().saturating_add(HEADER_BYTES);
            let is_forced = self.forces_compression && self.check_batch_size(bytes).is_ok();
            if is_forced || self.scratch.len() < records.len() {
                self.check_batch_size(bytes)?;
                let mut buffer = BytesMut::with_capacity(bytes);
                buffer.put_bytes(0, HEADER_BYTES);
                buffer.put_slice(&self.scratch);
                return Ok((compression, buffer));
            }
        }
        self.check_batch_size(self.buffer.len())?;
        Ok((Compression::None, self.buffer.split()))
    }

    fn check_batch_size(&self, bytes: usize) -> Result<(), Error> {
        let limit = u64::from(self.limits.batch_bytes_max);
        at_most("record batch size in bytes", bytes as u64, "batch_bytes_max", limit)
    }

    fn check_uncompressed_size(&self, record: usize) -> Result<(), Error> {
        let limit = u64::from(self.limits.decompressed_bytes_max);
        let records = self.bytes().saturating_sub(HEADER_BYTES).saturating_add(record);
        at_most(
            "uncompressed size of the records in bytes",
            records as u64,
            "decompressed_bytes_max",
            limit,
        )
    }

    fn reserve_record(&mut self, record: usize) {
        if self.buffer.is_empty() {
            let min_bytes = record.saturating_add(HEADER_BYTES);
            self.buffer.reserve(self.reserve_bytes.max(min_bytes));
            self.buffer.put_bytes(0, HEADER_BYTES);
        } else {
            self.buffer.reserve(record);
        }
    }
}

/// Returns the size of a record without its length prefix, and its header count.
fn body_bytes<'a>(
    delta: i64,
    position: u32,
    key: Option<&[u8]>,
    value: Option<&[u8]>,
    headers: impl IntoIterator<Item = (&'a [u8], Option<&'a [u8]>)>,
) -> (usize, u64) {
    let mut count = 0_u64;
    let mut bytes = size_of_val(&RECORD_ATTRIBUTES)
        .saturating_add(varint::size(delta))
        .saturating_add(varint::size(i64::from(position)))
        .saturating_add(nullable_bytes(key))
        .saturating_add(nullable_bytes(value));
    for (name, value) in headers {
        count = count.saturating_add(1);
        bytes = bytes.saturating_add(nullable_bytes(Some(name)));
        bytes = bytes.saturating_add(nullable_bytes(value));
    }
    let count_bytes = varint::size(i64::try_from(count).unwrap_or(i64::MAX));
    (bytes.saturating_add(count_bytes), count)
}

fn nullable_bytes(bytes: Option<&[u8]>) -> usize {
    match bytes {
        Some(bytes) => varint::size(bytes.len() as i64).saturating_add(bytes.len()),
        None => varint::size(NO_LENGTH),
    }
}

fn write_nullable(out: &mut BytesMut, bytes: Option<&[u8]>) {
    varint::write(out, bytes.map_or(NO_LENGTH, |bytes| bytes.len() as i64));
    out.put_slice(bytes.unwrap_or_default());
}
