//! Messages that fail to reach their readers are counted, and cause findings.

use std::time::Duration;

use kontiki_base::discards::RECENT;
use kontiki_state::catalog::sns;
use kontiki_state::settings::Overrides;
use tokio::time::sleep;

use super::super::exchanges::{bound, exchange, publication};
use super::super::groups::{join_and_leave, offset};
use super::super::node::{TestNode, record};
use super::super::routes::ann;
use super::super::shares::prepare;
use super::node;
use crate::diagnosis::{Finding, Query};
use crate::exchanges::{BindingSpec, ExchangeKind, Publish};
use crate::feeds::share::Outcome;
use crate::feeds::{CreateFeed, EventFilter};
use crate::queues::{NewMessage, Send};
use crate::records::DeleteTarget;
use crate::subscriptions::{
    FilterText, Language, NewSubscription, PartitionPosition, PatternSyntax, Start,
    SubscribeParams, SubscriptionOutput,
};
use crate::{Session, testing};

/// Longer than the intervals of the scans and samples together.
const SAMPLED: Duration = Duration::from_secs(30);

/// Returns the kind, object and count of the findings, except those about waiting messages.
async fn losses(session: &Session) -> Vec<String> {
    sleep(SAMPLED).await;
    let mut all = session.diagnose(&Query::default()).await.unwrap().findings;
    let waiting = ["no_consumer", "group_stopped", "subscription"];
    all.retain(|it| !waiting.contains(&it.symptom.kind.name()));
    let line =
        |it: &Finding| format!("{} {} {}", it.symptom.kind.name(), it.name, it.symptom.count);
    all.iter().map(line).collect()
}

