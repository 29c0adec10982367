//! Chooses the partition of a record.

use std::sync::atomic::{AtomicU32, Ordering};

use kontiki_records::partition_for_key;

/// The sticky partitioner for records without a key. It uses one partition until its batch is sent,
/// then the next, which yields large batches and an even distribution over time.
#[derive(Debug)]
pub(crate) struct StickyPartitioner {
    current: AtomicU32,
}

impl StickyPartitioner {
    /// Starts at a partition derived from `seed`, so that producers do not move in lockstep.
    pub(crate) fn new(seed: u32) -> Self {
        Self { current: AtomicU32::new(seed) }
    }

    /// Returns the partition that keyless records currently go to. The partition `count` must not
    /// be 0.
    pub(crate) fn current(&self, count: u32) -> u32 {
        self.current.load(Ordering::Relaxed) % count
    }

    /// Advances to the next partition if `partition`, whose batch was just closed, is current.
    pub(crate) fn on_batch_closed(&self, partition: u32, count: u32) {
        let now = self.current.load(Ordering::Relaxed);
        if count > 0 && now % count == partition {
            let next = (partition + 1) % count;
            // If the compare-and-swap fails, another thread has already moved on to the next
            // partition.
            let _ = self.current.compare_exchange(now, next, Ordering::Relaxed, Ordering::Relaxed);
        }
    }
}

/// Returns the explicitly requested partition, else the key's partition, else the sticky one.
/// Returns `None` if the requested partition does not exist. `count` must not be 0.
pub(crate) fn choose(
    requested: Option<u32>,
    key: Option<&[u8]>,
    sticky: &StickyPartitioner,
    count: u32,
) -> Option<u32> {
    match (requested, key) {
        (Some(requested), _) => (requested < count).then_some(requested),
        (None, Some(key)) => partition_for_key(key, count),
        (None, None) => Some(sticky.current(count)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn key_partitioning_matches_kafka_clients() {
        let sticky = StickyPartitioner::new(0);
        // murmur2("21") = -973932308, as in the tests of Kafka's own client.
        let expected = ((-973_932_308_i32) & i32::MAX) as u32 % 7;
        assert_eq!(choose(None, Some(b"21"), &sticky, 7), Some(expected));
        assert_eq!(choose(Some(3), Some(b"21"), &sticky, 7), Some(3));
        assert_eq!(choose(Some(7), None, &sticky, 7), None);
    }

    #[test]
    fn without_a_key_a_partition_is_kept_until_its_batch_is_closed() {
        let sticky = StickyPartitioner::new(u32::MAX);
        let first = sticky.current(3);
        assert_eq!(choose(None, None, &sticky, 3), Some(first));
        sticky.on_batch_closed((first + 1) % 3, 3);
        assert_eq!(sticky.current(3), first, "another partition's batch has no effect");
        let mut seen = vec![first];
        for _ in 0..2 {
            sticky.on_batch_closed(sticky.current(3), 3);
            seen.push(sticky.current(3));
        }
        seen.sort_unstable();
        assert_eq!(seen, [0, 1, 2]);
    }
}
