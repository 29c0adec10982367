//! Tests of the queue page's routes.

use kontiki_broker::access::{
    Kind, Options as AccessOptions, ResourceNames, Right, Rights, Rule, RuleSubject,
};
use serde_json::{Value, json};

use super::get;
use super::node::{ANN, TestNode, eventually, node, node_in_mode, node_with_auth};
use crate::Mode;

async fn change(node: &TestNode, route: &str, input: Value) -> Value {
    let (status, body) = node.post(&format!("/api/queue/{route}"), "", &input).await;
    assert_eq!(status, 200, "{route}: {body}");
    serde_json::from_str(&body).expect("JSON")
}

async fn status(node: &TestNode, path: &str, headers: &str) -> String {
    get(node.address, path, headers).await.0[9..12].to_owned()
}

fn offsets(part: &Value) -> Vec<u64> {
    let rows = part["rows"].as_array().expect("a list").iter();
    rows.map(|row| row["offset"].as_str().expect("text").parse().expect("a number")).collect()
}

#[tokio::test]
async fn browsing_is_paginated_and_leases_nothing() {
    let node = node(AccessOptions::default()).await;
    node.create_queue("jobs").await;
    node.send("jobs", 60).await;
    let first = node.view("/api/queue/messages?name=jobs", "").await;
    assert_eq!((offsets(&first), &first["next"]), ((0..50).collect(), &json!("50")));
    let rest = node.view("/api/queue/messages?name=jobs&from=3&cursor=57", "").await;
    assert_eq!((offsets(&rest), &rest["next"]), (vec![57, 58, 59], &Value::Null));
    let found = node.view("/api/queue/messages?name=jobs&filter=meta.offset%3D%3D55", "").await;
    assert_eq!((offsets(&found), &found["scanned"]), (vec![55], &json!(60)));
    for (since_ms, count) in [(0, 50), (i64::MAX, 0)] {
        let path = format!("/api/queue/messages?name=jobs&since_ms={since_ms}");
        assert_eq!(offsets(&node.view(&path, "").await).len(), count, "{since_ms}");
    }
    let stats = &node.view("/api/queue?name=jobs", "").await["stats"];
    assert_eq!((&stats["available"], &stats["delivered"]), (&json!(60), &json!(0)));
    for query in ["filter=%28", "cursor=-1", "from=x", "color=red"] {
        let path = format!("/api/queue/messages?name=jobs&{query}");
        assert_eq!(status(&node, &path, "").await, "400", "{query}");
    }
}

#[tokio::test]
async fn following_starts_after_the_newest_message() {
    let node = node(AccessOptions::default()).await;
    node.create_queue("jobs").await;
    node.send("jobs", 137).await;
    let ids = node.view("/api/queue/ids?name=jobs", "").await["rows"][0].clone();
    let older = &ids.as_array().expect("a list")[..100];
    change(&node, "delete-messages", json!({ "name": "jobs", "ids": older })).await;
    let start = node.view("/api/queue/follow?name=jobs", "").await;
    assert_eq!((offsets(&start), &start["next"]), (vec![], &json!("137")));
    node.send("jobs", 70).await;
    let step = node.view("/api/queue/follow?name=jobs&cursor=137", "").await;
    assert_eq!((offsets(&step), &step["next"]), ((137..187).collect(), &json!("207")));
}

