//! Keys of rows that belong to this node and are not replicated.

use bytes::{BufMut as _, Bytes};

use super::{IDENTITY, LIVE, PAYLOAD_REF, PROMISE, REPLICA, Space, space_of, state_key};
use crate::engine::KeyRange;
use crate::id::{SegmentId, ShardId};

const OWN: Space = Space { shard: ShardId::NODE, generation: 0 };

/// Who this node is.
#[must_use]
pub fn identity() -> Bytes {
    state_key(OWN, IDENTITY, 0).freeze()
}

/// For how long a replica of this node elects nobody else after it has answered a leader:
/// milliseconds, a `u64`.
#[must_use]
pub fn promise() -> Bytes {
    state_key(OWN, PROMISE, 0).freeze()
}

/// Which replica of a shard is on this node.
#[must_use]
pub fn replica(shard: ShardId) -> Bytes {
    let mut key = state_key(OWN, REPLICA, 4);
    key.put_u32(shard.0);
    key.freeze()
}

/// All replicas on this node.
#[must_use]
pub fn replicas() -> KeyRange {
    KeyRange::prefix(&state_key(OWN, REPLICA, 0))
}

/// Which shard a [`replica`] key names.
#[must_use]
pub fn replica_shard(key: &[u8]) -> Option<ShardId> {
    let shard = key.get(9..13)?.try_into().ok()?;
    Some(ShardId(u32::from_be_bytes(shard)))
}

/// Which row refers to the payload at a place.
#[must_use]
pub fn payload_ref(segment: SegmentId, offset: u32) -> Bytes {
    let mut key = state_key(OWN, PAYLOAD_REF, 12);
    key.put_u64(segment.0);
    key.put_u32(offset);
    key.freeze()
}

/// All references to payloads of a segment.
#[must_use]
pub fn payload_refs(segment: SegmentId) -> KeyRange {
    let mut key = state_key(OWN, PAYLOAD_REF, 8);
    key.put_u64(segment.0);
    KeyRange::prefix(&key)
}

/// Which segment and offset a [`payload_ref`] key names.
#[must_use]
pub fn payload_ref_of(key: &[u8]) -> Option<(SegmentId, u32)> {
    let segment = u64::from_be_bytes(key.get(9..17)?.try_into().ok()?);
    let offset = u32::from_be_bytes(key.get(17..21)?.try_into().ok()?);
    Some((SegmentId(segment), offset))
}

/// Live bytes of a state in a segment.
#[must_use]
pub fn segment_live(segment: SegmentId, space: Space) -> Bytes {
    let mut key = state_key(OWN, LIVE, 16);
    key.put_u64(segment.0);
    key.put_u32(space.shard.0);
    key.put_u32(space.generation);
    key.freeze()
}

/// All live sums.
#[must_use]
pub fn segments_live() -> KeyRange {
    KeyRange::prefix(&state_key(OWN, LIVE, 0))
}

/// Which segment and state a [`segment_live`] key names.
#[must_use]
pub fn segment_live_of(key: &[u8]) -> Option<(SegmentId, Space)> {
    let segment = u64::from_be_bytes(key.get(9..17)?.try_into().ok()?);
    Some((SegmentId(segment), space_of(key.get(17..25)?)?))
}
