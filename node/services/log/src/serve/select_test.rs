//! Tests that filter evaluation yields to other tasks and respects its time limit.

use kontiki_shards::filters::counting_yields;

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
    assert_eq!(
        run_filter(costly, 3, &body(800)).await,
        ([0, 0, 3], 3),
        "the cost limit is exceeded"
    );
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
