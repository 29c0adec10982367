//! Backup of a running cluster, and restore into a new one.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use kontiki_access::{Credentials, NewUser};
use kontiki_state::catalog::access::{self, Names, Rights, Rule, Who};
use kontiki_state::settings::Overrides;
use kontiki_storage::id::ShardId;

use super::cluster::{TestCluster, three};
use super::logins::door;
use super::node::{TestNode, eventually, node, record, records};
use crate::backup::{Begun, Contents, Part};
use crate::groups::coordinator::Committer;
use crate::groups::offsets::Offset;
use crate::queues::{Outgoing, Redrive};
use crate::{Code, Kind, Listener, Options, Protocol, Routing, Session};

/// A complete backup, as a client would store it.
pub(super) struct Stored {
    begun: Begun,
    parts: BTreeMap<ShardId, Vec<Part>>,
}

pub(super) async fn store(session: &Session) -> Stored {
    let begun = session.begin_backup().await.expect("all shards have leaders");
    let nodes: Vec<_> = begun.shards.values().copied().collect();
    session.keep_backup(begun.backup, nodes.clone()).await.expect("the backup just began");
    let mut parts = BTreeMap::new();
    for (shard, node) in &begun.shards {
        let of = (*shard, *node);
        let mut read = session.read_backup(begun.backup, of, Bytes::new()).await.expect("opens");
        let mut all: Vec<Part> = Vec::new();
        loop {
            let part = read.recv().await.expect("a last part comes").expect("readable");
            if part.last {
                break;
            }
            all.push(part);
        }
        if let Some(row) = all.first().and_then(|part| part.rows.first()) {
            let after = session.read_backup(begun.backup, of, row.key.clone()).await;
            let next = after.expect("opens").recv().await.expect("a part").expect("readable");
            assert_eq!(next.rows.first(), all[0].rows.get(1), "reading resumes after the key");
        }
        parts.insert(*shard, all);
    }
    session.end_backup(begun.backup, nodes).await.expect("the session is permitted");
    let of = begun.shards.first_key_value().expect("the catalog");
    let gone = session.read_backup(begun.backup, (*of.0, *of.1), Bytes::new()).await;
    let gone = match gone {
        Ok(mut read) => read.recv().await.expect("an error").expect_err("the backup has ended"),
        Err(error) => error,
    };
    assert_eq!((gone.kind, gone.code), (Kind::NotFound, Code::UNKNOWN_BACKUP));
    Stored { begun, parts }
}

impl Stored {
    fn contents(&self) -> Contents {
        Contents {
            backup: self.begun.backup,
            shard_count: u32::try_from(self.parts.len() - 1).expect("few shards"),
            feature_level: self.begun.feature_level.0,
        }
    }

