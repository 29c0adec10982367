//! Tests of permanent offsets, and of the limit on the groups that have them.

use super::{PARTITION, save};
use crate::apply::{Context, outcome};
use crate::group::{
    self, Command, Expected, PartitionCommit, SaveGroup, StageOffsets, TopicPartition, read,
};
use crate::level::FeatureLevel;
use crate::partition;
use crate::rejection::Rejection;
use crate::tests::Shard;
use crate::transaction_id::{Decision, TransactionId};

/// The limit of a native write, which allows one permanent group.
const NATIVE: Option<u32> = Some(1);
const KAFKA: Option<u32> = None;
const REFUSED: Result<(), Rejection> = Err(Rejection::PermanentGroupsLimit(1));

/// The ways to store an offset.
#[derive(Debug, Clone, Copy)]
enum Write {
    Commit,
    Copy,
    Transaction(Expected),
}

const WRITES: [Write; 3] = [Write::Commit, Write::Copy, Write::Transaction(Expected::Any)];

fn raise(shard: &mut Shard, level: FeatureLevel) {
    shard.apply(partition::Command::RaiseLevel { level }, &[]).unwrap();
}

/// Returns a shard with the groups `a` and `b`, which have no members and no offsets.
fn shard_at(level: FeatureLevel) -> Shard {
    let mut shard = Shard::new(1);
    raise(&mut shard, level);
    for name in ["a", "b"] {
        save_again(&mut shard, name);
    }
    shard
}

fn version(shard: &mut Shard, name: &str) -> u64 {
    shard.write();
    read::version(&shard.rows, shard.space, name).unwrap()
}

fn save_again(shard: &mut Shard, name: &str) {
    let Command::Save(saved) = save(version(shard, name), 1, 0) else { unreachable!() };
    shard.apply(Command::Save(SaveGroup { group: name.to_owned(), ..saved }), &[]).unwrap();
}

fn context(shard: &mut Shard) -> Context<'_> {
    let Shard { rows, batch, effects, stamp, .. } = shard;
    Context { view: rows, stamp: *stamp, payloads: &[], batch, effects: &mut effects.data }
}

/// Stores offset 10 in a partition.
fn store(
    shard: &mut Shard,
    write: Write,
    (name, partition): (&str, u32),
    permanent_max: Option<u32>,
) -> Result<(), Rejection> {
    let topic_partition = TopicPartition { partition, ..PARTITION };
    let commit = PartitionCommit {
        topic_partition,
        offset: 10,
        leader_epoch: None,
        metadata: String::new(),
    };
    let (group, version) = (name.to_owned(), version(shard, name));
    let command = match write {
        Write::Commit => Command::Commit { group, version, offsets: vec![commit], permanent_max },
        Write::Copy => Command::Copy { group, copied_ms: 1, offsets: vec![commit], permanent_max },
        Write::Transaction(expected) => {
            let offsets = vec![(commit, expected)];
            let stage = StageOffsets { group, version, offsets, exclusive: true, permanent_max };
            return transact(shard, &stage, Decision::Commit);
        }
    };
    shard.apply(command, &[]).map(drop)
}

fn transact(shard: &mut Shard, stage: &StageOffsets, decision: Decision) -> Result<(), Rejection> {
    let (space, level) = (shard.space, shard.machine.feature_level().unwrap());
    let id = TransactionId::new(space.shard, [1; 12]);
    outcome(group::stage_offsets(space, context(shard), id, stage)).unwrap()?;
    let at = [stage.offsets[0].0.topic_partition];
    group::finish_offsets(space, level, context(shard), id, &stage.group, &at, decision).unwrap();
    Ok(())
}

fn count(shard: &mut Shard) -> u32 {
    shard.write();
    group::permanent_count(&shard.rows, shard.space).unwrap()
}

/// Tries to expire a group. Returns whether it is gone.
fn expires(shard: &mut Shard, name: &str) -> bool {
    let (group, current) = (name.to_owned(), version(shard, name));
    shard.apply(Command::Expire { group, version: current, used_ms: i64::MAX }, &[]).unwrap();
    version(shard, name) == 0
}

