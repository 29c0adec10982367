//! Tests that length and byte limits behave as in RabbitMQ, regardless of how a burst is batched.

use std::ops::Range;
use std::time::Duration;

use amq_protocol::types::AMQPValue;
use kontiki_broker::queues::{Create, LimitScope};

use super::client::{Client, recv, send, text};
use super::node::TestNode;
use super::publishing::{confirms, connect_with_confirms};
use crate::topology::VirtualHost;

/// Each limit allows ten of the 4-byte bodies below.
const LIMITS: [(&str, i32); 2] = [("x-max-length", 10), ("x-max-length-bytes", 40)];

fn bodies(numbers: Range<usize>) -> Vec<String> {
    numbers.map(|number| format!("{number:04}")).collect()
}

impl Client {
    /// Declares the queue `limited`, which dead-letters to `q`.
    async fn declare_limited(&mut self, (name, limit): (&str, i32), overflow: &str) {
        let arguments = [
            (name, AMQPValue::LongInt(limit)),
            ("x-overflow", text(overflow)),
            ("x-dead-letter-exchange", text("")),
            ("x-dead-letter-routing-key", text("q")),
        ];
        self.declare("limited", &arguments).await;
    }

    /// Publishes `count` messages and returns how many were confirmed. Asserts that all acks
    /// precede the nacks.
    async fn burst(&mut self, count: usize) -> usize {
        let bodies = bodies(0..count);
        self.publish("limited", &Vec::from_iter(bodies.iter().map(String::as_str))).await;
        let results = confirms(self, count).await;
        assert!(!results.contains("-+"), "{results}");
        results.matches('+').count()
    }

    async fn expect_numbers(&mut self, numbers: Range<usize>) {
        self.expect(&Vec::from_iter(bodies(numbers).iter().map(String::as_str))).await;
    }
}

async fn expect_in(node: &TestNode, queue: &str, numbers: Range<usize>) {
    let mut client = node.connect().await;
    client.consume(queue, &[]).await;
    client.expect_numbers(numbers).await;
}

#[tokio::test(start_paused = true)]
async fn each_message_of_a_burst_is_kept_or_dead_lettered() {
    let cases = [
        ("drop-head", 100, 90..100, 0..90),
        ("reject-publish", 10, 0..10, 0..0),
        ("reject-publish-dlx", 10, 0..10, 10..100),
    ];
    for limit in LIMITS {
        for (overflow, confirmed, kept, dead) in cases.clone() {
            let node = TestNode::start().await;
            let mut client = connect_with_confirms(&node).await;
            client.declare_limited(limit, overflow).await;
            assert_eq!(client.burst(100).await, confirmed, "{limit:?} {overflow}");
            expect_in(&node, "limited", kept).await;
            expect_in(&node, "q", dead).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn messages_that_a_waiting_consumer_can_take_do_not_count() {
    let cases = [("drop-head", 100, 90..100, 30..90), ("reject-publish-dlx", 40, 30..40, 40..100)];
    for limit in LIMITS {
        for (overflow, confirmed, kept, dead) in cases.clone() {
            let node = TestNode::start().await;
            let (mut publisher, mut consumer) =
                (connect_with_confirms(&node).await, node.connect().await);
            publisher.declare_limited(limit, overflow).await;
            consumer.qos(30, false).await;
            consumer.consume("limited", &[]).await;
            // A consumer reports its free capacity to the queue, and that report expires. Wait long
            // enough to test its renewal.
            tokio::time::sleep(Duration::from_secs(200)).await;
            assert_eq!(publisher.burst(100).await, confirmed, "{limit:?} {overflow}");
            consumer.expect_numbers(0..30).await;
            expect_in(&node, "limited", kept).await;
            expect_in(&node, "q", dead).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn consumer_credit_applies_right_after_consume_ok() {
    let node = TestNode::start().await;
    let (mut publisher, mut consumer) = (connect_with_confirms(&node).await, node.connect().await);
    publisher.declare_limited(("x-max-length", 1), "drop-head").await;
    consumer.qos(100, false).await;
    consumer.consume("limited", &[]).await;
    assert_eq!(publisher.burst(100).await, 100);
    consumer.expect_numbers(0..100).await;
}

#[tokio::test(start_paused = true)]
async fn initial_messages_are_returned_if_the_client_does_not_read() {
    let node = TestNode::start().await;
    let (mut publisher, mut stalled) = (connect_with_confirms(&node).await, node.connect().await);
    publisher.declare_limited(LIMITS[0], "drop-head").await;
    assert_eq!(publisher.burst(3).await, 3);
    stalled.consume("q", &[]).await;
    stalled.publish("q", &["x".repeat(100_000).as_str(); 30]).await;
    tokio::time::sleep(Duration::from_secs(5)).await;
    send!(stalled, Basic, basic::Consume, queue = "limited".into());
    tokio::time::sleep(Duration::from_secs(5)).await;
    assert_eq!(node.session().describe_queue("limited").await.unwrap().counts.available, 3);
    expect_in(&node, "limited", 0..3).await;
}

#[tokio::test(start_paused = true)]
async fn canceled_consumer_does_not_raise_the_limit() {
    let node = TestNode::start().await;
    let mut client = connect_with_confirms(&node).await;
    client.declare_limited(LIMITS[0], "reject-publish").await;
    client.consume("limited", &[]).await;
    client.expect_no_frame().await;
    send!(client, Basic, basic::Cancel, consumer_tag = "limited".into());
    recv!(client, Basic, basic::CancelOk);
    assert_eq!(client.burst(20).await, 10);
}

#[tokio::test(start_paused = true)]
async fn a_requeued_message_counts_before_a_later_publish() {
    let node = TestNode::start().await;
    let mut client = connect_with_confirms(&node).await;
    client.declare_limited(("x-max-length", 1), "reject-publish").await;
    assert_eq!(client.burst(1).await, 1);
    send!(client, Basic, basic::Get, queue = "limited".into());
    recv!(client, Basic, basic::GetOk);
    client.content().await;
    send!(client, Basic, basic::Nack, delivery_tag = 1, requeue = true);
    client.publish("limited", &["late"]).await;
    assert_eq!(recv!(client, Basic, basic::Nack).delivery_tag, 2);
}

#[tokio::test(start_paused = true)]
async fn limit_scope_is_upgraded_for_amqp_queues_but_not_native_ones() {
    let node = TestNode::start().await;
    let session = node.session();
    for (queue, label) in [("earlier", "label.amqp.declared"), ("native", "label.other")] {
        let (queue, settings) = (queue.to_owned(), [(label.to_owned(), "{}".to_owned())].into());
        let create = Create { queue, settings, validate_only: false, if_not_exists: false };
        session.create_queue(create).await.unwrap();
    }
    let host = VirtualHost::open(&node.0.broker, node.session(), "/").unwrap();
    host.apply_policies().await.unwrap();
    let scope = |queue| session.queue_info(queue).unwrap().settings.limit_scope;
    assert_eq!([scope("earlier"), scope("native")], [LimitScope::Ready, LimitScope::Stored]);
}
