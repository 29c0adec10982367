//! Tests of a planned switch from the cluster `old` to its standby `new`.

use super::*;
use crate::era::Era;
use crate::shard::Command;
use crate::switch::Phase::{Fenced, Fencing, Finished, Lifted, Lifting};
use crate::switch::{Decision, Fence, Phase, SwitchCommand};
use crate::{queue, transaction};

fn fence_for(standby: &str, number: u64, phase: Phase) -> Command {
    Command::Switch(SwitchCommand::Fence(Fence { number, phase, standby: standby.to_owned() }))
}

fn fence(number: u64, phase: Phase) -> Command {
    fence_for("new", number, phase)
}

fn decide(number: u64, is_accepted: bool) -> Command {
    Command::Switch(SwitchCommand::Decide(Decision { number, is_accepted }))
}

/// Applies each step twice, with restarts.
#[track_caller]
fn steps(shard: &mut Shard, steps: &[Command]) {
    for step in steps.iter().flat_map(|step| [step, step]) {
        shard.apply(step.clone(), &[]).unwrap();
        shard.reload();
    }
}

#[track_caller]
fn assert_conflict(shard: &mut Shard, command: Command, reason: &str) {
    let outcome = shard.apply(command, &[]);
    let is_expected = matches!(&outcome, Err(Rejection::SwitchConflict(it)) if it.contains(reason));
    assert!(is_expected, "{outcome:?}");
}

#[track_caller]
fn assert_fenced(shard: &mut Shard, command: impl Into<Command>) {
    let before = shard.hash();
    assert_eq!(shard.apply(command, &[]), Err(Rejection::Fenced("new".to_owned())));
    assert_eq!(shard.hash(), before);
}

/// Applies a backup of a catalog, and returns the command that promotes it.
fn copy(old: &mut Shard, new: &mut Shard, backup: u8) -> RestoreCommand {
    let parts = replacements(old, backup);
    restore_status(new.apply(follow(backup, None), &[]));
    apply_all(new, &parts);
    assert!(new.apply(decide(1, true), &[]).is_err(), "the data shards may lack parts");
    restore_status(new.apply(RestoreCommand::Complete { backup: id(backup) }, &[]));
    finish(backup, &parts)
}

#[test]
fn a_data_shard_refuses_writes_until_its_fence_is_lifted() {
    let (mut shard, record) = (shard_with_records(), || PayloadRef::Inline("small".into()));
    let write =
        || partition::Command::DeleteRecords { partition: PARTITION, before: None, limit: 10 };
    steps(&mut shard, &[fence(1, Fenced)]);
    assert_fenced(&mut shard, write());
    assert_fenced(&mut shard, queue::Command::BeginPurge { queue: PARTITION });
    assert_fenced(&mut shard, transaction::Command { steps: Vec::new() });
    assert_fenced(&mut shard, follow(1, None));
    append(&mut shard.restored_into(Shard::new(1), true), 16, record());

    steps(&mut shard, &[fence(1, Lifted)]);
    assert_conflict(&mut shard, fence(1, Fenced), "undone");
    append(&mut shard, 16, record());
    steps(&mut shard, &[fence(2, Fenced)]);
    assert_conflict(&mut shard, fence(1, Lifted), "replaced");
    assert_fenced(&mut shard, write());
}

#[test]
fn a_catalog_is_fenced_for_one_standby_and_its_backup_is_not() {
    let mut old = catalog();
    assert_conflict(&mut old, fence(1, Fenced), "not begun");
    assert_conflict(&mut old, fence(2, Fencing), "not begun");
    for phase in [Fencing, Fenced, Fencing, Lifting] {
        steps(&mut old, &[fence(1, phase)]);
        assert_fenced(&mut old, topic("late", None));
        assert_fenced(&mut old, C::AddShards { total: 3, unavailable: None });
        assert_conflict(&mut old, fence_for("other", 1, Lifting), "cluster new");
        assert_conflict(&mut old, fence_for("other", 2, Fencing), "cluster new");
        old.apply(C::UpdateNode(spec(1, 1, None)), &[]).unwrap();
        old.restored_into(bootstrapped("third"), true).apply(topic("late", None), &[]).unwrap();
    }
    assert_conflict(&mut old, fence(1, Fenced), "undone");
    steps(&mut old, &[fence(1, Lifted), fence(1, Lifting)]);
    old.apply(C::AddShards { total: 3, unavailable: None }, &[]).unwrap();
    assert_conflict(&mut old, fence_for("other", 2, Fencing), "starting");
}

#[test]
fn a_fenced_catalog_reaches_the_floor_only_without_earlier_releases() {
    let mut old = bootstrapped_at("old", FeatureLevel(10));
    let raise = |level| C::SetFeatureLevel { level };
    let mut earlier = spec(1, 1, None);
    earlier.features.newest = FeatureLevel::FLOOR;
    steps(&mut old, &[fence(1, Fencing), C::UpdateNode(earlier).into()]);
    assert_fenced(&mut old, raise(FeatureLevel::FLOOR));
    steps(&mut old, &[C::UpdateNode(spec(1, 1, None)).into(), raise(FeatureLevel::FLOOR).into()]);
    assert_fenced(&mut old, raise(FeatureLevel::NEWEST));
}

