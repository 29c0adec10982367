//! Tests of the console's content and access control.

use std::collections::BTreeMap;

use kontiki_broker::access::{
    Kind, Options as AccessOptions, ResourceNames, Right, Rights, Rule, RuleSubject,
};
use kontiki_broker::queues::{Create, NewMessage, Send};
use kontiki_broker::subscriptions::{self, PatternSyntax, Start};
use kontiki_broker::{testing, topics};
use serde_json::Value;

use super::node::{TestNode, eventually, node};
use super::*;
use crate::assets::PAGES;

/// `ann:correct horse`, `ann:wrong battery` and `root:correct horse`, in Base64.
const ANN: &str = "Authorization: Basic YW5uOmNvcnJlY3QgaG9yc2U=\r\n";
const WRONG_PASSWORD: &str = "Authorization: Basic YW5uOndyb25nIGJhdHRlcnk=\r\n";
const ROOT: &str = "Authorization: Basic cm9vdDpjb3JyZWN0IGhvcnNl\r\n";

impl TestNode {
    async fn view(&self, path: &str, headers: &str) -> Value {
        let (head, body) = get(self.address, path, headers).await;
        assert!(head.starts_with("HTTP/1.1 200 "), "{path}: {head}\r\n\r\n{body}");
        assert!(head.contains("content-type: application/json"), "{head}");
        serde_json::from_str(&body).expect("JSON")
    }

    async fn names(&self, path: &str, headers: &str) -> Vec<String> {
        let view = self.view(path, headers).await;
        let rows = view["rows"].as_array().expect("a list").iter();
        rows.map(|row| row["name"].as_str().expect("a name").to_owned()).collect()
    }

    async fn create_queue(&self, queue: &str) {
        let (queue, settings) = (queue.to_owned(), BTreeMap::new());
        let create = Create { queue, settings, validate_only: false, if_not_exists: false };
        self.session().create_queue(create).await.expect("queue is created");
    }

    async fn create_topic(&self, topic: &str) {
        let create = topics::NewTopic {
            topic: topic.to_owned(),
            partitions: 2,
            settings: BTreeMap::new(),
            validate_only: false,
            if_not_exists: false,
            queue: None,
        };
        self.session().create_topic(create).await.expect("topic is created");
    }

    async fn create_subscription(&self, name: &str, pattern: &str) {
        let create = subscriptions::NewSubscription {
            name: name.to_owned(),
            pattern: pattern.to_owned(),
            syntax: PatternSyntax::Amqp,
            filter: None,
            start: Start::Earliest,
            if_not_exists: false,
        };
        self.session().create_subscription(create).await.expect("subscription is created");
    }

    async fn send(&self, queue: &str, messages: usize) {
        let messages =
            vec![NewMessage { body: vec![b'x'; 100].into(), ..NewMessage::default() }; messages];
        let send = Send { queue: queue.to_owned(), messages, timeout: Duration::from_secs(30) };
        self.session().send(send).await.expect("messages are sent");
    }
}

/// Starts a node with authentication enabled. The directory contains the administrator file.
async fn node_with_auth() -> (TestNode, tempfile::TempDir) {
    let dir = tempfile::tempdir().expect("temporary directory is created");
    (node(testing::root_access(dir.path())).await, dir)
}

#[tokio::test]
async fn every_page_has_a_view_that_supports_its_sort_columns() {
    let node = node(AccessOptions::default()).await;
    node.create_queue("jobs").await;
    for page in PAGES {
        let (head, html) = get(node.address, page.path, "").await;
        assert!(head.starts_with("HTTP/1.1 200 ") && head.contains("text/html"), "{head}");
        assert!(head.contains("default-src 'none'") && head.contains("nosniff"), "{head}");
        assert!(!html.contains("{{"), "unreplaced placeholder: {html}");
        let mut attributes = html.split(" on").skip(1).filter_map(|rest| rest.split_once('='));
        let handler = attributes.find(|(name, _)| name.chars().all(char::is_alphabetic));
        assert!(!html.contains("style=") && handler.is_none(), "the policy forbids {handler:?}");
        let view = format!("/api/{}", page.view);
        node.view(&view, "").await;
        for (at, _) in html.match_indices("data-sort=\"") {
            let column =
                html[at + 11..].split('"').next().expect("the attribute has a closing quote");
            node.view(&format!("{view}?sort={column}"), "").await;
        }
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
}

#[tokio::test]
async fn console_requires_login_and_throttles_failed_attempts() {
    let (node, _dir) = node_with_auth().await;
    for path in ["/", "/queues", "/console.js", "/api/queues", "/nowhere"] {
        let (head, body) = get(node.address, path, "").await;
        assert!(head.starts_with("HTTP/1.1 401 "), "{path}: {head}");
        assert!(head.contains("www-authenticate: Basic"), "{head}");
        assert!(!body.contains("<html"), "{body}");
    }
    for path in ["/metrics", "/livez", "/readyz"] {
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
