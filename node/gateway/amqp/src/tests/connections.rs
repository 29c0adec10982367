//! Tests of handshakes, logins, heartbeats and connection close.

use std::time::Duration;

use amq_protocol::frame::AMQPFrame;
use kontiki_broker::{Component, Parameter, ParameterKey, access};

use super::client::{recv, send, text};
use super::node::TestNode;
use crate::Options;

const AMQPLAIN: &[u8] = b"\x05LOGINS\0\0\0\x05admin\x08PASSWORDS\0\0\0\x10a long password!";

#[tokio::test(start_paused = true)]
async fn failed_handshakes_report_the_reason() {
    let node = TestNode::start().await;
    let mut client = node.dial();
    client.write(b"AMQP\0\x01\0\0").await;
    assert!(matches!(client.frame().await, Some(AMQPFrame::ProtocolHeader(_))));
    assert_eq!(client.frame().await, None);
    assert_eq!(node.dial().frame().await, None, "an idle handshake times out");
    for (mechanism, part) in
        [("EXTERNAL", "mechanisms: PLAIN, AMQPLAIN, ANONYMOUS"), ("PLAIN", "a user name")]
    {
        let mut client = node.dial();
        client.log_in(mechanism, AMQPLAIN).await;
        client.expect_connection_close(403, part).await;
    }
    let mut client = node.dial();
    client.log_in("PLAIN", b"\0guest\0guest").await;
    client.tune("nowhere", 0).await;
    client.expect_connection_close(530, "nowhere").await;
}

#[tokio::test(start_paused = true)]
async fn passwords_are_checked_at_login_and_when_they_are_updated() {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, "admin:a long password!").unwrap();
    let administrator_file = Some(file.path().into());
    let access = access::Options { enabled: true, administrator_file, ..Default::default() };
    let node = TestNode::with(Options::default(), access).await;
    for (mechanism, response) in [("AMQPLAIN", AMQPLAIN), ("PLAIN", b"\0admin\0a long password!")] {
        let mut client = node.dial();
        client.log_in(mechanism, response).await;
        client.tune("/", 0).await;
        recv!(client, Connection, connection::OpenOk);
        send!(client, Connection, connection::UpdateSecret, new_secret = "a long password!".into());
        recv!(client, Connection, connection::UpdateSecretOk);
        send!(client, Connection, connection::UpdateSecret, new_secret = "wrong".into());
        client.expect_connection_close(530, "New secret was refused").await;
    }
    for (mechanism, response) in [
        ("PLAIN", &b"\0admin\0wrong"[..]),
        ("AMQPLAIN", b"\x05LOGINS\0\0\0\x05admin\x08PASSWORDS\0\0\0\x05wrong"),
        ("ANONYMOUS", b"admin"),
    ] {
        let mut client = node.dial();
        client.log_in(mechanism, response).await;
        client.expect_connection_close(403, "wrong password or unknown user").await;
    }
}

#[tokio::test(start_paused = true)]
async fn anonymous_logs_in_as_guest_and_amqplain_can_be_disabled() {
    let options = Options { amqplain: false, ..Options::default() };
    let node = TestNode::with(options, access::Options::default()).await;
    let mut client = node.dial();
    client.log_in("AMQPLAIN", AMQPLAIN).await;
    client.expect_connection_close(403, "mechanisms: PLAIN, ANONYMOUS").await;
    let mut client = node.dial();
    client.log_in("ANONYMOUS", b"").await;
    client.tune("/", 0).await;
    recv!(client, Connection, connection::OpenOk);
    assert_eq!(node.0.registry.connections()[0].user, "guest");
}

#[tokio::test(start_paused = true)]
async fn connection_closes_after_two_missed_heartbeats() {
    let node = TestNode::start().await;
    let mut client = node.dial();
    client.log_in("PLAIN", b"\0guest\0guest").await;
    client.tune("/", 2).await;
    recv!(client, Connection, connection::OpenOk);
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
async fn lost_connection_stores_its_publishes_and_releases_its_resources() {
    let node = TestNode::start().await;
    let before = node.0.broker.memory().used();
    let (mut owner, mut other) = (node.connect().await, node.connect().await);
    send!(owner, Queue, queue::Declare, queue = "mine".into(), exclusive = true);
    recv!(owner, Queue, queue::DeclareOk);
    send!(other, Basic, basic::Consume, queue = "mine".into());
    other.expect_channel_close(405, "exclusive access").await;
    owner.consume("mine", &[]).await;
    owner.publish("q", &["a", "b"]).await;
    drop(owner);
    other.consume("q", &[]).await;
    other.expect(&["a", "b"]).await;
    send!(other, Basic, basic::Get, queue = "mine".into());
    other.expect_channel_close(404, "no queue 'mine'").await;
    send!(other, Connection, connection::Close);
    recv!(other, Connection, connection::CloseOk);
    other.publish("q", &["buffered before the close"]).await;
    assert_eq!(other.frame().await, None);
    assert_eq!(node.0.broker.memory().used(), before);
}

#[tokio::test(start_paused = true)]
async fn connections_are_listed_and_closed_by_operator_or_shutdown() {
    let node = TestNode::start().await;
    let mut client = node.connect().await;
    client.qos(7, false).await;
    client.consume("q", &[]).await;
    client.publish("q", &["a"]).await;
    client.expect(&["a"]).await;
    let info = node.0.registry.connections().remove(0);
    let channel = &info.channels[&1];
    assert_eq!((channel.prefetch, channel.unacknowledged, channel.consumers.len()), (7, 1, 1));
    assert!(node.0.registry.close(&info.name, "maintenance"));
    client.expect_connection_close(320, "maintenance").await;
    let mut client = node.connect().await;
    client.consume("q", &[]).await;
    client.expect(&["a*"]).await;
    tokio::join!(node.0.broker.shutdown(), client.expect_connection_close(320, "shutdown"));
}

#[tokio::test(start_paused = true)]
async fn idle_consumer_is_closed_when_read_permission_is_revoked() {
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
        recv!(client, Connection, connection::OpenOk);
        client.open(1).await;
        client.declare(kind, &[("x-queue-type", text(kind))]).await;
        client.consume(kind, &[]).await;
        may_read(kind).await;
        client.expect_no_frame().await;
        may_read("other").await;
        tokio::time::sleep(Duration::from_secs(1)).await;
        client.publish(kind, &["not for ann"]).await;
        client.expect_channel_close(403, kind).await;
    }
}

#[tokio::test(start_paused = true)]
async fn shutdown_releases_exclusive_resources_and_keeps_auto_delete_queues() {
    let node = TestNode::start().await;
    let (mut client, session) = (node.connect().await, node.session());
    for (queue, exclusive) in [("mine", true), ("auto", false)] {
        let queue = queue.into();
        send!(
            client,
            Queue,
            queue::Declare,
            queue = queue,
            exclusive = exclusive,
            auto_delete = true
        );
        recv!(client, Queue, queue::DeclareOk);
    }
    client.consume("auto", &[]).await;
    send!(client, Basic, basic::Consume, queue = "q".into(), exclusive = true);
    recv!(client, Basic, basic::ConsumeOk);
    let still_open = session.shutdown_guard();
    let successor = async {
        client.expect_connection_close(320, "shutdown").await;
        let successor = kontiki_broker::queues::Attachment::new("q", "successor", 0, true);
        assert_eq!(session.attach(&successor).await, Ok(()));
        assert!(session.queue_info("mine").is_err() && session.queue_info("auto").is_ok());
        drop(still_open);
    };
    tokio::join!(node.0.broker.shutdown(), successor);
}
