//! Tests of the repairs, on state machines that stop at different points.

mod moves;
mod sparing;

use bytes::Bytes;
use kontiki_state::catalog::{self, CreateTopic, FeatureLevel, Feed, SharePartition, Topic};
use kontiki_state::group::{self, GroupKind, PartitionCommit, SaveGroup, TopicPartition};
use kontiki_state::partition::{self, Append, Attributes, BatchHeader};
use kontiki_state::queue::{self, Enqueue, Origin, QueueSettings};
use kontiki_state::restore::{BackupId, RestoreCommand, RestoredRow};
use kontiki_state::settings::{Overrides, Settings};
use kontiki_state::shard::Command;
use kontiki_state::transaction::{
    self, Decider, Decision, Participant, Phase, State, Step, TransactionId, Write,
};
use kontiki_storage::id::{PartitionId, SegmentId, TopicId};
use kontiki_storage::key;
use kontiki_storage::payload::{PayloadLocation, PayloadRef};
use kontiki_storage::row::BatchRow;

use super::*;

/// Returns a cluster with two empty data shards.
fn cluster() -> ClusterState {
    let shards = [1, 2].map(|id| (ShardId(id), ShardState::empty(ShardId(id)).unwrap()));
    ClusterState::new("test", shards.into()).unwrap()
}

fn header() -> BatchHeader {
    BatchHeader {
        record_count: 1,
        last_offset_delta: 0,
        base_timestamp: 0,
        max_timestamp: 0,
        bytes: 4,
        attributes: Attributes::default(),
        producer: None,
    }
}

fn append(partition: u64) -> Append {
    Append { partition: PartitionId(partition), payload: 0, header: header(), leader_term: None }
}

fn save_group(name: &str) -> group::Command {
    group::Command::Save(SaveGroup {
        group: name.to_owned(),
        version: 0,
        kind: GroupKind::Offsets,
        epoch: 0,
        members: 0,
        protocol: String::new(),
        state: Vec::new(),
    })
}

impl ClusterState {
    /// Applies a command with one payload, and requires that it is not rejected.
    #[track_caller]
    fn run(&mut self, shard: u32, command: impl Into<Command>) {
        let state = self.shards.get_mut(&ShardId(shard)).unwrap_or(&mut self.catalog);
        let payloads = vec![PayloadRef::Inline(Bytes::from_static(b"four"))];
        let reply = state.apply(state.stamp, &[(command.into().encode(), payloads)]).unwrap();
        kontiki_state::shard::decode_outcome(&reply).unwrap().unwrap();
    }

    /// Creates a topic or queue in the catalog only.
    fn declare(&mut self, name: &str, partitions: u32, queue: Option<QueueSettings>) {
        let (name, overrides) = (name.to_owned(), Overrides::default());
        let create =
            CreateTopic { name, partitions, overrides, request: None, validate_only: false, queue };
        self.run(0, catalog::Command::CreateTopic(create));
    }

    /// Creates a partition on a shard only.
    fn create(&mut self, shard: u32, topic: u64, partition: u64, queue: Option<QueueSettings>) {
        let create = partition::Command::CreatePartition {
            partition: PartitionId(partition),
            topic: TopicId(topic),
            settings: Settings::default(),
            settings_version: 1,
            queue,
            level: Some(FeatureLevel::NEWEST),
        };
        self.run(shard, create);
    }

    /// Creates the topic "t" with partition 1 on shard 1 and partition 2 on shard 2.
    fn with_topic() -> Self {
        let mut cluster = cluster();
        cluster.declare("t", 2, None);
        cluster.create(1, 1, 1, None);
        cluster.create(2, 1, 2, None);
        cluster
    }

    fn step(&mut self, shard: u32, step: Step) {
        self.run(shard, transaction::Command { steps: vec![step] });
    }

    fn end(&self, shard: u32, partition: u64) -> Option<u64> {
        let mut partitions = self.shards[&ShardId(shard)].partitions();
        partitions.find(|(id, _)| id.0 == partition).map(|(_, state)| state.log_end_offset.0)
    }

    fn repaired(&mut self) -> String {
        let mut notes = Vec::new();
        self.repair(&mut notes).unwrap();
        notes.join("\n")
    }

    /// Restores the catalog's rows into a new catalog, and returns its active topics.
    fn restored_topics(&self) -> Vec<Topic> {
        let (backup, mut new) = (BackupId([1; 16]), cluster());
        let rows = self.catalog.rows().map(Result::unwrap).map(|(row_key, value)| RestoredRow {
            key: key::strip_space(&row_key).to_vec(),
            value: value.to_vec(),
            payload: false,
        });
        new.run(0, RestoreCommand::Begin { backup });
        new.run(0, RestoreCommand::Part { backup, number: 0, rows: rows.collect() });
        new.run(0, RestoreCommand::Finish { backup, parts: 1, era: None });
        new.catalog().active_topics().cloned().collect()
    }
}

