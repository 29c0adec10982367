//! Responses do not name objects that the client may not describe.

use std::fmt::Debug;
use std::time::Duration;

use kontiki_state::settings::Overrides;

use super::exchanges::{bind, publication};
use super::node::{TestNode, node};
use super::routes::{ann, is_permitted};
use crate::exchanges::{Argument, BindingQuery, CreateExchange, ExchangeKind, Publish, sns};
use crate::feeds::NewFeed;
use crate::groups::coordinator::{CoordinatorRequest, Heartbeat, Subscription};
use crate::groups::offsets::Offset;
use crate::queues::Redrive;
use crate::schemas::Format;
use crate::testing::{eventually, orders};
use crate::{Routing, Session};

const QUEUE: &str = "a secret: queue";

/// Asserts that a response names a secret object for an administrator, but not for `ann`.
async fn assert_hidden<T: Debug>(node: &TestNode, call: impl AsyncFn(&Session) -> T) {
    let text = async |session: &Session| format!("{:?}", Box::pin(call(session)).await);
    eventually("the name appears", async || text(&node.session).await.contains("secret")).await;
    let seen = text(&ann(node, &[]).await).await;
    assert!(!seen.contains("secret"), "{seen}");
}

#[tokio::test(start_paused = true)]
async fn routes_and_their_errors_name_no_hidden_destination() {
    let node = node().await;
    ann(&node, &["allow all any own"]).await;
    node.create_queue(QUEUE, &[("length_max", "1")]).await;
    node.create_queue("own", &[("dead_letter", QUEUE)]).await;
    let alternate = Some("secret".to_owned());
    let exchange = CreateExchange { alternate, ..CreateExchange::new("own", ExchangeKind::Fanout) };
    node.session.create_exchange(exchange).await.unwrap();
    bind(&node, "own", QUEUE, "").await;
    let unchanged = [("dead_letter".to_owned(), "(hidden)".to_owned())].into();
    ann(&node, &[]).await.alter_queue("own", unchanged, Vec::new(), false).await.unwrap();
    assert_hidden(&node, async |it| it.describe_queue("own").await.unwrap()).await;
    assert_hidden(&node, async |it| it.describe_exchange("own").await.unwrap()).await;
    assert_hidden(&node, async |it| it.exchange_graph("own", "").await.unwrap()).await;
    assert_hidden(&node, async |it| it.list_exchanges("", "", 0).unwrap()).await;
    assert_hidden(&node, async |it| it.list_bindings(&BindingQuery::default()).unwrap()).await;

    let (messages, timeout) = (vec![publication("", "job")], Duration::from_secs(30));
    let publish = Publish { exchange: "own".to_owned(), messages, timeout };
    assert_hidden(&node, async |it| it.publish(publish.clone()).await.unwrap()).await;
    assert_hidden(&node, async |it| it.publisher().publish(publish.clone()).await.unwrap()).await;

    node.send_one("own", Vec::new()).await;
    let redrive = Redrive { queue: "own".into(), target: QUEUE.into(), ..Redrive::default() };
    node.session.start_redrive(redrive).await.unwrap();
    assert_hidden(&node, async |it| it.describe_redrive("own", 1).await.unwrap().failure).await;
    assert_hidden(&node, async |it| it.redrives("own").await.unwrap()).await;
}

#[tokio::test(start_paused = true)]
async fn subscriptions_name_no_hidden_topic_or_queue() {
    let node = node().await;
    ann(&node, &["allow all any own"]).await;
    node.create("secret", 1, Overrides::default()).await;
    node.create_queue(QUEUE, &[]).await;
    let [name, topic, queue] = ["own", "secret", QUEUE].map(str::to_owned);
    node.session
        .create_topic_feed(NewFeed { name, topic, queue, ..NewFeed::default() })
        .await
        .unwrap();
    assert_hidden(&node, async |it| it.describe_feed("own").await.unwrap()).await;
    assert_hidden(&node, async |it| it.list_subscriptions("", "", 0, true).await.unwrap()).await;
    assert_hidden(&node, async |it| it.activity().await.unwrap().subscriptions().next().cloned())
        .await;
}

