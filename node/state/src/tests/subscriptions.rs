//! Tests of durable subscriptions: their catalog rows, and their positions in the data shards.

use std::fmt::Write as _;

use bytes::Bytes;
use kontiki_storage::id::{Offset, PartitionId, SubscriptionId, TopicId};
use kontiki_storage::key;
use kontiki_storage::payload::PayloadRef;

use super::frozen::hex;
use super::{Shard, spec};
use crate::catalog::{self, CreateSubscription, InitCluster, Limits, RequestId, Start};
use crate::filter::{FILTER_BYTES_MAX, FilterText, Language, PatternSyntax};
use crate::partition::{
    Append, Attributes, BatchHeader, Command, CommitPosition, POSITIONS_MAX, Position, PositionKey,
    Reply, read,
};
use crate::rejection::Rejection;
use crate::settings::Settings;
use crate::shard::{self, encode_outcome};

const PARTITION: PartitionId = PartitionId(7);
const ONE: SubscriptionId = SubscriptionId(3);
const OTHER: SubscriptionId = SubscriptionId(4);

fn bootstrapped() -> Shard {
    let mut shard = Shard::new(0);
    let init = InitCluster {
        cluster_id: "kontiki".to_owned(),
        shard_count: 2,
        replication_factor: 1,
        nodes: vec![spec(1, 1, None)],
        catalog_nodes: vec![kontiki_storage::id::NodeId(1)],
        limits: Limits::default(),
        feature_level: catalog::FeatureLevel(1),
    };
    shard.apply(catalog::Command::InitCluster(init), &[]).unwrap();
    shard
}

fn create(name: &str, request: u8) -> CreateSubscription {
    CreateSubscription {
        name: name.to_owned(),
        pattern: "orders.*".to_owned(),
        syntax: PatternSyntax::Nats,
        filter: Some(FilterText { language: Language::Cel, text: "true".to_owned() }),
        start: Start::Timestamp(1_700_000_000_000),
        request: Some(RequestId([request; 16])),
        feed: None,
    }
}

fn created(shard: &mut Shard, create: CreateSubscription) -> Result<(u64, bool), Rejection> {
    let reply = shard.apply(catalog::Command::CreateSubscription(create), &[])?;
    let shard::Reply::Catalog(catalog::Reply::SubscriptionCreated { subscription, existed }) =
        reply
    else {
        panic!("{reply:?}");
    };
    Ok((subscription.0, existed))
}

#[test]
fn names_are_unique_and_ids_are_never_reused() {
    let mut shard = bootstrapped();
    assert_eq!(created(&mut shard, create("all", 1)), Ok((2, false)));
    assert_eq!(created(&mut shard, create("all", 1)), Ok((2, true)), "a retry");
    let exists = Rejection::SubscriptionExists("all".to_owned());
    assert_eq!(created(&mut shard, create("all", 2)), Err(exists));
    assert_eq!(created(&mut shard, create("more", 2)), Ok((3, false)));
    let delete = || catalog::Command::DeleteSubscription { name: "all".to_owned() };
    assert_eq!(shard.apply(delete(), &[]), Ok(shard::Reply::Catalog(catalog::Reply::Done)));
    let unknown = Rejection::UnknownSubscription("all".to_owned());
    assert_eq!(shard.apply(delete(), &[]), Err(unknown));
    assert_eq!(created(&mut shard, create("all", 1)), Ok((5, false)), "a new subscription");
    shard.reload();
    let catalog = shard.machine.catalog().unwrap();
    let names: Vec<&str> = catalog.subscriptions_after("").map(|row| row.name.as_str()).collect();
    assert_eq!(names, ["all", "more"]);
    assert_eq!(catalog.subscription(SubscriptionId(2)), None);
}

#[test]
fn invalid_names_and_oversized_arguments_are_rejected() {
    let mut shard = bootstrapped();
    let long = FilterText { language: Language::Cel, text: "x".repeat(FILTER_BYTES_MAX + 1) };
    for invalid in [
        create("", 1),
        create("a b", 1),
        CreateSubscription { pattern: "x".repeat(256), ..create("a", 1) },
        CreateSubscription { filter: Some(long), ..create("a", 1) },
    ] {
        let rejection = created(&mut shard, invalid).unwrap_err();
        assert_eq!(rejection.code(), 3, "{rejection}");
    }
}

