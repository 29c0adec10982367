//! Tests of the routes for users, roles and rules.

use kontiki_broker::access::Options as AccessOptions;
use serde_json::{Value, json};

use super::get;
use super::node::{ANN, ROOT, TestNode, node_in_mode, node_with_auth};
use crate::Mode;

async fn change(node: &TestNode, path: &str, input: Value) -> Value {
    let (status, body) = node.post(&format!("/api/access/{path}"), ROOT, &input).await;
    assert_eq!(status, 200, "{path}: {body}");
    serde_json::from_str(&body).unwrap()
}

/// Adds a rule for queues, and returns its number.
async fn add_rule(node: &TestNode, allow: bool, subject: Value, right: &str, name: &str) -> Value {
    let input = json!({
        "allow": allow, "subject": subject, "rights": [right], "kind": "queue", "pattern": name,
    });
    change(node, "rule/add", input).await["number"].clone()
}

/// Asserts the start of the decision on a queue. `user` may be followed by further parameters.
async fn check(node: &TestNode, user: &str, right: &str, queue: &str, expected: &str) {
    let path = format!("/api/access/check?user={user}&right={right}&kind=queue&resource={queue}");
    let view = node.view(&path, ROOT).await;
    let [login, reason] = ["login", "reason"].map(|field| view[field].as_str().unwrap());
    let found = format!("{} {login}: {reason}", view["is_allowed"]);
    assert!(found.starts_with(expected), "{user} {right} {queue}: {found}");
}

#[tokio::test]
async fn a_check_names_the_deciding_rule_or_role() {
    let (node, _dir) = node_with_auth().await;
    change(&node, "role/create", json!({ "name": "crew" })).await;
    node.create_user("ann", "correct horse", &["crew"]).await;
    node.create_user("bob", "", &["reader"]).await;
    let crew = add_rule(&node, true, json!({ "role": "crew" }), "write", "jobs.*").await;
    let deny = add_rule(&node, false, json!("everybody"), "write", "jobs.old").await;
    let ann = add_rule(&node, true, json!({ "user": "ann" }), "read", "jobs.old").await;
    let root = add_rule(&node, true, json!({ "user": "CN=root" }), "read", "jobs.old").await;
    let [crew, denial, ann, root] = [&crew, &deny, &ann, &root].map(|it| it.as_str().unwrap());
    let by_crew =
        &*format!("true password: rule {crew} allows it: allow role:crew write queue jobs.*");
    for (user, right, queue, expected) in [
        ("ann", "write", "jobs.new", by_crew),
        ("ann", "describe", "jobs.new", by_crew),
        ("ann", "write", "jobs.old", &format!("false password: rule {denial} denies it")),
        ("ann", "describe", "jobs.old", &format!("true password: rule {ann} allows it")),
        ("ann", "read", "jobs.new", "false password: nothing allows it"),
        ("ann&login=certificate", "read", "jobs.old", "false certificate: the login is refused"),
        ("ann&login=access-key", "read", "jobs.old", "false access-key: the login is refused"),
        ("bob&login=token", "read", "jobs.new", "false token: the login is refused"),
        ("bob", "read", "jobs.new", "true certificate: the built-in role reader"),
        ("root", "write", "jobs.old", "true password: the built-in role administrator"),
        ("root&login=certificate", "read", "jobs.new", "false certificate: nothing allows it; "),
        ("CN%3Droot", "read", "jobs.old", &format!("true certificate: rule {root} allows it")),
    ] {
        check(&node, user, right, queue, expected).await;
    }
    assert_eq!(node.names("/api/access/rules?user=ann", ROOT).await.len(), 3);
    let rules = node.names("/api/access/rules?user=bob", ROOT).await;
    assert_eq!(rules, ["deny everybody write queue jobs.old"]);
    let rules = node.names("/api/access/rules?role=crew", ROOT).await;
    assert_eq!(rules, ["allow role:crew write queue jobs.*"]);

    for existed in [true, false] {
        let deleted = change(&node, "rule/delete", json!({ "number": deny })).await;
        assert_eq!(deleted["existed"], existed);
    }
    check(&node, "ann", "write", "jobs.old", by_crew).await;
    change(&node, "user/alter", json!({ "name": "ann", "is_disabled": true })).await;
    check(&node, "ann", "write", "jobs.old", "false password: the login is refused").await;
}

