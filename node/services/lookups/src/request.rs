//! The requests of the lookup service, and their results.

use bytes::Bytes;
use kontiki_records::Header;

/// Upper bounds on the size of a record's and of a header's framing in a response.
const RECORD_FRAMING_BYTES: usize = 64;
const HEADER_FRAMING_BYTES: usize = 24;

/// Makes a read wait until a projector has processed an event.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct After {
    /// The projector's consumer group.
    pub group: String,
    /// The event store that it reads; empty for the default store.
    pub store: String,
    /// The position that it must have processed.
    pub position: u64,
    /// Maximum time to wait, at most 60,000; 0 means 5,000.
    pub timeout_ms: u32,
}

impl After {
    /// Returns the topic of the event store.
    pub fn topic(&self) -> &str {
        if self.store.is_empty() {
            kontiki_state::settings::DEFAULT_EVENT_STORE
        } else {
            &self.store
        }
    }
}

/// A request for the newest records of some keys.
#[derive(Debug, Clone, Default)]
pub struct Get {
    /// Topic name.
    pub topic: String,
    /// 1 to 1,000 keys.
    pub keys: Vec<Bytes>,
    /// The partition to look in; `None` for the one to which the key was written last.
    pub partition: Option<u32>,
    /// The projector to wait for.
    pub after: Option<After>,
    /// Maximum size of the result. It has at least one entry regardless.
    pub bytes_max: usize,
}

/// A request for the newest records of a range of keys. Each bound has at most 1,024 bytes.
#[derive(Debug, Clone, Default)]
pub struct List {
    /// Topic name.
    pub topic: String,
    /// Only keys with this prefix.
    pub prefix: Bytes,
    /// Only keys from this one on.
    pub start: Bytes,
    /// Only keys before this one; empty for no limit.
    pub end: Bytes,
    /// Maximum number of records, at most 1,000; 0 means 100.
    pub limit: u32,
    /// The previous page's token; empty for the first page.
    pub page_token: Bytes,
    /// The projector to wait for.
    pub after: Option<After>,
    /// Maximum size of the page's records, unless the first one is larger.
    pub bytes_max: usize,
}

/// One page of a [`List`]. It can be short or empty without being the last one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Page {
    /// The records, ordered by key and then by partition.
    pub records: Vec<KeyedRecord>,
    /// Empty on the last page.
    pub next_page_token: Bytes,
}

/// The result for one key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeyedRecord {
    /// The record's partition; without a record, one of those that were searched.
    pub partition: u32,
    /// `None` if the key has no record, or its newest record is a tombstone.
    pub record: Option<Record>,
}

/// The newest record of a key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Record {
    /// Offset in the partition.
    pub offset: u64,
    /// Milliseconds since 1970.
    pub timestamp_ms: i64,
    /// The whole key.
    pub key: Bytes,
    /// The value.
    pub value: Bytes,
    /// The headers, in order.
    pub headers: Vec<Header>,
}

impl KeyedRecord {
    /// Returns an upper bound on the entry's size in a response.
    pub(crate) fn bytes(&self) -> usize {
        let of_header = |Header { name, value }: &Header| {
            HEADER_FRAMING_BYTES + name.len() + value.as_ref().map_or(0, Bytes::len)
        };
        let of_record = |Record { key, value, headers, .. }: &Record| {
            key.len() + value.len() + headers.iter().map(of_header).sum::<usize>()
        };
        RECORD_FRAMING_BYTES + self.record.as_ref().map_or(0, of_record)
    }
}
