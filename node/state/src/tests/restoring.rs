//! Tests of restoring a shard's rows from a backup into another cluster.

mod standby;
mod users;

use bytes::Bytes;
use kontiki_storage::id::{
    Offset, PartitionId, ProducerId, SegmentId, ShardId, SubscriptionId, TopicId,
};
use kontiki_storage::key;
use kontiki_storage::payload::{PayloadLocation, PayloadRef};
use kontiki_storage::row::BatchRow;

use super::{Shard, spec};
use crate::catalog::{
    Bind, Command as C, Component, CreateExchange, CreateSubscription, CreateTopic, Destination,
    ExchangeKind, FeatureLevel, InitCluster, Limits, Parameter, ParameterKey, Route, Start,
};
use crate::era::Era;
use crate::filter::PatternSyntax;
use crate::group;
use crate::partition::{
    self, Append, Attributes, BatchHeader, Partitions, ProducerEpoch, ProducerStamp, Sequence, read,
};
use crate::queue::QueueSettings;
use crate::rejection::Rejection;
use crate::restore::{BackupId, NewEra, QueueEnds, RestoreCommand, RestoreStatus, RestoredRow};
use crate::settings::{Overrides, Settings};
use crate::shard::{Outcome, Reply};

const BACKUP: BackupId = BackupId([7; 16]);
const PARTITION: PartitionId = PartitionId(7);

/// Splits a shard's rows into backup parts, each with its payloads.
pub(super) fn parts(from: &mut Shard) -> Vec<(RestoreCommand, Vec<PayloadRef>)> {
    from.write();
    let rows = from.rows.all();
    let rows: Vec<_> =
        rows.iter().filter(|(key, _)| key::is_backed_up(key::strip_space(key))).collect();
    let part = |(number, rows): (u64, &[&(Bytes, Bytes)])| {
        let mut payloads = Vec::new();
        let row = |(key, value): &&(Bytes, Bytes)| {
            let row = key::owns_payload(key).then(|| BatchRow::decode(value).unwrap().payload);
            let stored = row.filter(|payload| matches!(payload, PayloadRef::Stored(_)));
            let payload = stored.is_some();
            // Simulate the new cluster storing each payload in a different segment file.
            payloads.extend(stored.map(|stored| {
                let PayloadRef::Stored(at) = stored else { panic!("{stored:?}") };
                PayloadRef::Stored(PayloadLocation { segment: SegmentId(99), ..at })
            }));
            RestoredRow { key: key::strip_space(key).to_vec(), value: value.to_vec(), payload }
        };
        let rows = rows.iter().map(row).collect();
        (RestoreCommand::Part { backup: BACKUP, number, rows }, payloads)
    };
    (0..).zip(rows.chunks(3)).map(part).collect()
}

fn restore_status(outcome: Outcome) -> RestoreStatus {
    match outcome {
        Ok(Reply::Restored(done)) => done,
        other => panic!("{other:?}"),
    }
}

impl Shard {
    /// Restores a backup of this shard into `new`. With `reload`, `new` is reloaded from storage
    /// after every part; otherwise the restored rows stay in its pending write batch.
    pub(crate) fn restored_into(&mut self, new: Self, reload: bool) -> Self {
        self.restored_in_era(new, reload, None)
    }

    pub(crate) fn restored_in_era(
        &mut self,
        mut new: Self,
        reload: bool,
        era: Option<NewEra>,
    ) -> Self {
        restore_status(new.apply(RestoreCommand::Begin { backup: BACKUP }, &[]));
        let parts = parts(self);
        for (part, payloads) in &parts {
            restore_status(new.apply(part.clone(), payloads));
            if reload {
                new.reload();
            }
        }
        let parts = parts.len() as u64;
        let all =
            restore_status(new.apply(RestoreCommand::Finish { backup: BACKUP, parts, era }, &[]));
        assert_eq!(all, RestoreStatus { parts, finished: true });
        new
    }
}

/// Returns a shard's partitions without their leader epochs, so that shards of different clusters
/// can be compared.
fn comparable(shard: &Shard) -> Partitions {
    let mut partitions = shard.machine.partitions().unwrap().clone();
    let ids: Vec<PartitionId> = partitions.iter().map(|(id, _)| id).collect();
    ids.into_iter().for_each(|id| partitions.row_mut(id).epochs.clear());
    partitions
}

