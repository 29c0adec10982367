//! The 61-byte record batch header.
//!
//! ```text
//!  0 base offset i64          21 attributes i16          43 producer id i64
//!  8 length i32 (from 12 on)  23 last offset delta i32   51 producer epoch i16
//! 12 leader epoch i32         27 base timestamp i64      53 base sequence i32
//! 16 magic i8                 35 max timestamp i64       57 record count i32
//! 17 crc u32 (of 21 ..)
//! ```
//!
//! This module validates only the header fields, not the checksum (see [`crate::Batch`]) or the
//! records (see [`crate::validate_records`]).

use crate::{Compression, Error, wire::Reader};

/// Size of a batch header in bytes.
pub const HEADER_BYTES: usize = 61;

/// Size of the leading fields that the checksum does not cover: base offset, length and leader
/// epoch.
pub const PREFIX_BYTES: usize = 16;

/// Size of a batch's base offset and length fields. The length counts only the bytes after them.
pub(crate) const BEFORE_LENGTH: usize = 12;
/// Position in a batch, in bytes, at which the checksummed data starts.
pub(crate) const CHECKSUM_START: usize = 21;

const MAGIC: i8 = 2;
const NO_PRODUCER: i64 = -1;

const COMPRESSION_BITS: i16 = 0b111;
const LOG_APPEND_TIME: i16 = 1 << 3;
const TRANSACTIONAL: i16 = 1 << 4;
const CONTROL: i16 = 1 << 5;
const KNOWN_BITS: i16 = COMPRESSION_BITS | LOG_APPEND_TIME | TRANSACTIONAL | CONTROL;

/// The identity and sequence number of the idempotent producer that wrote a batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Producer {
    /// Producer id, 0 or more.
    pub id: i64,
    /// Producer epoch, 0 or more.
    pub epoch: i16,
    /// Sequence number of the first record, 0 or more; wraps to 0 after 2^31 - 1. Control batches
    /// have none and use -1.
    pub base_sequence: i32,
}

impl Producer {
    /// Returns the sequence number `delta` records after `sequence`, wrapping to 0.
    pub fn sequence_after(sequence: i32, delta: u32) -> i32 {
        let sum = i64::from(sequence).saturating_add(i64::from(delta));
        let wrapped = sum.checked_rem(1 << 31).unwrap_or_default();
        i32::try_from(wrapped).unwrap_or_default()
    }
}

/// The source of a batch's timestamps.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum TimestampType {
    /// Each record has its own timestamp, set by the producer.
    #[default]
    Create,
    /// All records have the batch's `max_timestamp`: the time of the append to the log.
    LogAppend,
}

/// The decoded header of a batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BatchHeader {
    /// Offset of the first record, unless compaction has removed that record. Not covered by the
    /// checksum.
    pub base_offset: i64,
    /// Size of the whole batch in bytes, including the header.
    pub batch_bytes: u32,
    /// Raft term of the leader that appended the batch; -1 if unknown. Not covered by the checksum.
    pub leader_epoch: i32,
    /// CRC32C of the bytes from the attributes to the end of the batch.
    pub crc: u32,
    /// Compression codec of the records.
    pub compression: Compression,
    /// The source of the timestamps.
    pub timestamp_type: TimestampType,
    /// Whether the batch belongs to a transaction.
    pub transactional: bool,
    /// Whether the batch contains a transaction marker instead of user records.
    pub control: bool,
    /// Offset of the last record minus the base offset.
    pub last_offset_delta: u32,
    /// Base of the records' timestamp deltas, in ms since the Unix epoch.
    pub base_timestamp: i64,
    /// Largest record timestamp, in ms since the Unix epoch; -1 if the records have none.
    pub max_timestamp: i64,
    /// The batch's producer; `None` if it is not idempotent.
    pub producer: Option<Producer>,
    /// Number of records, 1 or more.
    pub record_count: u32,
}

