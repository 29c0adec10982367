//! Tests of fetch request validation and response building.

use bytes::Bytes;
use kontiki_broker::fetch::FetchedRecords;
use kontiki_broker::{Code, Kind, Routing};
use kontiki_records::{BatchBuilder, Compression, Limits};
use tonic::metadata::MetadataMap;

use super::*;

/// Maximum response size.
const RESPONSE_BYTES_MAX: u32 = 4 << 20;

fn no_deadline() -> Deadline {
    Deadline::from_metadata(&MetadataMap::new())
}

fn valid_request() -> v1::FetchRequest {
    let partition =
        v1::FetchPartition { topic: "t".to_owned(), partition: 2, offset: 9, max_bytes: 100 };
    v1::FetchRequest {
        partitions: vec![partition],
        min_bytes: 5,
        max_bytes: 64 << 20,
        max_wait_ms: 60_000,
        routing: 1,
        ..Default::default()
    }
}

fn error_detail(change: impl FnOnce(&mut v1::FetchRequest)) -> String {
    let mut wrong = valid_request();
    change(&mut wrong);
    let error =
        parse_request(wrong, no_deadline(), RESPONSE_BYTES_MAX).expect_err("invalid request");
    assert_eq!((error.kind, error.code), (Kind::Invalid, Code::INVALID_FIELD));
    error.detail
}

#[test]
fn errors_name_the_invalid_field() {
    let starts = |detail: String, start: &str| assert!(detail.starts_with(start), "{detail}");
    starts(error_detail(|r| r.partitions.clear()), "the number of partitions is 0");
    starts(
        error_detail(|r| r.partitions = vec![r.partitions[0].clone(); 1_025]),
        "the number of partitions is 1025",
    );
    starts(error_detail(|r| r.max_bytes += 1), "max_bytes is 67108865, expected 0 to 67108864");
    starts(error_detail(|r| r.max_wait_ms += 1), "max_wait_ms is 60001, expected 0 to 60000");
    starts(error_detail(|r| r.routing = 9), "routing is 9");
    starts(error_detail(|r| r.partitions[0].topic.clear()), "partitions[0].topic is empty");
    let unknown = parse_format(2).expect_err("only 0 and 1 are valid").detail;
    starts(
        unknown,
        "format is 2, expected one of RECORD_FORMAT_RECORDS (0), RECORD_FORMAT_BATCHES (1)",
    );
}

#[tokio::test(start_paused = true)]
async fn a_request_is_converted_and_its_wait_is_limited_to_the_deadline() {
    let got = parse_request(valid_request(), no_deadline(), RESPONSE_BYTES_MAX).expect("valid");
    let expected =
        FetchPartition { topic: "t".to_owned(), partition: 2, offset: 9, max_bytes: 100 };
    assert_eq!(got.partitions, [expected]);
    assert_eq!(
        (got.min_bytes, got.max_bytes, got.routing),
        (5, RESPONSE_BYTES_MAX, Routing::LeaderOnly)
    );
    assert_eq!(got.max_wait, Duration::from_secs(60));
    let mut metadata = MetadataMap::new();
    metadata.insert("grpc-timeout", "2S".parse().expect("a header"));
    let deadline = Deadline::from_metadata(&metadata);
    let got = parse_request(valid_request(), deadline, RESPONSE_BYTES_MAX).expect("valid");
    assert_eq!(got.max_wait, Duration::from_millis(1_950));
    let less = v1::FetchRequest { max_bytes: 100, ..valid_request() };
    assert_eq!(parse_request(less, deadline, RESPONSE_BYTES_MAX).expect("valid").max_bytes, 100);
    let default_size = v1::FetchRequest { max_bytes: 0, ..valid_request() };
    assert_eq!(parse_request(default_size, deadline, 64 << 20).expect("valid").max_bytes, 8 << 20);
    let no_wait = v1::FetchRequest { max_wait_ms: 0, ..valid_request() };
    assert_eq!(
        parse_request(no_wait, deadline, RESPONSE_BYTES_MAX).expect("valid").max_wait,
        Duration::ZERO
    );
}

fn fetched() -> FetchedPartition {
    let mut builder = BatchBuilder::new(Limits::default());
    for value in ["a", "b"] {
        builder.push(1, None, Some(value.as_bytes()), &[]).expect("within limits");
    }
    let batch = builder.finish(Compression::Lz4, None).expect("not empty").at(7, 1).into_bytes();
    let outcome = Ok(FetchedRecords {
        high_watermark: 20,
        log_start_offset: 1,
        leader_epoch: 4,
        batches: vec![batch],
        next_offset: 9,
        ..FetchedRecords::default()
    });
    FetchedPartition { topic: "t".to_owned(), partition: 2, outcome }
}

fn single_result(fetched: FetchedPartition, format: v1::RecordFormat) -> v1::FetchedPartition {
    stream_result(fetched, 8, format, usize::MAX, |error| crate::error::to_wire(error, |_| None)).0
}

