//! Key of the lowest partition id that a shard may still create. It lets the shard reject create
//! commands that arrive late. Backups omit it, because such commands cannot reach a restored
//! cluster.

use bytes::Bytes;

use super::{FLOOR, Space, state_key};

/// Key of the partition id below which no partition can be created anymore.
pub fn row(space: Space) -> Bytes {
    state_key(space, FLOOR, 0).freeze()
}
