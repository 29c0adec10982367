//! Keys of the rows by which a partition recognizes a node's repeated write. Backups omit them,
//! because such a write cannot reach a restored cluster.

use bytes::{BufMut as _, Bytes, BytesMut};

use super::{Space, WRITER, state_key};
use crate::engine::KeyRange;
use crate::id::{NodeId, PartitionId};

fn prefix(space: Space, partition: PartitionId) -> BytesMut {
    let mut key = state_key(space, WRITER, 28);
    key.put_u64(partition.0);
    key
}

/// Key of the last write of one process of a node.
pub fn row(space: Space, partition: PartitionId, node: NodeId, process: [u8; 16]) -> Bytes {
    let mut key = prefix(space, partition);
    key.put_u32(node.0);
    key.put_slice(&process);
    key.freeze()
}

/// Key range of the rows of all processes of a node.
pub fn of_node(space: Space, partition: PartitionId, node: NodeId) -> KeyRange {
    let mut key = prefix(space, partition);
    key.put_u32(node.0);
    KeyRange::prefix(&key)
}

/// Key range of the rows of all nodes.
pub fn all(space: Space, partition: PartitionId) -> KeyRange {
    KeyRange::prefix(&prefix(space, partition))
}
