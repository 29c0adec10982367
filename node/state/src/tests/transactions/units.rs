//! Tests of units of work: atomicity, repeated and delayed steps, decisions, keys and limits.

use kontiki_storage::batch::Op;

use super::*;
use crate::rejection::TransactionLimit;
use crate::transaction::{KeyState, WRITES_MAX};

fn all_writes(fixture: &mut Fixture) -> Vec<Write> {
    vec![fixture.lease(), produce(LOG, 101), offset(0, 42), send(102), key("k")]
}

/// Returns whether each of [`all_writes`] has taken effect.
fn effects(fixture: &mut Fixture) -> [bool; 5] {
    fixture.shard.write();
    let key = read::key(&fixture.shard.rows, fixture.shard.space, "k").unwrap();
    [
        fixture.queue(INPUT).unsettled == 0,
        fixture.visible(LOG) == [101],
        fixture.committed(0) == Some(42),
        fixture.visible(QUEUE) == [102],
        key.is_some_and(|key| key.state != KeyState::Claimed),
    ]
}

fn staged(fixture: &mut Fixture) -> TransactionId {
    let writes = all_writes(fixture);
    assert_eq!(fixture.apply(vec![begin(id(1)), stage(id(1), 0, writes)]).refusal, None);
    id(1)
}

#[test]
fn a_shard_below_the_feature_level_rejects_transactions() {
    let mut shard = Shard::new(1);
    let command = Command { steps: vec![execute(id(1), vec![key("k")])] };
    let rejection = Refused::FeatureLevelTooLow(ShardId(1));
    assert_eq!(shard.apply(command.clone(), &[]), Err(rejection.into()));
    assert!(shard.is_unchanged());
    let level = FeatureLevel::TRANSACTIONS;
    shard.apply(partition::Command::RaiseLevel { level }, &[]).unwrap();
    assert!(shard.apply(command.clone(), &[]).is_ok(), "a shard needs no partition");
    assert_eq!(Shard::new(0).apply(command, &[]), Err(Rejection::WrongShard { shard: ShardId(0) }));
}

#[test]
fn execute_performs_all_writes() {
    let mut fixture = Fixture::new();
    let writes = all_writes(&mut fixture);
    let StepReply::Finished(results) = fixture.ok(execute(id(1), writes)) else { panic!() };
    assert!(matches!(results[..], [WriteResult::Appended(_), WriteResult::Enqueued(_)]));
    assert_eq!(effects(&mut fixture), [true; 5]);
    fixture.assert_no_leak();
}

#[test]
fn execute_without_a_key_reads_and_writes_no_row_of_its_own() {
    let (mut plain, mut unit) = (Fixture::new(), Fixture::new());
    let reads = |fixture: &mut Fixture| {
        fixture.shard.write();
        fixture.shard.rows.reads.swap(0, std::sync::atomic::Ordering::Relaxed)
    };
    assert_eq!(reads(&mut plain), reads(&mut unit));
    plain.enqueue(QUEUE).unwrap();
    unit.ok(execute(id(1), vec![send(BYTES)]));
    assert_eq!(unit.shard.changes(), plain.shard.changes());
    assert_eq!(reads(&mut plain), reads(&mut unit));
    assert_eq!(unit.shard.rows.all(), plain.shard.rows.all());
}

#[test]
fn a_refused_write_drops_the_others_of_its_step() {
    for make in [execute, |id, writes| stage(id, 0, writes)] {
        let mut fixture = Fixture::new();
        let mut writes = all_writes(&mut fixture);
        writes.insert(4, produce(MISSING, BYTES));
        let reply = fixture.apply(vec![make(id(1), writes), begin(id(2))]);
        let rejection = Rejection::UnknownPartition { partition: MISSING };
        let refusal = Some(Refusal { write: Some(4), rejection });
        assert_eq!(reply, Reply { steps: Vec::new(), refusal });
        assert_eq!(effects(&mut fixture), [false; 5]);
        fixture.assert_no_leak();
    }
}

#[test]
fn outputs_finish_before_inputs_and_a_repeat_returns_the_same_results() {
    let mut fixture = Fixture::new();
    let id = staged(&mut fixture);
    assert_eq!((effects(&mut fixture), fixture.totals().staged_bytes), ([false; 5], 203));
    fixture.ok(decide(id, Commit, Decider::Proposer));
    let results = fixture.ok(finish(id, Commit, Phase::Outputs));
    assert!(matches!(&results, StepReply::Finished(results) if results.len() == 2));
    assert_eq!(fixture.ok(finish(id, Commit, Phase::Outputs)), results);
    assert_eq!(effects(&mut fixture), [false, true, false, true, false]);
    for phase in [Phase::All, Phase::All, Phase::Outputs] {
        assert_eq!(fixture.ok(finish(id, Commit, phase)), results);
        assert_eq!(effects(&mut fixture), [true; 5]);
    }
    fixture.ok(Step::Complete(id));
    fixture.assert_no_leak();
}