impl BatchHeader {
    /// Parses the header at the front of `bytes`. The rest of the batch may be missing.
    ///
    /// # Errors
    /// [`Error::Truncated`] if there are fewer than 61 bytes. [`Error::Invalid`] for a length below
    /// 49, a magic other than 2, unknown attribute bits or codec, zero records, more records
    /// than offsets, a producer without epoch or sequence, or a transaction without a producer.
    pub fn peek(bytes: &[u8]) -> Result<Self, Error> {
        let mut reader = Reader::new(bytes);
        let mut reader = Reader::new(reader.take("batch header", HEADER_BYTES)?);
        let base_offset = reader.i64("base_offset")?;
        let batch_bytes = batch_bytes(reader.i32("batch_length")?)?;
        let leader_epoch = reader.i32("partition_leader_epoch")?;
        magic(reader.i8("magic")?)?;
        let crc = reader.u32("crc")?;
        let attributes = attributes(reader.i16("attributes")?)?;
        let last_offset_delta = reader.i32("last_offset_delta")?;
        let base_timestamp = reader.i64("base_timestamp")?;
        let max_timestamp = reader.i64("max_timestamp")?;
        let producer = Producer {
            id: reader.i64("producer_id")?,
            epoch: reader.i16("producer_epoch")?,
            base_sequence: reader.i32("base_sequence")?,
        };
        let control = attributes & CONTROL != 0;
        let transactional = attributes & TRANSACTIONAL != 0;
        let record_count = record_count(reader.i32("record_count")?)?;
        Ok(Self {
            base_offset,
            batch_bytes,
            leader_epoch,
            crc,
            compression: Compression::from_bits(attributes & COMPRESSION_BITS)?,
            timestamp_type: if attributes & LOG_APPEND_TIME == 0 {
                TimestampType::Create
            } else {
                TimestampType::LogAppend
            },
            transactional,
            control,
            last_offset_delta: checked_offset_delta(last_offset_delta, record_count)?,
            base_timestamp,
            max_timestamp,
            producer: checked_producer(producer, control, transactional)?,
            record_count,
        })
    }

    /// Checks that the batch has a record at each of its offsets, as a produced batch must. Only
    /// compaction creates sparse batches.
    ///
    /// # Errors
    /// [`Error::Invalid`] if the batch is sparse.
    pub fn check_dense(&self) -> Result<(), Error> {
        if self.last_offset_delta == self.record_count.saturating_sub(1) {
            return Ok(());
        }
        Err(Error::Invalid {
            field: "last_offset_delta",
            value: i64::from(self.last_offset_delta),
            expected: "record_count - 1 (offsets must be consecutive)",
        })
    }

    /// Returns the offset of the last record, saturating at `i64::MAX`.
    pub fn last_offset(&self) -> i64 {
        self.base_offset.saturating_add(i64::from(self.last_offset_delta))
    }

    /// Returns the offset after the last record, saturating at `i64::MAX`.
    pub fn next_offset(&self) -> i64 {
        self.last_offset().saturating_add(1)
    }

    /// Returns the size of the encoded (possibly compressed) records in bytes.
    pub fn record_bytes(&self) -> u32 {
        self.batch_bytes.saturating_sub(HEADER_BYTES as u32)
    }

    /// Returns the sequence number of the last record, if the producer is idempotent.
    pub fn last_sequence(&self) -> Option<i32> {
        self.producer.filter(|producer| producer.base_sequence >= 0).map(|producer| {
            Producer::sequence_after(producer.base_sequence, self.last_offset_delta)
        })
    }

