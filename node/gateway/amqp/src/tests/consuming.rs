//! Tests of prefetch, requeues, leases, dead letters and streams.

use std::time::Duration;

use amq_protocol::protocol::BasicProperties;
use amq_protocol::types::AMQPValue;
use kontiki_broker::access;
use kontiki_broker::records::DeleteTarget;
use kontiki_broker::testing::Disk;
use kontiki_broker::transactions::Decision;
use tokio::time::sleep;

use super::client::{recv, send, table, text};
use super::node::TestNode;
use crate::Options;

#[tokio::test(start_paused = true)]
async fn global_prefetch_changes_apply_immediately_and_requeue_preserves_order() {
    let node = TestNode::start().await;
    let mut client = node.connect().await;
    client.publish("q", &["a", "b", "c", "d", "e", "f"]).await;
    client.qos(1, true).await;
    client.consume("q", &[]).await;
    client.expect(&["a"]).await;
    send!(client, Basic, basic::Reject, delivery_tag = 1, requeue = true);
    client.expect(&["a*"]).await;
    client.qos(3, true).await;
    client.expect(&["b", "c"]).await;
    send!(client, Basic, basic::Ack, delivery_tag = 3, multiple = true);
    client.expect(&["d", "e"]).await;
    client.qos(2, true).await;
    send!(client, Basic, basic::Recover, requeue = true);
    recv!(client, Basic, basic::RecoverOk);
    client.expect(&["c*", "d*"]).await;
    send!(client, Basic, basic::Nack, multiple = true);
    client.expect(&["e*", "f"]).await;
}

#[tokio::test(start_paused = true)]
async fn global_prefetch_spans_queues_and_surplus_is_returned() {
    let node = TestNode::start().await;
    let (mut client, mut other) = (node.connect().await, node.connect().await);
    client.declare("r", &[]).await;
    client.qos(1, true).await;
    client.consume("q", &[]).await;
    client.consume("r", &[]).await;
    other.publish("q", &["a"]).await;
    client.expect(&["a"]).await;
    other.publish("r", &["b"]).await;
    client.expect_no_frame().await;
    assert_eq!(other.declare("r", &[]).await, 1);
    send!(client, Basic, basic::Ack, delivery_tag = 1);
    client.expect(&["b"]).await;
}

#[tokio::test(start_paused = true)]
async fn flow_cancel_and_queue_deletion_stop_deliveries() {
    let node = TestNode::start().await;
    let (mut client, mut other) = (node.connect().await, node.connect().await);
    client.consume("q", &[]).await;
    send!(other, Basic, basic::Consume, queue = "q".into(), exclusive = true);
    other.expect_channel_close(403, "in exclusive use").await;
    for (active, expected) in [(false, &[][..]), (true, &["a", "a"])] {
        send!(client, Channel, channel::Flow, active = active);
        recv!(client, Channel, channel::FlowOk);
        other.publish("q", &["a"]).await;
        client.expect(expected).await;
    }
    send!(client, Basic, basic::Cancel, consumer_tag = "q".into());
    recv!(client, Basic, basic::CancelOk);
    send!(client, Basic, basic::Ack, delivery_tag = 2, multiple = true);
    client.publish("q", &["b", "c"]).await;
    for (body, remaining) in [("b", 1), ("c", 0)] {
        send!(client, Basic, basic::Get, no_ack = true);
        assert_eq!(recv!(client, Basic, basic::GetOk).message_count, remaining);
        assert_eq!(client.content().await.1, body);
    }
    send!(client, Basic, basic::Get);
    recv!(client, Basic, basic::GetEmpty);
    assert_eq!(node.session().describe_queue("q").await.unwrap().totals.acknowledged, 4);
    client.consume("q", &[]).await;
    send!(other, Queue, queue::Delete, queue = "q".into());
    assert_eq!(recv!(client, Basic, basic::Cancel).consumer_tag.as_str(), "q");
}

