//! Consumer groups, as their shard keeps them: who the members are, and how far they have come.
//!
//! Who gets which partition is decided by one node, the leader of the shard, and not again by each
//! replica: what is decided comes here as a whole and replaces what was there, if that is what the
//! decision was based on. So a leader that isn't one any more changes nothing, and what a later
//! release decides otherwise is the same on all replicas. What the members are is bytes here;
//! after a restore they are empty, which means that there are no members.
//!
//! There is nothing in memory: a group costs a row, and each partition in which it has committed an
//! offset another one.

mod apply;
mod command;
pub mod read;

pub use self::apply::apply;
pub use self::command::{Command, Commit, OFFSETS_MAX, Reply, Save};

use bytes::Bytes;
use kontiki_state_core::{codec, mutant, overlay, rejection};
use kontiki_storage::Error;
use kontiki_storage::id::{ShardId, TopicId};
use kontiki_storage::key::Space;
use kontiki_storage::key::group as keys;
use minicbor::{Decode, Encode};

const VERSION: u8 = 1;

/// Longest name of a group, in bytes.
pub const NAME_BYTES_MAX: usize = keys::NAME_BYTES_MAX;

/// Who says which member gets what.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Encode, Decode)]
#[cbor(index_only)]
pub enum Kind {
    /// Nobody: it only has offsets.
    #[default]
    #[n(0)]
    Offsets,
    /// One of the members.
    #[n(1)]
    Classic,
    /// The leader of its shard.
    #[n(2)]
    Consumer,
}

/// What lists show of a group.
#[derive(Debug, Clone, Default, PartialEq, Eq, Encode, Decode)]
pub struct Head {
    /// How often it was saved.
    #[n(0)]
    pub version: u64,
    /// Who assigns.
    #[n(1)]
    pub kind: Kind,
    /// Of its members: it rises when they change. Clients know it as the generation.
    #[n(2)]
    pub epoch: u32,
    /// How many members it has.
    #[n(3)]
    pub members: u32,
    /// What its members agree upon, as Kafka's clients name it: `consumer` for those that read.
    #[n(4)]
    pub protocol: String,
    /// Since when it is as it is, in milliseconds since 1970.
    #[n(5)]
    pub saved_ms: i64,
}

impl Head {
    /// Returns the bytes of the row.
    pub fn encode(&self) -> Bytes {
        codec::encode(VERSION, self)
    }

    /// Decodes a row of `shard`.
    pub fn decode(shard: ShardId, row: &[u8]) -> Result<Self, Error> {
        codec::decode(VERSION, row)
            .map_err(|fault| Error::corrupt_row(shard, "group", fault.to_string()))
    }
}

/// How far a group has come in a partition.
#[derive(Debug, Clone, Default, PartialEq, Eq, Encode, Decode)]
pub struct Committed {
    /// The next offset that it wants.
    #[n(0)]
    pub offset: u64,
    /// Leader epoch of the record before, where the client said it.
    #[n(1)]
    pub leader_epoch: Option<u32>,
    /// Whatever the client wanted to note with it.
    #[n(2)]
    pub metadata: String,
    /// When it was committed, in milliseconds since 1970.
    #[n(3)]
    pub committed_ms: i64,
}

impl Committed {
    /// Returns the bytes of the row.
    pub fn encode(&self) -> Bytes {
        codec::encode(VERSION, self)
    }

    /// Decodes a row of `shard`.
    pub fn decode(shard: ShardId, row: &[u8]) -> Result<Self, Error> {
        codec::decode(VERSION, row)
            .map_err(|fault| Error::corrupt_row(shard, "committed offset", fault.to_string()))
    }
}

/// A partition of a topic, by its number.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Encode, Decode)]
pub struct TopicPartition {
    /// The topic's id.
    #[cbor(n(0), with = "crate::codec::id")]
    pub topic: TopicId,
    /// The partition's number in it.
    #[n(1)]
    pub partition: u32,
}

/// Whether a row could be read, if it is one of a group.
pub fn check_row(space: Space, row_key: &[u8], value: &[u8]) -> Result<(), Error> {
    match keys::row_of(row_key) {
        Some(keys::Row::Group) => Head::decode(space.shard, value).map(drop),
        Some(keys::Row::Committed) => Committed::decode(space.shard, value).map(drop),
        Some(keys::Row::State) | None => Ok(()),
    }
}

/// The shard that a group lives on, of `1..=shard_count`: always the same one.
///
/// # Panics
/// Where there are no shards.
#[must_use]
pub fn shard_of(name: &str, shard_count: u32) -> ShardId {
    ShardId(1 + crc32c::crc32c(name.as_bytes()) % shard_count)
}
