//! The position and time of a command in its shard's log. This is a state machine's only source of
//! time.

use kontiki_storage::id::LogIndex;

/// The position and time of a command, the same on every replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Stamp {
    /// Index of the Raft entry. Never shown to a client and never used as an offset.
    pub index: LogIndex,
    /// Raft term of the entry; clients know it as the leader epoch.
    pub term: u64,
    /// The shard's time when the leader proposed the command, in milliseconds since the Unix epoch.
    /// It never decreases within a shard.
    pub time_ms: i64,
}