#[test]
fn consistent_shards_are_not_changed() {
    let mut cluster = ClusterState::with_topic();
    cluster.run(1, partition::Command::Append(append(1)));
    let rows = |cluster: &ClusterState| {
        let states = (0..=2).filter_map(|shard| cluster.state(ShardId(shard)));
        states.flat_map(|state| state.rows().map(Result::unwrap)).collect::<Vec<_>>()
    };
    let before = rows(&cluster);
    assert_eq!(cluster.repaired(), "");
    assert_eq!(rows(&cluster), before);
}

#[test]
fn an_older_catalog_gets_the_topics_partitions_and_settings_of_the_shards() {
    let mut cluster = ClusterState::with_topic();
    cluster.create(1, 1, 3, None);
    cluster.create(2, 2, 4, Some(QueueSettings::default()));
    let settings = Settings { retention_ms: -1, ..Settings::default() };
    let update = partition::Command::UpdateSettings {
        partition: PartitionId(2),
        settings: settings.clone(),
        settings_version: 2,
        queue: None,
    };
    cluster.run(2, update);
    let notes = cluster.repaired();
    assert!(notes.contains("queue \"recovered-2\" was missing from the catalog"), "{notes}");
    let topics = cluster.restored_topics();
    let summary = topics.iter().map(|it| (&it.name[..], it.partitions.len(), it.queue.is_some()));
    assert_eq!(summary.collect::<Vec<_>>(), [("recovered-2", 1, true), ("t", 3, false)]);
    assert_eq!((topics[1].settings(), topics[1].settings_version), (settings, 2));
}

#[test]
fn a_rebuilt_topic_without_retention_keeps_its_records_after_a_reset() {
    for (retention_ms, after_reset) in [(-1, Some(-1)), (1_000, None)] {
        let mut cluster = cluster();
        cluster.run(0, catalog::Command::SetFeatureLevel { level: FeatureLevel::NEWEST });
        cluster.create(1, 1, 1, None);
        let update = partition::Command::UpdateSettings {
            partition: PartitionId(1),
            settings: Settings { retention_ms, ..Settings::default() },
            settings_version: 2,
            queue: None,
        };
        cluster.run(1, update);
        cluster.repaired();
        let topic = cluster.catalog().topic_named("recovered-1").unwrap();
        assert_eq!(topic.overrides.retention_after_reset(), after_reset);
    }
}

#[test]
fn a_deletion_that_only_one_side_has_is_completed() {
    let mut cluster = ClusterState::with_topic();
    cluster.run(1, partition::Command::DeletePartition { partition: PartitionId(1), limit: 10 });
    assert!(cluster.repaired().contains("topic \"t\" is deleted"));
    assert!(cluster.restored_topics().is_empty());

    let mut cluster = ClusterState::with_topic();
    cluster.run(1, partition::Command::Append(append(1)));
    let (topic, partitions) = (TopicId(1), vec![PartitionId(1), PartitionId(2)]);
    cluster.run(0, catalog::Command::DeleteTopic { topic });
    cluster.run(0, catalog::Command::PartitionsPurged { topic, partitions });
    cluster.repaired();
    assert!(cluster.shards[&ShardId(1)].rows().all(|row| !key::owns_payload(&row.unwrap().0)));
    assert_eq!((cluster.end(1, 1), cluster.end(2, 2)), (None, None));
}

#[test]
fn a_share_group_that_would_skip_records_needs_a_reset() {
    for (has_queue, start, needs_reset) in [(true, 0, false), (false, 0, true), (true, 1, true)] {
        let mut cluster = ClusterState::with_topic();
        cluster.run(0, catalog::Command::SetFeatureLevel { level: FeatureLevel::NEWEST });
        let at = TopicPartition { topic: TopicId(1), partition: 0 };
        let share = Some(SharePartition { group: "g".to_owned(), at, is_queue_deleted: false });
        let (name, start_offset) = ("kontiki.share.g.t.1.0".to_owned(), Some(start));
        let feed = Feed { queue: name.clone(), start_offset, share, ..Feed::default() };
        let create = catalog::CreateSubscription {
            name: name.clone(),
            pattern: "t".to_owned(),
            syntax: kontiki_state::filter::PatternSyntax::Amqp,
            filter: None,
            start: catalog::Start::Earliest,
            request: None,
            feed: Some(Box::new(feed)),
        };
        cluster.run(0, catalog::Command::CreateSubscription(create));
        cluster.declare(&name, 1, Some(QueueSettings::default()));
        if has_queue {
            let at = cluster.catalog().topic_named(&name).unwrap().partitions[0];
            cluster.create(at.shard.0, 2, at.partition.0, Some(QueueSettings::default()));
        }
        assert_eq!(cluster.repaired().contains("reset its offsets"), needs_reset);
        let share = cluster.catalog().subscription_named(&name).unwrap().share().unwrap();
        assert_eq!(share.is_queue_deleted, needs_reset);
    }
}

