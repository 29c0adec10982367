//! Tests of confirms, returns, transactions, direct replies and memory exhaustion.

use std::time::Duration;

use amq_protocol::protocol::{AMQPClass, BasicProperties, basic};
use kontiki_broker::queues::Outgoing;
use kontiki_broker::requests::Request;

use super::client::{Client, hear, say, table, text};
use super::node::TestNode;
use crate::message::REPLY_QUEUE;

pub(super) async fn confirming(node: &TestNode) -> Client {
    let mut client = node.connect().await;
    say!(client, Confirm, confirm::Select);
    hear!(client, Confirm, confirm::SelectOk);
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
    let mut client = confirming(&node).await;
    let sizes = [0, 4_088, 4_089, 2 << 20].map(|size| "x".repeat(size));
    let bodies: Vec<_> = (0..2_500).map(|number| number.to_string()).chain(sizes).collect();
    let bodies: Vec<_> = bodies.iter().map(String::as_str).collect();
    client.publish("q", &bodies).await;
    assert_eq!(confirms(&mut client, bodies.len()).await, "+".repeat(bodies.len()));
    client.consume("q", &[]).await;
    client.expect(&bodies).await;
}

#[tokio::test(start_paused = true)]
async fn a_full_queue_nacks_only_what_it_has_no_room_for_and_a_return_precedes_its_ack() {
    let node = TestNode::start().await;
    let mut client = confirming(&node).await;
    client
        .declare("two", &[("x-max-length", 2.into()), ("x-overflow", text("reject-publish"))])
        .await;
    client.publish("two", &["a", "b", "c", "d"]).await;
    client.publish("q", &["e"]).await;
    assert_eq!(confirms(&mut client, 5).await, "++--+");
    let properties = BasicProperties::default().with_message_id("7".into());
    client.publish_with("nowhere", properties.clone(), "f").await;
    assert_eq!(hear!(client, Basic, basic::Return).reply_code, 312);
    assert_eq!(client.content().await, (properties, "f".to_owned()));
    assert_eq!(hear!(client, Basic, basic::Ack).delivery_tag, 6);
}

#[tokio::test(start_paused = true)]
async fn publishers_are_blocked_while_memory_is_short_and_consumers_go_on() {
    let node = TestNode::start().await;
    let (mut publisher, mut consumer) = (confirming(&node).await, node.connect().await);
    consumer.publish("q", &["a"]).await;
    consumer.declare("q", &[]).await;
    let taken = node.0.broker.memory().hold(512 << 20);
    publisher.publish("q", &["b"]).await;
    hear!(publisher, Connection, connection::Blocked);
    consumer.consume("q", &[]).await;
    consumer.expect(&["a"]).await;
    drop(taken);
    hear!(publisher, Connection, connection::Unblocked);
    assert_eq!(confirms(&mut publisher, 1).await, "+");
    consumer.expect(&["b"]).await;
}

#[tokio::test(start_paused = true)]
async fn a_transaction_holds_publishes_and_acknowledgements_until_its_commit() {
    let node = TestNode::start().await;
    let mut client = node.connect().await;
    say!(client, Tx, tx::Commit);
    client.refused(406, "not transactional").await;
    client.publish("q", &["a"]).await;
    say!(client, Tx, tx::Select);
    hear!(client, Tx, tx::SelectOk);
    client.consume("q", &[]).await;
    client.publish("q", &["never"]).await;
    client.expect(&["a"]).await;
    say!(client, Basic, basic::Ack, delivery_tag = 1);
    say!(client, Tx, tx::Rollback);
    hear!(client, Tx, tx::RollbackOk);
    client.qos(1, false).await;
    client.publish("q", &["b"]).await;
    say!(client, Tx, tx::Commit);
    hear!(client, Tx, tx::CommitOk);
    say!(client, Basic, basic::Ack, delivery_tag = 1);
    client.silence().await;
    say!(client, Basic, basic::Cancel, consumer_tag = "q".into(), nowait = true);
    say!(client, Tx, tx::Commit);
    hear!(client, Tx, tx::CommitOk);
    say!(client, Confirm, confirm::Select);
    client.refused(406, "cannot switch").await;
    client.consume("q", &[]).await;
    client.expect(&["b"]).await;
}

