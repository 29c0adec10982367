//! Decodes the records of a batch one at a time, as slices of the batch's bytes.
//!
//! ```text
//! length varint | attributes i8 | timestamp delta varlong | offset delta varint
//! key (varint length, bytes) | value (varint length, bytes) | header count varint
//! headers: name (varint length, bytes), value (varint length, bytes)
//! ```
//! A length of -1 means null.

use std::borrow::Cow;

use bytes::Bytes;

use crate::limits::at_most;
use crate::{BatchHeader, Error, TimestampType, wire::Reader};

/// A record header. Names may repeat, and their order is preserved.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct Header {
    /// The header name. Valid UTF-8 if the batch passed [`crate::validate_records`].
    pub name: Bytes,
    /// The header value; `None` if null.
    pub value: Option<Bytes>,
}

impl Header {
    /// Creates a header with a static name.
    #[must_use]
    pub fn new(name: &'static str, value: impl Into<Bytes>) -> Self {
        Self { name: Bytes::from_static(name.as_bytes()), value: Some(value.into()) }
    }

    /// Returns the name as a string, replacing invalid UTF-8 with U+FFFD.
    #[must_use]
    pub fn name_lossy(&self) -> Cow<'_, str> {
        String::from_utf8_lossy(&self.name)
    }
}

/// The headers of one record, validated but still encoded.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Headers {
    count: u32,
    encoded: Bytes,
}

impl Headers {
    /// Returns the number of headers.
    pub fn len(&self) -> usize {
        self.count as usize
    }

    /// Whether there are no headers.
    pub fn is_empty(&self) -> bool {
        self.count == 0
    }

    /// Iterates over the headers in order, as slices of the batch.
    pub fn iter(&self) -> impl Iterator<Item = Header> + '_ {
        HeaderRefs { count: self.count, encoded: &self.encoded }.iter().map(|(name, value)| {
            Header {
                name: self.encoded.slice_ref(name),
                value: value.map(|value| self.encoded.slice_ref(value)),
            }
        })
    }

    /// Returns a view of the headers that needs no reference counting.
    pub fn as_refs(&self) -> HeaderRefs<'_> {
        HeaderRefs { count: self.count, encoded: &self.encoded }
    }

    /// Returns the value of the last header called `name`; `None` if there is no such header or its
    /// value is null.
    pub fn last(&self, name: &str) -> Option<Bytes> {
        let all = HeaderRefs { count: self.count, encoded: &self.encoded };
        let found = all.iter().filter(|(header_name, _)| *header_name == name.as_bytes()).last()?;
        found.1.map(|value| self.encoded.slice_ref(value))
    }
}

/// A record whose key, value and headers share the bytes of its batch.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Record {
    /// Offset in the partition.
    pub offset: i64,
    /// Create time or log append time (see [`TimestampType`]), in ms since the Unix epoch.
    pub timestamp: i64,
    /// The record key; `None` if null.
    pub key: Option<Bytes>,
    /// The record value; `None` is a tombstone.
    pub value: Option<Bytes>,
    /// The record headers.
    pub headers: Headers,
}

/// The headers of a [`RecordRef`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct HeaderRefs<'a> {
    count: u32,
    encoded: &'a [u8],
}

impl<'a> HeaderRefs<'a> {
    /// Returns the number of headers.
    pub fn len(&self) -> usize {
        self.count as usize
    }

    /// Whether there are no headers.
    pub fn is_empty(&self) -> bool {
        self.count == 0
    }

    /// Iterates over the name-value pairs in order.
    pub fn iter(&self) -> impl Iterator<Item = (&'a [u8], Option<&'a [u8]>)> + use<'a> {
        let mut reader = Reader::new(self.encoded);
        // The headers were validated when the record was decoded, so this cannot fail.
        (0..self.count).map_while(move |_| header(&mut reader).ok())
    }
}

/// A record that borrows from the bytes of its batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RecordRef<'a> {
    /// See [`Record::offset`].
    pub offset: i64,
    /// See [`Record::timestamp`].
    pub timestamp: i64,
    /// See [`Record::key`].
    pub key: Option<&'a [u8]>,
    /// See [`Record::value`].
    pub value: Option<&'a [u8]>,
    /// See [`Record::headers`].
    pub headers: HeaderRefs<'a>,
}

