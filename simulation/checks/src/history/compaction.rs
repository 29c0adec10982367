//! Operations on compacted topics. Each client has its own topic with one partition, and reads it
//! only while none of its writes is pending.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

/// An operation on the client's compacted topic.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum CompactionCall {
    /// Writes a record as an idempotent producer. The response is
    /// [`Produced`](super::OpResponse::Produced).
    Write(KeyedRecord),
    /// Reads the topic from offset 0. The response is [`Scanned`](super::OpResponse::Scanned). A
    /// client's last read is its final read, which follows the end of all faults.
    Read,
}

impl CompactionCall {
    /// Returns the kind of operation, for reports.
    pub fn name(&self) -> &'static str {
        match self {
            Self::Write(_) => "compacted-write",
            Self::Read => "compacted-read",
        }
    }
}

/// A value or a tombstone in a compacted topic.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeyedRecord {
    /// The client's sequence number for the record; `None` if a read record lacks it.
    pub number: Option<u64>,
    /// The key.
    pub key: String,
    /// CRC-32C of the value; `None` for a tombstone.
    pub checksum: Option<u32>,
}

impl KeyedRecord {
    /// Whether the record deletes its key.
    pub fn is_tombstone(&self) -> bool {
        self.checksum.is_none()
    }
}

/// The result of reading a compacted topic from offset 0.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Scan {
    /// The records with their offsets, in the order in which they were read.
    pub records: Vec<(u64, KeyedRecord)>,
    /// The offset at which the read ended.
    pub next: u64,
    /// The error that ended the read; `None` if the read reached the high watermark.
    pub error: Option<String>,
}

impl Scan {
    /// Returns the first record that compaction must eventually remove: one that a later record of
    /// its key supersedes, or a tombstone that is not the log's last record.
    pub fn first_removable(&self) -> Option<&(u64, KeyedRecord)> {
        let mut later_keys = BTreeSet::new();
        let mut first = None;
        for entry in self.records.iter().rev() {
            let (offset, record) = entry;
            let is_superseded = !later_keys.insert(&record.key);
            if is_superseded || (record.is_tombstone() && offset + 1 < self.next) {
                first = Some(entry);
            }
        }
        first
    }
}
