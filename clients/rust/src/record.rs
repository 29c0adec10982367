//! The record types of the producer and the consumer.

use std::sync::Arc;

use bytes::Bytes;
use kontiki_proto::conversion::ERROR_HEADER;
use kontiki_proto::v1;
pub use kontiki_records::Header;

/// A record to send with a [`Producer`](crate::Producer).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NewRecord {
    /// The topic to write to. It must exist.
    pub topic: Arc<str>,
    /// The partition to write to. If `None`, the key's murmur2 hash selects it, as in Kafka
    /// clients. Records without a key stay on one partition for a batch, then move to the next.
    pub partition: Option<u32>,
    /// The key. `None` is a null key, which differs from an empty one.
    pub key: Option<Bytes>,
    /// The value. `None` is a null value (a tombstone).
    pub value: Option<Bytes>,
    /// The headers, in order. Names may repeat.
    pub headers: Vec<Header>,
    /// The timestamp, in milliseconds since the Unix epoch. If `None`, the time of the `send` call.
    pub timestamp_ms: Option<i64>,
}

impl NewRecord {
    /// Creates a record with a value and no key or headers.
    #[must_use]
    pub fn new(topic: impl Into<Arc<str>>, value: impl Into<Bytes>) -> Self {
        let value = Some(value.into());
        Self { value, ..Self::tombstone(topic) }
    }

    /// Creates a record with a null value.
    #[must_use]
    pub fn tombstone(topic: impl Into<Arc<str>>) -> Self {
        Self {
            topic: topic.into(),
            partition: None,
            key: None,
            value: None,
            headers: Vec::new(),
            timestamp_ms: None,
        }
    }

    /// Sets the key.
    #[must_use]
    pub fn key(mut self, key: impl Into<Bytes>) -> Self {
        self.key = Some(key.into());
        self
    }

    /// Sets the partition.
    #[must_use]
    pub fn partition(mut self, partition: u32) -> Self {
        self.partition = Some(partition);
        self
    }

    /// Appends a header.
    #[must_use]
    pub fn header(mut self, name: impl Into<String>, value: impl Into<Bytes>) -> Self {
        let name = Bytes::from(name.into());
        self.headers.push(Header { name, value: Some(value.into()) });
        self
    }

    /// Sets the timestamp, in milliseconds since the Unix epoch.
    #[must_use]
    pub fn timestamp_ms(mut self, timestamp_ms: i64) -> Self {
        self.timestamp_ms = Some(timestamp_ms);
        self
    }
}

/// A record read from a partition. Its key, value and headers share the memory of its batch.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConsumedRecord {
    /// The record's offset in the partition.
    pub offset: u64,
    /// The create time or the append time, depending on the topic's settings, in milliseconds since
    /// the Unix epoch.
    pub timestamp_ms: i64,
    /// The key, or `None` if it is null.
    pub key: Option<Bytes>,
    /// The value, or `None` if it is null.
    pub value: Option<Bytes>,
    /// The headers, in the order in which they were written.
    pub headers: Vec<Header>,
}

impl ConsumedRecord {
    /// Returns the reason why the value is as stored, although the client is
    /// [converting](crate::Client::converting) or [decoding](crate::Client::decoding).
    #[must_use]
    pub fn conversion_error(&self) -> Option<&str> {
        let header = self.headers.iter().rfind(|header| header.name == ERROR_HEADER)?;
        std::str::from_utf8(header.value.as_deref()?).ok()
    }

    pub(crate) fn from_wire(record: v1::Record) -> Self {
        let v1::Record { offset, timestamp_ms, key, value, headers } = record;
        let header = |v1::Header { name, value }| Header { name: name.into(), value };
        Self {
            offset,
            timestamp_ms,
            key,
            value,
            headers: headers.into_iter().map(header).collect(),
        }
    }
}
