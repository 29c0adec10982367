//! The lists and steps that order the outputs of units of work.

use super::*;
use crate::codec;
use crate::transaction::UnitRef;

const OTHER: ShardId = ShardId(2);

/// Returns the coordinator of all units, and a participant.
fn shards() -> (Fixture, Fixture) {
    let shard = |number| {
        let mut fixture = Fixture::with(number, QueueSettings::default());
        let raise = partition::Command::RaiseLevel { level: FeatureLevel::UNIT_ORDER };
        fixture.shard.apply(raise, &[]).unwrap();
        fixture
    };
    (shard(1), shard(2))
}

/// Stages a unit that writes `100 + number` bytes to `LOG` on both shards.
fn stage_both(own: &mut Fixture, other: &mut Fixture, number: u8) {
    let participants = vec![participant(1, true, false), participant(2, true, false)];
    let (id, deadline_ms) = (id(number), DEADLINE_MS);
    own.ok(Step::Begin { id, deadline_ms, participants, key: None, open_max: 100 });
    for fixture in [own, other] {
        fixture.ok(stage(id, 0, vec![produce(LOG, 100 + u32::from(number))]));
    }
}

fn unit(number: u8) -> UnitRef {
    UnitRef { id: id(number), deadline_ms: DEADLINE_MS }
}

fn committed(own: &mut Fixture) -> Vec<UnitRef> {
    let StepReply::Committed(mut lists) = own.ok(Step::ListCommitted(vec![OTHER])) else {
        panic!()
    };
    lists.remove(0)
}

#[test]
fn outputs_are_finished_once_in_the_order_of_the_decisions() {
    let (mut own, mut other) = shards();
    for number in 1..=4 {
        stage_both(&mut own, &mut other, number);
        own.ok(prepare(id(number)));
    }
    for number in [3, 1, 3, 2] {
        own.ok(decide(id(number), Commit, Decider::Client));
    }
    own.ok(decide(id(4), Abort, Decider::Client));
    assert_eq!(own.visible(LOG), [103, 101, 102], "the decision finishes the own outputs");
    let units = committed(&mut own);
    assert_eq!(units, [3, 1, 2].map(unit));
    for count in [1, 3, 2] {
        other.ok(Step::FinishEarlier(units[..count].to_vec()));
    }
    assert_eq!(other.visible(LOG), [103, 101, 102]);

    // The proposer of a unit that another one has finished still gets its offset.
    let StepReply::Finished(results) = other.ok(finish(id(1), Commit, Phase::All)) else {
        panic!()
    };
    assert!(matches!(&results[..], [WriteResult::Appended(it)] if it.base_offset == Offset(1)));
    other.ok(finish(id(4), Abort, Phase::All));
    for number in 1..=4 {
        own.conclude(id(number));
    }
    own.assert_no_leak();
    other.assert_no_leak();
}

#[test]
fn only_the_staged_outputs_of_other_coordinators_fail_the_check() {
    for decision in [Commit, Abort] {
        let (mut own, mut other) = shards();
        stage_both(&mut own, &mut other, 1);
        other.ok(stage(id(1), 1, vec![produce(LOG, 102), send(103)]));
        own.ok(Step::CheckStaged(vec![LOG]));
        other.ok(Step::CheckStaged(vec![OTHER_LOG, INPUT]));
        for target in [LOG, QUEUE] {
            let overtaking = execute(id(2), vec![produce(LOG, 104)]);
            let reply = other.apply(vec![Step::CheckStaged(vec![OTHER_LOG, target]), overtaking]);
            assert!(reply.steps.is_empty() && reply.refusal.is_some(), "{reply:?}");
        }
        other.ok(finish(id(1), decision, Phase::Outputs));
        other.ok(Step::CheckStaged(vec![LOG, QUEUE]));
        other.assert_no_leak();
    }
}

#[test]
fn a_lower_feature_level_keeps_no_lists() {
    let (mut own, mut other) = (Fixture::new(), Fixture::with(2, QueueSettings::default()));
    stage_both(&mut own, &mut other, 1);
    own.ok(prepare(id(1)));
    own.ok(decide(id(1), Commit, Decider::Client));
    assert!(committed(&mut own).is_empty() && own.visible(LOG).is_empty());
    other.ok(Step::CheckStaged(vec![LOG]));
}

#[test]
fn the_steps_and_their_reply_are_frozen() {
    let units = vec![UnitRef { id: id(7), deadline_ms: 5 }];
    let list = [&[0x81, 0x82, 0x50][..], &id(7).0[..], &[5][..]].concat();
    let with_list = |start: &[u8]| [start, &list[..]].concat();
    for (step, frozen) in [
        (Step::CheckStaged(vec![LOG]), vec![1, 0x82, 12, 0x81, 0x81, 5]),
        (Step::ListCommitted(vec![OTHER]), vec![1, 0x82, 13, 0x81, 0x81, 2]),
        (Step::FinishEarlier(units.clone()), with_list(&[1, 0x82, 14, 0x81])),
    ] {
        assert_eq!(codec::encode(1, &step), frozen);
    }
    let reply = StepReply::Committed(vec![units]);
    assert_eq!(codec::encode(1, &reply), with_list(&[1, 0x82, 5, 0x81, 0x81]));
}