fn counted(node: &TestNode, reason: &str) -> u64 {
    node.metric(&format!(r#"broker_discards_total{{reason="{reason}"}}"#))
}

async fn create_feed(node: &TestNode, name: &str, filter: Option<&str>) {
    let subscription = NewSubscription {
        name: name.to_owned(),
        pattern: "orders".to_owned(),
        syntax: PatternSyntax::Nats,
        filter: filter.map(|it| FilterText { language: Language::Cel, text: it.to_owned() }),
        start: Start::Earliest,
        if_not_exists: false,
    };
    let (queue, events) = ("q".to_owned(), EventFilter::default());
    let create = CreateFeed { subscription, queue, start_offset: None, events };
    node.session.create_feed(create).await.unwrap();
}

async fn missed(node: &TestNode, feed: &str) -> u64 {
    node.session.describe_feed(feed).await.unwrap().1[0].missed
}

/// Starts a node whose topic `orders` keeps only its newest batch, and whose queue `q` holds one
/// message.
async fn short_node() -> TestNode {
    let node = Box::pin(node()).await;
    node.create("orders", 1, Overrides { retention_bytes: Some(1), ..Overrides::default() }).await;
    node.create_queue("q", &[("length_max", "1")]).await;
    node
}

async fn remove_limit(node: &TestNode) {
    let reset = vec!["length_max".to_owned()];
    node.session.alter_queue("q", Default::default(), reset, false).await.unwrap();
}

async fn produce(node: &TestNode, values: &[&str]) {
    let records = values.iter().map(|it| record(it.as_bytes())).collect();
    Box::pin(node.produce("orders", 0, records)).await.unwrap();
}

async fn wait_for_start(node: &TestNode, start: u64) {
    let has_expired = async || node.state("orders", 0).unwrap().log_start_offset.0 == start;
    testing::eventually("retention deletes the records", has_expired).await;
}

#[tokio::test(start_paused = true)]
async fn retention_counts_against_each_reader_that_it_overtakes() {
    let node = short_node().await;
    node.send_text("q", "fills the queue").await;
    node.create_subscription("audit", "orders").await;
    create_feed(&node, "paused", None).await;
    produce(&node, &["x"; 10]).await;
    for (group, next) in [("behind", 3), ("done", 10)] {
        node.session.reset_offsets(group, vec![offset(0, next)]).await.unwrap();
    }
    produce(&node, &["x"]).await;
    wait_for_start(&node, 10).await;
    create_feed(&node, "later", None).await;
    for from in [0, 4] {
        assert!(node.fetch("orders", &[(0, from)], Duration::ZERO).await[0].is_err());
    }
    let expected = [
        "group_missed behind 7",
        "subscription_missed audit 10",
        "subscription_missed paused 10",
        "overtaken orders 6",
    ];
    assert_eq!(losses(&node.session).await, expected);
    assert_eq!([counted(&node, "group_missed"), counted(&node, "overtaken")], [7, 6]);
    let ann = ann(&node, &["allow describe group behind"]).await;
    assert_eq!(losses(&ann).await, [""; 0], "she may not see the topic");

    node.session.delete_subscription("audit").await.unwrap();
    node.session.reset_offsets("behind", vec![offset(0, 11)]).await.unwrap();
    remove_limit(&node).await;
    assert_eq!(losses(&node.session).await, [expected[0], expected[2], expected[3]]);
    sleep(RECENT).await;
    assert_eq!(losses(&node.session).await, [""; 0]);
    assert_eq!([missed(&node, "paused").await, missed(&node, "later").await], [10, 0]);
    assert_eq!(node.metric(r#"broker_subscription_missed_records{subscription="paused"}"#), 10);
}

#[tokio::test(start_paused = true)]
async fn a_late_commit_hides_no_loss_and_a_late_start_is_none() {
    let node = short_node().await;
    produce(&node, &["x"; 10]).await;
    node.session.reset_offsets("slow", vec![offset(0, 2)]).await.unwrap();
    produce(&node, &["x"]).await;
    wait_for_start(&node, 10).await;
    // Before the next sample.
    sleep(Duration::from_millis(10)).await;
    for group in ["slow", "new"] {
        node.session.reset_offsets(group, vec![offset(0, 3)]).await.unwrap();
    }
    assert_eq!(losses(&node.session).await, ["group_missed slow 7"]);
}

#[tokio::test(start_paused = true)]
async fn retention_counts_in_partitions_without_a_commit() {
    let node = Box::pin(node()).await;
    node.create_subscription("audit", "orders").await;
    node.create("orders", 2, Overrides { retention_bytes: Some(1), ..Overrides::default() }).await;
    join_and_leave(&node).await;
    node.session.reset_offsets("billing", vec![offset(1, 0)]).await.unwrap();
    assert_eq!(losses(&node.session).await, [""; 0]);
    produce(&node, &["x"; 10]).await;
    produce(&node, &["x"]).await;
    wait_for_start(&node, 10).await;
    assert_eq!(
        losses(&node.session).await,
        ["group_missed billing 10", "subscription_missed audit 10"]
    );
}

#[tokio::test(start_paused = true)]
async fn an_ephemeral_subscription_that_resumes_too_late_has_a_finding() {
    let node = short_node().await;
    produce(&node, &["x"; 10]).await;
    produce(&node, &["x"]).await;
    wait_for_start(&node, 10).await;
    let position = PartitionPosition { topic: "orders".into(), partition: 0, offset: 2 };
    let (pattern, positions) = ("orders".to_owned(), vec![position]);
    let subscribe = SubscribeParams { pattern, positions, ..SubscribeParams::default() };
    let mut stream = node.session.subscribe(subscribe).await.unwrap();
    let read = async {
        loop {
            stream.next().await.unwrap();
        }
    };
    tokio::select! {
        found = Box::pin(losses(&node.session)) => assert_eq!(found, ["overtaken orders 8"]),
        () = Box::pin(read) => {}
    }
}

#[tokio::test(start_paused = true)]
async fn records_that_expire_between_delivery_and_acknowledgment_are_no_loss() {
    let node = short_node().await;
    node.create_subscription("audit", "orders").await;
    create_feed(&node, "unmatched", Some("false")).await;
    let subscribe = SubscribeParams { name: "audit".to_owned(), ..SubscribeParams::default() };
    let mut stream = node.session.subscribe(subscribe).await.unwrap();
    stream.credit(100).unwrap();
    produce(&node, &["x"; 10]).await;
    while !matches!(stream.next().await.unwrap(), Some(SubscriptionOutput::Records { .. })) {}
    produce(&node, &["x"]).await;
    let read = async {
        loop {
            stream.next().await.unwrap();
        }
    };
    let found = async {
        wait_for_start(&node, 10).await;
        losses(&node.session).await
    };
    tokio::select! {
        found = Box::pin(found) => assert_eq!(found, [""; 0]),
        () = Box::pin(read) => {}
    }
    stream.acknowledge(&PartitionPosition { topic: "orders".into(), partition: 0, offset: 11 });
    stream.close().await.unwrap();
    assert_eq!(losses(&node.session).await, [""; 0]);
    assert_eq!(node.metric(r#"broker_subscription_missed_records{subscription="audit"}"#), 0);
    assert_eq!(missed(&node, "unmatched").await, 0);
}

#[tokio::test(start_paused = true)]
async fn a_subscription_that_resumes_too_late_keeps_its_count() {
    let node = short_node().await;
    node.create_subscription("audit", "orders").await;
    produce(&node, &["x"; 10]).await;
    produce(&node, &["x"]).await;
    wait_for_start(&node, 10).await;
    let subscribe = SubscribeParams { name: "audit".to_owned(), ..SubscribeParams::default() };
    let mut stream = node.session.subscribe(subscribe).await.unwrap();
    stream.credit(100).unwrap();
    while !matches!(stream.next().await.unwrap(), Some(SubscriptionOutput::Records { .. })) {}
    stream.acknowledge(&PartitionPosition { topic: "orders".into(), partition: 0, offset: 11 });
    stream.close().await.unwrap();
    assert_eq!(losses(&node.session).await, ["subscription_missed audit 10"]);
}

#[tokio::test(start_paused = true)]
async fn a_share_group_misses_only_the_records_that_no_member_holds() {
    let node = node().await;
    let member = Box::pin(prepare(&node, 3)).await;
    assert_eq!(member.fetch(1).await.unwrap(), [(0, 1)]);
    produce(&node, &["x"]).await;
    let set = [("retention_bytes".to_owned(), "1".to_owned())].into();
    node.session.alter_topic("orders", set, Vec::new(), false).await.unwrap();
    wait_for_start(&node, 3).await;
    testing::eventually("the copies are deleted", async || counted(&node, "overtaken") > 0).await;
    member.settle(0, Outcome::Accept).await.unwrap();
    assert_eq!(losses(&node.session).await, ["overtaken orders 2"]);
}

#[tokio::test(start_paused = true)]
async fn copies_for_a_deleted_queue_are_counted_without_a_finding() {
    let (node, name) = (short_node().await, "sns.news");
    exchange(&node, name, ExchangeKind::Direct).await;
    node.session.bind(bound(name, "q", sns::RAW)).await.unwrap();
    node.session.delete_queue("q").await.unwrap();
    let messages = [sns::NOTIFICATION, sns::RAW, "other"].map(|key| publication(key, "x")).into();
    let publish = Publish { exchange: name.to_owned(), messages, timeout: SAMPLED };
    Box::pin(node.session.publish_to_subscribers(publish, &[])).await.unwrap();
    assert_eq!(counted(&node, "queue_deleted"), 2);
    assert_eq!(losses(&node.session).await, [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn records_that_a_client_deletes_are_no_loss() {
    let node = node().await;
    node.create("orders", 1, Overrides::default()).await;
    node.create_subscription("audit", "orders").await;
    produce(&node, &["x"; 10]).await;
    node.session.reset_offsets("behind", vec![offset(0, 3)]).await.unwrap();
    let target = DeleteTarget { topic: "orders".to_owned(), partition: 0, before: None };
    assert_eq!(node.session.delete_records(vec![target]).await.unwrap(), [Ok(10)]);
    assert_eq!(losses(&node.session).await, [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn a_feed_that_rereads_records_counts_each_filter_error_once() {
    let node = short_node().await;
    create_feed(&node, "f", Some("body.n > 0")).await;
    let (good, bad) = (r#"{"n": 1}"#, r#"{"m": 1}"#);
    produce(&node, &[bad, good, bad, good, bad]).await;
    assert_eq!(losses(&node.session).await, ["subscription_filter f 2"], "the queue is full");
    remove_limit(&node).await;
    assert_eq!(losses(&node.session).await, ["subscription_filter f 3"]);
    assert_eq!(node.metric("broker_subscription_filter_errors_total"), 3);
    assert_eq!(losses(&ann(&node, &["allow describe queue q"]).await).await, [""; 0]);
    node.session.delete_subscription("f").await.unwrap();
    assert_eq!(losses(&node.session).await, [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn full_queues_count_the_messages_that_they_refuse_or_drop() {
    let node = short_node().await;
    node.create_queue("small", &[("bytes_max", "100")]).await;
    node.create_queue("drops", &[("length_max", "1"), ("overflow", "drop-head")]).await;
    for queue in ["q", "small", "drops"].repeat(3) {
        let messages = vec![NewMessage { body: vec![0; 60].into(), ..NewMessage::default() }];
        let send = Send { queue: queue.to_owned(), messages, timeout: SAMPLED };
        let _ = Box::pin(node.session.send(send)).await;
    }
    assert_eq!(losses(&node.session).await, ["full q 2", "full small 2", "dropping drops 2"]);
    assert_eq!(counted(&node, "queue_full"), 4);
    let dropped = r#"broker_queue_discards_total{queue="drops",reason="maxlen"}"#;
    assert_eq!(node.metric(dropped), 2);
    sleep(Duration::from_secs(120)).await;
    assert_eq!(losses(&node.session).await, ["dropping drops 2"]);
}

#[tokio::test(start_paused = true)]
async fn a_subscriber_that_its_policy_blocks_has_a_finding() {
    let node = short_node().await;
    exchange(&node, "news", ExchangeKind::Fanout).await;
    let labels = [(sns::NEEDS_POLICY_LABEL.to_owned(), "true".to_owned())].into();
    node.session.bind(BindingSpec { labels, ..bound("news", "q", "") }).await.unwrap();
    let mut subscribers = node.session.subscribers("news").unwrap();
    subscribers[0].is_blocked = true;
    let messages = vec![publication("", "x"); 2];
    let publish = Publish { exchange: "news".to_owned(), messages, timeout: SAMPLED };
    Box::pin(node.session.publish_to_subscribers(publish, &subscribers)).await.unwrap();
    assert_eq!(losses(&node.session).await, ["policy_denied q 2"]);
}