#[tokio::test]
async fn a_large_body_is_truncated_except_in_the_download() {
    let node = node(AccessOptions::default()).await;
    node.create_queue("jobs").await;
    let body = "x".repeat(200_000);
    let mut ids = Vec::new();
    for _ in 0..2 {
        let sent = change(&node, "send", json!({ "name": "jobs", "content": { "value": body } }));
        ids.push(sent.await["id"].as_str().expect("an id").to_owned());
    }
    let query = format!("name=jobs&id={}", ids[0]);
    let view = node.view(&format!("/api/queue/message?{query}"), "").await;
    assert_eq!(view["message"]["body"]["is_truncated"], true);
    let (head, download) = get(node.address, &format!("/api/queue/body?{query}"), "").await;
    assert!(head.contains("attachment") && download == body, "{head}");

    change(&node, "delete-messages", json!({ "name": "jobs", "ids": [ids[0]] })).await;
    let gone = status(&node, &format!("/api/queue/message?{query}"), "").await;
    assert_eq!(gone, "404", "the next message does not stand in for a deleted one");
    assert_eq!(status(&node, "/api/queue/message?name=jobs&id=x", "").await, "400");
}

#[tokio::test]
async fn dead_letters_that_wait_for_a_missing_target_are_explained() {
    let node = node(AccessOptions::default()).await;
    let settings =
        json!({ "dead_letter": "failed", "length_max": "1", "overflow": "dead-letter-head" });
    change(&node, "create", json!({ "name": "jobs", "settings": settings })).await;
    node.send("jobs", 1).await;
    node.send("jobs", 1).await;
    let read = async || node.view("/api/queue?name=jobs", "").await["problems"].clone();
    eventually("the queue is diagnosed", async || read().await[1].is_object()).await;
    let problems = read().await;
    assert!(problems[0]["text"].to_string().contains("No consumer"), "{problems}");
    assert_eq!(problems[1]["level"], "critical", "{problems}");
    assert!(problems[1]["text"].to_string().contains("does not exist"), "{problems}");

    node.create_queue("failed").await;
    let has_arrived =
        async || node.view("/api/queue/summary?name=failed", "").await["rows"][0]["count"] == 1;
    eventually("the dead letter arrives", has_arrived).await;
    let row = &node.view("/api/queue/messages?name=failed", "").await["rows"][0];
    assert_eq!((&row["reason"], &row["origin"]), (&json!("maxlen"), &json!("jobs")));
    assert_eq!(node.view("/api/queue/links?name=failed", "").await["sources"], json!(["jobs"]));
}

#[tokio::test]
async fn contents_need_the_mode_and_the_right_to_read() {
    let routes = ["messages?", "follow?", "ids?", "summary?", "message?id=1-0&", "body?id=1-0&"];
    let paths = routes.map(|route| format!("/api/queue/{route}name=jobs"));
    let limited = node_in_mode(AccessOptions::default(), Mode::Status).await;
    limited.create_queue("jobs").await;
    assert_eq!(status(&limited, "/api/queue?name=jobs", "").await, "200");

    let (node, _dir) = node_with_auth().await;
    node.create_queue("jobs").await;
    node.create_queue("payments").await;
    let set = [("dead_letter".to_owned(), "jobs".to_owned())].into();
    node.session().alter_queue("payments", set, Vec::new(), false).await.expect("queue is altered");
    node.create_user("ann", "correct horse", &[]).await;
    let rule = Rule {
        subject: RuleSubject::User("ann".to_owned()),
        allow: true,
        rights: Rights::of(&[Right::Write]),
        kind: Some(Kind::Queue),
        names: ResourceNames::Prefix("jobs".to_owned()),
    };
    node.session().add_rule(rule).await.expect("rule is added");
    let is_visible = async || status(&node, "/api/queue?name=jobs", ANN).await == "200";
    eventually("the rule takes effect", is_visible).await;

    let can = json!({
        "read": false, "browse": false, "redrive": false, "write": true, "alter": false,
        "delete": false,
    });
    assert_eq!(node.view("/api/queue?name=jobs", ANN).await["can"], can);
    assert_eq!(node.view("/api/queue/links?name=jobs", ANN).await["source_count"], 0);
    assert_eq!(status(&node, "/api/queue?name=payments", ANN).await, "403");
    for path in &paths {
        assert_eq!(status(&limited, path, "").await, "403", "{path}");
        assert_eq!(status(&node, path, ANN).await, "403", "{path}");
    }
}
