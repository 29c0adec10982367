//! Tests of the expiry of stubs, outcomes, idempotency keys and transactional ids.

use std::sync::atomic::Ordering::Relaxed;

use super::*;
use crate::transaction::RETRY_WINDOW_MS;

#[test]
fn an_expired_key_counts_as_absent_and_its_old_entry_spares_the_new_key() {
    let mut fixture = Fixture::new();
    fixture.ok(execute(id(1), vec![key("k")]));
    fixture.advance(DAY_MS - 1);
    assert!(!fixture.is_expiry_due());
    fixture.refuses(execute(id(2), vec![key("k")]), Refused::KeyCommitted("k".to_owned()));
    fixture.advance(1);
    assert!(fixture.is_expiry_due());
    let other = Write::Key(KeyClaim { fingerprint: vec![9], ..claim("k") });
    fixture.ok(execute(id(2), vec![other.clone()]));
    fixture.expire();
    fixture.refuses(execute(id(3), vec![other]), Refused::KeyCommitted("k".to_owned()));
    assert_eq!(fixture.totals().keys, 1);
    fixture.assert_no_leak();
}

#[test]
fn a_retry_just_after_the_deadline_gets_the_original_results() {
    let mut fixture = Fixture::new();
    fixture.shard.stamp.time_ms = DEADLINE_MS - 1;
    let commit = vec![decide(id(1), Commit, Decider::Proposer), finish(id(1), Commit, Phase::All)];
    fixture.apply(vec![begin(id(1)), stage(id(1), 0, vec![send(BYTES)])]);
    let first = fixture.apply(commit.clone());
    fixture.ok(Step::Complete(id(1)));
    fixture.advance(RETRY_WINDOW_MS - 1);
    fixture.expire();
    assert_eq!(fixture.apply(commit).steps[1], first.steps[1]);
    fixture.advance(1);
    fixture.expire();
    assert_eq!(fixture.state(id(1)), None);
}

#[test]
fn a_transactional_id_expires_only_when_idle_and_has_one_index_entry() {
    let mut fixture = Fixture::new();
    let mut producer = fixture.producer(init("tx", None, 10));
    for _ in 0..5 {
        fixture.advance(DAY_MS - 1);
        fixture.expire();
        producer = fixture.producer(end("tx", producer, Abort, true));
    }
    assert_eq!(fixture.totals().transactional_ids, 1);
    let is_entry = |row_key: &[u8]| keys::row_of(row_key) == Some(keys::Row::Expiry);
    assert_eq!(fixture.shard.rows.all().iter().filter(|(row_key, _)| is_entry(row_key)).count(), 1);
    fixture.advance(DAY_MS);
    fixture.expire();
    let mismatch = Refused::ProducerMismatch("tx".to_owned(), producer);
    fixture.refuses(enlist("tx", producer, Some(id(1))), mismatch);
    fixture.assert_no_leak();
}

#[test]
fn expiry_is_bounded_and_does_not_scan_removed_entries_again() {
    let mut fixture = Fixture::new();
    for number in 0..50 {
        fixture.advance(1);
        fixture.ok(execute(id(number), vec![key(&number.to_string())]));
    }
    fixture.advance(DAY_MS);
    for left in (0..5).rev() {
        assert_eq!(fixture.ok(Step::Expire(10)), StepReply::Expired(left > 0));
        assert_eq!(fixture.totals().keys, left * 10);
    }
    assert_eq!(fixture.shard.rows.tombstones_skipped.load(Relaxed), 0);
}
