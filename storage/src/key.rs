//! The whole keyspace, on one page. Only this module builds keys.
//!
//! Numbers are big-endian, so that keys sort as their numbers do. A change of this layout needs a
//! new [`VERSION`] and a migration; frozen-bytes tests hold it in place.
//!
//! ```text
//! family Log     [shard u32][kind u8]...
//!   1  vote
//!   2  purged      the last log id that was purged
//!   3  entry       [index u64]
//!   4  reverted    the replica that has lost entries which it had acknowledged
//! family State   [shard u32][generation u32][kind u8]...       a Space is shard and generation
//!   generation 0, one row per shard
//!   0  generation  which generation is current
//!   generation 1 and up, one Space for each state of a shard
//!   1  applied     [] last applied log id, membership, time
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
//!   16 partition   [partition u64]
//!   17 batch       [partition u64][base offset u64]             refers to a payload
//!   18 producer    [partition u64][producer u64]
//!   20 position    [partition u64][subscription u64]
//!   21 level       [] the feature level that the shard has reached
//!   22 restore     [] how far a backup has been restored into the shard
//!   23 restored    [part u64] rows of a backup that wait in the catalog until it is complete
//!   24 group       [name] of a consumer group; see [`group`]
//!   25 group state [name] who its members are, and what they have
//!   26 committed   [length of name u8][name][topic u64][partition u32] how far a group has come
//!   31 floor       [] no partition with a lower id can be created any more
//!   32 to 48: what is waiting or leased in a queue, see [`queue`]; each [partition u64]...
//!   shard u32::MAX, generation 0: rows of this node alone
//!   64 identity    [] who this node is
//!   65 replica     [shard u32] which replica of a shard is here
//!   66 payload_ref [segment u64][offset u32] the key of the row that refers to it
//!   67 live        [segment u64][shard u32][generation u32] live bytes in it
//!   68 promise     [] for how long its replicas elect nobody but their leader
//! ```

pub mod access;
mod catalog;
pub mod floor;
pub mod group;
mod local;
mod log;
pub mod parameter;
mod partition;
pub mod queue;

use bytes::{BufMut, Bytes, BytesMut};

pub use self::catalog::{
    binding, bindings, cluster, counters, exchange, exchanges, node, nodes, placement, placements,
    subscription, subscriptions, topic, topics,
};
pub use self::local::{
    identity, payload_ref, payload_ref_of, payload_refs, promise, replica, replica_shard, replicas,
    segment_live, segment_live_of, segments_live,
};
pub use self::log::{
    entry_index, raft_entries, raft_entry, raft_purged, raft_reverted, raft_rows, raft_vote,
};
pub use self::partition::{
    all_positions, all_producers, batch, batch_offset, batches, is_of_a_producer, partition,
    partition_of, partitions, position, position_of, positions, producer, producer_of, producers,
};
use crate::engine::KeyRange;
use crate::error::Error;
use crate::id::ShardId;

/// Of this layout; kept in the node's identity.
pub const VERSION: u8 = 1;

/// The generation of a shard's first state.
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
const PARTITION: u8 = 16;
const BATCH: u8 = 17;
const PRODUCER: u8 = 18;
const POSITION: u8 = 20;
const LEVEL: u8 = 21;
const RESTORE: u8 = 22;
const RESTORED: u8 = 23;
const GROUP: u8 = 24;
const GROUP_STATE: u8 = 25;
const COMMITTED: u8 = 26;
const FLOOR: u8 = 31;

const IDENTITY: u8 = 64;
const REPLICA: u8 = 65;
const PAYLOAD_REF: u8 = 66;
const LIVE: u8 = 67;
const PROMISE: u8 = 68;

/// Bytes of a space in front of a key.
const SPACE_BYTES: usize = 8;

/// One state of a shard: a snapshot comes in under the next generation and is switched to whole.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Space {
    /// The shard.
    pub shard: ShardId,
    /// Which of its states.
    pub generation: u32,
}

impl Space {
    /// A shard's first state.
    #[must_use]
    pub fn first(shard: ShardId) -> Self {
        Self { shard, generation: FIRST_GENERATION }
    }
}

fn state_key(space: Space, kind: u8, more: usize) -> BytesMut {
    let mut key = BytesMut::with_capacity(SPACE_BYTES + 1 + more);
    key.put_u32(space.shard.0);
    key.put_u32(space.generation);
    key.put_u8(kind);
    key
}

