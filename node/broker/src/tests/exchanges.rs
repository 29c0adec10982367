//! Publishing through each exchange type, unroutable messages, and dead-letter exchanges.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use kontiki_records::Header;
use kontiki_state::catalog;
use kontiki_state::queue::QueueSettings;
use kontiki_state::settings::Overrides;

use super::node::{TestNode, node};
use crate::exchanges::{
    Argument, BindingQuery, BindingSpec, BindingTarget, CreateExchange, ExchangeKind, FilterText,
    Language, PatternSyntax, Publication, Publish, PublishOutcome,
};
use crate::queues::{Action, Create, NewMessage, Receive, Settle};
use crate::{Code, Error, Kind};

const AMQP: (&str, &str) = ("label.amqp.declared", "{}");

pub(super) async fn queue(node: &TestNode, name: &str, settings: &[(&str, &str)]) {
    let settings: BTreeMap<String, String> =
        settings.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
    let (validate_only, if_not_exists) = (false, false);
    let create = Create { queue: name.to_owned(), settings, validate_only, if_not_exists };
    node.session.create_queue(create).await.expect("create succeeds");
}

pub(super) async fn exchange(node: &TestNode, name: &str, kind: ExchangeKind) {
    let create = CreateExchange::new(name, kind);
    assert!(node.session.create_exchange(create).await.expect("create succeeds"));
}

pub(super) fn bound(source: &str, queue: &str, key: &str) -> BindingSpec {
    BindingSpec {
        source: source.to_owned(),
        to: BindingTarget::Queue(queue.to_owned()),
        key: key.to_owned(),
        syntax: PatternSyntax::Amqp,
        arguments: Vec::new(),
        filter: None,
        labels: Default::default(),
    }
}

pub(super) async fn bind(node: &TestNode, source: &str, queue: &str, key: &str) {
    assert!(node.session.bind(bound(source, queue, key)).await.expect("bind succeeds"));
}

pub(super) fn publication(key: &str, body: &str) -> Publication {
    let body = Bytes::copy_from_slice(body.as_bytes());
    let message = NewMessage { body, ..NewMessage::default() };
    Publication { routing_key: key.to_owned(), message, ..Publication::default() }
}

pub(super) async fn publish(
    node: &TestNode,
    exchange: &str,
    messages: Vec<Publication>,
) -> Vec<Result<PublishOutcome, Error>> {
    let timeout = Duration::from_secs(30);
    let publish = Publish { exchange: exchange.to_owned(), messages, timeout };
    node.session.publish(publish).await.expect("a valid call")
}

pub(super) fn reject(receipt: String) -> Settle {
    Settle { receipt, action: Action::Reject, cause: None }
}

async fn receive(node: &TestNode, queue: &str, max: u32, wait_ms: u32) -> Vec<(String, String)> {
    let receive = Receive {
        queue: queue.to_owned(),
        max,
        lease_ms: None,
        wait_ms,
        consumer: String::new(),
        priority: 0,
        ..Receive::default()
    };
    let received = node.session.receive(receive).await.expect("a valid call");
    let text = |body: &[u8]| String::from_utf8_lossy(body).into_owned();
    received.iter().map(|message| (text(&message.body), message.receipt.clone())).collect()
}

pub(super) async fn bodies(node: &TestNode, queue: &str) -> Vec<String> {
    receive(node, queue, 100, 0).await.into_iter().map(|(body, _)| body).collect()
}

pub(super) fn copies(results: &[Result<PublishOutcome, Error>]) -> Vec<usize> {
    let count =
        |result: &Result<PublishOutcome, Error>| result.as_ref().expect("stored").copies.len();
    results.iter().map(count).collect()
}

