//! The ids that SQS and SNS return to a sender find its message in a tracked queue.

use kontiki_broker::v1::{FindMessageRequest, StepKind};
use serde_json::json;

use super::node::TestNode;
use crate::Options;

async fn start() -> TestNode {
    let node = TestNode::start(Options::default()).await;
    let set = [("track_ms".to_owned(), "3600000".to_owned())].into();
    node.session().alter_queue("jobs", set, Vec::new(), false).await.unwrap();
    node
}

/// Returns the steps of each message with this id.
async fn steps(node: &TestNode, id: &str) -> Vec<Vec<StepKind>> {
    let query = FindMessageRequest { id: id.to_owned(), ..FindMessageRequest::default() };
    let messages = node.session().find_message(query).await.unwrap().messages;
    messages.iter().map(|it| it.steps.iter().map(|step| step.kind()).collect()).collect()
}

#[tokio::test]
async fn an_sqs_message_id_finds_a_deleted_message() {
    let node = start().await;
    let sent = node.call("SendMessage", json!({"MessageBody": "a"})).await.json();
    let received = node.call("ReceiveMessage", json!({"WaitTimeSeconds": 20})).await.json();
    let handle = &received["Messages"][0]["ReceiptHandle"];
    node.call("DeleteMessage", json!({"ReceiptHandle": handle})).await.json();
    node.call("SendMessage", json!({"MessageBody": "b"})).await.json();
    let id = sent["MessageId"].as_str().unwrap();
    for id in [id.to_owned(), id.to_uppercase()] {
        let expected = [StepKind::Stored, StepKind::Delivered, StepKind::Acknowledged];
        assert_eq!(steps(&node, &id).await, [expected], "{id}");
    }
}

#[tokio::test]
async fn an_sns_message_id_finds_the_copy_in_a_queue() {
    let node = start().await;
    let topic = "TopicArn=arn:aws:sns:us-east-1:000000000000:news";
    let endpoint = "Protocol=sqs&Endpoint=arn:aws:sqs:us-east-1:000000000000:jobs";
    for action in ["CreateTopic&Name=news".to_owned(), format!("Subscribe&{topic}&{endpoint}")] {
        assert_eq!(node.get(&format!("/?Action={action}")).await.outcome(), "200 OK");
    }
    let body = node.get(&format!("/?Action=Publish&{topic}&Message=a")).await.body;
    let (_, rest) = body.split_once("<MessageId>").unwrap();
    let (id, _) = rest.split_once('<').unwrap();
    assert_eq!(steps(&node, id).await, [[StepKind::Stored]]);
}
