//! Subscriptions: each gets every matching record once, and durable ones resume at their position.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kontiki_records::Header;
use kontiki_state::settings::Overrides;
use kontiki_state::{Rejection, partition};

use super::node::{BEGIN_MS, TestNode, eventually, node_with, record};
use crate::produce::Record;
use crate::records::DeleteTarget;
use crate::subscriptions::{
    FilterText, Language, MatchCounts, NewSubscription, PartitionPosition, PatternSyntax, Start,
    SubscribeParams, SubscriptionOutput, SubscriptionStream,
};
use crate::{Code, Error, Kind, Options};

mod edge_cases;

const LONG: Duration = Duration::from_secs(60);

async fn node() -> TestNode {
    node_with_timers(Options::default()).await
}

async fn node_with_timers(mut options: Options) -> TestNode {
    options.subscribe.attach_ms = 200;
    options.subscribe.commit_ms = 10;
    node_with(options).await
}

fn cel(text: &str) -> Option<FilterText> {
    Some(FilterText { language: Language::Cel, text: text.to_owned() })
}

fn pattern(pattern: &str) -> SubscribeParams {
    SubscribeParams { pattern: pattern.to_owned(), ..SubscribeParams::default() }
}

fn earliest(subscribe: SubscribeParams) -> SubscribeParams {
    SubscribeParams { start: Some(Start::Earliest), ..subscribe }
}

fn durable(name: &str) -> SubscribeParams {
    SubscribeParams { name: name.to_owned(), ..SubscribeParams::default() }
}

fn colored(value: &str, color: &'static str) -> Record {
    Record { headers: vec![Header::new("color", color)], ..record(value.as_bytes()) }
}

/// A subscriber that tracks its position in each partition.
struct Subscriber {
    subscribed: SubscriptionStream,
    positions: BTreeMap<(Arc<str>, u32), u64>,
}

impl Subscriber {
    async fn open(node: &TestNode, subscribe: SubscribeParams) -> Self {
        Self::try_open(node, subscribe).await.expect("subscribe succeeds")
    }

    async fn try_open(node: &TestNode, subscribe: SubscribeParams) -> Result<Self, Error> {
        let mut subscribed = node.session.subscribe(subscribe).await?;
        subscribed.credit(1_000).expect("the credit is within the limit");
        let mut subscriber = Self { subscribed, positions: BTreeMap::new() };
        let first = subscriber.subscribed.next().await?.expect("the node runs");
        let SubscriptionOutput::Positions(positions) = first else { panic!("{first:?}") };
        subscriber.track(positions);
        Ok(subscriber)
    }

    fn track(&mut self, positions: Vec<PartitionPosition>) {
        for PartitionPosition { topic, partition, offset } in positions {
            self.positions.insert((topic, partition), offset);
        }
    }

    async fn step(&mut self) -> Result<Vec<(String, u64, Bytes)>, Error> {
        let output = tokio::time::timeout(LONG, self.subscribed.next()).await.expect("in time")?;
        match output.expect("the node runs") {
            SubscriptionOutput::Positions(positions) => {
                self.track(positions);
                Ok(Vec::new())
            }
            SubscriptionOutput::Records { position, records } => {
                let topic = position.topic.to_string();
                let to_tuple = |(offset, record): (u64, kontiki_records::Record)| {
                    (topic.clone(), offset, record.value.unwrap_or_default())
                };
                let records = records.into_iter().map(to_tuple).collect();
                self.track(vec![position]);
                Ok(records)
            }
        }
    }

    /// Reads at least `count` records. Returns a sorted list of strings of the form
    /// `topic@offset=value`.
    async fn take(&mut self, count: usize) -> Vec<String> {
        let mut taken = Vec::new();
        while taken.len() < count {
            let records = self.step().await.expect("no error");
            taken.extend(records.into_iter().map(|(topic, offset, value)| {
                format!("{topic}@{offset}={}", String::from_utf8_lossy(&value))
            }));
        }
        taken.sort();
        taken
    }

