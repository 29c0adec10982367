//! Backups, as far as nodes are concerned: copies of all shards at one moment, and the way of their
//! rows into a new cluster. Where a backup is kept is up to whoever asks.
//!
//! * `begin`: holds all shards for a moment, on the node that is asked
//! * `copies`: what each node keeps of the shards that it leads
//! * `read`: the rows of a copy, on whichever node it is
//! * `restore`: rows into the shards of a new cluster

mod begin;
mod copies;
mod read;
mod restore;

use std::sync::Arc;

use kontiki_shards::Node;

pub use self::begin::Begun;
use self::copies::Copies;
pub use self::read::{Part, Parts, wire};
pub use self::restore::Contents;
pub use kontiki_proto::node::snapshot_part::Row;
pub use kontiki_state::restore::{BackupId, Restored};

/// What a node does for backups.
pub struct Backups {
    node: Arc<Node>,
    copies: Arc<Copies>,
}

impl Backups {
    /// Nothing is copied yet.
    #[must_use]
    pub fn new(node: &Arc<Node>) -> Self {
        Self { node: Arc::clone(node), copies: Arc::new(Copies::new(node)) }
    }
}
