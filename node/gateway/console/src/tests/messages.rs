//! Tests of the search for a message.

use std::collections::BTreeMap;
use std::time::Duration;

use kontiki_broker::access::Options as AccessOptions;
use kontiki_broker::queues::{Create, Header, NewMessage, Send};
use serde_json::json;

use super::get;
use super::node::{ANN, ROOT, TestNode, node, node_in_mode, node_with_auth};
use crate::Mode;

async fn send_tracked(node: &TestNode) {
    let (queue, session) = ("invoices".to_owned(), node.session());
    let settings = BTreeMap::from([("track_ms".to_owned(), "60000".to_owned())]);
    let create =
        Create { queue: queue.clone(), settings, validate_only: false, if_not_exists: false };
    session.create_queue(create).await.expect("queue is created");
    let headers = vec![Header::new("message-id", "invoice-7")];
    let messages = vec![NewMessage { headers, ..NewMessage::default() }];
    let send = Send { queue, messages, timeout: Duration::from_secs(30) };
    session.send(send).await.expect("the message is sent");
}

#[tokio::test]
async fn a_message_is_found_only_by_users_who_may_read_its_queue() {
    let (node, _dir) = node_with_auth().await;
    node.create_user("ann", "correct horse", &[]).await;
    send_tracked(&node).await;
    let found = node.view("/api/messages?id=invoice-7", ROOT).await;
    let message = &found["messages"][0];
    assert_eq!((&message["queue"], &message["state"]), (&json!("invoices"), &json!("available")));
    assert_eq!(message["steps"][0]["kind"], "stored", "{found}");
    let id = message["id"].as_str().expect("an id");
    let by_native_id = node.view(&format!("/api/messages?id={id}"), ROOT).await;
    assert_eq!(by_native_id["messages"][0]["queue"], "invoices");

    let nothing = json!({ "messages": [], "records": [], "warnings": [] });
    assert_eq!(node.view("/api/messages?id=invoice-7", ANN).await, nothing);
}

#[tokio::test]
async fn invalid_searches_are_rejected() {
    let node = node(AccessOptions::default()).await;
    let long = format!("id={}", "x".repeat(1_025));
    for (query, status) in [("", "400"), (long.as_str(), "400"), ("id=a&topic=nothing", "404")] {
        let (head, body) = get(node.address, &format!("/api/messages?{query}"), "").await;
        assert_eq!(&head[9..12], status, "{query}: {body}");
    }
}

#[tokio::test]
async fn histories_count_as_message_contents() {
    let node = node_in_mode(AccessOptions::default(), Mode::Status).await;
    let (head, _) = get(node.address, "/api/messages?id=a", "").await;
    assert_eq!(&head[9..12], "403");
}
