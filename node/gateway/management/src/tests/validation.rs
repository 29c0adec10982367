//! Tests of publishing to a queue that requires a schema.

use kontiki_broker::testing::orders::{self, INVALID, SUBJECT, VALID};
use serde_json::json;

use super::node::{ROOT, eventually, node};

#[tokio::test]
async fn a_policy_keeps_the_subject_and_an_invalid_payload_is_a_bad_request() {
    let node = node().await;
    assert_eq!(node.call(ROOT, "PUT queues/%2F/q", "{}").await.0, 201);
    orders::require(&node.session(), "q").await;
    let policy = json!({ "pattern": "q", "definition": { "max-length": 5 } });
    assert_eq!(node.call(ROOT, "PUT policies/%2F/p", policy).await.0, 201);
    eventually("the policy applies", async || node.setting("q", "length_max").await == "5").await;
    assert_eq!(node.setting("q", "schema_subject").await, SUBJECT);

    let publish = async |payload: &str| {
        let body = json!({ "routing_key": "q", "payload": payload, "payload_encoding": "string" });
        node.call(ROOT, "POST exchanges/%2F/amq.default/publish", body).await
    };
    let (status, response) = publish(INVALID).await;
    assert!(status == 400 && response["reason"].as_str().unwrap().contains("/price"), "{response}");
    assert_eq!(publish(VALID).await, (200, json!({ "routed": true })));
}