/// Which generation of a shard is current.
#[must_use]
pub fn generation(shard: ShardId) -> Bytes {
    state_key(Space { shard, generation: 0 }, GENERATION, 0).freeze()
}

/// The value of a [`generation`] row.
#[must_use]
pub fn encode_generation(generation: u32) -> Bytes {
    let mut value = BytesMut::with_capacity(5);
    value.put_u8(VERSION);
    value.put_u32(generation);
    value.freeze()
}

/// Reads what [`encode_generation`] wrote.
///
/// # Errors
/// [`Error::Corrupt`].
pub fn decode_generation(value: &[u8]) -> Result<u32, Error> {
    match value {
        [VERSION, number @ ..] if number.len() == 4 => {
            Ok(u32::from_be_bytes(number.try_into().expect("four bytes")))
        }
        _ => Err(Error::corrupt("a generation row", format!("{} bytes", value.len()))),
    }
}

/// What has been applied.
#[must_use]
pub fn applied(space: Space) -> Bytes {
    state_key(space, APPLIED, 0).freeze()
}

/// The feature level at which a data shard applies its commands.
#[must_use]
pub fn level(space: Space) -> Bytes {
    state_key(space, LEVEL, 0).freeze()
}

/// How far a backup has been restored into a shard.
#[must_use]
pub fn restore(space: Space) -> Bytes {
    state_key(space, RESTORE, 0).freeze()
}

/// One part of a backup's rows, which wait in the catalog until all of them are there.
#[must_use]
pub fn restored(space: Space, part: u64) -> Bytes {
    let mut key = state_key(space, RESTORED, 8);
    key.put_u64(part);
    key.freeze()
}

/// All of these parts.
#[must_use]
pub fn all_restored(space: Space) -> KeyRange {
    KeyRange::prefix(&state_key(space, RESTORED, 0))
}

/// Whether a backup has rows of this kind; the key is one without its space. What belongs to the
/// nodes of one cluster is not in its backups. Rows of users lose their secrets on the way.
#[must_use]
pub fn is_backed_up(key: &[u8]) -> bool {
    !matches!(key.first(), None | Some(&(APPLIED | NODE | PLACEMENT | RESTORE | RESTORED | FLOOR)))
}

/// All rows of a state, as a snapshot copies them.
#[must_use]
pub fn snapshot_ranges(space: Space) -> Vec<KeyRange> {
    vec![space_rows(space)]
}

/// All rows of a state.
#[must_use]
pub fn space_rows(space: Space) -> KeyRange {
    let mut prefix = BytesMut::with_capacity(SPACE_BYTES);
    prefix.put_u32(space.shard.0);
    prefix.put_u32(space.generation);
    KeyRange::prefix(&prefix)
}

/// The rows of a state that may refer to payloads.
#[must_use]
pub fn payload_owners(space: Space) -> KeyRange {
    KeyRange::prefix(&state_key(space, BATCH, 0))
}

/// Everything applied of a shard, of all generations.
#[must_use]
pub fn shard_state(shard: ShardId) -> KeyRange {
    KeyRange::prefix(&shard.0.to_be_bytes())
}

/// The row of this key refers to a payload (or has it inside).
#[must_use]
pub fn owns_payload(key: &[u8]) -> bool {
    key.get(SPACE_BYTES) == Some(&BATCH)
}

/// A key of a state without its space.
///
/// # Panics
/// Where the key is shorter than a space.
#[must_use]
pub fn strip_space(key: &[u8]) -> &[u8] {
    &key[SPACE_BYTES..]
}

/// The key of a state that [`strip_space`] has made shorter, in another space.
#[must_use]
pub fn with_space(space: Space, key: &[u8]) -> Bytes {
    let mut full = BytesMut::with_capacity(SPACE_BYTES + key.len());
    full.put_u32(space.shard.0);
    full.put_u32(space.generation);
    full.put_slice(key);
    full.freeze()
}

/// Which space a key of a state belongs to.
#[must_use]
pub fn space_of(key: &[u8]) -> Option<Space> {
    let shard = u32::from_be_bytes(key.get(..4)?.try_into().ok()?);
    let generation = u32::from_be_bytes(key.get(4..8)?.try_into().ok()?);
    Some(Space { shard: ShardId(shard), generation })
}
