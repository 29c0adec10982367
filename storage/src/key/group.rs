//! Keys of consumer groups, which are stored on the shard that the group name maps to.
//!
//! Each group has a small row for listing, a row with its members that is rewritten when they
//! change, and one row per partition with a committed offset. Pending offsets have rows like
//! committed ones.

use std::borrow::Cow;

use bytes::{BufMut as _, Bytes, BytesMut};
use sha2::{Digest as _, Sha256};

use super::{
    COMMITTED, GROUP, GROUP_STATE, PENDING, PERMANENT_GROUPS, SPACE_BYTES, Space, state_key,
};
use crate::engine::KeyRange;
use crate::id::TopicId;

/// Maximum length of a name that the keys of offsets contain in full, in bytes.
pub const SHORT_NAME_BYTES_MAX: usize = 255;
/// The number of leading bytes of a longer name that those keys contain, before its SHA-256.
const KEPT_BYTES: usize = 64;
/// Precedes the SHA-256. No UTF-8 text contains this byte, so no short name has the same keys.
const HASH_MARKER: u8 = 0xff;

/// Builds the keys of one group's offsets, and hashes a long name only once.
#[derive(Debug)]
pub struct OffsetKeys<'a> {
    space: Space,
    name: Cow<'a, [u8]>,
}

impl<'a> OffsetKeys<'a> {
    /// Prepares the keys of the group `name`.
    pub fn new(space: Space, name: &'a str) -> Self {
        let name = name.as_bytes();
        if name.len() <= SHORT_NAME_BYTES_MAX {
            return Self { space, name: Cow::Borrowed(name) };
        }
        let mut hashed = name[..KEPT_BYTES].to_vec();
        hashed.push(HASH_MARKER);
        hashed.extend_from_slice(&Sha256::digest(name));
        Self { space, name: Cow::Owned(hashed) }
    }

    /// Key of the committed offset in one partition.
    pub fn committed(&self, topic: TopicId, partition: u32) -> Bytes {
        self.key(COMMITTED, topic, partition)
    }

    /// Key of the pending offsets in one partition.
    pub fn pending(&self, topic: TopicId, partition: u32) -> Bytes {
        self.key(PENDING, topic, partition)
    }

    fn key(&self, kind: u8, topic: TopicId, partition: u32) -> Bytes {
        let mut key = self.prefix(kind, 12);
        key.put_u64(topic.0);
        key.put_u32(partition);
        key.freeze()
    }

    fn prefix(&self, kind: u8, suffix_bytes: usize) -> BytesMut {
        let length = u8::try_from(self.name.len()).expect("a longer name is hashed");
        let mut key = state_key(self.space, kind, 1 + self.name.len() + suffix_bytes);
        key.put_u8(length);
        key.put_slice(&self.name);
        key
    }
}

/// Key of a group's summary row.
pub fn group(space: Space, name: &str) -> Bytes {
    named(space, GROUP, name)
}

/// Key range of all groups.
pub fn groups(space: Space) -> KeyRange {
    KeyRange::prefix(&state_key(space, GROUP, 0))
}

/// Key of the number of groups in the shard that never expire.
pub fn permanent_count(space: Space) -> Bytes {
    state_key(space, PERMANENT_GROUPS, 0).freeze()
}

/// Returns the group name in a [`group`] or [`state`] key.
pub fn name_of(key: &[u8]) -> Option<&str> {
    std::str::from_utf8(key.get(SPACE_BYTES + 1..)?).ok()
}

/// Key of a group's members and their assignments.
pub fn state(space: Space, name: &str) -> Bytes {
    named(space, GROUP_STATE, name)
}

/// Key of a group's committed offset for one partition.
pub fn committed(space: Space, name: &str, topic: TopicId, partition: u32) -> Bytes {
    OffsetKeys::new(space, name).committed(topic, partition)
}

/// Key range of all committed offsets of a group.
pub fn all_committed(space: Space, name: &str) -> KeyRange {
    KeyRange::prefix(&OffsetKeys::new(space, name).prefix(COMMITTED, 0))
}

/// Key of the offsets that unfinished transactions will commit for a group in one partition.
pub fn pending(space: Space, name: &str, topic: TopicId, partition: u32) -> Bytes {
    OffsetKeys::new(space, name).pending(topic, partition)
}

/// Key range of all pending offsets of a group.
pub fn all_pending(space: Space, name: &str) -> KeyRange {
    KeyRange::prefix(&OffsetKeys::new(space, name).prefix(PENDING, 0))
}

/// Key range of the pending offsets of all groups.
pub fn pending_of_all_groups(space: Space) -> KeyRange {
    KeyRange::prefix(&state_key(space, PENDING, 0))
}

