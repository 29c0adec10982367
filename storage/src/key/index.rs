//! Keys of the indexes of a partition: those of an event store, that of lookups by key, and that
//! of deduplication ids.
//!
//! ```text
//! 29 [partition u64]
//!    1 stream     [stream]                                     last revision and limits
//!    2 event      [stream length u16][stream][revision u64]    the event's offset
//!    3 event id   [digest of stream and id, 16 bytes]          the event's revision and offset
//!    4 tag        [tag length u16][tag][offset u64]            the event's stream and type
//!    5 cleanup    [time u64][stream]                           the stream may have hidden events
//!    6 id expiry  [time u64][digest, 16 bytes]                 the id of a removed event expires
//!    7 lookup     [key]                                        the offset of the newest record
//!    8 removed    [offset u64]                                 a removed event's stream and type
//!    9 merged     [stream length u16][stream][type]            the offset of their merged row 8
//!   10 removals                                                the number of removals
//!   11 published  [period u64][id, 16 bytes]                   the record with a deduplication id
//! ```

use std::ops::Range;

use bytes::{BufMut as _, Bytes};

use super::{SPACE_BYTES, Space, state_key};
use crate::engine::KeyRange;
use crate::id::{Offset, PartitionId};

pub(super) const INDEX: u8 = 29;
const STREAM: u8 = 1;
const EVENT: u8 = 2;
const EVENT_ID: u8 = 3;
const TAG: u8 = 4;
const CLEANUP: u8 = 5;
const ID_EXPIRY: u8 = 6;
const LOOKUP: u8 = 7;
const REMOVED: u8 = 8;
const MERGED: u8 = 9;
const REMOVALS: u8 = 10;
const PUBLISHED: u8 = 11;

/// Length of the part of a key that precedes its index's own fields.
const PREFIX_BYTES: usize = SPACE_BYTES + 1 + 8 + 1;

/// The indexes of one partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct IndexKeys {
    /// The state of the partition's shard.
    pub space: Space,
    /// The indexed partition.
    pub partition: PartitionId,
}

impl IndexKeys {
    /// Key range of all indexes.
    pub fn all(self) -> KeyRange {
        KeyRange::new(self.build(0, &[]), self.build(u8::MAX, &[]))
    }

    /// Key of a stream's row.
    pub fn stream(self, stream: &str) -> Bytes {
        self.build(STREAM, &[stream.as_bytes()])
    }

    /// Key of an event in its stream. [`last_number`] returns the revision.
    pub fn event(self, stream: &str, revision: u64) -> Bytes {
        self.build(EVENT, &[&length(stream), stream.as_bytes(), &revision.to_be_bytes()])
    }

    /// Key of an event's id.
    pub fn event_id(self, digest: &[u8; 16]) -> Bytes {
        self.build(EVENT_ID, &[digest])
    }

    /// Key of one tag of an event. [`last_number`] returns the offset.
    pub fn tag(self, tag: &str, offset: Offset) -> Bytes {
        self.build(TAG, &[&length(tag), tag.as_bytes(), &offset.0.to_be_bytes()])
    }

    /// Key that schedules the removal of a stream's hidden events.
    pub fn cleanup(self, time_ms: u64, stream: &str) -> Bytes {
        self.build(CLEANUP, &[&time_ms.to_be_bytes(), stream.as_bytes()])
    }

    /// Key that schedules the removal of an event's id.
    pub fn id_expiry(self, time_ms: u64, digest: &[u8; 16]) -> Bytes {
        self.build(ID_EXPIRY, &[&time_ms.to_be_bytes(), digest])
    }

    /// Key of a removed event. [`last_number`] returns the offset.
    pub fn removed(self, offset: Offset) -> Bytes {
        self.build(REMOVED, &[&offset.0.to_be_bytes()])
    }

    /// Key of the offset of the removed event that also stands for the earlier ones with its stream
    /// and type.
    pub fn merged(self, stream: &str, event_type: &str) -> Bytes {
        self.build(MERGED, &[&length(stream), stream.as_bytes(), event_type.as_bytes()])
    }

    /// Key of the number of commands that have written [`removed`](Self::removed) rows.
    pub fn removals(self) -> Bytes {
        self.build(REMOVALS, &[])
    }

    /// Key of the newest record with a record key.
    pub fn lookup(self, record_key: &[u8]) -> Bytes {
        self.build(LOOKUP, &[record_key])
    }

    /// Key range of all [`lookup`](Self::lookup) rows.
    pub fn lookups(self) -> KeyRange {
        KeyRange::prefix(&self.build(LOOKUP, &[]))
    }

    /// Key of a deduplication id that was published to a topic in a period.
    pub fn published(self, period: u64, id: &[u8; 16]) -> Bytes {
        self.build(PUBLISHED, &[&period.to_be_bytes(), id])
    }

    /// Key range of the [`published`](Self::published) rows of some periods.
    pub fn published_in(self, periods: Range<u64>) -> KeyRange {
        let first = |period| self.published(period, &[0; 16]);
        KeyRange { start: first(periods.start), end: first(periods.end) }
    }

