//! Tests of the routes for connections, with connections that are registered without sockets.

use std::net::SocketAddr;

use kontiki_broker::Principal;
use kontiki_broker::connections::{ConnectionRegistry, ROWS_MAX, Registration};
use serde_json::json;

use super::get;
use super::node::{ANN, ROOT, TestNode, node_with_auth};

/// Registers Kafka connections from the ports 10000 and up. The first is `ann`'s, the others are
/// `bob`'s. Each has sent one byte more than the one before it.
fn connect(node: &TestNode, count: u16) -> Vec<Registration> {
    let registry = ConnectionRegistry::default();
    node.broker.set_connections(registry.clone());
    let register = |number: u16| {
        let address = SocketAddr::from(([127, 0, 0, 1], 10_000 + number));
        let registration = registry.register("kafka", address, false);
        let user = if number == 0 { "ann" } else { "bob" };
        registration.record().set_user(&Principal::User(user.into()));
        registration.record().count_read(number.into());
        registration
    };
    (0..count).map(register).collect()
}

#[tokio::test]
async fn many_connections_are_searched_sorted_and_paged() {
    let (node, _dir) = node_with_auth().await;
    let open = connect(&node, 10_000);
    let name = format!("Billing{}", "x".repeat(1_000));
    open[7].record().set_client_name(|| Some(name.as_bytes()));
    let page = node.names("/api/connections?sort=-bytes_in&size=2&page=2", ROOT).await;
    assert_eq!(page, ["127.0.0.1:19997", "127.0.0.1:19996"]);
    let view = node.view("/api/connections?search=bILL", ROOT).await;
    assert_eq!((&view["found"], &view["protocols"]), (&json!(1), &json!({ "kafka": 10_000 })));
    assert_eq!(view["rows"][0]["client_name"], name[..128]);
    let last = node.view("/api/connections?page=99999&size=200", ROOT).await;
    assert_eq!((&last["page"], &last["found"]), (&json!(ROWS_MAX / 200), &json!(10_000)));
    assert_eq!(last["rows"].as_array().unwrap().len(), 200);
    assert!(node.names("/api/connections?protocol=amqp", ROOT).await.is_empty());
    for query in ["size=201", "page=0", "sort=password"] {
        let (head, _) = get(node.address, &format!("/api/connections?{query}"), ROOT).await;
        assert!(head.starts_with("HTTP/1.1 400 "), "{query}: {head}");
    }
    drop(open);
    assert_eq!(node.view("/api/connections", ROOT).await["total"], 0);
}

#[tokio::test]
async fn a_user_sees_only_their_own_connections_and_closes_none() {
    let (node, _dir) = node_with_auth().await;
    node.create_user("ann", "correct horse", &["reader"]).await;
    let _open = connect(&node, 3);
    let view = node.view("/api/connections", ANN).await;
    assert_eq!((&view["total"], &view["rows"][0]["user"]), (&json!(1), &json!("ann")));
    assert_eq!(view["can"], json!({ "see_all": false, "close": false }));
    assert_eq!(node.view("/api/connections?user=bob", ANN).await["total"], 0);
    assert_eq!(node.view("/api/connections?user=bob", ROOT).await["total"], 2);
    assert_eq!(node.view("/api/access/user?name=bob", ROOT).await["connections"], 2);

    let input = json!({ "node": 1, "id": view["rows"][0]["id"], "address": "127.0.0.1:10000" });
    assert_eq!(node.post("/api/connections/close", ANN, &input).await.0, 403);
    let closed = node.post("/api/connections/close", ROOT, &input).await;
    assert_eq!(closed, (200, r#"{"was_open":true}"#.to_owned()));
}

#[tokio::test]
async fn the_monitoring_role_sees_all_connections() {
    let (node, _dir) = node_with_auth().await;
    node.session().create_role("monitoring".to_owned()).await.unwrap();
    node.create_user("ann", "correct horse", &["monitoring"]).await;
    let _open = connect(&node, 3);
    assert_eq!(node.view("/api/connections", ANN).await["total"], 3);
}