    fn at(&self, topic: &str, partition: u32) -> Option<u64> {
        self.positions.get(&(topic.into(), partition)).copied()
    }

    /// Waits until the position in partition 0 reaches `offset`, and expects no records.
    async fn advance_to(&mut self, topic: &str, offset: u64) {
        while self.at(topic, 0) < Some(offset) {
            let records = self.step().await.expect("no error");
            assert!(records.is_empty(), "{records:?}");
        }
    }

    fn acknowledge(&mut self, topic: &str, offset: u64) {
        let position = PartitionPosition { topic: topic.into(), partition: 0, offset };
        self.subscribed.acknowledge(&position);
    }

    async fn close(self) {
        self.subscribed.close().await.expect("close commits the position");
    }
}

impl TestNode {
    async fn write(&self, topic: &str, values: &[&str]) {
        let records = values.iter().map(|value| record(value.as_bytes())).collect();
        self.produce(topic, 0, records).await.expect("write succeeds");
    }

    async fn topic(&self, name: &str) {
        self.create(name, 1, Overrides::default()).await;
    }

    async fn durable(&self, name: &str, pattern: &str, start: Start) {
        let create = NewSubscription {
            name: name.to_owned(),
            pattern: pattern.to_owned(),
            syntax: PatternSyntax::Nats,
            filter: None,
            start,
            if_not_exists: false,
        };
        self.session.create_subscription(create).await.expect("create succeeds");
    }

    /// Returns a durable subscription's position and the end offset, by partition.
    async fn lag(&self, name: &str) -> BTreeMap<String, (u64, u64)> {
        let listed = self.session.list_subscriptions(name, "", 0, true).await.expect("a list");
        let one = listed.durable.into_iter().find(|one| one.name == name).expect("listed");
        let lag = |lag: crate::subscriptions::Lag| {
            (format!("{}/{}", lag.topic, lag.partition), lag.outcome.expect("a leader"))
        };
        one.lag.into_iter().map(lag).collect()
    }
}

#[tokio::test(start_paused = true)]
async fn matching_topics_are_merged_and_others_are_ignored() {
    let node = node().await;
    for topic in ["orders.eu", "orders.us", "orders.eu.late", "payments.eu"] {
        node.topic(topic).await;
        node.write(topic, &["old"]).await;
    }
    let mut one = Subscriber::open(&node, earliest(pattern("orders.*"))).await;
    assert_eq!(one.take(2).await, ["orders.eu@0=old", "orders.us@0=old"]);
    let mut all = Subscriber::open(&node, pattern("orders.>")).await;
    let amqp = SubscribeParams { syntax: PatternSyntax::Amqp, ..pattern("#.eu") };
    let mut amqp = Subscriber::open(&node, amqp).await;
    assert_eq!(amqp.at("payments.eu", 0), Some(1), "the default start is the latest offset");
    for topic in ["orders.eu", "orders.us", "orders.eu.late", "payments.eu"] {
        node.write(topic, &["new"]).await;
    }
    assert_eq!(one.take(2).await, ["orders.eu@1=new", "orders.us@1=new"]);
    let three = ["orders.eu.late@1=new", "orders.eu@1=new", "orders.us@1=new"];
    assert_eq!(all.take(3).await, three);
    assert_eq!(amqp.take(2).await, ["orders.eu@1=new", "payments.eu@1=new"]);
}

#[tokio::test(start_paused = true)]
async fn new_and_recreated_topics_are_read_from_their_first_record() {
    let node = node().await;
    node.topic("a.1").await;
    let mut subscriber = Subscriber::open(&node, pattern("a.*")).await;
    node.create("a.2", 3, Overrides::default()).await;
    for partition in 0..3 {
        let value = partition.to_string();
        let written = node.produce("a.2", partition, vec![record(value.as_bytes())]).await;
        written.expect("write succeeds");
    }
    node.write("a.1", &["x"]).await;
    assert_eq!(subscriber.take(4).await, ["a.1@0=x", "a.2@0=0", "a.2@0=1", "a.2@0=2"]);
    node.session.delete_topic("a.2").await.expect("delete succeeds");
    node.topic("a.2").await;
    node.write("a.2", &["again"]).await;
    assert_eq!(subscriber.take(1).await, ["a.2@0=again"]);
}

