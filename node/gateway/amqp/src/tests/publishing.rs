//! Tests of confirms, returns, transactions, direct replies and memory exhaustion.

use std::time::Duration;

use amq_protocol::protocol::{AMQPClass, BasicProperties, basic};
use kontiki_broker::queues::NewMessage;
use kontiki_broker::requests::Request;

use super::client::{Client, recv, send, table, text};
use super::node::TestNode;
use crate::message::REPLY_QUEUE;

pub(super) async fn connect_with_confirms(node: &TestNode) -> Client {
    let mut client = node.connect().await;
    send!(client, Confirm, confirm::Select);
    recv!(client, Confirm, confirm::SelectOk);
    client
}

/// Reads `count` confirms and returns `+` for each ack and `-` for each nack.
pub(super) async fn confirms(client: &mut Client, count: usize) -> String {
    let mut all = String::new();
    while all.len() < count {
        let next = client.next().await;
        let (sign, tag, multiple) = if let AMQPClass::Basic(basic::AMQPMethod::Ack(ack)) = &next {
            ("+", ack.delivery_tag, ack.multiple)
        } else {
            let AMQPClass::Basic(basic::AMQPMethod::Nack(nack)) = next else { panic!("{next:?}") };
            ("-", nack.delivery_tag, nack.multiple)
        };
        let more = tag as usize - all.len();
        assert!(more == 1 || more > 1 && multiple);
        all += &sign.repeat(more);
    }
    all
}

#[tokio::test(start_paused = true)]
async fn messages_of_all_sizes_are_confirmed_once_and_arrive_in_order() {
    let node = TestNode::start().await;
    let mut client = connect_with_confirms(&node).await;
    let sizes = [0, 4_088, 4_089, 2 << 20].map(|size| "x".repeat(size));
    let bodies: Vec<_> = (0..2_500).map(|number| number.to_string()).chain(sizes).collect();
    let bodies: Vec<_> = bodies.iter().map(String::as_str).collect();
    client.publish("q", &bodies).await;
    assert_eq!(confirms(&mut client, bodies.len()).await, "+".repeat(bodies.len()));
    client.consume("q", &[]).await;
    client.expect(&bodies).await;
}

#[tokio::test(start_paused = true)]
async fn full_queue_nacks_only_the_excess_and_return_precedes_ack() {
    let node = TestNode::start().await;
    let mut client = connect_with_confirms(&node).await;
    client
        .declare("two", &[("x-max-length", 2.into()), ("x-overflow", text("reject-publish"))])
        .await;
    client.publish("two", &["a", "b", "c", "d"]).await;
    client.publish("q", &["e"]).await;
    assert_eq!(confirms(&mut client, 5).await, "++--+");
    let properties = BasicProperties::default().with_message_id("7".into());
    client.publish_with("nowhere", properties.clone(), "f").await;
    assert_eq!(recv!(client, Basic, basic::Return).reply_code, 312);
    assert_eq!(client.content().await, (properties, "f".to_owned()));
    assert_eq!(recv!(client, Basic, basic::Ack).delivery_tag, 6);
}

#[tokio::test(start_paused = true)]
async fn low_memory_blocks_publishers_but_not_consumers() {
    let node = TestNode::start().await;
    let (mut publisher, mut consumer) = (connect_with_confirms(&node).await, node.connect().await);
    consumer.publish("q", &["a"]).await;
    consumer.declare("q", &[]).await;
    let taken = node.0.broker.memory().force_reserve(512 << 20);
    publisher.publish("q", &["b"]).await;
    recv!(publisher, Connection, connection::Blocked);
    consumer.consume("q", &[]).await;
    consumer.expect(&["a"]).await;
    drop(taken);
    recv!(publisher, Connection, connection::Unblocked);
    assert_eq!(confirms(&mut publisher, 1).await, "+");
    consumer.expect(&["b"]).await;
}

#[tokio::test(start_paused = true)]
async fn a_transaction_holds_publishes_and_acknowledgements_until_its_commit() {
    let node = TestNode::start().await;
    let mut client = node.connect().await;
    send!(client, Tx, tx::Commit);
    client.expect_channel_close(406, "not transactional").await;
    client.publish("q", &["a"]).await;
    send!(client, Tx, tx::Select);
    recv!(client, Tx, tx::SelectOk);
    client.consume("q", &[]).await;
    client.publish("q", &["never"]).await;
    client.expect(&["a"]).await;
    send!(client, Basic, basic::Ack, delivery_tag = 1);
    send!(client, Tx, tx::Rollback);
    recv!(client, Tx, tx::RollbackOk);
    client.qos(1, true).await;
    client.publish("q", &["b"]).await;
    send!(client, Tx, tx::Commit);
    recv!(client, Tx, tx::CommitOk);
    send!(client, Basic, basic::Ack, delivery_tag = 1);
    client.expect_no_frame().await;
    send!(client, Basic, basic::Cancel, consumer_tag = "q".into(), nowait = true);
    send!(client, Tx, tx::Commit);
    recv!(client, Tx, tx::CommitOk);
    send!(client, Confirm, confirm::Select);
    client.expect_channel_close(406, "cannot switch").await;
    client.consume("q", &[]).await;
    client.expect(&["b"]).await;
}

