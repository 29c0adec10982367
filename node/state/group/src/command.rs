//! What can be asked of the groups of a shard, as it stands in the Raft log. Numbers are only ever
//! appended.

use minicbor::{Decode, Encode};

use super::{Kind, TopicPartition};

/// Offsets that one command may name.
pub const OFFSETS_MAX: usize = 10_000;

/// A command about one group. It changes nothing where the group was saved since `version`.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub enum Command {
    /// The group is to be as it says.
    #[n(0)]
    Save(#[n(0)] Save),
    /// Notes how far the group has come; at most [`OFFSETS_MAX`].
    #[n(1)]
    Commit {
        /// The group.
        #[n(0)]
        group: String,
        /// What the commit was permitted by.
        #[n(1)]
        version: u64,
        /// Where, and how far.
        #[n(2)]
        offsets: Vec<Commit>,
    },
    /// Forgets committed offsets; at most [`OFFSETS_MAX`].
    #[n(2)]
    Forget {
        /// The group.
        #[n(0)]
        group: String,
        /// What it was permitted by.
        #[n(1)]
        version: u64,
        /// Which.
        #[n(2)]
        partitions: Vec<TopicPartition>,
    },
    /// Deletes the group with all of its offsets.
    #[n(3)]
    Delete {
        /// The group.
        #[n(0)]
        group: String,
        /// What it was permitted by.
        #[n(1)]
        version: u64,
    },
}

impl Command {
    /// The group, and the version that this was based on.
    pub(super) fn about(&self) -> (&str, u64) {
        match self {
            Self::Save(Save { group, version, .. })
            | Self::Commit { group, version, .. }
            | Self::Forget { group, version, .. }
            | Self::Delete { group, version } => (group, *version),
        }
    }
}

/// See [`Command::Save`].
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct Save {
    /// The group.
    #[n(0)]
    pub group: String,
    /// What it was based on; 0: there was none.
    #[n(1)]
    pub version: u64,
    /// Who assigns.
    #[n(2)]
    pub kind: Kind,
    /// Of the members; it never falls.
    #[n(3)]
    pub epoch: u32,
    /// How many there are.
    #[n(4)]
    pub members: u32,
    /// What they agree upon.
    #[n(5)]
    pub protocol: String,
    /// The members, as the coordinator knows them.
    #[cbor(n(6), with = "minicbor::bytes")]
    pub state: Vec<u8>,
}

/// One offset, to be committed.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct Commit {
    /// The partition.
    #[n(0)]
    pub at: TopicPartition,
    /// The next offset that the group wants.
    #[n(1)]
    pub offset: u64,
    /// Leader epoch of the record before, where the client said it.
    #[n(2)]
    pub leader_epoch: Option<u32>,
    /// Whatever the client wants to note with it.
    #[n(3)]
    pub metadata: String,
}

/// What became of a [`Command`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub enum Reply {
    /// It was done; the group has this version now, 0 where it is deleted.
    #[n(0)]
    Done {
        /// See [`super::Head::version`].
        #[n(0)]
        version: u64,
    },
    /// Nothing was done: the group has another version than the command was based on.
    #[n(1)]
    Changed {
        /// The one that it has; 0: there is no such group.
        #[n(0)]
        version: u64,
    },
}
