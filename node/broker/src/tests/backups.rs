//! Backup of a running cluster, and restore into a new one.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use kontiki_access::{Credentials, NewUser};
use kontiki_state::catalog::access::{self, ResourceNames, Rights, Rule, RuleSubject};
use kontiki_state::settings::Overrides;
use kontiki_storage::id::ShardId;

use super::cluster::{TestCluster, three_nodes};
use super::logins::authenticator;
use super::node::{TestNode, eventually, node, node_of_release, record, records};
use crate::backup::{BackupContents, BackupInfo, BackupPart};
use crate::groups::coordinator::Committer;
use crate::groups::offsets::Offset;
use crate::offsets::{OffsetSpec, Query};
use crate::queues::{NewMessage, Redrive};
use crate::{Code, Kind, Listener, Options, Protocol, Routing, Session};

/// A complete backup, as a client would store it.
pub(super) struct StoredBackup {
    pub(super) begun: BackupInfo,
    pub(super) parts: BTreeMap<ShardId, Vec<BackupPart>>,
}

pub(super) async fn back_up(session: &Session) -> StoredBackup {
    let begun = session.begin_backup().await.expect("all shards have leaders");
    let nodes: Vec<_> = begun.shards.values().copied().collect();
    session.keep_backup(begun.backup, nodes.clone()).await.expect("the backup just began");
    let mut parts = BTreeMap::new();
    for (shard, node) in &begun.shards {
        let key = (*shard, *node);
        let mut read = session.read_backup(begun.backup, key, Bytes::new()).await.expect("opens");
        let mut all: Vec<BackupPart> = Vec::new();
        loop {
            let part = read.recv().await.expect("a last part comes").expect("readable");
            if part.last {
                break;
            }
            all.push(part);
        }
        if let Some(row) = all.first().and_then(|part| part.rows.first()) {
            let after = session.read_backup(begun.backup, key, row.key.clone()).await;
            let next = after.expect("opens").recv().await.expect("a part").expect("readable");
            let second = all.iter().flat_map(|part| &part.rows).nth(1);
            assert_eq!(next.rows.first(), second, "reading resumes after the key");
        }
        parts.insert(*shard, all);
    }
    session.end_backup(begun.backup, nodes).await.expect("the session is permitted");
    let key = begun.shards.first_key_value().expect("the catalog");
    let ended = session.read_backup(begun.backup, (*key.0, *key.1), Bytes::new()).await;
    let ended = match ended {
        Ok(mut read) => read.recv().await.expect("an error").expect_err("the backup has ended"),
        Err(error) => error,
    };
    assert_eq!((ended.kind, ended.code), (Kind::NotFound, Code::UNKNOWN_BACKUP));
    StoredBackup { begun, parts }
}

impl StoredBackup {
    pub(super) fn contents(&self) -> BackupContents {
        BackupContents {
            backup: self.begun.backup,
            shard_count: u32::try_from(self.parts.len() - 1).expect("few shards"),
            feature_level: self.begun.feature_level.0,
        }
    }

    /// Restores the backup as if a first call had ended right after finishing the catalog.
    pub(super) async fn restore_after_interrupted_finish(&self, node: &TestNode) {
        use kontiki_state::restore::{NewEra, RestoreCommand};
        let (backup, session, mut counts) = (self.begun.backup, &node.session, BTreeMap::new());
        session.begin_restore(self.contents()).await.unwrap();
        for (shard, parts) in &self.parts {
            for (number, BackupPart { rows, crc, .. }) in (0..).zip(parts) {
                session.restore_part(backup, (*shard, number), rows.clone(), *crc).await.unwrap();
            }
            counts.insert(*shard, parts.len() as u64);
        }
        let shards = node.broker.node();
        let era =
            NewEra { era: kontiki_state::era::Era::at(shards.time_ms()), ..NewEra::default() };
        let finish =
            RestoreCommand::Finish { backup, parts: counts[&ShardId::CATALOG], era: Some(era) };
        let deadline = shards.default_deadline();
        shards.call_restore(ShardId::CATALOG, finish, Vec::new(), deadline).await.unwrap();
        session.finish_restore(backup, counts).await.unwrap();
    }