    /// Encodes the header. Writes `self.crc` without recomputing it.
    pub fn encode(&self) -> [u8; HEADER_BYTES] {
        let mut out = [0; HEADER_BYTES];
        let mut rest = &mut out[..];
        let none = Producer { id: NO_PRODUCER, epoch: -1, base_sequence: -1 };
        let producer = self.producer.unwrap_or(none);
        let length = self.batch_bytes.saturating_sub(BEFORE_LENGTH as u32);
        let mut put = |bytes: &[u8]| bytes::BufMut::put_slice(&mut rest, bytes);
        put(&self.base_offset.to_be_bytes());
        put(&length.to_be_bytes());
        put(&self.leader_epoch.to_be_bytes());
        put(&MAGIC.to_be_bytes());
        put(&self.crc.to_be_bytes());
        put(&self.attributes().to_be_bytes());
        put(&self.last_offset_delta.to_be_bytes());
        put(&self.base_timestamp.to_be_bytes());
        put(&self.max_timestamp.to_be_bytes());
        put(&producer.id.to_be_bytes());
        put(&producer.epoch.to_be_bytes());
        put(&producer.base_sequence.to_be_bytes());
        put(&self.record_count.to_be_bytes());
        out
    }

    fn attributes(&self) -> i16 {
        let mut bits = self.compression.bits();
        if self.timestamp_type == TimestampType::LogAppend {
            bits |= LOG_APPEND_TIME;
        }
        if self.transactional {
            bits |= TRANSACTIONAL;
        }
        if self.control {
            bits |= CONTROL;
        }
        bits
    }
}

fn batch_bytes(length: i32) -> Result<u32, Error> {
    let min = HEADER_BYTES.saturating_sub(BEFORE_LENGTH);
    u32::try_from(length)
        .ok()
        .filter(|length| *length as usize >= min)
        .and_then(|length| length.checked_add(BEFORE_LENGTH as u32))
        .ok_or(Error::Invalid {
            field: "batch_length",
            value: i64::from(length),
            expected: "49 (a header without records) or more",
        })
}

fn magic(magic: i8) -> Result<(), Error> {
    if magic == MAGIC {
        return Ok(());
    }
    Err(Error::Invalid {
        field: "magic",
        value: i64::from(magic),
        expected: "2 (message formats 0 and 1, used before Kafka 0.11, are not supported)",
    })
}

fn attributes(attributes: i16) -> Result<i16, Error> {
    if attributes & !KNOWN_BITS == 0 {
        return Ok(attributes);
    }
    Err(Error::Invalid {
        field: "attributes",
        value: i64::from(attributes),
        expected: "only bits 0 to 5 (codec, timestamp type, transactional, control)",
    })
}

fn record_count(count: i32) -> Result<u32, Error> {
    u32::try_from(count).ok().filter(|count| *count > 0).ok_or(Error::Invalid {
        field: "record_count",
        value: i64::from(count),
        expected: "1 or more",
    })
}

fn checked_offset_delta(last_offset_delta: i32, record_count: u32) -> Result<u32, Error> {
    u32::try_from(last_offset_delta)
        .ok()
        .filter(|delta| *delta >= record_count.saturating_sub(1))
        .ok_or(Error::Invalid {
            field: "last_offset_delta",
            value: i64::from(last_offset_delta),
            expected: "record_count - 1 (or more in a compacted batch)",
        })
}

/// Validates the producer fields. Without a producer id, epoch and sequence are ignored, because
/// some clients set them to zero.
fn checked_producer(
    producer: Producer,
    control: bool,
    transactional: bool,
) -> Result<Option<Producer>, Error> {
    if producer.id < NO_PRODUCER {
        let expected = "-1 (none) or more";
        return Err(Error::Invalid { field: "producer_id", value: producer.id, expected });
    }
    if producer.id == NO_PRODUCER {
        if transactional {
            let expected = "0 or more in a transactional batch";
            return Err(Error::Invalid { field: "producer_id", value: producer.id, expected });
        }
        return Ok(None);
    }
    if producer.epoch < 0 {
        return Err(Error::Invalid {
            field: "producer_epoch",
            value: i64::from(producer.epoch),
            expected: "0 or more when producer_id is set",
        });
    }
    let min = if control { -1 } else { 0 };
    if producer.base_sequence < min {
        return Err(Error::Invalid {
            field: "base_sequence",
            value: i64::from(producer.base_sequence),
            expected: "0 or more when producer_id is set",
        });
    }
    Ok(Some(producer))
}
