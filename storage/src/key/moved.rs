//! The rows that follow a partition when it moves to another shard.

use bytes::{BufMut, Bytes};

use super::{
    ABORTED, BATCH, KeyRange, POSITION, PRODUCER, SPACE_BYTES, Space, WRITER, index, queue,
    state_key,
};
use crate::id::PartitionId;

/// The kinds of rows that move, in key order. The partition's own row is handled separately,
/// because it holds the state of the move.
fn kinds() -> impl Iterator<Item = u8> {
    let of_logs = [BATCH, PRODUCER, WRITER, POSITION, ABORTED, index::INDEX];
    of_logs.into_iter().chain(queue::QUEUE..=queue::REMOVAL).chain([queue::CONSUMER])
}

fn prefix(space: Space, kind: u8, partition: PartitionId) -> Bytes {
    let mut key = state_key(space, kind, 8);
    key.put_u64(partition.0);
    key.freeze()
}

/// Key ranges of all rows of a partition except its [own row](super::partition), in key order. The
/// first range has the record batches.
pub fn partition_ranges(space: Space, partition: PartitionId) -> impl Iterator<Item = KeyRange> {
    kinds().map(move |kind| KeyRange::prefix(&prefix(space, kind, partition)))
}

/// Whether `key` is in one of the [`partition_ranges`].
pub fn is_row_of(key: &[u8], partition: PartitionId) -> bool {
    super::partition_of(key) == Some(partition) && kinds().any(|kind| kind == key[SPACE_BYTES])
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::id::{Offset, ShardId};

    /// The kinds of a shard's rows that stay: its own, those of the catalog, groups and
    /// transactions, and the partition's row.
    fn staying() -> impl Iterator<Item = u8> {
        (0..=16).chain(21..=27).chain([30, 31, 73, 74, 75, 80]).chain(52..=61).chain(63..=71)
    }

    #[test]
    fn every_kind_of_row_either_moves_or_stays() {
        let directory = std::path::Path::new("src");
        let modules =
            std::fs::read_dir(directory.join("key")).unwrap().map(|it| it.unwrap().path());
        let mut defined = BTreeSet::new();
        for path in modules.chain([directory.join("key.rs")]).filter(|path| path.is_file()) {
            for line in std::fs::read_to_string(path).unwrap().lines() {
                let value = line.split_once(": u8 = ").and_then(|it| it.1.strip_suffix(';'));
                defined.extend(value.and_then(|value| value.parse::<u8>().ok()));
            }
        }
        let (moving, staying): (BTreeSet<u8>, BTreeSet<u8>) =
            (kinds().collect(), staying().collect());
        assert!(moving.is_disjoint(&staying));
        assert!(moving.is_subset(&defined));
        let classified = &moving | &staying;
        assert_eq!(&defined - &classified, BTreeSet::new(), "classify each new kind of row");
    }

    #[test]
    fn ranges_are_ordered_and_hold_only_their_partition() {
        let space = Space::first(ShardId(1));
        let ranges: Vec<_> = partition_ranges(space, PartitionId(255)).collect();
        assert!(ranges.is_sorted_by(|a, b| a.end <= b.start));
        for (id, is_inside) in [(254, false), (255, true), (256, false)] {
            let key = crate::key::batch(space, PartitionId(id), Offset(u64::MAX));
            assert_eq!(ranges[0].contains(&key), is_inside);
            assert_eq!(is_row_of(&key, PartitionId(255)), is_inside);
        }
        assert!(!is_row_of(&crate::key::partition(space, PartitionId(255)), PartitionId(255)));
    }
}
