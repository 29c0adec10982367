//! Tests of binding arguments and routing headers that are not UTF-8.

use std::time::Duration;

use amq_protocol::frame::{AMQPContentHeader, AMQPFrame};
use amq_protocol::protocol::BasicProperties;
use amq_protocol::types::AMQPValue;

use super::client::{Client, recv, send, table, text};
use super::node::TestNode;

fn binary(byte: u8) -> AMQPValue {
    AMQPValue::LongString(vec![byte].into())
}

async fn send_bind(client: &mut Client, id: AMQPValue) {
    let (queue, exchange, rule) = ("q".into(), "amq.headers".into(), table(&[("id", id)]));
    send!(client, Queue, queue::Bind, queue = queue, exchange = exchange, arguments = rule);
}

/// Publishes a message with the header `id`, and returns the length of the queue afterwards.
async fn publish(client: &mut Client, id: AMQPValue) -> u32 {
    send!(client, Basic, basic::Publish, exchange = "amq.headers".into());
    let properties = BasicProperties::default().with_headers(table(&[("id", id)]));
    let header = AMQPContentHeader { class_id: 60, body_size: 0, properties };
    client.send_frame(AMQPFrame::Header(client.channel, header)).await;
    tokio::time::sleep(Duration::from_secs(1)).await;
    client.declare("q", &[]).await
}

#[tokio::test(start_paused = true)]
async fn a_binding_matches_exactly_the_bytes_of_its_argument() {
    let node = TestNode::start().await;
    let mut client = node.connect().await;
    client.declare("q", &[]).await;
    for byte in [0xfe, 0xff] {
        send_bind(&mut client, binary(byte)).await;
        recv!(client, Queue, queue::BindOk);
    }
    let (queue, exchange) = ("q".into(), "amq.headers".into());
    let rule = table(&[("id", binary(0xfe))]);
    send!(client, Queue, queue::Unbind, queue = queue, exchange = exchange, arguments = rule);
    recv!(client, Queue, queue::UnbindOk);
    assert_eq!(publish(&mut client, binary(0xfe)).await, 0);
    assert_eq!(publish(&mut client, text("\u{fffd}")).await, 0);
    assert_eq!(publish(&mut client, binary(0xff)).await, 1);
}

#[tokio::test(start_paused = true)]
async fn nested_arguments_and_routing_keys_must_be_utf8() {
    let node = TestNode::start().await;
    let mut client = node.connect().await;
    client.declare("q", &[]).await;
    let array = AMQPValue::FieldArray(vec![binary(0xff)].into());
    send_bind(&mut client, array.clone()).await;
    client.expect_channel_close(406, "argument 'id' has a nested value that is not UTF-8").await;
    let properties = BasicProperties::default().with_headers(table(&[("CC", array)]));
    client.publish_with("q", properties, "").await;
    client.expect_channel_close(406, "a key in header 'CC' is not UTF-8").await;
}
