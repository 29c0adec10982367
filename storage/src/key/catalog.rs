//! Keys of the catalog: cluster, nodes, placements, topics, exchanges and subscriptions.

use bytes::{BufMut as _, Bytes};

use super::{
    BINDING, CLUSTER, CONFIGS, COUNTERS, DELETED_MIRROR, EXCHANGE, MOVE, NODE, PLACEMENT, REFUSED,
    SUBSCRIPTION, Space, TOPIC, state_key,
};
use crate::engine::KeyRange;
use crate::id::{NodeId, PartitionId, ShardId, SubscriptionId, TopicId};

/// Key of the catalog row that holds cluster-wide metadata.
pub fn cluster(space: Space) -> Bytes {
    state_key(space, CLUSTER, 0).freeze()
}

/// Key of the catalog's version and id counters.
pub fn counters(space: Space) -> Bytes {
    state_key(space, COUNTERS, 0).freeze()
}

/// Key of a node.
pub fn node(space: Space, node: NodeId) -> Bytes {
    let mut key = state_key(space, NODE, 4);
    key.put_u32(node.0);
    key.freeze()
}

/// Key range of all nodes.
pub fn nodes(space: Space) -> KeyRange {
    KeyRange::prefix(&state_key(space, NODE, 0))
}

/// Key of a shard's replica placement.
pub fn placement(space: Space, shard: ShardId) -> Bytes {
    let mut key = state_key(space, PLACEMENT, 4);
    key.put_u32(shard.0);
    key.freeze()
}

/// Key range of all placements.
pub fn placements(space: Space) -> KeyRange {
    KeyRange::prefix(&state_key(space, PLACEMENT, 0))
}

/// Key of a topic.
pub fn topic(space: Space, topic: TopicId) -> Bytes {
    let mut key = state_key(space, TOPIC, 8);
    key.put_u64(topic.0);
    key.freeze()
}

/// Key range of all topics.
pub fn topics(space: Space) -> KeyRange {
    KeyRange::prefix(&state_key(space, TOPIC, 0))
}

/// Key of an exchange.
pub fn exchange(space: Space, name: &str) -> Bytes {
    let mut key = state_key(space, EXCHANGE, name.len());
    key.put_slice(name.as_bytes());
    key.freeze()
}

/// Key range of all exchanges.
pub fn exchanges(space: Space) -> KeyRange {
    KeyRange::prefix(&state_key(space, EXCHANGE, 0))
}

/// Key of a binding.
pub fn binding(space: Space, binding: u64) -> Bytes {
    let mut key = state_key(space, BINDING, 8);
    key.put_u64(binding);
    key.freeze()
}

/// Key range of all bindings.
pub fn bindings(space: Space) -> KeyRange {
    KeyRange::prefix(&state_key(space, BINDING, 0))
}

/// Key of a durable subscription.
pub fn subscription(space: Space, subscription: SubscriptionId) -> Bytes {
    let mut key = state_key(space, SUBSCRIPTION, 8);
    key.put_u64(subscription.0);
    key.freeze()
}

/// Key range of all durable subscriptions.
pub fn subscriptions(space: Space) -> KeyRange {
    KeyRange::prefix(&state_key(space, SUBSCRIPTION, 0))
}

/// Key of the configs of a group or broker.
pub fn configs(space: Space, resource: u8, name: &str) -> Bytes {
    let mut key = state_key(space, CONFIGS, 1 + name.len());
    key.put_u8(resource);
    key.put_slice(name.as_bytes());
    key.freeze()
}

/// Key range of the configs of all groups and brokers.
pub fn all_configs(space: Space) -> KeyRange {
    KeyRange::prefix(&state_key(space, CONFIGS, 0))
}

/// Key of a partition's last move.
pub fn partition_move(space: Space, partition: PartitionId) -> Bytes {
    let mut key = state_key(space, MOVE, 8);
    key.put_u64(partition.0);
    key.freeze()
}

/// Key range of all moves of partitions.
pub fn partition_moves(space: Space) -> KeyRange {
    KeyRange::prefix(&state_key(space, MOVE, 0))
}

/// Key of a topic name whose creation was refused.
pub fn refused_topic(space: Space, name: &str) -> Bytes {
    let mut key = state_key(space, REFUSED, name.len());
    key.put_slice(name.as_bytes());
    key.freeze()
}

/// Key range of all topic names whose creation was refused.
pub fn refused_topics(space: Space) -> KeyRange {
    KeyRange::prefix(&state_key(space, REFUSED, 0))
}

/// Key of a promoted mirror that was deleted.
pub fn deleted_mirror(space: Space, name: &str) -> Bytes {
    let mut key = state_key(space, DELETED_MIRROR, name.len());
    key.put_slice(name.as_bytes());
    key.freeze()
}

/// Key range of all promoted mirrors that were deleted.
pub fn deleted_mirrors(space: Space) -> KeyRange {
    KeyRange::prefix(&state_key(space, DELETED_MIRROR, 0))
}
