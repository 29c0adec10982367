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

impl Fixture {
    fn enable_id_eviction(&mut self) {
        let level = FeatureLevel::ID_EVICTION;
        self.shard.apply(partition::Command::RaiseLevel { level }, &[]).unwrap();
    }

    /// Removes the transactional ids that are due, and returns the names of the others.
    fn expire_ids(&mut self, expiry_ms: i64, ids_max: u64) -> Vec<String> {
        let now_ms = self.shard.stamp.time_ms;
        if self.totals().is_id_expiry_due(now_ms, expiry_ms, ids_max) {
            let step = Step::ExpireIds { limit: 2, expiry_ms, ids_max };
            while self.ok(step.clone()) == StepReply::Expired(true) {}
        }
        self.shard.write();
        let rows = read::producers(&self.shard.rows, self.shard.space, "", 1_000).unwrap();
        rows.into_iter().map(|(name, _)| name).collect()
    }
}

#[test]
fn ids_above_the_limit_are_accepted_and_removed_after_their_timeout() {
    let mut fixture = Fixture::new();
    fixture.enable_id_eviction();
    for number in 0..103 {
        fixture.ok(init(&format!("{number:03}"), None, number));
    }
    fixture.advance(TIMEOUT_MS - 1);
    assert_eq!(fixture.expire_ids(DAY_MS, 100).len(), 103);
    fixture.advance(1);
    assert_eq!(fixture.expire_ids(DAY_MS, 100).len(), 100);
    fixture.advance(DAY_MS);
    assert_eq!(fixture.expire_ids(DAY_MS, 100).len(), 0);
    fixture.assert_no_leak();
}

#[test]
fn eviction_follows_the_last_use_and_spares_unfinished_transactions() {
    let mut fixture = Fixture::new();
    fixture.enable_id_eviction();
    let producer = fixture.producer(init("tx", None, 10));
    fixture.write_in(id(1), producer, 101);
    for (name, spare) in [("a", 11), ("b", 12), ("a", 13), ("c", 14)] {
        fixture.advance(1);
        fixture.ok(init(name, None, spare));
    }
    fixture.advance(TIMEOUT_MS);
    assert_eq!(fixture.expire_ids(DAY_MS, 3), ["a", "c", "tx"]);
    assert_eq!(fixture.expire_ids(DAY_MS, 2), ["c", "tx"]);

    // The producer of a removed id cannot write, and its successor fences it.
    let (name, removed) = ("a".to_owned(), identity(11, 1));
    fixture.refuses(enlist("a", removed, Some(id(2))), Refused::ProducerMismatch(name, removed));
    assert_eq!(fixture.producer(init("a", None, 15)), identity(15, 0));
    fixture.refuses(init("a", Some(removed), 16), Refused::Fenced("a".to_owned(), removed));
}

#[test]
fn the_current_expiry_applies_to_existing_ids_of_any_level() {
    let mut fixture = Fixture::new();
    // More keys than one step handles have the same time in the index.
    for number in 0..5 {
        fixture.ok(execute(id(number), vec![key(&number.to_string())]));
    }
    fixture.ok(init("old", None, 10));
    let early = Step::ExpireIds { limit: 2, expiry_ms: 1, ids_max: 1 };
    fixture.refuses(early, Refused::FeatureLevelTooLow(ShardId(1)));
    fixture.enable_id_eviction();
    fixture.advance(1);
    fixture.ok(init("new", None, 11));
    fixture.advance(4_999);
    assert_eq!(fixture.expire_ids(5_000, 100), ["new"]);
    assert_eq!(fixture.totals().keys, 5);

    fixture.advance(2 * DAY_MS);
    fixture.expire();
    assert_eq!(fixture.expire_ids(3 * DAY_MS, 100), ["new"]);
    assert_eq!(fixture.expire_ids(DAY_MS, 100).len(), 0);
    fixture.assert_no_leak();
}
