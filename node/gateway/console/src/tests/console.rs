//! Tests of the console's content and access control.

use kontiki_broker::access::{
    Kind, Options as AccessOptions, ResourceNames, Right, Rights, Rule, RuleSubject,
};
use kontiki_broker::queues::Create;
use serde_json::Value;

use super::node::{ANN, ROOT, WRONG_PASSWORD, eventually, node, node_in_mode, node_with_auth};
use super::*;
use crate::Mode;
use crate::assets::PAGES;

#[tokio::test]
async fn every_page_is_served_with_a_content_security_policy() {
    let node = node(AccessOptions::default()).await;
    for page in PAGES {
        let (head, html) = get(node.address, page, "").await;
        assert!(head.starts_with("HTTP/1.1 200 ") && head.contains("text/html"), "{head}");
        assert!(head.contains("default-src 'none'") && head.contains("nosniff"), "{head}");
        assert!(html.contains("/console.js"), "{html}");
    }
    for file in ["/console.css", "/console.js", "/icon.svg"] {
        assert!(get(node.address, file, "").await.0.starts_with("HTTP/1.1 200 "), "{file}");
    }
    for path in ["/nowhere", "/api/", "/api/nothing", "/console.js/", "/../Cargo.toml"] {
        let (head, body) = get(node.address, path, "").await;
        assert!(head.starts_with("HTTP/1.1 404 ") && body.contains("/metrics"), "{head} {body}");
    }
}

#[tokio::test]
async fn overview_shows_queue_backlog() {
    let node = node(AccessOptions::default()).await;
    node.create_queue("jobs").await;
    node.create_topic("orders").await;
    node.create_subscription("billing", "orders").await;
    node.send("jobs", 3).await;
    let is_counted = async || node.view("/api/overview", "").await["queues"]["available"] == 3;
    eventually("the messages are counted", is_counted).await;
    let view = node.view("/api/overview", "").await;
    assert_eq!(view["health"]["level"], "good", "{view}");
    assert_eq!((&view["cluster"]["shards"], &view["cluster"]["whole"]), (&3.into(), &3.into()));
    let member = &view["cluster"]["nodes"][0];
    assert_eq!((&member["name"], &member["client_address"]), (&1.into(), &"127.0.0.1:2".into()));
    let queue = &view["longest"][0];
    assert_eq!((&queue["name"], &queue["available"]), (&"jobs".into(), &3.into()));
    assert_eq!(queue["notes"][0]["text"], "no consumer", "{queue}");
    assert_eq!((&view["topics"]["count"], &view["subscriptions"]), (&1.into(), &1.into()));
}

#[tokio::test]
async fn lists_are_paginated_and_invalid_queries_rejected() {
    let node = node(AccessOptions::default()).await;
    for at in 0..7 {
        node.create_queue(&format!("jobs.{at}")).await;
    }
    let page = "/api/queues?search=JOBS&sort=-name&size=3&page=2";
    assert_eq!(node.names(page, "").await, ["jobs.3", "jobs.2", "jobs.1"]);
    assert_eq!(node.names("/api/queues?page=99999&size=3", "").await, ["jobs.6"]);
    for query in ["size=201", "size=1e9", "page=0", "sort=%3Cscript%3E", "sort=available%00"] {
        let (head, body) = get(node.address, &format!("/api/queues?{query}"), "").await;
        assert!(head.starts_with("HTTP/1.1 400 ") && head.contains("text/plain"), "{head}");
        assert!(body.contains("expected"), "the error lists valid values: {body}");
    }
}

#[tokio::test]
async fn console_shows_only_what_the_user_may_describe() {
    let (node, _dir) = node_with_auth().await;
    for queue in ["jobs.a", "jobs.b", "payments"] {
        node.create_queue(queue).await;
    }
    node.create_topic("orders").await;
    node.create_subscription("billing", "orders").await;
    node.create_user("ann", "correct horse", &[]).await;
    let rule = Rule {
        subject: RuleSubject::User("ann".to_owned()),
        allow: true,
        rights: Rights::of(&[Right::Read]),
        kind: Some(Kind::Queue),
        names: ResourceNames::Prefix("jobs.".to_owned()),
    };
    node.session().add_rule(rule).await.expect("rule is added");
    let is_visible = async || {
        let (head, _) = get(node.address, "/api/queues", ANN).await;
        head.starts_with("HTTP/1.1 200 ") && node.names("/api/queues", ANN).await.len() == 2
    };
    eventually("the rule takes effect", is_visible).await;

    assert_eq!(node.names("/api/queues", ANN).await, ["jobs.a", "jobs.b"]);
    assert_eq!(node.view("/api/queues", ANN).await["total"], 2, "the total excludes hidden queues");
    for view in ["/api/topics", "/api/subscriptions", "/api/shards"] {
        assert_eq!(node.names(view, ANN).await, [""; 0], "{view}");
    }
    let view = node.view("/api/overview", ANN).await;
    assert_eq!((&view["cluster"], &view["health"]), (&Value::Null, &Value::Null));
    assert_eq!((&view["queues"]["count"], &view["topics"]["count"]), (&2.into(), &0.into()));

    assert_eq!(node.names("/api/queues", ROOT).await.len(), 3);
    assert_eq!(node.names("/api/shards", ROOT).await, ["0 (catalog)", "1", "2"]);
    assert_eq!(node.view("/api/shards", ANN).await["autopilot"], Value::Null);
    assert_eq!(node.view("/api/shards", ROOT).await["autopilot"]["moves_total"], 0);
}

