//! The layout of the whole keyspace. Only this module builds keys.
//!
//! Numbers are big-endian, so that keys sort numerically. A layout change needs a new [`VERSION`]
//! and a migration; frozen-bytes tests guard the layout.
//!
//! ```text
//! family Log     [shard u32][kind u8]...
//!   1  vote
//!   2  purged      the last log id that was purged
//!   3  entry       [index u64]
//!   4  reverted    id of a replica that lost entries which it had acknowledged
//!   shard u32::MAX: node-local rows
//!   5  journaled   [position u64][segment u64][offset u32][crc u32][shard u32] a payload whose
//!                  segment may not be synced yet
//! family State   [shard u32][generation u32][kind u8]...       a Space is shard and generation
//!   generation 0, one row per shard
//!   0  generation  the current generation
//!   generation 1 and up, one Space for each state of a shard
//!   1  applied     [] last applied log id, membership, time
//!                  [1] the key ranges that a salvaged, incomplete replica lacks
//!   2  cluster     []
//!   3  counters    []
//!   4  node        [node u32]
//!   5  placement   [shard u32]
//!   6  topic       [topic u64]
//!   7  exchange    [name]
//!   8  binding     [binding u64]
//!   9  user        [name]
//!   10 role        [name]
//!   11 rule        [rule u64]
//!   12 subscription [subscription u64]
//!   13 parameter   [component u8][virtual host][0][name]
//!   14 and 15: the schema registry, see [`schema`]
//!   16 partition   [partition u64]
//!   17 batch       [partition u64][base offset u64]             refers to a payload
//!                  partition 0 holds the batches that units of work have staged
//!   18 producer    [partition u64][producer u64]
//!   19 writer      [partition u64][node u32][process 16 bytes] see [`writer`]
//!   20 position    [partition u64][subscription u64]
//!   21 level       [] the feature level that the shard has reached
//!   22 restore     [] progress of restoring a backup into the shard
//!   23 restored    [part u64] backup rows staged in the catalog until the restore finishes
//!   24 group       [name] a consumer group; see [`group`]
//!   25 group state [name] a group's members and their assignments
//!   26 committed   [length of name u8][name][topic u64][partition u32] a committed offset
//!   27 pending     [length of name u8][name][topic u64][partition u32] the offsets that
//!                  unfinished transactions will commit. In both, a name of more than 255 bytes
//!                  is [its first 64 bytes][0xff][its SHA-256]
//!   28 aborted     [partition u64][marker offset u64] the range of an aborted transaction
//!   29 index       [partition u64]... event streams and lookups by key; see [`index`]
//!   30 quota       [encoded entity] a quota of Kafka clients
//!   31 floor       [] no partition with a lower id can be created any more
//!   32 to 51: message state of a queue, see [`queue`]; each [partition u64]...
//!   52 to 59: transactions, their parts and idempotency keys, see [`transaction`]
//!   60 configs     [resource type u8][name] the configs of a group or broker
//!   61 sender      [sender u64] the last command of a process; see [`sender`]
//!   62 consumer    [partition u64][key u64] a consumer of a queue
//!   63 refused     [name] a topic that is not created automatically for a time
//!   73 move        [partition u64] the last move of a partition, if newer than its topic's row
//!   74 mirror      [name] a promoted mirror that was deleted
//!   75 permanent   [] the number of consumer groups that never expire
//!   80 fence       [] the last planned switch that has stopped the writes of a data shard
//!   shard u32::MAX, generation 0: node-local rows
//!   64 identity    [] this node's identity
//!   65 replica     [shard u32] id of the shard's local replica
//!   66 payload_ref [segment u64][offset u32] key of the row that refers to the payload
//!   67 live        [segment u64][shard u32][generation u32] live bytes in the segment
//!   68 promise     [] duration for which local replicas vote only for their leader
//!   69 scrub       [] position of the background scrub, and the time of its last complete pass
//!   70 erasure     [target u8] schedule of the erasure of deleted data in segments or in rows
//!   71 erased      [segment u64] size and live bytes of the segment at its last erasure
//! ```

pub mod access;
mod catalog;
pub mod floor;
pub mod group;
pub mod index;
mod local;
mod log;
mod moved;
pub mod parameter;
mod partition;
pub mod queue;
pub mod schema;
pub mod sender;
pub mod transaction;
pub mod writer;

use bytes::{BufMut, Bytes, BytesMut};

