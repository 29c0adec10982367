//! Tests of Kafka transactions: epochs, fencing, retries and delayed requests.

use super::*;
use crate::rejection::TransactionLimit;
use crate::transaction::{EPOCH_MAX, Origin, PARTITIONS_MAX};

const NAME: &str = "tx";

impl Fixture {
    /// Applies `Init` or `End`, finishes the decided transaction, and returns the new identity.
    #[track_caller]
    pub(super) fn producer(&mut self, step: Step) -> ProducerIdentity {
        let StepReply::Producer { producer, unfinished } = self.ok(step) else { panic!() };
        if let Some(decided) = unfinished {
            self.conclude(decided.id);
        }
        producer
    }

    /// Begins a transaction, and appends a batch to `LOG`.
    #[track_caller]
    pub(super) fn write_in(&mut self, id: TransactionId, producer: ProducerIdentity, bytes: u32) {
        let StepReply::Transaction(row) = self.ok(enlist(NAME, producer, Some(id))) else {
            panic!()
        };
        let writes = vec![open(LOG, producer)];
        self.ok(Step::Stage {
            id,
            deadline_ms: row.deadline_ms,
            piece: None,
            writes,
            staged_bytes_max: None,
        });
        self.append(producer, 0, bytes).unwrap();
    }

    fn time_out(&mut self, id: TransactionId) {
        self.advance(TIMEOUT_MS);
        self.ok(decide(id, Abort, Decider::Timeout));
        self.conclude(id);
    }
}

/// Returns a shard with a producer whose transaction `id(1)` has written a batch of 101 bytes.
fn writing() -> (Fixture, ProducerIdentity) {
    let mut fixture = Fixture::new();
    let producer = fixture.producer(init(NAME, None, 10));
    assert_eq!(producer, identity(10, 0));
    fixture.write_in(id(1), producer, 101);
    (fixture, producer)
}

/// Like [`writing`], at the last epoch.
fn writing_at_last_epoch() -> (Fixture, ProducerIdentity) {
    let mut fixture = Fixture::new();
    for epoch in 0..=EPOCH_MAX {
        let spare = 10 + u64::from(epoch.cast_unsigned() % 2);
        assert_eq!(fixture.producer(init(NAME, None, spare)), identity(10, epoch));
        fixture.shard.write();
    }
    fixture.write_in(id(1), identity(10, EPOCH_MAX), 101);
    (fixture, identity(10, EPOCH_MAX))
}

fn fenced(producer: ProducerIdentity) -> Refused {
    Refused::Fenced(NAME.to_owned(), producer)
}

fn not_open() -> Refused {
    Refused::NotOpen(NAME.to_owned())
}

#[test]
fn only_a_decided_transaction_without_other_shards_is_completed_locally() {
    for shard in [1, 2] {
        let (mut fixture, producer) = writing();
        fixture.ok(Step::CompleteLocal(id(1)));
        let mut added = enlist(NAME, producer, None);
        let Step::Enlist { participants, .. } = &mut added else { panic!() };
        participants.push(participant(shard, true, false));
        let stage = Step::StageEnlisted(vec![offset(1, 43)]);
        assert!(fixture.apply(vec![stage.clone()]).refusal.is_some());
        let commit = end(NAME, producer, Commit, false);
        let steps = vec![added, stage, commit.clone(), Step::CompleteLocal(id(1))];
        assert_eq!(fixture.apply(steps).refusal, None);
        let StepReply::Producer { unfinished, .. } = fixture.ok(commit) else { panic!() };
        assert_eq!(unfinished.is_some(), shard == 2);
    }
}

#[test]
fn a_repeated_end_succeeds_and_the_opposite_one_is_refused() {
    for raises_epoch in [false, true] {
        for (first, opposite) in [(Commit, Abort), (Abort, Commit)] {
            let (mut fixture, producer) = writing();
            fixture.ok(stage_kafka(id(1), vec![offset(0, 42)]));
            let reply = fixture.ok(end(NAME, producer, first, raises_epoch));
            assert_eq!(fixture.ok(end(NAME, producer, first, raises_epoch)), reply);
            for _ in 0..2 {
                let next = fixture.producer(end(NAME, producer, first, raises_epoch));
                assert_eq!(next, identity(10, raises_epoch.into()));
                fixture.refuses(end(NAME, producer, opposite, raises_epoch), not_open());
            }
            assert_eq!(fixture.visible(LOG) == [101], first == Commit);
            assert_eq!(fixture.committed(0), (first == Commit).then_some(42));
            fixture.assert_no_leak();
        }
    }
}