#[tokio::test]
async fn users_are_listed_with_kinds_of_credentials_but_no_secrets() {
    let (node, _dir) = node_with_auth().await;
    node.create_user("ann", "correct horse", &["reader"]).await;
    node.session().create_access_key("ann".to_owned()).await.unwrap();
    change(&node, "user/limits", json!({ "name": "ann", "connections": 5 })).await;
    let view = node.view("/api/access/users", ROOT).await;
    let expected = json!({
        "name": "ann", "is_stored": true, "is_file_administrator": false, "roles": ["reader"],
        "is_disabled": false, "has_password": true, "access_keys": 1, "connections": 0,
        "limits": { "connections": 5, "requests_per_s": 0, "bytes_per_s": 0 }, "origin": "local",
    });
    assert_eq!(view["rows"][0], expected);
    assert_eq!(node.names("/api/access/users?role=administrator", ROOT).await, ["root"]);
    let roles = node.view("/api/access/roles", ROOT).await;
    let users: Vec<_> = roles["rows"].as_array().unwrap().iter().map(|it| &it["users"]).collect();
    assert_eq!(json!(users), json!([1, 1, 0]), "{roles}");
}

const LISTS: [&str; 5] =
    ["users", "user?name=ann", "roles", "rules", "check?user=ann&right=read&kind=topic"];

#[tokio::test]
async fn viewing_needs_the_right_to_describe_access() {
    let (node, _dir) = node_with_auth().await;
    node.create_user("ann", "correct horse", &["reader"]).await;
    let view = node.view("/api/access", ANN).await;
    assert_eq!(view["can"], json!({ "describe": false, "alter": false }));
    assert_eq!((&view["own_roles"], &view["roles"]), (&json!(["reader"]), &json!([])));
    for path in LISTS.map(|list| format!("/api/access/{list}")) {
        node.view(&path, ROOT).await;
        assert!(get(node.address, &path, ANN).await.0.starts_with("HTTP/1.1 403 "), "{path}");
    }
}

#[tokio::test]
async fn a_node_without_logins_hides_access_and_connections_by_default() {
    let node = node_in_mode(AccessOptions::default(), Mode::Auto).await;
    let lists = LISTS.map(|list| format!("/api/access/{list}"));
    for path in lists.iter().map(String::as_str).chain(["/api/access", "/api/connections"]) {
        assert!(get(node.address, path, "").await.0.starts_with("HTTP/1.1 403 "), "{path}");
    }
}

#[tokio::test]
async fn invalid_changes_are_rejected() {
    let (node, _dir) = node_with_auth().await;
    let rule = |rights: &[&str], kind: &str| {
        let subject = "everybody";
        json!({ "allow": true, "subject": subject, "rights": rights, "kind": kind, "pattern": "*" })
    };
    for (path, input) in [
        ("rule/add", rule(&["fly"], "topic")),
        ("rule/add", rule(&["read"], "")),
        ("rule/add", rule(&[], "topic")),
        ("rule/delete", json!({ "number": "first" })),
        ("user/create", json!({ "name": "ann", "password": "short", "roles": [] })),
        ("user/alter", json!({ "name": "ann", "disabled": true })),
    ] {
        let (status, body) = node.post(&format!("/api/access/{path}"), ROOT, &input).await;
        assert_eq!(status, 400, "{input}: {body}");
    }
    assert!(node.names("/api/access/rules", ROOT).await.is_empty());
}

#[tokio::test]
async fn users_have_an_origin_and_a_rule_for_a_user_named_everybody_has_a_warning() {
    let (node, _dir) = node_with_auth().await;
    node.create_user("ann", "correct horse", &[]).await;
    node.create_user("bob", "", &[]).await;
    for (name, origin) in [("ann", json!("local")), ("bob", json!("external")), ("x", json!(null))]
    {
        let user = node.view(&format!("/api/access/user?name={name}"), ROOT).await;
        assert_eq!(user["origin"], origin);
    }
    for (user, has_warning) in [("Everybody", true), ("ann", false)] {
        let input = json!({
            "allow": false, "subject": { "user": user }, "rights": ["read"], "kind": "queue",
            "pattern": "*",
        });
        assert_eq!(change(&node, "rule/add", input).await["warning"].is_string(), has_warning);
    }
}
