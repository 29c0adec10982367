//! Tests of sparse batches and [`Batch::retain`].

use super::{Random, TIME, TestRecord, batch_of, compressible, parse, resealed};
use crate::{
    Batch, BatchBuilder, BatchHeader, Compression, Decompressor, Limits, Producer, Record,
    Retained, validate_records,
};

const PRODUCER: Option<Producer> = Some(Producer { id: 7, epoch: 2, base_sequence: 40 });

fn retain(batch: &Batch, offsets: &[i64]) -> Retained {
    let decompressor = &mut Decompressor::default();
    batch.retain(&Limits::default(), decompressor, |it| offsets.contains(&it.offset)).unwrap()
}

/// Returns the batch with only the records at `offsets`, parsed from its bytes.
fn sparse(batch: &Batch, offsets: &[i64]) -> Batch {
    let Retained::Some(kept) = retain(batch, offsets) else { panic!("expected a new batch") };
    assert_eq!(parse(kept.bytes().clone()).unwrap(), kept);
    kept
}

fn records(batch: &Batch) -> Vec<Record> {
    batch.records(&Limits::default()).unwrap().map(Result::unwrap).collect()
}

#[test]
fn retain_keeps_the_codec_and_ends_at_the_last_kept_record() {
    for codec in Compression::ALL {
        let batch = batch_of(&compressible(6), codec, PRODUCER).at(100, 3);
        assert_eq!(batch.header().compression, codec);
        assert_eq!(retain(&batch, &[]), Retained::None);
        assert_eq!(retain(&batch, &[100, 101, 102, 103, 104, 105]), Retained::All);
        let kept = sparse(&batch, &[101, 103, 104]);
        let expected = BatchHeader {
            record_count: 3,
            last_offset_delta: 4,
            max_timestamp: TIME + 4,
            crc: kept.header().crc,
            batch_bytes: kept.header().batch_bytes,
            ..*batch.header()
        };
        assert_eq!(*kept.header(), expected, "{codec}");
        assert_eq!(records(&kept), [1, 3, 4].map(|index| records(&batch)[index].clone()));
    }
}

#[test]
fn skipping_stops_at_the_first_record_from_an_offset() {
    let batch = batch_of(&compressible(6), Compression::None, None).at(100, 3);
    let (batch, kept) = (sparse(&batch, &[101, 103, 104]), [101, 103, 104]);
    let bytes = batch.encoded_records();
    for from in 99..107 {
        let mut records = batch.record_refs(&bytes, &Limits::default());
        records.skip_to(from);
        let found: Vec<_> = records.map(|record| record.unwrap().offset).collect();
        assert_eq!(found, kept[kept.partition_point(|offset| *offset < from)..]);
    }
}

#[test]
fn retain_keeps_the_log_append_time() {
    let batch = batch_of(&compressible(3), Compression::None, None).with_log_append_time(5);
    let kept = sparse(&batch, &[1]);
    assert_eq!((kept.header().max_timestamp, records(&kept)[0].timestamp), (5, 5));
}

#[test]
fn retain_keeps_the_transactional_flag() {
    let mut builder = BatchBuilder::new(Limits::default());
    for value in [b"a", b"b"] {
        builder.push(TIME, None, Some(value), &[]).unwrap();
    }
    let batch = builder.finish_transactional(Compression::None, PRODUCER.unwrap()).unwrap();
    let header = *sparse(&batch, &[1]).header();
    assert_eq!((header.transactional, header.control, header.producer), (true, false, PRODUCER));
}

#[test]
fn repeated_retain_equals_filtering_the_records() {
    for seed in 0..300 {
        let random = &mut Random(seed);
        let all: Vec<_> = (0..=random.below(40)).map(|_| TestRecord::random(random)).collect();
        let codec = Compression::ALL[random.below(5) as usize];
        let mut batch = batch_of(&all, codec, PRODUCER).at(random.below(1 << 40) as i64, 1);
        let mut expected = records(&batch);
        loop {
            let before = expected.len();
            expected.retain(|_| random.below(3) > 0);
            let offsets: Vec<_> = expected.iter().map(|record| record.offset).collect();
            match retain(&batch, &offsets) {
                Retained::None => break assert!(expected.is_empty(), "seed {seed}"),
                Retained::All => assert_eq!(expected.len(), before, "seed {seed}"),
                Retained::Some(kept) => batch = parse(kept.into_bytes()).unwrap(),
            }
            assert_eq!(records(&batch), expected, "seed {seed}");
            assert_eq!(Some(&batch.header().last_offset()), offsets.last(), "seed {seed}");
            let newest = expected.iter().map(|record| record.timestamp).max();
            assert_eq!(Some(batch.header().max_timestamp), newest, "seed {seed}");
        }
    }
}

#[test]
fn validation_rejects_sparse_batches() {
    let batch = batch_of(&compressible(3), Compression::None, None);
    let padded = parse(resealed(&batch, |bytes| bytes[26] = 3)).unwrap();
    for batch in [sparse(&batch, &[0, 2]), sparse(&batch, &[1]), padded] {
        let error = validate_records(&batch, &Limits::default()).unwrap_err();
        assert!(error.to_string().starts_with("last_offset_delta is "), "{error}");
        assert!(!error.is_corruption() && !error.is_too_large());
    }
}

#[test]
fn offset_deltas_must_increase_and_stay_within_the_batch() {
    let batch = sparse(&batch_of(&compressible(6), Compression::None, None), &[2, 5]);
    // Each record: length (2 bytes), attributes, timestamp delta, offset delta (zigzag).
    let (first, second) = (65, 65 + batch.header().record_bytes() as usize / 2);
    for (at, zigzag, expected) in [
        (first, 1, "record 0 of the batch: offset delta is -1"),
        (first, 10, "record 0 of the batch: offset delta is 5"),
        (second, 2, "record 1 of the batch: offset delta is 1"),
        (second, 4, "record 1 of the batch: offset delta is 2"),
        (second, 12, "record 1 of the batch: offset delta is 6"),
    ] {
        let batch = parse(resealed(&batch, |bytes| bytes[at] = zigzag)).unwrap();
        let error = batch.records(&Limits::default()).unwrap().find_map(Result::err).unwrap();
        assert!(error.to_string().starts_with(expected), "{expected}: {error}");
    }
}