#[test]
fn requests_delayed_into_the_next_transaction_change_nothing() {
    let (mut fixture, old) = writing();
    let new = fixture.producer(end(NAME, old, Commit, true));
    fixture.write_in(id(2), new, 102);
    let before = fixture.shard.hash();
    for delayed in [
        end(NAME, old, Commit, true),
        end(NAME, old, Abort, true),
        enlist(NAME, old, Some(id(3))),
        enlist(NAME, old, None),
        init(NAME, Some(old), 11),
    ] {
        fixture.refuses(delayed, fenced(old));
    }
    assert!(fixture.append(old, 1, 103).is_err());
    assert_eq!(fixture.shard.hash(), before);
    fixture.producer(end(NAME, new, Commit, true));
    assert_eq!(fixture.visible(LOG), [101, 102]);
}

/// Returns an `End` that refers to the transaction `id(1)`.
fn end_first(producer: ProducerIdentity, decision: Decision, raises_epoch: bool) -> Step {
    let (name, expected) = (NAME.to_owned(), Some(id(1)));
    Step::End { name, producer, decision, raises_epoch, spare: None, expected }
}

#[test]
fn a_delayed_end_does_not_decide_the_next_transaction_of_the_same_epoch() {
    for decision in [Commit, Abort] {
        let (mut fixture, producer) = writing();
        fixture.producer(end_first(producer, decision, false));
        fixture.ok(enlist(NAME, producer, Some(id(2))));
        let reply = fixture.apply(vec![end_first(producer, decision, false)]);
        assert_eq!(reply.refusal.is_none(), decision == Commit);
        assert_eq!(fixture.state(id(2)), Some(State::Open));
    }
}

#[test]
fn a_commit_that_is_repeated_after_fencing_succeeds_only_if_it_was_applied() {
    for raises_epoch in [false, true] {
        let (mut fixture, old) = writing();
        let commit = end_first(old, Commit, raises_epoch);
        let first = fixture.ok(commit.clone());
        fixture.ok(init(NAME, None, 11));
        assert_eq!(fixture.ok(commit.clone()), first);
        fixture.conclude(id(1));
        let next = fixture.producer(commit.clone());
        fixture.refuses(enlist(NAME, next, Some(id(2))), fenced(next));

        let (mut fixture, _) = writing();
        fixture.producer(init(NAME, None, 11));
        fixture.refuses(commit, fenced(old));
    }
}

#[test]
fn writes_after_the_abort_are_refused_and_the_stable_offset_reaches_the_end() {
    let (mut fixture, producer) = writing();
    assert_eq!(fixture.log(LOG).last_stable_offset(), Offset(0));
    fixture.producer(end(NAME, producer, Abort, false));
    let delayed = stage_kafka(id(1), vec![open(LOG, producer)]);
    fixture.refuses(delayed, Refused::Decided(id(1), Abort));
    assert_eq!(
        fixture.append(producer, 1, 102),
        Err(Refused::NotInTransaction(LOG, producer).into())
    );
    assert_eq!(fixture.log(LOG).last_stable_offset(), fixture.log(LOG).log_end_offset);
    assert_eq!(fixture.visible(LOG), [0_u32; 0]);
}

#[test]
fn repeated_steps_write_one_marker() {
    let (mut fixture, producer) = writing();
    fixture.ok(stage_kafka(id(1), vec![open(LOG, producer), open(LOG, producer)]));
    fixture.ok(end(NAME, producer, Commit, false));
    for phase in [Phase::Outputs, Phase::Outputs, Phase::All, Phase::All] {
        fixture.ok(finish(id(1), Commit, phase));
        assert_eq!(fixture.log(LOG).log_end_offset, Offset(2));
    }
}

#[test]
fn a_delayed_enlist_does_not_reopen_its_transaction() {
    let (mut fixture, producer) = writing();
    fixture.ok(end(NAME, producer, Commit, false));
    fixture.refuses(enlist(NAME, producer, Some(id(1))), not_open());
    fixture.refuses(enlist(NAME, producer, None), not_open());
    fixture.refuses(enlist(NAME, producer, Some(id(2))), Refused::PreviousUnfinished(id(1)));
    fixture.conclude(id(1));
    fixture.refuses(enlist(NAME, producer, Some(id(1))), not_open());
    fixture.ok(enlist(NAME, producer, Some(id(2))));
    fixture.refuses(enlist(NAME, producer, Some(id(1))), not_open());
    assert_eq!(fixture.state(id(1)), Some(State::Complete(Commit)));
}

