//! Consumer group commands as stored in the Raft log. Field and variant numbers are append-only.

use minicbor::{Decode, Encode};

use super::{GroupKind, TopicPartition};

/// Maximum number of offsets in one command.
pub const OFFSETS_MAX: usize = 10_000;

/// A command for one consumer group. It has no effect unless `version` is the group's current
/// version.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub enum Command {
    /// Replaces the group's stored state.
    #[n(0)]
    Save(#[n(0)] SaveGroup),
    /// Commits at most [`OFFSETS_MAX`] offsets.
    #[n(1)]
    Commit {
        /// The group's name.
        #[n(0)]
        group: String,
        /// The version that the group must still have; otherwise nothing is committed.
        #[n(1)]
        version: u64,
        /// The offsets to commit.
        #[n(2)]
        offsets: Vec<PartitionCommit>,
        /// If set, the offsets are [permanent](super::CommittedOffset::is_permanent), and are
        /// refused if this many other groups of the shard are permanent and this one is not.
        /// Requires the level [`PERMANENT_GROUPS`](crate::level::FeatureLevel::PERMANENT_GROUPS).
        #[n(3)]
        permanent_max: Option<u32>,
    },
    /// Deletes the committed and pending offsets of at most [`OFFSETS_MAX`] partitions.
    #[n(2)]
    DeleteOffsets {
        /// The group's name.
        #[n(0)]
        group: String,
        /// The version that the group must still have; otherwise nothing is deleted.
        #[n(1)]
        version: u64,
        /// The partitions whose offsets are deleted.
        #[n(2)]
        partitions: Vec<TopicPartition>,
    },
    /// Deletes the group with all of its offsets.
    #[n(3)]
    Delete {
        /// The group's name.
        #[n(0)]
        group: String,
        /// The version that the group must still have; otherwise it is not deleted.
        #[n(1)]
        version: u64,
    },
    /// Deletes an unused group like [`Command::Delete`], unless it has pending or permanent
    /// offsets, or has committed since it was found unused.
    #[n(4)]
    Expire {
        /// The group's name.
        #[n(0)]
        group: String,
        /// The version that the group must still have; otherwise it is not deleted.
        #[n(1)]
        version: u64,
        /// The time of the last use that the proposer saw, in milliseconds since 1970.
        #[n(2)]
        used_ms: i64,
    },
    /// Stores offsets that were read from the source of a mirror, except where the group has
    /// committed one itself or has a newer copy. The group must exist, in any version.
    #[n(5)]
    Copy {
        /// The group's name.
        #[n(0)]
        group: String,
        /// A time before the offsets were read, in milliseconds since 1970.
        #[n(1)]
        copied_ms: i64,
        /// At most [`OFFSETS_MAX`] offsets. Their leader epochs are ignored.
        #[n(2)]
        offsets: Vec<PartitionCommit>,
        /// As in [`Command::Commit`].
        #[n(3)]
        permanent_max: Option<u32>,
    },
}

impl Command {
    /// Returns the group's name and the version that the command expects, if it expects one.
    pub(super) fn group_and_version(&self) -> (&str, Option<u64>) {
        match self {
            Self::Save(SaveGroup { group, version, .. })
            | Self::Commit { group, version, .. }
            | Self::DeleteOffsets { group, version, .. }
            | Self::Delete { group, version }
            | Self::Expire { group, version, .. } => (group, Some(*version)),
            Self::Copy { group, .. } => (group, None),
        }
    }
}

/// The arguments of [`Command::Save`]: the new state of a group.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct SaveGroup {
    /// The group's name.
    #[n(0)]
    pub group: String,
    /// The version that the group must currently have for the command to apply; 0 for a new group.
    #[n(1)]
    pub version: u64,
    /// The group's assignment protocol.
    #[n(2)]
    pub kind: GroupKind,
    /// The group's epoch (its generation id in Kafka). It never decreases: a lower value is
    /// ignored.
    #[n(3)]
    pub epoch: u32,
    /// Number of members.
    #[n(4)]
    pub members: u32,
    /// The members' Kafka protocol type, such as `consumer`.
    #[n(5)]
    pub protocol: String,
    /// The membership state, encoded by the coordinator.
    #[cbor(n(6), with = "minicbor::bytes")]
    pub state: Vec<u8>,
}

/// An offset to commit for one partition.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct PartitionCommit {
    /// The topic and partition.
    #[n(0)]
    pub topic_partition: TopicPartition,
    /// The next offset that the group will read.
    #[n(1)]
    pub offset: u64,
    /// Leader epoch of the last consumed record, if the client sent it.
    #[n(2)]
    pub leader_epoch: Option<u32>,
    /// Client-defined metadata, stored with the offset.
    #[n(3)]
    pub metadata: String,
}

impl PartitionCommit {
    /// A transaction that commits this offset deletes the committed offset.
    pub const NONE: u64 = u64::MAX;
}

/// The result of a [`Command`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub enum Reply {
    /// The command was applied.
    #[n(0)]
    Done {
        /// The group's current [version](super::GroupSummary::version); 0 after a deletion.
        #[n(0)]
        version: u64,
    },
    /// The command had no effect because it expected a different group version.
    #[n(1)]
    VersionConflict {
        /// The group's current version; 0 if the group does not exist.
        #[n(0)]
        version: u64,
    },
}
