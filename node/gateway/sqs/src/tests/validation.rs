//! Tests of sends and SNS publishes to a queue that requires a schema.

use kontiki_broker::testing::orders::{self, INVALID, VALID};
use serde_json::json;

use super::node::TestNode;
use super::sns::TOPIC;
use crate::Options;

async fn validating_node() -> TestNode {
    let node = TestNode::start(Options::default()).await;
    orders::require(&node.session(), "jobs").await;
    node
}

async fn count(node: &TestNode, queue: &str) -> u64 {
    node.session().describe_queue(queue).await.unwrap().counts.available
}

#[tokio::test]
async fn only_the_invalid_entry_of_a_batch_fails() {
    let node = validating_node().await;
    let entries = [("a", VALID), ("b", INVALID), ("c", VALID)];
    let entries = entries.map(|(id, body)| json!({"Id": id, "MessageBody": body}));
    let response = node.call("SendMessageBatch", json!({"Entries": entries})).await.json();
    let [failed] = &response["Failed"].as_array().unwrap()[..] else { panic!("{response}") };
    assert_eq!((&failed["Id"], &failed["Code"]), (&json!("b"), &json!("InvalidMessageContents")));
    assert!(failed["Message"].as_str().unwrap().contains("/price"), "{failed}");
    assert_eq!(count(&node, "jobs").await, 2);
}

#[tokio::test]
async fn the_subject_survives_creating_the_queue_again_and_changing_its_attributes() {
    let node = validating_node().await;
    node.call("CreateQueue", json!({"QueueName": "jobs"})).await.json();
    node.call("SetQueueAttributes", json!({"Attributes": {"VisibilityTimeout": "5"}})).await.json();
    let response = node.call("SendMessage", json!({"MessageBody": INVALID})).await;
    assert_eq!(response.outcome(), "400 InvalidMessageContents");
    assert!(response.body.contains("/price"), "{}", response.body);
}

#[tokio::test]
async fn a_refused_notification_reaches_no_subscriber_of_either_format() {
    let node = validating_node().await;
    node.call("CreateQueue", json!({"QueueName": "raw"})).await.json();
    node.subscribe("news", "raw").await;
    let endpoint = "Protocol=sqs&Endpoint=arn:aws:sqs:us-east-1:000000000000:jobs";
    node.sns("Subscribe", &format!("TopicArn={TOPIC}:news&{endpoint}")).await;
    let publish = async |body: &str| {
        let body: String = body.bytes().map(|byte| format!("%{byte:02X}")).collect();
        node.get(&format!("/?Action=Publish&TopicArn={TOPIC}:news&Message={body}")).await
    };
    let refused = publish(INVALID).await;
    assert_eq!(refused.outcome(), "400 InvalidParameter");
    assert!(refused.body.contains("/price"), "{}", refused.body);
    // The published body is validated, not the envelope that a receiver gets.
    assert_eq!(publish(VALID).await.outcome(), "200 OK");
    assert_eq!((count(&node, "raw").await, count(&node, "jobs").await), (1, 1));
}

#[tokio::test]
async fn a_valid_batch_has_an_empty_list_of_failures_except_for_the_java_sdk() {
    let node = validating_node().await;
    let batch = json!({"Entries": [{"Id": "a", "MessageBody": VALID}]});
    assert_eq!(node.call("SendMessageBatch", &batch).await.json()["Failed"], json!([]));
    let body = batch.to_string();
    let head = super::node::post("SendMessageBatch", body.len());
    let head = head.replacen("\r\n", "\r\nUser-Agent: app/1 aws-sdk-java/2.59.7\r\n", 1);
    let response = node.raw(&head, &body).await.json();
    assert!(response.get("Failed").is_none() && response["Successful"][0]["Id"] == "a");
}