#[tokio::test(start_paused = true)]
async fn each_exchange_type_routes_to_the_matching_queues() {
    let node = node().await;
    for name in ["a", "b"] {
        queue(&node, name, &[]).await;
    }
    exchange(&node, "direct", ExchangeKind::Direct).await;
    bind(&node, "direct", "a", "one").await;
    bind(&node, "direct", "b", "two").await;
    let sent = vec![publication("one", "1"), publication("two", "2"), publication("one", "3")];
    assert_eq!(copies(&publish(&node, "direct", sent).await), [1, 1, 1]);
    assert_eq!(bodies(&node, "a").await, ["1", "3"]);
    assert_eq!(bodies(&node, "b").await, ["2"]);

    exchange(&node, "topic", ExchangeKind::Topic).await;
    bind(&node, "topic", "a", "eu.#").await;
    bind(&node, "topic", "b", "*.paid").await;
    let sent = vec![publication("eu.paid", "4"), publication("us.paid", "5")];
    assert_eq!(copies(&publish(&node, "topic", sent).await), [2, 1]);
    assert_eq!(bodies(&node, "a").await, ["4"]);
    assert_eq!(bodies(&node, "b").await, ["4", "5"]);

    exchange(&node, "fanout", ExchangeKind::Fanout).await;
    bind(&node, "fanout", "a", "").await;
    let to_topic =
        BindingSpec { to: BindingTarget::Exchange("topic".to_owned()), ..bound("fanout", "", "") };
    assert!(node.session.bind(to_topic).await.expect("bind succeeds"));
    let sent = vec![publication("eu.x", "6"), publication("x.paid", "7")];
    assert_eq!(copies(&publish(&node, "fanout", sent).await), [1, 2], "one copy per queue");
    assert_eq!(bodies(&node, "a").await, ["6", "7"]);
    assert_eq!(bodies(&node, "b").await, ["7"]);

    exchange(&node, "headers", ExchangeKind::Headers).await;
    let argument = |name: &str, value: &str| {
        let value = Some(value.as_bytes().to_vec());
        Argument { name: name.to_owned(), value }
    };
    let arguments = vec![argument("x-match", "any"), argument("kind", "photo")];
    let by_header = BindingSpec { arguments, ..bound("headers", "a", "") };
    assert!(node.session.bind(by_header).await.expect("bind succeeds"));
    let mut photo = publication("", "8");
    photo.message.headers.push(Header::new("kind", "photo"));
    let sent = vec![photo, publication("", "9")];
    assert_eq!(copies(&publish(&node, "headers", sent).await), [1, 0]);
    assert_eq!(bodies(&node, "a").await, ["8"]);

    exchange(&node, "hash", ExchangeKind::ConsistentHash { header: None }).await;
    bind(&node, "hash", "a", "1").await;
    bind(&node, "hash", "b", "1").await;
    let sent = (0..20).map(|number| publication(&number.to_string(), "x")).collect();
    assert_eq!(copies(&publish(&node, "hash", sent).await), [1; 20]);
    let (a, b) = (bodies(&node, "a").await.len(), bodies(&node, "b").await.len());
    assert!(a + b == 20 && a > 0 && b > 0, "{a} and {b}");
}

#[tokio::test(start_paused = true)]
async fn an_unroutable_mandatory_message_is_returned() {
    let node = node().await;
    queue(&node, "a", &[]).await;
    exchange(&node, "late", ExchangeKind::Fanout).await;
    let create = CreateExchange {
        alternate: Some("late".to_owned()),
        ..CreateExchange::new("direct", ExchangeKind::Direct)
    };
    node.session.create_exchange(create).await.expect("create succeeds");
    let mandatory = || Publication { mandatory: true, ..publication("none", "m") };
    let results = publish(&node, "direct", vec![publication("none", "x"), mandatory()]).await;
    assert_eq!(results[0], Ok(PublishOutcome::default()));
    let error = results[1].clone().expect_err("returned");
    assert_eq!((error.kind, error.code), (Kind::NotFound, Code::RETURNED));
    assert_eq!(node.metric("broker_unroutable_messages_total"), 2);

    bind(&node, "late", "a", "").await;
    assert_eq!(copies(&publish(&node, "direct", vec![mandatory()]).await), [1]);
    assert_eq!(bodies(&node, "a").await, ["m"]);
    // Deleting a queue also deletes its bindings.
    node.session.delete_queue("a").await.expect("delete succeeds");
    let results = publish(&node, "direct", vec![mandatory()]).await;
    assert_eq!(results[0].clone().expect_err("returned").code, Code::RETURNED);
    assert_eq!(node.session.list_bindings(&BindingQuery::default()).expect("a page").0, []);
}