fn same_state(one: &Shard, other: &Shard) -> bool {
    comparable(one).same_state(&comparable(other))
        && one.machine.queues().unwrap().same_state(other.machine.queues().unwrap())
}

fn append(shard: &mut Shard, sequence: i32, payload: PayloadRef) -> partition::BatchAppendReply {
    let header = BatchHeader {
        record_count: 2,
        last_offset_delta: 1,
        base_timestamp: 5,
        max_timestamp: 6,
        bytes: u32::try_from(payload.len()).unwrap(),
        attributes: Attributes::default(),
        producer: Some(ProducerStamp {
            id: ProducerId(3),
            epoch: ProducerEpoch(0),
            base_sequence: Sequence(sequence),
        }),
    };
    let append = Append { partition: PARTITION, payload: 0, header, leader_term: None };
    match shard.apply(partition::Command::Append(append), &[payload]) {
        Ok(Reply::Partition(partition::Reply::Appended(appended))) => appended,
        other => panic!("{other:?}"),
    }
}

fn shard_with_records() -> Shard {
    let mut shard = Shard::new(1);
    shard.stamp.term = 9;
    let create = partition::Command::CreatePartition {
        partition: PARTITION,
        topic: TopicId(1),
        settings: Settings::default(),
        settings_version: 1,
        queue: None,
        level: Some(FeatureLevel::NEWEST),
    };
    shard.apply(create, &[]).unwrap();
    for number in 0..4 {
        let at = PayloadLocation {
            segment: SegmentId(1),
            offset: u32::try_from(number).unwrap(),
            length: 5_000,
            crc: 1,
        };
        append(&mut shard, number * 4, PayloadRef::Inline("small".into()));
        append(&mut shard, number * 4 + 2, PayloadRef::Stored(at));
    }
    shard
}

#[test]
fn a_restored_log_keeps_its_offsets_and_producer_state() {
    for reload in [false, true] {
        let mut old = shard_with_records();
        let mut new = old.restored_into(Shard::new(1), reload);
        assert!(same_state(&old, &new));
        // Append right after the restore, when the restored rows may not be written to storage yet.
        let duplicate = append(&mut new, 14, PayloadRef::Inline("other".into()));
        assert_eq!((duplicate.duplicate, duplicate.base_offset), (true, Offset(14)));
        let next = append(&mut new, 16, PayloadRef::Inline("small".into()));
        assert_eq!((next.duplicate, next.base_offset), (false, Offset(16)));
        new.reload();
        assert_eq!(new.rows.live.len(), 4, "each payload has an owner row");
        assert!(new.rows.live.keys().all(|at| at.segment == SegmentId(99)));
        assert_eq!(read::level(&new.rows, new.space).unwrap(), FeatureLevel::NEWEST);
    }
}

#[test]
fn a_shard_rejects_other_commands_until_the_restore_finishes() {
    let mut old = shard_with_records();
    let mut new = Shard::new(1);
    new.apply(partition::Command::RaiseLevel { level: FeatureLevel::NEWEST }, &[]).unwrap();
    restore_status(new.apply(RestoreCommand::Begin { backup: BACKUP }, &[]));
    let expire = || partition::Command::Expire { limit: 1 };
    for (part, payloads) in parts(&mut old) {
        assert_eq!(new.apply(expire(), &[]), Err(Rejection::Restoring(ShardId(1))));
        let early = new.apply(RestoreCommand::Finish { backup: BACKUP, parts: 99, era: None }, &[]);
        assert!(early.is_err());
        let status = restore_status(new.apply(part.clone(), &payloads));
        // A retry after a lost response.
        assert_eq!(restore_status(new.apply(part, &payloads)), status);
        new.reload();
    }
    let used = old.apply(RestoreCommand::Begin { backup: BACKUP }, &[]);
    assert!(matches!(used, Err(Rejection::NotRestorable(_))), "{used:?}");
}

#[test]
fn invalid_rows_are_rejected_without_changes() {
    let mut old = shard_with_records();
    let mut new = Shard::new(1);
    restore_status(new.apply(RestoreCommand::Begin { backup: BACKUP }, &[]));
    new.write();
    for (part, payloads) in parts(&mut old) {
        let RestoreCommand::Part { rows, .. } = part else { panic!("{part:?}") };
        for row in rows {
            let cut = RestoredRow { value: row.value[..1].to_vec(), ..row.clone() };
            let applied = RestoredRow { key: vec![1], ..row.clone() };
            let bare = RestoredRow { payload: true, ..row };
            for rows in [vec![cut], vec![applied], vec![bare; payloads.len() + 1]] {
                let part = RestoreCommand::Part { backup: BACKUP, number: 0, rows };
                let outcome = new.apply(part, &payloads);
                assert!(matches!(outcome, Err(Rejection::InvalidArgument { .. })), "{outcome:?}");
                assert!(new.batch.is_empty());
            }
        }
    }
}