    pub(super) async fn restore(&self, session: &Session) {
        let begun = session.begin_restore(self.contents()).await.expect("the cluster is new");
        assert!(
            begun.values().all(|progress| progress.parts == 0 && !progress.finished),
            "{begun:?}"
        );
        let backup = self.begun.backup;
        for (shard, parts) in &self.parts {
            for (number, part) in (0..).zip(parts) {
                let (key, rows) = ((*shard, number), part.rows.clone());
                let corrupt = session.restore_part(backup, key, rows.clone(), part.crc ^ 1).await;
                assert_eq!(corrupt.expect_err("the checksum is wrong").code, Code::INVALID_FIELD);
                let progress = session.restore_part(backup, key, rows, part.crc).await;
                assert_eq!(progress.expect("the part is in order").parts, number + 1);
            }
        }
        let mut parts: BTreeMap<ShardId, u64> =
            self.parts.iter().map(|(shard, parts)| (*shard, parts.len() as u64)).collect();
        let all = parts.clone();
        *parts.get_mut(&ShardId(1)).expect("shard 1 has parts") += 1;
        assert!(session.finish_restore(backup, parts).await.is_err(), "a part is missing");
        let mut fewer = all.clone();
        fewer.pop_last();
        assert!(session.finish_restore(backup, fewer).await.is_err(), "a shard is missing");
        for _ in 0..2 {
            session.finish_restore(backup, all.clone()).await.expect("all parts are restored");
        }
    }
}

async fn bodies(node: &TestNode, queue: &str, count: usize) -> Vec<Bytes> {
    let mut bodies = Vec::new();
    while bodies.len() < count {
        let received = node.receive(queue, 1_000, 10_000).await;
        assert!(!received.is_empty(), "received only {}", bodies.len());
        bodies.extend(received.into_iter().map(|message| message.body));
    }
    bodies
}

#[tokio::test]
async fn a_restore_recovers_records_offsets_and_leases() {
    let old = three_nodes(Options::default()).await;
    let node = &old.nodes[&1];
    node.create("letters", 4, Overrides::default()).await;
    node.create_queue("jobs", &[("lease_ms", "3600000")]).await;
    for (partition, size) in [(0, 10), (0, 9_000), (1, 20), (2, 5)] {
        node.produce("letters", partition, vec![record(&vec![7; size])]).await.expect("written");
    }
    node.send_one("jobs", vec![1]).await;
    node.send_one("jobs", vec![2]).await;
    let leased = node.receive_one("jobs").await;
    let (topic, metadata) = ("letters".to_owned(), String::new());
    let read = vec![Offset { topic, partition: 0, offset: 1, leader_epoch: Some(9), metadata }];
    let committer = Committer::default();
    node.session
        .commit_offsets("billing", committer, read, Routing::Forward)
        .await
        .expect("stored");
    let stored = back_up(&old.nodes[&2].session).await;
    node.produce("letters", 0, vec![record(b"later")]).await.expect("written");

    let used = old.nodes[&1].session.begin_restore(stored.contents()).await;
    assert_eq!(used.expect_err("the cluster is in use").code, Code(291));
    let new = three_nodes(Options::default()).await;
    stored.restore(&new.nodes[&3].session).await;
    for node in new.nodes.values() {
        let read = node.fetch("letters", &[(0, 0)], Duration::ZERO).await.remove(0).expect("read");
        let sizes: Vec<_> =
            records(&read.batches).iter().map(|(at, _, value)| (*at, value.len())).collect();
        assert_eq!(sizes, [(0, 10), (1, 9_000)]);
    }
    let node = &new.nodes[&1];
    let written = node.produce("letters", 0, vec![record(b"new")]).await.expect("produce succeeds");
    assert_eq!(written.base_offset, Some(2));
    node.produce("letters", 3, vec![record(b"new")]).await.expect("produce succeeds");
    for (partition, epoch, end) in [(0, 0, 2), (0, 1_000, 2), (1, 0, 1), (3, 1_000, 0)] {
        let query =
            Query { topic: "letters".to_owned(), partition, at: OffsetSpec::EpochEnd(epoch) };
        let found = node.session.list_offsets(vec![query], Routing::Forward).await;
        let found = found.expect("permitted").remove(0).expect("the partition exists");
        assert_eq!(found.offset, Some((end, None)), "an old epoch ends with the backup");
    }
    let (lag, _) = node.session.group_lag("billing", None).await.expect("the group exists");
    assert_eq!(lag[0].records(), Some(2), "the group has read one of three records");
    let epoch = lag[0].position.committed.as_ref().map(|committed| committed.leader_epoch);
    assert_eq!(epoch, Some(None), "a restore resets leader epochs");
    assert_eq!(bodies(node, "jobs", 1).await, [vec![2]]);
    // The lease survives the restore, so its receipt is valid in the new cluster.
    node.reject("jobs", leased.receipt, "late").await;
    node.until("jobs", |jobs| jobs.counts.kept == 1).await;
}