#[test]
fn a_standby_accepts_only_with_a_backup_from_after_the_fence_and_then_keeps_it() {
    let (mut old, mut new, mut other) = (catalog(), bootstrapped("new"), bootstrapped("other"));
    for (backup, phase) in [(1, Fencing), (2, Fenced)] {
        copy(&mut old, &mut new, backup);
        assert_conflict(&mut new, decide(1, true), "no complete backup");
        steps(&mut old, &[fence(1, phase)]);
    }
    copy(&mut old, &mut other, 3);
    assert_conflict(&mut other, decide(1, true), "no complete backup");
    let promote = copy(&mut old, &mut new, 3);
    assert_conflict(&mut new, decide(2, true), "no complete backup");
    steps(&mut new, &[decide(1, true)]);
    assert_refused(&mut new, follow(4, None));
    assert_conflict(&mut new, decide(1, false), "taken over");
    assert!(restore_status(new.apply(promote, &[])).finished);
    assert_conflict(&mut new, decide(2, false), "taken over");
    steps(&mut new, &[decide(1, true)]);
    new.apply(topic("later", None), &[]).unwrap();
}

#[test]
fn a_refusal_is_final_and_a_promoted_standby_cannot_refuse() {
    let (mut old, mut new) = (catalog(), bootstrapped("new"));
    steps(&mut old, &[fence(1, Fencing), fence(2, Fencing), fence(2, Fenced)]);
    assert_conflict(&mut new, decide(2, false), "no standby");
    copy(&mut old, &mut new, 1);
    steps(&mut new, &[decide(2, false), decide(1, false)]);
    let promote = copy(&mut old, &mut new, 2);
    assert_conflict(&mut new, decide(2, true), "undone");
    // A failover stays possible. The primary must then not get its writes back.
    assert!(restore_status(new.apply(promote, &[])).finished);
    assert_conflict(&mut new, decide(2, false), "promoted");
}

#[test]
fn a_finished_switch_cannot_be_undone_or_replaced() {
    let mut old = catalog();
    steps(&mut old, &[fence(1, Fencing), fence(1, Lifting)]);
    assert_conflict(&mut old, fence(1, Finished), "undone");
    steps(&mut old, &[Fencing, Fenced, Finished, Fenced].map(|phase| fence(2, phase)));
    for step in [fence(2, Lifting), fence(2, Lifted), fence(3, Fencing)] {
        assert_conflict(&mut old, step, "taken over");
    }
    assert_fenced(&mut old, topic("late", None));
}

#[test]
fn a_standby_knows_for_how_long_its_primary_has_been_fenced() {
    let (mut old, mut new) = (catalog(), bootstrapped("new"));
    // The primary's own time is ahead, after a wrong clock.
    let fenced_ms = old.stamp.time_ms - 10_800_000;
    let first = Fence { number: 1, phase: Fencing, standby: "new".to_owned() };
    let begin = |ms| Command::Switch(SwitchCommand::Begin(first.clone(), fenced_ms + ms));
    steps(&mut old, &[begin(0), begin(3_600_000), fence(1, Fenced)]);
    let promote = copy(&mut old, &mut new, 1);
    let is_recent =
        |new: &Shard, ms| new.machine.catalog().unwrap().has_just_switched(fenced_ms + ms);
    assert!(!is_recent(&new, 0), "a failover needs its grace period");
    steps(&mut new, &[decide(1, true)]);
    new.apply(promote, &[]).unwrap();
    assert_eq!([-3_600_000, 60_000, 3_600_000].map(|ms| is_recent(&new, ms)), [false, true, false]);
}

#[test]
fn only_a_failover_moves_the_positions_of_new_events() {
    let era = |era| Some(NewEra { era: Era(era), ..NewEra::default() });
    for (is_planned, expected) in [(true, Era(5)), (false, Era(9))] {
        let mut old = catalog().restored_in_era(bootstrapped("old"), false, era(5));
        let mut new = bootstrapped("new");
        steps(&mut old, &[fence(1, Fencing), fence(1, Fenced)]);
        let RestoreCommand::Finish { backup, parts, .. } = copy(&mut old, &mut new, 1) else {
            panic!("not a promotion");
        };
        steps(&mut new, &[decide(1, is_planned)]);
        new.apply(RestoreCommand::Finish { backup, parts, era: era(9) }, &[]).unwrap();
        let lineage = new.machine.catalog().unwrap().cluster().unwrap().lineage.clone();
        assert_eq!(lineage.unwrap().event_offset_min, Some(expected.first_id()));
    }
}

#[test]
fn the_encodings_are_frozen() {
    let found =
        [fence(5, Lifting), decide(5, true)].map(|it| crate::tests::frozen::hex(&it.encode()));
    assert_eq!(found, ["01820681820081830502636e6577", "018206818201818205f5"]);
}