#[tokio::test(start_paused = true)]
async fn the_default_exchange_routes_to_every_queue_by_name() {
    let node = node().await;
    queue(&node, "a", &[]).await;
    let results = publish(&node, "", vec![publication("a", "1"), publication("b", "2")]).await;
    assert_eq!(copies(&results), [1, 0]);
    assert_eq!(bodies(&node, "a").await, ["1"]);
    let error = node.session.bind(bound("", "a", "k")).await.expect_err("reserved");
    assert_eq!((error.kind, error.code), (Kind::Denied, Code(262)));
}

#[tokio::test(start_paused = true)]
async fn a_full_queue_is_named_in_the_error_and_other_queues_get_the_message() {
    let node = node().await;
    queue(&node, "a", &[]).await;
    queue(&node, "small", &[("length_max", "1")]).await;
    exchange(&node, "all", ExchangeKind::Fanout).await;
    bind(&node, "all", "a", "").await;
    bind(&node, "all", "small", "").await;
    let first = publish(&node, "all", vec![publication("", "1")]).await;
    assert_eq!(copies(&first), [2]);
    let second = publish(&node, "all", vec![publication("", "2")]).await;
    let error = second[0].clone().expect_err("full");
    assert_eq!((error.kind, error.code), (Kind::Throttled, Code(152)));
    assert!(error.detail.contains("queue small"), "{error}");
    assert_eq!(bodies(&node, "a").await, ["1", "2"]);
}

#[tokio::test(start_paused = true)]
async fn a_batch_that_is_too_large_for_its_queue_is_stored_as_several() {
    let node = node().await;
    queue(&node, "a", &[("message_bytes_max", "2000")]).await;
    exchange(&node, "all", ExchangeKind::Fanout).await;
    bind(&node, "all", "a", "").await;
    let large = "x".repeat(700);
    let mut sent: Vec<Publication> = (0..10).map(|_| publication("", &large)).collect();
    sent.push(publication("", &"x".repeat(3_000)));
    let mut results = publish(&node, "all", sent).await;
    let error = results.pop().expect("11 results").expect_err("one message is too large");
    assert_eq!(error.code, Code::BATCH_TOO_LARGE);
    assert_eq!(copies(&results), [1; 10]);
    assert_eq!(bodies(&node, "a").await.len(), 10);
}

#[tokio::test(start_paused = true)]
async fn binding_filters_select_messages_and_are_validated_on_bind() {
    let node = node().await;
    queue(&node, "a", &[]).await;
    exchange(&node, "all", ExchangeKind::Fanout).await;
    let with = |language, text: &str| {
        let filter = Some(FilterText { language, text: text.to_owned() });
        BindingSpec { filter, ..bound("all", "a", "") }
    };
    let invalid = node.session.bind(with(Language::Cel, "body.n >")).await;
    let invalid = invalid.expect_err("invalid filter");
    assert!(invalid.detail.contains("line 1, column"), "{invalid}");
    assert!(node.session.bind(with(Language::Cel, "body.n > 1")).await.expect("bind succeeds"));
    let sent = ["{\"n\": 1}", "{\"n\": 2}", "text"].map(|body| publication("", body));
    assert_eq!(copies(&publish(&node, "all", sent.to_vec()).await), [0, 1, 0]);
    assert_eq!(bodies(&node, "a").await, ["{\"n\": 2}"]);
    assert_eq!(node.metric("broker_binding_filter_errors_total"), 1);
    let found = node.session.diagnose(&Default::default()).await.expect("a diagnosis").findings;
    assert!(
        found.iter().any(|it| (it.symptom.kind.name(), &*it.name) == ("binding_filter", "all"))
    );
    let (listed, more) = node.session.list_bindings(&BindingQuery::default()).expect("a page");
    assert_eq!((listed[0].spec.clone(), more), (with(Language::Cel, "body.n > 1"), false));

    exchange(&node, "hash", ExchangeKind::ConsistentHash { header: None }).await;
    let invalid = node.session.bind(bound("hash", "a", "much")).await.expect_err("invalid weight");
    assert!(invalid.detail.contains("is the weight"), "{invalid}");
}