#[tokio::test(start_paused = true)]
async fn only_matching_records_are_delivered_and_the_position_skips_the_rest() {
    let node = node().await;
    node.topic("t").await;
    let filter = cel("headers.color == 'red'");
    let subscribe = SubscribeParams { filter, ..pattern("t") };
    let mut subscriber = Subscriber::open(&node, subscribe).await;
    let mixed = vec![colored("a", "red"), colored("b", "blue"), colored("c", "red")];
    node.produce("t", 0, mixed).await.expect("write succeeds");
    assert_eq!(subscriber.take(2).await, ["t@0=a", "t@2=c"]);
    let blue = (0..50).map(|_| colored("x", "blue")).collect();
    node.produce("t", 0, blue).await.expect("write succeeds");
    subscriber.advance_to("t", 53).await;
    // The filter fails on a record that lacks the header. That record is skipped, and later ones
    // are still delivered.
    node.write("t", &["plain"]).await;
    node.produce("t", 0, vec![colored("d", "red")]).await.expect("write succeeds");
    assert_eq!(subscriber.take(1).await, ["t@54=d"]);
    let open = node.session.list_subscriptions("", "", 0, false).await.expect("a list").ephemeral;
    assert_eq!(open[0].counts, MatchCounts { matched: 3, unmatched: 51, failed: 1 });
    let counted = ["matched", "unmatched", "filter_errors"]
        .map(|name| node.metric(&format!("broker_subscription_{name}_total")));
    assert_eq!((node.metric("broker_subscriptions_open"), counted), (1, [3, 51, 1]));
    drop(subscriber);
    let open = node.session.list_subscriptions("", "", 0, false).await.expect("a list").ephemeral;
    assert_eq!(open, []);
}

