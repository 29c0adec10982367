//! Reads the index rows of an event store. All errors are storage errors.

use std::ops::Range;

use bytes::Bytes;
use kontiki_storage::engine::{KeyRange, Order, ScanLimit};
use kontiki_storage::id::Offset;
use kontiki_storage::key::index::{IndexKeys, last_number};
use kontiki_storage::{Error, Family, View};
use minicbor::Decode;

use super::rows::{self, EventRow, IdDigest, IdRow, StreamRow, TagRow};

/// Reads the index of one store.
#[derive(Clone, Copy)]
pub struct EventIndex<'a> {
    /// The shard's rows.
    pub view: &'a dyn View,
    /// The store's keys.
    pub keys: IndexKeys,
}

impl EventIndex<'_> {
    /// Returns the state of a stream.
    pub fn stream(self, stream: &str) -> Result<StreamRow, Error> {
        Ok(self.get(&self.keys.stream(stream))?.unwrap_or_default())
    }

    /// Returns the event that has an id.
    pub fn id(self, digest: &IdDigest) -> Result<Option<IdRow>, Error> {
        self.get(&self.keys.event_id(digest))
    }

    /// Whether the event at `offset` has a tag.
    pub fn has_tag(self, tag: &str, offset: Offset) -> Result<bool, Error> {
        Ok(self.view.get(Family::State, &self.keys.tag(tag, offset))?.is_some())
    }

    /// Returns at most `limit` events of a stream with their revisions, including hidden ones that
    /// are not removed yet.
    pub fn events(
        self,
        stream: &str,
        revisions: Range<u64>,
        order: Order,
        limit: usize,
    ) -> Result<Vec<(u64, EventRow)>, Error> {
        self.scan(|revision| self.keys.event(stream, revision), revisions, order, limit)
    }

    /// Like [`events`](Self::events), for the events that have a tag, with their offsets.
    pub fn tagged(
        self,
        tag: &str,
        offsets: Range<u64>,
        order: Order,
        limit: usize,
    ) -> Result<Vec<(u64, TagRow)>, Error> {
        self.scan(|offset| self.keys.tag(tag, Offset(offset)), offsets, order, limit)
    }

    fn get<T: for<'b> Decode<'b, ()>>(self, row_key: &[u8]) -> Result<Option<T>, Error> {
        let row = self.view.get(Family::State, row_key)?;
        row.map(|row| rows::decode(self.keys, &row)).transpose()
    }

    fn scan<T: for<'b> Decode<'b, ()>>(
        self,
        key_of: impl Fn(u64) -> Bytes,
        numbers: Range<u64>,
        order: Order,
        rows: usize,
    ) -> Result<Vec<(u64, T)>, Error> {
        if numbers.is_empty() || rows == 0 {
            return Ok(Vec::new());
        }
        let range = KeyRange::new(key_of(numbers.start), key_of(numbers.end));
        let limit = ScanLimit { rows, bytes: usize::MAX };
        let found = self.view.scan(Family::State, range, order, limit)?.into_iter();
        let short = || Error::corrupt_row(self.keys.space.shard, "event index", "a short key");
        found
            .map(|(key, row)| {
                Ok((last_number(&key).ok_or_else(short)?, rows::decode(self.keys, &row)?))
            })
            .collect()
    }
}
