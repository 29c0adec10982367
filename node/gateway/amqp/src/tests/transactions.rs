//! Tests that `tx.commit` is atomic.

use std::time::Duration;

use amq_protocol::protocol::{AMQPClass, BasicProperties};
use amq_protocol::types::AMQPValue;
use kontiki_broker::access;
use kontiki_broker::transactions::unit::UNIT_BYTES_MAX;
use tokio::time::sleep;

use super::client::{Client, recv, send, table, text};
use super::node::TestNode;
use crate::Options;
use crate::message::REPLY_QUEUE;

impl Client {
    async fn select(&mut self) {
        send!(self, Tx, tx::Select);
        recv!(self, Tx, tx::SelectOk);
    }

    async fn commit(&mut self) {
        send!(self, Tx, tx::Commit);
        recv!(self, Tx, tx::CommitOk);
    }

    /// Gets a queue's next message, and acknowledges it.
    async fn get_and_ack(&mut self, queue: &str) {
        send!(self, Basic, basic::Get, queue = queue.into());
        let tag = recv!(self, Basic, basic::GetOk).delivery_tag;
        self.content().await;
        send!(self, Basic, basic::Ack, delivery_tag = tag);
    }

    /// Declares the queue `full`, which rejects every message.
    async fn declare_full(&mut self) {
        let arguments = [("x-max-length", 0.into()), ("x-overflow", text("reject-publish"))];
        self.declare("full", &arguments).await;
    }
}

/// Returns a client whose open transaction acknowledges the only message of `q`. The queue `out`
/// is empty.
async fn acknowledging(node: &TestNode) -> Client {
    let mut client = node.connect().await;
    client.declare("out", &[]).await;
    client.publish("q", &["input"]).await;
    client.select().await;
    client.get_and_ack("q").await;
    client
}

/// Returns the number of a queue's messages, including unacknowledged ones.
async fn count(node: &TestNode, queue: &str) -> u64 {
    let queue = node.session().describe_queue(queue).await.unwrap();
    queue.counts.available + queue.counts.leased
}

async fn alter(node: &TestNode, queue: &str, name: &str, value: &str) {
    let set = [(name.to_owned(), value.to_owned())];
    node.session().alter_queue(queue, set.into(), Vec::new(), false).await.unwrap();
    // The queue's shard gets the setting in the background.
    sleep(Duration::from_secs(1)).await;
}

#[tokio::test(start_paused = true)]
async fn a_commit_to_a_full_queue_stores_and_acknowledges_nothing() {
    let node = TestNode::start().await;
    let mut client = acknowledging(&node).await;
    client.declare_full().await;
    client.publish("out", &["a"]).await;
    client.publish("full", &["b"]).await;
    client.publish("nowhere", &["not returned"]).await;
    send!(client, Tx, tx::Commit);
    client.expect_channel_close(406, "(queue \"full\")").await;
    assert_eq!(count(&node, "out").await, 0);
    client.consume("q", &[]).await;
    client.expect(&["input*"]).await;
}

#[tokio::test(start_paused = true)]
async fn returns_precede_commit_ok_and_messages_keep_their_order() {
    let node = TestNode::start().await;
    let mut client = acknowledging(&node).await;
    let bodies: Vec<_> = (0..2_500).map(|number| number.to_string()).collect();
    let bodies: Vec<_> = bodies.iter().map(String::as_str).collect();
    for chunk in bodies.chunks(1_250) {
        client.publish("out", chunk).await;
        client.publish("nowhere", &chunk[..1]).await;
    }
    send!(client, Tx, tx::Commit);
    for returned in ["0", "1250"] {
        assert_eq!(recv!(client, Basic, basic::Return).reply_code, 312);
        assert_eq!(client.content().await.1, returned);
    }
    recv!(client, Tx, tx::CommitOk);
    assert_eq!(count(&node, "q").await, 0);
    client.consume("out", &[]).await;
    client.expect(&bodies).await;
}

#[tokio::test(start_paused = true)]
async fn a_commit_settles_renewed_leases_and_restores_credit() {
    let node = TestNode::start().await;
    let mut client = node.connect().await;
    let to_q = [("x-dead-letter-exchange", text("")), ("x-dead-letter-routing-key", text("q"))];
    client.declare("work", &to_q).await;
    client.publish("work", &["a", "b", "c", "d", "e", "f"]).await;
    client.select().await;
    client.qos(3, false).await;
    client.consume("work", &[]).await;
    client.expect(&["a", "b", "c"]).await;
    send!(client, Basic, basic::Ack, delivery_tag = 1);
    send!(client, Basic, basic::Reject, delivery_tag = 2, requeue = true);
    send!(client, Basic, basic::Reject, delivery_tag = 3);
    client.publish("q", &["output"]).await;
    sleep(Duration::from_millis(Options::default().lease_ms.into()) * 3).await;
    client.commit().await;
    client.expect(&["b*", "d", "e"]).await;
    assert_eq!((count(&node, "work").await, count(&node, "q").await), (4, 2));
}