fn feed(name: &str, change: impl FnOnce(&mut catalog::Feed)) -> CreateSubscription {
    let mut feed = catalog::Feed { queue: "jobs".to_owned(), ..catalog::Feed::default() };
    change(&mut feed);
    CreateSubscription { feed: Some(Box::new(feed)), ..create(name, 1) }
}

#[test]
fn a_feed_needs_its_feature_level_and_bounded_fields() {
    let mut shard = bootstrapped();
    let rejection = created(&mut shard, feed("a", |_| {})).unwrap_err();
    assert!(rejection.to_string().contains("at least 8 for feeds"), "{rejection}");
    let level = catalog::FeatureLevel::EVENTS;
    shard.apply(catalog::Command::SetFeatureLevel { level }, &[]).unwrap();
    for invalid in [
        feed("a", |feed| feed.queue.clear()),
        feed("a", |feed| feed.label = "x".repeat(catalog::FEED_LABEL_BYTES_MAX + 1)),
        feed("a", |feed| feed.events.stream.values = vec!["x".repeat(100); 100]),
    ] {
        assert_eq!(created(&mut shard, invalid).unwrap_err().code(), 3);
    }
    created(&mut shard, feed("a", |_| {})).unwrap();
}

#[test]
fn a_new_label_changes_nothing_else_and_survives_a_reload() {
    let mut shard = bootstrapped();
    let level = catalog::FeatureLevel::EVENTS;
    shard.apply(catalog::Command::SetFeatureLevel { level }, &[]).unwrap();
    let (id, _) = created(&mut shard, feed("a", |feed| feed.start_offset = Some(7))).unwrap();
    created(&mut shard, create("plain", 2)).unwrap();
    let mut set = |name: &str, label: String| {
        let command = catalog::Command::SetFeedLabel { name: name.to_owned(), label };
        shard.apply(command, &[]).err().map(|rejection| rejection.code())
    };
    assert_eq!(set("a", "new".to_owned()), None);
    assert_eq!(set("a", "x".repeat(catalog::FEED_LABEL_BYTES_MAX + 1)), Some(3));
    assert_eq!([set("plain", String::new()), set("b", String::new())], [Some(3), Some(268)]);
    shard.reload();
    let row = shard.machine.catalog().unwrap().subscription(SubscriptionId(id)).unwrap();
    let expected = feed("a", |feed| (feed.start_offset, feed.label) = (Some(7), "new".to_owned()));
    assert_eq!(row.feed, expected.feed);
}

#[test]
fn a_new_owner_needs_its_feature_level_and_keeps_the_id_of_the_feed() {
    let mut shard = bootstrapped();
    let level = catalog::FeatureLevel::EVENTS;
    shard.apply(catalog::Command::SetFeatureLevel { level }, &[]).unwrap();
    let (id, _) = created(&mut shard, feed("a", |_| {})).unwrap();
    created(&mut shard, feed("persistent", |feed| feed.is_exact = true)).unwrap();
    let ann = catalog::FeedOwner { user: "ann".to_owned(), roles: Vec::new(), created_ms: Some(1) };
    let set = |name: &str| catalog::Command::SetFeedOwner(name.into(), Some(Box::new(ann.clone())));
    assert!(shard.apply(set("a"), &[]).unwrap_err().to_string().contains("at least 12"));
    let level = catalog::FeatureLevel::FEED_OWNERS;
    shard.apply(catalog::Command::SetFeatureLevel { level }, &[]).unwrap();
    shard.apply(set("a"), &[]).unwrap();
    assert_eq!(shard.apply(set("persistent"), &[]).unwrap_err().code(), 3);
    shard.reload();
    let row = shard.machine.catalog().unwrap().subscription(SubscriptionId(id)).unwrap();
    assert_eq!(row.feed, feed("a", |feed| feed.owner = Some(ann)).feed);
}

/// Returns a shard with one partition of ten records.
fn shard_with_records() -> Shard {
    let mut shard = Shard::new(1);
    let create = Command::CreatePartition {
        partition: PARTITION,
        topic: TopicId(1),
        settings: Settings::default(),
        settings_version: 1,
        queue: None,
        level: None,
    };
    shard.apply(create, &[]).unwrap();
    let header = BatchHeader {
        record_count: 10,
        last_offset_delta: 9,
        base_timestamp: 1_000,
        max_timestamp: 1_000,
        bytes: 1,
        attributes: Attributes::default(),
        producer: None,
    };
    let append = Append { partition: PARTITION, payload: 0, header, leader_term: None };
    let payload = PayloadRef::Inline(Bytes::from_static(b"x"));
    shard.apply(Command::Append(append), &[payload]).unwrap();
    shard
}

