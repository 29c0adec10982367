//! Record batch errors. Every message names the field, its value and the limit.

use crate::Compression;

/// An error in parsing or building a record batch.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// The input ends in the middle of a field.
    #[error("truncated {field}: expected {needed} bytes, found {available}")]
    Truncated {
        /// The field that was being read.
        field: &'static str,
        /// Bytes that the field requires.
        needed: u64,
        /// Bytes remaining in the input.
        available: u64,
    },
    /// A field has an invalid value.
    #[error("{field} is {value}, expected {expected}")]
    Invalid {
        /// Name of the field.
        field: &'static str,
        /// The invalid value.
        value: i64,
        /// A description of the valid values.
        expected: &'static str,
    },
    /// A batch header field does not match the records.
    #[error("{field} is {value} in the batch header, but {actual} according to the records")]
    Mismatch {
        /// The field of the batch header.
        field: &'static str,
        /// The value in the header.
        value: i64,
        /// The value computed from the records.
        actual: i64,
    },
    /// A size or count exceeds its limit.
    #[error("{field} is {value}, which exceeds the limit of {limit} ({limit_name})")]
    TooLarge {
        /// Name of the size or count.
        field: &'static str,
        /// The size or count; a lower bound if the input was not read to its end.
        value: u64,
        /// Name of the limit: a field of [`crate::Limits`], or a limit of the format.
        limit_name: &'static str,
        /// Value of the limit.
        limit: u64,
    },
    /// Checksum mismatch: the bytes were corrupted in transit, or are not a record batch.
    #[error("record batch crc mismatch: stored {stored:#010x}, computed {computed:#010x}")]
    Checksum {
        /// The CRC32C stored in the header.
        stored: u32,
        /// The CRC32C computed from the attributes to the end of the batch.
        computed: u32,
    },
    /// Compression or decompression of the records failed.
    #[error("{compression} codec failed on the records: {detail}")]
    Codec {
        /// The codec that failed.
        compression: Compression,
        /// The codec's error message.
        detail: String,
    },
    /// Unexpected bytes follow the end of a structure.
    #[error("{field}: {bytes} unexpected trailing bytes")]
    Trailing {
        /// Name of the structure after which the extra bytes were found.
        field: &'static str,
        /// Number of trailing bytes.
        bytes: u64,
    },
    /// A record in the batch is invalid.
    #[error("record {index} of the batch: {source}")]
    Record {
        /// Zero-based index of the record in the batch.
        index: u32,
        /// The reason why the record is invalid.
        source: Box<Error>,
    },
}

impl Error {
    /// Whether the bytes are corrupt (Kafka: `CORRUPT_MESSAGE`), as opposed to intact but not
    /// allowed (`INVALID_RECORD`, `MESSAGE_TOO_LARGE`).
    pub fn is_corruption(&self) -> bool {
        match self {
            Self::Checksum { .. } | Self::Truncated { .. } | Self::Trailing { .. } => true,
            Self::Record { source, .. } => source.is_corruption(),
            Self::Invalid { .. }
            | Self::Mismatch { .. }
            | Self::TooLarge { .. }
            | Self::Codec { .. } => false,
        }
    }

    /// Whether a limit was exceeded (Kafka: `MESSAGE_TOO_LARGE`).
    pub fn is_too_large(&self) -> bool {
        match self {
            Self::TooLarge { .. } => true,
            Self::Record { source, .. } => source.is_too_large(),
            Self::Checksum { .. }
            | Self::Truncated { .. }
            | Self::Trailing { .. }
            | Self::Invalid { .. }
            | Self::Mismatch { .. }
            | Self::Codec { .. } => false,
        }
    }

    pub(crate) fn in_record(self, index: u32) -> Self {
        Self::Record { index, source: Box::new(self) }
    }
}
