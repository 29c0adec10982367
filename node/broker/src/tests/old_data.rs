//! Data from below the floor. No service runs there, so [`OldNode`] writes it with the commands of
//! the state machines. The tests then use it through the services of this release.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use kontiki_base::batch::{self, Record};
use kontiki_proto::node::{HoldShardsRequest, ReleaseShardsRequest};
use kontiki_shards::is_ready_leader;
use kontiki_state::catalog::access::Password;
use kontiki_state::catalog::{
    self, AlterTopic, CreateTopic, CreateUser, FeatureRange, Origin, PartitionPlacement,
};
use kontiki_state::partition;
use kontiki_state::queue::{self, Acquire, Enqueue, Overflow, QueueSettings};
use kontiki_state::restore::BackupId;
use kontiki_state::settings::Overrides;
use kontiki_state::shard::{Command, Reply, decode_outcome};
use kontiki_storage::id::ShardId;
use kontiki_storage::memory::{CrashRetention, Disk};

use super::backups::StoredBackup;
use super::consumers::bodies;
use super::node::{BEGIN_MS, TestNode, eventually, node_at, node_of_release, node_on, record};
use crate::backup::BackupInfo;
use crate::cluster::ProblemKind;
use crate::queues::{CONSUMED_LABEL, Departure};
use crate::{FeatureLevel, Options};

/// The last level at which a queue's consumers were only in its leader's memory.
const UNSTORED_CONSUMERS: FeatureLevel = FeatureLevel(8);
const DATA_SHARDS: [ShardId; 2] = [ShardId(1), ShardId(2)];
const NONE: [&str; 0] = [];

/// A cluster of one node that supports no level above an old one, and so never reaches the floor.
pub(super) struct OldNode(TestNode);

impl OldNode {
    pub(super) async fn at(level: FeatureLevel) -> Self {
        let features = FeatureRange { newest: level, ..FeatureRange::THIS_RELEASE };
        let old = Self(Box::pin(node_of_release(features, Disk::new(), Options::default())).await);
        let core = old.0.broker.node();
        let leads = |shard| core.raft.shard(shard).is_some_and(|it| is_ready_leader(&it));
        eventually("the bootstrap", || {
            core.catalog.read(|catalog| catalog.cluster().is_some())
                && DATA_SHARDS.into_iter().chain([ShardId::CATALOG]).all(leads)
        })
        .await;
        for shard in DATA_SHARDS {
            old.apply(shard, partition::Command::RaiseLevel { level }.into(), Vec::new()).await;
        }
        old
    }

    pub(super) async fn apply(
        &self,
        shard: ShardId,
        command: Command,
        payloads: Vec<Bytes>,
    ) -> Reply {
        let leader = self.0.broker.node().raft.shard(shard).expect("the node has every shard");
        let applied = leader.submit(command.encode(), payloads).await.expect("the node leads");
        decode_outcome(&applied.reply).expect("a valid reply").expect("the level has the command")
    }

    /// Creates a queue that has a message for each of `bodies`.
    pub(super) async fn create_queue(
        &self,
        name: &str,
        queue: QueueSettings,
        bodies: &[&str],
    ) -> PartitionPlacement {
        let create = catalog::Command::CreateTopic(CreateTopic {
            name: name.to_owned(),
            partitions: 1,
            overrides: Overrides::default(),
            request: None,
            validate_only: false,
            queue: Some(queue.clone()),
        });
        let reply = self.apply(ShardId::CATALOG, create.into(), Vec::new()).await;
        let Reply::Catalog(catalog::Reply::TopicCreated { topic, partitions, settings, .. }) =
            reply
        else {
            panic!("unexpected reply: {reply:?}");
        };
        let at = partitions[0];
        let create = partition::Command::CreatePartition {
            partition: at.partition,
            topic,
            settings,
            settings_version: 1,
            queue: Some(queue.for_shard()),
            level: None,
        };
        self.apply(at.shard, create.into(), Vec::new()).await;
        for body in bodies {
            let records = [Record { timestamp_ms: BEGIN_MS, ..record(body.as_bytes()) }];
            let (header, payload) = batch::build_for_transfer(&records).expect("a small batch");
            let enqueue = queue::Command::Enqueue(Enqueue {
                queue: at.partition,
                payload: 0,
                header,
                attributes: Vec::new(),
                origin: None,
                sizes: Vec::new(),
                aliases: None,
            });
            self.apply(at.shard, enqueue.into(), vec![payload]).await;
        }
        at
    }

