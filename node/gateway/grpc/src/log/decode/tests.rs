//! Tests of decoding stored batches into records.

use kontiki_records::{BatchBuilder, Compression, Header};

use super::*;

const DECODED_BYTES_MAX: usize = 1 << 20;

/// Decodes all records from offset `from` on.
fn decode_all(fetched: FetchedRecords, from: u64) -> Result<DecodedRecords, Error> {
    Decoder::new(DECODED_BYTES_MAX).records(fetched, from, ByteAllowance::UNLIMITED)
}

/// Builds a batch at offset `base`, with one record per value.
fn batch(base: i64, values: &[&str], compression: Compression) -> Batch {
    let mut builder = BatchBuilder::new(Limits::default());
    for (time, value) in (1_000..).zip(values) {
        builder.push(time, Some(b"k"), Some(value.as_bytes()), &[]).expect("within limits");
    }
    builder.finish(compression, None).expect("not empty").at(base, 3)
}

fn fetched(batches: Vec<Batch>, next_offset: u64) -> FetchedRecords {
    let batches = batches.into_iter().map(Batch::into_bytes).collect();
    FetchedRecords { batches, next_offset, ..FetchedRecords::default() }
}

fn offsets_and_values(records: &[v1::Record]) -> Vec<(u64, &[u8])> {
    records
        .iter()
        .map(|r| (r.offset, r.value.as_deref().expect("every record has a value")))
        .collect()
}

#[test]
fn records_before_the_requested_offset_are_skipped() {
    for codec in [
        Compression::None,
        Compression::Gzip,
        Compression::Snappy,
        Compression::Lz4,
        Compression::Zstd,
    ] {
        let batches = vec![batch(10, &["a", "b", "c"], codec), batch(13, &["d"], codec)];
        let got = decode_all(fetched(batches, 14), 11).expect("valid");
        assert_eq!(
            offsets_and_values(&got.records),
            [(11, &b"b"[..]), (12, b"c"), (13, b"d")],
            "{codec}"
        );
        assert_eq!(got.next_offset, 14);
        assert_eq!(got.records[0].timestamp_ms, 1_001);
        assert_eq!(got.records[0].key.as_deref(), Some(&b"k"[..]));
    }
}

#[test]
fn no_batches_decode_to_no_records() {
    let got = decode_all(fetched(vec![], 5), 5);
    assert_eq!(got, Ok(DecodedRecords { next_offset: 5, ..DecodedRecords::default() }));
}

#[test]
fn null_differs_from_empty_and_headers_keep_their_order() {
    let mut builder = BatchBuilder::new(Limits::default());
    let null = Header { name: Bytes::from_static(b"h"), value: None };
    builder.push(7, None, Some(b""), &[Header::new("h", "1"), null]).expect("within limits");
    builder.push(7, Some(b""), None, &[]).expect("within limits");
    let stored = builder.finish(Compression::None, None).expect("two records");
    let got = decode_all(fetched(vec![stored], 2), 0).expect("valid").records;
    assert_eq!((&got[0].key, &got[0].value), (&None, &Some(Bytes::new())));
    assert_eq!((&got[1].key, &got[1].value), (&Some(Bytes::new()), &None));
    let headers: Vec<_> =
        got[0].headers.iter().map(|h| (h.name.as_str(), h.value.as_deref())).collect();
    assert_eq!(headers, [("h", Some(&b"1"[..])), ("h", None)]);
    assert!(got[1].headers.is_empty());
}

#[test]
fn with_log_append_time_every_record_has_the_time_of_its_batch() {
    let stored = batch(0, &["a", "b"], Compression::None).with_log_append_time(5_555);
    let got = decode_all(fetched(vec![stored], 2), 0).expect("valid").records;
    assert_eq!(got.iter().map(|r| r.timestamp_ms).collect::<Vec<_>>(), [5_555, 5_555]);
}

#[test]
fn values_share_the_bytes_of_their_batch() {
    let stored = batch(0, &["some value"], Compression::None);
    let range = stored.bytes().as_ptr_range();
    let got = decode_all(fetched(vec![stored], 1), 0).expect("valid").records;
    let value = got[0].value.as_ref().expect("the record has a value");
    assert!(range.contains(&value.as_ptr()), "not copied");
}

fn offsets_and_next(got: Result<DecodedRecords, Error>) -> (Vec<u64>, u64) {
    let got = got.expect("valid");
    (got.records.iter().map(|record| record.offset).collect(), got.next_offset)
}

