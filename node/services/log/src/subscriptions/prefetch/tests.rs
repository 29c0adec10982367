use kontiki_records::{BatchBuilder, Compression};

use super::*;

/// Returns a batch with one zero-filled record for each size.
fn batch(sizes: &[usize], compression: Compression) -> Bytes {
    let mut builder = BatchBuilder::new(STORED_LIMITS);
    for size in sizes {
        builder.push(0, None, Some(&vec![0; *size]), &[]).expect("the batch has no size limit");
    }
    builder.finish(compression, None).expect("compression succeeds").into_bytes()
}

/// Returns the offset and value size of each record.
fn offsets_and_sizes(taken: Result<Vec<(u64, Record)>, Error>) -> Vec<(u64, usize)> {
    let describe = |(offset, record): (u64, Record)| (offset, record.value.map_or(0, |v| v.len()));
    taken.expect("the batch is valid").into_iter().map(describe).collect()
}

const MIB: usize = 1 << 20;

#[test]
fn only_the_first_batch_is_decoded_and_its_size_is_counted() {
    let mut buffer = PrefetchBuffer::new(PartitionId(1), 7);
    let payload = batch(&[MIB, MIB], Compression::Zstd);
    let encoded = payload.len() as u64;
    for first in [0, 2, 4] {
        assert_eq!(buffer.push(payload.clone(), vec![first, first + 1]), Ok(2));
    }
    assert!(encoded < 4_000, "{encoded}");
    assert_eq!(buffer.bytes(), encoded * 3);
    assert_eq!(offsets_and_sizes(buffer.take(0, MIB)), []);
    assert_eq!(buffer.bytes(), encoded * 3, "no batch is decoded yet");
    assert_eq!(offsets_and_sizes(buffer.take(1, MIB)), [(0, MIB)]);
    let decoded = buffer.bytes() - encoded * 2;
    assert!((2 * MIB as u64..3 * MIB as u64).contains(&decoded), "{decoded}");
    assert_eq!(offsets_and_sizes(buffer.take(1, MIB)), [(1, MIB)]);
    assert_eq!(buffer.bytes(), encoded * 2, "the next batch is still encoded");
    assert_eq!(
        offsets_and_sizes(buffer.take(9, 9 * MIB)),
        [(2, MIB), (3, MIB)],
        "one batch per call"
    );
    assert_eq!(offsets_and_sizes(buffer.take(9, 9 * MIB)), [(4, MIB), (5, MIB)]);
    assert!(buffer.is_empty());
    assert_eq!((buffer.bytes(), offsets_and_sizes(buffer.take(9, MIB))), (0, vec![]));
}

#[test]
fn take_respects_the_byte_limit_but_returns_at_least_one_record() {
    let mut buffer = PrefetchBuffer::new(PartitionId(1), 7);
    let payload = batch(&[10, 400, 400, 900, 10, 10], Compression::None);
    assert_eq!(buffer.push(payload, Vec::new()), Ok(6));
    assert_eq!(offsets_and_sizes(buffer.take(10, 500)), [(0, 10), (1, 400)]);
    assert_eq!(offsets_and_sizes(buffer.take(10, 500)), [(2, 400)]);
    assert_eq!(offsets_and_sizes(buffer.take(10, 500)), [(3, 900)]);
    assert!(!buffer.is_empty());
    assert_eq!(offsets_and_sizes(buffer.take(1, 500)), [(4, 10)]);
    assert_eq!(offsets_and_sizes(buffer.take(10, 500)), [(5, 10)]);
    assert!(buffer.is_empty());
}

#[test]
fn invalid_batches_are_rejected() {
    let mut buffer = PrefetchBuffer::new(PartitionId(1), 7);
    let payload = batch(&[1, 2], Compression::Lz4);
    buffer.push(payload.clone(), vec![1]).expect_err("an offset is missing");
    buffer
        .push(payload.slice(..payload.len() - 1), Vec::new())
        .expect_err("the batch is truncated");
    assert!(buffer.is_empty());
}
