//! Tests of how a queue's messages are divided among its consumers.

use std::time::Duration;

use amq_protocol::frame::AMQPFrame;
use tokio::time::{sleep, timeout};

use super::client::{Client, send};
use super::node::TestNode;

/// Connects a consumer of `q`, and lets its first receive reach the queue.
async fn worker(node: &TestNode, prefetch: u16, priority: i32) -> Client {
    let mut client = node.connect().await;
    client.qos(prefetch, false).await;
    client.consume("q", &[("x-priority", priority.into())]).await;
    sleep(Duration::from_secs(1)).await;
    client
}

async fn publish(client: &mut Client, numbers: std::ops::Range<usize>) {
    for number in numbers {
        client.publish("q", &[&number.to_string()]).await;
    }
}

/// Returns the numbers that are delivered until none has arrived for a second.
async fn received(client: &mut Client) -> Vec<usize> {
    let mut numbers = Vec::new();
    while let Ok(frame) = timeout(Duration::from_secs(1), client.frame()).await {
        if let AMQPFrame::Body(_, body) = frame.unwrap() {
            numbers.push(String::from_utf8(body).unwrap().parse().unwrap());
        }
    }
    numbers
}

#[tokio::test(start_paused = true)]
async fn bursts_are_dealt_round_robin() {
    for (count, prefetch) in [(3, 250), (10, 0)] {
        let node = TestNode::start().await;
        let (mut publisher, mut workers) = (node.connect().await, Vec::new());
        for _ in 0..count {
            workers.push(worker(&node, prefetch, 0).await);
        }
        for burst in [0..1, 1..5, 5..7, 7..60] {
            publish(&mut publisher, burst).await;
            // Long enough for pending receives to time out, which must not change the order.
            sleep(Duration::from_secs(70)).await;
        }
        for (first, worker) in workers.iter_mut().enumerate() {
            let turns = Vec::from_iter((first..60).step_by(count));
            assert_eq!(received(worker).await, turns);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_lower_priority_gets_messages_only_while_the_higher_one_is_blocked() {
    let node = TestNode::start().await;
    let mut publisher = node.connect().await;
    let (mut low, mut high) = (worker(&node, 0, -1).await, worker(&node, 10, 0).await);
    publish(&mut publisher, 0..7).await;
    assert_eq!(received(&mut high).await, Vec::from_iter(0..7));
    // These acknowledgements arrive while a receive for the other three messages is pending.
    send!(high, Basic, basic::Ack, multiple = true);
    sleep(Duration::from_secs(5)).await;
    publish(&mut publisher, 7..30).await;
    assert_eq!(received(&mut high).await, Vec::from_iter(7..17));
    assert_eq!(received(&mut low).await, Vec::from_iter(17..30));
}

#[tokio::test(start_paused = true)]
async fn a_consumer_keeps_the_prefetch_limit_that_it_started_with() {
    let node = TestNode::start().await;
    let mut client = node.connect().await;
    client.declare("r", &[]).await;
    client.publish("q", &["a", "b", "c"]).await;
    client.publish("r", &["d", "e", "f"]).await;
    // The next `basic.qos` removes this limit.
    client.qos(1, true).await;
    for (queue, expected) in [("q", &["a"][..]), ("r", &["d", "e"])] {
        client.qos(expected.len().try_into().unwrap(), false).await;
        client.consume(queue, &[]).await;
        client.expect(expected).await;
    }
    send!(client, Basic, basic::Ack, delivery_tag = 1);
    client.expect(&["b"]).await;
    let info = node.0.registry.connections().remove(0);
    let consumers = &info.channels[&1].consumers;
    assert_eq!((consumers["q"].prefetch, consumers["r"].prefetch), (1, 2));
}

#[tokio::test(start_paused = true)]
async fn a_standby_gets_the_messages_of_a_crashed_consumer_first() {
    let node = TestNode::start().await;
    let (mut active, mut standby) = (node.connect().await, node.connect().await);
    active.declare("single", &[("x-single-active-consumer", true.into())]).await;
    active.publish("single", &["0", "1", "2", "3", "4"]).await;
    active.qos(2, false).await;
    active.consume("single", &[]).await;
    active.expect(&["0", "1"]).await;
    standby.consume("single", &[]).await;
    standby.expect_no_frame().await;
    drop(active);
    assert_eq!(received(&mut standby).await, Vec::from_iter(0..5));
}

#[tokio::test(start_paused = true)]
async fn overlapping_writes_are_dealt_round_robin_within_the_prefetch_limit() {
    let node = TestNode::with_sync_time(Duration::from_millis(20)).await;
    let (mut publisher, mut workers) = (node.connect().await, Vec::new());
    for _ in 0..3 {
        workers.push(worker(&node, 20, 0).await);
    }
    for first in (0..70).step_by(2) {
        publish(&mut publisher, first..first + 2).await;
        sleep(Duration::from_millis(7)).await;
    }
    for (first, worker) in workers.iter_mut().enumerate() {
        assert_eq!(received(worker).await, Vec::from_iter((first..60).step_by(3)));
    }
    assert_eq!(publisher.declare("q", &[]).await, 10);
}
