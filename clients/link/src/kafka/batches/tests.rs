use kontiki_records::{BatchBuilder, Compression, ControlMarker, Limits, Producer};

use super::*;

/// Returns a batch of two records.
fn data(base_offset: i64, producer: Option<i64>) -> Bytes {
    let mut builder = BatchBuilder::new(Limits::default());
    for _ in 0..2 {
        builder.push(0, None, Some(b"value"), &[]).unwrap();
    }
    let batch = match producer.map(|id| Producer { id, epoch: 0, base_sequence: 0 }) {
        Some(producer) => builder.finish_transactional(Compression::None, producer),
        None => builder.finish(Compression::None, None),
    };
    batch.unwrap().at(base_offset, 4).into_bytes()
}

fn marker(offset: i64, producer: i64, committed: bool) -> Bytes {
    let marker = ControlMarker { committed, coordinator_epoch: 0 };
    BatchBuilder::control(marker, 0, producer, 0).at(offset, 5).into_bytes()
}

#[test]
fn aborted_batches_and_markers_are_dropped() {
    let log = [
        data(0, Some(1)),
        data(2, Some(2)),
        data(4, None),
        marker(6, 1, false),
        data(7, Some(1)),
        marker(9, 1, true),
        marker(10, 2, true),
        data(11, Some(2)),
        marker(13, 2, false),
    ];
    let select = |bounds| select(log.concat().into(), bounds, vec![(11, 2), (0, 1)]).unwrap();
    let range = |start, end, kept: &[usize], epoch| {
        let batches = kept.iter().map(|at| log[*at].clone()).collect();
        [Range { start, end, batches, epoch: Some(epoch), is_compacted: false }]
    };
    assert_eq!(select((0, 14)), range(0, 14, &[1, 2, 4], 5));
    assert_eq!(select((3, 7)), range(3, 7, &[1, 2], 5));
    assert_eq!(select((0, 2)), range(0, 2, &[], 4));
    assert_eq!(select((0, 0)), []);
}

#[test]
fn a_large_response_is_split_and_a_partial_batch_ignored() {
    let log = Vec::from_iter((0..1_500).map(|number| data(3 * number, None))).concat();
    let ranges = select(log[..log.len() - 1].to_vec().into(), (0, u64::MAX), Vec::new()).unwrap();
    let found = ranges.iter().map(|it| (it.start, it.end, it.batches.len(), it.is_compacted));
    assert_eq!(Vec::from_iter(found), [(0, 3_071, 1_024, true), (3_071, 4_496, 475, true)]);
}

#[test]
fn a_damaged_or_old_batch_is_never_skipped() {
    for (at, bits, problem) in [(22, CONTROL as u8, "corrupt"), (MAGIC_AT, 3, "before Kafka 0.11")]
    {
        let mut damaged = data(2, None).to_vec();
        damaged[at] ^= bits;
        let log = [&data(0, None)[..], &damaged, &data(4, None)].concat();
        assert_eq!(select(log.into(), (0, 9), Vec::new()).unwrap()[0].end, 2);
        assert!(select(damaged.into(), (2, 9), Vec::new()).unwrap_err().contains(problem));
    }
    let whole = data(0, None);
    for length in 0..HEADER_BYTES - PREFIX_BYTES {
        let bytes = [&whole[..8], &(length as u32).to_be_bytes(), &whole[PREFIX_BYTES..]].concat();
        assert!(select(bytes.into(), (0, 9), Vec::new()).is_err());
    }
}
