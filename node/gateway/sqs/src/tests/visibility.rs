//! Tests of FIFO groups, and of receipt handles whose visibility timeout has ended.

use kontiki_broker::queues::{NewMessage, Send};
use serde_json::{Value, json};

use super::node::{TestNode, wait_until};
use crate::Options;
use crate::call::TIMEOUT;

/// Calls an action on `queue`, and returns the response.
async fn call(node: &TestNode, queue: &str, action: &str, mut parameters: Value) -> Value {
    parameters["QueueUrl"] = format!("http://node/000000000000/{queue}").into();
    node.call(action, parameters).await.json()
}

async fn receive(node: &TestNode, queue: &str, parameters: Value) -> Vec<Value> {
    let response = call(node, queue, "ReceiveMessage", parameters).await;
    response["Messages"].as_array().cloned().unwrap_or_default()
}

async fn change_visibility(node: &TestNode, message: &Value, seconds: u32) {
    let change = json!({"ReceiptHandle": message["ReceiptHandle"], "VisibilityTimeout": seconds});
    call(node, "jobs", "ChangeMessageVisibility", change).await;
}

async fn fifo_node() -> TestNode {
    let node = TestNode::start(Options::default()).await;
    let attributes = json!({"FifoQueue": "true", "ContentBasedDeduplication": "true"});
    node.call("CreateQueue", json!({"QueueName": "a.fifo", "Attributes": attributes})).await.json();
    node
}

#[tokio::test]
async fn a_fifo_receive_leaves_other_groups_to_other_consumers() {
    let node = fifo_node().await;
    for body in ["a1", "b1", "a2", "b2"] {
        let send = json!({"MessageBody": body, "MessageGroupId": &body[..1]});
        call(&node, "a.fifo", "SendMessage", send).await;
    }
    for expected in [["a1", "a2"], ["b1", "b2"]] {
        let messages = receive(&node, "a.fifo", json!({"MaxNumberOfMessages": 2})).await;
        let bodies: Vec<_> = messages.iter().filter_map(|it| it["Body"].as_str()).collect();
        assert_eq!(bodies, expected);
    }
}

#[tokio::test]
async fn a_short_poll_finds_a_group_behind_a_long_blocked_one() {
    let node = fifo_node().await;
    for (batch, group) in std::iter::repeat_n("a", 10).chain(["b"]).enumerate() {
        let message = |number| NewMessage {
            body: format!("{group} {batch} {number}").into(),
            group: group.to_owned(),
            ..NewMessage::default()
        };
        let (queue, messages) = ("a.fifo".to_owned(), (0..1_000).map(message).collect());
        node.session().send(Send { queue, messages, timeout: TIMEOUT }).await.unwrap();
    }
    for expected in ["a 0 0", "b 10 0"] {
        let messages = receive(&node, "a.fifo", json!({"VisibilityTimeout": 600})).await;
        assert_eq!(messages[0]["Body"], expected);
    }
}

#[tokio::test]
async fn an_earlier_handle_changes_the_visibility_only_of_a_message_in_flight() {
    let node = TestNode::start(Options::default()).await;
    call(&node, "jobs", "SendMessage", json!({"MessageBody": "job"})).await;
    let first = receive(&node, "jobs", json!({"VisibilityTimeout": 0})).await.remove(0);
    for seconds in [600, 0] {
        change_visibility(&node, &first, seconds).await;
        assert_eq!(receive(&node, "jobs", json!({"VisibilityTimeout": 600})).await.len(), 1);
    }
}

#[tokio::test]
async fn only_a_receive_moves_a_message_to_the_dead_letter_queue() {
    let node = TestNode::start(Options::default()).await;
    node.call("CreateQueue", json!({"QueueName": "dead"})).await.json();
    let arn = "arn:aws:sqs:us-east-1:000000000000:dead";
    let policy = json!({"deadLetterTargetArn": arn, "maxReceiveCount": 1}).to_string();
    let attributes = json!({"Attributes": {"RedrivePolicy": policy}});
    call(&node, "jobs", "SetQueueAttributes", attributes).await;
    for body in ["deleted late", "abandoned"] {
        call(&node, "jobs", "SendMessage", json!({"MessageBody": body})).await;
    }
    let both = json!({"MaxNumberOfMessages": 2, "VisibilityTimeout": 0});
    let handle = receive(&node, "jobs", both).await[0]["ReceiptHandle"].clone();
    call(&node, "jobs", "DeleteMessage", json!({"ReceiptHandle": handle})).await;
    assert!(receive(&node, "jobs", json!({})).await.is_empty());
    let letters = receive(&node, "dead", json!({"WaitTimeSeconds": 20})).await;
    assert_eq!(letters[0]["Body"], "abandoned");
}

#[tokio::test]
async fn lowering_the_delay_of_a_fifo_queue_releases_stored_messages() {
    let node = fifo_node().await;
    let delay = |seconds: &str| json!({"Attributes": {"DelaySeconds": seconds}});
    call(&node, "a.fifo", "SetQueueAttributes", delay("900")).await;
    call(&node, "a.fifo", "SendMessage", json!({"MessageBody": "a", "MessageGroupId": "g"})).await;
    assert!(receive(&node, "a.fifo", json!({})).await.is_empty());
    call(&node, "a.fifo", "SetQueueAttributes", delay("0")).await;
    assert_eq!(receive(&node, "a.fifo", json!({"WaitTimeSeconds": 20})).await.len(), 1);
}

#[tokio::test]
async fn a_move_task_ignores_invisible_messages_and_fails_for_those_without_a_source() {
    let node = TestNode::start(Options::default()).await;
    let arn = |name: &str| format!("arn:aws:sqs:us-east-1:000000000000:{name}");
    node.call("CreateQueue", json!({"QueueName": "dead"})).await.json();
    let policy = json!({"deadLetterTargetArn": arn("dead"), "maxReceiveCount": 1}).to_string();
    let jobs = json!({"QueueName": "work", "Attributes": {"RedrivePolicy": policy}});
    node.call("CreateQueue", jobs).await.json();
    for delay in [0, 0, 900] {
        call(&node, "dead", "SendMessage", json!({"MessageBody": "x", "DelaySeconds": delay}))
            .await;
    }
    assert_eq!(receive(&node, "dead", json!({"VisibilityTimeout": 900})).await.len(), 1);
    let source = json!({"SourceArn": arn("dead")});
    let newest =
        async || node.call("ListMessageMoveTasks", &source).await.json()["Results"][0].take();
    for (destination, status, reason, moved) in [
        (String::new(), "FAILED", Some("CouldNotDetermineMessageSource"), 0),
        (arn("work"), "COMPLETED", None, 1),
    ] {
        let start = json!({"SourceArn": arn("dead"), "DestinationArn": destination});
        node.call("StartMessageMoveTask", start).await.json();
        wait_until(async || newest().await["Status"] != "RUNNING").await;
        let task = newest().await;
        assert_eq!(
            (task["Status"].as_str(), task["FailureReason"].as_str()),
            (Some(status), reason)
        );
        assert_eq!(task["ApproximateNumberOfMessagesMoved"], moved);
    }
}