#[tokio::test(start_paused = true)]
async fn a_commit_that_cannot_store_acknowledges_nothing() {
    let node = TestNode::start().await;
    let mut client = node.connect().await;
    client
        .declare("none", &[("x-max-length", 0.into()), ("x-overflow", text("reject-publish"))])
        .await;
    client.publish("q", &["a"]).await;
    say!(client, Tx, tx::Select);
    hear!(client, Tx, tx::SelectOk);
    client.consume("q", &[]).await;
    client.expect(&["a"]).await;
    say!(client, Basic, basic::Ack, delivery_tag = 1);
    client.publish("none", &["b"]).await;
    say!(client, Tx, tx::Commit);
    client.refused(406, "partial tx completion").await;
    assert_eq!(client.declare("q", &[]).await, 1);
}

#[tokio::test(start_paused = true)]
async fn direct_replies_reach_their_channel_while_it_consumes() {
    let node = TestNode::start().await;
    let (mut caller, mut server) = (node.connect().await, node.connect().await);
    say!(caller, Basic, basic::Consume, queue = REPLY_QUEUE.into());
    caller.refused(406, "cannot acknowledge").await;
    say!(caller, Basic, basic::Consume, queue = REPLY_QUEUE.into(), no_ack = true);
    let tag = hear!(caller, Basic, basic::ConsumeOk).consumer_tag;
    caller
        .publish_with("q", BasicProperties::default().with_reply_to(REPLY_QUEUE.into()), "?")
        .await;
    server.consume("q", &[]).await;
    let address = server.delivery().await.1.reply_to().clone().unwrap();
    server.declare(address.as_str(), &[]).await;
    server.publish(address.as_str(), &["one", "two"]).await;
    caller.expect(&["one", "two"]).await;
    say!(caller, Basic, basic::Cancel, consumer_tag = tag);
    hear!(caller, Basic, basic::CancelOk);
    for key in [address.as_str(), "amq.rabbitmq.reply-to.queue:q"] {
        server.publish(key, &["late"]).await;
        hear!(server, Basic, basic::Return);
        server.content().await;
    }
    say!(server, Queue, queue::Declare, queue = address, passive = true);
    server.refused(404, "no queue").await;
}

#[tokio::test(start_paused = true)]
async fn an_amqp_server_answers_a_request_of_another_protocol() {
    let node = TestNode::start().await;
    let (mut server, session) = (node.connect().await, node.session());
    server.consume("q", &[]).await;
    let message = Outgoing { body: "ping".into(), ..Outgoing::default() };
    let request =
        Request { queue: "q".into(), message, timeout: Duration::from_secs(9), room: None };
    let asked = tokio::spawn(async move { session.request(request).await });
    let (deliver, properties, body) = server.delivery().await;
    assert_eq!((deliver.routing_key.as_str(), body.as_str()), ("q", "ping"));
    server.publish(properties.reply_to().as_ref().unwrap().as_str(), &["pong"]).await;
    assert_eq!(asked.await.unwrap().unwrap().body, "pong");
}

#[tokio::test(start_paused = true)]
async fn a_stream_of_messages_shares_commits_and_is_stored_when_the_connection_ends() {
    let node = TestNode::start().await;
    let (mut client, mut reader) = (node.connect().await, node.connect().await);
    let entries = || -> u64 { node.0.broker.shard_statuses().iter().map(|it| it.last.0).sum() };
    let before = entries();
    let bodies: Vec<_> = (0..2_040).map(|number| number.to_string()).collect();
    let bodies: Vec<_> = bodies.iter().map(String::as_str).collect();
    for some in bodies.chunks(20) {
        tokio::time::sleep(Duration::from_millis(1)).await;
        client.publish("q", some).await;
    }
    drop(client);
    assert!(entries() - before < 50, "{} commits for 102 writes", entries() - before);
    reader.consume("q", &[]).await;
    reader.expect(&bodies).await;
}

#[tokio::test(start_paused = true)]
async fn a_queue_that_asks_for_it_stores_a_repeated_message_once_and_confirms_both() {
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
        let mut client = confirming(&node).await;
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