#[test]
fn an_abort_drops_all_writes_in_any_phase() {
    let mut fixture = Fixture::new();
    let id = staged(&mut fixture);
    fixture.ok(decide(id, Abort, Decider::Proposer));
    assert_eq!(fixture.ok(finish(id, Abort, Phase::Outputs)), StepReply::Finished(Vec::new()));
    fixture.ok(Step::Complete(id));
    assert_eq!(effects(&mut fixture), [false; 5]);
    fixture.assert_no_leak();
}

#[test]
fn pieces_apply_once_and_in_order() {
    let mut fixture = Fixture::new();
    let piece = |number| stage(id(1), number, vec![produce(LOG, 101 + number)]);
    fixture.refuses_as_invalid(piece(1));
    for number in [0, 0, 1, 0, 1] {
        fixture.ok(piece(number));
    }
    fixture.ok(finish(id(1), Commit, Phase::Outputs));
    assert_eq!(fixture.visible(LOG), [101, 102]);
    fixture.assert_no_leak();
}

#[test]
fn a_stage_after_the_abort_is_refused_before_and_after_the_stub_expires() {
    let mut fixture = Fixture::new();
    fixture.ok(finish(id(1), Abort, Phase::All));
    fixture.shard.stamp.time_ms = DEADLINE_MS - 1;
    fixture.expire();
    fixture.refuses(stage(id(1), 0, vec![send(BYTES)]), Refused::Decided(id(1), Abort));
    fixture.advance(1);
    fixture.expire();
    fixture.refuses(stage(id(1), 0, vec![send(BYTES)]), Refused::TimedOut(id(1)));
    fixture.refuses(begin(id(1)), Refused::TimedOut(id(1)));
    fixture.assert_no_leak();
}

#[test]
fn the_first_decision_stands_also_after_completion() {
    for (first, opposite) in [(Commit, Abort), (Abort, Commit)] {
        let mut fixture = Fixture::new();
        let id = staged(&mut fixture);
        fixture.refuses_as_invalid(Step::Complete(id));
        fixture.ok(decide(id, first, Decider::Proposer));
        fixture.refuses(decide(id, opposite, Decider::Client), Refused::Decided(id, first));
        fixture.conclude(id);
        for step in [decide(id, first, Decider::Proposer), begin(id), Step::Complete(id)] {
            fixture.ok(step);
        }
        fixture.refuses(decide(id, opposite, Decider::Proposer), Refused::Decided(id, first));
        fixture.refuses(prepare(id), Refused::Decided(id, first));
        assert_eq!(fixture.state(id), Some(State::Complete(first)));
        fixture.assert_no_leak();
        fixture.refuses(decide(id, first, Decider::Client), Refused::Unknown(id));
    }
}

#[test]
fn each_decider_is_limited_to_its_states() {
    let mut fixture = Fixture::new();
    let id = staged(&mut fixture);
    fixture.refuses(decide(id, Commit, Decider::Client), Refused::NotPrepared(id));
    fixture.ok(decide(id, Abort, Decider::Timeout));
    assert_eq!(fixture.state(id), Some(State::Open));
    fixture.ok(prepare(id));
    fixture.advance(DAY_MS);
    fixture.ok(prepare(id));
    fixture.ok(decide(id, Abort, Decider::Timeout));
    fixture.refuses_as_invalid(decide(id, Abort, Decider::Proposer));
    assert_eq!((fixture.state(id), fixture.totals().prepared), (Some(State::Prepared), 1));
    fixture.ok(decide(id, Abort, Decider::Client));
    fixture.conclude(id);
    fixture.assert_no_leak();
}

#[test]
fn a_step_past_the_deadline_aborts_the_unit() {
    for late in [decide(id(1), Commit, Decider::Proposer), prepare(id(1))] {
        let mut fixture = Fixture::new();
        let id = staged(&mut fixture);
        fixture.shard.stamp.time_ms = DEADLINE_MS;
        for _ in 0..2 {
            fixture.refuses(late.clone(), Refused::TimedOut(id));
            assert_eq!(fixture.state(id), Some(State::Decided(Abort)));
        }
    }
}

