//! Catalog types that rejections carry as fields.

use std::fmt;

use minicbor::{Decode, Encode};

/// Whether a node takes replicas.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
#[cbor(index_only)]
pub enum NodeState {
    /// It does.
    #[n(0)]
    Active,
    /// It is being emptied: new replicas go elsewhere, and those that it has are moved away.
    #[n(1)]
    Draining,
    /// It is gone. Its row stays, so that its number is not mistaken for a new one.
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

/// Counts the changes of one placement; whoever wants to change it names the version that the
/// decision was made on.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Encode, Decode)]
#[cbor(transparent)]
pub struct PlacementVersion(#[n(0)] pub u64);

impl fmt::Display for PlacementVersion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}
