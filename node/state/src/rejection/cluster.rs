//! Catalog types that appear in the error replies of state machines.

use std::fmt;

use minicbor::{Decode, Encode};

/// The membership state of a node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
#[cbor(index_only)]
pub enum NodeState {
    /// The node accepts new replicas.
    #[n(0)]
    Active,
    /// The node gets no new replicas, and its replicas are being moved away.
    #[n(1)]
    Draining,
    /// The node was removed from the cluster. The catalog remembers it, so that it is not mistaken
    /// for a new node.
    #[n(2)]
    Removed,
}

impl fmt::Display for NodeState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Active => "active",
            Self::Draining => "draining",
            Self::Removed => "removed",
        })
    }
}

/// The version of a shard's assignment to nodes. A command that changes the assignment includes the
/// version that it expects, so that stale commands are detected.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Encode, Decode)]
#[cbor(transparent)]
pub struct PlacementVersion(#[n(0)] pub u64);

impl fmt::Display for PlacementVersion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}
