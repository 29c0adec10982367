//! Keys of partitions: their state, batches, producers and subscription positions.

use bytes::{BufMut as _, Bytes};

use super::{BATCH, PARTITION, POSITION, PRODUCER, SPACE_BYTES, Space, state_key};
use crate::engine::KeyRange;
use crate::id::{Offset, PartitionId, ProducerId, SubscriptionId};

/// The state of a partition.
#[must_use]
pub fn partition(space: Space, partition: PartitionId) -> Bytes {
    let mut key = state_key(space, PARTITION, 8);
    key.put_u64(partition.0);
    key.freeze()
}

/// All partitions of a shard.
#[must_use]
pub fn partitions(space: Space) -> KeyRange {
    KeyRange::prefix(&state_key(space, PARTITION, 0))
}

/// Which partition a [`partition`] key names.
#[must_use]
pub fn partition_of(key: &[u8]) -> Option<PartitionId> {
    let number = key.get(9..17)?.try_into().ok()?;
    Some(PartitionId(u64::from_be_bytes(number)))
}

/// A record batch, by its first offset.
#[must_use]
pub fn batch(space: Space, partition: PartitionId, base_offset: Offset) -> Bytes {
    let mut key = state_key(space, BATCH, 16);
    key.put_u64(partition.0);
    key.put_u64(base_offset.0);
    key.freeze()
}

/// Batches of a partition with first offsets from one up to, not including, another.
#[must_use]
pub fn batches(space: Space, id: PartitionId, from: Offset, to: Offset) -> KeyRange {
    KeyRange { start: batch(space, id, from), end: batch(space, id, to) }
}

/// Which first offset a [`batch`] key names.
#[must_use]
pub fn batch_offset(key: &[u8]) -> Option<Offset> {
    let number = key.get(17..25)?.try_into().ok()?;
    Some(Offset(u64::from_be_bytes(number)))
}

/// What is known of a producer in a partition.
#[must_use]
pub fn producer(space: Space, partition: PartitionId, producer: ProducerId) -> Bytes {
    let mut key = state_key(space, PRODUCER, 16);
    key.put_u64(partition.0);
    key.put_u64(producer.0);
    key.freeze()
}

/// All producers of a partition.
#[must_use]
pub fn producers(space: Space, partition: PartitionId) -> KeyRange {
    let mut key = state_key(space, PRODUCER, 8);
    key.put_u64(partition.0);
    KeyRange::prefix(&key)
}

/// All producers of a shard.
#[must_use]
pub fn all_producers(space: Space) -> KeyRange {
    KeyRange::prefix(&state_key(space, PRODUCER, 0))
}

/// Which partition and producer a [`producer`] key names.
#[must_use]
pub fn producer_of(key: &[u8]) -> Option<(PartitionId, ProducerId)> {
    let producer = key.get(17..25)?.try_into().ok()?;
    Some((partition_of(key)?, ProducerId(u64::from_be_bytes(producer))))
}

/// Whether a row is what a partition remembers of a producer.
#[must_use]
pub fn is_of_a_producer(key: &[u8]) -> bool {
    key.get(SPACE_BYTES) == Some(&PRODUCER)
}

/// How far a durable subscription has come in a partition.
#[must_use]
pub fn position(space: Space, partition: PartitionId, subscription: SubscriptionId) -> Bytes {
    let mut key = state_key(space, POSITION, 16);
    key.put_u64(partition.0);
    key.put_u64(subscription.0);
    key.freeze()
}

/// The positions of all subscriptions in a partition.
#[must_use]
pub fn positions(space: Space, partition: PartitionId) -> KeyRange {
    let mut key = state_key(space, POSITION, 8);
    key.put_u64(partition.0);
    KeyRange::prefix(&key)
}

/// All positions of a shard.
#[must_use]
pub fn all_positions(space: Space) -> KeyRange {
    KeyRange::prefix(&state_key(space, POSITION, 0))
}

/// Which partition and subscription a [`position`] key names.
#[must_use]
pub fn position_of(key: &[u8]) -> Option<(PartitionId, SubscriptionId)> {
    let subscription = key.get(17..25)?.try_into().ok()?;
    Some((partition_of(key)?, SubscriptionId(u64::from_be_bytes(subscription))))
}