#[test]
fn enlist_merges_shards_and_partitions_up_to_a_limit() {
    let (mut fixture, producer) = writing();
    let add = |participants, partitions| {
        let (name, begin) = (NAME.to_owned(), Some(id(2)));
        Step::Enlist { name, producer, begin, participants, partitions, open_max: 1 }
    };
    let all: Vec<_> = (0..).take(PARTITIONS_MAX).map(position).collect();
    fixture.ok(add(vec![participant(3, true, false), participant(2, false, true)], all.clone()));
    fixture.ok(add(vec![participant(3, false, true)], vec![position(7)]));
    fixture.refuses_as_invalid(add(vec![participant(4, true, false)], vec![position(u32::MAX)]));
    let [row] = &fixture.unfinished()[..] else { panic!() };
    let shards =
        [participant(1, true, true), participant(2, false, true), participant(3, true, true)];
    assert_eq!((row.id, &row.participants[..]), (id(1), &shards[..]));
    assert_eq!(
        row.origin,
        Origin::Kafka { name: NAME.to_owned(), producer, partitions: all, reuses_epoch: false }
    );
}

#[test]
fn a_refused_stage_leaves_the_earlier_stages() {
    let (mut fixture, producer) = writing();
    fixture.ok(stage_kafka(id(1), vec![offset(0, 41)]));
    fixture.ok(stage_kafka(id(1), vec![offset(0, 42)]));
    let opens = [LOG, OTHER_LOG, MISSING].map(|partition| open(partition, producer));
    assert_eq!(fixture.refusal(stage_kafka(id(1), opens.to_vec())).write, Some(2));
    fixture.refuses_as_invalid(stage_kafka(id(1), vec![offset(0, 43), open(MISSING, producer)]));
    fixture.producer(end(NAME, producer, Commit, false));
    assert_eq!((fixture.visible(LOG), fixture.committed(0)), (vec![101], Some(42)));
    assert_eq!(fixture.log(OTHER_LOG).log_end_offset, Offset(0), "it has no marker");
    fixture.assert_no_leak();
}

#[test]
fn a_new_producer_aborts_the_transaction_and_fences_the_old_one() {
    let (mut fixture, old) = writing();
    for _ in 0..2 {
        assert_eq!(fixture.producer(init(NAME, None, 11)), identity(10, 1));
    }
    assert_eq!(fixture.state(id(1)), Some(State::Complete(Abort)));
    for step in
        [end(NAME, old, Abort, true), enlist(NAME, old, Some(id(2))), init(NAME, Some(old), 12)]
    {
        fixture.refuses(step, fenced(old));
    }
    fixture.refuses(end(NAME, identity(10, 1), Abort, false), not_open());
    for (name, producer) in [(NAME, identity(77, 1)), ("other", old)] {
        let mismatch = Refused::ProducerMismatch(name.to_owned(), producer);
        fixture.refuses(end(name, producer, Commit, false), mismatch);
    }
}

#[test]
fn a_producer_raises_its_own_epoch_once_however_often_it_retries() {
    let (mut fixture, old) = writing();
    for spare in [11, 11, 12] {
        assert_eq!(fixture.producer(init(NAME, Some(old), spare)), identity(10, 1));
    }
    assert_eq!(fixture.visible(LOG), [0_u32; 0]);
    assert_eq!(fixture.producer(init("expired", Some(old), 13)), identity(13, 0));
    assert_eq!(fixture.producer(init("expired", Some(old), 14)), identity(13, 0));
}

#[test]
fn a_producer_recovers_from_a_timeout() {
    let old = identity(10, 0);
    for (recovery, epoch) in [(init(NAME, Some(old), 11), 2), (end(NAME, old, Abort, true), 1)] {
        let (mut fixture, _) = writing();
        fixture.time_out(id(1));
        for step in [
            end(NAME, old, Commit, true),
            end(NAME, old, Abort, false),
            enlist(NAME, old, Some(id(2))),
        ] {
            fixture.refuses(step, fenced(old));
        }
        for _ in 0..2 {
            assert_eq!(fixture.producer(recovery.clone()), identity(10, epoch));
        }
        fixture.write_in(id(2), identity(10, epoch), 102);
        fixture.producer(end(NAME, identity(10, epoch), Commit, true));
        assert_eq!(fixture.visible(LOG), [102]);
    }
}

#[test]
fn a_producer_does_not_recover_from_a_newer_producer_or_an_operator() {
    let (mut replaced, old) = writing();
    replaced.time_out(id(1));
    replaced.producer(init(NAME, None, 11));
    let (mut aborted, _) = writing();
    aborted.refuses(decide(id(1), Commit, Decider::Proposer), Refused::NotPrepared(id(1)));
    aborted.refuses_as_invalid(prepare(id(1)));
    aborted.ok(decide(id(1), Abort, Decider::Client));
    for mut fixture in [replaced, aborted] {
        fixture.refuses(init(NAME, Some(old), 12), fenced(old));
        fixture.refuses(end(NAME, old, Abort, true), fenced(old));
    }
}

