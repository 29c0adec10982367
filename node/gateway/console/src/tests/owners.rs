//! Tests of the owners of objects.

use kontiki_definitions::{Owner, apply, plan};
use serde_json::{Value, json};

use super::node::{ANN, ROOT, TestNode, node_with_auth};

/// Applies a file that has the owner `name`.
async fn own(node: &TestNode, name: &str, definitions: &[Value]) {
    let owner = Owner { name: name.to_owned(), previous: None }.to_json();
    let texts: Vec<_> = definitions.iter().map(Value::to_string).chain([owner]).collect();
    let session = node.session();
    for change in plan(&session, &texts, None).await.unwrap().unwrap().changes {
        apply(&session, &change.to_json(), false, false).await.unwrap();
    }
}

fn one_of_each_kind() -> Vec<Value> {
    let permission = r#"{"configure":"","write":"","read":".*"}"#;
    // The title of this binding is stored as a hash.
    let key = "k".repeat(250);
    let all = json!([
        { "topic": { "name": "orders" } },
        { "topic": { "name": "store", "settings": { "event_store": true } } },
        { "queue": { "name": "jobs" } },
        { "exchange": { "name": "events", "kind": "topic" } },
        { "exchange": { "name": "match", "kind": "headers" } },
        { "binding": { "exchange": "events", "queue": "jobs", "key": key } },
        { "binding": {
            "exchange": "events", "to_exchange": "match", "syntax": "nats", "key": ">",
        } },
        { "binding": { "exchange": "match", "topic": "orders", "arguments": { "b": "1" } } },
        { "subscription": { "name": "audit", "pattern": "orders" } },
        { "feed": { "name": "copy", "pattern": "orders", "queue": "jobs" } },
        { "subject": { "name": "note", "compatibility": "NONE" } },
        { "schema": { "subject": "note", "version": 1, "format": "json", "text": "{}" } },
        { "converter": { "subject": "note", "from": "1.0", "to": "2.0", "patch": "[]" } },
        { "role": { "name": "crew" } },
        { "rule": { "who": "ann", "allow": ["all"], "kind": "any", "name": "*" } },
        { "rule": { "who": "ann", "deny": ["write"], "kind": "topic", "name": "x", "acl": true } },
        { "parameter": { "kind": "permission", "vhost": "/", "name": "ann", "value": permission } },
    ]);
    all.as_array().unwrap().clone()
}

#[tokio::test]
async fn administrators_see_the_owner_of_every_kind_of_object_and_others_do_not() {
    let (node, _dir) = node_with_auth().await;
    node.create_user("ann", "correct horse", &[]).await;
    own(&node, "shop", &one_of_each_kind()).await;
    for (path, pointers) in [
        ("topic?name=orders", &["/owner"][..]),
        ("events/stores", &["/stores/0/owner"]),
        ("queue?name=jobs", &["/owner"]),
        ("exchange?name=events", &["/owner", "/bindings/0/owner", "/bindings/1/owner"]),
        ("exchange?name=match&search=orders", &["/bindings/0/owner"]),
        ("subscriptions", &["/rows/0/owner", "/rows/1/owner"]),
        ("schema?name=note", &["/settings_owner", "/versions/0/owner", "/converters/0/owner"]),
        ("access/roles?search=crew", &["/rows/0/owner"]),
        ("access/rules", &["/rows/0/owner", "/rows/1/owner"]),
        ("access/user?name=ann", &["/owners/~1"]),
    ] {
        let path = format!("/api/{path}");
        let view = node.view(&path, ROOT).await;
        for pointer in pointers {
            assert_eq!(view.pointer(pointer), Some(&json!("shop")), "{path} {pointer}: {view}");
        }
        let view = node.view(&path, ANN).await.to_string();
        assert!(!view.contains("shop"), "{path}: {view}");
    }
    node.create_queue("other").await;
    assert_eq!(node.view("/api/queue?name=other", ROOT).await["owner"], Value::Null);
}