    /// Takes a backup with the requests of a peer, because a client's are refused below the floor.
    async fn back_up(&self) -> StoredBackup {
        let (core, backups) = (self.0.broker.node(), &self.0.broker.services.backups);
        let (backup, id) = (BackupId([7; 16]), Bytes::from_static(&[7; 16]));
        let all = DATA_SHARDS.into_iter().chain([ShardId::CATALOG]);
        let shards: BTreeMap<_, _> = all.map(|shard| (shard, core.id)).collect();
        let numbers = shards.keys().map(|shard| shard.0).collect();
        let hold = HoldShardsRequest { backup: id.clone(), shards: numbers, hold_ms: 1_000 };
        assert_eq!(backups.handle_hold(hold).await.failure, None);
        assert_eq!(backups.handle_release(ReleaseShardsRequest { backup: id }).await.failure, None);
        let mut parts = BTreeMap::new();
        for &shard in shards.keys() {
            let read = backups.read(backup, (shard, core.id), Bytes::new(), Vec::new(), false);
            let (mut read, mut stored) = (read.await.expect("the copy exists"), Vec::new());
            while let Some(part) = read.recv().await {
                stored.extend(Some(part.expect("readable")).filter(|part| !part.last));
            }
            parts.insert(shard, stored);
        }
        let cluster = core.catalog.read(|it| it.cluster().cloned()).expect("bootstrapped");
        let begun = BackupInfo {
            backup,
            cluster_id: cluster.cluster_id,
            time_ms: BEGIN_MS,
            feature_level: cluster.feature_level,
            fenced_ms: None,
            paused: Duration::ZERO,
            shards,
        };
        StoredBackup { begun, parts }
    }

    /// Restarts the node with this release, and waits until it has raised itself to the floor.
    pub(super) async fn upgrade(self) -> TestNode {
        self.0.disk.faults().crash(CrashRetention::SYNCED);
        let node = Box::pin(node_on(self.0.disk.clone(), Options::default())).await;
        eventually("the node is ready", || node.broker.is_ready().is_ok()).await;
        node
    }
}

/// Returns an upgraded node whose old queue `q` has a single active consumer, and two messages.
async fn with_single_active_queue() -> TestNode {
    let old = OldNode::at(UNSTORED_CONSUMERS).await;
    let settings = QueueSettings { single_active_consumer: true, ..QueueSettings::default() };
    old.create_queue("q", settings, &["0", "1"]).await;
    old.upgrade().await
}

#[tokio::test(start_paused = true)]
async fn an_old_queue_serves_only_its_active_connected_consumer() {
    let node = Box::pin(with_single_active_queue()).await;
    let active = node.connect("active", false).await.unwrap();
    let standby = node.connect("standby", false).await.unwrap();
    assert_eq!(bodies(node.receive_as(&active, 1, 1_000).await), ["0"]);
    assert_eq!(bodies(node.receive_as(&standby, 1, 200).await), NONE);
    assert_eq!(node.describe("q").await.active_consumer.as_deref(), Some("active"));
}

#[tokio::test(start_paused = true)]
async fn an_old_queue_serves_only_its_active_polling_consumer() {
    let node = Box::pin(with_single_active_queue()).await;
    assert_eq!(bodies(node.consume("q", ("active", 0), 1_000).await), ["0"]);
    assert_eq!(bodies(node.consume("q", ("standby", 0), 200).await), NONE);
    assert_eq!(node.describe("q").await.active_consumer.as_deref(), Some("active"));
}

#[tokio::test(start_paused = true)]
async fn an_old_auto_delete_queue_waits_for_a_lease_from_before_the_upgrade() {
    let old = OldNode::at(UNSTORED_CONSUMERS).await;
    let settings = QueueSettings { auto_delete: true, ..QueueSettings::default() };
    let at = old.create_queue("q", settings, &["0"]).await;
    let requests = vec![Acquire { max: 1, lease_ms: 120_000, ..Acquire::default() }];
    let acquire = queue::Command::Acquire { queue: at.partition, requests, recipients: Vec::new() };
    old.apply(at.shard, acquire.into(), Vec::new()).await;

    let node = old.upgrade().await;
    // The holder of the lease has no row, so this appears to be the last consumer.
    let other = node.connect("other", false).await.unwrap();
    node.session.detach(&other, Departure::CANCELED).await.unwrap();
    node.pass(60).await;
    assert_eq!(node.describe("q").await.counts.leased, 1);
    node.pass(90).await;
    eventually("the queue is deleted", || node.is_deleted("q")).await;
}

