//! The replicated state of consumer groups: membership and committed offsets.
//!
//! Only the shard's leader computes partition assignments. It proposes the group's complete new
//! state, which replaces the old one only if the version matches. A former leader therefore cannot
//! change a group, and replicas agree even if their releases assign differently. It treats
//! membership as opaque bytes, which are empty (no members) after a restore.
//!
//! Nothing is held in memory. A group is stored in rows, with one more row for each partition in
//! which it has committed an offset, and one for each in which transactions have pending offsets.

mod apply;
mod command;
mod pending;
mod permanent;
pub mod read;

use bytes::Bytes;
use kontiki_storage::Error;
use kontiki_storage::id::{ShardId, TopicId};
use kontiki_storage::key::{Space, group as keys};
use minicbor::{Decode, Encode};

pub use self::apply::apply;
pub use self::command::{Command, OFFSETS_MAX, PartitionCommit, Reply, SaveGroup};
pub use self::pending::{
    Expected, PENDING_MAX, StageOffsets, finish_offsets, most_pending, restore_pending,
    stage_offsets,
};
pub use self::permanent::permanent_count;
use crate::codec;

const VERSION: u8 = 1;

/// Maximum length of a group name, in bytes, as in Kafka.
pub const NAME_BYTES_MAX: usize = 32_767;
/// Maximum length of a group name below feature level 9, in bytes.
pub const SHORT_NAME_BYTES_MAX: usize = keys::SHORT_NAME_BYTES_MAX;

/// A group's assignment protocol, which determines where partitions are assigned.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Encode, Decode)]
#[cbor(index_only)]
pub enum GroupKind {
    /// The group is used only to store offsets; no partitions are assigned.
    #[default]
    #[n(0)]
    Offsets,
    /// Kafka's classic protocol: one member computes the assignment.
    #[n(1)]
    Classic,
    /// Kafka's newer group protocol (KIP-848), in which the broker assigns the partitions.
    #[n(2)]
    Consumer,
    /// A share group (KIP-932), whose members lease records from the same partitions.
    #[n(3)]
    Share,
}

/// The summary of a group, as shown in listings.
#[derive(Debug, Clone, Default, PartialEq, Eq, Encode, Decode)]
pub struct GroupSummary {
    /// Number of times the group has been saved.
    #[n(0)]
    pub version: u64,
    /// The group's assignment protocol.
    #[n(1)]
    pub kind: GroupKind,
    /// A counter that increases when the group's membership changes. Kafka clients see it as the
    /// generation id.
    #[n(2)]
    pub epoch: u32,
    /// Number of members.
    #[n(3)]
    pub members: u32,
    /// The members' Kafka protocol type: `consumer` for ordinary consumers.
    #[n(4)]
    pub protocol: String,
    /// Time of the last save, in milliseconds since 1970.
    #[n(5)]
    pub saved_ms: i64,
    /// Whether [`permanent_count`] includes the group.
    #[cbor(n(6), with = "crate::codec::unset", has_nil)]
    pub is_counted: bool,
}

impl GroupSummary {
    /// Returns the bytes of the row.
    pub fn encode(&self) -> Bytes {
        codec::encode(VERSION, self)
    }

    /// Decodes a row of `shard`.
    pub fn decode(shard: ShardId, row: &[u8]) -> Result<Self, Error> {
        codec::decode(VERSION, row)
            .map_err(|error| Error::corrupt_row(shard, "group", error.to_string()))
    }
}

/// A group's committed offset in one partition.
#[derive(Debug, Clone, Default, PartialEq, Eq, Encode, Decode)]
pub struct CommittedOffset {
    /// The next offset that the group will read.
    #[n(0)]
    pub offset: u64,
    /// Leader epoch of the last consumed record, if the client sent it.
    #[n(1)]
    pub leader_epoch: Option<u32>,
    /// Client-defined metadata, stored with the offset.
    #[n(2)]
    pub metadata: String,
    /// Commit time, in milliseconds since 1970.
    #[n(3)]
    pub committed_ms: i64,
    /// Whether the offset keeps its group from expiring. Native commits set it, and those of Kafka
    /// clients do not. Below [`PERMANENT_GROUPS`](crate::level::FeatureLevel::PERMANENT_GROUPS),
    /// only a projector's checkpoint has it.
    #[cbor(n(4), with = "crate::codec::unset", has_nil)]
    pub is_permanent: bool,
    /// If the offset was copied from the source of a mirror, a time before it was read there, in
    /// milliseconds since 1970.
    #[n(5)]
    pub copied_ms: Option<i64>,
    /// The result of [`since_ms`](Self::since_ms), unless this commit has set it. Stored from
    /// feature level 11.
    #[n(6)]
    pub first_ms: Option<i64>,
}

impl CommittedOffset {
    /// Returns when the offset was first set, moved back or last left 0, in milliseconds since
    /// 1970. The group never awaited records that were gone by then.
    pub fn since_ms(&self) -> i64 {
        self.first_ms.unwrap_or(self.committed_ms)
    }

    /// Returns the bytes of the row.
    pub fn encode(&self) -> Bytes {
        codec::encode(VERSION, self)
    }

    /// Decodes a row of `shard`.
    pub fn decode(shard: ShardId, row: &[u8]) -> Result<Self, Error> {
        codec::decode(VERSION, row)
            .map_err(|error| Error::corrupt_row(shard, "committed offset", error.to_string()))
    }
}

/// A topic id and a partition number.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Encode, Decode)]
pub struct TopicPartition {
    /// The topic's id.
    #[cbor(n(0), with = "crate::codec::id")]
    pub topic: TopicId,
    /// The partition's number within the topic.
    #[n(1)]
    pub partition: u32,
}

/// Checks that a row with a group's summary or offsets can be decoded. Other rows are not checked.
pub fn check_row(space: Space, row_key: &[u8], value: &[u8]) -> Result<(), Error> {
    match keys::row_of(row_key) {
        Some(keys::Row::Group) => GroupSummary::decode(space.shard, value).map(drop),
        Some(keys::Row::Committed) => CommittedOffset::decode(space.shard, value).map(drop),
        Some(keys::Row::Pending) => pending::PendingRow::decode(space, value).map(drop),
        Some(keys::Row::PermanentCount) => permanent::decode_count(space, value).map(drop),
        Some(keys::Row::State) | None => Ok(()),
    }
}

/// Returns the shard in `1..=shard_count` that stores a group. The mapping never changes, so
/// `shard_count` excludes the shards that were added after bootstrap.
///
/// # Panics
/// If `shard_count` is 0.
pub fn shard_of(name: &str, shard_count: u32) -> ShardId {
    ShardId(1 + crc32c::crc32c(name.as_bytes()) % shard_count)
}