#[tokio::test]
async fn a_scrape_needs_the_metrics_token_or_a_user_who_may_see_all_names() {
    const TOKEN: &str = "Authorization: Bearer for-prometheus\r\n";
    let dir = tempfile::tempdir().unwrap();
    let mut access = kontiki_broker::testing::root_access(dir.path());
    let file = access.metrics_token_file.insert(dir.path().join("tokens"));
    std::fs::write(file, "an-older-token\nfor-prometheus\n").unwrap();
    let node = node_in_mode(access, Mode::Status).await;
    let status = async |path, login| get(node.address, path, login).await.0[9..12].to_owned();
    assert_eq!([status("/metrics", TOKEN).await, status("/metrics", ROOT).await], ["200"; 2]);
    assert_eq!(status("/api/queues", TOKEN).await, "401", "the token grants nothing else");
    for login in ["", "Authorization: Bearer for-prometheu\r\n", WRONG_PASSWORD] {
        let (head, body) = get(node.address, "/metrics", login).await;
        assert!(head.starts_with("HTTP/1.1 401 "), "{head}");
        assert!(body.contains("access.metrics_token_file"), "{body}");
    }
    node.create_user("ann", "correct horse", &[]).await;
    let principal = serde_json::json!({ "AWS": "arn:aws:iam::000000000000:user/ann" });
    let deny = serde_json::json!({ "Effect": "Deny", "Principal": principal, "Action": "sqs:*" });
    let policy = serde_json::json!({ "Statement": [deny] }).to_string();
    // A queue's policy does not stop the scrapes.
    let (queue, settings) = ("pay".to_owned(), [("label.sqs.Policy".to_owned(), policy)].into());
    let create = Create { queue, settings, validate_only: false, if_not_exists: false };
    node.session().create_queue(create).await.unwrap();
    for (allow, kind, prefix, expected) in [
        (true, Some(Kind::Cluster), "", "403"),
        (true, None, "", "200"),
        (false, Some(Kind::Queue), "secret.", "403"),
    ] {
        let (subject, rights) = (RuleSubject::User("ann".into()), Rights::of(&[Right::Describe]));
        let names = ResourceNames::Prefix(prefix.to_owned());
        node.session().add_rule(Rule { subject, allow, rights, kind, names }).await.unwrap();
        eventually(expected, async || status("/metrics", ANN).await == expected).await;
    }
}

#[tokio::test]
async fn console_requires_login_and_throttles_failed_attempts() {
    let (node, _dir) = node_with_auth().await;
    for path in ["/", "/queues", "/console.js", "/api/queues", "/metrics", "/nowhere"] {
        let (head, body) = get(node.address, path, "").await;
        assert!(head.starts_with("HTTP/1.1 401 "), "{path}: {head}");
        assert!(head.contains("www-authenticate: Basic"), "{head}");
        assert!(!body.contains("<html"), "{body}");
    }
    for path in ["/livez", "/readyz"] {
        assert!(get(node.address, path, "").await.0.starts_with("HTTP/1.1 200 "), "{path}");
    }
    for _ in 0..5 {
        assert!(get(node.address, "/", WRONG_PASSWORD).await.0.starts_with("HTTP/1.1 401 "));
    }
    let (head, _) = get(node.address, "/", WRONG_PASSWORD).await;
    assert!(head.starts_with("HTTP/1.1 429 ") && head.contains("retry-after: 1"), "{head}");
    assert!(
        get(node.address, "/", ROOT).await.0.starts_with("HTTP/1.1 200 "),
        "other users can log in"
    );
    assert!(node.broker.is_ready().is_ok());
}