fn bootstrapped(cluster_id: &str) -> Shard {
    bootstrapped_at(cluster_id, FeatureLevel::NEWEST)
}

fn bootstrapped_at(cluster_id: &str, feature_level: FeatureLevel) -> Shard {
    let mut shard = Shard::new(0);
    let init = InitCluster {
        cluster_id: cluster_id.to_owned(),
        shard_count: 2,
        replication_factor: 1,
        nodes: vec![spec(1, 1, None)],
        catalog_nodes: vec![kontiki_storage::id::NodeId(1)],
        limits: Limits::default(),
        feature_level,
    };
    shard.apply(C::InitCluster(init), &[]).unwrap();
    shard
}

fn topic(name: &str, queue: Option<QueueSettings>) -> C {
    C::CreateTopic(CreateTopic {
        name: name.to_owned(),
        partitions: 1,
        overrides: Overrides::default(),
        request: None,
        validate_only: false,
        queue,
    })
}

fn subscription(name: &str) -> C {
    C::CreateSubscription(CreateSubscription {
        name: name.to_owned(),
        pattern: "*".to_owned(),
        syntax: PatternSyntax::Nats,
        filter: None,
        start: Start::Earliest,
        request: None,
        feed: None,
    })
}

fn catalog() -> Shard {
    let mut shard = bootstrapped("old");
    let limits = Limits { topics_max: 77, ..Limits::default() };
    let exchange = CreateExchange {
        name: "all".to_owned(),
        kind: ExchangeKind::Fanout,
        alternate: None,
        internal: false,
        auto_delete: false,
        delayed: false,
        labels: Default::default(),
    };
    let route = Route {
        source: "all".to_owned(),
        destination: Destination::Queue(TopicId(1)),
        key: String::new(),
        syntax: PatternSyntax::Amqp,
        arguments: Vec::new(),
    };
    for command in [
        C::SetLimits { limits },
        topic("jobs", Some(QueueSettings::default())),
        topic("letters", None),
        C::CreateExchange(exchange),
        C::Bind(Bind { route, filter: None, labels: Default::default() }),
        subscription("reader"),
        C::SetParameter(Parameter {
            key: ParameterKey::new(Component::Permission, "/", "ann"),
            value: "{}".to_owned(),
        }),
        C::SetParameter(Parameter {
            key: ParameterKey::new(Component::Owner, "/", "queue jobs"),
            value: r#""shop""#.to_owned(),
        }),
        C::DeleteTopic { topic: TopicId(2) },
        C::AllocateProducerIds { count: 50 },
    ] {
        shard.apply(command, &[]).unwrap();
    }
    shard
}

#[test]
fn a_catalog_is_restored_atomically_into_another_cluster() {
    for reload in [false, true] {
        let mut old = catalog();
        let mut new = old.restored_into(bootstrapped("new"), reload);
        new.reload();
        let (source, restored) = (old.machine.catalog().unwrap(), new.machine.catalog().unwrap());
        assert!(source.topics().eq(restored.topics()) && source.routes() == restored.routes());
        assert!(source.subscriptions_after("").eq(restored.subscriptions_after("")));
        assert_eq!(source.parameters(), restored.parameters());
        assert_eq!(restored.access().permissions("ann").count(), 1);
        let cluster = restored.cluster().unwrap();
        assert_eq!((cluster.cluster_id.as_str(), cluster.limits.topics_max), ("new", 77));
        assert_eq!(restored.nodes().count(), 1);
        assert!(restored.version() > source.version(), "subscription IDs derive from the version");
        assert_eq!(
            (restored.next_topic(), restored.next_producer()),
            (TopicId(3), source.next_producer())
        );
        new.apply(topic("letters", None), &[]).unwrap();
        new.apply(subscription("other"), &[]).unwrap();
    }
}

