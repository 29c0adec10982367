//! Responses do not name objects that the client may not describe.

use std::fmt::Debug;
use std::time::Duration;

use kontiki_state::settings::Overrides;
use serde_json::json;

use super::exchanges::{bind, bound, exchange, publication};
use super::node::{TestNode, node};
use super::routes::{ann, is_permitted};
use crate::exchanges::{Argument, BindingQuery, CreateExchange, ExchangeKind, Publish, sns};
use crate::feeds::NewFeed;
use crate::groups::coordinator::{CoordinatorRequest, Heartbeat, Subscription};
use crate::groups::offsets::Offset;
use crate::queues::Redrive;
use crate::schemas::Format;
use crate::testing::{eventually, orders};
use crate::{Code, Component, Parameter, ParameterKey, Routing, Session};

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
    let reset = vec!["dead_letter".to_owned()];
    ann(&node, &[]).await.alter_queue("own", unchanged, reset, false).await.unwrap();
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
        let reset = if subject == "secret" { vec![] } else { vec!["schema_subject".to_owned()] };
        let altered = session.alter_topic("log", set, reset, false).await.unwrap();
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

#[tokio::test(start_paused = true)]
async fn a_redacted_binding_is_removed_unless_it_is_ambiguous() {
    let node = node().await;
    let ann = ann(&node, &["allow all any own"]).await;
    node.create_queue("own", &[]).await;
    exchange(&node, "own", ExchangeKind::Headers).await;
    for queue in ["first", "second", "third"] {
        let (mut binding, name) = (bound("own", "own", ""), sns::DEAD_LETTER_ARGUMENT.to_owned());
        binding.arguments.push(Argument { name, value: Some(queue.into()) });
        node.session.bind(binding).await.unwrap();
    }
    let list = || ann.list_bindings(&BindingQuery::default()).unwrap().0;
    let all = list();
    let shown = || all[0].spec.clone();
    assert_eq!(ann.unbind(shown()).await.unwrap_err().code, Code::INVALID_FIELD);
    for (at, is_removed) in [(1, true), (1, false), (2, true)] {
        assert_eq!(ann.unbind_with_id(shown(), Some(all[at].id)).await.unwrap(), is_removed);
    }
    assert_eq!(list(), all[..1]);
    assert!(ann.unbind(shown()).await.unwrap());
    assert!(list().is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_subject_in_use_names_no_hidden_queue() {
    let node = node().await;
    let ann = ann(&node, &["allow all any own", "allow all subject own"]).await;
    orders::register_as(&node.session, "own", Format::Json, orders::SCHEMA, "").await;
    node.create_queue(QUEUE, &[("schema_subject", "own")]).await;
    let error = ann.delete_schemas("own", None, false).await.unwrap_err();
    assert!(error.detail.contains("queue (hidden) requires subject \"own\""), "{error}");
}

#[tokio::test(start_paused = true)]
async fn a_refused_change_of_a_route_does_not_name_its_unchanged_part() {
    let node = node().await;
    let ann = ann(&node, &["allow all any own"]).await;
    let (exchange, key) = ("dead_letter_exchange", "dead_letter_routing_key");
    node.create_queue("own", &[(exchange, "secret"), (key, "secret")]).await;
    for (setting, value, expected) in [
        ("dead_letter", "own", "dead_letter_exchange is set,"),
        (key, "other", "exchange (hidden)"),
        (exchange, "vhost:/:", "queue (hidden)"),
        (exchange, "other", "exchange \"other\""),
    ] {
        let set = [(setting.to_owned(), value.to_owned())].into();
        let error = ann.alter_queue("own", set, Vec::new(), false).await.unwrap_err();
        assert!(error.detail.contains(expected), "{error}");
    }
}

#[tokio::test(start_paused = true)]
async fn only_a_deny_rule_hides_a_policy_destination_from_a_user_who_may_set_it() {
    let node = node().await;
    let definition = json!({ "dead-letter-exchange": "dlx" });
    for (rule, expected) in [
        ("allow all any own", "(hidden)"),
        ("allow alter cluster *", "dlx"),
        ("deny describe exchange dlx", "(hidden)"),
    ] {
        let shown = ann(&node, &[rule]).await.redacted_policy("/", definition.as_object().unwrap());
        assert_eq!(shown["dead-letter-exchange"], expected, "{rule}");
    }
}

#[tokio::test(start_paused = true)]
async fn only_a_deny_rule_hides_a_routing_key_from_a_user_of_the_default_exchange() {
    let node = node().await;
    let key = ParameterKey::new(Component::Permission, "/", "ann");
    let value = json!({ "configure": "", "write": "^amq.default$", "read": "" }).to_string();
    node.session.set_parameter(Parameter { key, value }).await.unwrap();
    let setting = "dead_letter_routing_key";
    node.create_queue("own", &[("dead_letter_exchange", "vhost:/:"), (setting, "dead")]).await;
    for (rule, expected) in
        [("allow all any own", "dead"), ("deny describe queue dead", "(hidden)")]
    {
        let shown = ann(&node, &[rule]).await.describe_queue("own").await.unwrap();
        assert_eq!(shown.settings[setting], expected, "{rule}");
    }
}