pub use self::catalog::{
    all_configs, binding, bindings, cluster, configs, counters, deleted_mirror, deleted_mirrors,
    exchange, exchanges, node, nodes, partition_move, partition_moves, placement, placements,
    refused_topic, refused_topics, subscription, subscriptions, topic, topics,
};
pub use self::local::{
    erasure, identity, payload_ref, payload_ref_of, payload_refs, promise, replica, replica_shard,
    replicas, scrub, segment_erased, segment_live, segment_live_of, segment_live_totals,
    segments_live,
};
pub use self::log::{
    journaled_payload, journaled_payload_of, journaled_payloads, raft_entries, raft_entry,
    raft_purged, raft_reverted, raft_rows, raft_vote,
};
pub use self::moved::{is_row_of, partition_ranges};
pub use self::partition::{
    aborted, aborted_from, aborted_offset, all_positions, all_producers, batch, batch_offset,
    batches, is_aborted_key, is_producer_key, partition, partition_of, partitions, position,
    position_of, positions, producer, producer_of, producers,
};
use crate::engine::{Family, KeyRange};
use crate::error::Error;
use crate::id::ShardId;

/// The version of the key layout; stored in the node's identity row.
pub const VERSION: u8 = 1;

/// The number of a shard's initial copy of its state. Each installed snapshot gets the next number.
pub const FIRST_GENERATION: u32 = 1;

const GENERATION: u8 = 0;
const APPLIED: u8 = 1;
const CLUSTER: u8 = 2;
const COUNTERS: u8 = 3;
const NODE: u8 = 4;
const PLACEMENT: u8 = 5;
const TOPIC: u8 = 6;
const EXCHANGE: u8 = 7;
const BINDING: u8 = 8;
const USER: u8 = 9;
const ROLE: u8 = 10;
const RULE: u8 = 11;
const SUBSCRIPTION: u8 = 12;
const PARAMETER: u8 = 13;
const SCHEMA: u8 = 14;
const SUBJECT: u8 = 15;
const PARTITION: u8 = 16;
const BATCH: u8 = 17;
const PRODUCER: u8 = 18;
const WRITER: u8 = 19;
const POSITION: u8 = 20;
const LEVEL: u8 = 21;
const RESTORE: u8 = 22;
const RESTORED: u8 = 23;
const GROUP: u8 = 24;
const GROUP_STATE: u8 = 25;
const COMMITTED: u8 = 26;
const PENDING: u8 = 27;
const ABORTED: u8 = 28;
const CLIENT_QUOTA: u8 = 30;
const FLOOR: u8 = 31;
const CONFIGS: u8 = 60;
const SENDER: u8 = 61;
const REFUSED: u8 = 63;
const MOVE: u8 = 73;
const FENCE: u8 = 80;
const DELETED_MIRROR: u8 = 74;
const PERMANENT_GROUPS: u8 = 75;

const IDENTITY: u8 = 64;
const REPLICA: u8 = 65;
const PAYLOAD_REF: u8 = 66;
const LIVE: u8 = 67;
const PROMISE: u8 = 68;
const SCRUB: u8 = 69;
const ERASURE: u8 = 70;
const ERASED: u8 = 71;

/// Length of the [`Space`] prefix of a key, in bytes.
const SPACE_BYTES: usize = 8;

/// Returns the length of the prefix that all keys of one kind share within a shard, in bytes.
pub fn kind_prefix_bytes(family: Family) -> usize {
    match family {
        Family::Log => size_of::<ShardId>() + 1,
        Family::State => SPACE_BYTES + 1,
    }
}

/// The key prefix of one copy of a shard's state. A snapshot is installed as a new copy, and the
/// shard then switches to it atomically.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Space {
    /// The shard.
    pub shard: ShardId,
    /// Distinguishes copies of the shard's state: each installed snapshot gets the next number.
    pub generation: u32,
}

impl Space {
    /// Returns the key prefix that a shard's state has until its first snapshot is installed.
    pub fn first(shard: ShardId) -> Self {
        Self { shard, generation: FIRST_GENERATION }
    }
}

fn state_key(space: Space, kind: u8, suffix_bytes: usize) -> BytesMut {
    let mut key = BytesMut::with_capacity(SPACE_BYTES + 1 + suffix_bytes);
    key.put_u32(space.shard.0);
    key.put_u32(space.generation);
    key.put_u8(kind);
    key
}

/// Key of the row that stores which copy of a shard's state is current.
pub fn generation(shard: ShardId) -> Bytes {
    state_key(Space { shard, generation: 0 }, GENERATION, 0).freeze()
}

/// Encodes the number of the current copy of a shard's state, which is stored under the key
/// [`generation`].
pub fn encode_generation(generation: u32) -> Bytes {
    let mut value = BytesMut::with_capacity(5);
    value.put_u8(VERSION);
    value.put_u32(generation);
    value.freeze()
}

