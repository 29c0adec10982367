//! Hooks for observing replica events as they happen, used by the simulation.

use kontiki_storage::id::{ReplicaId, ShardId};

/// Identifies a Raft log entry that a replica has applied, with hashes for comparing it across
/// replicas.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AppliedEntry {
    /// The entry's index in the Raft log.
    pub index: u64,
    /// The term in which the entry was proposed.
    pub term: u64,
    /// Hash of the entry's content. It covers the payloads, but not where this node stores them.
    pub entry: u64,
    /// Hash of the state machine's replies to the entry's commands.
    pub replies: u64,
}

/// Receives Raft events, such as elections and applied entries, from the replicas of one node.
pub trait Probe: Send + Sync {
    /// Whether this observer wants calls to [`applied`](Self::applied). They are optional because
    /// they require costly hashing.
    fn observes_applied(&self) -> bool {
        false
    }

    /// Called when a replica becomes the leader for a term.
    fn leads(&self, _: ShardId, _: ReplicaId, _term: u64) {}

    /// Called after a replica has applied an entry and written the resulting changes.
    fn applied(&self, _: ShardId, _: ReplicaId, _: AppliedEntry) {}

    /// Called after a replica has installed a snapshot; `_next` is the next index to apply.
    fn installed(&self, _: ShardId, _: ReplicaId, _next: u64) {}

    /// Called after a replica has opened its stored state; `_next` is the next index to apply.
    fn opened(&self, _: ShardId, _: ReplicaId, _next: u64) {}
}

/// An observer that ignores all replica events.
#[derive(Debug, Clone, Copy, Default)]
pub struct NoProbe;

impl Probe for NoProbe {}
