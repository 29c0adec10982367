//! Tests of queue attributes and message attribute names that SQS treats specially.

use std::collections::BTreeMap;

use kontiki_broker::Code;
use kontiki_broker::cluster::ProblemKind;
use kontiki_broker::queues::QueueSettings;
use kontiki_broker::testing::{self, Disk};
use serde_json::{Value, json};

use super::node::{TestNode, now_ms};
use crate::Options;
use crate::options::UnknownAttributes;

const ARN: &str = "arn:aws:sqs:us-east-1:000000000000";

async fn set(node: &TestNode, attributes: Value) -> String {
    node.call("SetQueueAttributes", json!({"Attributes": attributes})).await.outcome()
}

async fn get(node: &TestNode, name: &str) -> Value {
    let all = node.call("GetQueueAttributes", json!({"AttributeNames": ["All"]})).await.json();
    all["Attributes"][name].clone()
}

#[tokio::test]
async fn a_standard_queue_has_no_fifo_attributes() {
    for (unknown_attributes, outcome) in [
        (UnknownAttributes::Refuse, "400 InvalidAttributeName"),
        (UnknownAttributes::Ignore, "200 OK"),
    ] {
        let node = TestNode::start(Options { unknown_attributes, ..Options::default() }).await;
        for name in ["FifoQueue", "ContentBasedDeduplication"] {
            assert_eq!(set(&node, json!({name: "false"})).await, outcome);
            assert_eq!(set(&node, json!({name: "true"})).await, "400 InvalidAttributeName");
        }
    }
}

#[tokio::test]
async fn a_standard_queue_can_be_created_with_fifo_queue_false() {
    let node = TestNode::start(Options::default()).await;
    for name in ["new", "jobs"] {
        let create = json!({"QueueName": name, "Attributes": {"FifoQueue": "false"}});
        assert_eq!(node.call("CreateQueue", create).await.outcome(), "200 OK");
    }
}

#[tokio::test]
async fn the_default_key_reuse_period_is_reported_only_with_a_key() {
    const PERIOD: &str = "KmsDataKeyReusePeriodSeconds";
    let node = TestNode::start(Options::default()).await;
    let again = json!({"QueueName": "jobs", "Attributes": {PERIOD: "300"}});
    node.call("CreateQueue", again).await.json();
    set(&node, json!({"KmsMasterKeyId": "key"})).await;
    assert_eq!(get(&node, PERIOD).await, "300");
    set(&node, json!({"KmsMasterKeyId": "", PERIOD: "300"})).await;
    assert_eq!(get(&node, PERIOD).await, Value::Null);
    assert_eq!(get(&node, "SqsManagedSseEnabled").await, "false");
}

#[tokio::test]
async fn a_queue_can_be_its_own_dead_letter_queue() {
    let node = TestNode::start(Options::default()).await;
    node.call("CreateQueue", json!({"QueueName": "dead"})).await.json();
    for (target, dead_letter) in [("dead", Some("dead")), ("jobs", None), ("dead", Some("dead"))] {
        let policy =
            json!({"deadLetterTargetArn": format!("{ARN}:{target}"), "maxReceiveCount": 1});
        assert_eq!(set(&node, json!({"RedrivePolicy": policy.to_string()})).await, "200 OK");
        assert_eq!(get(&node, "RedrivePolicy").await, policy.to_string());
        let queue = node.session().queue_info("jobs").unwrap();
        assert_eq!(queue.settings.dead_letter.as_deref(), dead_letter);
        assert_eq!(queue.settings.labels.contains_key("sqs.RedrivePolicy"), dead_letter.is_none());
    }
    set(&node, json!({"RedrivePolicy": ""})).await;
    assert_eq!(get(&node, "RedrivePolicy").await, Value::Null);
}

#[tokio::test]
async fn only_a_redrive_permission_by_queue_needs_source_queues() {
    let node = TestNode::start(Options::default()).await;
    for (permission, outcome) in
        [("allowAll", "200 OK"), ("denyAll", "200 OK"), ("byQueue", "400 InvalidAttributeValue")]
    {
        for arns in [Value::Null, json!([])] {
            let policy = json!({"redrivePermission": permission, "sourceQueueArns": arns});
            let attributes = json!({"RedriveAllowPolicy": policy.to_string()});
            assert_eq!(set(&node, attributes).await, outcome, "{policy}");
        }
    }
}

#[tokio::test]
async fn message_attribute_names_may_have_letters_beyond_ascii() {
    let node = TestNode::start(Options::default()).await;
    let send = |name: &str| {
        let attributes = json!({name: {"DataType": "Number", "StringValue": "1"}});
        json!({"MessageBody": "a", "MessageAttributes": attributes})
    };
    for name in ["größe".to_owned(), "ü".repeat(256)] {
        node.call("SendMessage", send(&name)).await.json();
        let all = json!({"WaitTimeSeconds": 20, "MessageAttributeNames": ["All"]});
        let received = node.call("ReceiveMessage", all).await.json();
        assert_eq!(received["Messages"][0]["MessageAttributes"], send(&name)["MessageAttributes"]);
    }
    for name in ["a§".to_owned(), "ü".repeat(257)] {
        let response = node.call("SendMessage", send(&name)).await;
        assert_eq!(response.outcome(), "400 InvalidParameterValue", "{name}");
    }
}

#[tokio::test]
async fn a_conditional_change_does_not_overwrite_a_newer_policy() {
    let node = TestNode::start(Options::default()).await;
    let add = json!({"Label": "a", "AWSAccountIds": ["111111111111"], "Actions": ["SendMessage"]});
    node.call("AddPermission", add).await.json();
    let (session, reset) = (node.session(), vec!["label.sqs.Policy".to_owned()]);
    let has_no_policy = |now: &QueueSettings| !now.labels.contains_key("sqs.Policy");
    let altered = session.alter_queue_if("jobs", BTreeMap::new(), reset, false, has_no_policy);
    assert_eq!(altered.await.unwrap_err().code, Code::QUEUE_SETTINGS_CHANGED);
    assert!(get(&node, "Policy").await.is_string());
}

#[tokio::test]
async fn encryption_is_reported_only_if_it_is_declared_or_with_a_warning() {
    const SSE: &str = "SqsManagedSseEnabled";
    for is_encrypted in [false, true] {
        let mut start = testing::start(&Disk::new(), now_ms());
        start.spec.labels.insert("storage.volume_encrypted".to_owned(), is_encrypted.to_string());
        let node = TestNode::start_from(Options::default(), start).await;
        let warns = async || {
            let problems = node.session().describe_cluster().await.unwrap().problems;
            problems.iter().any(|problem| problem.kind == ProblemKind::NotEncrypted)
        };
        for attributes in [json!({}), json!({SSE: "true"}), json!({SSE: "false"})] {
            node.call("CreateQueue", json!({"QueueName": "jobs", "Attributes": attributes}))
                .await
                .json();
        }
        assert_eq!(get(&node, SSE).await, is_encrypted.to_string());
        for (name, on, off) in [(SSE, "true", "false"), ("KmsMasterKeyId", "key", "")] {
            assert!(!warns().await);
            set(&node, json!({name: on})).await;
            assert_eq!((get(&node, name).await, warns().await), (json!(on), !is_encrypted));
            set(&node, json!({name: off})).await;
        }
        for (key, expected) in [("", false), ("key", !is_encrypted)] {
            let entry = "Attributes.entry.1";
            let topic = format!("Name=t{key}&{entry}.key=KmsMasterKeyId&{entry}.value={key}");
            node.sns("CreateTopic", &topic).await;
            assert_eq!(warns().await, expected);
        }
    }
}
