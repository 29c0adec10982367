//! Findings on consumers that misbehave, and their absence for healthy ones.

mod discards;

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use kontiki_state::settings::Overrides;
use tokio::time::{Instant, sleep};

use super::cluster::three_nodes;
use super::groups::{join_as, offset};
use super::node::{BEGIN_MS, TestNode, record};
use super::routes::ann;
use crate::diagnosis::{Finding, Query};
use crate::feeds::share::Outcome;
use crate::groups::coordinator::{CoordinatorRequest, Heartbeat, Subscription};
use crate::queues::{Action, Attachment, Departure, Message, Receive, Settle};
use crate::subscriptions::SubscribeParams;
use crate::{BrokerConfig, Kind, Options, Routing, Session, testing};

const FAIL: Action = Action::Release { delay_ms: Some(5_000), failed: true };

/// Starts a node whose clock follows Tokio's, and that samples in the background.
async fn node() -> TestNode {
    let disk = testing::Disk::new();
    let mut config =
        BrokerConfig { options: Options::default(), ..testing::start(&disk, BEGIN_MS) };
    config.cluster.check_ms = 1_000;
    let node = TestNode::new(testing::TestNode::start(config).await, disk, Arc::default());
    tokio::spawn(node.broker.record_history(0));
    node
}

fn client(node: &TestNode, port: u16) -> Session {
    node.session.clone().with_address(Some(SocketAddr::from(([127, 0, 0, 1], port))))
}

struct Worker(Session, Arc<Attachment>);

impl Worker {
    fn new(node: &TestNode, queue: &str, port: u16) -> Self {
        Self(client(node, port), Attachment::new(queue, &format!("w{port}"), 0, false))
    }

    async fn receive(&self, max: u32) -> Vec<Message> {
        let (queue, consumer) = (self.1.queue.clone(), self.1.id.clone());
        let (attachment, lease_ms) = (Some(Arc::clone(&self.1)), Some(3_600_000));
        let receive = Receive { queue, consumer, attachment, max, lease_ms, ..Receive::default() };
        Box::pin(self.0.receive(receive)).await.unwrap()
    }

    /// Acknowledges up to `max` messages, except those with the body `bad`.
    async fn work(&self, max: u32) {
        for Message { body, receipt, .. } in self.receive(max).await {
            let action = if body == "bad" { FAIL } else { Action::Acknowledge };
            let settle = Settle { receipt, action, cause: None };
            self.0.settle(&self.1.queue, vec![settle]).await.unwrap();
        }
    }

    async fn crash(self) {
        self.0.detach(&self.1, Departure::closed(Some(0), true)).await.unwrap();
    }
}

/// Returns the kind, the object and the first client of each finding.
async fn findings(session: &Session) -> Vec<String> {
    let line = |it: &Finding| {
        let client = it.clients.first().map_or("-".to_owned(), ToString::to_string);
        format!("{} {} {client}", it.symptom.kind.name(), it.name).replace("grpc 127.0.0.1", "")
    };
    session.diagnose(&Query::default()).await.unwrap().findings.iter().map(line).collect()
}

async fn fill(node: &TestNode, queue: &str, count: usize) {
    for _ in 0..count {
        node.send_text(queue, "job").await;
    }
}