/// The label would no longer apply if a declaration made the queue store its consumers.
#[tokio::test(start_paused = true)]
async fn a_declaration_does_not_keep_an_old_queue_whose_consumer_has_left() {
    let old = OldNode::at(UNSTORED_CONSUMERS).await;
    let labels = BTreeMap::from([(CONSUMED_LABEL.to_owned(), "true".to_owned())]);
    let settings = QueueSettings { auto_delete: true, labels, ..QueueSettings::default() };
    old.create_queue("q", settings, &[]).await;

    let node = old.upgrade().await;
    node.broker.services.queues.redeclare("q").await;
    assert!(!node.is_deleted("q"), "its consumer may still reconnect");
    node.pass(60).await;
    eventually("the queue is deleted", || node.is_deleted("q")).await;
}

#[tokio::test(start_paused = true)]
async fn health_warns_of_users_that_an_old_release_has_restored_until_each_is_declared() {
    // At this level users had no origin, and a restore replaced their passwords with a placeholder.
    let old = OldNode::at(FeatureLevel(10)).await;
    for (name, is_restored) in [("ann", false), ("bob", true), ("ops", true)] {
        let (name, password) = (name.to_owned(), is_restored.then(Password::placeholder));
        let user = CreateUser { name, password, roles: vec!["reader".to_owned()], quota: None };
        old.apply(ShardId::CATALOG, catalog::Command::CreateUser(user).into(), Vec::new()).await;
    }
    let node = old.upgrade().await;
    let warning = || {
        let overview = node.broker.overview();
        let found = overview.problems.iter().find(|it| it.kind == ProblemKind::UsersInDoubt);
        found.map(|problem| problem.text.clone())
    };
    for (count, name, origin) in [(2, "bob", Origin::External), (1, "ops", Origin::Local)] {
        let counted = format!("whether {count} of the users are local");
        eventually("health warns", || warning().is_some_and(|it| it.contains(&counted))).await;
        node.session.set_user_origin(name.to_owned(), origin).await.unwrap();
    }
    eventually("the warning ends", || warning().is_none()).await;
}

/// Returns a backup of a queue `q` with ten messages, whose limit of 3 only the catalog has.
async fn backup_during_a_change(level: FeatureLevel) -> StoredBackup {
    let old = OldNode::at(level).await;
    let unlimited = QueueSettings { overflow: Overflow::DropHead, ..QueueSettings::default() };
    let at = old.create_queue("q", unlimited.clone(), &["x"; 10]).await;
    let owner = old.0.broker.with_catalog(|it| it.partition(at.partition));
    let alter = catalog::Command::AlterTopic(AlterTopic {
        topic: owner.expect("the queue exists").topic,
        set: Overrides::default(),
        reset: Vec::new(),
        settings_version: None,
        validate_only: false,
        queue: Some(QueueSettings { length_max: 3, ..unlimited }),
    });
    old.apply(ShardId::CATALOG, alter.into(), Vec::new()).await;
    old.back_up().await
}

#[tokio::test(start_paused = true)]
async fn a_restore_spares_old_messages_from_a_limit_that_only_the_catalog_had() {
    for (level, is_interrupted) in [(1, false), (2, false), (2, true)] {
        let stored = Box::pin(backup_during_a_change(FeatureLevel(level))).await;
        let node = Box::pin(node_at(Disk::new(), BEGIN_MS + 60_000)).await;
        if is_interrupted {
            Box::pin(stored.restore_after_interrupted_finish(&node)).await;
        } else {
            Box::pin(stored.restore(&node.session)).await;
        }
        node.pass(5).await;
        assert_eq!(node.describe("q").await.counts.available, 10, "level {level}");
        for body in 0..5 {
            node.send_one("q", vec![body]).await;
        }
        node.pass(5).await;
        assert_eq!(
            node.describe("q").await.counts.available,
            13,
            "the limit applies to later messages"
        );
    }
}
