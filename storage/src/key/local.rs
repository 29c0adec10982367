//! Keys of rows that belong to this node and are not replicated.

use bytes::{BufMut as _, Bytes};

use super::{
    ERASED, ERASURE, IDENTITY, LIVE, PAYLOAD_REF, PROMISE, REPLICA, SCRUB, Space, space_of,
    state_key,
};
use crate::engine::KeyRange;
use crate::id::{SegmentId, ShardId};

const LOCAL_SPACE: Space = Space { shard: ShardId::NODE, generation: 0 };

/// Key of the row that stores this node's identity.
pub fn identity() -> Bytes {
    state_key(LOCAL_SPACE, IDENTITY, 0).freeze()
}

/// Key of the row that stores a duration in milliseconds (`u64`): how long this node refuses to
/// vote after it responds to a leader.
pub fn promise() -> Bytes {
    state_key(LOCAL_SPACE, PROMISE, 0).freeze()
}

/// Key of the row that stores the progress of the background scrub.
pub fn scrub() -> Bytes {
    state_key(LOCAL_SPACE, SCRUB, 0).freeze()
}

/// Key of the row that stores the schedule of erasure for one type of files.
pub fn erasure(target: u8) -> Bytes {
    let mut key = state_key(LOCAL_SPACE, ERASURE, 1);
    key.put_u8(target);
    key.freeze()
}

/// Key of the row that describes the last erasure of a segment's unused payloads.
pub fn segment_erased(segment: SegmentId) -> Bytes {
    let mut key = state_key(LOCAL_SPACE, ERASED, 8);
    key.put_u64(segment.0);
    key.freeze()
}

/// Key of the row that stores the id of this node's replica of a shard.
pub fn replica(shard: ShardId) -> Bytes {
    let mut key = state_key(LOCAL_SPACE, REPLICA, 4);
    key.put_u32(shard.0);
    key.freeze()
}

/// Key range of all local replicas.
pub fn replicas() -> KeyRange {
    KeyRange::prefix(&state_key(LOCAL_SPACE, REPLICA, 0))
}

/// Returns the shard in a [`replica`] key.
pub fn replica_shard(key: &[u8]) -> Option<ShardId> {
    let shard = key.get(9..13)?.try_into().ok()?;
    Some(ShardId(u32::from_be_bytes(shard)))
}

/// Key of the row that records which row uses the payload at `offset` in `segment`.
pub fn payload_ref(segment: SegmentId, offset: u32) -> Bytes {
    let mut key = state_key(LOCAL_SPACE, PAYLOAD_REF, 12);
    key.put_u64(segment.0);
    key.put_u32(offset);
    key.freeze()
}

/// Key range of the rows that record, for each payload in a segment file, which row uses it.
pub fn payload_refs(segment: SegmentId) -> KeyRange {
    let mut key = state_key(LOCAL_SPACE, PAYLOAD_REF, 8);
    key.put_u64(segment.0);
    KeyRange::prefix(&key)
}

/// Returns the segment and offset in a [`payload_ref`] key.
pub fn payload_ref_of(key: &[u8]) -> Option<(SegmentId, u32)> {
    let segment = u64::from_be_bytes(key.get(9..17)?.try_into().ok()?);
    let offset = u32::from_be_bytes(key.get(17..21)?.try_into().ok()?);
    Some((SegmentId(segment), offset))
}

/// Key of a counter: how many bytes of `segment` are in use by `space`, which is one copy of a
/// shard's state.
pub fn segment_live(segment: SegmentId, space: Space) -> Bytes {
    let mut key = state_key(LOCAL_SPACE, LIVE, 16);
    key.put_u64(segment.0);
    key.put_u32(space.shard.0);
    key.put_u32(space.generation);
    key.freeze()
}

/// Key range of the [`segment_live`] counters of one segment.
pub fn segment_live_totals(segment: SegmentId) -> KeyRange {
    let mut key = state_key(LOCAL_SPACE, LIVE, 8);
    key.put_u64(segment.0);
    KeyRange::prefix(&key)
}

/// Key range of all [`segment_live`] counters, which track the bytes in use in each segment file.
pub fn segments_live() -> KeyRange {
    KeyRange::prefix(&state_key(LOCAL_SPACE, LIVE, 0))
}

/// Parses a [`segment_live`] key into its segment and the copy of a shard's state that it counts.
pub fn segment_live_of(key: &[u8]) -> Option<(SegmentId, Space)> {
    let segment = u64::from_be_bytes(key.get(9..17)?.try_into().ok()?);
    Some((SegmentId(segment), space_of(key.get(17..25)?)?))
}
