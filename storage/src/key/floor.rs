//! The key of a data shard's lowest creatable partition id, which is used to reject delayed
//! commands to create old partitions. Backups exclude it, because the old cluster's commands never
//! reach a restored one.

use bytes::Bytes;

use super::{FLOOR, Space, state_key};

/// Key of the partition id below which no partition can be created anymore.
#[must_use]
pub fn row(space: Space) -> Bytes {
    state_key(space, FLOOR, 0).freeze()
}