#[test]
fn only_a_native_write_keeps_its_group_from_expiring() {
    for write in WRITES {
        let mut shard = shard_at(FeatureLevel::PERMANENT_GROUPS);
        store(&mut shard, write, ("a", 0), NATIVE).unwrap();
        store(&mut shard, write, ("b", 0), KAFKA).unwrap();
        assert_eq!(["a", "b"].map(|name| expires(&mut shard, name)), [false, true], "{write:?}");
        assert_eq!(count(&mut shard), 1);
    }
}

#[test]
fn the_limit_refuses_only_a_group_that_is_not_yet_permanent() {
    for write in WRITES {
        let mut shard = shard_at(FeatureLevel::PERMANENT_GROUPS);
        store(&mut shard, write, ("a", 0), NATIVE).unwrap();
        let before = shard.hash();
        assert_eq!(store(&mut shard, write, ("b", 0), NATIVE), REFUSED, "{write:?}");
        assert_eq!(shard.hash(), before);

        save_again(&mut shard, "a");
        store(&mut shard, write, ("a", 1), NATIVE).unwrap();
        assert_eq!(count(&mut shard), 1, "a group counts once");
        shard.apply(Command::Delete { group: "a".to_owned(), version: 2 }, &[]).unwrap();
        assert_eq!(count(&mut shard), 0);
        store(&mut shard, write, ("b", 0), NATIVE).unwrap();
    }
}

#[test]
fn a_group_is_permanent_until_its_last_permanent_offset_is_replaced() {
    for write in WRITES {
        let mut shard = shard_at(FeatureLevel::PERMANENT_GROUPS);
        for (partition, limit, expected) in
            [(0, NATIVE, 1), (1, NATIVE, 1), (0, KAFKA, 1), (1, KAFKA, 0)]
        {
            store(&mut shard, write, ("a", partition), limit).unwrap();
            assert_eq!(count(&mut shard), expected, "{write:?}");
            assert_eq!(expires(&mut shard, "a"), expected == 0);
        }
    }
}

#[test]
fn a_group_is_permanent_until_its_last_permanent_offset_is_deleted() {
    let mut shard = shard_at(FeatureLevel::PERMANENT_GROUPS);
    let before = shard.hash();
    let stage = |name: &str, offset: u64| {
        let (topic_partition, metadata) = (PARTITION, String::new());
        let commit = PartitionCommit { topic_partition, offset, leader_epoch: None, metadata };
        let (group, offsets) = (name.to_owned(), vec![(commit, Expected::Any)]);
        StageOffsets { group, version: 1, offsets, exclusive: true, permanent_max: NATIVE }
    };
    transact(&mut shard, &stage("a", 10), Decision::Abort).unwrap();
    assert_eq!(shard.hash(), before);

    transact(&mut shard, &stage("a", 10), Decision::Commit).unwrap();
    // The limit refuses no deletion.
    for name in ["b", "a"] {
        transact(&mut shard, &stage(name, PartitionCommit::NONE), Decision::Commit).unwrap();
    }
    assert_eq!(shard.hash(), before);

    transact(&mut shard, &stage("a", 10), Decision::Commit).unwrap();
    let (group, partitions) = ("a".to_owned(), vec![PARTITION]);
    shard.apply(Command::DeleteOffsets { group, version: 1, partitions }, &[]).unwrap();
    assert_eq!(shard.hash(), before);
}

#[test]
fn a_checkpoint_from_before_the_raise_can_commit_at_the_limit_and_then_counts() {
    let mut shard = shard_at(FeatureLevel::FLOOR);
    store(&mut shard, Write::Transaction(Expected::None), ("a", 0), None).unwrap();
    assert_eq!((count(&mut shard), expires(&mut shard, "a")), (0, false));
    raise(&mut shard, FeatureLevel::PERMANENT_GROUPS);
    for name in ["b", "a"] {
        store(&mut shard, Write::Commit, (name, 0), NATIVE).unwrap();
    }
    assert_eq!(count(&mut shard), 2);
}

#[test]
fn a_restore_keeps_permanent_offsets_and_their_count() {
    let mut old = shard_at(FeatureLevel::PERMANENT_GROUPS);
    store(&mut old, Write::Commit, ("a", 0), NATIVE).unwrap();
    let mut new = old.restored_into(Shard::new(1), true);
    assert!(!expires(&mut new, "a"));
    assert_eq!(store(&mut new, Write::Commit, ("b", 0), NATIVE), REFUSED);
    new.apply(Command::Delete { group: "a".to_owned(), version: 1 }, &[]).unwrap();
    assert_eq!(count(&mut new), 0);
}