    fn build(self, index: u8, fields: &[&[u8]]) -> Bytes {
        let bytes: usize = fields.iter().map(|field| field.len()).sum();
        let mut key = state_key(self.space, INDEX, 8 + 1 + bytes);
        key.put_u64(self.partition.0);
        key.put_u8(index);
        for field in fields {
            key.put_slice(field);
        }
        key.freeze()
    }
}

/// The type of an event store's row.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum EventRowKind {
    /// See [`IndexKeys::stream`].
    Stream,
    /// See [`IndexKeys::event`].
    Event,
    /// See [`IndexKeys::event_id`].
    Id,
    /// See [`IndexKeys::tag`].
    Tag,
    /// See [`IndexKeys::cleanup`].
    Cleanup,
    /// See [`IndexKeys::id_expiry`].
    IdExpiry,
    /// See [`IndexKeys::removed`].
    Removed,
    /// See [`IndexKeys::merged`].
    Merged,
    /// See [`IndexKeys::removals`].
    Removals,
}

/// Returns the type of a row; `None` unless it belongs to the index of an event store.
pub fn event_row_kind(key: &[u8]) -> Option<EventRowKind> {
    match (*key.get(SPACE_BYTES)?, *key.get(PREFIX_BYTES - 1)?) {
        (INDEX, STREAM) => Some(EventRowKind::Stream),
        (INDEX, EVENT) => Some(EventRowKind::Event),
        (INDEX, EVENT_ID) => Some(EventRowKind::Id),
        (INDEX, TAG) => Some(EventRowKind::Tag),
        (INDEX, CLEANUP) => Some(EventRowKind::Cleanup),
        (INDEX, ID_EXPIRY) => Some(EventRowKind::IdExpiry),
        (INDEX, REMOVED) => Some(EventRowKind::Removed),
        (INDEX, MERGED) => Some(EventRowKind::Merged),
        (INDEX, REMOVALS) => Some(EventRowKind::Removals),
        _ => None,
    }
}

/// Returns the time and the stream in the key of a cleanup row.
pub fn cleanup_of(key: &[u8]) -> Option<(u64, String)> {
    let (time, stream) = fields(key).split_first_chunk()?;
    Some((u64::from_be_bytes(*time), String::from_utf8(stream.to_vec()).ok()?))
}

/// Returns the time and the digest in the key of an id expiry row.
pub fn id_expiry_of(key: &[u8]) -> Option<(u64, [u8; 16])> {
    let (time, digest) = fields(key).split_first_chunk()?;
    Some((u64::from_be_bytes(*time), digest.try_into().ok()?))
}

/// Returns the fields of an index key, without the shard, partition and index.
pub fn fields(key: &[u8]) -> &[u8] {
    key.get(PREFIX_BYTES..).unwrap_or_default()
}

/// Returns the number at the end of the key of an event, a tag or a removed event.
pub fn last_number(key: &[u8]) -> Option<u64> {
    fields(key).last_chunk().copied().map(u64::from_be_bytes)
}

fn length(name: &str) -> [u8; 2] {
    u16::try_from(name.len()).unwrap_or(u16::MAX).to_be_bytes()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::id::ShardId;

    #[test]
    fn the_layout_is_fixed() {
        let keys = IndexKeys { space: Space::first(ShardId(2)), partition: PartitionId(7) };
        let prefix = b"\0\0\0\x02\0\0\0\x01\x1d\0\0\0\0\0\0\0\x07";
        let layouts: [(Bytes, &[u8]); 11] = [
            (keys.stream("a"), b"\x01a"),
            (keys.event("a", 5), b"\x02\0\x01a\0\0\0\0\0\0\0\x05"),
            (keys.event_id(b"0123456789abcdef"), b"\x030123456789abcdef"),
            (keys.tag("t", Offset(5)), b"\x04\0\x01t\0\0\0\0\0\0\0\x05"),
            (keys.cleanup(5, "a"), b"\x05\0\0\0\0\0\0\0\x05a"),
            (keys.id_expiry(5, b"0123456789abcdef"), b"\x06\0\0\0\0\0\0\0\x050123456789abcdef"),
            (keys.lookup(b"k"), b"\x07k"),
            (keys.removed(Offset(5)), b"\x08\0\0\0\0\0\0\0\x05"),
            (keys.merged("a", "T"), b"\x09\0\x01aT"),
            (keys.removals(), b"\x0a"),
            (keys.published(5, b"0123456789abcdef"), b"\x0b\0\0\0\0\0\0\0\x050123456789abcdef"),
        ];
        for (key, rest) in layouts {
            assert_eq!(key, [prefix, rest].concat());
            assert_eq!(fields(&key), &rest[1..]);
            assert!(keys.all().contains(&key));
        }
        assert_eq!(last_number(&keys.event("a", 5)), Some(5));
        assert_eq!(cleanup_of(&keys.cleanup(5, "a")), Some((5, "a".to_owned())));
        assert_eq!(id_expiry_of(&keys.id_expiry(5, &[7; 16])), Some((5, [7; 16])));
        assert_eq!(event_row_kind(&keys.tag("t", Offset(5))), Some(EventRowKind::Tag));
        assert_eq!(event_row_kind(&keys.lookup(b"k")), None);
    }
}