#[tokio::test(start_paused = true)]
async fn leases_are_renewed_until_the_consumer_timeout() {
    let node = TestNode::start().await;
    let (mut slow, mut other) = (node.connect().await, node.connect().await);
    slow.publish("q", &["a"]).await;
    slow.consume("q", &[("x-consumer-timeout", 100_000.into())]).await;
    slow.expect(&["a"]).await;
    other.consume("q", &[]).await;
    sleep(Duration::from_secs(90)).await;
    other.expect_no_frame().await;
    slow.expect_channel_close(406, "timed out").await;
    other.expect(&["a*"]).await;
}

#[tokio::test(start_paused = true)]
async fn client_that_does_not_read_uses_little_memory_and_can_publish() {
    let node = TestNode::start().await;
    let (mut stalled, mut other) = (node.connect().await, node.connect().await);
    stalled.consume("q", &[]).await;
    stalled.publish("q", &["x".repeat(100_000).as_str(); 100]).await;
    sleep(Duration::from_secs(5)).await;
    assert!(other.declare("q", &[]).await >= 90);
    assert!(node.0.broker.memory().used() < 2 << 20);
    for _ in 0..100 {
        assert!(!stalled.delivery().await.0.redelivered);
    }
}

#[tokio::test(start_paused = true)]
async fn retry_loop_is_recorded_in_x_death() {
    let node = TestNode::start().await;
    let mut client = node.connect().await;
    let (by, key) = (("x-dead-letter-exchange", text("")), "x-dead-letter-routing-key");
    client.declare("work", &[by.clone(), (key, text("wait"))]).await;
    client.declare("wait", &[by, (key, text("work")), ("x-message-ttl", 50.into())]).await;
    client.consume("work", &[]).await;
    client
        .publish_with("work", BasicProperties::default().with_expiration("9000".into()), "")
        .await;
    for tag in [1, 2] {
        client.delivery().await;
        send!(client, Basic, basic::Reject, delivery_tag = tag);
    }
    let (_, properties, _) = client.delivery().await;
    assert_eq!(*properties.expiration(), None);
    let headers = properties.headers().as_ref().unwrap().inner();
    assert_eq!(headers["x-first-death-reason"], text("rejected"));
    assert_eq!(headers["x-last-death-queue"], text("wait"));
    let [last, first] = headers["x-death"].as_array().unwrap().as_slice() else { panic!() };
    let [last, first] = [last, first].map(|death| death.as_field_table().unwrap().inner());
    assert_eq!((&last["reason"], &last["count"]), (&text("expired"), &2_i64.into()));
    assert_eq!(first["routing-keys"], AMQPValue::FieldArray(vec![text("work")].into()));
    assert_eq!(first["original-expiration"], text("9000"));
}

#[tokio::test(start_paused = true)]
async fn stream_consumer_starts_at_the_requested_offset() {
    let node = TestNode::start().await;
    let mut client = node.connect().await;
    client.declare("s", &[("x-queue-type", text("stream"))]).await;
    client.publish("s", &["a", "b"]).await;
    sleep(Duration::from_secs(20)).await;
    let red = table(&[("x-stream-filter-value", text("red"))]);
    client.publish_with("s", BasicProperties::default().with_headers(red), "c").await;
    for (offset, expected) in [
        (text("10s"), &["c"][..]),
        (AMQPValue::Timestamp(1_800_000_015), &["c"]),
        (text("first"), &["a", "b", "c"]),
        (1.into(), &["b", "c"]),
        (text("last"), &["c"]),
        (text("next"), &[]),
        (99.into(), &[]),
    ] {
        client.consume("s", &[("x-stream-offset", offset)]).await;
        client.expect(expected).await;
        send!(client, Basic, basic::Cancel, consumer_tag = "s".into(), nowait = true);
    }
    client.consume("s", &[("x-stream-offset", 0.into()), ("x-stream-filter", text("red"))]).await;
    let headers = client.delivery().await.1.headers().clone().unwrap();
    assert_eq!(headers.inner()["x-stream-offset"], 2_i64.into());
}

