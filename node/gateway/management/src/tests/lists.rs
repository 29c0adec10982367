//! Pages of lists, and responses that are sent in chunks.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use kontiki_broker::exchanges::{BindingSpec, BindingTarget, Labels, PatternSyntax};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

use super::*;

/// Returns the total of a page, and one field of its items.
async fn page(node: &TestNode, path: &str, field: &str) -> Value {
    let (status, page) = node.call(ROOT, &format!("GET {path}"), "").await;
    assert_eq!(status, 200, "{path}: {page}");
    let items = page["items"].as_array().unwrap().iter().map(|item| item[field].clone());
    json!([page["total_count"], Value::from_iter(items)])
}

#[tokio::test]
async fn pages_of_queues_and_bindings_have_exact_totals_in_every_order() {
    let node = node().await;
    node.call(ROOT, "PUT vhosts/shop", "").await;
    for path in ["%2F/z", "%2F/vhost:shop:x", "%2F/b", "shop/a", "shop/c"] {
        assert_eq!(node.call(ROOT, &format!("PUT queues/{path}"), "").await.0, 201);
    }
    node.call(ROOT, "PUT queues/%2F/d@", json!({ "type": "stream" })).await;
    node.call(ROOT, "POST exchanges/shop/amq.default/publish", message("a")).await;
    for key in ["l", "k"] {
        node.call(ROOT, "POST bindings/%2F/e/amq.topic/q/b", json!({ "routing_key": key })).await;
    }
    let native = BindingSpec {
        source: "amq.topic".to_owned(),
        to: BindingTarget::Queue("b".to_owned()),
        key: "n".to_owned(),
        syntax: PatternSyntax::Nats,
        arguments: Vec::new(),
        filter: None,
        labels: Labels::default(),
    };
    node.session().bind(native).await.unwrap();
    for (path, expected) in [
        ("queues/%2F?page=1", json!([4, ["b", "d@", "vhost:shop:x", "z"]])),
        ("queues?page=2&page_size=3", json!([6, ["z", "a", "c"]])),
        ("queues?page=3&page_size=2", json!([6, ["a", "c"]])),
        ("queues?page=1&page_size=3&sort=name", json!([6, ["a", "b", "c"]])),
        ("queues?page=2&page_size=2&sort=name&sort_reverse=true", json!([6, ["d@", "c"]])),
        ("queues?page=1&page_size=1&sort=messages&sort_reverse=true", json!([6, ["a"]])),
        ("queues?page=1&name=Z", json!([6, ["z"]])),
        ("vhosts?page=2&page_size=1", json!([2, ["shop"]])),
    ] {
        assert_eq!(page(&node, path, "name").await, expected, "{path}");
    }
    for (path, expected) in [
        ("bindings?page=1&page_size=1", json!([8, ["b"]])),
        ("bindings?page=2&page_size=4", json!([8, ["k", "l", "a", "c"]])),
        ("exchanges/%2F/amq.topic/bindings/source?page=1&page_size=1", json!([2, ["k"]])),
        ("queues/%2F/b/bindings?page=1", json!([3, ["b", "k", "l"]])),
    ] {
        assert_eq!(page(&node, path, "routing_key").await, expected, "{path}");
    }
}

#[tokio::test]
async fn long_responses_are_sent_in_chunks_and_arrive_whole() {
    let node = node().await;
    node.call(ROOT, "PUT queues/%2F/q", "").await;
    // More bindings than one page of the catalog, and more bytes than one chunk.
    for batch in 0..8 {
        let binding = |number: usize| {
            json!({
                "source": "amq.direct", "destination": "q", "destination_type": "queue",
                "routing_key": format!("{batch}.{number:0200}"),
            })
        };
        let body = json!({ "bindings": Value::from_iter((0..130).map(binding)) });
        assert_eq!(node.call(ROOT, "POST definitions/%2F", body).await.0, 204);
    }
    let mut client = TcpStream::connect(node.address).await.unwrap();
    let login = STANDARD.encode(ROOT);
    let request = format!("GET /api/definitions HTTP/1.1\r\nAuthorization: Basic {login}\r\n\r\n");
    client.write_all(request.as_bytes()).await.unwrap();
    let mut head = [0; 512];
    client.read_exact(&mut head).await.unwrap();
    assert!(String::from_utf8_lossy(&head).contains("transfer-encoding: chunked"));
    let (_, exported) = node.call(ROOT, "GET definitions", "").await;
    assert_eq!(exported["bindings"].as_array().unwrap().len(), 1_040);
    let (_, listed) = node.call(ROOT, "GET bindings", "").await;
    assert_eq!(listed.as_array().unwrap().len(), 1_041);
    let last = page(&node, "bindings?page=105&page_size=10", "source").await;
    assert_eq!(last, json!([1_041, ["amq.direct"]]));
}
