//! Tests of consumer group state in a data shard.

mod pending;
mod permanent;

use kontiki_storage::id::{ShardId, TopicId};

use crate::group::{
    Command, CommittedOffset, GroupKind, GroupSummary, PartitionCommit, Reply, SaveGroup,
    TopicPartition, read, shard_of,
};
use crate::rejection::Rejection;
use crate::shard::{self, Outcome};
use crate::tests::Shard;
use crate::tests::frozen::hex;

const PARTITION: TopicPartition = TopicPartition { topic: TopicId(3), partition: 7 };

fn save(version: u64, epoch: u32, members: u32) -> Command {
    Command::Save(SaveGroup {
        group: "billing".to_owned(),
        version,
        kind: GroupKind::Consumer,
        epoch,
        members,
        protocol: "consumer".to_owned(),
        state: vec![1, 2, 3],
    })
}

fn commit(version: u64, offset: u64) -> Command {
    let metadata = "so far".to_owned();
    let offsets = vec![PartitionCommit {
        topic_partition: PARTITION,
        offset,
        leader_epoch: Some(4),
        metadata,
    }];
    Command::Commit { group: "billing".to_owned(), version, offsets, permanent_max: None }
}

fn ok(reply: Reply) -> Outcome {
    Ok(shard::Reply::Group(reply))
}

fn committed(shard: &mut Shard) -> Option<u64> {
    shard.write();
    let found = read::committed(&shard.rows, shard.space, "billing", &[PARTITION])
        .expect("rows are readable");
    found.into_iter().flatten().next().map(|committed| committed.offset)
}

#[test]
fn commands_with_a_stale_version_change_nothing() {
    let mut shard = Shard::new(1);
    assert_eq!(shard.apply(save(0, 1, 2), &[]), ok(Reply::Done { version: 1 }));
    assert_eq!(shard.apply(save(0, 1, 5), &[]), ok(Reply::VersionConflict { version: 1 }));
    assert_eq!(shard.apply(commit(1, 10), &[]), ok(Reply::Done { version: 1 }));
    assert_eq!(shard.apply(save(1, 2, 1), &[]), ok(Reply::Done { version: 2 }));
    assert_eq!(shard.apply(commit(1, 99), &[]), ok(Reply::VersionConflict { version: 2 }));
    assert_eq!(committed(&mut shard), Some(10));
    let summary = GroupSummary {
        version: 2,
        kind: GroupKind::Consumer,
        epoch: 2,
        members: 1,
        protocol: "consumer".to_owned(),
        saved_ms: 1_000,
        is_counted: false,
    };
    let found = read::group(&shard.rows, shard.space, "billing").expect("rows are readable");
    assert_eq!(found, Some((summary.clone(), vec![1, 2, 3].into())));
    let listed = read::groups(&shard.rows, shard.space, "", 9).expect("rows are readable");
    assert_eq!(listed, [("billing".to_owned(), summary)]);
    assert_eq!(
        read::groups(&shard.rows, shard.space, "billing", 9).expect("rows are readable"),
        []
    );
}

#[test]
fn a_copy_replaces_neither_a_commit_nor_a_newer_copy() {
    let mut shard = Shard::new(1);
    shard.apply(save(0, 1, 0), &[]).expect("the group is new");
    let copy = |copied_ms, offset| {
        let Command::Commit { group, offsets, .. } = commit(1, offset) else { unreachable!() };
        Command::Copy { group, copied_ms, offsets, permanent_max: None }
    };
    for (command, expected) in [
        (copy(50, 10), 10),
        (copy(40, 20), 10),
        (copy(60, 5), 5),
        (commit(1, 7), 7),
        (copy(i64::MAX, 30), 7),
    ] {
        assert_eq!(shard.apply(command, &[]), ok(Reply::Done { version: 1 }));
        assert_eq!(committed(&mut shard), Some(expected));
    }
}

