//! Tests of the routes for consumer groups, and of the overview's findings.

use kontiki_broker::Routing;
use kontiki_broker::access::{
    Kind, Options as AccessOptions, ResourceNames, Right, Rights, Rule, RuleSubject,
};
use kontiki_broker::groups::coordinator::{CoordinatorRequest, Heartbeat, Subscription};
use serde_json::{Value, json};

use super::get;
use super::node::{ANN, ROOT, TestNode, eventually, node, node_with_auth};

const PREVIEW: &str = "/api/group/preview-reset";
const RESET: &str = "/api/group/reset";

fn reset(group: &str, topic: &str, offset: &str) -> Value {
    json!({ "name": group, "offsets": [{ "topic": topic, "partition": 0, "offset": offset }] })
}

async fn with_orders() -> TestNode {
    let node = node(AccessOptions::default()).await;
    node.create_topic("orders").await;
    node
}

#[tokio::test]
async fn a_preview_changes_nothing_and_stays_within_the_partition() {
    let node = with_orders().await;
    let input = json!({ "name": "billing", "topic": "orders", "to": { "offset": "7" } });
    let (status, body) = node.post(PREVIEW, "", &input).await;
    assert_eq!(status, 200, "{body}");
    let changes = &serde_json::from_str::<Value>(&body).unwrap()["changes"];
    let expected = json!({
        "topic": "orders", "partition": 1, "before": null, "offset": "0",
        "lag_before": 0, "lag": 0, "is_clamped": true,
    });
    assert_eq!(changes[1], expected);
    assert!(get(node.address, "/api/group?name=billing", "").await.0.starts_with("HTTP/1.1 404 "));
}

#[tokio::test]
async fn invalid_resets_are_rejected() {
    let node = with_orders().await;
    for (path, input, expected) in [
        (PREVIEW, json!({ "name": "billing", "to": "earliest" }), 400),
        (PREVIEW, json!({ "name": "billing", "partition": 0, "to": "earliest" }), 400),
        (PREVIEW, json!({ "name": "billing", "topic": "orders", "to": "soon" }), 400),
        (PREVIEW, json!({ "name": "billing", "topic": "missing", "to": "latest" }), 404),
        (RESET, json!({ "name": "billing", "offsets": [] }), 400),
        (RESET, reset("billing", "orders", "-1"), 400),
        (RESET, reset("billing", "orders", &u64::MAX.to_string()), 400),
    ] {
        let (status, body) = node.post(path, "", &input).await;
        assert_eq!(status, expected, "{input}: {body}");
    }
}

#[tokio::test]
async fn a_group_with_members_shows_them_and_refuses_changes() {
    let node = with_orders().await;
    let subscription = Some(Subscription { topics: vec!["orders".to_owned()], pattern: None });
    let join = Heartbeat { subscription, owned: Some(Default::default()), ..Heartbeat::default() };
    let (session, join) = (node.session(), CoordinatorRequest::Heartbeat(join));
    session.group_request("billing", join, Routing::Forward).await.expect("the member joins");
    let view = node.view("/api/group?name=billing", "").await;
    assert_eq!(view["members"][0]["assignment"], json!([["orders", "0-1"]]), "{view}");
    assert_eq!(view["partitions"]["rows"][1]["owner"], view["members"][0]["id"]);
    for (path, input) in [
        (RESET, reset("billing", "orders", "0")),
        ("/api/group/delete", json!({ "name": "billing" })),
    ] {
        let (status, body) = node.post(path, "", &input).await;
        assert!(status == 409 && body.contains("active members"), "{status} {body}");
    }
}

#[tokio::test]
async fn groups_and_their_topics_are_shown_only_as_far_as_the_user_may_describe_them() {
    let (node, _dir) = node_with_auth().await;
    node.create_user("ann", "correct horse", &[]).await;
    for topic in ["orders", "secrets"] {
        node.create_topic(topic).await;
        for group in ["audit", "billing"] {
            assert_eq!(node.post(RESET, ROOT, &reset(group, topic, "0")).await.0, 200);
        }
    }
    for (kind, name) in [(Kind::Topic, "orders"), (Kind::Group, "billing")] {
        let rule = Rule {
            subject: RuleSubject::User("ann".to_owned()),
            allow: true,
            rights: Rights::of(&[Right::Describe]),
            kind: Some(kind),
            names: ResourceNames::Prefix(name.to_owned()),
        };
        node.session().add_rule(rule).await.expect("rule is added");
    }
    let is_listed = async || node.names("/api/groups", ANN).await == ["billing"];
    eventually("only billing is listed", is_listed).await;
    assert_eq!(node.view("/api/groups", ANN).await["rows"][0]["topics"], json!(["orders"]));
    let view = node.view("/api/group?name=billing", ANN).await;
    assert_eq!(view["partitions"]["total"], 1, "{view}");
    assert_eq!(view["can"], json!({ "reset": false, "delete": false }));
    assert!(get(node.address, "/api/group?name=audit", ANN).await.0.starts_with("HTTP/1.1 403 "));
}

#[tokio::test]
async fn a_finding_names_the_largest_backlogs_and_counts_the_others() {
    let node = node(AccessOptions::default()).await;
    for count in 1..=7 {
        node.create_queue(&format!("jobs.{count}")).await;
        node.send(&format!("jobs.{count}"), count).await;
    }
    let is_complete = async || node.view("/api/overview", "").await["is_complete"] == true;
    eventually("all figures are known", is_complete).await;
    let finding = &node.view("/api/overview", "").await["attention"][0];
    assert_eq!((&finding["kind"], &finding["more"]), (&"no_consumer".into(), &2.into()));
    let text = "No consumer is receiving 7 messages.";
    let first = json!({ "name": "jobs.7", "count": 7, "text": text, "clients": [] });
    assert_eq!(finding["objects"][0], first);
}
