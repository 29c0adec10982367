//! Reads the index rows of an event store. All errors are storage errors.

use std::collections::BTreeMap;
use std::ops::Range;

use bytes::Bytes;
use kontiki_storage::engine::{KeyRange, Order, ScanLimit};
use kontiki_storage::id::Offset;
use kontiki_storage::key::index::{IndexKeys, cleanup_of, fields, id_expiry_of, last_number};
use kontiki_storage::{Error, Family, View, key};
use minicbor::Decode;

use super::rows::{self, EventRow, IdDigest, IdRow, RemovedRow, StreamRow, TagRow};
use crate::partition::read::Batch;
use crate::partition::retention;

/// The limits of one page of a scan of a whole index.
const PAGE: ScanLimit = ScanLimit { rows: 4_096, bytes: 1 << 20 };

/// The fields of an event that its index rows have.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct IndexedEvent {
    /// The event's stream.
    pub stream: String,
    /// The event's revision.
    pub revision: u64,
    /// The event's tags.
    pub tags: Vec<String>,
}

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

    /// Returns the first `limit` rows of removed events in `offsets`, with their offsets.
    pub fn removed(
        self,
        offsets: Range<u64>,
        limit: usize,
    ) -> Result<Vec<(u64, RemovedRow)>, Error> {
        self.scan(|offset| self.keys.removed(Offset(offset)), offsets, Order::Forward, limit)
    }

    /// Returns the [`RemovedRow::removal`] of the newest removal, or 0.
    pub fn removals(self) -> Result<u64, Error> {
        Ok(self.get(&self.keys.removals())?.unwrap_or(0))
    }

    /// Returns an event of a stream, even a hidden one, unless it is removed.
    pub fn event(self, stream: &str, revision: u64) -> Result<Option<EventRow>, Error> {
        self.get(&self.keys.event(stream, revision))
    }

    /// Returns the first of a stream's `revisions` that is stored and was appended at or after
    /// `since_ms`, or else their end, which must not exceed the stream's count.
    ///
    /// Events are removed oldest first, so a binary search finds it. A scan would instead have to
    /// skip the deletion marker of every removed event.
    pub fn first_revision(
        self,
        stream: &str,
        revisions: Range<u64>,
        since_ms: i64,
    ) -> Result<u64, Error> {
        let (mut low, mut high, mut probe) = (revisions.start, revisions.end, revisions.start);
        while low < high {
            if self.event(stream, probe)?.is_some_and(|event| event.time_ms >= since_ms) {
                high = probe;
            } else {
                low = probe + 1;
            }
            probe = low.midpoint(high);
        }
        Ok(low)
    }

    /// Returns the last `limit` batches whose base offsets are in `offsets`, newest first.
    pub fn last_batches(self, offsets: Range<u64>, limit: usize) -> Result<Vec<Batch>, Error> {
        let IndexKeys { space, partition } = self.keys;
        let range = key::batches(space, partition, Offset(offsets.start), Offset(offsets.end));
        let found = self.view.scan(Family::State, range, Order::Reverse, ScanLimit::rows(limit))?;
        found.iter().map(|row| retention::decode(space.shard, row)).collect()
    }

    /// Returns the batch that contains `offset`.
    pub fn batch(self, offset: Offset) -> Result<Option<Batch>, Error> {
        let last = self.last_batches(0..offset.0 + 1, 1)?.pop();
        Ok(last.filter(|batch| batch.next_offset() > offset))
    }

    /// Returns the events of a batch by their offsets, without reading its payload. No index begins
    /// with the offset, so this scans the rows of all events and tags.
    pub fn events_of(self, batch: &Batch) -> Result<BTreeMap<u64, IndexedEvent>, Error> {
        let (keys, offsets) = (self.keys, batch.base_offset.0..batch.next_offset().0);
        let mut events = BTreeMap::new();
        let all = KeyRange::new(keys.event("", 0), keys.event_id(&IdDigest::default()));
        self.visit(all, |stream, revision, row| {
            let offset = rows::decode::<EventRow>(keys, row)?.offset.0;
            if offsets.contains(&offset) {
                let stream = stream.to_owned();
                events.insert(offset, IndexedEvent { stream, revision, tags: Vec::new() });
            }
            Ok(())
        })?;
        self.visit(
            KeyRange::new(keys.tag("", Offset(0)), keys.cleanup(0, "")),
            |tag, offset, _| {
                if let Some(event) = events.get_mut(&offset) {
                    event.tags.push(tag.to_owned());
                }
                Ok(())
            },
        )?;
        Ok(events)
    }

    /// Calls `visit` with the name and number in the key of each event or tag row, and its value.
    fn visit(
        self,
        mut range: KeyRange,
        mut visit: impl FnMut(&str, u64, &[u8]) -> Result<(), Error>,
    ) -> Result<(), Error> {
        loop {
            let page = self.view.scan(Family::State, range.clone(), Order::Forward, PAGE)?;
            let Some((last, _)) = page.last() else { return Ok(()) };
            range = range.after(last);
            for (row_key, row) in &page {
                let parsed = fields(row_key).split_last_chunk().and_then(|(rest, number)| {
                    let name = str::from_utf8(rest.get(size_of::<u16>()..)?).ok()?;
                    Some((name, u64::from_be_bytes(*number)))
                });
                let (name, number) = parsed.ok_or_else(|| rows::malformed_key(self.keys))?;
                visit(name, number, row)?;
            }
        }
    }

    /// Returns the times and streams of at most `limit` cleanups, from `from` on and before
    /// `end_ms`.
    pub fn cleanups(
        self,
        from: &(u64, String),
        end_ms: u64,
        limit: usize,
    ) -> Result<Vec<(u64, String)>, Error> {
        let range =
            KeyRange::new(self.keys.cleanup(from.0, &from.1), self.keys.cleanup(end_ms, ""));
        self.scan_keys(range, limit, cleanup_of)
    }

    /// Like [`cleanups`](Self::cleanups), for the ids of removed events.
    pub fn id_expiries(
        self,
        from: &(u64, IdDigest),
        end_ms: u64,
        limit: usize,
    ) -> Result<Vec<(u64, IdDigest)>, Error> {
        let end = self.keys.id_expiry(end_ms, &IdDigest::default());
        let range = KeyRange::new(self.keys.id_expiry(from.0, &from.1), end);
        self.scan_keys(range, limit, id_expiry_of)
    }

    /// Returns the offset of the removed event whose id expires at `time_ms`.
    pub(super) fn id_expiry(
        self,
        time_ms: u64,
        digest: &IdDigest,
    ) -> Result<Option<Offset>, Error> {
        Ok(self.get(&self.keys.id_expiry(time_ms, digest))?.map(Offset))
    }

    fn scan_keys<T>(
        self,
        range: KeyRange,
        limit: usize,
        parse: fn(&[u8]) -> Option<T>,
    ) -> Result<Vec<T>, Error> {
        let found = self.view.scan(Family::State, range, Order::Forward, ScanLimit::rows(limit))?;
        let malformed = || rows::malformed_key(self.keys);
        found.iter().map(|(key, _)| parse(key).ok_or_else(malformed)).collect()
    }

    pub(super) fn get<T: for<'b> Decode<'b, ()>>(self, row_key: &[u8]) -> Result<Option<T>, Error> {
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
        let short = || rows::malformed_key(self.keys);
        found
            .map(|(key, row)| {
                Ok((last_number(&key).ok_or_else(short)?, rows::decode(self.keys, &row)?))
            })
            .collect()
    }
}