/// Returns the group name in a [`committed`] or [`pending`] key; only the start of a long one.
pub fn name_of_offset(key: &[u8]) -> Option<&str> {
    let (length, rest) = key.get(SPACE_BYTES + 1..)?.split_first()?;
    Some(rest.get(..usize::from(*length))?.utf8_chunks().next()?.valid())
}

/// Returns the topic and partition number in a [`committed`] or [`pending`] key.
pub fn partition_of(key: &[u8]) -> Option<(TopicId, u32)> {
    let (_, end) = key.split_last_chunk::<12>()?;
    let (topic, partition) = end.split_first_chunk::<8>()?;
    let partition = partition.try_into().ok()?;
    Some((TopicId(u64::from_be_bytes(*topic)), u32::from_be_bytes(partition)))
}

/// The type of a group row.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Row {
    /// The row with a group's summary; see [`group`].
    Group,
    /// The row with a group's members and assignments; see [`state`].
    State,
    /// The row with a committed offset; see [`committed`].
    Committed,
    /// The row with the pending offsets in a partition; see [`pending`].
    Pending,
    /// The row with the number of permanent groups; see [`permanent_count`].
    PermanentCount,
}

/// Returns the type of group row that a key belongs to; `None` for other keys.
pub fn row_of(key: &[u8]) -> Option<Row> {
    match *key.get(SPACE_BYTES)? {
        GROUP => Some(Row::Group),
        GROUP_STATE => Some(Row::State),
        COMMITTED => Some(Row::Committed),
        PENDING => Some(Row::Pending),
        PERMANENT_GROUPS => Some(Row::PermanentCount),
        _ => None,
    }
}

fn named(space: Space, kind: u8, name: &str) -> Bytes {
    let mut key = state_key(space, kind, name.len());
    key.put_slice(name.as_bytes());
    key.freeze()
}

#[cfg(test)]
mod tests {
    use super::super::{is_backed_up, strip_space};
    use super::*;
    use crate::id::ShardId;

    /// These keys are stored on disk, so changing their encoding would make existing data
    /// unreadable.
    #[test]
    fn keys_are_frozen() {
        let space = Space::first(ShardId(3));
        assert_eq!(&group(space, "ann")[..], b"\0\0\0\x03\0\0\0\x01\x18ann");
        assert_eq!(&state(space, "ann")[..], b"\0\0\0\x03\0\0\0\x01\x19ann");
        assert_eq!(&permanent_count(space)[..], b"\0\0\0\x03\0\0\0\x01\x4b");
        let committed = committed(space, "ann", TopicId(258), 7);
        let expected = b"\0\0\0\x03\0\0\0\x01\x1a\x03ann\0\0\0\0\0\0\x01\x02\0\0\0\x07";
        assert_eq!(&committed[..], expected);
        assert_eq!(partition_of(&committed), Some((TopicId(258), 7)));
        assert_eq!(name_of(&group(space, "ann")), Some("ann"));
    }

    #[test]
    fn the_offset_range_of_a_group_excludes_other_groups() {
        let space = Space::first(ShardId(1));
        let range = all_committed(space, "a");
        let own = committed(space, "a", TopicId(u64::MAX), u32::MAX);
        assert!(range.start <= own && own < range.end);
        for other in ["a\0", "aa", "b", ""] {
            let key = committed(space, other, TopicId(0), 0);
            assert!(key < range.start || key >= range.end, "{other:?}");
        }
    }

    #[test]
    fn offset_keys_contain_the_start_and_the_hash_of_a_long_name() {
        let space = Space::first(ShardId(1));
        let key = |name: &str| committed(space, name, TopicId(258), 7);
        let (short, long) = ("a".repeat(255), "a".repeat(256));
        assert_eq!(name_of_offset(&key(&short)), Some(short.as_str()));
        assert_eq!(name_of_offset(&key(&long)), Some(&long[..64]));
        assert_eq!(partition_of(&key(&long)), Some((TopicId(258), 7)));
        // This form is stored on disk, so it is frozen too.
        assert_eq!((key(&long).len(), &key(&long)[74..79]), (119, &b"\xff\x02\xd7\x16\x0d"[..]));
        let range = all_committed(space, &long);
        let is_own = |name: &str| (range.start.clone()..range.end.clone()).contains(&key(name));
        assert!(is_own(&long) && !is_own(&short) && !is_own(&format!("{short}b")));
    }

    #[test]
    fn backups_include_groups() {
        let space = Space::first(ShardId(1));
        let offsets = [committed(space, "a", TopicId(1), 0), pending(space, "a", TopicId(1), 0)];
        for key in [group(space, "a"), state(space, "a"), permanent_count(space)]
            .into_iter()
            .chain(offsets)
        {
            assert!(is_backed_up(strip_space(&key)));
            assert!(row_of(&key).is_some());
        }
    }
}
