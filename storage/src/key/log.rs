//! Keys of the family `Log`: Raft's vote and the entries of each shard.

use bytes::{BufMut as _, Bytes, BytesMut};

use crate::engine::KeyRange;
use crate::id::ShardId;

const VOTE: u8 = 1;
const PURGED: u8 = 2;
const ENTRY: u8 = 3;
const REVERTED: u8 = 4;

fn log_key(shard: ShardId, kind: u8) -> BytesMut {
    let mut key = BytesMut::with_capacity(13);
    key.put_u32(shard.0);
    key.put_u8(kind);
    key
}

/// Key of a shard's Raft vote.
#[must_use]
pub fn raft_vote(shard: ShardId) -> Bytes {
    log_key(shard, VOTE).freeze()
}

/// Key of a shard's last purged log id.
#[must_use]
pub fn raft_purged(shard: ShardId) -> Bytes {
    log_key(shard, PURGED).freeze()
}

/// Key of the row which records that this node's replica of a shard has lost log entries that it
/// had acknowledged. The value is the replica id, a `u64`.
#[must_use]
pub fn raft_reverted(shard: ShardId) -> Bytes {
    log_key(shard, REVERTED).freeze()
}

/// Key of an entry in a shard's log.
#[must_use]
pub fn raft_entry(shard: ShardId, index: u64) -> Bytes {
    let mut key = log_key(shard, ENTRY);
    key.put_u64(index);
    key.freeze()
}

/// Key range of the entries `from..to`. Pass `u64::MAX` for the end of the log.
#[must_use]
pub fn raft_entries(shard: ShardId, from: u64, to: u64) -> KeyRange {
    KeyRange { start: raft_entry(shard, from), end: raft_entry(shard, to) }
}

/// Key range of all Raft rows of a shard.
#[must_use]
pub fn raft_rows(shard: ShardId) -> KeyRange {
    KeyRange::prefix(&shard.0.to_be_bytes())
}
