//! Tests of the Query protocol as plain HTTP clients use it.

use serde_json::{Value, json};

use super::node::{HttpResponse, TestNode};
use crate::Options;

const JOBS: &str = "/000000000000/jobs";

async fn get_json(node: &TestNode, uri: &str) -> HttpResponse {
    node.raw(&format!("GET {uri} HTTP/1.1\r\naccept: application/json"), "").await
}

#[tokio::test]
async fn a_queue_url_accepts_only_actions_on_the_queue() {
    let node = TestNode::start(Options::default()).await;
    for query in ["Action=ListQueues", "Action=CreateQueue&QueueName=other"] {
        assert_eq!(node.get(&format!("{JOBS}?{query}")).await.outcome(), "400 InvalidAction");
        assert_eq!(node.get(&format!("/proxy/sqs/?{query}")).await.outcome(), "200 OK");
    }
    for response in [node.get(JOBS).await, get_json(&node, JOBS).await] {
        assert!(response.head.starts_with("HTTP/1.1 404"), "{response:?}");
        assert_eq!(response.body, "<UnknownOperationException/>");
    }
    let empty = node.get(&format!("{JOBS}?Action=ReceiveMessage")).await.body;
    assert!(empty.contains("><ReceiveMessageResult/><ResponseMetadata>"), "{empty}");
}

#[tokio::test]
async fn a_client_that_prefers_json_gets_the_response_as_json() {
    let node = TestNode::start(Options::default()).await;
    let result = async |path: &str, action: &str, more: &str| {
        let response = get_json(&node, &format!("{path}?Action={action}&{more}")).await;
        assert!(response.head.contains("content-type: application/json"), "{response:?}");
        let envelope = response.json()[format!("{action}Response")].clone();
        assert!(envelope["ResponseMetadata"]["RequestId"].is_string(), "{envelope}");
        envelope[format!("{action}Result")].clone()
    };
    let urls = json!({"queueUrls": [format!("http://node{JOBS}")]});
    assert_eq!(result("/", "ListQueues", "").await, urls);
    assert_eq!(result(JOBS, "ReceiveMessage", "").await, json!({"messages": null}));
    assert!(result(JOBS, "SendMessage", "MessageBody=%22%3C").await["MessageId"].is_string());
    let received = result(JOBS, "ReceiveMessage", "WaitTimeSeconds=20").await;
    assert_eq!(received["messages"][0]["Body"], "\"<");
    let attributes = result(JOBS, "GetQueueAttributes", "AttributeName.1=DelaySeconds").await;
    assert_eq!(attributes, json!({"Attributes": [{"Name": "DelaySeconds", "Value": "0"}]}));
    assert_eq!(result(JOBS, "PurgeQueue", "").await, Value::Null);
    let error = get_json(&node, "/?Action=Unknown").await.body;
    assert_eq!(serde_json::from_str::<Value>(&error).unwrap()["Error"]["Code"], "InvalidAction");
}

#[tokio::test]
async fn a_client_that_also_accepts_other_types_gets_xml() {
    let node = TestNode::start(Options::default()).await;
    let head = "GET /?Action=ListQueues HTTP/1.1\r\naccept: application/json, text/plain, */*";
    let body = node.raw(head, "").await.body;
    assert!(body.contains("<ListQueuesResult>"), "{body}");
}

#[tokio::test]
async fn a_web_page_changes_nothing() {
    let node = TestNode::start(Options::default()).await;
    let send = async |method: &str, action: &str, headers: &str| {
        let head = format!("{method} {JOBS}?Action={action}&MessageBody=a HTTP/1.1\r\n{headers}");
        node.raw(&head, "").await.outcome()
    };
    for (method, headers) in [
        ("POST", "origin: https://blog.example"),
        // DNS rebinding makes the origin that of the node.
        ("POST", "origin: http://node\r\nsec-fetch-site: same-origin"),
        ("GET", "sec-fetch-site: cross-site"),
        ("GET", "sec-fetch-site: none"),
        ("GET", "user-agent: Mozilla/5.0"),
        ("GET", "referer: http://blog.example/"),
        ("GET", "user-agent: curl\r\naccept-language: *"),
    ] {
        assert_eq!(send(method, "DeleteQueue", headers).await, "403 AccessDenied", "{headers}");
    }
    for (method, action, headers) in [
        ("GET", "GetQueueAttributes", "user-agent: Mozilla/5.0\r\nsec-fetch-site: none"),
        ("GET", "SendMessage", "accept-language: *\r\nsec-fetch-mode: cors"),
        ("POST", "SendMessage", "user-agent: Mozilla/5.0 PowerShell/7.5"),
    ] {
        assert_eq!(send(method, action, headers).await, "200 OK", "{headers}");
    }
}
