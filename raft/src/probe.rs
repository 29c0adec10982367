//! Hooks for observing replica events as they happen, used by the simulation.

use kontiki_storage::id::{ReplicaId, ShardId};

/// An entry that a replica has applied.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AppliedEntry {
    /// The log index.
    pub index: u64,
    /// The term in which the entry was proposed.
    pub term: u64,
    /// Digest of the entry's content, including payloads but not their locations.
    pub entry: u64,
    /// Digest of the replies.
    pub replies: u64,
}

/// Observes the replicas of one node.
pub trait Probe: Send + Sync {
    /// Whether to call [`applied`](Self::applied), whose digests are costly to compute.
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