#[test]
fn a_deleted_group_leaves_no_rows() {
    let mut shard = Shard::new(1);
    let before = shard.hash();
    shard.apply(save(0, 1, 0), &[]).expect("the group is new");
    shard.apply(commit(1, 10), &[]).expect("the group exists");
    let all = |shard: &Shard| read::all_committed(&shard.rows, shard.space, "billing").unwrap();
    shard.write();
    let expected = CommittedOffset {
        offset: 10,
        leader_epoch: Some(4),
        metadata: "so far".to_owned(),
        committed_ms: 1_000,
        ..CommittedOffset::default()
    };
    assert_eq!(all(&shard), [(PARTITION, expected)]);
    let delete_offsets = Command::DeleteOffsets {
        group: "billing".to_owned(),
        version: 1,
        partitions: vec![PARTITION],
    };
    assert_eq!(shard.apply(delete_offsets, &[]), ok(Reply::Done { version: 1 }));
    assert_eq!(committed(&mut shard), None);
    shard.apply(commit(1, 11), &[]).expect("the group exists");
    let delete = Command::Delete { group: "billing".to_owned(), version: 1 };
    assert_eq!(shard.apply(delete, &[]), ok(Reply::Done { version: 0 }));
    assert_eq!(shard.hash(), before);
}

#[test]
fn name_length_and_offset_count_are_limited() {
    let mut shard = Shard::new(1);
    for group in [String::new(), "x".repeat(32_768)] {
        let outcome = shard.apply(Command::Delete { group, version: 0 }, &[]);
        assert!(matches!(outcome, Err(Rejection::InvalidArgument { .. })), "{outcome:?}");
    }
    let partitions = vec![PARTITION; crate::group::OFFSETS_MAX + 1];
    let outcome =
        shard.apply(Command::DeleteOffsets { group: "a".to_owned(), version: 0, partitions }, &[]);
    assert!(matches!(outcome, Err(Rejection::InvalidArgument { .. })), "{outcome:?}");
}

/// The mapping from group names to shards must never change, or groups would lose their committed
/// offsets.
#[test]
fn a_group_is_always_on_the_same_shard() {
    let shards: Vec<ShardId> =
        ["a", "billing", "order-processing-group"].iter().map(|name| shard_of(name, 8)).collect();
    assert_eq!(shards, [ShardId(1), ShardId(1), ShardId(8)]);
}

/// Compares the encodings with a checked-in file. Changing a line of that file breaks existing
/// data.
#[test]
fn rows_and_commands_are_frozen() {
    let mut shard = Shard::new(1);
    let commands = [save(0, 1, 2), commit(1, 10)];
    let mut text = String::new();
    for command in commands {
        let bytes = shard::Command::from(command.clone()).encode();
        text += &format!("{}\n", hex(&bytes));
        shard.apply(command, &[]).expect("the command is valid");
    }
    shard.write();
    for (key, value) in shard.rows.all() {
        text += &format!("{} {}\n", hex(&key), hex(&value));
    }
    assert_eq!(text, include_str!("groups/frozen.txt"), "the encoding changed to:\n{text}");
}

#[test]
fn a_listing_of_long_names_ends_early_and_counts_as_full() {
    let mut shard = Shard::new(1);
    for number in 0..300 {
        let Command::Save(save) = save(0, 1, 0) else { unreachable!() };
        let group = format!("{number:03}{}", "g".repeat(32_000));
        shard.apply(Command::Save(SaveGroup { group, ..save }), &[]).unwrap();
    }
    shard.write();
    let first = read::listing(&shard.rows, shard.space, "", 1_000).unwrap();
    assert!(first.len() < 300 && read::is_full_listing(&first, 1_000));
    let rest = read::listing(&shard.rows, shard.space, &first.last().unwrap().0, 1_000).unwrap();
    assert!(first.len() + rest.len() == 300 && !read::is_full_listing(&rest, 1_000));
}