#[test]
fn a_prepared_unit_commits_after_its_lease_time_has_passed_and_its_queue_has_filled_up() {
    let mut fixture = Fixture::with(1, QueueSettings { length_max: 3, ..Default::default() });
    let id = staged(&mut fixture);
    fixture.ok(prepare(id));
    fixture.advance(3_600_000);
    fixture.expire();
    fixture
        .shard
        .apply(queue::Command::Tick { queue: INPUT, limit: 100, unattended_to: None }, &[])
        .unwrap();
    let accepted = (0..5).filter(|_| fixture.enqueue(QUEUE).is_ok()).count();
    assert_eq!(accepted, 2, "the staged message counts toward the limit");
    fixture.shard.reload();
    fixture.ok(decide(id, Commit, Decider::Client));
    fixture.conclude(id);
    assert_eq!(fixture.visible(QUEUE), [BYTES, BYTES, 102]);
    assert_eq!(fixture.queue(INPUT).unsettled, 0);
    fixture.advance(DAY_MS - 1);
    fixture.expire();
    assert_eq!(fixture.state(id), Some(State::Complete(Commit)), "the outcome is kept");
    fixture.assert_no_leak();
}

#[test]
fn writes_to_deleted_targets_are_dropped() {
    let mut fixture = Fixture::new();
    let id = staged(&mut fixture);
    [LOG, QUEUE, INPUT].into_iter().for_each(|partition| fixture.delete(partition));
    let delete = group::Command::Delete { group: GROUP.to_owned(), version: 1 };
    fixture.shard.apply(delete, &[]).unwrap();
    fixture.ok(decide(id, Commit, Decider::Proposer));
    let dropped = StepReply::Finished(vec![WriteResult::Dropped; 2]);
    assert_eq!(fixture.ok(finish(id, Commit, Phase::All)), dropped);
    fixture.ok(Step::Complete(id));
    assert_eq!(fixture.committed(0), None);
    fixture.assert_no_leak();
}

#[test]
fn a_committed_key_is_reported_before_any_other_refusal() {
    let mut fixture = Fixture::new();
    let writes = all_writes(&mut fixture);
    fixture.ok(execute(id(1), writes.clone()));
    let rejection = Refused::KeyCommitted("k".to_owned()).into();
    assert_eq!(fixture.refusal(execute(id(2), writes)), Refusal { write: Some(4), rejection });
    let other = Write::Key(KeyClaim { fingerprint: vec![9], ..claim("k") });
    fixture.refuses(execute(id(3), vec![other]), Refused::FingerprintMismatch("k".to_owned()));
    assert_eq!(effects(&mut fixture), [true; 5]);
    let row = read::key(&fixture.shard.rows, fixture.shard.space, "k").unwrap().unwrap();
    assert_eq!((row.transaction, row.result), (id(1), vec![2, 3]));
}

#[test]
fn a_claimed_key_is_contended_until_an_abort_frees_it() {
    let mut fixture = Fixture::new();
    fixture.ok(stage(id(1), 0, vec![key("k")]));
    let contended = Refused::Contended("idempotency key \"k\"".to_owned());
    fixture.refuses(execute(id(2), vec![key("k")]), contended);
    fixture.ok(finish(id(1), Abort, Phase::All));
    fixture.ok(execute(id(2), vec![key("k")]));
    assert_eq!(fixture.totals().keys, 1);
}

#[test]
fn limits_refuse_only_new_rows() {
    let mut fixture = Fixture::new();
    for number in 0..100 {
        fixture.ok(begin(id(number)));
        fixture.ok(execute(id(number), vec![key(&number.to_string())]));
    }
    fixture.ok(begin(id(0)));
    fixture.refuses(begin(id(100)), Refused::Limit(TransactionLimit::Open, 100));
    fixture.refuses(execute(id(100), vec![key("k")]), Refused::Limit(TransactionLimit::Keys, 100));
    fixture.refuses(execute(id(100), vec![key("7")]), Refused::KeyCommitted("7".to_owned()));
    let prepare = |id| Step::Prepare { id, retention_ms: DAY_MS, prepared_max: 1 };
    fixture.ok(prepare(id(0)));
    fixture.ok(prepare(id(0)));
    fixture.refuses(prepare(id(1)), Refused::Limit(TransactionLimit::Prepared, 1));
}