/// Decodes the output of [`encode_generation`].
pub fn decode_generation(value: &[u8]) -> Result<u32, Error> {
    match value {
        [VERSION, number @ ..] if number.len() == 4 => {
            Ok(u32::from_be_bytes(number.try_into().expect("the length was checked")))
        }
        _ => Err(Error::corrupt("a generation row", format!("{} bytes", value.len()))),
    }
}

/// Key of the row that stores a shard's last applied log id, Raft membership and time.
pub fn applied(space: Space) -> Bytes {
    state_key(space, APPLIED, 0).freeze()
}

/// Key of the row that lists the key ranges that an incomplete replica has lost in a salvage.
pub fn gaps(space: Space) -> Bytes {
    let mut key = state_key(space, APPLIED, 1);
    key.put_u8(1);
    key.freeze()
}

/// Key of the row that stores a data shard's feature level (the version number that enables new
/// behavior).
pub fn level(space: Space) -> Bytes {
    state_key(space, LEVEL, 0).freeze()
}

/// Key of a data shard's fence. Backups omit it, so a restored cluster accepts writes.
pub fn fence(space: Space) -> Bytes {
    state_key(space, FENCE, 0).freeze()
}

/// Key of the progress of restoring a backup into a shard.
pub fn restore(space: Space) -> Bytes {
    state_key(space, RESTORE, 0).freeze()
}

/// Key of one part of a backup that is being restored. The catalog stores the parts until all have
/// arrived.
pub fn restored(space: Space, part: u64) -> Bytes {
    let mut key = state_key(space, RESTORED, 8);
    key.put_u64(part);
    key.freeze()
}

/// Key range of all backup parts that are stored temporarily during a restore.
pub fn all_restored(space: Space) -> KeyRange {
    KeyRange::prefix(&state_key(space, RESTORED, 0))
}

/// Whether backups include the row with this key, which is given without its shard prefix. Rows
/// that apply only to this cluster, such as its node list, are excluded. Rows of users are
/// included, but their secrets are removed.
pub fn is_backed_up(key: &[u8]) -> bool {
    !matches!(
        key.first(),
        None | Some(
            &(APPLIED
                | NODE
                | PLACEMENT
                | RESTORE
                | RESTORED
                | FLOOR
                | REFUSED
                | WRITER
                | SENDER
                | FENCE)
        )
    )
}

/// Key ranges that a snapshot of a shard's state includes.
pub fn snapshot_ranges(space: Space) -> Vec<KeyRange> {
    vec![space_rows(space)]
}

/// The keys that a range copy compares, without a [`Space`] prefix: all except [`applied`].
pub fn copied_rows() -> KeyRange {
    KeyRange::new(Bytes::from_static(&[APPLIED + 1]), Bytes::from_static(&[u8::MAX]))
}

/// Key range of all rows in one copy of a shard's state.
pub fn space_rows(space: Space) -> KeyRange {
    let mut prefix = BytesMut::with_capacity(SPACE_BYTES);
    prefix.put_u32(space.shard.0);
    prefix.put_u32(space.generation);
    KeyRange::prefix(&prefix)
}

/// Key range of a shard's state rows that may refer to payloads.
pub fn payload_owners(space: Space) -> KeyRange {
    KeyRange::prefix(&state_key(space, BATCH, 0))
}

/// Key range of a shard's state machine rows, including old copies and snapshots being installed.
pub fn shard_state(shard: ShardId) -> KeyRange {
    KeyRange::prefix(&shard.0.to_be_bytes())
}

/// Whether the row with this key stores a record batch, either inline or as a reference to a
/// payload.
pub fn owns_payload(key: &[u8]) -> bool {
    key.get(SPACE_BYTES) == Some(&BATCH)
}

/// Returns the key of a state machine row without its [`Space`] prefix.
///
/// # Panics
/// If the key is shorter than the prefix.
pub fn strip_space(key: &[u8]) -> &[u8] {
    &key[SPACE_BYTES..]
}

/// Adds the prefix `space` to a key whose prefix was removed by [`strip_space`].
pub fn with_space(space: Space, key: &[u8]) -> Bytes {
    let mut full = BytesMut::with_capacity(SPACE_BYTES + key.len());
    full.put_u32(space.shard.0);
    full.put_u32(space.generation);
    full.put_slice(key);
    full.freeze()
}

/// Returns the prefix of a state machine row's key, which identifies the shard and the copy of its
/// state.
pub fn space_of(key: &[u8]) -> Option<Space> {
    let shard = u32::from_be_bytes(key.get(..4)?.try_into().ok()?);
    let generation = u32::from_be_bytes(key.get(4..8)?.try_into().ok()?);
    Some(Space { shard: ShardId(shard), generation })
}