#[test]
fn batches_are_returned_unchanged() {
    let stored = fetched().outcome.expect("valid").batches;
    let got = single_result(fetched(), v1::RecordFormat::Batches);
    assert_eq!(got.batches, stored);
    assert!(got.records.is_empty() && got.error.is_none());
    assert_eq!((got.high_watermark, got.log_start_offset, got.leader_epoch), (20, 1, 4));
    assert_eq!(got.next_offset, 9);
}

#[test]
fn records_are_decoded_from_the_requested_offset() {
    let got = single_result(fetched(), v1::RecordFormat::Records);
    assert!(got.batches.is_empty() && got.error.is_none());
    assert_eq!(got.records.iter().map(|r| r.offset).collect::<Vec<_>>(), [8]);
    assert_eq!((got.topic.as_str(), got.partition, got.next_offset), ("t", 2, 9));
}

#[test]
fn a_result_without_batches_keeps_the_skipped_offsets() {
    for format in [v1::RecordFormat::Records, v1::RecordFormat::Batches] {
        let outcome = Ok(FetchedRecords { next_offset: 12, ..FetchedRecords::default() });
        let skipped = vec![FetchedPartition { outcome, ..fetched() }];
        let limits = ResponseLimits { response_bytes: 300, decoded_bytes: 300, rotation: 0 };
        let error = |error| crate::error::to_wire(error, |_| None);
        assert_eq!(partition_results(skipped, &[8], format, limits, error)[0].next_offset, 12);
    }
}

#[test]
fn errors_are_reported_per_partition() {
    let missing =
        FetchedPartition { outcome: Err(Error::unknown_partition("t", 2, 1)), ..fetched() };
    let got = single_result(missing, v1::RecordFormat::Records);
    assert_eq!(got.error.expect("an error").kind(), v1::ErrorKind::NotFound);
    assert_eq!((got.topic.as_str(), got.partition), ("t", 2));
    let mut corrupt = fetched();
    corrupt.outcome.as_mut().expect("valid").batches[0] = Bytes::from_static(b"nonsense");
    let error =
        single_result(corrupt, v1::RecordFormat::Records).error.expect("the batch is corrupt");
    assert_eq!((error.kind(), error.code), (v1::ErrorKind::Internal, Code::CORRUPT.0));
    assert!(error.message.starts_with("t/2: "), "{}", error.message);
}

/// Returns `count` partitions, each with one batch of highly compressible 1,000-byte records.
fn partitions(count: u32) -> Vec<FetchedPartition> {
    let mut builder = BatchBuilder::new(Limits::default());
    for _ in 0..50 {
        builder.push(1, None, Some(&[b'x'; 1_000]), &[]).expect("within limits");
    }
    let batch = builder.finish(Compression::Zstd, None).expect("not empty").at(0, 1).into_bytes();
    let found =
        FetchedRecords { batches: vec![batch], next_offset: 50, ..FetchedRecords::default() };
    let one = |partition| FetchedPartition {
        topic: "t".to_owned(),
        partition,
        outcome: Ok(found.clone()),
    };
    (0..count).map(one).collect()
}

#[test]
fn responses_respect_the_size_limit_and_partitions_share_it() {
    let error = |error| crate::error::to_wire(error, |_| None);
    let limits =
        |rotation| ResponseLimits { response_bytes: 30_000, decoded_bytes: 1 << 20, rotation };
    let read = |count, rotation| {
        let from = vec![0; count as usize];
        let found = partitions(count);
        let partitions =
            partition_results(found, &from, v1::RecordFormat::Records, limits(rotation), error);
        let response = v1::FetchResponse { partitions };
        assert!(prost::Message::encoded_len(&response) <= 30_000);
        for one in &response.partitions {
            assert_eq!(one.next_offset, one.records.len() as u64, "no record is skipped");
        }
        response.partitions.iter().map(|one| one.records.len()).collect::<Vec<_>>()
    };
    assert_eq!(read(1, 0), [29]);
    assert_eq!(read(3, 0), [9, 10, 10]);
    // When the response is too small for all partitions, starting at another partition changes
    // which ones get records.
    let (first, second) = (read(40, 0), read(40, 20));
    assert!(first[0] > 0 && first[39] == 0, "{first:?}");
    assert!(second[20] > 0 && second[19] == 0, "{second:?}");
}

#[test]
fn an_oversized_record_is_returned_alone() {
    let error = |error| crate::error::to_wire(error, |_| None);
    for format in [v1::RecordFormat::Records, v1::RecordFormat::Batches] {
        let limits = ResponseLimits { response_bytes: 300, decoded_bytes: 1 << 20, rotation: 1 };
        let got = partition_results(partitions(2), &[3, 3], format, limits, error);
        let counts: Vec<_> =
            got.iter().map(|one| (one.records.len(), one.batches.len(), one.next_offset)).collect();
        match format {
            v1::RecordFormat::Records => assert_eq!(counts, [(0, 0, 3), (1, 0, 4)]),
            v1::RecordFormat::Batches => assert_eq!(counts[1], (0, 1, 50)),
        }
    }
}