fn commit_at(subscription: SubscriptionId, offset: u64, reset: bool) -> CommitPosition {
    let offset = Offset(offset);
    CommitPosition {
        partition: PARTITION,
        subscription,
        offset,
        reset,
        generation: 0,
        is_newer: false,
        skipped: None,
    }
}

fn changed(shard: &mut Shard, command: Command) -> u32 {
    let reply = shard.apply(command, &[]).unwrap();
    let shard::Reply::Partition(Reply::Positions { changed }) = reply else {
        panic!("{reply:?}");
    };
    changed
}

fn position(shard: &mut Shard, subscription: SubscriptionId) -> Option<u64> {
    shard.write();
    let found = read::position(&shard.rows, shard.space, PARTITION, subscription).unwrap();
    found.map(|position| position.offset.0)
}

#[test]
fn a_position_moves_backward_only_on_a_reset() {
    let mut shard = shard_with_records();
    let both = vec![commit_at(ONE, 5, false), commit_at(OTHER, 0, false)];
    assert_eq!(changed(&mut shard, Command::CommitPositions(both)), 2);
    // Within one command, each commit is compared with the result of the previous one, so only 7
    // takes effect.
    let some = vec![commit_at(ONE, 4, false), commit_at(ONE, 7, false), commit_at(ONE, 6, false)];
    assert_eq!(changed(&mut shard, Command::CommitPositions(some)), 1);
    assert_eq!(position(&mut shard, ONE), Some(7));
    assert_eq!(changed(&mut shard, Command::CommitPositions(vec![commit_at(ONE, 2, false)])), 0);
    assert_eq!(changed(&mut shard, Command::CommitPositions(vec![commit_at(ONE, 2, true)])), 1);
    assert_eq!(position(&mut shard, ONE), Some(2));
    assert_eq!(changed(&mut shard, Command::CommitPositions(vec![commit_at(ONE, 99, false)])), 1);
    assert_eq!(position(&mut shard, ONE), Some(10), "clamped to the end offset");
    assert_eq!(position(&mut shard, OTHER), Some(0));
}

#[test]
fn commits_from_before_a_reset_are_ignored() {
    let mut shard = shard_with_records();
    let of =
        |generation, offset, reset| CommitPosition { generation, ..commit_at(ONE, offset, reset) };
    let mut commit = |commit| {
        let changed = changed(&mut shard, Command::CommitPositions(vec![commit]));
        (changed, position(&mut shard, ONE).unwrap())
    };
    assert_eq!(commit(of(1, 8, false)), (1, 8));
    assert_eq!(commit(of(3, 2, true)), (1, 2));
    assert_eq!(commit(of(1, 9, false)), (0, 2), "a late commit of an earlier generation");
    assert_eq!(commit(of(2, 9, true)), (0, 2), "a late reset of an earlier generation");
    assert_eq!(commit(of(0, 9, false)), (0, 2));
    assert_eq!(commit(of(3, 4, false)), (1, 4));
    assert_eq!(commit(of(3, 2, true)), (0, 4), "a duplicate reset");
    assert_eq!(commit(of(4, 5, false)), (1, 5));
    assert_eq!(commit(of(3, 6, false)), (1, 6), "this commit undoes no reset");
    assert_eq!(commit(of(5, 6, true)), (1, 6));
    assert_eq!(commit(of(4, 7, false)), (0, 6));
}

#[test]
fn positions_are_deleted_with_their_partition_or_subscription() {
    let mut shard = shard_with_records();
    let elsewhere = CommitPosition { partition: PartitionId(8), ..commit_at(ONE, 5, false) };
    let commits = vec![commit_at(ONE, 5, false), elsewhere, commit_at(OTHER, 6, false)];
    assert_eq!(
        changed(&mut shard, Command::CommitPositions(commits)),
        2,
        "partition 8 does not exist"
    );
    shard.write();
    let of = |subscription| PositionKey { partition: PARTITION, subscription };
    let all = |shard: &Shard, after| read::positions(&shard.rows, shard.space, after, 10).unwrap();
    assert_eq!(all(&shard, None), [of(ONE), of(OTHER)]);
    assert_eq!(all(&shard, Some(of(ONE))), [of(OTHER)]);
    let delete = || Command::DeletePositions(vec![of(ONE)]);
    assert_eq!(changed(&mut shard, delete()), 1);
    assert_eq!(changed(&mut shard, delete()), 0);
    assert_eq!((position(&mut shard, ONE), position(&mut shard, OTHER)), (None, Some(6)));
    shard.apply(Command::DeletePartition { partition: PARTITION, limit: 1 }, &[]).unwrap();
    shard.write();
    assert_eq!(all(&shard, None), []);
    assert_eq!(changed(&mut shard, Command::CommitPositions(vec![commit_at(ONE, 1, false)])), 0);
}