#[test]
fn an_existing_user_takes_the_restored_feeds_of_its_name_unless_their_owner_was_deleted() {
    use crate::catalog::{CreateUser, Feed, FeedOwner};

    let create_ann = |shard: &mut Shard| {
        let ann = CreateUser { name: "ann".into(), password: None, roles: Vec::new(), quota: None };
        shard.apply(C::CreateUser(ann), &[]).unwrap();
        shard.machine.catalog().unwrap().access().user("ann").unwrap().created_ms
    };
    let (mut old, mut new) = (catalog(), bootstrapped("new"));
    new.stamp.time_ms += 1;
    let (old_ms, new_ms) = (create_ann(&mut old), create_ann(&mut new));
    assert_ne!(old_ms, new_ms);
    for (name, created_ms) in [("active", Some(old_ms)), ("deleted", Some(-1))] {
        let C::CreateSubscription(mut create) = subscription(name) else { unreachable!() };
        let owner = Some(FeedOwner { user: "ann".into(), roles: Vec::new(), created_ms });
        create.feed = Some(Box::new(Feed { queue: "jobs".into(), owner, ..Feed::default() }));
        old.apply(C::CreateSubscription(create), &[]).unwrap();
    }
    let new = old.restored_into(new, false);
    let owner_ms = |name| {
        new.machine.catalog()?.subscription_named(name)?.feed.as_ref()?.owner.as_ref()?.created_ms
    };
    assert_eq!(["active", "deleted"].map(owner_ms), [Some(new_ms), Some(-1)]);
}

#[test]
fn queues_from_before_adoption_stay_exempt_after_an_upgrade_or_a_restore() {
    let first = |shard: &Shard| shard.machine.catalog().unwrap().cluster().unwrap().adopts_from;
    let level = FeatureLevel::OWNED_DEFINITIONS;
    let mut old = bootstrapped_at("old", FeatureLevel(level.0 - 1));
    old.apply(topic("jobs", Some(QueueSettings::default())), &[]).unwrap();
    assert_eq!(first(&old.restored_into(bootstrapped("new"), true)), Some(2));
    old.apply(C::SetFeatureLevel { level }, &[]).unwrap();
    old.apply(topic("later", Some(QueueSettings::default())), &[]).unwrap();
    assert_eq!(first(&old), Some(2));
    assert_eq!(first(&old.restored_into(bootstrapped("new"), true)), Some(2));
    assert_eq!(first(&catalog().restored_into(bootstrapped("new"), true)), None);
}

