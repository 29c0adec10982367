//! Keys of the family `Log`: Raft's vote and the entries of each shard, and journaled payloads.

use std::ops::Range;

use bytes::{Buf as _, BufMut as _, Bytes, BytesMut};

use crate::engine::KeyRange;
use crate::id::{SegmentId, ShardId};
use crate::payload::PayloadLocation;

const VOTE: u8 = 1;
const PURGED: u8 = 2;
const ENTRY: u8 = 3;
const REVERTED: u8 = 4;
const JOURNALED: u8 = 5;

fn log_key(shard: ShardId, kind: u8) -> BytesMut {
    let mut key = BytesMut::with_capacity(13);
    key.put_u32(shard.0);
    key.put_u8(kind);
    key
}

/// Key of a shard's Raft vote.
pub fn raft_vote(shard: ShardId) -> Bytes {
    log_key(shard, VOTE).freeze()
}

/// Key of a shard's last purged log id.
pub fn raft_purged(shard: ShardId) -> Bytes {
    log_key(shard, PURGED).freeze()
}

/// Key of the row which records that this node's replica of a shard has lost log entries that it
/// had acknowledged. The value is the replica id, a `u64`.
pub fn raft_reverted(shard: ShardId) -> Bytes {
    log_key(shard, REVERTED).freeze()
}

/// Key of an entry in a shard's log.
pub fn raft_entry(shard: ShardId, index: u64) -> Bytes {
    let mut key = log_key(shard, ENTRY);
    key.put_u64(index);
    key.freeze()
}

/// Key range of the entries `from..to`. Pass `u64::MAX` for the end of the log.
pub fn raft_entries(shard: ShardId, from: u64, to: u64) -> KeyRange {
    KeyRange { start: raft_entry(shard, from), end: raft_entry(shard, to) }
}

/// Key range of all Raft rows of a shard.
pub fn raft_rows(shard: ShardId) -> KeyRange {
    KeyRange::prefix(&shard.0.to_be_bytes())
}

fn journal_position(position: u64) -> BytesMut {
    let mut key = BytesMut::with_capacity(33);
    key.put_u32(ShardId::NODE.0);
    key.put_u8(JOURNALED);
    key.put_u64(position);
    key
}

/// Key of a [journaled](crate::journaled) payload. Later commits have higher positions.
pub fn journaled_payload(position: u64, at: PayloadLocation, shard: ShardId) -> Bytes {
    let mut key = journal_position(position);
    key.put_u64(at.segment.0);
    key.put_u32(at.offset);
    key.put_u32(at.crc);
    key.put_u32(shard.0);
    key.freeze()
}

/// Key range of the journaled payloads at these positions.
pub fn journaled_payloads(positions: Range<u64>) -> KeyRange {
    KeyRange::new(journal_position(positions.start), journal_position(positions.end))
}

/// Parses the [`journaled_payload`] key of a payload with `length` bytes.
pub fn journaled_payload_of(key: &[u8], length: u32) -> Option<(PayloadLocation, ShardId)> {
    let mut key = key.get(13..33)?;
    let (segment, offset, crc) = (SegmentId(key.get_u64()), key.get_u32(), key.get_u32());
    Some((PayloadLocation { segment, offset, length, crc }, ShardId(key.get_u32())))
}
