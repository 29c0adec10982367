//! Finding messages, records and events by their ids.

mod messages;
mod records;

use std::time::Duration;

use kontiki_records::Header;

use super::node::TestNode;
use crate::Session;
use crate::queues::{NewMessage, Send};
use crate::v1::{FindMessageRequest, FindMessageResponse};

const TRACKED: (&str, &str) = ("track_ms", "3600000");

fn query(id: &str, topic: &str, stream: &str) -> FindMessageRequest {
    FindMessageRequest { id: id.to_owned(), topic: topic.to_owned(), stream: stream.to_owned() }
}

async fn find(session: &Session, id: &str) -> FindMessageResponse {
    session.find_message(query(id, "", "")).await.unwrap()
}

fn id_header(id: &str) -> Vec<Header> {
    vec![Header::new("message-id", id.to_owned())]
}

/// Sends a message with the header `message-id` unless `id` is empty, and returns its native id.
async fn send(node: &TestNode, queue: &str, id: &str) -> String {
    let headers = if id.is_empty() { Vec::new() } else { id_header(id) };
    let messages = vec![NewMessage { headers, ..NewMessage::default() }];
    let send = Send { queue: queue.to_owned(), messages, timeout: Duration::from_secs(30) };
    node.session.send(send).await.unwrap().remove(0).message_id
}

/// Returns the queue of each message.
fn queues(report: &FindMessageResponse) -> Vec<&str> {
    report.messages.iter().map(|message| message.queue.as_str()).collect()
}

#[track_caller]
fn assert_warning(report: &FindMessageResponse, text: &str) {
    assert!(report.warnings.iter().any(|warning| warning.contains(text)), "{report:?}");
}