#[test]
fn only_a_cluster_without_user_data_accepts_a_restore() {
    let mut old = catalog();
    let begin = || RestoreCommand::Begin { backup: BACKUP };
    let outcome = old.apply(begin(), &[]);
    let Err(Rejection::NotRestorable(text)) = outcome else { panic!("{outcome:?}") };
    assert!(text.contains(r#"queue "jobs", exchange "all", subscription "reader""#), "{text}");
    let mut new = bootstrapped("new");
    restore_status(new.apply(begin(), &[]));
    let restoring = Err(Rejection::Restoring(ShardId(0)));
    assert_eq!(new.apply(topic("early", None), &[]), restoring);
    assert_eq!(new.apply(C::AllocateProducerIds { count: 1 }, &[]), restoring);
    assert!(new.machine.catalog().unwrap().is_restoring());
    // Nodes can still join during a restore.
    new.apply(C::JoinNode(spec(2, 2, None)), &[]).unwrap();
    let none = new.apply(RestoreCommand::Finish { backup: BACKUP, parts: 0, era: None }, &[]);
    assert!(matches!(none, Err(Rejection::InvalidArgument { .. })), "{none:?}");
}

fn era(number: u64) -> Option<NewEra> {
    Some(NewEra {
        era: Era(number),
        ends: QueueEnds::from([(PartitionId(1), Offset(4))]),
        ..NewEra::default()
    })
}

#[test]
fn a_catalog_skips_the_ids_of_earlier_eras_and_keeps_its_origin() {
    let mut middle = catalog().restored_in_era(bootstrapped("middle"), false, era(9_000));
    // This cluster's clock is behind.
    let mut new = middle.restored_in_era(bootstrapped("new"), true, era(5_000));
    new.reload();
    let (source, restored) = (middle.machine.catalog().unwrap(), new.machine.catalog().unwrap());
    let cluster = restored.cluster().unwrap();
    assert_eq!((cluster.cluster_id.as_str(), cluster.origin_id()), ("new", "old"));
    let now = cluster.lineage.as_ref().unwrap().era;
    assert!(now > Era(9_000));
    for (catalog, era) in [(source, Era(9_000)), (restored, now)] {
        let next = [catalog.next_topic().0, catalog.next_producer().0, catalog.version().0];
        assert!(next.iter().all(|id| *id >= era.first_id()), "{next:?}");
        let eras = catalog.topic_named("jobs").unwrap().eras.as_ref().unwrap();
        assert_eq!([3, 4].map(|offset| eras.era_of(Offset(offset))), [Era::FIRST, era]);
    }
}

#[test]
fn a_generation_of_the_old_cluster_fences_no_consumer() {
    let subscription = SubscriptionId(1);
    let commit = |offset, reset, term: u64| {
        let (partition, offset, generation) = (PARTITION, Offset(offset), term << 32 | 1);
        let one = partition::CommitPosition {
            partition,
            subscription,
            offset,
            reset,
            generation,
            is_newer: false,
            skipped: None,
        };
        partition::Command::CommitPositions(vec![one])
    };
    let mut old = shard_with_records();
    old.apply(commit(2, true, 9), &[]).unwrap();
    let mut new = old.restored_in_era(Shard::new(1), false, era(9_000));
    let moved = new.apply(commit(5, false, 1), &[]);
    assert_eq!(moved, Ok(Reply::Partition(partition::Reply::Positions { changed: 1 })));
    new.reload();
}

#[test]
fn groups_lose_their_members_and_keep_their_offsets() {
    let (name, mut old) = ("billing".to_owned(), shard_with_records());
    let save = group::SaveGroup {
        group: name.clone(),
        version: 0,
        kind: group::GroupKind::Classic,
        epoch: 5,
        members: 2,
        protocol: "consumer".to_owned(),
        state: vec![1, 2, 3],
    };
    old.apply(group::Command::Save(save), &[]).unwrap();
    let at = group::TopicPartition { topic: TopicId(1), partition: 0 };
    let offsets = vec![group::PartitionCommit {
        topic_partition: at,
        offset: 3,
        leader_epoch: None,
        metadata: String::new(),
    }];
    let (group, permanent_max) = (name.clone(), None);
    old.apply(group::Command::Commit { group, version: 1, offsets, permanent_max }, &[]).unwrap();
    let mut fresh = Shard::new(1);
    fresh.stamp.time_ms = 9_000;
    let mut new = old.restored_in_era(fresh, false, era(9_000));
    new.reload();
    let (head, members) = group::read::group(&new.rows, new.space, &name).unwrap().unwrap();
    assert_eq!((head.members, members.len(), head.epoch), (0, 0, 5));
    assert_eq!(head.saved_ms, 9_000, "the retention of its offsets starts now");
    let committed = group::read::committed(&new.rows, new.space, &name, &[at]).unwrap();
    assert_eq!(committed[0].as_ref().map(|one| one.offset), Some(3));
}

#[test]
fn a_restore_waits_for_deletions_and_discards_their_rows() {
    let (mut new, begin) = (bootstrapped("new"), RestoreCommand::Begin { backup: BACKUP });
    new.apply(topic("test", None), &[]).unwrap();
    new.apply(C::DeleteTopic { topic: TopicId(1) }, &[]).unwrap();
    assert!(new.apply(begin.clone(), &[]).is_err());
    let purged = C::PartitionsPurged { topic: TopicId(1), partitions: vec![PartitionId(1)] };
    new.apply(purged, &[]).unwrap();
    let new = catalog().restored_in_era(new, true, era(9_000));
    assert_eq!(new.machine.catalog().unwrap().topics_from(TopicId(2)).count(), 2);

    for reload in [false, true] {
        let mut used = shard_with_records();
        let discard = RestoreCommand::DiscardUnused { backup: BACKUP, partition: PARTITION };
        assert!(!restore_status(used.apply(discard, &[])).finished, "it has records");
        assert!(used.apply(begin.clone(), &[]).is_err());
        let delete = partition::Command::DeletePartition { partition: PARTITION, limit: 1 };
        used.apply(delete, &[]).unwrap();
        let [mut clean, mut used] =
            [Shard::new(1), used].map(|new| shard_with_records().restored_into(new, reload));
        clean.reload();
        used.reload();
        assert_eq!(clean.rows.all(), used.rows.all());
        assert_eq!(used.rows.live.len(), 4, "the deleted payloads are released");
    }
}