#[test]
fn too_many_positions_in_one_command_are_rejected() {
    let mut shard = shard_with_records();
    let many = vec![commit_at(ONE, 1, false); POSITIONS_MAX + 1];
    let rejection = shard.apply(Command::CommitPositions(many), &[]).unwrap_err();
    assert_eq!(rejection.code(), 3);
    let some = vec![commit_at(ONE, 1, false); POSITIONS_MAX];
    assert_eq!(changed(&mut shard, Command::CommitPositions(some)), 1);
}

/// The encodings of format version 1 must never change, or existing Raft logs would become
/// unreadable.
#[test]
fn encoding_is_frozen() {
    let all = CreateSubscription {
        syntax: PatternSyntax::Amqp,
        filter: None,
        start: Start::Latest,
        request: None,
        ..create("all", 1)
    };
    let of = PositionKey { partition: PARTITION, subscription: ONE };
    let later = CommitPosition { generation: 6, ..commit_at(ONE, 5, true) };
    let commands: [shard::Command; 6] = [
        catalog::Command::CreateSubscription(create("all", 1)).into(),
        catalog::Command::CreateSubscription(all).into(),
        catalog::Command::DeleteSubscription { name: "all".to_owned() }.into(),
        Command::CommitPositions(vec![commit_at(ONE, 5, true)]).into(),
        Command::CommitPositions(vec![later]).into(),
        Command::DeletePositions(vec![of]).into(),
    ];
    let mut text = String::new();
    for command in commands {
        let bytes = command.encode();
        assert_eq!(shard::Command::decode(&bytes), Ok(command));
        writeln!(text, "command {}", hex(&bytes)).unwrap();
    }
    let created = catalog::Reply::SubscriptionCreated { subscription: ONE, existed: true };
    let replies =
        [shard::Reply::Catalog(created), shard::Reply::Partition(Reply::Positions { changed: 2 })];
    for reply in replies {
        writeln!(text, "reply {}", hex(&encode_outcome(&Ok(reply)))).unwrap();
    }
    let mut catalog = bootstrapped();
    write_subscription_row(&mut catalog);
    let mut partitions = shard_with_records();
    changed(&mut partitions, Command::CommitPositions(vec![commit_at(ONE, 5, false)]));
    partitions.write();
    let subscription = key::subscription(catalog.space, SubscriptionId(2));
    let position = key::position(partitions.space, PARTITION, ONE);
    assert_eq!(key::position_of(&position), Some((PARTITION, ONE)));
    // Also cover the row of a position that a consumer has reset: only such a row has the
    // `generation` field.
    let mut reset = shard_with_records();
    changed(&mut reset, Command::CommitPositions(vec![later]));
    reset.write();
    let all = [(&catalog, subscription), (&partitions, position.clone()), (&reset, position)];
    for (shard, expected_key) in all {
        let rows = shard.rows.all();
        let (row_key, value) = rows.iter().find(|(row_key, _)| *row_key == expected_key).unwrap();
        writeln!(text, "row {} {}", hex(row_key), hex(value)).unwrap();
    }
    let frozen = include_str!("subscriptions.txt");
    assert!(text == frozen, "the encoding changed to:\n\n{text}");
}

fn write_subscription_row(shard: &mut Shard) {
    created(shard, create("all", 1)).unwrap();
    shard.write();
}

#[test]
fn a_position_records_its_commit_time() {
    let mut shard = shard_with_records();
    shard.stamp.time_ms = 5_000;
    changed(&mut shard, Command::CommitPositions(vec![commit_at(ONE, 5, false)]));
    shard.write();
    let found = read::position(&shard.rows, shard.space, PARTITION, ONE).unwrap();
    let (offset, committed_ms) = (Offset(5), 5_000);
    assert_eq!(found, Some(Position { offset, committed_ms, ..Position::default() }));
}