/// The state of an iteration over a batch's records.
#[derive(Debug, Clone, Copy)]
struct Cursor {
    header: BatchHeader,
    headers_max: u32,
    /// Index of the next record.
    next: u32,
    /// Lowest valid offset delta of the next record.
    delta_min: i64,
    ended: bool,
}

impl Cursor {
    fn new(header: BatchHeader, headers_max: u32) -> Self {
        Self { header, headers_max, next: 0, delta_min: 0, ended: false }
    }

    /// Decodes the next record from the front of `rest`.
    fn step<'a>(&mut self, rest: &mut &'a [u8]) -> Option<Result<RecordRef<'a>, Error>> {
        if self.ended {
            return None;
        }
        if self.next >= self.header.record_count {
            self.ended = true;
            let bytes = rest.len() as u64;
            return (bytes > 0).then_some(Err(Error::Trailing { field: "records", bytes }));
        }
        let index = self.next;
        let mut reader = Reader::new(rest);
        let decoded = self.decode(&mut reader).map_err(|error| error.in_record(index));
        *rest = reader.rest();
        self.ended = decoded.is_err();
        self.next = index.saturating_add(1);
        Some(decoded)
    }

    /// Returns the bytes after the next record, if its offset is below `offset`. A malformed record
    /// is left to [`step`](Self::step), which reports it.
    fn skip<'a>(&mut self, rest: &'a [u8], offset: i64) -> Option<&'a [u8]> {
        if self.ended || self.next >= self.header.record_count {
            return None;
        }
        let mut reader = Reader::new(rest);
        let length = usize::try_from(reader.varint("record length").ok()?).ok()?;
        let mut record = Reader::new(reader.take("record", length).ok()?);
        record.i8("record attributes").ok()?;
        record.varlong("timestamp delta").ok()?;
        let delta = i64::from(record.varint("offset delta").ok()?);
        if delta < self.delta_min || self.header.base_offset.checked_add(delta)? >= offset {
            return None;
        }
        (self.next, self.delta_min) = (self.next.saturating_add(1), delta.saturating_add(1));
        Some(reader.rest())
    }

    fn decode<'a>(&mut self, reader: &mut Reader<'a>) -> Result<RecordRef<'a>, Error> {
        let length = reader.varint("record length")?;
        let length = usize::try_from(length).map_err(|_| Error::Invalid {
            field: "record length",
            value: i64::from(length),
            expected: "0 or more",
        })?;
        let mut reader = Reader::new(reader.take("record", length)?);
        reader.i8("record attributes")?;
        let timestamp = self.timestamp(reader.varlong("timestamp delta")?)?;
        let offset = self.offset(reader.varint("offset delta")?)?;
        let key = reader.nullable("record key")?;
        let value = reader.nullable("record value")?;
        let headers = self.headers(&mut reader)?;
        if !reader.rest().is_empty() {
            let bytes = reader.rest().len() as u64;
            return Err(Error::Trailing { field: "record headers", bytes });
        }
        Ok(RecordRef { offset, timestamp, key, value, headers })
    }

    fn timestamp(&self, delta: i64) -> Result<i64, Error> {
        match self.header.timestamp_type {
            TimestampType::LogAppend => Ok(self.header.max_timestamp),
            TimestampType::Create => {
                self.header.base_timestamp.checked_add(delta).ok_or(Error::Invalid {
                    field: "timestamp delta",
                    value: delta,
                    expected: "a delta that does not overflow the 64-bit timestamp",
                })
            }
        }
    }

    /// Returns the offset of the next record. Its delta must leave an offset for each later record,
    /// so in a dense batch it must equal the record's index.
    fn offset(&mut self, delta: i32) -> Result<i64, Error> {
        let delta = i64::from(delta);
        let later = self.header.record_count.saturating_sub(self.next).saturating_sub(1);
        let delta_max = i64::from(self.header.last_offset_delta.saturating_sub(later));
        if !(self.delta_min..=delta_max).contains(&delta) {
            let expected = if self.header.check_dense().is_ok() {
                "the index of the record in its batch (offsets must be consecutive)"
            } else {
                "strictly increasing deltas up to last_offset_delta"
            };
            return Err(Error::Invalid { field: "offset delta", value: delta, expected });
        }
        self.delta_min = delta.saturating_add(1);
        self.header.base_offset.checked_add(delta).ok_or(Error::Invalid {
            field: "base_offset",
            value: self.header.base_offset,
            expected: "a value low enough that the record offsets do not overflow",
        })
    }

    fn headers<'a>(&self, reader: &mut Reader<'a>) -> Result<HeaderRefs<'a>, Error> {
        let count = reader.varint("header count")?;
        let count = u32::try_from(count).map_err(|_| Error::Invalid {
            field: "header count",
            value: i64::from(count),
            expected: "0 or more",
        })?;
        at_most("header count", count.into(), "headers_max", self.headers_max.into())?;
        let encoded = reader.rest();
        for _ in 0..count {
            header(reader)?;
        }
        let used = encoded.len().saturating_sub(reader.rest().len());
        Ok(HeaderRefs { count, encoded: encoded.get(..used).unwrap_or_default() })
    }

    fn remaining_max(&self) -> usize {
        let left = self.header.record_count.saturating_sub(self.next) as usize;
        if self.ended { 0 } else { left.saturating_add(1) }
    }
}

