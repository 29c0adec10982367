//! The request for one part of a scan, and its result.

use bytes::Bytes;
use kontiki_records::Header;
use kontiki_state::filter::FilterText;

/// The place where a scan starts, and its direction.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Origin {
    /// Backward from the end.
    #[default]
    Newest,
    /// Forward from the oldest record.
    Oldest,
    /// Forward from this offset in each partition.
    Offset(u64),
    /// Forward from the first record at or after this time, in milliseconds since 1970.
    Time(i64),
    /// The newest records that arrived since the previous part. Such a scan has no end, and covers
    /// only the first `PARTITIONS_MAX` partitions.
    Live,
}

/// A request for one part of a scan. All parts must have the same fields, except `cursor`.
#[derive(Debug, Clone, Default)]
pub struct Browse {
    /// Topic name.
    pub topic: String,
    /// The partition to read; `None` reads all.
    pub partition: Option<u32>,
    /// The start and direction.
    pub origin: Origin,
    /// The key that records must have, as stored or decoded.
    pub key: Option<Bytes>,
    /// The filter that records must match. A record on which it fails does not match.
    pub filter: Option<FilterText>,
    /// The text that records must contain in their key, value or a header, in any case.
    pub search: Option<String>,
    /// Whether to include the records of open and aborted transactions.
    pub is_uncommitted: bool,
    /// [`BrowsePage::next`] of the previous part; empty for the first.
    pub cursor: String,
    /// The number of records to return at most; 1 to `RECORDS_MAX`.
    pub max: usize,
}

/// A record that a scan has found.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FoundRecord {
    /// Partition number.
    pub partition: u32,
    /// Offset in the partition.
    pub offset: u64,
    /// The timestamp, in milliseconds since 1970.
    pub timestamp_ms: i64,
    /// The key, if any.
    pub key: Option<Bytes>,
    /// The value; `None` is a tombstone.
    pub value: Option<Bytes>,
    /// The headers, in order.
    pub headers: Vec<Header>,
}

/// The data that a scan could not read.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Omitted {
    /// The partitions whose leaders did not respond. A live scan tries them again in each part.
    pub unavailable: u64,
    /// The offsets that retention or a purge removed before the scan reached them.
    pub deleted: u64,
    /// The offsets from the start of an open transaction on. A live scan reads them when it ends.
    pub withheld: u64,
}

/// One part of a scan.
#[derive(Debug, Clone, Default)]
pub struct BrowsePage {
    /// The records in the scan's direction, with partitions merged by timestamp. Across parts, only
    /// the order within each partition is exact.
    pub records: Vec<FoundRecord>,
    /// The offsets that this part has passed, including gaps and transaction markers.
    pub scanned: u64,
    /// The offsets that are left; `None` if unknown.
    pub remaining: Option<u64>,
    /// The offsets and matching records that a live scan has left out to keep up.
    pub skipped: u64,
    /// The data that this and the earlier parts could not read.
    pub omitted: Omitted,
    /// The cursor of the next part; `None` at the end.
    pub next: Option<String>,
}