fn rule(subject: RuleSubject, kind: access::Kind) -> Rule {
    let names = ResourceNames::Prefix(String::new());
    Rule { subject, allow: true, rights: Rights::ALL, kind: Some(kind), names }
}

fn user(name: &str, role: &str) -> NewUser {
    let password = format!("password of {name}");
    NewUser { name: name.to_owned(), password, roles: vec![role.to_owned()], quota: None }
}

#[tokio::test(start_paused = true)]
async fn users_roles_and_rules_are_restored_without_secrets() {
    let (old, new) = (node().await, node().await);
    let shared = rule(RuleSubject::AllUsers, access::Kind::Group);
    for (node, role) in [(&old, "reader"), (&new, "administrator")] {
        // Add enough rules that rule numbers collide between the two clusters.
        for number in 0..10 {
            let subject = RuleSubject::User(format!("{role} {number}"));
            node.session.add_rule(rule(subject, access::Kind::Topic)).await.unwrap();
        }
        node.session.add_rule(shared.clone()).await.unwrap();
        node.session.create_user(user("bob", role)).await.unwrap();
    }
    old.session.create_role("crew".to_owned()).await.unwrap();
    old.session.create_user(user("ann", "crew")).await.unwrap();
    let (_, secret) = old.session.create_access_key("ann".to_owned()).await.unwrap();
    let users = |node: &TestNode| node.session.list_users("", 10).unwrap().0;
    let (password, bob) = (users(&old)[0].password.clone().unwrap(), users(&new).remove(0));

    let stored = back_up(&old.session).await;
    let has = |bytes: &[u8]| {
        let mut rows = stored.parts.values().flatten().flat_map(|part| &part.rows);
        rows.any(|row| row.value.windows(bytes.len()).any(|some| some == bytes))
    };
    assert!(has(b"ann") && !has(secret.as_bytes()));
    assert!(!has(&password.sha256.stored_key) && !has(&password.sha512.server_key));

    let old_rules = old.session.list_rules().unwrap();
    stored.restore(&new.session).await;
    for ours in new.session.list_rules().unwrap() {
        let same_number = old_rules.iter().find(|row| row.number == ours.number);
        assert!(same_number.is_none_or(|row| row.rule == ours.rule), "{ours:?}");
    }
    let password = Some(kontiki_state::catalog::access::Password::placeholder());
    let ann = access::User { password, keys: Vec::new(), ..(*users(&old)[0]).clone() };
    assert_eq!(users(&new), [Arc::new(ann), bob]);
    assert_eq!(new.session.list_roles(), old.session.list_roles());
    let later = rule(RuleSubject::Role("crew".to_owned()), access::Kind::Topic);
    new.session.add_rule(later).await.unwrap();
    let rules = new.session.list_rules().unwrap();
    assert_eq!(rules.len(), 10 + 10 + 1 + 1, "no rule is overwritten or duplicated");
}

