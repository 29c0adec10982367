//! Tests with malformed or unusual requests that no SDK sends.

use serde_json::json;

use super::node::{TestNode, post};
use crate::Options;
use crate::options::UnknownAttributes;

#[tokio::test]
async fn invalid_json_is_rejected_and_stores_nothing() {
    let node = TestNode::start(Options::default()).await;
    for body in [
        r#"{"MessageBody":"a","MessageBody":"b"}"#,
        r#"{"MessageBody":"a","MessageAttributes":{"k":{},"\u006b":{}}}"#,
        r#"{"MessageBody":"\ud800"}"#,
        r#"{"MessageBody":"a"} x"#,
        "[]",
        &"[".repeat(10_000),
        &json!({"MessageBody": "a", "x": vec![0; 3_000]}).to_string(),
    ] {
        assert_eq!(node.call("SendMessage", body).await.outcome(), "400 MalformedInput", "{body}");
    }
    let binary = json!({"k": {"DataType": "Binary", "BinaryValue": "not base64"}});
    for body in [
        json!({"MessageBody": 1}),
        json!({"MessageBody": "a", "DelaySeconds": 1.5}),
        json!({"MessageBody": "a", "DelaySeconds": u64::MAX}),
        json!({"MessageBody": "a", "MessageAttributes": []}),
        json!({"MessageBody": "a", "MessageAttributes": binary}),
    ] {
        let response = node.call("SendMessage", &body).await;
        assert_eq!(response.outcome(), "400 InvalidParameterValue", "{body}");
    }
    assert_eq!(node.call("ReceiveMessage", "").await.body, "{}");
}

#[tokio::test]
async fn a_get_on_a_queue_url_uses_the_query_protocol() {
    let node = TestNode::start(Options::default()).await;
    let send = "/000000000000/jobs?Action=SendMessage&MessageBody";
    for (uri, outcome) in [
        (format!("{send}=%ff"), "400 MalformedQueryString"),
        (format!("{send}=a&MessageBody=b"), "400 MalformedQueryString"),
        (format!("{send}=a&MessageBody.1=b"), "400 MalformedQueryString"),
        (format!("{send}=a&{}=b", "x.".repeat(5_000)), "400 MalformedQueryString"),
        (format!("{send}=%00"), "400 InvalidMessageContents"),
        (send.replace("000/", "001/"), "400 AWS.SimpleQueueService.NonExistentQueue"),
        ("/".to_owned(), "400 MissingAction"),
        (format!("{send}=a+%2B%3C%0D"), "200 OK"),
    ] {
        assert_eq!(node.get(&uri).await.outcome(), outcome, "{uri}");
    }
    let uri = "/queue/eu-west-1/000000000000/jobs?Action=ReceiveMessage&AttributeName=All";
    let xml = node.get(uri).await.body;
    assert!(xml.contains("<Body>a +&lt;&#xD;</Body><Attribute><Name>SenderId</Name>"), "{xml}");
}

#[tokio::test]
async fn request_bodies_may_be_chunked_and_are_validated() {
    let request_bytes_max = 100;
    let node = TestNode::start(Options { request_bytes_max, ..Options::default() }).await;
    let head = "POST /jobs?Action=SendMessage HTTP/1.1\r\ntransfer-encoding: chunked";
    let chunks = |n: usize| format!("c\r\nMessageBody=\r\n{n:x}\r\n{}\r\n0\r\n\r\n", "a".repeat(n));
    assert_eq!(node.raw(head, &chunks(89)).await.outcome(), "413 RequestEntityTooLarge");
    assert_eq!(node.raw(head, "zz\r\n").await.outcome(), "400 MalformedInput");
    assert_eq!(node.raw(head, &chunks(88)).await.outcome(), "200 OK");
    assert_eq!(node.call("ReceiveMessage", "").await.json()["Messages"][0]["Body"], "a".repeat(88));
    let announced = node.raw(&post("SendMessage", 1 << 40), "").await;
    assert_eq!(announced.outcome(), "413 RequestEntityTooLarge");
    let head = format!("{}\r\ncontent-md5: mZFLkyvTelC5g8XnyQrpOw==", post("ListQueues", 2));
    assert_eq!(node.raw(&head, "{}").await.outcome(), "200 OK");
    assert_eq!(node.raw(&head, "[]").await.outcome(), "400 BadDigest");
}

#[tokio::test]
async fn an_incomplete_body_times_out() {
    let options = Options { body_ms: 10, ..Options::default() };
    let node = TestNode::start_with(options, Default::default()).await;
    assert_eq!(node.raw(&post("SendMessage", 5), "{").await.outcome(), "408 RequestTimeout");
}

#[tokio::test]
async fn client_input_cannot_inject_headers_or_markup() {
    let node = TestNode::start(Options::default()).await;
    let text = "a%0D%0Ax-added:+1%3Cadded%3E%01";
    for uri in [
        format!("/?Action={text}"),
        format!("/?Action=CreateQueue&QueueName={text}"),
        format!("/jobs?Action=GetQueueAttributes&AttributeName.1={text}"),
        format!("/jobs?Action=SendMessage&MessageBody=a&MessageAttribute.1.Name={text}"),
    ] {
        let response = node.get(&uri).await;
        assert!(
            response.outcome().starts_with("400") && !response.head.contains("added"),
            "{response:?}"
        );
        assert!(
            !response.body.contains("<added") && !response.body.contains('\u{1}'),
            "{response:?}"
        );
    }
    let response =
        node.call("GetQueueAttributes", json!({"AttributeNames": ["\r\nadded: 1"]})).await;
    assert!(response.body.contains("added") && !response.head.contains("added"), "{response:?}");
    let response = node.raw("GET /?Action=ListQueues HTTP/1.1\r\nhost: a/<b>", "").await;
    assert_eq!(response.outcome(), "404 InvalidAddress");
}

#[tokio::test]
async fn an_unknown_attribute_is_rejected_unless_configured_to_be_ignored() {
    let create = json!({"QueueName": "new", "Attributes": {"VisibilityTimeoutSeconds": "30"}});
    for (unknown_attributes, outcome) in [
        (UnknownAttributes::Refuse, "400 InvalidAttributeName"),
        (UnknownAttributes::Ignore, "200 OK"),
    ] {
        let node = TestNode::start(Options { unknown_attributes, ..Options::default() }).await;
        assert_eq!(node.call("CreateQueue", &create).await.outcome(), outcome);
    }
}
