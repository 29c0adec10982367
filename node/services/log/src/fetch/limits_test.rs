//! Tests of how a fetch's byte limit is divided among partitions.

use super::*;

/// Returns the bytes read from each partition, in partition order. `batches` holds each partition's
/// byte limit and uniform batch size.
fn divided(total: u64, batches: &[(u32, u64)], turn: usize) -> Vec<u64> {
    let wanted = batches.iter().map(|(wanted, _)| *wanted).collect();
    let mut shares = Shares::new(total, wanted, turn);
    let mut taken = vec![0; batches.len()];
    while let Some((at, allowed)) = shares.next() {
        let size = batches[at].1;
        let bytes = match allowed.bytes {
            0 => 0,
            bytes if bytes >= size => bytes / size * size,
            _ if size <= allowed.first => size,
            _ => 0,
        };
        shares.took(bytes);
        taken[at] = bytes;
    }
    taken
}

#[test]
fn all_get_the_same_and_what_one_leaves_goes_to_the_others() {
    assert_eq!(divided(300, &[(1_000, 10), (1_000, 10), (1_000, 10)], 0), [100, 100, 100]);
    assert_eq!(divided(300, &[(20, 10), (1_000, 10), (1_000, 10)], 0), [20, 140, 140]);
    assert_eq!(divided(300, &[(0, 10), (1_000, 10), (0, 10)], 2), [0, 300, 0]);
}

#[test]
fn the_first_batch_of_all_is_given_whatever_its_size() {
    assert_eq!(divided(100, &[(50, 5_000), (50, 10)], 0), [5_000, 0]);
    assert_eq!(divided(100, &[(50, 5_000), (50, 10)], 1), [0, 50]);
    // A batch that exceeds its partition's share but fits into the remaining budget.
    assert_eq!(divided(100, &[(100, 60), (100, 30)], 0), [60, 30]);
}

#[test]
fn nobody_is_the_first_every_time() {
    let firsts: Vec<_> =
        (0..3).map(|turn| Shares::new(1, vec![1, 1, 1], turn).next().map(|(at, _)| at)).collect();
    assert_eq!(firsts, [Some(0), Some(1), Some(2)]);
    assert!(Shares::new(1, Vec::new(), 7).next().is_none());
}