#[tokio::test(start_paused = true)]
async fn the_search_for_the_last_message_stops_at_the_log_start() {
    let node = TestNode::start().await;
    let (mut client, session) = (node.connect().await, node.session());
    client.declare("s", &[("x-queue-type", text("stream"))]).await;
    client.publish("s", &["deleted", "a", "b"]).await;
    sleep(Duration::from_secs(1)).await;
    // After four markers, the search goes back eight offsets, which is before the log start.
    let producer = session.init_transactions("t", None, 60_000).await.unwrap();
    for _ in 0..4 {
        let added = session.add_partitions_to_transaction("t", producer, vec![("s".to_owned(), 0)]);
        assert_eq!(Box::pin(added).await, Ok(vec![None]));
        Box::pin(session.end_transaction("t", producer, Decision::Abort, false)).await.unwrap();
    }
    let target = DeleteTarget { topic: "s".to_owned(), partition: 0, before: Some(1) };
    assert_eq!(session.delete_records(vec![target]).await, Ok(vec![Ok(1)]));
    client.consume("s", &[("x-stream-offset", text("last"))]).await;
    client.expect(&["b"]).await;
}

#[tokio::test(start_paused = true)]
async fn nothing_new_is_delivered_while_a_close_waits_for_acknowledgements() {
    let node = TestNode::start().await;
    let mut client = node.connect().await;
    client.publish("q", &["a", "b"]).await;
    for body in ["a", "b"] {
        client.qos(1, false).await;
        client.consume("q", &[]).await;
        client.expect(&[body]).await;
        send!(client, Basic, basic::Ack, delivery_tag = 1);
        send!(client, Channel, channel::Close);
        recv!(client, Channel, channel::CloseOk);
        client.open(1).await;
    }
}

#[tokio::test(start_paused = true)]
async fn every_requeue_by_a_consumer_counts_towards_the_delivery_limit() {
    let node = TestNode::start().await;
    let mut client = node.connect().await;
    client.declare("r", &[("x-queue-type", text("quorum")), ("x-delivery-limit", 3.into())]).await;
    client.publish("r", &["a"]).await;
    let names = ["x-delivery-count", "x-acquired-count"];
    let count = |count: i64| Some(table(&names.map(|name| (name, count.into()))));
    client.consume("r", &[("x-consumer-timeout", 5_000.into())]).await;
    client.expect(&["a"]).await;
    client.expect_channel_close(406, "timed out").await;
    client.consume("r", &[]).await;
    assert_eq!(*client.delivery().await.1.headers(), count(1));
    send!(client, Basic, basic::Nack, delivery_tag = 1, requeue = true);
    assert_eq!(*client.delivery().await.1.headers(), count(2));
    send!(client, Basic, basic::Recover, requeue = true);
    recv!(client, Basic, basic::RecoverOk);
    assert_eq!(*client.delivery().await.1.headers(), count(3));
    send!(client, Basic, basic::Reject, delivery_tag = 3, requeue = true);
    client.expect_no_frame().await;
}

#[tokio::test(start_paused = true)]
async fn a_topic_with_several_partitions_cannot_be_consumed_as_a_stream() {
    let node = TestNode::start().await;
    let mut client = node.connect().await;
    client.declare("s", &[("x-queue-type", text("stream"))]).await;
    client.consume("s", &[]).await;
    client.publish("s", &["a"]).await;
    client.expect(&["a"]).await;
    Box::pin(node.session().add_partitions("s", 3, false)).await.unwrap();
    let refusal = r#"partition count of stream "s" is 3"#;
    client.expect_channel_close(406, refusal).await;
    send!(client, Basic, basic::Consume, queue = "s".into());
    client.expect_channel_close(406, refusal).await;
}

#[tokio::test(start_paused = true)]
async fn a_queue_whose_newest_message_was_settled_first_can_be_deleted() {
    let node = TestNode::start().await;
    let mut client = node.connect().await;
    client.consume("q", &[]).await;
    for body in ["a", "b"] {
        client.publish("q", &[body]).await;
        client.expect(&[body]).await;
    }
    send!(client, Basic, basic::Ack, delivery_tag = 2);
    send!(client, Queue, queue::Delete);
    recv!(client, Queue, queue::DeleteOk);
    recv!(client, Basic, basic::Cancel);
    assert_eq!(client.declare("q", &[]).await, 0);
}