#[test]
fn a_lost_catalog_is_rebuilt_from_the_shards() {
    let mut cluster = ClusterState::new("test", ClusterState::with_topic().shards).unwrap();
    cluster.repaired();
    let topics = cluster.restored_topics();
    assert_eq!(
        (topics.len(), &topics[0].name[..], topics[0].partitions.len()),
        (1, "recovered-1", 2)
    );
}

#[test]
fn a_transaction_follows_the_shard_that_knows_the_most() {
    let id = TransactionId::new(ShardId(1), [7; 12]);
    let participant = |id| Participant { shard: ShardId(id), has_outputs: true, has_inputs: false };
    let (deadline_ms, participants) = (60_000, vec![participant(1), participant(2)]);
    let stage = |partition| {
        let writes =
            vec![Write::Produce { append: append(partition), wall_ms: None, deduplication: None }];
        Step::Stage { id, deadline_ms, piece: Some(0), writes, staged_bytes_max: None }
    };
    let finish = Step::Finish { id, deadline_ms, decision: Decision::Commit, phase: Phase::All };
    let coordinator = [
        Step::Begin { id, deadline_ms, participants, key: None, open_max: 10 },
        stage(1),
        Step::Prepare { id, retention_ms: 60_000, prepared_max: 10 },
        Step::Decide { id, decision: Decision::Commit, by: Decider::Client },
    ];
    let other = [stage(2), finish];
    let committed = Some(State::Decided(Decision::Commit));
    // The steps that each shard has, then the records, the state and the number of notes.
    for (steps, ends, state, notes) in [
        ((0, 1), (0, 0), None, 1),
        ((2, 1), (0, 0), Some(State::Decided(Decision::Abort)), 0),
        ((2, 2), (1, 1), committed, 0),
        ((3, 0), (0, 0), Some(State::Prepared), 1),
        ((3, 1), (0, 0), Some(State::Prepared), 0),
        ((3, 2), (1, 1), committed, 0),
        ((4, 0), (1, 0), committed, 1),
        ((4, 1), (1, 1), committed, 0),
    ] {
        let mut cluster = ClusterState::with_topic();
        coordinator.iter().take(steps.0).for_each(|step| cluster.step(1, step.clone()));
        other.iter().take(steps.1).for_each(|step| cluster.step(2, step.clone()));
        assert_eq!(cluster.repaired().lines().count(), notes, "{steps:?}");
        assert_eq!(
            (cluster.end(1, 1), cluster.end(2, 2)),
            (Some(ends.0), Some(ends.1)),
            "{steps:?}"
        );
        let first = &cluster.shards[&ShardId(1)];
        let row = transaction::read::transaction(first.view(), first.space, id).unwrap();
        assert_eq!(row.map(|row| row.state), state, "{steps:?}");
        let has_parts = cluster.shards.values().any(|it| {
            !transaction::read::unfinished_parts(it.view(), it.space).unwrap().is_empty()
        });
        assert_eq!(has_parts, state == Some(State::Prepared), "{steps:?}");
    }
}

#[test]
fn a_group_does_not_skip_records_that_reuse_lost_offsets() {
    let mut cluster = ClusterState::with_topic();
    for (shard, partition) in [(1, 1), (1, 1), (2, 2)] {
        cluster.run(shard, partition::Command::Append(append(partition)));
    }
    cluster.run(1, save_group("g"));
    let commit = |(partition, offset)| PartitionCommit {
        topic_partition: TopicPartition { topic: TopicId(1), partition },
        offset,
        leader_epoch: None,
        metadata: String::new(),
    };
    let offsets = [(0, 1), (1, 9)].map(commit).to_vec();
    let (group, permanent_max) = ("g".to_owned(), None);
    cluster.run(1, group::Command::Commit { group, version: 1, offsets, permanent_max });
    assert!(cluster.repaired().contains("group \"g\" is rewound"));
    let state = &cluster.shards[&ShardId(1)];
    let committed = group::read::all_committed(state.view(), state.space, "g").unwrap();
    assert_eq!(committed.iter().map(|(_, row)| row.offset).collect::<Vec<_>>(), [1, 1]);
}

