//! Topics and queues share a namespace, but each call accepts only its own kind.

use std::collections::BTreeMap;

use kontiki_state::settings::Overrides;

use super::node::node;
use crate::queues::{Counts, NewMessage, QueueListing};
use crate::v1::ListQueuesRequest;
use crate::{Code, Kind};

#[tokio::test(start_paused = true)]
async fn topic_calls_reject_queues_and_suggest_the_right_command() {
    let node = node().await;
    node.create_queue("q", &[("retention_ms", "60000")]).await;
    node.create("t", 1, Overrides::default()).await;
    let session = &node.session;
    let deleted = session.delete_topic("q").await;
    let set = BTreeMap::from([("retention_ms".to_owned(), "5".to_owned())]);
    let altered = session.alter_topic("q", set, Vec::new(), false).await.map(drop);
    for (result, command) in [(deleted, "kontiki queue delete"), (altered, "kontiki queue alter")] {
        let error = result.expect_err("q is a queue");
        assert_eq!((error.kind, error.code), (Kind::Invalid, Code::NOT_A_TOPIC));
        assert!(error.detail.contains(command), "{error}");
    }
    let description = session.describe_topic("q").await.expect("q exists");
    assert_eq!(
        (description.is_queue, description.settings["retention_ms"].as_str()),
        (true, "60000")
    );
    assert!(description.settings.contains_key("lease_ms"), "{:?}", description.settings);
    assert!(!session.describe_topic("t").await.expect("t exists").is_queue);

    let result = session.delete_queue("t").await.expect_err("t is a topic");
    assert_eq!(result.code, Code::NOT_A_QUEUE);
    session.delete_queue("q").await.expect("q is a queue");
    session.delete_topic("t").await.expect("t is a topic");
    assert!(session.list_topics("", "", 0).expect("list succeeds").0.is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_topic_cannot_be_a_dead_letter_queue() {
    let node = node().await;
    node.create("t", 1, Overrides::default()).await;
    node.create_queue("q", &[("dead_letter", "later")]).await;
    let set = BTreeMap::from([("dead_letter".to_owned(), "t".to_owned())]);
    let result = node.session.alter_queue("q", set.clone(), Vec::new(), false).await;
    assert_eq!(result.expect_err("a topic").code, Code::NOT_A_QUEUE);
    let (queue, validate_only, if_not_exists) = ("r".to_owned(), false, false);
    let create = crate::queues::Create { queue, settings: set, validate_only, if_not_exists };
    let error = node.session.create_queue(create).await.expect_err("a topic");
    assert!(error.detail.starts_with("setting dead_letter: t is a topic"), "{error}");
}

#[tokio::test(start_paused = true)]
async fn listing_queues_returns_message_counts_by_state() {
    let node = node().await;
    for queue in ["a", "b", "c"] {
        node.create_queue(queue, &[]).await;
    }
    node.create("aa", 1, Overrides::default()).await;
    let delayed = NewMessage { delay_ms: Some(60_000), ..NewMessage::default() };
    node.send("b", vec![NewMessage::default(), NewMessage::default(), delayed]).await;
    node.receive("b", 1, 10_000).await;
    let list = ListQueuesRequest { limit: 2, counts: true, ..ListQueuesRequest::default() };
    let (queues, more) = node.session.list_queues(list.clone()).await.expect("list succeeds");
    let known =
        |listed: &QueueListing| (listed.queue.clone(), listed.counts.expect("the leader is local"));
    let counts =
        Counts { available: 1, leased: 1, scheduled: 1, consumers: 1, ..Counts::default() };
    let expected = [("a".to_owned(), Counts::default()), ("b".to_owned(), counts)];
    assert_eq!((queues.iter().map(known).collect::<Vec<_>>(), more), (expected.to_vec(), true));
    let rest = ListQueuesRequest { after: "b".to_owned(), counts: false, ..list };
    let (queues, more) = node.session.list_queues(rest).await.expect("list succeeds");
    assert_eq!((queues.len(), queues[0].counts, more), (1, None, false));
}

#[tokio::test(start_paused = true)]
async fn a_name_in_use_is_reported_with_its_owner() {
    let node = node().await;
    node.create_queue("q", &[]).await;
    node.create("t", 1, Overrides::default()).await;
    for (name, as_queue, if_not_exists, expected) in [
        ("q", true, false, "queue q already exists: "),
        ("t", false, false, "topic t already exists: "),
        ("t", true, false, "topic t exists, and a queue cannot"),
        ("t", true, true, "topic t exists, and a queue cannot"),
        ("q", false, false, "queue q exists, and a topic cannot"),
        ("q", false, true, "queue q exists, and a topic cannot"),
    ] {
        let (name, settings, validate_only) = (name.to_owned(), BTreeMap::new(), false);
        let error = if as_queue {
            let create =
                crate::queues::Create { queue: name, settings, validate_only, if_not_exists };
            node.session.create_queue(create).await.expect_err("the name is in use")
        } else {
            let create = kontiki_topics::NewTopic {
                topic: name,
                partitions: 1,
                settings,
                validate_only,
                if_not_exists,
                queue: None,
            };
            node.session.create_topic(create).await.expect_err("the name is in use")
        };
        assert_eq!((error.kind, error.code), (Kind::Exists, Code(220)));
        assert!(error.detail.starts_with(expected), "{error}");
    }
}

#[tokio::test(start_paused = true)]
async fn errors_about_a_queue_do_not_call_it_a_topic() {
    let node = node().await;
    node.create_queue("q", &[]).await;
    let session = &node.session;
    let set = || BTreeMap::from([("message_bytes_max".to_owned(), "1".to_owned())]);
    let errors = [
        session.alter_queue("q", set(), Vec::new(), false).await.expect_err("the value is too low"),
        session.alter_queue("none", set(), Vec::new(), false).await.expect_err("no such queue"),
        session.delete_queue("none").await.expect_err("no such queue"),
        session.add_partitions("q", 1, false).await.expect_err("a queue has one partition"),
        session.add_partitions("q", 2, false).await.expect_err("a queue has one partition"),
    ];
    for error in errors {
        assert!(!error.detail.contains("topic"), "{error}");
    }
}
