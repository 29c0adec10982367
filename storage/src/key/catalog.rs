//! Keys of the catalog: cluster, nodes, placements, topics, exchanges and subscriptions.

use bytes::{BufMut as _, Bytes};

use super::{
    BINDING, CLUSTER, COUNTERS, EXCHANGE, NODE, PLACEMENT, SUBSCRIPTION, Space, TOPIC, state_key,
};
use crate::engine::KeyRange;
use crate::id::{NodeId, ShardId, SubscriptionId, TopicId};

/// The cluster's row in the catalog.
#[must_use]
pub fn cluster(space: Space) -> Bytes {
    state_key(space, CLUSTER, 0).freeze()
}

/// What the catalog has given out.
#[must_use]
pub fn counters(space: Space) -> Bytes {
    state_key(space, COUNTERS, 0).freeze()
}

/// A node in the catalog.
#[must_use]
pub fn node(space: Space, node: NodeId) -> Bytes {
    let mut key = state_key(space, NODE, 4);
    key.put_u32(node.0);
    key.freeze()
}

/// All nodes in the catalog.
#[must_use]
pub fn nodes(space: Space) -> KeyRange {
    KeyRange::prefix(&state_key(space, NODE, 0))
}

/// Where a shard is, in the catalog.
#[must_use]
pub fn placement(space: Space, shard: ShardId) -> Bytes {
    let mut key = state_key(space, PLACEMENT, 4);
    key.put_u32(shard.0);
    key.freeze()
}

/// All placements.
#[must_use]
pub fn placements(space: Space) -> KeyRange {
    KeyRange::prefix(&state_key(space, PLACEMENT, 0))
}

/// A topic in the catalog.
#[must_use]
pub fn topic(space: Space, topic: TopicId) -> Bytes {
    let mut key = state_key(space, TOPIC, 8);
    key.put_u64(topic.0);
    key.freeze()
}

/// All topics.
#[must_use]
pub fn topics(space: Space) -> KeyRange {
    KeyRange::prefix(&state_key(space, TOPIC, 0))
}

/// An exchange in the catalog.
#[must_use]
pub fn exchange(space: Space, name: &str) -> Bytes {
    let mut key = state_key(space, EXCHANGE, name.len());
    key.put_slice(name.as_bytes());
    key.freeze()
}

/// All exchanges.
#[must_use]
pub fn exchanges(space: Space) -> KeyRange {
    KeyRange::prefix(&state_key(space, EXCHANGE, 0))
}

/// A binding in the catalog, by its number.
#[must_use]
pub fn binding(space: Space, binding: u64) -> Bytes {
    let mut key = state_key(space, BINDING, 8);
    key.put_u64(binding);
    key.freeze()
}

/// All bindings.
#[must_use]
pub fn bindings(space: Space) -> KeyRange {
    KeyRange::prefix(&state_key(space, BINDING, 0))
}

/// A durable subscription in the catalog.
#[must_use]
pub fn subscription(space: Space, subscription: SubscriptionId) -> Bytes {
    let mut key = state_key(space, SUBSCRIPTION, 8);
    key.put_u64(subscription.0);
    key.freeze()
}

/// All durable subscriptions.
#[must_use]
pub fn subscriptions(space: Space) -> KeyRange {
    KeyRange::prefix(&state_key(space, SUBSCRIPTION, 0))
}
