//! Tests of clients that return: to the names of their earlier connections, and in large numbers.

use std::time::Duration;

use amq_protocol::frame::{AMQPContentHeader, AMQPFrame};
use futures_util::future::join_all;
use kontiki_broker::testing::{self, Disk};
use tokio::time::{Instant, sleep};

use super::client::{recv, send};
use super::node::TestNode;
use super::publishing::confirms;
use crate::Options;
use crate::topology::{DeclareQueue, VirtualHost};

/// Returns a connection that owns the exclusive queue `own`.
async fn owner(node: &TestNode) -> VirtualHost {
    let host = node.0.registry.hosts.connect(&node.broker, node.session(), "/").unwrap();
    let declare = DeclareQueue { name: "own".into(), exclusive: true, ..DeclareQueue::default() };
    host.declare_queue(declare).await.unwrap();
    host
}

#[tokio::test(start_paused = true)]
async fn a_queue_is_locked_only_while_its_owner_exists() {
    let node = TestNode::start().await;
    let (mut client, first) = (node.connect().await, owner(&node).await);
    send!(client, Queue, queue::Declare, queue = "own".into(), exclusive = true);
    client.expect_channel_close(405, "locked queue 'own'").await;
    // An owner that is dropped deletes nothing, like one whose process was killed.
    drop(first);
    send!(client, Queue, queue::Declare, queue = "own".into(), passive = true);
    client.expect_channel_close(404, "no queue 'own'").await;
    drop(owner(&node).await);
    send!(client, Basic, basic::Consume, queue = "own".into());
    client.expect_channel_close(404, "no queue 'own'").await;
    drop(owner(&node).await);
    send!(client, Queue, queue::Bind, queue = "own".into(), exchange = "amq.fanout".into());
    client.expect_channel_close(404, "no queue 'own'").await;
    drop(owner(&node).await);
    send!(client, Queue, queue::Delete, queue = "own".into());
    recv!(client, Queue, queue::DeleteOk);
    drop(owner(&node).await);
    send!(client, Queue, queue::Declare, queue = "own".into(), exclusive = true);
    recv!(client, Queue, queue::DeclareOk);
}

#[tokio::test(start_paused = true)]
async fn heartbeats_and_leases_continue_while_a_declaration_waits() {
    let options = Options { lease_ms: 3_000, ..Options::default() };
    let node = TestNode::with(options, Default::default()).await;
    let (mut other, mut client) = (node.connect().await, node.dial());
    client.log_in("PLAIN", b"\0guest\0guest").await;
    client.tune("/", 4).await;
    recv!(client, Connection, connection::OpenOk);
    client.open(1).await;
    client.publish("q", &["held"]).await;
    send!(client, Basic, basic::Get, queue = "q".into());
    recv!(client, Basic, basic::GetOk);
    client.content().await;

    let closing = owner(&node).await;
    closing.begin_closing();
    send!(client, Queue, queue::Declare, queue = "own".into(), exclusive = true);
    for _ in 0..6 {
        assert_eq!(client.frame().await, Some(AMQPFrame::Heartbeat));
        client.send_frame(AMQPFrame::Heartbeat).await;
    }
    assert_eq!(other.declare("q", &[]).await, 0, "the message is still leased");
    closing.close().await;
    recv!(client, Queue, queue::DeclareOk);
}

#[tokio::test(start_paused = true)]
async fn declarations_of_every_protocol_wait_for_their_turn() {
    let node = TestNode::start().await;
    let (mut client, session) = (node.connect().await, node.session());
    let _running = join_all((0..32).map(|_| session.declaration_turn())).await;
    let (started, wait) = (Instant::now(), Duration::from_millis(100));
    client.declare("amqp", &[]).await;
    assert!(started.elapsed() >= wait);
    session.delete_queue("amqp").await.unwrap();
    assert!(started.elapsed() >= wait * 2);
}

#[tokio::test(start_paused = true)]
async fn idle_clients_leave_memory_for_publishers() {
    let mut start = testing::start(&Disk::new(), 1_800_000_000_000);
    start.options.memory.client_bytes_max = 2 << 20;
    let node = TestNode::run(start, Options::default()).await;
    let (mut publisher, mut idle) = (node.connect().await, node.connect().await);
    send!(publisher, Confirm, confirm::Select);
    recv!(publisher, Confirm, confirm::SelectOk);
    idle.declare("empty", &[]).await;
    let memory = node.broker.memory();
    while memory.used() < memory.limit() / 100 * 72 {
        send!(idle, Basic, basic::Consume, queue = "empty".into());
        recv!(idle, Basic, basic::ConsumeOk);
    }
    let before = memory.used();
    publisher.publish("q", &[&"x".repeat(100_000)]).await;
    confirms(&mut publisher, 1).await;
    sleep(Duration::from_secs(2)).await;
    assert!(memory.used() < before + 10_000, "an idle connection gives up its read buffer");
    assert_eq!(node.session().memory_shortages(&node.broker.overview()).await.len(), 1);
}

#[tokio::test(start_paused = true)]
async fn low_memory_during_interleaved_publishes_makes_the_client_reconnect() {
    let start = testing::start(&Disk::new(), 1_800_000_000_000);
    let node = TestNode::run(start, Options::default()).await;
    let mut client = node.connect().await;
    send!(client, Basic, basic::Publish, routing_key = "q".into());
    let properties = amq_protocol::protocol::BasicProperties::default();
    let header = AMQPContentHeader { class_id: 60, body_size: 10, properties };
    client.send_frame(AMQPFrame::Header(1, header)).await;
    client.open(2).await;
    let memory = node.broker.memory();
    let _full = memory.force_reserve(memory.limit());
    client.publish("q", &["second"]).await;
    let close = recv!(client, Connection, connection::Close);
    assert_eq!(close.reply_code, 506, "{close:?}");
}
