//! Tests that filter evaluation yields to other tasks and respects its time limit.

use kontiki_base::filters::counting_yields;

use super::*;

/// Returns a batch of `count` records with this value.
fn batch(count: usize, value: &str) -> kontiki_records::Batch {
    let mut builder = BatchBuilder::new(STORED_LIMITS);
    for _ in 0..count {
        let none = std::iter::empty();
        builder
            .push_with(0, None, Some(value.as_bytes()), none)
            .expect("the batch has no size limit");
    }
    builder.finish(kontiki_records::Compression::None, None).expect("a batch")
}

/// Returns the numbers of matched, unmatched and failed records, and the number of yields.
async fn run_filter(filter: &str, count: usize, value: &str) -> ([u64; 3], u64) {
    let filter = Filter::cel(filter).expect("the filter compiles");
    let mut budget = Budget {
        records: 10_000,
        bytes: 64 << 20,
        has_selection: false,
        exceeded: None,
        until: Instant::now() + Duration::from_secs(3_600),
        turn: YieldBudget::default(),
        decompressor: Decompressor::default(),
        decompressed_bytes_max: 64 << 20,
    };
    let batch = batch(count, value);
    let mut selected = SelectedRecords::default();
    let choosing = budget.filter_batch(&batch, Some(&filter), Meta::default(), &mut selected);
    let (chosen, yields) = counting_yields(choosing).await;
    let matched = chosen.expect("a valid batch").map_or(0, |(_, offsets)| offsets.len() as u64);
    assert_eq!(selected.next_offset, count as u64, "all records were examined");
    ([matched, selected.unmatched, selected.failed], yields)
}

#[tokio::test]
async fn yields_are_proportional_to_filter_cost() {
    let body = |count: usize| format!("{{\"l\": [{}]}}", vec!["1"; count].join(","));
    let costly = "body.l.all(x, body.l.all(y, x + y > 0))";
    assert_eq!(run_filter("key == null", 60, "").await, ([60, 0, 0], 0));
    assert_eq!(run_filter("key == null", 640, "").await, ([640, 0, 0], 10));
    assert_eq!(run_filter(costly, 30, &body(80)).await, ([30, 0, 0], 30));
}

#[tokio::test]
async fn filtering_stops_before_a_record_that_reaches_a_resource_limit() {
    let filter = Filter::cel("meta.offset != 2 || body.all(x, body.all(y, x + y > 0))").ok();
    let mut budget = Budget {
        records: 10_000,
        bytes: 64 << 20,
        has_selection: false,
        exceeded: None,
        until: Instant::now() + Duration::from_secs(3_600),
        turn: YieldBudget::default(),
        decompressor: Decompressor::default(),
        decompressed_bytes_max: 64 << 20,
    };
    let mut selected = SelectedRecords::default();
    let batch = batch(4, &format!("[{}]", vec!["1"; 800].join(",")));
    let chosen = budget.filter_batch(&batch, filter.as_ref(), Meta::default(), &mut selected).await;
    let (_, offsets) = chosen.expect("a valid batch").expect("two records match");
    assert_eq!((offsets, selected.next_offset, selected.failed), (vec![0, 1], 2, 0));
    assert!(budget.exceeded.is_some_and(|error| filters::is_limit(&error)));
}

#[tokio::test]
async fn expensive_filter_stops_soon_after_the_time_limit() {
    let filter =
        Filter::cel("body.l.all(x, body.l.all(y, x + y > 0))").expect("the filter compiles");
    let body = format!("{{\"l\": [{}]}}", vec!["1"; 80].join(","));
    let mut budget = Budget {
        records: 10_000,
        bytes: 64 << 20,
        has_selection: false,
        exceeded: None,
        until: Instant::now(),
        turn: YieldBudget::default(),
        decompressor: Decompressor::default(),
        decompressed_bytes_max: 64 << 20,
    };
    let mut selected = SelectedRecords::default();
    let batch = batch(60, &body);
    let chosen = budget.filter_batch(&batch, Some(&filter), Meta::default(), &mut selected).await;
    let (_, offsets) = chosen.expect("a valid batch").expect("the first record was examined");
    assert_eq!((offsets, selected.next_offset), (vec![0], 1));
    assert!(budget.is_spent());
}

#[tokio::test]
async fn a_record_above_the_size_limit_of_a_batch_is_returned_compressed() {
    let mut budget = Budget {
        records: 10_000,
        bytes: 1 << 20,
        has_selection: false,
        exceeded: None,
        until: Instant::now() + Duration::from_secs(3_600),
        turn: YieldBudget::default(),
        decompressor: Decompressor::default(),
        decompressed_bytes_max: 128 << 20,
    };
    let (filter, mut selected) = (Filter::cel("key == null").ok(), SelectedRecords::default());
    let batch = batch(1, &"x".repeat(BATCH_BYTES_MAX as usize));
    let chosen = budget.filter_batch(&batch, filter.as_ref(), Meta::default(), &mut selected).await;
    let (bytes, offsets) = chosen.expect("a valid batch").expect("the record matches");
    assert!(bytes.len() <= BATCH_BYTES_MAX as usize, "{} bytes", bytes.len());
    let chosen = kontiki_records::Batch::parse(bytes, &STORED_LIMITS).expect("a valid batch");
    let record = chosen.records(&STORED_LIMITS).expect("valid records").next();
    let value = record.expect("one record").expect("a valid record").value;
    assert_eq!((value.map(|it| it.len()), offsets), (Some(BATCH_BYTES_MAX as usize), vec![0]));
}

#[tokio::test]
async fn records_of_a_sparse_batch_keep_their_offsets() {
    let keep = |record: &RecordRef<'_>| [12, 15, 16].contains(&record.offset);
    let kept = batch(9, "v").at(10, 1).retain(&STORED_LIMITS, &mut Decompressor::default(), keep);
    let Ok(kontiki_records::Retained::Some(sparse)) = kept else { panic!("expected a new batch") };
    for from in 5..=16 {
        let mut budget = Budget {
            records: 10_000,
            bytes: 64 << 20,
            has_selection: false,
            exceeded: None,
            until: Instant::now() + Duration::from_secs(3_600),
            turn: YieldBudget::default(),
            decompressor: Decompressor::default(),
            decompressed_bytes_max: 64 << 20,
        };
        let mut selected = SelectedRecords { next_offset: from, ..SelectedRecords::default() };
        let chosen = budget.filter_batch(&sparse, None, Meta::default(), &mut selected).await;
        let (bytes, offsets) = chosen.expect("a valid batch").expect("a record remains");
        if from <= 10 {
            assert_eq!((&bytes, offsets.len()), (sparse.bytes(), 0), "the batch is unchanged");
        } else {
            let expected: Vec<u64> = [12, 15, 16].into_iter().filter(|at| *at >= from).collect();
            assert_eq!((offsets, selected.next_offset), (expected, 17));
        }
    }
}
