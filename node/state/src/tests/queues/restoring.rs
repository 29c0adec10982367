//! Tests that a queue restored from a backup behaves like the original, except that the leases
//! which a restore or a fence has interrupted use up no attempt.

use super::*;
use crate::era::Era;
use crate::queue::AttemptCounter;
use crate::restore::NewEra;
use crate::switch::{Fence, Phase, SwitchCommand};

/// Returns a queue with a message in every state.
fn in_use() -> Fixture {
    let settings = QueueSettings {
        dead_letter: Some("dead".to_owned()),
        priority_max: 5,
        attempts_max: 2,
        ..QueueSettings::default()
    };
    let mut fixture = Fixture::new(settings);
    fixture.shard.stamp.term = 4;
    fixture.send(6);
    let later = fixture.now() + 50_000;
    fixture.send_with(Attributes { priority: 3, ..Attributes::default() }).unwrap();
    fixture.send_with(Attributes { deliver_at_ms: Some(later), ..Attributes::default() }).unwrap();
    let grants = fixture.receive(4);
    fixture.settle(&grants[0], Action::Acknowledge);
    fixture.fail(&grants[1], "E", "no");
    fixture.settle(&grants[2], Action::Reject);
    fixture
}

#[test]
fn a_restored_queue_behaves_like_the_original() {
    for reload in [false, true] {
        let mut old = in_use();
        let mut fresh = Shard::new(1);
        fresh.stamp = old.shard.stamp;
        fresh.stamp.term = 1;
        let shard = old.shard.restored_into(fresh, reload);
        let mut new = Fixture { shard, reload, settings_version: old.settings_version };
        assert_eq!(old.state(), new.state());
        for step in 0..8 {
            let results = [&mut old, &mut new].map(|fixture| {
                fixture.advance(10_000);
                fixture.tick();
                let grants = fixture.receive(2);
                if step % 2 == 0 {
                    for grant in &grants {
                        fixture.settle(grant, Action::Acknowledge);
                    }
                }
                let sent = fixture.send(1);
                (grants, sent, fixture.state())
            });
            assert_eq!(results[0], results[1], "step {step}");
        }
    }
}

fn restore(old: &mut Fixture, interrupts_leases: bool) {
    let mut fresh = Shard::new(1);
    fresh.stamp = old.shard.stamp;
    let era = NewEra { era: Era::at(old.now()), interrupts_leases, ..NewEra::default() };
    old.shard = old.shard.restored_in_era(fresh, true, Some(era));
}

fn fence_and_undo(fixture: &mut Fixture, number: u64) {
    for phase in [Phase::Fenced, Phase::Lifted] {
        let fence = Fence { number, phase, standby: "new".to_owned() };
        fixture.shard.apply(shard::Command::Switch(SwitchCommand::Fence(fence)), &[]).unwrap();
    }
}

fn lease_one(fixture: &mut Fixture, is_sqs: bool) -> Option<Grant> {
    let requests = vec![Acquire { max: 1, is_sqs, ..Acquire::default() }];
    let acquire = Command::Acquire { queue: QUEUE, requests, recipients: Vec::new() };
    let Ok(Reply::Acquired(mut granted)) = fixture.apply(acquire, &[]) else { panic!() };
    granted[0].pop()
}

/// Ends a lease with `action`, or lets it expire.
fn end(fixture: &mut Fixture, grant: &Grant, action: Option<Action>) {
    if let Some(action) = action {
        assert_eq!(fixture.settle(grant, action), SettleOutcome::Done);
    }
    fixture.advance(grant.until_ms - fixture.now());
    fixture.tick();
}

fn with_one_attempt() -> QueueSettings {
    QueueSettings { attempts_max: 1, ..QueueSettings::default() }
}

#[test]
fn an_interrupted_lease_uses_up_no_attempt_however_it_ends() {
    let release = |failed| Some(Action::Release { delay_ms: None, failed });
    let ends = [None, release(true), release(false)];
    for (variant, action) in (0..16).flat_map(|variant| ends.map(|action| (variant, action))) {
        let [fifo, is_sqs, counts_failures, reload] = [1, 2, 4, 8].map(|bit| variant & bit != 0);
        let attempts_counted =
            if counts_failures { AttemptCounter::Failed } else { AttemptCounter::Acquired };
        let mut fixture =
            Fixture::new(QueueSettings { fifo, attempts_counted, ..with_one_attempt() });
        fixture.reload = reload;
        fixture
            .send_with(Attributes { group: fifo.then_some(1), ..Attributes::default() })
            .unwrap();
        for round in 1..=5 {
            let grant = lease_one(&mut fixture, is_sqs).expect("the attempt is unused");
            assert_eq!((grant.acquired, grant.failed), (round, 0), "{variant} {action:?}");
            match round {
                1 | 3 => restore(&mut fixture, true),
                2 | 4 => fence_and_undo(&mut fixture, round.into()),
                _ => assert_eq!(fixture.state().totals.leases_ended, 0),
            }
            end(&mut fixture, &grant, action.filter(|_| round < 5));
        }
        assert_eq!(lease_one(&mut fixture, is_sqs), None, "an ordinary lease counts");
        assert_eq!(fixture.state().kept.messages, 1);
    }
}

#[test]
fn a_consumer_that_outlives_a_restore_still_decides_its_messages() {
    let mut fixture = Fixture::new(with_one_attempt());
    fixture.send(4);
    let grants = fixture.receive(4);
    restore(&mut fixture, true);
    assert!(fixture.receive(4).is_empty(), "the leases still run");
    fixture.settle(&grants[0], Action::Acknowledge);
    fixture.settle(&grants[1], Action::Reject);
    fixture.fail(&grants[2], "class", "error");
    end(&mut fixture, &grants[3], None);
    assert_eq!(fixture.offsets(4), [3]);
    let state = fixture.state();
    assert_eq!((state.totals.acknowledged, state.kept.messages), (1, 2));
}

#[test]
fn below_its_feature_level_an_interrupted_lease_counts_as_on_older_replicas() {
    for is_restore in [false, true] {
        let mut fixture = Fixture::at_level(FeatureLevel(10));
        fixture.create(QUEUE, with_one_attempt());
        fixture.send(1);
        let grant = fixture.receive(1)[0];
        if is_restore {
            restore(&mut fixture, false)
        } else {
            fence_and_undo(&mut fixture, 1)
        }
        end(&mut fixture, &grant, None);
        assert_eq!((fixture.state().totals.dropped, fixture.state().interrupted_below), (1, 0));
    }
}