#[tokio::test(start_paused = true)]
async fn a_stream_takes_publishes_and_acknowledgements() {
    let node = TestNode::start().await;
    let mut client = node.connect().await;
    client.declare("s", &[("x-queue-type", text("stream"))]).await;
    client.select().await;
    client.publish("s", &["a", "b"]).await;
    client.commit().await;
    client.qos(1, false).await;
    client.consume("s", &[("x-stream-offset", text("first"))]).await;
    client.expect(&["a"]).await;
    send!(client, Basic, basic::Ack, delivery_tag = 1);
    client.publish("q", &["output"]).await;
    client.expect_no_frame().await;
    client.commit().await;
    client.expect(&["b"]).await;
}

#[tokio::test(start_paused = true)]
async fn an_acknowledgement_for_a_deleted_queue_is_ignored() {
    for is_recreated in [false, true] {
        let node = TestNode::start().await;
        let mut client = acknowledging(&node).await;
        send!(client, Queue, queue::Delete, queue = "q".into());
        recv!(client, Queue, queue::DeleteOk);
        if is_recreated {
            client.declare("q", &[]).await;
        }
        client.publish("out", &["a"]).await;
        client.commit().await;
        assert_eq!(count(&node, "out").await, 1);
    }
}

#[tokio::test(start_paused = true)]
async fn an_ended_lease_fails_only_a_transaction_that_publishes() {
    for publishes in [false, true] {
        let node = TestNode::start().await;
        let mut client = acknowledging(&node).await;
        alter(&node, "q", "purge_scope", "all").await;
        node.session().purge_queue("q").await.unwrap();
        if publishes {
            client.publish("out", &["a"]).await;
            send!(client, Tx, tx::Commit);
            client.expect_channel_close(406, "has expired or is already settled").await;
            assert_eq!(count(&node, "out").await, 0);
        } else {
            client.commit().await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_temporary_refusal_is_retried() {
    let node = TestNode::start().await;
    let mut client = node.connect().await;
    alter(&node, "q", "send_rate_max", "1").await;
    client.select().await;
    // Of three quick commits, at least one meets a rate limit that is used up.
    for body in ["a", "b", "c"] {
        client.publish("q", &[body]).await;
        send!(client, Tx, tx::Commit);
        // A wait of a whole second is reported with `connection.blocked`.
        while !matches!(client.next().await, AMQPClass::Tx(_)) {}
    }
    assert_eq!(count(&node, "q").await, 3);
}

#[tokio::test(start_paused = true)]
async fn a_direct_reply_is_sent_only_if_its_transaction_commits() {
    let node = TestNode::start().await;
    let (mut caller, mut server) = (node.connect().await, node.connect().await);
    send!(caller, Basic, basic::Consume, queue = REPLY_QUEUE.into(), no_ack = true);
    recv!(caller, Basic, basic::ConsumeOk);
    let properties = BasicProperties::default().with_reply_to(REPLY_QUEUE.into());
    caller.publish_with("q", properties, "?").await;
    server.declare_full().await;
    for is_refused in [true, false] {
        server.select().await;
        server.consume("q", &[]).await;
        let address = server.delivery().await.1.reply_to().clone().unwrap();
        send!(server, Basic, basic::Ack, delivery_tag = 1);
        server.publish(address.as_str(), &["reply"]).await;
        if is_refused {
            server.publish("full", &["a"]).await;
            send!(server, Tx, tx::Commit);
            server.expect_channel_close(406, "rolled back").await;
        } else {
            server.commit().await;
        }
    }
    caller.expect(&["reply"]).await;
    assert_eq!(count(&node, "q").await, 0);
}

#[tokio::test(start_paused = true)]
async fn an_ended_lease_fails_a_transaction_with_only_a_direct_reply() {
    let node = TestNode::start().await;
    let (mut caller, mut server) = (node.connect().await, node.connect().await);
    send!(caller, Basic, basic::Consume, queue = REPLY_QUEUE.into(), no_ack = true);
    recv!(caller, Basic, basic::ConsumeOk);
    let properties = BasicProperties::default().with_reply_to(REPLY_QUEUE.into());
    caller.publish_with("q", properties, "?").await;
    server.select().await;
    server.consume("q", &[]).await;
    let address = server.delivery().await.1.reply_to().clone().unwrap();
    send!(server, Basic, basic::Ack, delivery_tag = 1);
    server.publish(address.as_str(), &["reply"]).await;
    alter(&node, "q", "purge_scope", "all").await;
    node.session().purge_queue("q").await.unwrap();
    send!(server, Tx, tx::Commit);
    server.expect_channel_close(406, "has expired or is already settled").await;
    caller.expect_no_frame().await;
}

#[tokio::test(start_paused = true)]
async fn a_commit_finishes_although_the_client_disconnects() {
    let node = TestNode::start().await;
    let mut client = acknowledging(&node).await;
    client.publish("out", &["a"]).await;
    send!(client, Tx, tx::Commit);
    drop(client);
    sleep(Duration::from_secs(5)).await;
    assert_eq!((count(&node, "q").await, count(&node, "out").await), (0, 1));
}

#[tokio::test(start_paused = true)]
async fn a_transaction_whose_copies_exceed_a_native_unit_is_atomic() {
    let node = TestNode::start().await;
    let mut client = acknowledging(&node).await;
    let queues: Vec<_> = (0..=UNIT_BYTES_MAX >> 20).map(|number| format!("q{number}")).collect();
    for queue in &queues {
        client.declare(queue, &[]).await;
    }
    client.declare("s", &[("x-queue-type", text("stream"))]).await;
    client.declare_full().await;
    let body = "x".repeat(1_000_000);
    for (last, stored) in [("full", 0), ("s", 1)] {
        let keys: Vec<_> = queues.iter().map(|queue| text(queue)).collect();
        let headers = table(&[("CC", AMQPValue::FieldArray(keys.into()))]);
        client.publish_with(last, BasicProperties::default().with_headers(headers), &body).await;
        if stored == 0 {
            send!(client, Tx, tx::Commit);
            client.expect_channel_close(406, "rolled back").await;
            client.select().await;
            client.get_and_ack("q").await;
        } else {
            client.commit().await;
        }
        for queue in &queues {
            assert_eq!(count(&node, queue).await, stored);
        }
        assert_eq!(count(&node, "q").await, 1 - stored);
    }
}

#[tokio::test(start_paused = true)]
async fn a_transaction_beyond_the_staging_limit_stores_nothing() {
    let node = TestNode::start().await;
    let mut client = node.connect().await;
    let queues: Vec<_> = (0..64).map(|number| format!("q{number}")).collect();
    for queue in &queues {
        client.declare(queue, &[]).await;
    }
    let keys: Vec<_> = queues.iter().map(|queue| text(queue)).collect();
    let headers = table(&[("CC", AMQPValue::FieldArray(keys.into()))]);
    let properties = BasicProperties::default().with_headers(headers);
    client.select().await;
    for _ in 0..16 {
        client.publish_with("q", properties.clone(), &"x".repeat(1 << 20)).await;
    }
    send!(client, Tx, tx::Commit);
    client.expect_channel_close(406, "staged_bytes_max").await;
    assert_eq!((count(&node, "q").await, count(&node, "q0").await), (0, 0));
}

#[tokio::test(start_paused = true)]
async fn the_other_acknowledgements_are_committed_without_an_ended_lease() {
    let node = TestNode::start().await;
    let mut client = node.connect().await;
    client.declare("other", &[]).await;
    for queue in ["q", "other"] {
        client.publish(queue, &["input"]).await;
    }
    client.select().await;
    for queue in ["q", "other"] {
        client.get_and_ack(queue).await;
    }
    alter(&node, "q", "purge_scope", "all").await;
    node.session().purge_queue("q").await.unwrap();
    client.commit().await;
    assert_eq!(count(&node, "other").await, 0);
}

#[tokio::test(start_paused = true)]
async fn the_buffer_is_bounded_and_by_default_as_large_as_a_unit() {
    assert_eq!(Options::default().unconfirmed_bytes_max, UNIT_BYTES_MAX);
    let options = Options { unconfirmed_bytes_max: 1 << 20, ..Options::default() };
    let node = TestNode::with(options, access::Options::default()).await;
    let mut client = node.connect().await;
    client.select().await;
    client.publish("q", &["x".repeat(600 << 10).as_str(); 2]).await;
    client.expect_channel_close(406, "transaction exceeds the limit of 1048576 bytes").await;
    assert_eq!(count(&node, "q").await, 0);
}