#[test]
fn invalid_steps_are_refused() {
    let mut fixture = Fixture::new();
    fixture.refuses_as_invalid(execute(id(1), vec![key("")]));
    fixture.refuses_as_invalid(execute(id(1), vec![key(&"k".repeat(256))]));
    fixture.refuses_as_invalid(execute(id(1), vec![open(LOG, identity(1, 0))]));
    fixture.refuses_as_invalid(execute(id(1), vec![offset(0, 1); WRITES_MAX + 1]));
    fixture.refuses_as_invalid(stage_kafka(id(1), vec![send(BYTES)]));
    let elsewhere = begin(TransactionId::new(ShardId(2), [1; 12]));
    assert_eq!(fixture.refusal(elsewhere).rejection, Rejection::WrongShard { shard: ShardId(1) });

    let shared = Command { steps: vec![stage(id(1), 0, vec![send(BYTES), produce(LOG, BYTES)])] };
    let payload = fixture.payload(BYTES);
    let Ok(shard::Reply::Transaction(reply)) = fixture.shard.apply(shared, &[payload]) else {
        panic!()
    };
    assert_eq!(reply.refusal.unwrap().write, Some(1), "a payload has one owner");
    fixture.assert_no_leak();
}

#[test]
fn unfinished_transactions_are_listed_in_pages_in_id_order() {
    let mut fixture = Fixture::new();
    let random = |first, last| [first, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, last];
    let of = |shard, first, last| TransactionId::new(ShardId(shard), random(first, last));
    let ids = [of(1, 0, 1), of(1, 7, 1), of(1, 7, 2), of(1, 7, 3), of(1, 255, 0)];
    for index in [3, 0, 4, 1, 2] {
        fixture.ok(begin(ids[index]));
    }
    fixture.ok(decide(ids[2], Abort, Decider::Proposer));
    fixture.ok(decide(ids[3], Abort, Decider::Proposer));
    fixture.conclude(ids[2]);
    fixture.shard.write();
    let page = |after, limit| {
        let found = read::unfinished(&fixture.shard.rows, fixture.shard.space, after, limit);
        found.unwrap().iter().map(|transaction| transaction.id).collect::<Vec<_>>()
    };
    assert_eq!(page(None, 2), ids[..2]);
    assert_eq!(page(Some(ids[1]), 9), ids[3..]);
    assert_eq!(page(Some(of(0, 255, 9)), 1), ids[..1]);
    assert_eq!(page(Some(of(2, 0, 0)), 9), []);
}

#[test]
fn only_commands_without_execute_are_retried() {
    let execute = Command { steps: vec![execute(id(1), vec![key("k"), send(BYTES)])] };
    let stage = Command { steps: vec![begin(id(1)), stage(id(1), 0, vec![send(BYTES)])] };
    assert_eq!((execute.is_idempotent(), stage.is_idempotent()), (false, true));
    assert_eq!(execute.consumer_wakeup(), Some(queue::ConsumerWakeup::Messages(QUEUE, 1)));
    assert_eq!(stage.consumer_wakeup(), None);
}

#[test]
fn staged_bytes_are_limited_until_a_unit_finishes() {
    let mut fixture = Fixture::new();
    let limited = |number, writes| Step::Stage {
        id: id(number),
        deadline_ms: DEADLINE_MS,
        piece: Some(0),
        writes,
        staged_bytes_max: Some(200),
    };
    let first = limited(1, vec![send(BYTES), produce(LOG, BYTES)]);
    fixture.ok(first.clone());
    fixture.ok(first);
    let second = limited(2, vec![send(BYTES)]);
    fixture.refuses(second.clone(), Refused::Limit(TransactionLimit::StagedBytes, 200));
    fixture.ok(limited(3, vec![key("k")]));
    fixture.ok(finish(id(1), Abort, Phase::All));
    fixture.ok(second);
}

/// Each read searches the write batch, so reads after the messages' rows would take quadratic time.
#[test]
fn a_commit_reads_its_staged_rows_before_it_stores_any_message() {
    let mut fixture = Fixture::new();
    fixture.ok(stage(id(1), 0, vec![send(BYTES), send(BYTES), offset(0, 42)]));
    fixture.shard.write();
    fixture.ok(finish(id(1), Commit, Phase::All));
    let (space, ops) = (fixture.shard.space, fixture.shard.batch.ops());
    let place = |row_key: &[u8]| {
        let changes = |op: &Op| match op {
            Op::Put { key, .. } | Op::Delete { key, .. } => key.as_ref() == row_key,
            Op::DeleteRange { .. } => false,
        };
        ops.iter().position(changes).expect("the commit changes the row")
    };
    let stored = place(&key::batch(space, QUEUE, Offset(0)));
    assert!(place(&key::batch(space, PartitionId(0), Offset(1))) < stored);
    assert!(place(&key::group::pending(space, GROUP, position(0).topic, 0)) < stored);
}