#[test]
fn a_step_past_the_deadline_aborts_the_transaction() {
    let producer = identity(10, 0);
    for late in [end(NAME, producer, Commit, false), enlist(NAME, producer, None)] {
        let (mut fixture, _) = writing();
        fixture.advance(TIMEOUT_MS);
        fixture.refuses(late, fenced(producer));
        assert_eq!(fixture.state(id(1)), Some(State::Decided(Abort)));
        assert_eq!(fixture.producer(init(NAME, Some(producer), 11)), identity(10, 2));
        fixture.assert_no_leak();
    }
}

#[test]
fn an_abort_without_a_transaction_raises_the_epoch() {
    let (mut fixture, first) = writing();
    fixture.ok(end(NAME, first, Commit, true));
    let second = identity(10, 1);
    fixture.refuses(end(NAME, second, Abort, true), Refused::PreviousUnfinished(id(1)));
    fixture.conclude(id(1));
    fixture.refuses(end(NAME, second, Commit, true), not_open());
    for _ in 0..2 {
        assert_eq!(fixture.producer(end(NAME, second, Abort, true)), identity(10, 2));
    }
    fixture.refuses(enlist(NAME, second, Some(id(2))), fenced(second));
    assert_eq!(fixture.visible(LOG), [101]);
}

#[test]
fn a_commit_at_the_last_epoch_and_its_retry_give_a_new_producer_id() {
    let (mut fixture, old) = writing_at_last_epoch();
    let commit = |spare: Option<u64>| {
        let (name, spare) = (NAME.to_owned(), spare.map(ProducerId));
        Step::End {
            name,
            producer: old,
            decision: Commit,
            raises_epoch: true,
            spare,
            expected: None,
        }
    };
    fixture.refuses_as_invalid(commit(None));
    assert_eq!(fixture.state(id(1)), Some(State::Open));
    for spare in [20, 21] {
        assert_eq!(fixture.producer(commit(Some(spare))), identity(20, 0));
    }
    fixture.refuses(enlist(NAME, old, Some(id(2))), fenced(old));
    fixture.write_in(id(2), identity(20, 0), 102);
    fixture.producer(end(NAME, identity(20, 0), Commit, true));
    assert_eq!(fixture.visible(LOG), [101, 102]);
}

#[test]
fn a_timeout_at_the_last_epoch_leads_to_a_new_producer_id() {
    let old = identity(10, EPOCH_MAX);
    for recovery in [init(NAME, Some(old), 900), init(NAME, None, 900), end(NAME, old, Abort, true)]
    {
        let (mut fixture, _) = writing_at_last_epoch();
        fixture.time_out(id(1));
        let reserved = identity(10, i16::MAX);
        fixture.refuses(enlist(NAME, reserved, Some(id(2))), fenced(reserved));
        for _ in 0..2 {
            assert_eq!(fixture.producer(recovery.clone()), identity(900, 0));
        }
        fixture.write_in(id(2), identity(900, 0), 102);
        fixture.producer(end(NAME, identity(900, 0), Commit, true));
        assert_eq!(fixture.visible(LOG), [102]);
    }
}

#[test]
fn a_transaction_ends_after_its_records_topic_or_group_are_gone() {
    let (mut fixture, producer) = writing();
    fixture.ok(stage_kafka(id(1), vec![open(OTHER_LOG, producer), offset(0, 42)]));
    fixture.delete(OTHER_LOG);
    let trim = partition::Command::DeleteRecords { partition: LOG, before: None, limit: 10 };
    fixture.shard.apply(trim, &[]).unwrap();
    let delete = group::Command::Delete { group: GROUP.to_owned(), version: 1 };
    fixture.shard.apply(delete, &[]).unwrap();
    fixture.advance(30 * DAY_MS);
    fixture.shard.apply(partition::Command::Expire { limit: 10 }, &[]).unwrap();
    fixture.expire();
    fixture.time_out(id(1));
    assert_eq!(fixture.log(LOG).last_stable_offset(), fixture.log(LOG).log_end_offset);
    fixture.assert_no_leak();
}

#[test]
fn transactional_ids_are_limited_and_listed() {
    let mut fixture = Fixture::new();
    fixture.refuses_as_invalid(init("", None, 1));
    for number in 0..100 {
        fixture.ok(init(&format!("{number:02}"), None, number));
    }
    let limit = Refused::Limit(TransactionLimit::TransactionalIds, 100);
    fixture.refuses(init(NAME, None, 100), limit);
    fixture.ok(init("01", None, 101));
    fixture.shard.write();
    let page = |after| {
        let found = read::producers(&fixture.shard.rows, fixture.shard.space, after, 2).unwrap();
        found.into_iter().map(|(name, row)| (name, row.producer)).collect::<Vec<_>>()
    };
    assert_eq!(page(""), [("00".to_owned(), identity(0, 0)), ("01".to_owned(), identity(1, 1))]);
    assert_eq!(page("98"), [("99".to_owned(), identity(99, 0))]);
}