    pub(super) async fn restore(&self, session: &Session) {
        let begun = session.begin_restore(self.contents()).await.expect("the cluster is new");
        assert!(begun.values().all(|done| done.parts == 0 && !done.finished), "{begun:?}");
        let backup = self.begun.backup;
        for (shard, parts) in &self.parts {
            for (number, part) in (0..).zip(parts) {
                let (of, rows) = ((*shard, number), part.rows.clone());
                let damaged = session.restore_part(backup, of, rows.clone(), part.crc ^ 1).await;
                assert_eq!(damaged.expect_err("the checksum is wrong").code, Code::INVALID_FIELD);
                let done = session.restore_part(backup, of, rows, part.crc).await;
                assert_eq!(done.expect("the part is in order").parts, number + 1);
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
async fn a_cluster_becomes_what_another_one_was() {
    let old = three(Options::default()).await;
    let node = &old.nodes[&1];
    node.create("letters", 3, Overrides::default()).await;
    node.create_queue("jobs", &[]).await;
    for (partition, size) in [(0, 10), (0, 9_000), (1, 20), (2, 5)] {
        node.produce("letters", partition, vec![record(&vec![7; size])]).await.expect("written");
    }
    node.send_one("jobs", vec![1]).await;
    node.send_one("jobs", vec![2]).await;
    let leased = node.receive_one("jobs").await;
    let (topic, metadata) = ("letters".to_owned(), String::new());
    let read = vec![Offset { topic, partition: 0, offset: 1, leader_epoch: Some(9), metadata }];
    let by = Committer::default();
    node.broker.commit_offsets("billing", by, read, Routing::Forward).await.expect("stored");
    let stored = store(&old.nodes[&2].broker).await;
    node.produce("letters", 0, vec![record(b"later")]).await.expect("written");

    let used = old.nodes[&1].broker.begin_restore(stored.contents()).await;
    assert_eq!(used.expect_err("the cluster is in use").code, Code(291));
    let new = three(Options::default()).await;
    stored.restore(&new.nodes[&3].broker).await;
    for node in new.nodes.values() {
        let read = node.fetch("letters", &[(0, 0)], Duration::ZERO).await.remove(0).expect("read");
        let sizes: Vec<_> =
            records(&read.batches).iter().map(|(at, _, value)| (*at, value.len())).collect();
        assert_eq!(sizes, [(0, 10), (1, 9_000)]);
    }
    let node = &new.nodes[&1];
    let written = node.produce("letters", 0, vec![record(b"new")]).await.expect("produce succeeds");
    assert_eq!(written.base_offset, Some(2));
    let (lag, _) = node.broker.group_lag("billing", None).await.expect("the group exists");
    assert_eq!(lag[0].records(), Some(2), "the group has read one of three records");
    let epoch = lag[0].position.committed.as_ref().map(|committed| committed.leader_epoch);
    assert_eq!(epoch, Some(None), "a restore resets leader epochs");
    assert_eq!(bodies(node, "jobs", 1).await, [vec![2]]);
    // The lease survives the restore, so its receipt is valid in the new cluster.
    node.reject("jobs", leased.receipt, "late").await;
    node.until("jobs", |jobs| jobs.totals.dropped == 1).await;
}

fn rule(who: Who, kind: access::Kind) -> Rule {
    let names = Names::Prefix(String::new());
    Rule { who, allow: true, rights: Rights::ALL, kind: Some(kind), names }
}

fn user(name: &str, role: &str) -> NewUser {
    let password = format!("password of {name}");
    NewUser { name: name.to_owned(), password, roles: vec![role.to_owned()], quota: None }
}

#[tokio::test(start_paused = true)]
async fn users_roles_and_rules_come_back_without_secrets() {
    let (old, new) = (node().await, node().await);
    let shared = rule(Who::Everybody, access::Kind::Group);
    for (node, role) in [(&old, "reader"), (&new, "administrator")] {
        // Enough rules that both clusters use some of the same rule numbers.
        for number in 0..10 {
            let who = Who::User(format!("{role} {number}"));
            node.broker.add_rule(rule(who, access::Kind::Topic)).await.unwrap();
        }
        node.broker.add_rule(shared.clone()).await.unwrap();
        node.broker.create_user(user("bob", role)).await.unwrap();
    }
    old.broker.create_role("crew".to_owned()).await.unwrap();
    old.broker.create_user(user("ann", "crew")).await.unwrap();
    let (_, secret) = old.broker.create_access_key("ann".to_owned()).await.unwrap();
    let users = |node: &TestNode| node.broker.list_users("", 10).unwrap().0;
    let (password, bob) = (users(&old)[0].password.clone().unwrap(), users(&new).remove(0));

    let stored = store(&old.broker).await;
    let has = |bytes: &[u8]| {
        let mut rows = stored.parts.values().flatten().flat_map(|part| &part.rows);
        rows.any(|row| row.value.windows(bytes.len()).any(|some| some == bytes))
    };
    assert!(has(b"ann") && !has(secret.as_bytes()));
    assert!(!has(&password.sha256.stored_key) && !has(&password.sha512.server_key));

    let theirs = old.broker.list_rules().unwrap();
    stored.restore(&new.broker).await;
    for ours in new.broker.list_rules().unwrap() {
        let same_number = theirs.iter().find(|row| row.number == ours.number);
        assert!(same_number.is_none_or(|row| row.rule == ours.rule), "{ours:?}");
    }
    let ann = access::User { password: None, keys: Vec::new(), ..(*users(&old)[0]).clone() };
    assert_eq!(users(&new), [Arc::new(ann), bob]);
    assert_eq!(new.broker.list_roles(), old.broker.list_roles());
    let later = rule(Who::Role("crew".to_owned()), access::Kind::Topic);
    new.broker.add_rule(later).await.unwrap();
    let rules = new.broker.list_rules().unwrap();
    assert_eq!(rules.len(), 10 + 10 + 1 + 1, "no rule is overwritten or duplicated");
}

#[tokio::test(start_paused = true)]
async fn a_restore_is_no_way_to_more_rights() {
    let (old, new) = (node().await, node().await);
    old.broker.create_user(user("ann", "administrator")).await.unwrap();
    let stored = store(&old.broker).await;
    new.broker.add_rule(rule(Who::User("ann".to_owned()), access::Kind::Cluster)).await.unwrap();
    let ann = door(&new).enter(Credentials::Certificate("ann"), None).await.unwrap().client;
    let ann = new.server.session(Listener::own(Protocol::Grpc), ann);
    ann.begin_restore(stored.contents()).await.expect("ann may alter the cluster");
    let Part { rows, crc, .. } = stored.parts[&ShardId::CATALOG][0].clone();
    let refused = ann.restore_part(stored.begun.backup, (ShardId::CATALOG, 0), rows, crc).await;
    assert_eq!(refused.unwrap_err().code, Code::NOT_PERMITTED);
}

/// Moves messages back and forth between two queues until `stop` is set.
async fn churn(cluster: Arc<TestCluster>, stop: Arc<AtomicBool>) {
    let node = &cluster.nodes[&1];
    while !stop.load(Ordering::Relaxed) {
        for message in node.receive("jobs", 20, 50).await {
            node.reject("jobs", message.receipt, "again").await;
        }
        let (queue, target) = ("dead".to_owned(), "jobs".to_owned());
        node.run(Redrive { queue, target, ..Redrive::default() }).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn messages_on_their_way_between_shards_are_there_once() {
    const MESSAGES: usize = 120;
    let old = Arc::new(three(Options::default()).await);
    let node = &old.nodes[&1];
    node.create_queue("dead", &[]).await;
    node.create_queue("jobs", &[("dead_letter", "dead")]).await;
    let core = node.server.node();
    let shard = |queue| core.catalog.place(queue, 0).expect("the queue exists").shard;
    assert_ne!(shard("dead"), shard("jobs"));
    let body = |number: usize| Bytes::from(number.to_string());
    let messages =
        (0..MESSAGES).map(|number| Outgoing { body: body(number), ..Outgoing::default() });
    node.send("jobs", messages.collect()).await;
    let stop = Arc::new(AtomicBool::new(false));
    let churning = tokio::spawn(churn(Arc::clone(&old), Arc::clone(&stop)));
    node.until("dead", |dead| dead.totals.sent > 40).await;
    let stored = store(&old.nodes[&3].broker).await;
    stop.store(true, Ordering::Relaxed);
    churning.await.expect("the task does not panic");

    let new = three(Options::default()).await;
    stored.restore(&new.nodes[&1].broker).await;
    let node = &new.nodes[&1];
    let counts = async || {
        let mut all = 0;
        for queue in ["jobs", "dead"] {
            let told = node.broker.describe_queue(queue).await.expect("the queue exists");
            if told.moving > 0 {
                return None;
            }
            all += told.available + told.leased + told.scheduled;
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
    eventually("the cluster is ready", || node.server.is_ready().is_ok()).await;
}
