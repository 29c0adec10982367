//! Keys of the rows by which a shard checks the order of each process's commands. Backups omit
//! them, because those commands cannot reach a restored cluster.

use bytes::{BufMut as _, Bytes};

use super::{SENDER, Space, state_key};
use crate::engine::KeyRange;

/// Key of the last command of a sender.
pub fn row(space: Space, sender: u64) -> Bytes {
    let mut key = state_key(space, SENDER, 8);
    key.put_u64(sender);
    key.freeze()
}

/// Key range of the rows of all senders.
pub fn all(space: Space) -> KeyRange {
    KeyRange::prefix(&state_key(space, SENDER, 0))
}