#[tokio::test(start_paused = true)]
async fn filters_can_match_headers_bodies_and_metadata() {
    let node = node().await;
    node.topic("t").await;
    let of = |language, text: &str| Some(FilterText { language, text: text.to_owned() });
    let headers = of(Language::PolicyOnHeaders, r#"{"color": [{"prefix": "re"}]}"#);
    let body = of(Language::PolicyOnBody, r#"{"price": [{"numeric": [">", 100]}]}"#);
    let meta = cel("meta.topic == 't' && meta.partition == 0 && meta.offset == 1 && key == 'k'");
    let mut subscribers = Vec::new();
    for filter in [headers, body, meta] {
        subscribers.push(Subscriber::open(&node, SubscribeParams { filter, ..pattern("t") }).await);
    }
    let keyed = Record { key: Some(Bytes::from_static(b"k")), ..record(br#"{"price": 101}"#) };
    node.produce("t", 0, vec![colored("{}", "red"), keyed]).await.expect("write succeeds");
    let mut taken = Vec::new();
    for subscriber in &mut subscribers {
        taken.extend(subscriber.take(1).await);
    }
    assert_eq!(taken, ["t@0={}", r#"t@1={"price": 101}"#, r#"t@1={"price": 101}"#]);
}

#[tokio::test(start_paused = true)]
async fn a_scan_stops_at_its_record_limit_and_resumes_within_the_batch() {
    let mut options = Options::default();
    options.subscribe.examined_records = 7;
    let node = node_with_timers(options).await;
    node.topic("t").await;
    let values: Vec<Record> = (0..100).map(|n| record(n.to_string().as_bytes())).collect();
    node.produce("t", 0, values).await.expect("write succeeds");
    let filter = cel("int(meta.offset) % 10 == 3");
    let mut subscriber =
        Subscriber::open(&node, earliest(SubscribeParams { filter, ..pattern("t") })).await;
    let wanted: Vec<String> = (0..10).map(|n| format!("t@{}={}", n * 10 + 3, n * 10 + 3)).collect();
    let mut taken = subscriber.take(10).await;
    taken.sort_by_key(String::len);
    assert_eq!(taken, wanted);
    subscriber.advance_to("t", 100).await;
}

#[tokio::test(start_paused = true)]
async fn delivery_is_limited_by_credit() {
    let node = node().await;
    node.topic("t").await;
    node.write("t", &["a", "b", "c"]).await;
    let mut subscribed = node.session.subscribe(earliest(pattern("t"))).await.expect("opens");
    let first = subscribed.next().await.expect("no error").expect("the node runs");
    assert!(matches!(&first, SubscriptionOutput::Positions(at) if at[0].offset == 0), "{first:?}");
    let result = tokio::time::timeout(Duration::from_millis(300), subscribed.next()).await;
    assert!(result.is_err(), "{result:?}");
    for (credit, offsets, after) in [(2, vec![0, 1], 2), (1, vec![2], 3)] {
        subscribed.credit(credit).expect("the credit is within the limit");
        let output = subscribed.next().await.expect("no error").expect("the node runs");
        let SubscriptionOutput::Records { position, records } = output else {
            panic!("{output:?}")
        };
        let found: Vec<u64> = records.iter().map(|(offset, _)| *offset).collect();
        assert_eq!((found, position.offset), (offsets, after));
    }
    let error = subscribed.credit(10_001).expect_err("the credit exceeds the limit");
    assert_eq!((error.kind, error.code), (Kind::Invalid, Code::INVALID_FIELD));
}

#[tokio::test(start_paused = true)]
async fn an_ephemeral_subscription_resumes_at_the_positions_of_its_client() {
    let node = node().await;
    node.topic("t").await;
    node.write("t", &["a", "b", "c"]).await;
    node.topic("new").await;
    node.write("new", &["x"]).await;
    let positions = vec![PartitionPosition { topic: "t".into(), partition: 0, offset: 1 }];
    let mut subscriber =
        Subscriber::open(&node, SubscribeParams { positions, ..pattern("*") }).await;
    assert_eq!(subscriber.take(3).await, ["new@0=x", "t@1=b", "t@2=c"]);
    // A position past the end of the partition is reset to the end. This can happen if the topic
    // was deleted and recreated.
    let positions = vec![PartitionPosition { topic: "t".into(), partition: 0, offset: 100 }];
    let mut beyond = Subscriber::open(&node, SubscribeParams { positions, ..pattern("t") }).await;
    assert_eq!(beyond.at("t", 0), Some(100));
    while beyond.at("t", 0) != Some(3) {
        assert_eq!(beyond.step().await.expect("no error"), []);
    }
    node.write("t", &["d"]).await;
    assert_eq!(beyond.take(1).await, ["t@3=d"]);
    let start = Some(Start::Timestamp(BEGIN_MS * 2));
    let late = Subscriber::open(&node, SubscribeParams { start, ..pattern("t") }).await;
    assert_eq!(late.at("t", 0), Some(4), "no record has such a late timestamp");
}

#[tokio::test(start_paused = true)]
async fn a_durable_subscription_starts_at_creation_and_resumes_at_its_position() {
    let node = node().await;
    node.topic("t").await;
    node.write("t", &["before"]).await;
    node.durable("d", "*", Start::Latest).await;
    // Records written while no consumer is attached are delivered later.
    node.write("t", &["a", "b", "c"]).await;
    node.topic("later").await;
    node.write("later", &["x"]).await;
    let mut subscriber = Subscriber::open(&node, durable("d")).await;
    assert_eq!(subscriber.take(4).await, ["later@0=x", "t@1=a", "t@2=b", "t@3=c"]);
    subscriber.acknowledge("t", 3);
    subscriber.close().await;
    let mut subscriber = Subscriber::open(&node, durable("d")).await;
    assert_eq!(subscriber.take(2).await, ["later@0=x", "t@3=c"], "unacknowledged records");
    subscriber.acknowledge("t", 4);
    subscriber.acknowledge("later", 1);
    // Positions are also committed while the subscription is open.
    let committed = async {
        loop {
            let lag = node.lag("d").await;
            if lag["t/0"] == (4, 4) && lag["later/0"] == (1, 1) {
                break;
            }
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    tokio::select! {
        () = committed => {}
        output = subscriber.step() => panic!("{output:?}"),
    }
    subscriber.close().await;
    let error = node.session.subscribe(earliest(durable("d"))).await.err().expect("no reset");
    assert!(error.detail.contains("resumes from its committed positions"), "{error}");
    let replay = SubscribeParams { reset: true, ..earliest(durable("d")) };
    let mut subscriber = Subscriber::open(&node, replay).await;
    assert_eq!(subscriber.take(5).await.len(), 5);
}

#[tokio::test(start_paused = true)]
async fn positions_skip_unmatched_and_deleted_records() {
    let node = node().await;
    node.topic("t").await;
    let create = NewSubscription {
        name: "d".to_owned(),
        pattern: "t".to_owned(),
        syntax: PatternSyntax::Nats,
        filter: cel("headers.color == 'red'"),
        start: Start::Earliest,
        if_not_exists: false,
    };
    node.session.create_subscription(create.clone()).await.expect("create succeeds");
    let again = NewSubscription { if_not_exists: true, ..create.clone() };
    node.session.create_subscription(again.clone()).await.expect("an identical create succeeds");
    let other = NewSubscription { pattern: "u".to_owned(), ..again };
    let error = node.session.create_subscription(other).await.expect_err("another pattern");
    let exists = Code(Rejection::SubscriptionExists("d".to_owned()).code().into());
    assert_eq!((error.kind, error.code), (Kind::Exists, exists));

    node.produce("t", 0, vec![colored("a", "blue"), colored("b", "blue")]).await.expect("written");
    let mut subscriber = Subscriber::open(&node, durable("d")).await;
    subscriber.advance_to("t", 2).await;
    subscriber.close().await;
    assert_eq!(node.lag("d").await["t/0"], (2, 2), "without any acknowledgement");

    node.write("t", &["c", "d", "e"]).await;
    let target = DeleteTarget { topic: "t".to_owned(), partition: 0, before: Some(4) };
    node.session.delete_records(vec![target]).await.expect("valid")[0].clone().expect("deleted");
    assert_eq!(node.lag("d").await["t/0"], (4, 5), "clamped to the log start");
    node.produce("t", 0, vec![colored("f", "red")]).await.expect("write succeeds");
    let mut subscriber = Subscriber::open(&node, durable("d")).await;
    assert_eq!(subscriber.take(1).await, ["t@5=f"]);
}

#[tokio::test(start_paused = true)]
async fn one_consumer_at_a_time_unless_it_is_taken_over() {
    let node = node().await;
    node.topic("t").await;
    node.durable("d", "t", Start::Earliest).await;
    let mut first = Subscriber::open(&node, durable("d")).await;
    let listed = node.session.list_subscriptions("", "", 0, false).await.expect("a list");
    assert_eq!(listed.durable[0].attached.as_ref().map(|open| open.node), Some(1));
    let rejected = Subscriber::try_open(&node, durable("d")).await.err().expect("in use");
    assert_eq!((rejected.kind, rejected.code), (Kind::Conflict, Code::SUBSCRIPTION_ATTACHED));
    assert!(rejected.detail.contains("has a consumer on node 1"), "{rejected}");
    let takeover = SubscribeParams { takeover: true, ..durable("d") };
    let second = Subscriber::open(&node, takeover).await;
    let ended = loop {
        if let Err(error) = first.step().await {
            break error;
        }
    };
    assert_eq!((ended.kind, ended.code), (Kind::Conflict, Code::SUBSCRIPTION_ATTACHED));
    // Closing the first consumer does not detach the second.
    first.close().await;
    assert!(Subscriber::try_open(&node, durable("d")).await.is_err());
    second.close().await;
    let third = Subscriber::open(&node, durable("d")).await;
    assert_eq!(node.metric("broker_subscriptions_open"), 1);
    assert_eq!(node.metric("broker_subscription_taken_over_total"), 1);
    drop(third);
    assert_eq!(node.metric("broker_subscriptions_open"), 0);
}

#[tokio::test(start_paused = true)]
async fn deleting_a_subscription_ends_its_stream_and_removes_its_positions() {
    let node = node().await;
    node.topic("t").await;
    node.write("t", &["a"]).await;
    node.durable("d", "t", Start::Latest).await;
    let location = node.broker.node().catalog.locate("t", 0).expect("t exists");
    let positions = || {
        let (view, space) =
            node.broker.node().raft.shard(location.shard).expect("a replica").view();
        partition::read::positions(view.as_ref(), space, None, 10).expect("readable rows").len()
    };
    assert_eq!(positions(), 1);
    let mut subscriber = Subscriber::open(&node, durable("d")).await;
    node.session.delete_subscription("d").await.expect("delete succeeds");
    let ended = loop {
        if let Err(error) = subscriber.step().await {
            break error;
        }
    };
    assert_eq!(ended.kind, Kind::NotFound);
    subscriber.close().await;
    eventually("the position is deleted", || positions() == 0).await;
    let unknown = node.session.delete_subscription("d").await.expect_err("deleted");
    assert_eq!(unknown.kind, Kind::NotFound);
    let unknown = node.session.subscribe(durable("d")).await.err().expect("deleted");
    assert_eq!(unknown.kind, Kind::NotFound);
}

#[tokio::test(start_paused = true)]
async fn invalid_subscriptions_are_rejected_with_the_field_name() {
    let mut options = Options::default();
    options.subscribe.partitions_max = 2;
    options.subscribe.open_max = 1;
    let node = node_with_timers(options).await;
    node.topic("t").await;
    let rejected = async |subscribe: SubscribeParams| {
        let rejected = node.session.subscribe(subscribe).await.err().expect("invalid request");
        assert_eq!((rejected.kind, rejected.code), (Kind::Invalid, Code::INVALID_FIELD));
        rejected.detail
    };
    assert!(rejected(pattern("")).await.starts_with("pattern is empty"));
    assert!(rejected(pattern("a.>.b")).await.starts_with("pattern: "));
    let amqp = rejected(pattern("orders.#")).await;
    assert!(amqp.contains("matches no topic") && amqp.contains("--syntax amqp"), "{amqp}");
    let nats = SubscribeParams { syntax: PatternSyntax::Amqp, ..pattern("orders.>") };
    assert!(rejected(nats).await.contains("in AMQP syntax, use `#` to match any number of words"));
    assert!(rejected(pattern("orders/eu")).await.ends_with("and cannot be \"orders/eu\""));
    let invalid = SubscribeParams { filter: cel("headers.a =="), ..pattern("t") };
    assert!(rejected(invalid).await.starts_with("filter: "));
    let result = SubscribeParams { takeover: true, ..pattern("t") };
    assert!(rejected(result).await.starts_with("subscription is empty"));
    let open = Subscriber::open(&node, pattern("t")).await;
    let full = node.session.subscribe(pattern("t")).await.err().expect("one is open");
    assert_eq!((full.kind, full.code), (Kind::Throttled, Code::THROTTLED));
    drop(open);
    let mut subscriber = Subscriber::open(&node, pattern(">")).await;
    node.create("many", 2, Overrides::default()).await;
    let ended = loop {
        if let Err(error) = subscriber.step().await {
            break error;
        }
    };
    assert!(ended.detail.contains("broker.subscribe.partitions_max"), "{ended}");
}