#[test]
fn batches_are_decompressed_only_up_to_the_limit() {
    let large = "x".repeat(1_000);
    let stored = |base| batch(base, &[&large], Compression::Zstd);
    let mut decoder = Decoder::new(2_500);
    let first = decoder.records(
        fetched(vec![stored(5), stored(6), stored(7)], 8),
        5,
        ByteAllowance::UNLIMITED,
    );
    assert_eq!(offsets_and_next(first), (vec![5, 6], 7));
    // The decompression limit is used up, so the next partition of the same response gets no
    // records.
    let second = decoder.records(fetched(vec![stored(40)], 41), 40, ByteAllowance::UNLIMITED);
    assert_eq!(offsets_and_next(second), (vec![], 40));
    // At least one batch is always decoded.
    let alone = Decoder::new(1).records(
        fetched(vec![stored(5), stored(6)], 7),
        5,
        ByteAllowance::UNLIMITED,
    );
    assert_eq!(offsets_and_next(alone), (vec![5], 6));
}

#[test]
fn records_are_cut_off_within_a_batch_and_the_first_may_be_large() {
    let large = "x".repeat(1_000);
    let stored = || fetched(vec![batch(5, &[large.as_str(); 6], Compression::Zstd)], 11);
    let read = |from, bytes, first| {
        Decoder::new(DECODED_BYTES_MAX).records(stored(), from, ByteAllowance { bytes, first })
    };
    assert_eq!(offsets_and_next(read(5, 3_100, 3_100)), (vec![5, 6, 7], 8));
    assert_eq!(offsets_and_next(read(8, 3_100, 3_100)), (vec![8, 9, 10], 11));
    assert_eq!(offsets_and_next(read(6, 10, u64::MAX)), (vec![6], 7));
    assert_eq!(offsets_and_next(read(6, 10, 500)), (vec![], 6));
    assert_eq!(offsets_and_next(read(6, 0, 0)), (vec![], 6));
}

#[test]
fn next_offset_is_never_before_the_requested_offset() {
    let large = "x".repeat(1_000);
    let mut decoder = Decoder::new(1);
    let small = fetched(vec![batch(0, &["a"], Compression::None)], 1);
    decoder.records(small, 0, ByteAllowance::UNLIMITED).expect("valid");
    let stored = batch(5, &[&large, &large], Compression::None);
    let got = decoder.records(fetched(vec![stored], 7), 6, ByteAllowance::UNLIMITED);
    assert_eq!(offsets_and_next(got), (vec![], 6));
}

#[test]
fn corruption_is_reported_with_its_offset() {
    let valid = batch(10, &["a", "b"], Compression::None).into_bytes();
    let mut broken = valid.to_vec();
    let last = broken.len() - 1;
    // Corrupt the header count of the last record.
    broken[last] = 0x7f;
    let stored = FetchedRecords {
        batches: vec![broken.into()],
        next_offset: 12,
        ..FetchedRecords::default()
    };
    let error = decode_all(stored, 10).expect_err("corrupt batch");
    assert_eq!((error.kind, error.code), (Kind::Internal, Code::CORRUPT));
    assert!(error.detail.contains("at offset 10"), "{error}");
    for cut in [0, 20, 61, valid.len() - 1] {
        let batches = vec![valid.slice(..cut)];
        let stored = FetchedRecords { batches, next_offset: 12, ..FetchedRecords::default() };
        assert!(decode_all(stored, 10).is_err(), "cut at {cut}");
    }
}

#[test]
fn a_compacted_log_decodes_from_every_offset() {
    let dense = batch(10, &["a", "b", "c", "d", "e"], Compression::None);
    let kept =
        dense.retain(&Limits::default(), &mut Decompressor::default(), |it| it.offset % 2 == 1);
    let Ok(kontiki_records::Retained::Some(sparse)) = kept else { panic!("expected a new batch") };
    for from in 5..=20 {
        let batches = vec![sparse.clone(), batch(20, &["f"], Compression::None)];
        let got = decode_all(fetched(batches, 21), from).expect("valid");
        let mut expected = vec![(11, &b"b"[..]), (13, b"d"), (20, b"f")];
        expected.retain(|(offset, _)| *offset >= from);
        assert_eq!((offsets_and_values(&got.records), got.next_offset), (expected, 21));
    }
}
