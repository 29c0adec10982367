//! Tests of backups that are taken while transactions are unfinished.

use super::*;
use crate::restore::{BackupId, RestoreCommand, RestoredRow};

impl Fixture {
    pub(super) fn restored(&mut self, reload: bool) -> Self {
        let mut new = Shard::new(1);
        (new.stamp.time_ms, new.stored) = (self.shard.stamp.time_ms, self.shard.stored);
        Self { shard: self.shard.restored_into(new, reload) }
    }
}

#[test]
fn a_backup_after_any_step_gives_all_writes_or_none() {
    for taken in 0..=7 {
        let mut old = Fixture::new();
        let inputs = vec![old.lease(), offset(0, 42), key("k")];
        let steps = [
            begin(id(1)),
            stage(id(1), 0, vec![produce(LOG, 101), send(102)]),
            stage(id(1), 1, inputs),
            prepare(id(1)),
            decide(id(1), Commit, Decider::Client),
            finish(id(1), Commit, Phase::Outputs),
            finish(id(1), Commit, Phase::All),
        ];
        steps.into_iter().take(taken).for_each(|step| drop(old.ok(step)));
        let mut new = old.restored(taken % 2 == 0);
        new.advance(TIMEOUT_MS);
        for Transaction { id, state, .. } in new.unfinished() {
            let by = if state == State::Prepared { Decider::Client } else { Decider::Timeout };
            new.ok(decide(id, if by == Decider::Client { Commit } else { Abort }, by));
            new.conclude(id);
        }
        let effects = [
            new.visible(LOG) == [101],
            new.visible(QUEUE) == [102],
            new.queue(INPUT).unsettled == 0,
            new.committed(0) == Some(42),
            new.totals().keys == 1,
        ];
        assert_eq!(effects, [taken >= 4; 5], "after {taken} steps");
        new.assert_no_leak();
    }
}

#[test]
fn a_producer_of_the_old_cluster_cannot_commit_a_partly_restored_transaction() {
    let mut old = Fixture::new();
    let producer = old.producer(init("tx", None, 10));
    for (number, decision) in [(1, Abort), (2, Commit)] {
        let producer = identity(10, i16::from(number) - 1);
        old.write_in(id(number), producer, 100 + u32::from(number));
        old.producer(end("tx", producer, decision, true));
    }
    let producer = identity(producer.id.0, 2);
    old.write_in(id(3), producer, 103);
    old.ok(stage_kafka(id(3), vec![offset(0, 42)]));

    let mut new = old.restored(true);
    let fenced = Refused::Fenced("tx".to_owned(), producer);
    new.refuses(end("tx", producer, Commit, true), fenced.clone());
    new.refuses(enlist("tx", producer, None), fenced);
    // The old cluster may have issued any later epoch.
    let next = new.producer(init("tx", None, 11));
    assert_eq!(next, identity(11, 0));
    new.write_in(id(4), next, 104);
    new.producer(end("tx", next, Commit, true));
    assert_eq!((new.visible(LOG), new.committed(0)), (vec![102, 104], None));
    new.assert_no_leak();
}

#[test]
fn a_restore_replaces_the_rows_that_clients_created_before_it() {
    let mut new = Fixture { shard: Shard::new(1) };
    let level = FeatureLevel::TRANSACTIONS;
    new.shard.apply(partition::Command::RaiseLevel { level }, &[]).unwrap();
    new.ok(init("early", None, 10));
    let mut old = Fixture::new();
    old.ok(init("tx", None, 11));
    let mut new = Fixture { shard: old.shard.restored_into(new.shard, false) };
    assert_eq!(new.totals().transactional_ids, 1);
    assert_eq!(read::producer(&new.shard.rows, new.shard.space, "early").unwrap(), None);
}

#[test]
fn corrupt_rows_of_a_backup_are_refused() {
    let (backup, mut new) = (BackupId([7; 16]), Shard::new(1));
    new.apply(RestoreCommand::Begin { backup }, &[]).unwrap();
    let space = new.space;
    for row_key in [
        keys::totals(space),
        keys::transaction(space, id(1).0),
        keys::unfinished(space, 1),
        keys::part(space, id(1).0),
        keys::staged(space, LOG),
        keys::producer(space, "tx"),
        keys::idempotency(space, "k"),
        keys::expiry(space, 5, &key::partition(space, LOG)),
        key::aborted(space, LOG, Offset(1)),
        key::group::pending(space, GROUP, TopicId(3), 0),
        key::batch(space, PartitionId(0), Offset(0)),
    ] {
        let key = key::strip_space(&row_key).to_vec();
        let rows = vec![RestoredRow { key, value: vec![1, 0xff], payload: false }];
        let outcome = new.apply(RestoreCommand::Part { backup, number: 0, rows }, &[]);
        assert!(matches!(outcome, Err(Rejection::InvalidArgument { .. })), "{row_key:?}");
    }
}