#[tokio::test(start_paused = true)]
async fn a_new_leader_deletes_only_auto_delete_queues_that_had_a_consumer() {
    let disk = Disk::new();
    let start = || TestNode::on_disk(&disk, Options::default(), access::Options::default());
    let node = start().await;
    let mut client = node.connect().await;
    for queue in ["consumed", "polled"] {
        send!(client, Queue, queue::Declare, queue = queue.into(), auto_delete = true);
        recv!(client, Queue, queue::DeclareOk);
    }
    // Register a consumer that receives no message and disappears when the node stops.
    let lost = kontiki_broker::queues::Attachment::new("consumed", "lost", 0, false);
    node.session().attach(&lost).await.unwrap();
    client.publish("polled", &["a", "b"]).await;
    send!(client, Basic, basic::Get, no_ack = true);
    recv!(client, Basic, basic::GetOk);
    sleep(Duration::from_secs(1)).await;
    node.0.broker.shutdown().await;

    let session = start().await.session();
    assert!(session.queue_info("consumed").is_ok(), "its consumer may reconnect");
    sleep(Duration::from_secs(60)).await;
    assert!(session.queue_info("consumed").is_err());
    assert_eq!(session.describe_queue("polled").await.unwrap().counts.available, 1);
}

#[tokio::test(start_paused = true)]
async fn streams_get_dead_letters_once_even_if_other_targets_reject_them() {
    let node = TestNode::start().await;
    let (mut client, session) = (node.connect().await, node.session());
    let limit = async |bytes: &str| {
        let set = [("message_bytes_max".to_owned(), bytes.to_owned())].into();
        session.alter_topic("small", set, Vec::new(), false).await.unwrap();
    };
    let stream = [("x-queue-type", text("stream"))];
    let full = [("x-max-length", 0.into()), ("x-overflow", text("reject-publish"))];
    let dead_lettering =
        [("x-dead-letter-exchange", text("amq.fanout")), ("x-message-ttl", 10.into())];
    client.declare("work", &dead_lettering).await;
    for (name, arguments) in [("s", &stream[..]), ("full", &full), ("small", &stream)] {
        client.declare(name, arguments).await;
        send!(client, Queue, queue::Bind, exchange = "amq.fanout".into());
        recv!(client, Queue, queue::BindOk);
        client.publish("work", &[name, name]).await;
        client.expect_no_frame().await;
    }
    limit("4096").await;
    let large = "x".repeat(5_000);
    client.publish("work", &[&large]).await;
    client.consume("s", &[("x-stream-offset", text("first"))]).await;
    let headers = client.delivery().await.1.headers().clone().unwrap();
    assert_eq!(headers.inner()["x-first-death-reason"], text("expired"));
    client.expect(&["s", "full", "full", "small", "small", &large]).await;
    client.consume("small", &[("x-stream-offset", text("first"))]).await;
    client.expect(&["small", "small"]).await;
    limit("65536").await;
    client.expect(&[&large]).await;
}

#[tokio::test(start_paused = true)]
async fn quorum_queue_has_default_priorities() {
    let sent = ["none", "2", "4", "5", "9"];
    let arguments = [("x-queue-type", text("quorum")), ("x-max-priority", 4.into())];
    for (given, expected) in
        [(0, sent), (1, ["9", "5", "none", "2", "4"]), (2, ["4", "5", "9", "2", "none"])]
    {
        let mut client = TestNode::start().await.connect().await;
        client.declare("jobs", &arguments[..given]).await;
        client.publish("jobs", &sent[..1]).await;
        for body in &sent[1..] {
            let properties = BasicProperties::default().with_priority(body.parse().unwrap());
            client.publish_with("jobs", properties, body).await;
        }
        assert_eq!(client.declare("jobs", &arguments[..given]).await, 5);
        client.consume("jobs", &[]).await;
        client.expect(&expected).await;
    }
}

#[tokio::test(start_paused = true)]
async fn declaring_a_queue_again_keeps_its_tracking() {
    let node = TestNode::start().await;
    let (session, mut client) = (node.session(), node.connect().await);
    client.declare("tracked", &[]).await;
    let set = [("track_ms".to_owned(), "60000".to_owned())];
    session.alter_queue("tracked", set.into(), Vec::new(), false).await.unwrap();
    client.declare("tracked", &[]).await;
    assert_eq!(session.queue_info("tracked").unwrap().settings.track_ms, 60_000);
}
