//! The key of a data shard's creation floor. Backups leave it out: it refuses late commands, and
//! those of the old cluster never reach a restored one.

use bytes::Bytes;

use super::{FLOOR, Space, state_key};

/// The id below which no partition can be created any more.
#[must_use]
pub fn row(space: Space) -> Bytes {
    state_key(space, FLOOR, 0).freeze()
}
