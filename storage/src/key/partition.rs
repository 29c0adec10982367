//! Keys of partitions: their state, batches, producers, aborted ranges and subscription positions.

use bytes::{BufMut as _, Bytes};

use super::{ABORTED, BATCH, PARTITION, POSITION, PRODUCER, SPACE_BYTES, Space, state_key};
use crate::engine::KeyRange;
use crate::id::{Offset, PartitionId, ProducerId, SubscriptionId};

/// Key of a partition's state.
pub fn partition(space: Space, partition: PartitionId) -> Bytes {
    let mut key = state_key(space, PARTITION, 8);
    key.put_u64(partition.0);
    key.freeze()
}

/// Key range of all partitions of a shard.
pub fn partitions(space: Space) -> KeyRange {
    KeyRange::prefix(&state_key(space, PARTITION, 0))
}

/// Returns the partition id in a [`partition`] key.
pub fn partition_of(key: &[u8]) -> Option<PartitionId> {
    let number = key.get(9..17)?.try_into().ok()?;
    Some(PartitionId(u64::from_be_bytes(number)))
}

/// Key of a record batch, by its base offset.
pub fn batch(space: Space, partition: PartitionId, base_offset: Offset) -> Bytes {
    let mut key = state_key(space, BATCH, 16);
    key.put_u64(partition.0);
    key.put_u64(base_offset.0);
    key.freeze()
}

/// Key range of a partition's batches with base offsets in `from..to`.
pub fn batches(space: Space, id: PartitionId, from: Offset, to: Offset) -> KeyRange {
    KeyRange { start: batch(space, id, from), end: batch(space, id, to) }
}

/// Returns the base offset in a [`batch`] key.
pub fn batch_offset(key: &[u8]) -> Option<Offset> {
    let number = key.get(17..25)?.try_into().ok()?;
    Some(Offset(u64::from_be_bytes(number)))
}

/// Key of a producer's sequence state in a partition.
pub fn producer(space: Space, partition: PartitionId, producer: ProducerId) -> Bytes {
    let mut key = state_key(space, PRODUCER, 16);
    key.put_u64(partition.0);
    key.put_u64(producer.0);
    key.freeze()
}

/// Key range of all producers of a partition.
pub fn producers(space: Space, partition: PartitionId) -> KeyRange {
    let mut key = state_key(space, PRODUCER, 8);
    key.put_u64(partition.0);
    KeyRange::prefix(&key)
}

/// Key range of all producers of a shard.
pub fn all_producers(space: Space) -> KeyRange {
    KeyRange::prefix(&state_key(space, PRODUCER, 0))
}

/// Returns the partition and producer ids in a [`producer`] key.
pub fn producer_of(key: &[u8]) -> Option<(PartitionId, ProducerId)> {
    let producer = key.get(17..25)?.try_into().ok()?;
    Some((partition_of(key)?, ProducerId(u64::from_be_bytes(producer))))
}

/// Whether `key` is a [`producer`] key.
pub fn is_producer_key(key: &[u8]) -> bool {
    key.get(SPACE_BYTES) == Some(&PRODUCER)
}

/// Key of the range of an aborted transaction, by the offset of its marker.
pub fn aborted(space: Space, partition: PartitionId, marker: Offset) -> Bytes {
    let mut key = state_key(space, ABORTED, 16);
    key.put_u64(partition.0);
    key.put_u64(marker.0);
    key.freeze()
}

/// Key range of a partition's aborted ranges whose markers are at or after `from`.
pub fn aborted_from(space: Space, id: PartitionId, from: Offset) -> KeyRange {
    KeyRange { start: aborted(space, id, from), end: aborted(space, id, Offset(u64::MAX)) }
}

/// Returns the marker's offset in an [`aborted`] key.
pub fn aborted_offset(key: &[u8]) -> Option<Offset> {
    batch_offset(key)
}

/// Whether `key` is an [`aborted`] key.
pub fn is_aborted_key(key: &[u8]) -> bool {
    key.get(SPACE_BYTES) == Some(&ABORTED)
}

/// Key of a durable subscription's position in a partition.
pub fn position(space: Space, partition: PartitionId, subscription: SubscriptionId) -> Bytes {
    let mut key = state_key(space, POSITION, 16);
    key.put_u64(partition.0);
    key.put_u64(subscription.0);
    key.freeze()
}

/// Key range of all subscription positions in a partition.
pub fn positions(space: Space, partition: PartitionId) -> KeyRange {
    let mut key = state_key(space, POSITION, 8);
    key.put_u64(partition.0);
    KeyRange::prefix(&key)
}

/// Key range of all subscription positions of a shard.
pub fn all_positions(space: Space) -> KeyRange {
    KeyRange::prefix(&state_key(space, POSITION, 0))
}

/// Returns the partition and subscription ids in a [`position`] key.
pub fn position_of(key: &[u8]) -> Option<(PartitionId, SubscriptionId)> {
    let subscription = key.get(17..25)?.try_into().ok()?;
    Some((partition_of(key)?, SubscriptionId(u64::from_be_bytes(subscription))))
}