#[test]
fn a_queue_accepts_dead_letters_that_reuse_lost_sequence_numbers() {
    let mut cluster = cluster();
    for (name, id) in [("source", 1_u32), ("dead", 2)] {
        cluster.declare(name, 1, Some(QueueSettings::default()));
        cluster.create(id, id.into(), id.into(), Some(QueueSettings::default()));
    }
    let transfer = || {
        let origin = Origin {
            queue: PartitionId(1),
            first_sequence: 0,
            shared: None,
            gapped: None,
            is_redrive: false,
        };
        queue::Command::Enqueue(Enqueue {
            queue: PartitionId(2),
            payload: 0,
            header: header(),
            attributes: Vec::new(),
            origin: Some(origin),
            sizes: Vec::new(),
            aliases: None,
        })
    };
    cluster.run(2, transfer());
    cluster.run(2, transfer());
    assert_eq!(cluster.end(2, 2), Some(1), "a repeated transfer is dropped");
    assert!(cluster.repaired().contains("queue \"source\" is older"));
    cluster.run(2, transfer());
    assert_eq!(cluster.end(2, 2), Some(2));
}

#[test]
fn lost_partitions_are_created_empty() {
    let mut cluster = ClusterState::with_topic();
    cluster.run(1, partition::Command::Append(append(1)));
    cluster.run(1, partition::Command::RemoveMarkers { below: PartitionId(3), limit: 10 });
    cluster.shards.remove(&ShardId(2));
    cluster.repaired();
    assert_eq!((cluster.end(1, 1), cluster.end(2, 2)), (Some(1), Some(0)));
}

#[test]
fn groups_keep_their_shards_if_the_catalog_does_not_know_an_added_shard() {
    for has_catalog in [true, false] {
        let mut old = cluster();
        for name in (0..20).map(|number| format!("group-{number}")) {
            old.run(group::shard_of(&name, 2).0, save_group(&name));
        }
        let ClusterState { catalog, mut shards } = old;
        shards.insert(ShardId(3), ShardState::empty(ShardId(3)).unwrap());
        shards.extend(has_catalog.then_some((ShardId::CATALOG, catalog)));
        let recovered = ClusterState::new("test", shards).unwrap();
        let row = recovered.catalog().cluster().unwrap();
        assert_eq!((row.shard_count, row.hashed_shards()), (3, 2));
    }
}

#[test]
fn a_lost_staged_batch_aborts_a_prepared_unit_and_is_skipped_in_a_committed_one() {
    let id = TransactionId::new(ShardId(1), [7; 12]);
    let participants =
        vec![Participant { shard: ShardId(1), has_outputs: true, has_inputs: false }];
    let location = PayloadLocation { segment: SegmentId(1), offset: 0, length: 4, crc: 7 };
    for is_decided in [false, true] {
        let mut cluster = ClusterState::with_topic();
        let (deadline_ms, participants) = (60_000, participants.clone());
        cluster.step(1, Step::Begin { id, deadline_ms, participants, key: None, open_max: 10 });
        let writes = vec![Write::Produce { append: append(1), wall_ms: None, deduplication: None }];
        let stage = Step::Stage { id, deadline_ms, piece: Some(0), writes, staged_bytes_max: None };
        let stage = Command::from(transaction::Command { steps: vec![stage] }).encode();
        let state = cluster.shards.get_mut(&ShardId(1)).unwrap();
        state.apply(state.stamp, &[(stage, vec![PayloadRef::Stored(location)])]).unwrap();
        state.lost.insert(location);
        cluster.step(1, Step::Prepare { id, retention_ms: 60_000, prepared_max: 10 });
        if is_decided {
            cluster.step(1, Step::Decide { id, decision: Decision::Commit, by: Decider::Client });
        }
        let mut notes = Vec::new();
        let lost = cluster.repair(&mut notes).unwrap();
        let range = LostRange { shard: ShardId(1), partition: PartitionId(1), first: 0, last: 0 };
        assert_eq!(lost, Vec::from_iter(is_decided.then_some(range)));
        assert_eq!(notes.concat().contains("is aborted"), !is_decided);
        let rows = cluster.shards[&ShardId(1)].rows().map(Result::unwrap);
        let mut batches = rows.filter(|row| key::owns_payload(&row.0));
        let is_inline =
            |row: &Bytes| matches!(BatchRow::decode(row).unwrap().payload, PayloadRef::Inline(_));
        assert!(batches.all(|row| is_inline(&row.1)), "no row refers to the lost payload");
    }
}
