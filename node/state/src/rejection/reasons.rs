//! Detailed reasons why a command was rejected. Variant numbers are stored, so new ones may only be
//! appended.

use std::fmt;

use minicbor::{Decode, Encode};

use crate::name::NAME_LENGTH_MAX;
use crate::settings::Compression;

/// The reason why a batch is invalid.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub enum BatchFault {
    /// The batch has no records.
    #[n(0)]
    Empty,
    /// The record count does not match the last offset delta.
    #[n(1)]
    CountMismatch {
        /// The record count.
        #[n(0)]
        record_count: u32,
        /// The last offset delta, which must be `record_count - 1`.
        #[n(1)]
        last_offset_delta: u32,
    },
    /// The command refers to a payload (the bytes of a record batch) that is missing from its Raft
    /// log entry.
    #[n(2)]
    PayloadMissing {
        /// The index of the missing payload, as given in the command.
        #[n(0)]
        payload: u16,
        /// Number of payloads that the Raft log entry has.
        #[n(1)]
        payloads: u32,
    },
    /// The payload length differs from the length in the header.
    #[n(3)]
    LengthMismatch {
        /// The length in the header.
        #[n(0)]
        header: u32,
        /// The actual payload length.
        #[n(1)]
        payload: u32,
    },
    /// The producer id, epoch or base sequence is negative or otherwise invalid.
    #[n(4)]
    ProducerField,
    /// The batch is a control batch, which only the broker may write.
    #[n(5)]
    Control,
    /// A timestamp is less than -1 (which means "no timestamp"), or the highest timestamp is less
    /// than the first.
    #[n(6)]
    Timestamps {
        /// The timestamp of the first record.
        #[n(0)]
        base: i64,
        /// The highest timestamp.
        #[n(1)]
        max: i64,
    },
    /// The partition's offsets would overflow.
    #[n(7)]
    OffsetsExhausted,
}

impl fmt::Display for BatchFault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Empty => f.write_str("it has no records; send at least one"),
            Self::CountMismatch { record_count, last_offset_delta } => write!(
                f,
                "it has {record_count} records but its last offset delta is {last_offset_delta}; \
                 offsets must be consecutive"
            ),
            Self::PayloadMissing { payload, payloads } => write!(
                f,
                "it refers to payload {payload} of a log entry with {payloads} payloads; this is a \
                 bug in the proposing node, please report it"
            ),
            Self::LengthMismatch { header, payload } => write!(
                f,
                "its header declares {header} bytes but its payload has {payload}; this is a bug \
                 in the proposing node, please report it"
            ),
            Self::ProducerField => f.write_str(
                "an idempotent batch requires a non-negative producer epoch and base sequence",
            ),
            Self::Control => f.write_str("clients cannot write control batches"),
            Self::Timestamps { base, max } => write!(
                f,
                "its base timestamp is {base} and its max timestamp is {max}; both must be \
                 milliseconds since the Unix epoch, or -1 for none"
            ),
            Self::OffsetsExhausted => {
                f.write_str("the partition's offsets are exhausted; create another partition")
            }
        }
    }
}

/// The topic setting that a batch violates.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub enum Policy {
    /// The topic requires a different compression codec.
    #[n(0)]
    Compression {
        /// The codec that the topic requires.
        #[n(0)]
        required: Compression,
        /// The codec of the batch.
        #[n(1)]
        got: Compression,
    },
    /// A timestamp is too far in the future.
    #[n(1)]
    TimestampAhead {
        /// The highest timestamp in the batch.
        #[n(0)]
        timestamp: i64,
        /// The time of the append.
        #[n(1)]
        now: i64,
        /// The topic's `timestamp_ahead_ms_max` setting.
        #[n(2)]
        limit_ms: i64,
    },
    /// A timestamp is too far in the past.
    #[n(2)]
    TimestampBehind {
        /// The first record's timestamp.
        #[n(0)]
        timestamp: i64,
        /// The time of the append.
        #[n(1)]
        now: i64,
        /// The topic's `timestamp_behind_ms_max` setting.
        #[n(2)]
        limit_ms: i64,
    },
}

impl fmt::Display for Policy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Compression { required, got } => {
                write!(
                    f,
                    "compression is {required} but the batch uses {got}; set the producer's \
                     compression to {required}"
                )
            }
            Self::TimestampAhead { timestamp, now, limit_ms } => write!(
                f,
                "timestamp {timestamp} is more than {limit_ms} ms (timestamp_ahead_ms_max) after \
                 the append time {now}; check the producer's clock, and that timestamps are in \
                 milliseconds"
            ),
            Self::TimestampBehind { timestamp, now, limit_ms } => write!(
                f,
                "timestamp {timestamp} is more than {limit_ms} ms (timestamp_behind_ms_max) before \
                 the append time {now}; check the producer's clock, and that timestamps are in \
                 milliseconds"
            ),
        }
    }
}

/// The reason why a topic name is invalid.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
#[cbor(index_only)]
pub enum TopicNameFault {
    /// The name is empty.
    #[n(0)]
    Empty,
    /// The name is too long.
    #[n(1)]
    TooLong,
    /// The name is `.` or `..`.
    #[n(2)]
    Dots,
    /// The name contains a character that is not allowed.
    #[n(3)]
    Character,
    /// The name is that of one of Kafka's internal topics. No state machine returns this.
    #[n(4)]
    Internal,
}

impl fmt::Display for TopicNameFault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Empty => f.write_str("it is empty; use 1 to 249 characters"),
            Self::TooLong => write!(f, "it is longer than {NAME_LENGTH_MAX} characters"),
            Self::Dots => f.write_str("'.' and '..' are reserved; choose another name"),
            Self::Internal => f.write_str(
                "it is reserved for an internal topic of Kafka, which Kontiki does not have; use \
                 the admin API to read offsets and transactions",
            ),
            Self::Character => f.write_str("use only letters, digits, '.', '_' and '-'"),
        }
    }
}

/// An operation that an event store does not allow.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
#[cbor(index_only)]
pub enum StoreOperation {
    /// Appending records that are not events.
    #[n(0)]
    Produce,
    /// Making the store the destination of a binding or of dead letters.
    #[n(1)]
    Route,
    /// Moving the log start.
    #[n(2)]
    DeleteRecords,
    /// Having more than one partition.
    #[n(3)]
    AddPartitions,
}

impl fmt::Display for StoreOperation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Produce => {
                "accepts only events: append them with the Events API (`kontiki event append`), or \
                 write to another topic"
            }
            Self::Route => {
                "accepts no routed messages or dead letters: route them to a queue, or to another \
                 topic"
            }
            Self::DeleteRecords => {
                "does not delete records by offset: truncate or delete streams with the Events API"
            }
            Self::AddPartitions => {
                "has exactly one partition: for more capacity, use several event stores"
            }
        })
    }
}