#[tokio::test(start_paused = true)]
async fn failed_commit_acknowledges_nothing() {
    let node = TestNode::start().await;
    let mut client = node.connect().await;
    client
        .declare("none", &[("x-max-length", 0.into()), ("x-overflow", text("reject-publish"))])
        .await;
    client.publish("q", &["a"]).await;
    send!(client, Tx, tx::Select);
    recv!(client, Tx, tx::SelectOk);
    client.consume("q", &[]).await;
    client.expect(&["a"]).await;
    send!(client, Basic, basic::Ack, delivery_tag = 1);
    client.publish("none", &["b"]).await;
    send!(client, Tx, tx::Commit);
    client.expect_channel_close(406, "transaction was rolled back").await;
    assert_eq!(client.declare("q", &[]).await, 1);
}

#[tokio::test(start_paused = true)]
async fn direct_replies_reach_their_channel_while_it_consumes() {
    let node = TestNode::start().await;
    let (mut caller, mut server) = (node.connect().await, node.connect().await);
    send!(caller, Basic, basic::Consume, queue = REPLY_QUEUE.into());
    caller.expect_channel_close(406, "cannot acknowledge").await;
    send!(caller, Basic, basic::Consume, queue = REPLY_QUEUE.into(), no_ack = true);
    let tag = recv!(caller, Basic, basic::ConsumeOk).consumer_tag;
    caller
        .publish_with("q", BasicProperties::default().with_reply_to(REPLY_QUEUE.into()), "?")
        .await;
    server.consume("q", &[]).await;
    let address = server.delivery().await.1.reply_to().clone().unwrap();
    server.declare(address.as_str(), &[]).await;
    server.publish(address.as_str(), &["one", "two"]).await;
    caller.expect(&["one", "two"]).await;
    send!(caller, Basic, basic::Cancel, consumer_tag = tag);
    recv!(caller, Basic, basic::CancelOk);
    for key in [address.as_str(), "amq.rabbitmq.reply-to.queue:q"] {
        server.publish(key, &["late"]).await;
        recv!(server, Basic, basic::Return);
        server.content().await;
    }
    send!(server, Queue, queue::Declare, queue = address, passive = true);
    server.expect_channel_close(404, "no queue").await;
}

#[tokio::test(start_paused = true)]
async fn amqp_responder_replies_to_a_request_from_another_protocol() {
    let node = TestNode::start().await;
    let (mut server, session) = (node.connect().await, node.session());
    server.consume("q", &[]).await;
    let message = NewMessage { body: "ping".into(), ..NewMessage::default() };
    let request =
        Request { queue: "q".into(), message, timeout: Duration::from_secs(9), reservation: None };
    let response = tokio::spawn(async move { session.request(request).await });
    let (deliver, properties, body) = server.delivery().await;
    assert_eq!((deliver.routing_key.as_str(), body.as_str()), ("q", "ping"));
    server.publish(properties.reply_to().as_ref().unwrap().as_str(), &["pong"]).await;
    assert_eq!(response.await.unwrap().unwrap().body, "pong");
}

#[tokio::test(start_paused = true)]
async fn streamed_messages_share_commits_and_are_stored_on_disconnect() {
    let node = TestNode::with_sync_time(Duration::from_millis(3)).await;
    let (mut client, mut reader) = (node.connect().await, node.connect().await);
    let entries = || -> u64 { node.0.broker.shard_statuses().iter().map(|it| it.last.0).sum() };
    let before = entries();
    let bodies: Vec<_> = (0..2_040).map(|number| number.to_string()).collect();
    let bodies: Vec<_> = bodies.iter().map(String::as_str).collect();
    for chunk in bodies.chunks(20) {
        tokio::time::sleep(Duration::from_millis(1)).await;
        client.publish("q", chunk).await;
    }
    drop(client);
    assert!(entries() - before < 50, "{} commits for 102 writes", entries() - before);
    reader.consume("q", &[]).await;
    reader.expect(&bodies).await;
}

#[tokio::test(start_paused = true)]
async fn deduplicating_queue_stores_a_duplicate_once_and_confirms_both() {
    let node = TestNode::start().await;
    let header = "x-deduplication-header";
    let with = |id: &str, number: i32| {
        let headers = table(&[(header, number.into())]);
        BasicProperties::default().with_message_id(id.into()).with_headers(headers)
    };
    let cases: [(&str, &[&str]); 3] = [
        ("message-id", &["a", "c", "d", "d", "late"]),
        (header, &["a", "b", "d", "d", "late"]),
        ("q", &["a", "b", "c", "d", "d", "late"]),
    ];
    for (queue, stored) in cases {
        let mut client = connect_with_confirms(&node).await;
        if queue != "q" {
            let window = ("x-deduplication-window", 2_000.into());
            client.declare(queue, &[("x-deduplicate-by", text(queue)), window]).await;
        }
        for (id, number, body) in [("x", 1, "a"), ("x", 2, "b"), ("y", 1, "c")] {
            client.publish_with(queue, with(id, number), body).await;
        }
        client.publish(queue, &["d", "d"]).await;
        tokio::time::sleep(Duration::from_secs(3)).await;
        client.publish_with(queue, with("x", 1), "late").await;
        assert_eq!(confirms(&mut client, 6).await, "++++++");
        client.consume(queue, &[]).await;
        client.expect(stored).await;
    }
}