#[tokio::test(start_paused = true)]
async fn dead_letters_go_to_every_queue_of_their_exchange_once() {
    let node = node().await;
    for name in ["dead", "audit", "other"] {
        queue(&node, name, &[]).await;
    }
    exchange(&node, "graveyard", ExchangeKind::Topic).await;
    bind(&node, "graveyard", "dead", "#").await;
    bind(&node, "graveyard", "audit", "job.#").await;
    bind(&node, "graveyard", "other", "jobs").await;
    queue(&node, "jobs", &[("dead_letter_exchange", "graveyard")]).await;
    bind(&node, "graveyard", "jobs", "#").await;
    exchange(&node, "work", ExchangeKind::Fanout).await;
    bind(&node, "work", "jobs", "").await;
    let keys = ["job.1", "job.2", "mail.3"];
    publish(&node, "work", keys.iter().map(|key| publication(key, key)).collect()).await;
    // Published to the default exchange, so its routing key is the queue's name.
    publish(&node, "", vec![publication("jobs", "jobs")]).await;
    for (_, receipt) in receive(&node, "jobs", 10, 1_000).await {
        let settled = node.session.settle("jobs", vec![reject(receipt)]).await;
        settled.expect("a valid call")[0].clone().expect("reject succeeds");
    }
    let all = async |queue: &str, count: usize| {
        let mut found: Vec<String> = Vec::new();
        while found.len() < count {
            found.extend(receive(&node, queue, 10, 20_000).await.into_iter().map(|(body, _)| body));
        }
        found
    };
    assert_eq!(all("dead", 4).await, ["job.1", "job.2", "mail.3", "jobs"]);
    assert_eq!(all("audit", 2).await, ["job.1", "job.2"]);
    assert_eq!(all("other", 1).await, ["jobs"]);
    let described = node.session.describe_queue("jobs").await.expect("the queue exists");
    assert_eq!((described.counts.moving, described.totals.moved), (0, 4));
    for queue in ["dead", "audit", "other", "jobs"] {
        assert_eq!(bodies(&node, queue).await, [""; 0], "{queue} received a duplicate");
    }
}

