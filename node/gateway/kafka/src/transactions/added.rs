//! A connection's cache of the partitions that `Produce` has added to a transaction (KIP-890).
//!
//! The partition checks every batch itself, so a wrong hit costs only a retry. The cache therefore
//! stores hashes, whose size does not depend on the names.

use std::collections::BTreeSet;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};

use kontiki_broker::transactions::ProducerIdentity;

/// Maximum number of cached partitions. Writes to further ones ask the coordinator each time.
const PARTITIONS_MAX: usize = 4_096;

/// The partitions in the transaction of the producer that last added one. Each transaction has its
/// own epoch, and clients use a connection for only one producer.
#[derive(Debug, Default)]
pub(crate) struct AddedPartitions {
    producer: Option<ProducerIdentity>,
    hashes: BTreeSet<u64>,
}

impl AddedPartitions {
    /// Whether the partition was probably added to the producer's transaction.
    pub(crate) fn contains(&self, producer: ProducerIdentity, topic: &str, partition: u32) -> bool {
        self.producer == Some(producer) && self.hashes.contains(&hash(topic, partition))
    }

    /// Records that the partition was added to the producer's transaction.
    pub(crate) fn insert(&mut self, producer: ProducerIdentity, topic: &str, partition: u32) {
        if self.producer.replace(producer) != Some(producer) {
            self.hashes.clear();
        }
        if self.hashes.len() < PARTITIONS_MAX {
            self.hashes.insert(hash(topic, partition));
        }
    }

    /// Removes all entries.
    pub(crate) fn clear(&mut self) {
        *self = Self::default();
    }
}

fn hash(topic: &str, partition: u32) -> u64 {
    let mut hasher = DefaultHasher::new();
    (topic, partition).hash(&mut hasher);
    hasher.finish()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::transactions::identity;

    #[test]
    fn entries_are_bounded_and_belong_to_one_epoch() {
        let (mut added, first, second) =
            (AddedPartitions::default(), identity(7, 0), identity(7, 1));
        for partition in 0..5_000 {
            added.insert(first, "a", partition);
        }
        assert_eq!(added.hashes.len(), PARTITIONS_MAX);
        assert!(added.contains(first, "a", 0));
        assert!(!added.contains(first, "b", 0) && !added.contains(second, "a", 0));
        added.insert(second, "a", 1);
        assert!(added.contains(second, "a", 1));
        assert!(!added.contains(second, "a", 0) && !added.contains(first, "a", 1));
    }
}