#[tokio::test(start_paused = true)]
async fn a_group_neither_names_a_denied_topic_nor_changes_its_offsets() {
    let node = node().await;
    let ann = ann(&node, &["allow all any *", "deny all topic secret"]).await;
    let routing = Routing::Forward;
    for (topic, expected) in [("open", true), ("secret", false)] {
        node.create(topic, 1, Overrides::default()).await;
        let (topic, metadata) = (topic.to_owned(), String::new());
        let partitions = vec![(topic.clone(), 0)];
        let offsets = vec![Offset { topic, partition: 0, offset: 0, leader_epoch: None, metadata }];
        node.session.reset_offsets("g", offsets.clone()).await.unwrap();
        assert_eq!(is_permitted(ann.reset_offsets("g", offsets).await), expected);
        assert_eq!(is_permitted(ann.delete_offsets("g", partitions, routing).await), expected);
    }
    assert_hidden(&node, async |it| it.committed_offsets("g", None, routing).await.unwrap()).await;
    assert_hidden(&node, async |it| it.fetch_stable_offsets("g", None, routing).await.unwrap())
        .await;

    let subscription = Some(Subscription { topics: vec!["secret".to_owned()], pattern: None });
    let join = Heartbeat { subscription, owned: Some(Default::default()), ..Heartbeat::default() };
    node.session.group_request("g", CoordinatorRequest::Heartbeat(join), routing).await.unwrap();
    assert_hidden(&node, async |it| it.describe_group("g", routing).await.unwrap()).await;
    let member = ann.describe_group("g", routing).await.unwrap().members.remove(0);
    assert!(member.assignment.0.is_empty() && member.target.0.is_empty());
}

#[tokio::test(start_paused = true)]
async fn settings_and_labels_name_no_hidden_object() {
    let node = node().await;
    let ann = ann(&node, &["allow all any own", "allow all any log"]).await;
    orders::register_as(&node.session, "secret", Format::Json, orders::SCHEMA, "").await;
    let settings = [
        ("schema_subject", "secret"),
        ("label.amqp.declared", r#"{"policy":{"dead-letter-exchange":"secret"}}"#),
        ("label.sqs.RedriveAllowPolicy", r#"{"sourceQueueArns":["arn:aws:sqs:r:0:secret"]}"#),
    ];
    node.create_queue("own", &settings).await;
    node.create("log", 1, Overrides::default()).await;
    for (session, subject) in [(&node.session, "secret"), (&ann, "(hidden)")] {
        let set = [("schema_subject".to_owned(), subject.to_owned())].into();
        let altered = session.alter_topic("log", set, Vec::new(), false).await.unwrap();
        assert_eq!(altered["schema_subject"], subject);
    }
    assert_hidden(&node, async |it| it.describe_queue("own").await.unwrap()).await;
    assert_hidden(&node, async |it| it.describe_topic("log").await.unwrap()).await;
    assert_hidden(&node, async |it| it.topic_settings("log").await.unwrap()).await;
}

#[tokio::test(start_paused = true)]
async fn a_binding_names_no_hidden_dead_letter_queue() {
    let node = node().await;
    let ann = ann(&node, &["allow all any own"]).await;
    node.create_queue("own", &[]).await;
    node.session.create_exchange(CreateExchange::new("own", ExchangeKind::Headers)).await.unwrap();
    bind(&node, "own", "own", "").await;
    let newest =
        |it: &Session| it.list_bindings(&BindingQuery::default()).unwrap().0.pop().unwrap().spec;
    let mut binding = newest(&node.session);
    let name = sns::DEAD_LETTER_ARGUMENT.to_owned();
    binding.arguments = vec![Argument { name, value: Some(b"secret".to_vec()) }];
    node.session.bind(binding).await.unwrap();
    let shown = newest(&ann);
    assert_eq!(sns::dead_letter_queue(&shown.arguments), Some("(hidden)"));
    let graph = ann.exchange_graph("own", "").await.unwrap();
    assert!(graph.edges.iter().any(|it| it.binding.route.arguments == shown.arguments));
    node.session.bind(shown).await.unwrap_err();
}