#[tokio::test(start_paused = true)]
async fn unroutable_dead_letters_of_an_amqp_queue_are_dropped_and_counted() {
    let node = node().await;
    let key = ("dead_letter_routing_key", "nothing");
    queue(&node, "jobs", &[("dead_letter_exchange", "graveyard"), key, AMQP]).await;
    publish(&node, "", vec![publication("jobs", "1")]).await;
    let (_, receipt) = receive(&node, "jobs", 1, 1_000).await.remove(0);
    node.session.settle("jobs", vec![reject(receipt)]).await.expect("reject succeeds");
    // The dead letter is kept while its exchange does not exist.
    tokio::time::sleep(Duration::from_millis(50)).await;
    let described = node.session.describe_queue("jobs").await.expect("the queue exists");
    assert_eq!(described.counts.moving, 1);
    exchange(&node, "graveyard", ExchangeKind::Direct).await;
    let drained = async {
        loop {
            let described = node.session.describe_queue("jobs").await.expect("the queue exists");
            if described.counts.moving == 0 {
                return described.totals;
            }
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    let totals = tokio::time::timeout(Duration::from_secs(30), drained).await.expect("dropped");
    assert_eq!((totals.moved, totals.dropped), (0, 1));
    assert_eq!(node.metric("broker_unroutable_dead_letters_total"), 1);
}

#[tokio::test(start_paused = true)]
async fn dead_letters_of_an_amqp_queue_are_dropped_when_their_destination_is_unset() {
    let node = node().await;
    queue(&node, "jobs", &[("dead_letter_exchange", "graveyard"), AMQP]).await;
    publish(&node, "", vec![publication("jobs", "1")]).await;
    let (_, receipt) = receive(&node, "jobs", 1, 1_000).await.remove(0);
    node.session.settle("jobs", vec![reject(receipt)]).await.expect("reject succeeds");
    tokio::time::sleep(Duration::from_secs(5)).await;
    let reset = vec!["dead_letter_exchange".to_owned()];
    node.session.alter_queue("jobs", BTreeMap::new(), reset, false).await.expect("alter succeeds");
    tokio::time::sleep(Duration::from_secs(30)).await;
    assert_eq!(node.metric("broker_unroutable_dead_letters_total"), 1);
    assert_eq!(node.metric("broker_queue_messages_dropped_total{queue=\"jobs\"}"), 1);
}

#[tokio::test(start_paused = true)]
async fn exchanges_are_listed_described_and_deleted() {
    let node = node().await;
    queue(&node, "a", &[]).await;
    for name in ["x.1", "x.2", "y"] {
        exchange(&node, name, ExchangeKind::Direct).await;
    }
    bind(&node, "x.1", "a", "k").await;
    let names = |after: &str, limit| {
        let (listed, more) = node.session.list_exchanges("x.", after, limit).expect("a page");
        (listed.iter().map(|exchange| exchange.name.clone()).collect::<Vec<_>>(), more)
    };
    assert_eq!(names("", 1), (vec!["x.1".to_owned()], true));
    assert_eq!(names("x.1", 5), (vec!["x.2".to_owned()], false));
    let described = node.session.describe_exchange("x.1").await.expect("the exchange exists");
    assert_eq!(described.bindings_from, 1);
    let used = node.session.delete_exchange("x.1", true).await.expect_err("in use");
    assert_eq!((used.kind, used.code), (Kind::Conflict, Code(263)));
    assert_eq!(node.session.delete_exchange("x.1", false).await, Ok(1));
    let missing = node.session.describe_exchange("x.1").await.expect_err("deleted");
    assert_eq!((missing.kind, missing.code), (Kind::NotFound, Code(260)));
    let create =
        CreateExchange { internal: true, ..CreateExchange::new("hidden", ExchangeKind::Direct) };
    node.session.create_exchange(create).await.expect("create succeeds");
    let (exchange, timeout) = ("hidden".to_owned(), Duration::from_secs(5));
    let messages = vec![publication("k", "1")];
    let denied = node.session.publish(Publish { exchange, messages, timeout }).await;
    assert_eq!(denied.expect_err("internal").code, Code::INTERNAL_EXCHANGE);
}

#[tokio::test(start_paused = true)]
async fn a_queue_being_created_is_not_treated_as_missing() {
    let node = node().await;
    let core = node.broker.node();
    // The test must publish before a background task has created the new queue's partition. Try new
    // queues until that happens.
    let mut raced = None;
    for number in 0..100 {
        let name = format!("q{number}");
        let command = catalog::Command::CreateTopic(catalog::CreateTopic {
            queue: Some(QueueSettings::default()),
            name: name.clone(),
            partitions: 1,
            overrides: Overrides::default(),
            request: None,
            validate_only: false,
        });
        core.call_catalog(command, core.default_deadline()).await.expect("create succeeds");
        let early = publish(&node, "", vec![publication(&name, "early")]).await.remove(0);
        if let Err(early) = early {
            raced = Some((name, early));
            break;
        }
    }
    let (name, early) = raced.expect("a publish wins the race at least once");
    assert_eq!((early.kind, early.code), (Kind::Unavailable, Code::NOT_READY));
    assert_eq!(early.detail, format!("queue {name} is being created: retry"));
    assert!(early.retry_after_ms > 0);
    node.wait_live(&name, 0).await;
    let published = publish(&node, "", vec![publication(&name, "now")]).await.remove(0);
    assert_eq!(published.expect("publish succeeds").copies.len(), 1);
    assert_eq!(receive(&node, &name, 10, 1_000).await.len(), 1);
}
