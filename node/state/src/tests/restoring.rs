//! Tests of restoring a shard's rows from a backup into another cluster.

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
use crate::restore::{BackupId, NewEra, QueueEnds, Restore, Restored, RestoredRow};
use crate::settings::{Overrides, Settings};
use crate::shard::{Outcome, Reply};

const BACKUP: BackupId = BackupId([7; 16]);
const PARTITION: PartitionId = PartitionId(7);

/// Splits a shard's rows into backup parts, each with its payloads.
fn parts(from: &mut Shard) -> Vec<(Restore, Vec<PayloadRef>)> {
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
            // The restoring node stores the payload at a different location.
            payloads.extend(stored.map(|stored| {
                let PayloadRef::Stored(at) = stored else { panic!("{stored:?}") };
                PayloadRef::Stored(PayloadLocation { segment: SegmentId(99), ..at })
            }));
            RestoredRow { key: key::strip_space(key).to_vec(), value: value.to_vec(), payload }
        };
        let rows = rows.iter().map(row).collect();
        (Restore::Part { backup: BACKUP, number, rows }, payloads)
    };
    (0..).zip(rows.chunks(3)).map(part).collect()
}

fn done(outcome: Outcome) -> Restored {
    match outcome {
        Ok(Reply::Restored(done)) => done,
        other => panic!("{other:?}"),
    }
}

impl Shard {
    /// Restores a backup of this shard into `new`. With `loads`, `new` is reloaded from its rows
    /// after every part; otherwise its batch is never written.
    pub(crate) fn restored_into(&mut self, new: Self, loads: bool) -> Self {
        self.restored_in_era(new, loads, None)
    }

    fn restored_in_era(&mut self, mut new: Self, loads: bool, era: Option<NewEra>) -> Self {
        done(new.apply(Restore::Begin { backup: BACKUP }, &[]));
        let parts = parts(self);
        for (part, payloads) in &parts {
            done(new.apply(part.clone(), payloads));
            if loads {
                new.reload();
            }
        }
        let parts = parts.len() as u64;
        let all = done(new.apply(Restore::Finish { backup: BACKUP, parts, era }, &[]));
        assert_eq!(all, Restored { parts, finished: true });
        new
    }
}

/// Returns the partitions without their leader epochs, which depend on the Raft group.
fn comparable(shard: &Shard) -> Partitions {
    let mut partitions = shard.machine.partitions().unwrap().clone();
    let ids: Vec<PartitionId> = partitions.iter().map(|(id, _)| id).collect();
    ids.into_iter().for_each(|id| partitions.row_mut(id).epochs.clear());
    partitions
}

fn same(one: &Shard, other: &Shard) -> bool {
    comparable(one).same(&comparable(other))
        && one.machine.queues().unwrap().same(other.machine.queues().unwrap())
}

fn append(shard: &mut Shard, sequence: i32, payload: PayloadRef) -> partition::Appended {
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

fn written() -> Shard {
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
fn a_log_goes_on_where_it_was_with_its_producers() {
    for loads in [false, true] {
        let mut old = written();
        let mut new = old.restored_into(Shard::new(1), loads);
        assert!(same(&old, &new));
        // Append in the first term of the new Raft group, possibly before the rows are written.
        let again = append(&mut new, 14, PayloadRef::Inline("other".into()));
        assert_eq!((again.duplicate, again.base_offset), (true, Offset(14)));
        let next = append(&mut new, 16, PayloadRef::Inline("small".into()));
        assert_eq!((next.duplicate, next.base_offset), (false, Offset(16)));
        new.reload();
        assert_eq!(new.rows.live.len(), 4, "each payload has an owner row");
        assert!(new.rows.live.keys().all(|at| at.segment == SegmentId(99)));
        assert_eq!(read::level(&new.rows, new.space).unwrap(), FeatureLevel::NEWEST);
    }
}

#[test]
fn until_all_is_there_a_shard_serves_nobody_else() {
    let mut old = written();
    let mut new = Shard::new(1);
    new.apply(partition::Command::Follow { level: FeatureLevel::NEWEST }, &[]).unwrap();
    done(new.apply(Restore::Begin { backup: BACKUP }, &[]));
    let expire = || partition::Command::Expire { limit: 1 };
    for (part, payloads) in parts(&mut old) {
        assert_eq!(new.apply(expire(), &[]), Err(Rejection::Restoring(ShardId(1))));
        let early = new.apply(Restore::Finish { backup: BACKUP, parts: 99, era: None }, &[]);
        assert!(early.is_err());
        let taken = done(new.apply(part.clone(), &payloads));
        // A retry after a lost response.
        assert_eq!(done(new.apply(part, &payloads)), taken);
        new.reload();
    }
    let used = old.apply(Restore::Begin { backup: BACKUP }, &[]);
    assert!(matches!(used, Err(Rejection::NotRestorable(_))), "{used:?}");
}

#[test]
fn rows_that_are_none_leave_no_trace() {
    let mut old = written();
    let mut new = Shard::new(1);
    done(new.apply(Restore::Begin { backup: BACKUP }, &[]));
    new.write();
    for (part, payloads) in parts(&mut old) {
        let Restore::Part { rows, .. } = part else { panic!("{part:?}") };
        for row in rows {
            let cut = RestoredRow { value: row.value[..1].to_vec(), ..row.clone() };
            let applied = RestoredRow { key: vec![1], ..row.clone() };
            let bare = RestoredRow { payload: true, ..row };
            for rows in [vec![cut], vec![applied], vec![bare; payloads.len() + 1]] {
                let part = Restore::Part { backup: BACKUP, number: 0, rows };
                let refused = new.apply(part, &payloads);
                assert!(matches!(refused, Err(Rejection::InvalidArgument { .. })), "{refused:?}");
                assert!(new.batch.is_empty());
            }
        }
    }
}

fn founded(cluster_id: &str) -> Shard {
    let mut shard = Shard::new(0);
    let init = InitCluster {
        cluster_id: cluster_id.to_owned(),
        shard_count: 2,
        replication_factor: 1,
        nodes: vec![spec(1, 1, None)],
        catalog_nodes: vec![kontiki_storage::id::NodeId(1)],
        limits: Limits::default(),
        feature_level: FeatureLevel::NEWEST,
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
    })
}

fn catalog() -> Shard {
    let mut shard = founded("old");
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
        C::DeleteTopic { topic: TopicId(2) },
        C::AllocateProducerIds { count: 50 },
    ] {
        shard.apply(command, &[]).unwrap();
    }
    shard
}

