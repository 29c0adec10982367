//! Topics and queues share a namespace, but each call accepts only its own kind.

use std::collections::BTreeMap;

use kontiki_state::settings::Overrides;

use super::node::node;
use crate::queues::{Counts, List, Listed, Outgoing};
use crate::{Code, Kind};

#[tokio::test(start_paused = true)]
async fn calls_for_topics_refuse_queues_and_name_what_does_it() {
    let node = node().await;
    node.create_queue("q", &[("retention_ms", "60000")]).await;
    node.create("t", 1, Overrides::default()).await;
    let broker = &node.broker;
    let deleted = broker.delete_topic("q").await;
    let set = BTreeMap::from([("retention_ms".to_owned(), "5".to_owned())]);
    let altered = broker.alter_topic("q", set, Vec::new(), false).await.map(drop);
    for (refused, does_it) in [(deleted, "kontiki queue delete"), (altered, "kontiki queue alter")]
    {
        let error = refused.expect_err("q is a queue");
        assert_eq!((error.kind, error.code), (Kind::Invalid, Code::NOT_A_TOPIC));
        assert!(error.detail.contains(does_it), "{error}");
    }
    let about = broker.describe_topic("q").await.expect("q exists");
    assert_eq!((about.is_queue, about.settings["retention_ms"].as_str()), (true, "60000"));
    assert!(about.settings.contains_key("lease_ms"), "{:?}", about.settings);
    assert!(!broker.describe_topic("t").await.expect("t exists").is_queue);

    let refused = broker.delete_queue("t").await.expect_err("t is a topic");
    assert_eq!(refused.code, Code::NOT_A_QUEUE);
    broker.delete_queue("q").await.expect("q is a queue");
    broker.delete_topic("t").await.expect("t is a topic");
    assert!(broker.list_topics("", "", 0).expect("list succeeds").0.is_empty());
}

#[tokio::test(start_paused = true)]
async fn a_topic_takes_no_dead_letters() {
    let node = node().await;
    node.create("t", 1, Overrides::default()).await;
    node.create_queue("q", &[("dead_letter", "later")]).await;
    let set = BTreeMap::from([("dead_letter".to_owned(), "t".to_owned())]);
    let refused = node.broker.alter_queue("q", set.clone(), Vec::new(), false).await;
    assert_eq!(refused.expect_err("a topic").code, Code::NOT_A_QUEUE);
    let (queue, validate_only, if_not_exists) = ("r".to_owned(), false, false);
    let create = crate::queues::Create { queue, settings: set, validate_only, if_not_exists };
    let error = node.broker.create_queue(create).await.expect_err("a topic");
    assert!(error.detail.starts_with("setting dead_letter: t is a topic"), "{error}");
}

#[tokio::test(start_paused = true)]
async fn a_list_says_how_many_messages_are_where() {
    let node = node().await;
    for queue in ["a", "b", "c"] {
        node.create_queue(queue, &[]).await;
    }
    node.create("aa", 1, Overrides::default()).await;
    let delayed = Outgoing { delay_ms: Some(60_000), ..Outgoing::default() };
    node.send("b", vec![Outgoing::default(), Outgoing::default(), delayed]).await;
    node.receive("b", 1, 10_000).await;
    let list = List { limit: 2, counts: true, ..List::default() };
    let (queues, more) = node.broker.list_queues(list.clone()).await.expect("list succeeds");
    let known =
        |listed: &Listed| (listed.queue.clone(), listed.counts.expect("the leader is local"));
    let counts =
        Counts { available: 1, leased: 1, scheduled: 1, consumers: 1, ..Counts::default() };
    let expected = [("a".to_owned(), Counts::default()), ("b".to_owned(), counts)];
    assert_eq!((queues.iter().map(known).collect::<Vec<_>>(), more), (expected.to_vec(), true));
    let rest = List { after: "b".to_owned(), counts: false, ..list };
    let (queues, more) = node.broker.list_queues(rest).await.expect("list succeeds");
    assert_eq!((queues.len(), queues[0].counts, more), (1, None, false));
}

#[tokio::test(start_paused = true)]
async fn a_name_in_use_is_reported_with_its_owner() {
    let node = node().await;
    node.create_queue("q", &[]).await;
    node.create("t", 1, Overrides::default()).await;
    for (name, as_queue, if_not_exists, expected) in [
        ("q", true, false, "queue q exists: "),
        ("t", false, false, "topic t exists: "),
        ("t", true, false, "topic t exists, and a queue cannot"),
        ("t", true, true, "topic t exists, and a queue cannot"),
        ("q", false, false, "queue q exists, and a topic cannot"),
        ("q", false, true, "queue q exists, and a topic cannot"),
    ] {
        let (name, settings, validate_only) = (name.to_owned(), BTreeMap::new(), false);
        let error = if as_queue {
            let create =
                crate::queues::Create { queue: name, settings, validate_only, if_not_exists };
            node.broker.create_queue(create).await.expect_err("the name is in use")
        } else {
            let create = kontiki_topics::Create {
                topic: name,
                partitions: 1,
                settings,
                validate_only,
                if_not_exists,
                queue: None,
            };
            node.broker.create_topic(create).await.expect_err("the name is in use")
        };
        assert_eq!((error.kind, error.code), (Kind::Exists, Code(220)));
        assert!(error.detail.starts_with(expected), "{error}");
    }
}

#[tokio::test(start_paused = true)]
async fn errors_about_a_queue_do_not_call_it_a_topic() {
    let node = node().await;
    node.create_queue("q", &[]).await;
    let broker = &node.broker;
    let set = || BTreeMap::from([("message_bytes_max".to_owned(), "1".to_owned())]);
    let errors = [
        broker.alter_queue("q", set(), Vec::new(), false).await.expect_err("the value is too low"),
        broker.alter_queue("none", set(), Vec::new(), false).await.expect_err("no such queue"),
        broker.delete_queue("none").await.expect_err("no such queue"),
        broker.add_partitions("q", 1, false).await.expect_err("a queue has one partition"),
        broker.add_partitions("q", 2, false).await.expect_err("a queue has one partition"),
    ];
    for error in errors {
        assert!(!error.detail.contains("topic"), "{error}");
    }
}