fn header<'a>(reader: &mut Reader<'a>) -> Result<(&'a [u8], Option<&'a [u8]>), Error> {
    let name = reader.nullable("header name")?.ok_or(Error::Invalid {
        field: "header name",
        value: -1,
        expected: "a length of 0 or more",
    })?;
    Ok((name, reader.nullable("header value")?))
}

/// An iterator over records that share the bytes of their batch. Stops after the first error.
#[derive(Debug, Clone)]
pub struct RecordIter {
    cursor: Cursor,
    bytes: Bytes,
    position: usize,
}

impl RecordIter {
    pub(crate) fn new(header: BatchHeader, bytes: Bytes, headers_max: u32) -> Self {
        Self { cursor: Cursor::new(header, headers_max), bytes, position: 0 }
    }

    /// Returns the uncompressed size of the remaining records in bytes.
    pub fn bytes_left(&self) -> usize {
        self.bytes.len().saturating_sub(self.position)
    }
}

impl Iterator for RecordIter {
    type Item = Result<Record, Error>;

    fn next(&mut self) -> Option<Self::Item> {
        let mut rest = self.bytes.get(self.position..).unwrap_or_default();
        let next = self.cursor.step(&mut rest)?;
        self.position = self.bytes.len().saturating_sub(rest.len());
        Some(next.map(|record| Record {
            offset: record.offset,
            timestamp: record.timestamp,
            key: record.key.map(|key| self.bytes.slice_ref(key)),
            value: record.value.map(|value| self.bytes.slice_ref(value)),
            headers: Headers {
                count: record.headers.count,
                encoded: self.bytes.slice_ref(record.headers.encoded),
            },
        }))
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        (0, Some(self.cursor.remaining_max()))
    }
}

/// An iterator over records that borrow from their batch. Stops after the first error.
#[derive(Debug, Clone)]
pub struct RecordRefs<'a> {
    cursor: Cursor,
    rest: &'a [u8],
}

impl<'a> RecordRefs<'a> {
    pub(crate) fn new(header: BatchHeader, bytes: &'a [u8], headers_max: u32) -> Self {
        Self { cursor: Cursor::new(header, headers_max), rest: bytes }
    }

    /// Skips the records below `offset`, without decoding their keys, values and headers.
    pub fn skip_to(&mut self, offset: i64) {
        while let Some(rest) = self.cursor.skip(self.rest, offset) {
            self.rest = rest;
        }
    }

    /// Returns the uncompressed size of the remaining records in bytes.
    pub(crate) fn bytes_left(&self) -> usize {
        self.rest.len()
    }
}

impl<'a> Iterator for RecordRefs<'a> {
    type Item = Result<RecordRef<'a>, Error>;

    fn next(&mut self) -> Option<Self::Item> {
        self.cursor.step(&mut self.rest)
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        (0, Some(self.cursor.remaining_max()))
    }
}
