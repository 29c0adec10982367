//! Queues that both a file and an AMQP client declare.

use std::time::Duration;

use kontiki_amqp::topology::{AmqpError, DeclareQueue, VirtualHost};
use kontiki_broker::queues::{self, Create, NewMessage, Overflow, QueueSettings};

use super::policies::set_policy;
use super::*;

async fn node() -> TestNode {
    TestNode::start(testing::start(&Disk::new(), 1_000_000)).await
}

fn file(keys: &str) -> Vec<String> {
    texts(&format!("[[queue]]\nname = 'q'\n{keys}"))
}

async fn declare(node: &TestNode, arguments: Value) -> Result<(), AmqpError> {
    let (name, arguments) = ("q".to_owned(), arguments.as_object().unwrap().clone());
    let request = DeclareQueue { name, durable: true, arguments, ..DeclareQueue::default() };
    VirtualHost::open(&node.broker, node.session(), "/")?.declare_queue(request).await.map(drop)
}

fn settings(node: &TestNode) -> QueueSettings {
    QueueSettings::clone(&node.session().queue_info("q").unwrap().settings)
}

#[tokio::test(start_paused = true)]
async fn a_file_keeps_and_cannot_contradict_a_declaration() {
    let (node, arguments) = (node().await, json!({ "x-single-active-consumer": true }));
    let session = node.session();
    declare(&node, arguments.clone()).await.unwrap();
    set_policy(&node, json!({ "message-ttl": 9_000 })).await;
    for same in ["", "arguments.x-single-active-consumer = true"] {
        assert!(converge(&session, &file(same), None).await.is_empty(), "{same}");
    }
    let mut export = exported(&session).await;
    export
        .iter_mut()
        .for_each(|it| *it = it.replace(r#""single_active_consumer":true"#, r#""delay_ms":1"#));
    for wrong in [file("settings.single_active_consumer = false"), export] {
        assert!(refusal(&session, &wrong, None).await.contains("AMQP declaration gives"));
    }
    converge(&session, &file("settings.length_max = 5"), None).await;
    let now = settings(&node);
    assert_eq!((now.single_active_consumer, now.time_to_live_ms), (true, 9_000));
    assert_eq!((now.length_max, now.overflow), (5, Overflow::Reject));
    for (limit, expected) in [(9, 5), (3, 3)] {
        set_policy(&node, json!({ "max-length": limit })).await;
        converge(&session, &file("settings.length_max = 5"), None).await;
        assert_eq!(
            (settings(&node).length_max, settings(&node).overflow),
            (expected, Overflow::Reject)
        );
    }
    declare(&node, arguments).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_file_states_arguments_and_removes_them() {
    let node = node().await;
    let session = node.session();
    converge(&session, &file(""), None).await;
    let native = settings(&node);
    set_policy(&node, json!({ "message-ttl": 9_000 })).await;
    let changes = converge(&session, &file("arguments = {}"), None).await;
    assert_eq!(changes[0].report.data_loss, ["policies set the limits of the existing queue"]);
    converge(&session, &file("arguments.x-max-length = 5"), None).await;
    set_policy(&node, json!({ "message-ttl": 9_000 })).await;
    assert_eq!((settings(&node).length_max, settings(&node).time_to_live_ms), (5, 9_000));
    declare(&node, json!({ "x-max-length": 5 })).await.unwrap();
    declare(&node, json!({})).await.unwrap_err();
    converge(&session, &file(""), None).await;
    assert_eq!(settings(&node), native);
    for wrong in ["max-length = 5", "x-max-length = 'a'", "x-queue-type = 'stream'"] {
        let file = file(&format!("arguments.{wrong}"));
        assert!(refusal(&session, &file, None).await.contains("invalid arg"), "{wrong}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_reverted_file_restores_the_declaration_of_the_client() {
    let (node, arguments) = (node().await, json!({ "x-max-length": 10 }));
    declare(&node, arguments.clone()).await.unwrap();
    let declared = settings(&node);
    for keys in ["arguments.x-max-length = 20", "arguments.x-max-length = 30", ""] {
        converge(&node.session(), &file(keys), None).await;
    }
    assert_eq!(settings(&node), declared);
    declare(&node, arguments).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_declared_queue_follows_policies_on_top_of_its_own_settings() {
    let (node, own) = (node().await, file("settings = { length_max = 9, attempts_max = 2 }"));
    let session = node.session();
    converge(&session, &own, None).await;
    let native = settings(&node);
    let policy = json!({ "max-length": 5, "delivery-limit": 7, "dead-letter-exchange": "x" });
    set_policy(&node, policy).await;
    assert_eq!(settings(&node), native);
    for _ in 0..2 {
        declare(&node, json!({ "x-max-length": 9 })).await.unwrap();
    }
    let now = settings(&node);
    assert_eq!((now.length_max, now.attempts_max, now.overflow), (5, 2, Overflow::Reject));
    assert_eq!(now.dead_letter_exchange.as_deref(), Some("x"));

    // The file and the program that created the queue still find their settings.
    assert!(converge(&session, &own, None).await.is_empty());
    assert!(converge(&session, &exported(&session).await, None).await.is_empty());
    let given = [("length_max", "9"), ("attempts_max", "2")].map(|(a, b)| (a.into(), b.into()));
    let queue = "q".to_owned();
    let create =
        Create { queue, settings: given.into(), validate_only: false, if_not_exists: true };
    session.create_queue(create).await.unwrap();

    converge(&session, &file("settings.attempts_max = 2"), None).await;
    assert_eq!(
        (settings(&node).length_max, settings(&node).overflow),
        (5, Overflow::DeadLetterHead)
    );
    converge(&session, &own, None).await;
    set_policy(&node, json!({ "ha-mode": "all" })).await;
    let (labels, is_adopted) = (native.labels.clone(), false);
    assert_eq!(QueueSettings { labels, is_adopted, ..settings(&node) }, native);
}

#[tokio::test(start_paused = true)]
async fn a_change_of_an_adopted_queue_outlasts_its_policy() {
    let node = node().await;
    converge(&node.session(), &file(""), None).await;
    declare(&node, json!({})).await.unwrap();
    set_policy(&node, json!({ "message-ttl": 9_000, "dead-letter-exchange": "x" })).await;
    let set = [("time_to_live_ms", "70000"), ("dead_letter_routing_key", "k")];
    let set = set.map(|(name, value)| (name.to_owned(), value.to_owned()));
    node.session().alter_queue("q", set.into(), Vec::new(), false).await.unwrap();
    set_policy(&node, json!({ "ha-mode": "all" })).await;
    assert_eq!(
        (settings(&node).time_to_live_ms, settings(&node).has_dead_letter()),
        (70_000, false)
    );
}

/// Returns a node whose queue has five messages, and was then declared under `policy`.
async fn filled_and_declared(policy: Value) -> TestNode {
    let node = node().await;
    converge(&node.session(), &file(""), None).await;
    set_policy(&node, policy).await;
    send_five(&node).await;
    declare(&node, json!({})).await.unwrap();
    node
}

async fn send_five(node: &TestNode) {
    let messages = vec![NewMessage { body: "job".into(), ..NewMessage::default() }; 5];
    let send = queues::Send { queue: "q".to_owned(), messages, timeout: Duration::from_secs(30) };
    node.session().send(send).await.unwrap();
}

async fn available_later(node: &TestNode) -> Option<u64> {
    tokio::time::sleep(Duration::from_secs(20)).await;
    node.session().describe_queue("q").await.ok().map(|it| it.counts.available)
}

#[tokio::test(start_paused = true)]
async fn a_declaration_keeps_the_stored_messages_and_limits_later_ones() {
    for (policy, with_later, after_purge) in [
        (json!({ "max-length": 2 }), 7, Some(2)),
        (json!({ "max-length-bytes": 4 }), 6, Some(1)),
        (json!({ "message-ttl": 1_000 }), 5, Some(0)),
        (json!({ "expires": 5_000 }), 10, None),
    ] {
        let node = filled_and_declared(policy.clone()).await;
        assert_eq!(available_later(&node).await, Some(5), "{policy}");
        send_five(&node).await;
        assert_eq!(available_later(&node).await, Some(with_later), "{policy}");
        assert!(converge(&node.session(), &file(""), None).await.is_empty());
        node.session().purge_queue("q").await.unwrap();
        if after_purge.is_some() {
            send_five(&node).await;
        }
        assert_eq!(available_later(&node).await, after_purge, "{policy}");
    }
}
