//! The index rows of an event store: one version byte, then CBOR whose field numbers are only ever
//! appended.

use bytes::Bytes;
use kontiki_storage::Error;
use kontiki_storage::id::Offset;
use kontiki_storage::key::index::{self, EventRowKind, IndexKeys};
use kontiki_storage::key::{self, Space};
use minicbor::{Decode, Encode};

use crate::codec;

const VERSION: u8 = 1;

/// Identifies an event id within its stream.
pub type IdDigest = [u8; 16];

/// Whether a stream exists.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Encode, Decode)]
#[cbor(index_only)]
pub enum StreamStatus {
    /// No event was ever appended.
    #[default]
    #[n(0)]
    NotFound,
    /// The stream has events, although limits may hide them.
    #[n(1)]
    Exists,
    /// The stream is soft-deleted. An append continues its revisions.
    #[n(2)]
    Deleted,
    /// The stream is deleted permanently. Its last event is the tombstone.
    #[n(3)]
    Tombstoned,
}

/// The state of a stream. The default is that of a stream without a row.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Encode, Decode)]
pub struct StreamRow {
    /// Whether the stream exists.
    #[n(0)]
    pub status: StreamStatus,
    /// Number of events ever appended, which is the next revision.
    #[n(1)]
    pub count: u64,
    /// The position (offset plus one) of the last event; 0 if there is none.
    #[n(2)]
    pub position: u64,
    /// Only this many of the newest events are visible; 0 means no limit.
    #[cbor(n(3), with = "crate::codec::unset", has_nil)]
    pub count_max: u64,
    /// Events are visible for this long, in milliseconds; 0 means no limit.
    #[cbor(n(4), with = "crate::codec::unset", has_nil)]
    pub age_ms_max: u64,
    /// Events with a lower revision are hidden. A soft delete sets it to `count`.
    #[cbor(n(5), with = "crate::codec::unset", has_nil)]
    pub truncate_before: u64,
    /// The position of the newest metadata event if that restricts who may write; otherwise 0.
    #[cbor(n(6), with = "crate::codec::unset", has_nil)]
    pub rules_position: u64,
    /// The position of the last metadata event that lowered `age_ms_max` in a grace period.
    #[cbor(n(7), with = "crate::codec::unset", has_nil)]
    pub lowered_position: u64,
}

impl StreamRow {
    /// Returns the lowest revision that is not hidden by a count, a truncation or a deletion. Of a
    /// tombstoned stream, only the tombstone remains.
    pub fn first_visible(&self) -> u64 {
        if self.status == StreamStatus::Tombstoned {
            return self.count.saturating_sub(1);
        }
        let kept = if self.count_max == 0 { self.count } else { self.count_max };
        self.count.saturating_sub(kept).max(self.truncate_before)
    }

    /// Whether the event with this revision and append time is hidden at `now_ms`.
    pub fn hides(&self, revision: u64, time_ms: i64, now_ms: i64) -> bool {
        revision < self.first_visible() || self.expiry_ms(time_ms).is_some_and(|at| at <= now_ms)
    }

    /// Returns the time from which the age limit hides an event that was appended at `time_ms`.
    pub fn expiry_ms(&self, time_ms: i64) -> Option<i64> {
        let has_limit = self.age_ms_max != 0 && self.status != StreamStatus::Tombstoned;
        has_limit.then(|| time_ms.saturating_add_unsigned(self.age_ms_max))
    }
}

/// The location of an event of a stream.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub struct EventRow {
    /// The offset of the event's record.
    #[cbor(n(0), with = "crate::codec::id")]
    pub offset: Offset,
    /// Append time, in milliseconds since 1970.
    #[n(1)]
    pub time_ms: i64,
}

/// The event that has an id. The row outlives the event, so that a late retry is still recognized.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub struct IdRow {
    /// The offset of the event's record.
    #[cbor(n(0), with = "crate::codec::id")]
    pub offset: Offset,
    /// The event's revision.
    #[n(1)]
    pub revision: u64,
    /// A checksum of the event's type and data, to tell a retry from a reused id.
    #[n(2)]
    pub fingerprint: u32,
}

