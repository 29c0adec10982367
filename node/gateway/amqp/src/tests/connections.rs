//! Tests of handshakes, logins, heartbeats and connection close.

use std::time::Duration;

use amq_protocol::frame::AMQPFrame;
use kontiki_broker::{Component, Parameter, ParameterKey, access};

use super::client::{hear, say, text};
use super::node::TestNode;
use crate::Options;

const AMQPLAIN: &[u8] = b"\x05LOGINS\0\0\0\x05admin\x08PASSWORDS\0\0\0\x10a long password!";

#[tokio::test(start_paused = true)]
async fn handshakes_that_fail_say_why() {
    let node = TestNode::start().await;
    let mut client = node.dial();
    client.write(b"AMQP\0\x01\0\0").await;
    assert!(matches!(client.frame().await, Some(AMQPFrame::ProtocolHeader(_))));
    assert_eq!(client.frame().await, None);
    assert_eq!(node.dial().frame().await, None, "an idle handshake times out");
    for (mechanism, part) in [
        ("AMQPLAIN", "mechanisms: PLAIN"),
        ("EXTERNAL", "mechanisms: PLAIN"),
        ("PLAIN", "a user name"),
    ] {
        let mut client = node.dial();
        client.log_in(mechanism, AMQPLAIN).await;
        client.closed(403, part).await;
    }
    let mut client = node.dial();
    client.log_in("PLAIN", b"\0guest\0guest").await;
    client.tune("nowhere", 0).await;
    client.closed(530, "nowhere").await;
}

#[tokio::test(start_paused = true)]
async fn passwords_are_checked_at_login_and_when_they_are_updated() {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, "admin:a long password!").unwrap();
    let administrator_file = Some(file.path().into());
    let access = access::Options { enabled: true, administrator_file, ..Default::default() };
    let node = TestNode::with(Options { amqplain: true, ..Options::default() }, access).await;
    for (mechanism, response) in [("AMQPLAIN", AMQPLAIN), ("PLAIN", b"\0admin\0a long password!")] {
        let mut client = node.dial();
        client.log_in(mechanism, response).await;
        client.tune("/", 0).await;
        hear!(client, Connection, connection::OpenOk);
        say!(client, Connection, connection::UpdateSecret, new_secret = "a long password!".into());
        hear!(client, Connection, connection::UpdateSecretOk);
        say!(client, Connection, connection::UpdateSecret, new_secret = "wrong".into());
        client.closed(530, "New secret was refused").await;
    }
    let mut client = node.dial();
    client.log_in("PLAIN", b"\0admin\0wrong").await;
    client.closed(403, "Login was refused").await;
}

#[tokio::test(start_paused = true)]
async fn heartbeats_keep_a_connection_and_two_missed_ones_end_it() {
    let node = TestNode::start().await;
    let mut client = node.dial();
    client.log_in("PLAIN", b"\0guest\0guest").await;
    client.tune("/", 2).await;
    hear!(client, Connection, connection::OpenOk);
    for _ in 0..10 {
        assert_eq!(client.frame().await, Some(AMQPFrame::Heartbeat));
        client.send_frame(AMQPFrame::Heartbeat).await;
    }
    tokio::time::sleep(Duration::from_millis(3_900)).await;
    assert_eq!(node.0.registry.connections().len(), 1);
    tokio::time::sleep(Duration::from_millis(200)).await;
    assert_eq!(node.0.registry.connections().len(), 0);
}

#[tokio::test(start_paused = true)]
async fn a_lost_connection_stores_its_messages_and_leaves_nothing_else() {
    let node = TestNode::start().await;
    let before = node.0.broker.memory().used();
    let (mut owner, mut other) = (node.connect().await, node.connect().await);
    say!(owner, Queue, queue::Declare, queue = "mine".into(), exclusive = true);
    hear!(owner, Queue, queue::DeclareOk);
    say!(other, Basic, basic::Consume, queue = "mine".into());
    other.refused(405, "exclusive access").await;
    owner.consume("mine", &[]).await;
    owner.publish("q", &["a", "b"]).await;
    drop(owner);
    other.consume("q", &[]).await;
    other.expect(&["a", "b"]).await;
    say!(other, Basic, basic::Get, queue = "mine".into());
    other.refused(404, "no queue 'mine'").await;
    say!(other, Connection, connection::Close);
    hear!(other, Connection, connection::CloseOk);
    other.publish("q", &["buffered before the close"]).await;
    assert_eq!(other.frame().await, None);
    assert_eq!(node.0.broker.memory().used(), before);
}

#[tokio::test(start_paused = true)]
async fn an_operator_sees_and_closes_connections_and_so_does_a_shutdown() {
    let node = TestNode::start().await;
    let mut client = node.connect().await;
    client.qos(7, false).await;
    client.consume("q", &[]).await;
    client.publish("q", &["a"]).await;
    client.expect(&["a"]).await;
    let shown = node.0.registry.connections().remove(0);
    let channel = &shown.channels[&1];
    assert_eq!((channel.prefetch, channel.unacknowledged, channel.consumers.len()), (7, 1, 1));
    assert!(node.0.registry.close(&shown.name, "maintenance"));
    client.closed(320, "maintenance").await;
    let mut client = node.connect().await;
    client.consume("q", &[]).await;
    client.expect(&["a*"]).await;
    tokio::join!(node.0.broker.shutdown(), client.closed(320, "shutdown"));
}

#[tokio::test(start_paused = true)]
async fn a_waiting_consumer_ends_with_its_right_to_read() {
    let access =
        access::Options { enabled: true, password_iterations: 4_096, ..Default::default() };
    let node = TestNode::with(Options::default(), access).await;
    node.create_user("ann", "a long password!", &[]).await;
    let session = node.session();
    let may_read = async |pattern: &str| {
        let key = ParameterKey::new(Component::Permission, "/", "ann");
        let value = serde_json::json!({ "configure": ".*", "write": ".*", "read": pattern });
        session.set_parameter(Parameter { key, value: value.to_string() }).await.unwrap();
    };
    for kind in ["quorum", "stream"] {
        may_read(".*").await;
        let mut client = node.dial();
        client.log_in("PLAIN", b"\0ann\0a long password!").await;
        client.tune("/", 0).await;
        hear!(client, Connection, connection::OpenOk);
        client.open(1).await;
        client.declare(kind, &[("x-queue-type", text(kind))]).await;
        client.consume(kind, &[]).await;
        may_read(kind).await;
        client.silence().await;
        may_read("other").await;
        tokio::time::sleep(Duration::from_secs(1)).await;
        client.publish(kind, &["not for ann"]).await;
        client.refused(403, kind).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_shutdown_frees_what_is_exclusive_and_keeps_auto_delete_queues() {
    let node = TestNode::start().await;
    let (mut client, session) = (node.connect().await, node.session());
    for (queue, exclusive) in [("mine", true), ("auto", false)] {
        let queue = queue.into();
        say!(
            client,
            Queue,
            queue::Declare,
            queue = queue,
            exclusive = exclusive,
            auto_delete = true
        );
        hear!(client, Queue, queue::DeclareOk);
    }
    client.consume("auto", &[]).await;
    say!(client, Basic, basic::Consume, queue = "q".into(), exclusive = true);
    hear!(client, Basic, basic::ConsumeOk);
    let still_open = session.open();
    let successor = async {
        client.closed(320, "shutdown").await;
        assert_eq!(session.attach("q", "successor", true).await, Ok(()));
        assert!(session.queue_info("mine").is_err() && session.queue_info("auto").is_ok());
        drop(still_open);
    };
    tokio::join!(node.0.broker.shutdown(), successor);
}