#[test]
fn a_catalog_appears_at_once_in_another_cluster() {
    for loads in [false, true] {
        let mut old = catalog();
        let mut new = old.restored_into(founded("new"), loads);
        new.reload();
        let (theirs, ours) = (old.machine.catalog().unwrap(), new.machine.catalog().unwrap());
        assert!(theirs.topics().eq(ours.topics()) && theirs.routes() == ours.routes());
        assert!(theirs.subscriptions_after("").eq(ours.subscriptions_after("")));
        assert_eq!(theirs.parameters(), ours.parameters());
        assert_eq!(ours.access().permissions("ann").count(), 1);
        let cluster = ours.cluster().unwrap();
        assert_eq!((cluster.cluster_id.as_str(), cluster.limits.topics_max), ("new", 77));
        assert_eq!(ours.nodes().count(), 1);
        assert!(ours.version() > theirs.version(), "subscription IDs derive from the version");
        assert_eq!((ours.next_topic(), ours.next_producer()), (TopicId(3), ProducerId(51)));
        new.apply(topic("letters", None), &[]).unwrap();
        new.apply(subscription("other"), &[]).unwrap();
    }
}

#[test]
fn only_a_cluster_that_nobody_has_used_takes_a_backup() {
    let mut old = catalog();
    let begin = || Restore::Begin { backup: BACKUP };
    let refused = old.apply(begin(), &[]);
    assert!(matches!(refused, Err(Rejection::NotRestorable(_))), "{refused:?}");
    let mut new = founded("new");
    done(new.apply(begin(), &[]));
    let restoring = Err(Rejection::Restoring(ShardId(0)));
    assert_eq!(new.apply(topic("early", None), &[]), restoring);
    assert_eq!(new.apply(C::AllocateProducerIds { count: 1 }, &[]), restoring);
    assert!(new.machine.catalog().unwrap().is_restoring());
    // Nodes can still join during a restore.
    new.apply(C::JoinNode(spec(2, 2, None)), &[]).unwrap();
    let none = new.apply(Restore::Finish { backup: BACKUP, parts: 0, era: None }, &[]);
    assert!(matches!(none, Err(Rejection::InvalidArgument { .. })), "{none:?}");
}

fn era(number: u64) -> Option<NewEra> {
    Some(NewEra { era: Era(number), ends: QueueEnds::from([(PartitionId(1), Offset(4))]) })
}

#[test]
fn a_catalog_skips_the_ids_of_earlier_eras_and_keeps_its_origin() {
    let mut middle = catalog().restored_in_era(founded("middle"), false, era(9_000));
    // This cluster's clock is behind.
    let mut new = middle.restored_in_era(founded("new"), true, era(5_000));
    new.reload();
    let (theirs, ours) = (middle.machine.catalog().unwrap(), new.machine.catalog().unwrap());
    let cluster = ours.cluster().unwrap();
    assert_eq!((cluster.cluster_id.as_str(), cluster.origin_id()), ("new", "old"));
    let now = cluster.lineage.as_ref().unwrap().era;
    assert!(now > Era(9_000));
    for (catalog, era) in [(theirs, Era(9_000)), (ours, now)] {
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
        let one = partition::CommitPosition { partition, subscription, offset, reset, generation };
        partition::Command::CommitPositions(vec![one])
    };
    let mut old = written();
    old.apply(commit(2, true, 9), &[]).unwrap();
    let mut new = old.restored_in_era(Shard::new(1), false, era(9_000));
    let moved = new.apply(commit(5, false, 1), &[]);
    assert_eq!(moved, Ok(Reply::Partition(partition::Reply::Positions { changed: 1 })));
    new.reload();
}

#[test]
fn groups_lose_their_members_and_keep_their_offsets() {
    let (name, mut old) = ("billing".to_owned(), written());
    let save = group::Save {
        group: name.clone(),
        version: 0,
        kind: group::Kind::Classic,
        epoch: 5,
        members: 2,
        protocol: "consumer".to_owned(),
        state: vec![1, 2, 3],
    };
    old.apply(group::Command::Save(save), &[]).unwrap();
    let at = group::TopicPartition { topic: TopicId(1), partition: 0 };
    let offsets =
        vec![group::Commit { at, offset: 3, leader_epoch: None, metadata: String::new() }];
    old.apply(group::Command::Commit { group: name.clone(), version: 1, offsets }, &[]).unwrap();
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