/// An event that has a tag.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct TagRow {
    /// The event's stream.
    #[n(0)]
    pub stream: String,
    /// The event's revision.
    #[n(1)]
    pub revision: u64,
    /// The event's type.
    #[n(2)]
    pub event_type: String,
    /// Append time, in milliseconds since 1970.
    #[n(3)]
    pub time_ms: i64,
}

/// An event that a cleanup has removed. It lets a reader find out what it has missed.
///
/// When the event's id expires, the row is *merged* with the earlier ones of its stream and type:
/// only the last stays. A reader that has missed any of them still passes that one.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct RemovedRow {
    /// The event's stream.
    #[n(0)]
    pub stream: String,
    /// The event's revision.
    #[n(1)]
    pub revision: u64,
    /// The event's type.
    #[n(2)]
    pub event_type: String,
    /// Append time, in milliseconds since 1970.
    #[n(3)]
    pub time_ms: i64,
    /// The number of the command that removed the event, from 1.
    #[n(4)]
    pub removal: u64,
    /// Hashes, so that a deletion leaves no tag behind. `None` in a merged row.
    #[n(5)]
    pub(super) tag_hashes: Option<Vec<u32>>,
}

impl RemovedRow {
    /// Whether an event that the row stands for may have had this tag.
    pub fn may_have_tag(&self, tag: &str) -> bool {
        self.tag_hashes.as_ref().is_none_or(|hashes| hashes.contains(&tag_hash(tag)))
    }
}

pub(super) fn tag_hash(tag: &str) -> u32 {
    crc32c::crc32c(tag.as_bytes())
}

/// Checks that a row of an event index can be decoded. Accepts all other rows.
pub(crate) fn check_row(space: Space, row_key: &[u8], row: &[u8]) -> Result<(), Error> {
    let Some((kind, partition)) = index::event_row_kind(row_key).zip(key::partition_of(row_key))
    else {
        return Ok(());
    };
    let keys = IndexKeys { space, partition };
    let is_key_valid = match kind {
        EventRowKind::Stream | EventRowKind::Id | EventRowKind::Merged | EventRowKind::Removals => {
            true
        }
        EventRowKind::Event | EventRowKind::Tag | EventRowKind::Removed => {
            index::last_number(row_key).is_some()
        }
        EventRowKind::Cleanup => index::cleanup_of(row_key).is_some(),
        EventRowKind::IdExpiry => index::id_expiry_of(row_key).is_some(),
    };
    if !is_key_valid {
        return Err(malformed_key(keys));
    }
    match kind {
        EventRowKind::Stream => decode::<StreamRow>(keys, row).map(drop),
        EventRowKind::Event => decode::<EventRow>(keys, row).map(drop),
        EventRowKind::Id => decode::<IdRow>(keys, row).map(drop),
        EventRowKind::Tag => decode::<TagRow>(keys, row).map(drop),
        EventRowKind::Cleanup => Ok(()),
        EventRowKind::Removed => decode::<RemovedRow>(keys, row).map(drop),
        EventRowKind::IdExpiry | EventRowKind::Merged | EventRowKind::Removals => {
            decode::<u64>(keys, row).map(drop)
        }
    }
}

pub(super) fn malformed_key(keys: IndexKeys) -> Error {
    Error::corrupt_row(keys.space.shard, "event index", "a malformed key")
}

pub(super) fn encode(row: &impl Encode<()>) -> Bytes {
    codec::encode(VERSION, row)
}

pub(super) fn decode<T: for<'b> Decode<'b, ()>>(keys: IndexKeys, row: &[u8]) -> Result<T, Error> {
    codec::decode(VERSION, row)
        .map_err(|error| Error::corrupt_row(keys.space.shard, "event index", error.to_string()))
}
