//! Tests of a streaming reader's credit and round-robin order.

use bytes::Bytes;

use super::*;

fn open(topic: &str, offset: u64) -> Cursor {
    let isolation = Isolation::Uncommitted;
    Cursor { topic: topic.to_owned(), partition: 0, offset, max_bytes: 1_000, isolation }
}

fn fetched(length: usize, next_offset: u64, high_watermark: u64) -> FetchedRecords {
    let batches = vec![Bytes::from(vec![0; length])];
    FetchedRecords { batches, next_offset, high_watermark, ..FetchedRecords::default() }
}

#[test]
fn credit_is_consumed_and_never_negative() {
    let mut state = ReaderState::default();
    state.open(open("a", 0), 2).expect("below the partition limit");
    assert!(state.next_read(500).is_none(), "nothing is read without credit");
    state.add_credit(10).expect("within the limit");
    let (number, _, bytes) = state.next_read(500).expect("credit is available");
    assert_eq!(bytes, 10);
    // One batch is delivered even though it exceeds the credit.
    assert_eq!(state.deliver(number, &fetched(300, 1, 5)), 300);
    assert_eq!(state.credit, 0);
    assert!(state.next_read(500).is_none());
    state.add_credit(10_000).expect("within the limit");
    let (number, open, bytes) = state.next_read(500).expect("credit is available");
    assert_eq!((open.offset, bytes), (1, 500));
    state.deliver(number, &fetched(400, 5, 5));
    assert_eq!(state.credit, 9_600);
    assert_eq!(state.idle, [number], "the cursor is at the high watermark");
}

#[test]
fn a_filtered_cursor_is_idle_at_the_last_stable_offset() {
    for (isolation, is_idle) in [(Isolation::Filtered, true), (Isolation::Uncommitted, false)] {
        let mut state = ReaderState::default();
        state.add_credit(100).expect("within the limit");
        state.open(Cursor { isolation, ..open("a", 0) }, 1).expect("below the partition limit");
        let (number, _, _) = state.next_read(500).expect("credit is available");
        state.deliver(number, &FetchedRecords { last_stable_offset: 3, ..fetched(10, 3, 9) });
        assert_eq!((state.idle.contains(&number), state.ready.is_empty()), (is_idle, is_idle));
    }
}

#[test]
fn credit_has_a_limit() {
    let mut state = ReaderState::default();
    state
        .add_credit(u32::try_from(bounds::CREDIT_BYTES_MAX).expect("the limit fits in u32"))
        .expect("within the limit");
    let error = state.add_credit(1).expect_err("exceeds the limit");
    assert_eq!(error.kind, Kind::Invalid);
    assert_eq!(state.credit, bounds::CREDIT_BYTES_MAX);
}

#[test]
fn partitions_are_read_round_robin() {
    let mut state = ReaderState::default();
    state.add_credit(100_000).expect("within the limit");
    state.open(open("a", 0), 2).expect("below the partition limit");
    state.open(open("b", 0), 2).expect("below the partition limit");
    let mut turns = Vec::new();
    for offset in 1..5 {
        let (number, open, _) = state.next_read(500).expect("a partition is ready");
        turns.push(open.topic);
        state.deliver(number, &fetched(10, offset, 100));
    }
    assert_eq!(turns, ["a", "b", "a", "b"]);
}

#[test]
fn reopening_a_partition_creates_a_new_cursor() {
    let mut state = ReaderState::default();
    state.add_credit(100).expect("within the limit");
    state.open(open("a", 0), 1).expect("below the partition limit");
    let (previous, _, _) = state.next_read(500).expect("credit is available");
    state.open(open("a", 50), 1).expect("reopening only seeks");
    state.advance(previous, &fetched(0, 9, 100));
    let (number, now, _) = state.next_read(500).expect("the new cursor is ready");
    assert_ne!(number, previous);
    assert_eq!(now.offset, 50);
    assert!(state.next_read(500).is_none());
    let error = state.open(open("b", 0), 1).expect_err("the partition limit is 1");
    assert!(error.detail.contains("broker.fetch.stream_partitions_max"), "{error}");
    state.close("a".to_owned(), 0);
    state.open(open("b", 0), 1).expect("closing freed a slot");
    assert!(state.take_failed(number).is_none());
}