#[tokio::test(start_paused = true)]
async fn only_queues_with_bad_outcomes_have_findings() {
    let node = node().await;
    let busy = ["hung", "crash", "poison", "partly", "slow", "steady"];
    for queue in busy.into_iter().chain(["draining", "polled"]) {
        node.create_queue(queue, &[]).await;
    }
    node.create_queue("long-jobs", &[("lease_ms", "3600000")]).await;
    node.create_queue("drops", &[("length_max", "1"), ("overflow", "drop-head")]).await;
    node.send_text("poison", "bad").await;
    let queues = ["poison", "partly", "slow", "steady", "draining", "drops"];
    let workers = queues.map(|queue| Worker::new(&node, queue, 1));
    let hung = ["hung", "partly", "long-jobs"].map(|queue| Worker::new(&node, queue, 2));
    for worker in &hung {
        fill(&node, &worker.1.queue, 1).await;
        assert_eq!(worker.receive(1).await.len(), 1);
    }
    for (queue, count) in [("draining", 40), ("slow", 40), ("drops", 3), ("polled", 1)] {
        fill(&node, queue, count).await;
    }
    let (queue, lease_ms) = ("polled".to_owned(), Some(3_600_000));
    let poll = Receive { queue, max: 1, lease_ms, ..Receive::default() };
    Box::pin(client(&node, 4).receive(poll)).await.unwrap();
    for round in 0..16 {
        for queue in busy.into_iter().chain(["slow"; 2]) {
            fill(&node, queue, 1).await;
        }
        for worker in &workers {
            worker.work(2).await;
        }
        let crashing = Worker::new(&node, "crash", 3);
        crashing.receive(2).await;
        crashing.crash().await;
        if round == 1 {
            assert_eq!(findings(&node.session).await, ["dropping drops :1 w1"]);
        }
        sleep(Duration::from_secs(20)).await;
    }
    let expected = [
        "stalled hung :2 w2",
        "stalled polled :4",
        "failing crash :3 w3",
        "poison poison :1 w1",
        "hung_consumer partly :2 w2",
        "queue_behind slow :1 w1",
        "dropping drops :1 w1",
    ];
    assert_eq!(findings(&node.session).await, expected);
    assert_eq!(node.metric(r#"broker_finding{kind="dropping",name="drops"}"#), 2);

    let ann = ann(&node, &["allow describe queue crash"]).await;
    assert_eq!(findings(&ann).await, ["failing crash :3 w3"]);
    let hidden = ann.diagnose(&Query { name: "hung", ..Query::default() }).await;
    assert_eq!(hidden.unwrap_err().kind, Kind::NotFound);
    Worker::new(&node, "crash", 3).work(100).await;
    // On the paused clock, the last sample could otherwise be as new as the call.
    sleep(Duration::from_millis(1)).await;
    assert_eq!(findings(&ann).await, [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn a_work_queue_whose_workers_have_left_is_no_retry_queue() {
    let node = node().await;
    node.create_queue("dead", &[]).await;
    node.create_queue("jobs", &[("dead_letter", "dead"), ("time_to_live_ms", "86400000")]).await;
    fill(&node, "jobs", 2).await;
    let [logger, worker] = ["dead", "jobs"].map(|queue| Worker::new(&node, queue, 1));
    logger.work(1).await;
    worker.work(1).await;
    worker.crash().await;
    assert_eq!(findings(&node.session).await, [""; 0], "the worker may be restarting");
    sleep(Duration::from_secs(16)).await;
    assert_eq!(findings(&node.session).await, ["no_consumer jobs :1 w1"]);
}

#[tokio::test(start_paused = true)]
async fn groups_that_do_not_advance_and_open_transactions_have_findings() {
    let node = node().await;
    node.create("orders", 1, Overrides::default()).await;
    node.produce("orders", 0, vec![record(b"x"); 500]).await.unwrap();
    node.create("other", 1, Overrides::default()).await;
    for group in ["billing", "stopped", "switched"] {
        node.session.reset_offsets(group, vec![offset(0, 1)]).await.unwrap();
    }
    let mut member = node.session.join_group(join_as("ann")).unwrap();
    let mut join = join_as("bob");
    (join.group, join.subscription.topics) = ("switched".to_owned(), vec!["other".to_owned()]);
    let mut switched = node.session.join_group(join).unwrap();
    let session = client(&node, 5);
    let producer = session.init_transactions("payments", None, 900_000).await.unwrap();
    session.add_group_to_transaction("payments", producer, "other").await.unwrap();
    let stay = async {
        loop {
            member.renew_session();
            switched.renew_session();
            tokio::try_join!(member.next(), switched.next()).unwrap();
        }
    };
    let advance = async {
        for next in 0..27 {
            sleep(Duration::from_secs(5)).await;
            node.session.reset_offsets("standalone", vec![offset(0, next)]).await.unwrap();
        }
        findings(&node.session).await
    };
    let found =
        tokio::select! { found = Box::pin(advance) => found, found = Box::pin(stay) => found };
    assert_eq!(found[..2], ["group_stopped stopped -", "group_stalled billing ann"]);
    assert!(matches!(&found[2..], [it] if it.starts_with("transaction ") && it.ends_with(" :5")));
}

#[tokio::test(start_paused = true)]
async fn a_share_group_has_one_finding_only_while_it_acknowledges_nothing() {
    let node = node().await;
    let member = super::shares::prepare(&node, 50).await;
    let subscription = Some(Subscription { topics: vec!["orders".to_owned()], pattern: None });
    let join =
        Heartbeat { member: "m".to_owned(), subscription, is_share: true, ..Heartbeat::default() };
    for (is_member, is_working, expected) in [
        (true, true, ""),
        (true, false, "group_stalled workers"),
        (false, false, "group_stopped workers"),
    ] {
        for _ in 0..15 {
            if is_member {
                let join = CoordinatorRequest::Heartbeat(join.clone());
                node.session.group_request("workers", join, Routing::Forward).await.unwrap();
            }
            if is_working {
                let (offset, _) = member.fetch(1).await.unwrap()[0];
                member.settle(offset, Outcome::Accept).await.unwrap();
            }
            sleep(Duration::from_secs(10)).await;
        }
        let found = node.session.diagnose(&Query::default()).await.unwrap().findings;
        let found = found.iter().map(|it| format!("{} {}", it.symptom.kind.name(), it.name));
        assert_eq!(found.collect::<String>(), expected);
    }
    let activity = node.session.activity().await.unwrap();
    assert_eq!(Vec::from_iter(activity.groups().map(|it| it.lag)), [Some(35)]);
}

#[tokio::test(start_paused = true)]
async fn a_share_group_whose_records_are_all_uncopied_has_its_finding() {
    let node = node().await;
    let member = super::shares::prepare(&node, 1).await;
    member.fetch(1).await.unwrap();
    member.settle(0, Outcome::Accept).await.unwrap();
    sleep(Duration::from_secs(5)).await;
    node.produce("orders", 0, vec![record(b"x"); 7]).await.unwrap();
    let subscription = Some(Subscription { topics: vec!["orders".to_owned()], pattern: None });
    let join =
        Heartbeat { member: "m".to_owned(), subscription, is_share: true, ..Heartbeat::default() };
    for (is_member, expected) in [(true, "group_stalled 7"), (false, "group_stopped 7")] {
        let mut found = Vec::new();
        for _ in 0..18 {
            if is_member {
                let join = CoordinatorRequest::Heartbeat(join.clone());
                node.session.group_request("workers", join, Routing::Forward).await.unwrap();
            }
            sleep(Duration::from_secs(10)).await;
            found = node.session.diagnose(&Query::default()).await.unwrap().findings;
        }
        let found =
            found.iter().map(|it| format!("{} {}", it.symptom.kind.name(), it.symptom.count));
        assert_eq!(found.collect::<String>(), expected);
    }
    assert_eq!(node.metric("broker_feed_copied_total"), 1);
}

#[tokio::test(start_paused = true)]
async fn growing_lag_and_unread_subscriptions_have_findings() {
    let node = node().await;
    for topic in ["orders", "empty"] {
        node.create(topic, 1, Overrides::default()).await;
    }
    for (name, topic) in [("hung", "orders"), ("idle", "empty"), ("unused", "orders")] {
        node.create_subscription(name, topic).await;
    }
    let session = client(&node, 6);
    let subscribe = SubscribeParams { name: "hung".to_owned(), ..SubscribeParams::default() };
    let _hung = session.subscribe(subscribe).await.unwrap();
    node.produce("orders", 0, vec![record(b"x"); 500]).await.unwrap();
    for round in 0..17 {
        node.produce("orders", 0, vec![record(b"x"); 2]).await.unwrap();
        for (group, next) in [("slow", round), ("recovering", round * 10)] {
            node.session.reset_offsets(group, vec![offset(0, next)]).await.unwrap();
        }
        sleep(Duration::from_secs(20)).await;
    }
    let expected = ["group_behind slow -", "subscription hung :6", "subscription unused -"];
    assert_eq!(findings(&node.session).await, expected);
}

#[tokio::test(start_paused = true)]
async fn a_crash_loop_names_only_its_latest_connection() {
    let node = node().await;
    node.create_queue("jobs", &[]).await;
    for port in 1..=12 {
        fill(&node, "jobs", 1).await;
        let worker = Worker::new(&node, "jobs", port);
        assert_eq!(worker.receive(1).await.len(), 1);
        worker.crash().await;
        sleep(Duration::from_secs(5)).await;
    }
    let found = node.session.diagnose(&Query::default()).await.unwrap().findings;
    assert_eq!(found[0].symptom.kind.name(), "failing");
    assert_eq!(found[0].clients.iter().map(|it| it.name.as_str()).collect::<Vec<_>>(), ["w12"]);
}

#[tokio::test(start_paused = true)]
async fn a_diagnosis_does_not_wait_for_the_next_periodic_sample() {
    let node = node().await;
    node.create_queue("jobs", &[]).await;
    // The samples are due after 0, 1 and 3 seconds.
    node.session.activity().await.unwrap();
    sleep(Duration::from_millis(2_100)).await;
    fill(&node, "jobs", 1).await;
    let started = Instant::now();
    assert_eq!(findings(&node.session).await, ["no_consumer jobs -"]);
    assert!(started.elapsed() < Duration::from_millis(500));
}

#[tokio::test(start_paused = true)]
async fn old_findings_do_not_hide_a_new_one() {
    let node = node().await;
    for (queue, count) in [("a", 3), ("b", 2), ("new", 1)] {
        node.create_queue(queue, &[]).await;
        fill(&node, queue, count).await;
        sleep(Duration::from_secs(6)).await;
    }
    let found = node.session.diagnose(&Query { limit: 2, ..Query::default() }).await.unwrap();
    assert_eq!(found.findings.iter().map(|it| it.name.as_str()).collect::<Vec<_>>(), ["a", "new"]);
}

#[tokio::test]
async fn a_leader_change_neither_ends_nor_causes_a_finding() {
    let cluster = three_nodes(Options::default()).await;
    let settings = [("length_max", "1"), ("overflow", "drop-head")];
    cluster.nodes[&1].create_queue("drops", &settings).await;
    cluster.nodes[&1].create_queue("idle", &[]).await;
    let leader = cluster.leader("drops");
    let [first, second] = [leader % 3 + 1, (leader + 1) % 3 + 1].map(|id| &cluster.nodes[&id]);
    let [busy, idle] = ["drops", "idle"].map(|queue| Worker::new(first, queue, 7));
    fill(first, "drops", 2).await;
    assert_eq!((busy.receive(1).await.len(), idle.receive(1).await.len()), (1, 0));
    let is_found = async || findings(&second.session).await == ["dropping drops :7 w7"];
    testing::eventually("another node names the consumer", is_found).await;
    cluster.cut(leader);
    let is_cut = async || second.session.activity().await.unwrap().unresponsive() == [leader];
    testing::eventually("the former leader no longer reports", is_cut).await;
    testing::eventually("the new leader has the same finding", is_found).await;
}
