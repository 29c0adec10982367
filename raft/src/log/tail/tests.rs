//! Tests of the in-memory cache of recent log entries: eviction, truncation, and purging.

use super::*;
use crate::types::{Command, EntryPayload, Payload, Proposal, log_id};

fn entry(index: u64, bytes: usize) -> Entry {
    let payload = Payload::in_memory(vec![0; bytes].into());
    let commands = vec![Command { bytes: bytes::Bytes::new(), payloads: vec![payload] }];
    let proposal = Proposal { time_ms: 0, commands };
    Entry { log_id: log_id(1, index), payload: EntryPayload::Normal(proposal) }
}

fn indexes(tail: &Tail, from: u64, to: u64) -> Vec<u64> {
    tail.range(from, to).map(|entry| entry.log_id.index).collect()
}

#[test]
fn only_durable_entries_leave_and_only_over_budget() {
    let budget = TailBudget::new(10_000);
    let mut tail = Tail::new(budget.clone(), 1);
    (1..=20).for_each(|index| tail.push(entry(index, 1_000)));
    assert!(budget.used() > 20_000);
    tail.evict(0);
    assert_eq!(tail.first(), 1, "nothing is durable yet");
    tail.evict(5);
    assert_eq!(tail.first(), 6);
    tail.evict(20);
    assert!(budget.used() <= 10_000, "{} bytes", budget.used());
    assert_eq!(indexes(&tail, 20, 21), [20], "the newest entries stay within the budget");
    drop(tail);
    assert_eq!(budget.used(), 0);
}

#[test]
fn truncated_tail_continues_at_the_truncation_index() {
    let budget = TailBudget::new(usize::MAX);
    let mut tail = Tail::new(budget.clone(), 1);
    (1..=9).for_each(|index| tail.push(entry(index, 10)));
    tail.truncate(5);
    assert_eq!(indexes(&tail, 1, 100), [1, 2, 3, 4]);
    tail.push(entry(5, 10));
    tail.truncate(1);
    assert_eq!((tail.first(), tail.next(), budget.used()), (1, 1, 0));
    tail.push(entry(1, 10));
    tail.truncate(0);
    assert_eq!(
        (tail.first(), tail.next(), budget.used()),
        (0, 0, 0),
        "truncation includes index 0"
    );
    tail.push(entry(1, 10));
    assert_eq!(indexes(&tail, 1, 2), [1]);
}

#[test]
fn fully_purged_tail_continues_at_a_later_index() {
    let mut tail = Tail::new(TailBudget::new(usize::MAX), 1);
    (1..=3).for_each(|index| tail.push(entry(index, 10)));
    tail.purged(100);
    assert_eq!(indexes(&tail, tail.first(), 1_000), [0_u64; 0]);
    tail.push(entry(101, 10));
    assert_eq!((tail.first(), tail.next()), (101, 102));
}

#[test]
#[should_panic(expected = "no gaps")]
fn gap_in_the_log_panics() {
    let mut tail = Tail::new(TailBudget::new(usize::MAX), 1);
    tail.push(entry(1, 10));
    tail.push(entry(3, 10));
}

#[test]
fn the_log_is_purged_by_bytes() {
    let mut tail = Tail::new(TailBudget::new(0), 1);
    for index in 1..=2_560 {
        tail.push(entry(index, 936));
        tail.evict(index);
    }
    assert_eq!(tail.index_before(u64::MAX), 0, "everything fits");
    let kept = 2_560 - tail.index_before(1_000_000);
    assert!((1_000..1_600).contains(&kept), "about 1 MB of 1,000-byte entries stays: {kept}");
}

#[test]
fn large_entries_are_purged_by_bytes_too() {
    let mut tail = Tail::new(TailBudget::new(0), 1);
    for index in 1..=40 {
        tail.push(entry(index, 1 << 20));
        tail.evict(index);
    }
    assert!((25..=30).contains(&tail.index_before(10 << 20)));
}

#[test]
fn the_size_of_a_lag_is_never_understated_and_is_unknown_before_the_first_entry() {
    let mut tail = Tail::new(TailBudget::new(usize::MAX), 11);
    assert_eq!((tail.bytes_after(9), tail.bytes_after(10)), (None, Some(0)));
    (11..=30).for_each(|index| tail.push(entry(index, (1 << 20) - 64)));
    tail.trim(27);
    assert_eq!(
        [30, 28, 27].map(|index| tail.bytes_after(index)),
        [0, 2, 3].map(|it| Some(it << 20))
    );
    for index in 10..27 {
        let exact = (30 - index) << 20;
        assert!((exact..exact + SAMPLE_BYTES).contains(&tail.bytes_after(index).unwrap()));
    }
    tail.purged(20);
    assert_eq!((tail.bytes_after(19), tail.bytes_after(20)), (None, Some(12 << 20)));
}
