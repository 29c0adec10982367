//! Tests of how a fetch's byte limit is divided among partitions.

use super::*;

/// Simulates a fetch of at most `total` bytes, and returns the bytes read from each partition.
/// `batches` has, for each partition, its byte limit and the size of its batches.
fn divide(total: u64, batches: &[(u32, u64)], turn: usize) -> Vec<u64> {
    let wanted = batches.iter().map(|(wanted, _)| *wanted).collect();
    let mut budget = ByteBudget::new(total, wanted, turn);
    let mut taken = vec![0; batches.len()];
    while let Some((at, allowed)) = budget.next() {
        let size = batches[at].1;
        let bytes = match allowed.bytes {
            0 => 0,
            bytes if bytes >= size => bytes / size * size,
            _ if size <= allowed.first => size,
            _ => 0,
        };
        budget.consume(bytes);
        taken[at] = bytes;
    }
    taken
}

#[test]
fn shares_are_equal_and_unused_bytes_go_to_other_partitions() {
    assert_eq!(divide(300, &[(1_000, 10), (1_000, 10), (1_000, 10)], 0), [100, 100, 100]);
    assert_eq!(divide(300, &[(20, 10), (1_000, 10), (1_000, 10)], 0), [20, 140, 140]);
    assert_eq!(divide(300, &[(0, 10), (1_000, 10), (0, 10)], 2), [0, 300, 0]);
}

#[test]
fn very_first_batch_is_returned_regardless_of_size() {
    assert_eq!(divide(100, &[(50, 5_000), (50, 10)], 0), [5_000, 0]);
    assert_eq!(divide(100, &[(50, 5_000), (50, 10)], 1), [0, 50]);
    // A batch larger than its partition's equal share of the fetch limit is still returned if the
    // total stays within the limit.
    assert_eq!(divide(100, &[(100, 60), (100, 30)], 0), [60, 30]);
}

#[test]
fn first_partition_rotates() {
    let firsts: Vec<_> = (0..3)
        .map(|turn| ByteBudget::new(1, vec![1, 1, 1], turn).next().map(|(at, _)| at))
        .collect();
    assert_eq!(firsts, [Some(0), Some(1), Some(2)]);
    assert!(ByteBudget::new(1, Vec::new(), 7).next().is_none());
}
