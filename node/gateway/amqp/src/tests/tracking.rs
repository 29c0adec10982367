//! The property `message-id` finds a message in a tracked queue.

use amq_protocol::protocol::BasicProperties;
use kontiki_broker::v1::{FindMessageRequest, MessageState};

use super::client::recv;
use super::node::TestNode;
use super::publishing::connect_with_confirms;

#[tokio::test(start_paused = true)]
async fn a_message_is_found_by_its_message_id() {
    let node = TestNode::start().await;
    let (mut client, session) = (connect_with_confirms(&node).await, node.session());
    client.declare("jobs", &[]).await;
    let set = [("track_ms".to_owned(), "3600000".to_owned())].into();
    session.alter_queue("jobs", set, Vec::new(), false).await.unwrap();
    for id in ["order-7", "order-8"] {
        client
            .publish_with("jobs", BasicProperties::default().with_message_id(id.into()), "a")
            .await;
        recv!(client, Basic, basic::Ack);
    }
    let query = FindMessageRequest { id: "order-7".to_owned(), ..FindMessageRequest::default() };
    let messages = session.find_message(query).await.unwrap().messages;
    let found: Vec<_> = messages.iter().map(|it| (&*it.queue, it.state(), it.tracked)).collect();
    assert_eq!(found, [("jobs", MessageState::Available, true)]);
}
