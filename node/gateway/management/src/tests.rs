//! Tests against an in-memory node with authentication enabled. `rabbitmq.json` was exported from
//! RabbitMQ 3.10.8 over HTTP, and `rabbitmqctl.json` from 4.2.5 with `rabbitmqctl`.

mod definitions;
mod lists;
mod node;
mod permissions;
mod read_back;
mod tools;
mod topology;
mod validation;

use serde_json::{Value, json};

use self::node::{ROOT, TestNode, eventually, node};

const EXPORT: &str = include_str!("tests/rabbitmq.json");

async fn imported() -> TestNode {
    let node = node().await;
    assert_eq!(node.call(ROOT, "POST definitions", EXPORT).await.0, 200);
    node
}

fn message(key: &str) -> Value {
    json!({ "routing_key": key, "payload": "text", "payload_encoding": "string" })
}

#[tokio::test]
async fn a_body_may_start_with_a_byte_order_mark() {
    let node = node().await;
    assert_eq!(node.call(ROOT, "POST definitions", &format!("\u{feff}{EXPORT}")).await.0, 200);
}

#[tokio::test]
async fn invalid_requests_get_an_error_status_and_reason() {
    let node = node().await;
    let (deep, large) = (format!("{{\"a\":{}", "[".repeat(9_000)), " ".repeat((64 << 10) + 1));
    let long = format!("PUT queues/%2F/{}", "q".repeat(256));
    for (request, body, status) in [
        ("PUT queues/%2F/q", "[1]", 400),
        ("PUT queues/%2F/q", &deep, 400),
        ("PUT queues/%2F/q", &large, 413),
        ("PUT queues/%2F/q", r#"{"durable":7}"#, 400),
        ("PUT queues/%2F/%FF", "", 400),
        ("PUT queues/%2F/%00", "", 400),
        (&long, "", 400),
        ("PUT vhosts/a%00b", "", 400),
        ("PUT permissions/%2F/u", r#"{"configure":"(","write":"","read":""}"#, 400),
        ("PUT users/u", r#"{"password_hash":"none"}"#, 400),
        ("GET users/u", "", 404),
        ("POST definitions", r#"{"users":[1]}"#, 400),
        ("DELETE vhosts/%2F", "", 400),
        ("PATCH queues", "", 405),
        ("GET nothing", "", 404),
    ] {
        let (found, response) = node.call(ROOT, request, body).await;
        assert!(found == status && response["reason"].is_string(), "{request}: {found} {response}");
    }
    assert_eq!(node.send("Origin: null", "POST definitions", "").await.0, 403);
    assert_eq!(node.send("User-Agent: Mozilla/5.0", "GET aliveness-test/%2F", "").await.0, 403);
    assert_eq!(node.call(ROOT, "GET queues", "").await, (200, json!([])));
}

#[tokio::test]
async fn node_without_a_catalog_lease_rejects_catalog_reads() {
    let node = node::node_without_lease().await;
    for path in [
        "parameters",
        "parameters/vhost-limits",
        "policies",
        "operator-policies",
        "permissions",
        "vhost-limits",
        "global-parameters",
        "global-parameters/missing",
        "users",
        "users/missing",
        "cluster-name",
        "vhosts",
    ] {
        let (status, response) = node.call(ROOT, &format!("GET {path}"), "").await;
        assert_eq!(status, 503, "{path}: {response}");
    }
    assert_eq!(node.call(ROOT, "DELETE global-parameters/missing", "").await.0, 503);
    assert_eq!(node.call(ROOT, "GET whoami", "").await.0, 200);
}
