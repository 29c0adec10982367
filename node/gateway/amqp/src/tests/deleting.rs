//! Tests of deleting a queue: its rejected messages are still dead-lettered, and its consumers are
//! canceled.

use std::time::Duration;

use kontiki_broker::testing::eventually;
use tokio::time::Instant;

use super::client::{Client, recv, send, table, text};
use super::node::TestNode;

const MESSAGES: u64 = 600;

/// Creates the queue `work`, which dead-letters to `q`, and returns a client that has received all
/// its messages without acknowledging them.
async fn client_with_unacked(node: &TestNode, exclusive: bool, auto_delete: bool) -> Client {
    let mut client = node.connect().await;
    let arguments =
        table(&[("x-dead-letter-exchange", text("")), ("x-dead-letter-routing-key", text("q"))]);
    send!(
        client,
        Queue,
        queue::Declare,
        queue = "work".into(),
        durable = !exclusive,
        exclusive = exclusive,
        auto_delete = auto_delete,
        arguments = arguments
    );
    recv!(client, Queue, queue::DeclareOk);
    client.publish("work", &["m"; MESSAGES as usize]).await;
    client.consume("work", &[]).await;
    for _ in 0..MESSAGES {
        client.delivery().await;
    }
    client
}

/// Keeps the client's current channel busy with queue declarations, so that a following
/// `basic.reject` is processed late.
async fn occupy_channel(client: &mut Client) {
    for name in ["a", "b", "c"] {
        send!(client, Queue, queue::Declare, queue = name.into(), durable = true, nowait = true);
    }
}

async fn expect_all_dead_lettered(node: &TestNode) {
    let session = node.session();
    eventually("the queue is deleted", async || session.queue_info("work").is_err()).await;
    let arrived = async || session.describe_queue("q").await.unwrap().counts.available == MESSAGES;
    eventually("all dead letters arrive", arrived).await;
}

#[tokio::test(start_paused = true)]
async fn rejections_are_dead_lettered_when_the_queue_is_deleted_with_its_connection() {
    for exclusive in [true, false] {
        let node = TestNode::start().await;
        let mut client = client_with_unacked(&node, exclusive, !exclusive).await;
        send!(client, Basic, basic::Nack, multiple = true);
        send!(client, Connection, connection::Close);
        expect_all_dead_lettered(&node).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_delete_waits_for_earlier_rejections_on_another_channel() {
    let node = TestNode::start().await;
    let mut client = client_with_unacked(&node, false, false).await;
    client.open(2).await;
    client.channel = 1;
    occupy_channel(&mut client).await;
    send!(client, Basic, basic::Nack, multiple = true);
    client.channel = 2;
    send!(client, Queue, queue::Delete, queue = "work".into());
    expect_all_dead_lettered(&node).await;
}

#[tokio::test(start_paused = true)]
async fn each_of_two_concurrent_deletes_waits_for_earlier_rejections() {
    let node = TestNode::start().await;
    let mut client = client_with_unacked(&node, false, false).await;
    send!(client, Queue, queue::Declare, queue = "other".into(), durable = true);
    recv!(client, Queue, queue::DeclareOk);
    client.open(2).await;
    client.open(3).await;
    client.channel = 1;
    occupy_channel(&mut client).await;
    send!(client, Basic, basic::Nack, multiple = true);
    for (channel, name) in [(2, "other"), (3, "work")] {
        client.channel = channel;
        send!(client, Queue, queue::Delete, queue = name.into());
    }
    expect_all_dead_lettered(&node).await;
}

#[tokio::test(start_paused = true)]
async fn a_delete_waits_for_the_rejections_of_a_closing_channel() {
    let node = TestNode::start().await;
    let mut client = client_with_unacked(&node, false, false).await;
    client.open(2).await;
    client.channel = 1;
    occupy_channel(&mut client).await;
    send!(client, Basic, basic::Nack, multiple = true);
    send!(client, Channel, channel::Close);
    client.channel = 2;
    send!(client, Queue, queue::Delete, queue = "work".into());
    expect_all_dead_lettered(&node).await;
}

#[tokio::test(start_paused = true)]
async fn a_delete_waits_for_a_commit_whose_rejections_came_before_an_earlier_delete() {
    let node = TestNode::start().await;
    let mut client = client_with_unacked(&node, false, false).await;
    send!(client, Tx, tx::Select);
    recv!(client, Tx, tx::SelectOk);
    send!(client, Basic, basic::Nack, multiple = true);
    client.open(2).await;
    send!(client, Queue, queue::Delete, queue = "other".into());
    recv!(client, Queue, queue::DeleteOk);
    client.channel = 1;
    occupy_channel(&mut client).await;
    send!(client, Tx, tx::Commit);
    client.channel = 2;
    send!(client, Queue, queue::Delete, queue = "work".into());
    expect_all_dead_lettered(&node).await;
}

#[tokio::test(start_paused = true)]
async fn an_auto_deletion_waits_for_earlier_rejections_on_another_channel() {
    for ending in ["consumer", "channel", "connection"] {
        let node = TestNode::start().await;
        let mut client = client_with_unacked(&node, false, true).await;
        client.open(2).await;
        client.consume("work", &[]).await;
        client.channel = 1;
        send!(client, Basic, basic::Cancel, consumer_tag = "work".into());
        recv!(client, Basic, basic::CancelOk);
        occupy_channel(&mut client).await;
        send!(client, Basic, basic::Nack, multiple = true);
        client.channel = 2;
        match ending {
            "consumer" => send!(client, Basic, basic::Cancel, consumer_tag = "work".into()),
            "channel" => send!(client, Channel, channel::Close),
            _ => send!(client, Connection, connection::Close),
        }
        expect_all_dead_lettered(&node).await;
    }
}

#[tokio::test(start_paused = true)]
async fn an_unused_queue_expires_on_time() {
    let node = TestNode::start().await;
    let mut client = node.connect().await;
    client.declare("brief", &[("x-expires", 100.into())]).await;
    for exists in [true, false] {
        tokio::time::sleep(std::time::Duration::from_millis(80)).await;
        assert_eq!(node.session().queue_info("brief").is_ok(), exists);
    }
}

#[tokio::test(start_paused = true)]
async fn a_consumer_without_credit_is_canceled_before_its_next_heartbeat() {
    let node = TestNode::start().await;
    for kind in ["classic", "stream"] {
        let (mut client, mut other) = (node.connect().await, node.connect().await);
        client.declare(kind, &[("x-queue-type", text(kind))]).await;
        client.qos(1, false).await;
        client.consume(kind, &[]).await;
        other.publish(kind, &["a"]).await;
        client.delivery().await;
        send!(other, Queue, queue::Delete, queue = kind.into());
        recv!(other, Queue, queue::DeleteOk);
        let deleted_at = Instant::now();
        assert_eq!(recv!(client, Basic, basic::Cancel).consumer_tag.as_str(), kind);
        assert!(deleted_at.elapsed() < Duration::from_secs(2), "{kind}");
    }
}
