//! Tests of request limits and of trimming the responses of several shards.

use super::*;

fn batch(base_offset: u64, length: usize) -> Bytes {
    let mut bytes = base_offset.to_be_bytes().to_vec();
    bytes.resize(length, 0);
    bytes.into()
}

fn fetched(batches: Vec<Bytes>) -> Result<FetchedRecords, Error> {
    Ok(FetchedRecords { batches, next_offset: 100, ..FetchedRecords::default() })
}

fn batch_counts_and_offsets(outcomes: &[Result<FetchedRecords, Error>]) -> Vec<(usize, u64)> {
    let shape = |outcome: &Result<FetchedRecords, Error>| {
        outcome.as_ref().map_or((0, 0), |fetched| (fetched.batches.len(), fetched.next_offset))
    };
    outcomes.iter().map(shape).collect()
}

#[test]
fn responses_within_the_limit_are_unchanged() {
    let mut outcomes = [fetched(vec![batch(0, 50)]), fetched(vec![batch(7, 50)])];
    trim_to_limit(&mut outcomes, &[0, 7], 100, 0);
    assert_eq!(batch_counts_and_offsets(&outcomes), [(1, 100), (1, 100)]);
}

#[test]
fn excess_batches_are_left_for_the_next_fetch() {
    let three = |from| (from..from + 3).map(|offset| batch(offset, 50)).collect();
    let failed = Err(Error::not_ready());
    let mut outcomes = [fetched(three(0)), failed, fetched(three(7))];
    trim_to_limit(&mut outcomes, &[0, 0, 7], 200, 0);
    assert_eq!(batch_counts_and_offsets(&outcomes), [(2, 2), (0, 0), (2, 9)]);
}

#[test]
fn first_batch_is_kept_and_next_offset_never_decreases() {
    let mut outcomes = [fetched(vec![batch(0, 500)]), fetched(vec![batch(3, 500)])];
    trim_to_limit(&mut outcomes, &[0, 5], 100, 0);
    // The second partition's batch is cut from the response. Its next offset stays at the requested
    // 5, not at the batch's start, 3.
    assert_eq!(batch_counts_and_offsets(&outcomes), [(1, 100), (0, 5)]);
}

#[test]
fn a_trimmed_partition_lists_the_aborted_transactions_of_its_remaining_batches() {
    let with_aborted = |batches| {
        let aborted = vec![(9, 2), (8, 6), (9, 7)];
        Ok(FetchedRecords { batches, next_offset: 8, aborted, ..FetchedRecords::default() })
    };
    let three = (5..8).map(|offset| batch(offset, 50)).collect();
    let mut outcomes = [with_aborted(three), with_aborted(vec![batch(5, 500)])];
    trim_to_limit(&mut outcomes, &[5, 5], 200, 0);
    assert_eq!(batch_counts_and_offsets(&outcomes), [(2, 7), (0, 5)]);
    let aborted = outcomes.map(|outcome| outcome.expect("no error").aborted);
    assert_eq!(aborted, [vec![(9, 2), (8, 6)], vec![]]);
}

fn request(count: usize) -> Request {
    let partition = super::super::FetchPartition {
        topic: "t".to_owned(),
        partition: 0,
        offset: 0,
        max_bytes: 0,
    };
    Request {
        partitions: vec![partition; count],
        min_bytes: 0,
        max_bytes: 0,
        max_wait: Duration::ZERO,
        routing: Routing::Forward,
        isolation: Isolation::Uncommitted,
    }
}

#[test]
fn request_limits_are_validated() {
    assert_eq!(validated_limits(&request(1)), Ok((1, bounds::FETCH_BYTES_DEFAULT)));
    let min_above_max = Request { min_bytes: 9, max_bytes: 5, ..request(1) };
    assert_eq!(validated_limits(&min_above_max), Ok((5, 5)));
    let field = |request: &Request| validated_limits(request).expect_err("out of bounds").detail;
    assert!(field(&request(0)).starts_with("the number of partitions is 0"));
    assert!(field(&request(1_025)).starts_with("the number of partitions is 1025"));
    let large = Request { max_bytes: bounds::FETCH_BYTES_MAX + 1, ..request(1) };
    assert!(field(&large).starts_with("max_bytes is"));
    let long = Request { max_wait: Duration::from_millis(60_001), ..request(1) };
    assert!(field(&long).starts_with("max_wait_ms is 60001"));
}

#[test]
fn later_responses_extend_a_partition_within_its_limit() {
    let (mut outcome, requested) = (None, FetchPart { partition: 1, offset: 0, max_bytes: 100 });
    let mut add = |batches, next_offset, aborted| {
        let fetched = kontiki_shards::wire::Fetched { next_offset, aborted, ..Default::default() };
        merge(&mut outcome, Ok(PartitionBatches { fetched, batches }), &requested)
    };
    assert_eq!(add(vec![batch(0, 40)], 2, Some(vec![(9, 0), (8, 1)])), Progress::Advanced);
    assert_eq!(add(vec![], 2, None), Progress::None);
    assert_eq!(add(vec![batch(1, 40)], 3, None), Progress::Complete, "the batches overlap");
    assert_eq!(add(vec![batch(2, 40)], 4, Some(vec![(8, 1), (7, 3)])), Progress::Advanced);
    assert_eq!(add(vec![], 5, None), Progress::Advanced, "a marker was skipped");
    assert_eq!(add(vec![batch(5, 40)], 6, Some(vec![(6, 5)])), Progress::Complete);
    let all = FetchedRecords::from(outcome.unwrap().unwrap());
    assert_eq!(all.batches, [batch(0, 40), batch(2, 40)]);
    assert_eq!((all.next_offset, all.aborted), (5, vec![(9, 0), (8, 1), (7, 3)]));
}
