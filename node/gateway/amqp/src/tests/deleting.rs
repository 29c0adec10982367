//! Tests that rejected messages are dead-lettered even if their queue is deleted right afterward.

use kontiki_broker::testing::eventually;

use super::client::{Client, hear, say, table, text};
use super::node::TestNode;

const MESSAGES: u64 = 600;

/// Returns a client that holds all messages of the queue `work` unacknowledged. `work` dead-letters
/// to `q`.
async fn holding(node: &TestNode, exclusive: bool, auto_delete: bool) -> Client {
    let mut client = node.connect().await;
    let arguments =
        table(&[("x-dead-letter-exchange", text("")), ("x-dead-letter-routing-key", text("q"))]);
    say!(
        client,
        Queue,
        queue::Declare,
        queue = "work".into(),
        durable = !exclusive,
        exclusive = exclusive,
        auto_delete = auto_delete,
        arguments = arguments
    );
    hear!(client, Queue, queue::DeclareOk);
    client.publish("work", &["m"; MESSAGES as usize]).await;
    client.consume("work", &[]).await;
    for _ in 0..MESSAGES {
        client.delivery().await;
    }
    client
}

/// Sends declarations that delay later rejections on the client's current channel.
async fn occupy_channel(client: &mut Client) {
    for name in ["a", "b", "c"] {
        say!(client, Queue, queue::Declare, queue = name.into(), durable = true, nowait = true);
    }
}

async fn all_arrive(node: &TestNode) {
    let session = node.session();
    eventually("the queue is deleted", async || session.queue_info("work").is_err()).await;
    let arrived = async || session.describe_queue("q").await.unwrap().available == MESSAGES;
    eventually("all dead letters arrive", arrived).await;
}

#[tokio::test(start_paused = true)]
async fn exclusive_and_auto_delete_queues_end_with_the_connection() {
    for exclusive in [true, false] {
        let node = TestNode::start().await;
        let mut client = holding(&node, exclusive, !exclusive).await;
        say!(client, Basic, basic::Nack, multiple = true);
        say!(client, Connection, connection::Close);
        all_arrive(&node).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_delete_waits_for_earlier_rejections_on_another_channel() {
    let node = TestNode::start().await;
    let mut client = holding(&node, false, false).await;
    client.open(2).await;
    client.channel = 1;
    occupy_channel(&mut client).await;
    say!(client, Basic, basic::Nack, multiple = true);
    client.channel = 2;
    say!(client, Queue, queue::Delete, queue = "work".into());
    all_arrive(&node).await;
}

#[tokio::test(start_paused = true)]
async fn each_of_two_concurrent_deletes_waits_for_earlier_rejections() {
    let node = TestNode::start().await;
    let mut client = holding(&node, false, false).await;
    say!(client, Queue, queue::Declare, queue = "other".into(), durable = true);
    hear!(client, Queue, queue::DeclareOk);
    client.open(2).await;
    client.open(3).await;
    client.channel = 1;
    occupy_channel(&mut client).await;
    say!(client, Basic, basic::Nack, multiple = true);
    for (channel, name) in [(2, "other"), (3, "work")] {
        client.channel = channel;
        say!(client, Queue, queue::Delete, queue = name.into());
    }
    all_arrive(&node).await;
}

#[tokio::test(start_paused = true)]
async fn a_delete_waits_for_the_rejections_of_a_closing_channel() {
    let node = TestNode::start().await;
    let mut client = holding(&node, false, false).await;
    client.open(2).await;
    client.channel = 1;
    occupy_channel(&mut client).await;
    say!(client, Basic, basic::Nack, multiple = true);
    say!(client, Channel, channel::Close);
    client.channel = 2;
    say!(client, Queue, queue::Delete, queue = "work".into());
    all_arrive(&node).await;
}

#[tokio::test(start_paused = true)]
async fn a_delete_waits_for_a_commit_whose_rejections_came_before_an_earlier_delete() {
    let node = TestNode::start().await;
    let mut client = holding(&node, false, false).await;
    say!(client, Tx, tx::Select);
    hear!(client, Tx, tx::SelectOk);
    say!(client, Basic, basic::Nack, multiple = true);
    client.open(2).await;
    say!(client, Queue, queue::Delete, queue = "other".into());
    hear!(client, Queue, queue::DeleteOk);
    client.channel = 1;
    occupy_channel(&mut client).await;
    say!(client, Tx, tx::Commit);
    client.channel = 2;
    say!(client, Queue, queue::Delete, queue = "work".into());
    all_arrive(&node).await;
}

#[tokio::test(start_paused = true)]
async fn an_auto_deletion_waits_for_earlier_rejections_on_another_channel() {
    for ending in ["consumer", "channel", "connection"] {
        let node = TestNode::start().await;
        let mut client = holding(&node, false, true).await;
        client.open(2).await;
        client.consume("work", &[]).await;
        client.channel = 1;
        say!(client, Basic, basic::Cancel, consumer_tag = "work".into());
        hear!(client, Basic, basic::CancelOk);
        occupy_channel(&mut client).await;
        say!(client, Basic, basic::Nack, multiple = true);
        client.channel = 2;
        match ending {
            "consumer" => say!(client, Basic, basic::Cancel, consumer_tag = "work".into()),
            "channel" => say!(client, Channel, channel::Close),
            _ => say!(client, Connection, connection::Close),
        }
        all_arrive(&node).await;
    }
}
