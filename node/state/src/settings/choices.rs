//! Enumerated values of topic settings.

use std::fmt;

use minicbor::{Decode, Encode};

/// The condition for acknowledging a write.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Encode, Decode)]
#[cbor(index_only)]
pub enum Durability {
    /// A quorum has the write on disk. The default, and the only one that survives a power
    /// failure of all nodes.
    #[n(0)]
    QuorumFsync,
    /// A quorum has the write in memory.
    #[n(1)]
    QuorumMemory,
    /// The leader has the write in memory.
    #[n(2)]
    Leader,
}

/// The compression codec of a stored batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Encode, Decode)]
#[cbor(index_only)]
pub enum Compression {
    /// No compression.
    #[n(0)]
    None,
    /// gzip.
    #[n(1)]
    Gzip,
    /// Snappy.
    #[n(2)]
    Snappy,
    /// LZ4 frames.
    #[n(3)]
    Lz4,
    /// Zstandard.
    #[n(4)]
    Zstd,
}

/// The compression codec that a topic requires.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub enum CompressionPolicy {
    /// Keep the producer's codec.
    #[n(0)]
    Producer,
    /// Use this codec. The broker recompresses batches before proposing them, unless they would
    /// then exceed `message_bytes_max`.
    #[n(1)]
    Only(#[n(0)] Compression),
}

/// The source of record timestamps.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Encode, Decode)]
#[cbor(index_only)]
pub enum TimestampType {
    /// The timestamp set by the producer.
    #[n(0)]
    Create,
    /// The time at which the broker appended the record.
    #[n(1)]
    Append,
}

/// The policy for removing old records.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Encode, Decode)]
#[cbor(index_only)]
pub enum CleanupPolicy {
    /// Delete by age and size.
    #[n(0)]
    Delete,
    /// Keep only the newest record per key.
    #[n(1)]
    Compact,
    /// Delete by age and size, and compact by key.
    #[n(2)]
    CompactAndDelete,
    /// Keep all records, like an empty `cleanup.policy` in Kafka.
    #[n(3)]
    None,
}

impl CleanupPolicy {
    /// Whether records are removed once a newer record has the same key.
    pub fn compacts(self) -> bool {
        matches!(self, Self::Compact | Self::CompactAndDelete)
    }

    /// Whether records are removed by age and size.
    pub fn deletes(self) -> bool {
        matches!(self, Self::Delete | Self::CompactAndDelete)
    }
}

impl fmt::Display for Compression {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::None => "none",
            Self::Gzip => "gzip",
            Self::Snappy => "snappy",
            Self::Lz4 => "lz4",
            Self::Zstd => "zstd",
        })
    }
}

impl fmt::Display for CleanupPolicy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Delete => "delete",
            Self::Compact => "compact",
            Self::CompactAndDelete => "compact,delete",
            Self::None => "none",
        })
    }
}