#[tokio::test(start_paused = true)]
async fn a_restored_user_stays_local_without_its_password() {
    use kontiki_state::catalog::{FeatureLevel, FeatureRange};
    let newest = FeatureLevel::FLOOR;
    let start = async || {
        let features = FeatureRange { newest, ..FeatureRange::THIS_RELEASE };
        let node = node_of_release(features, crate::testing::Disk::new(), Options::default()).await;
        eventually("the node is ready", || node.broker.is_ready().is_ok()).await;
        node
    };
    let (old, new, retried) = (start().await, start().await, start().await);
    old.session.create_user(user("ops", "administrator")).await.unwrap();
    let ann = NewUser { password: String::new(), ..user("ann", "administrator") };
    old.session.create_user(ann).await.unwrap();
    let stored = back_up(&old.session).await;
    stored.restore(&new.session).await;
    stored.restore_after_interrupted_finish(&retried).await;
    assert!(retried.broker.node().catalog.read(|it| it.access().user("ops").unwrap().is_local()));
    let access = new.broker.node().catalog.read(|catalog| Arc::clone(catalog.access()));
    assert_eq!(["ann", "ops"].map(|name| access.user(name).unwrap().is_local()), [false, true]);
    for password in ["", "password of ops"] {
        let login = Credentials::Password { name: "ops", password };
        assert!(authenticator(&new).authenticate(login, None).await.is_err());
    }
    eventually("health warns", || {
        new.broker.overview().problems.iter().any(|it| it.kind.name() == "users_in_doubt")
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_restore_gives_no_certificate_the_rights_of_a_password() {
    use kontiki_state::catalog::{FeatureLevel, FeatureRange};
    let start = async |newest| {
        let features = FeatureRange { newest, ..FeatureRange::THIS_RELEASE };
        let node = node_of_release(features, crate::testing::Disk::new(), Options::default()).await;
        eventually("the node is ready", || node.broker.is_ready().is_ok()).await;
        node
    };
    let logs_in = |node: &TestNode| {
        let auth = authenticator(node);
        ["device", "ops"].map(|name| auth.authenticate_certificate(name, None).is_ok())
    };
    let (earlier, marked) = (FeatureLevel::FLOOR, FeatureLevel::LOST_PASSWORDS);
    for (from, to) in [(marked, marked), (earlier, marked), (earlier, earlier)] {
        let (old, new) = (start(from).await, start(to).await);
        old.session.create_user(user("ops", "reader")).await.unwrap();
        let device = NewUser { password: String::new(), ..user("device", "reader") };
        old.session.create_user(device).await.unwrap();
        old.session.set_user_origin("device".into(), kontiki_access::Origin::Local).await.unwrap();
        assert_eq!(logs_in(&old), [true, false]);
        back_up(&old.session).await.restore(&new.session).await;
        assert_eq!(logs_in(&new), [from == marked, false], "from {from} to {to}");
        new.session.set_user_origin("device".into(), kontiki_access::Origin::Local).await.unwrap();
        assert_eq!(logs_in(&new), [true, false], "from {from} to {to}");
        let again = node().await;
        back_up(&new.session).await.restore(&again.session).await;
        assert_eq!(logs_in(&again), [to == marked, false], "from {from} to {to}");
    }
}

#[tokio::test(start_paused = true)]
async fn acls_and_client_quotas_are_restored() {
    use kontiki_access::{Acl, AclOperation, EntityName, QuotaEntity, Traffic};
    let (old, new) = (node().await, node().await);
    let acls = [AclOperation::Read, AclOperation::AlterConfigs].map(|operation| Acl {
        kind: access::Kind::Topic,
        names: access::ResourceNames::Exact("orders".to_owned()),
        subject: RuleSubject::AllUsers,
        operation,
        allow: true,
    });
    old.session.create_acls(&acls).await.unwrap();
    new.session.create_acls(&acls[..1]).await.unwrap();
    let entity = QuotaEntity { user: EntityName::Default, client_id: EntityName::Absent };
    old.session.alter_client_quota(entity, vec![(Traffic::Fetch, Some(7))], false).await.unwrap();

    back_up(&old.session).await.restore(&new.session).await;
    assert_eq!(new.session.list_acls(), Ok(acls.into()));
    assert_eq!(new.session.list_rules().unwrap().len(), 2);
    assert_eq!(new.session.list_client_quotas().unwrap()[0].fetch, Some(7));
}

#[tokio::test(start_paused = true)]
async fn the_configs_of_groups_are_restored_but_not_those_of_brokers() {
    use crate::configs::ConfigResource::{Broker, Group};
    let (old, new) = (node().await, node().await);
    for resource in [Group, Broker] {
        let changes = [("name".to_owned(), Some("value".to_owned()))].into();
        old.session.alter_kafka_configs(resource, "1", changes, false).await.unwrap();
    }
    back_up(&old.session).await.restore(&new.session).await;
    assert_eq!([Group, Broker].map(|it| new.session.kafka_configs(it, "1").unwrap().len()), [1, 0]);
}

#[tokio::test(start_paused = true)]
async fn a_restore_cannot_escalate_permissions() {
    let (old, new) = (node().await, node().await);
    old.session.create_user(user("ann", "administrator")).await.unwrap();
    let stored = back_up(&old.session).await;
    new.session
        .add_rule(rule(RuleSubject::User("ann".to_owned()), access::Kind::Cluster))
        .await
        .unwrap();
    let ann = authenticator(&new)
        .authenticate(Credentials::Certificate("ann"), None)
        .await
        .unwrap()
        .client;
    let ann = new.broker.session(Listener::unnamed(Protocol::Grpc), ann);
    ann.begin_restore(stored.contents()).await.expect("ann may alter the cluster");
    let BackupPart { rows, crc, .. } = stored.parts[&ShardId::CATALOG][0].clone();
    let denied = ann.restore_part(stored.begun.backup, (ShardId::CATALOG, 0), rows, crc).await;
    assert_eq!(denied.unwrap_err().code, Code::NOT_PERMITTED);
}

/// Moves messages back and forth between two queues until `stop` is set.
async fn churn(cluster: Arc<TestCluster>, stop: Arc<AtomicBool>) {
    let node = &cluster.nodes[&1];
    while !stop.load(Ordering::Relaxed) {
        for message in node.receive("jobs", 20, 50).await {
            node.reject("jobs", message.receipt, "again").await;
        }
        let (queue, target) = ("dead".to_owned(), "jobs".to_owned());
        node.run_redrive(Redrive { queue, target, ..Redrive::default() }).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn messages_in_transfer_between_shards_are_restored_exactly_once() {
    const MESSAGES: usize = 120;
    let old = Arc::new(three_nodes(Options::default()).await);
    let node = &old.nodes[&1];
    node.create_queue("dead", &[]).await;
    node.create_queue("jobs", &[("dead_letter", "dead")]).await;
    let core = node.broker.node();
    let shard = |queue| core.catalog.locate(queue, 0).expect("the queue exists").shard;
    assert_ne!(shard("dead"), shard("jobs"));
    let body = |number: usize| Bytes::from(number.to_string());
    let messages =
        (0..MESSAGES).map(|number| NewMessage { body: body(number), ..NewMessage::default() });
    node.send("jobs", messages.collect()).await;
    let stop = Arc::new(AtomicBool::new(false));
    let churning = tokio::spawn(churn(Arc::clone(&old), Arc::clone(&stop)));
    node.until("dead", |dead| dead.totals.sent > 40).await;
    let stored = back_up(&old.nodes[&3].session).await;
    stop.store(true, Ordering::Relaxed);
    churning.await.expect("the task does not panic");

    let new = three_nodes(Options::default()).await;
    stored.restore(&new.nodes[&1].session).await;
    let node = &new.nodes[&1];
    let counts = async || {
        let mut all = 0;
        for queue in ["jobs", "dead"] {
            let stats = node.session.describe_queue(queue).await.expect("the queue exists");
            if stats.counts.moving > 0 {
                return None;
            }
            all += stats.counts.available + stats.counts.leased + stats.counts.scheduled;
        }
        Some(all)
    };
    let mut settled = counts().await;
    for _ in 0..2_000 {
        if settled == Some(MESSAGES as u64) {
            break;
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
        settled = counts().await;
    }
    assert_eq!(settled, Some(MESSAGES as u64));
    eventually("the cluster is ready", || node.broker.is_ready().is_ok()).await;
}

/// Stores a record in a segment, and damages it on the leader. Returns the leader's shard.
async fn damage_record(leader: &TestNode) -> ShardId {
    leader.produce("letters", 0, vec![record(&[7; 9_000])]).await.expect("written");
    let faults = leader.disk.faults();
    let location = faults.payload_locations().pop().expect("the batch is not inline");
    assert!(faults.corrupt_payload(location));
    leader.broker.node().catalog.locate("letters", 0).expect("the topic exists").shard
}

#[tokio::test]
async fn a_backup_outlives_the_replica_that_it_reads() {
    let cluster = super::health::three_nodes_with_stable_leaders().await;
    let node = &cluster.nodes[&1];
    node.create("letters", 1, Overrides::default()).await;
    node.produce("letters", 0, vec![record(&[7; 9_000])]).await.expect("written");
    let shard = node.broker.node().catalog.locate("letters", 0).expect("the topic exists").shard;
    let begun = node.session.begin_backup().await.expect("all shards have leaders");
    let source = begun.shards[&shard];
    let others = cluster.nodes.values().map(|it| it.session.node()).filter(|it| *it != source);
    node.session.move_shard(shard, others.collect()).await.expect("the nodes are active");
    let is_dropped = || cluster.nodes[&source.0].broker.raft().shard(shard).is_none();
    eventually("the replica is dropped", is_dropped).await;
    let read = node.session.read_backup(begun.backup, (shard, source), Bytes::new()).await;
    let (mut parts, mut batches) = (read.expect("opens"), Vec::new());
    while let Some(part) = parts.recv().await {
        batches.extend(part.expect("readable").rows.into_iter().filter_map(|row| row.payload));
    }
    assert_eq!(records(&batches)[0].2, vec![7; 9_000]);
}

#[tokio::test]
async fn a_backup_repairs_a_damaged_batch() {
    let cluster = three_nodes(Options::default()).await;
    cluster.nodes[&1].create("letters", 1, Overrides::default()).await;
    let shard = damage_record(&cluster.nodes[&cluster.leader("letters")]).await;
    for node in cluster.nodes.values() {
        let has_record = || node.state("letters", 0).is_some_and(|it| it.log_end_offset.0 == 1);
        eventually("every replica has the record", has_record).await;
    }
    let stored = back_up(&cluster.follower("letters").session).await;
    let rows = stored.parts[&shard].iter().flat_map(|part| &part.rows);
    let batches: Vec<Bytes> = rows.filter_map(|row| row.payload.clone()).collect();
    assert_eq!(records(&batches)[0].2, vec![7; 9_000]);
}

#[tokio::test(start_paused = true)]
async fn a_backup_names_a_lost_batch_and_leaves_its_replica_in_service() {
    let node = node().await;
    node.create("letters", 1, Overrides::default()).await;
    let shard = damage_record(&node).await;
    let begun = node.session.begin_backup().await.expect("all shards have leaders");
    let read = node.session.read_backup(begun.backup, (shard, begun.shards[&shard]), Bytes::new());
    let mut parts = read.await.expect("opens");
    let error = loop {
        if let Err(error) = parts.recv().await.expect("the stream ends with an error") {
            break error;
        }
    };
    assert!(error.code == Code::BATCH_LOST && error.detail.contains("topic letters"), "{error}");
    node.produce("letters", 0, vec![record(b"next")]).await.expect("the replica is in service");
}
