//! Runs many Raft groups (shards) on one log store, using openraft.
//!
//! Commands and replies are opaque bytes, interpreted by the [`Machine`] that the caller provides.
//! All shards of a node share one committer (group commit), one memory budget for recent entries,
//! and one link to every peer. No openraft type is visible outside this crate.

pub mod batching;
mod clocks;
mod codec;
mod committer;
#[cfg(any(test, feature = "conformance"))]
pub mod conformance;
mod copy;
mod damage;
mod digest;
mod disk;
mod election;
mod erasure;
mod error;
mod failover;
mod host;
pub mod inspect;
mod lease;
mod link;
mod load;
mod log;
mod machine;
mod maintenance;
mod metrics;
#[cfg(feature = "mutants")]
pub mod mutant;
#[cfg(not(feature = "mutants"))]
mod mutant;
mod mutant_learners;
mod node;
mod observer;
mod options;
mod probe;
mod replica;
mod reversion;
pub mod salvage;
mod scrub;
mod shard;
mod snapshot;
mod stall;
pub mod stored;
mod supervisor;
mod syncs;
mod task_group;
#[cfg(test)]
mod tests;
mod types;

pub use self::clocks::ClockOffset;
pub use self::committer::{Committer, CompletionQueue};
pub use self::copy::{CopyRows, HeldShard, HoldError, ShardCopy, checksum};
pub use self::damage::{DamagedBatch, RepairError};
pub use self::disk::Disk;
pub use self::error::{ControlError, FatalError, ProposeError, ReadError, StartError};
pub use self::host::{Clock, Dialer, FatalHook, LOOKUP_TIMEOUT};
pub use self::link::{
    ForeignCaller, ForeignCallers, LinkState, PeerChannel, RaftService, RecipientCheck, Relay,
    RelayChannels, RelayLookup, SendWindow, is_misdirected,
};
pub use self::log::transfers::CopyProgress;
pub use self::machine::{Machine, MachineFactory, Stamp};
pub use self::metrics::Metrics;
pub use self::node::{RaftNode, RaftNodeConfig, Suspension};
pub use self::options::{Options, PEER_WINDOW_BYTES, SHORT_COMMIT, is_one_batch};
pub use self::probe::{AppliedEntry, NoProbe, Probe};
pub use self::replica::ApplyLock;
pub use self::shard::{
    Applied, CommitTime, Expiry, OVERLOAD_BYTES_MIN, Pending, Role, Sequence, Shard, Status, Timing,
};
pub use self::task_group::TaskGroup;
