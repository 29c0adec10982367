//! Keys of rows that belong to this node and are not replicated.

use bytes::{BufMut as _, Bytes};

use super::{IDENTITY, LIVE, PAYLOAD_REF, PROMISE, REPLICA, Space, space_of, state_key};
use crate::engine::KeyRange;
use crate::id::{SegmentId, ShardId};

const LOCAL_SPACE: Space = Space { shard: ShardId::NODE, generation: 0 };

/// Key of this node's identity.
#[must_use]
pub fn identity() -> Bytes {
    state_key(LOCAL_SPACE, IDENTITY, 0).freeze()
}

/// Key of the row that stores how long a replica refuses to vote for other candidates after it
/// responds to a leader. The value is a `u64` in milliseconds.
#[must_use]
pub fn promise() -> Bytes {
    state_key(LOCAL_SPACE, PROMISE, 0).freeze()
}

/// Key of the id of a shard's local replica.
#[must_use]
pub fn replica(shard: ShardId) -> Bytes {
    let mut key = state_key(LOCAL_SPACE, REPLICA, 4);
    key.put_u32(shard.0);
    key.freeze()
}

/// Key range of all local replicas.
#[must_use]
pub fn replicas() -> KeyRange {
    KeyRange::prefix(&state_key(LOCAL_SPACE, REPLICA, 0))
}

/// Returns the shard in a [`replica`] key.
#[must_use]
pub fn replica_shard(key: &[u8]) -> Option<ShardId> {
    let shard = key.get(9..13)?.try_into().ok()?;
    Some(ShardId(u32::from_be_bytes(shard)))
}

/// Key of the back-reference from a payload location to the row that refers to it.
#[must_use]
pub fn payload_ref(segment: SegmentId, offset: u32) -> Bytes {
    let mut key = state_key(LOCAL_SPACE, PAYLOAD_REF, 12);
    key.put_u64(segment.0);
    key.put_u32(offset);
    key.freeze()
}

/// Key range of all payload back-references of a segment.
#[must_use]
pub fn payload_refs(segment: SegmentId) -> KeyRange {
    let mut key = state_key(LOCAL_SPACE, PAYLOAD_REF, 8);
    key.put_u64(segment.0);
    KeyRange::prefix(&key)
}

/// Returns the segment and offset in a [`payload_ref`] key.
#[must_use]
pub fn payload_ref_of(key: &[u8]) -> Option<(SegmentId, u32)> {
    let segment = u64::from_be_bytes(key.get(9..17)?.try_into().ok()?);
    let offset = u32::from_be_bytes(key.get(17..21)?.try_into().ok()?);
    Some((SegmentId(segment), offset))
}

/// Key of the number of bytes in a segment file that one copy of a shard's state (`space`) still
/// uses.
#[must_use]
pub fn segment_live(segment: SegmentId, space: Space) -> Bytes {
    let mut key = state_key(LOCAL_SPACE, LIVE, 16);
    key.put_u64(segment.0);
    key.put_u32(space.shard.0);
    key.put_u32(space.generation);
    key.freeze()
}

/// Key range of all live byte counts.
#[must_use]
pub fn segments_live() -> KeyRange {
    KeyRange::prefix(&state_key(LOCAL_SPACE, LIVE, 0))
}

/// Parses a [`segment_live`] key into its segment and the copy of a shard's state that it counts.
#[must_use]
pub fn segment_live_of(key: &[u8]) -> Option<(SegmentId, Space)> {
    let segment = u64::from_be_bytes(key.get(9..17)?.try_into().ok()?);
    Some((SegmentId(segment), space_of(key.get(17..25)?)?))
}
