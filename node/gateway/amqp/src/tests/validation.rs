//! Tests of publishes to queues and streams that require a schema.

use amq_protocol::protocol::BasicProperties;
use kontiki_broker::schemas::Format;
use kontiki_broker::testing::orders::{self, INVALID, SCHEMA, SUBJECT, VALID};

use super::client::{recv, send, table, text};
use super::node::TestNode;
use super::publishing::{confirms, connect_with_confirms};

const REFUSAL: &str = "schema violation: field \"/price\"";

#[tokio::test(start_paused = true)]
async fn earlier_publishes_are_confirmed_before_an_invalid_one_closes_the_channel() {
    let node = TestNode::start().await;
    let mut client = connect_with_confirms(&node).await;
    orders::require(&node.session(), "q").await;
    client.publish("q", &[VALID, VALID, INVALID]).await;
    assert_eq!(confirms(&mut client, 2).await, "++");
    client.expect_channel_close(406, REFUSAL).await;
    assert_eq!(client.declare("q", &[]).await, 2);
}

#[tokio::test(start_paused = true)]
async fn a_publish_that_is_stored_after_an_invalid_one_is_confirmed() {
    let node = TestNode::start().await;
    let mut client = connect_with_confirms(&node).await;
    orders::require(&node.session(), "q").await;
    client.publish("q", &[VALID, INVALID, VALID, INVALID]).await;
    assert_eq!(confirms(&mut client, 3).await, "+-+");
    client.expect_channel_close(406, REFUSAL).await;
    assert_eq!(client.declare("q", &[]).await, 2);
}

#[tokio::test(start_paused = true)]
async fn the_field_is_named_without_confirms_and_in_a_transaction_despite_a_long_name() {
    let node = TestNode::start().await;
    let (mut client, queue) = (node.connect().await, "q".repeat(255));
    client.declare(&queue, &[]).await;
    orders::require(&node.session(), &queue).await;
    // A redeclaration keeps the setting.
    client.declare(&queue, &[]).await;
    client.publish(&queue, &[INVALID]).await;
    client.expect_channel_close(406, REFUSAL).await;

    send!(client, Tx, tx::Select);
    recv!(client, Tx, tx::SelectOk);
    client.publish("q", &["text"]).await;
    client.publish(&queue, &[VALID, INVALID]).await;
    send!(client, Tx, tx::Commit);
    client.expect_channel_close(406, &format!("rolled back: {REFUSAL}")).await;
    assert_eq!((client.declare("q", &[]).await, client.declare(&queue, &[]).await), (0, 0));
}

#[tokio::test(start_paused = true)]
async fn a_stream_is_validated_against_the_version_in_the_header() {
    let node = TestNode::start().await;
    let (mut client, session) = (connect_with_confirms(&node).await, node.session());
    let stream = [("x-queue-type", text("stream"))];
    client.declare("s", &stream).await;
    orders::register_as(&session, SUBJECT, Format::Json, SCHEMA, "1.0").await;
    let set = [("schema_subject".to_owned(), SUBJECT.to_owned())].into();
    session.alter_topic("s", set, Vec::new(), false).await.unwrap();
    client.declare("s", &stream).await;
    for version in ["1.0", "2.0"] {
        let headers = table(&[("version", text(version))]);
        client.publish_with("s", BasicProperties::default().with_headers(headers), VALID).await;
    }
    assert_eq!(confirms(&mut client, 1).await, "+");
    client.expect_channel_close(406, "label \"2.0\"").await;
}
