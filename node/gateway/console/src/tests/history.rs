//! Tests of the recorded history.

use kontiki_broker::access::{
    Kind, Options as AccessOptions, ResourceNames, Right, Rights, Rule, RuleSubject,
};
use serde_json::{Value, json};

use super::get;
use super::node::{ANN, ROOT, TestNode, eventually, node, node_with_auth};
use crate::Options;

const CLUSTER: &str = "/api/history/series?kind=cluster";

async fn peak(node: &TestNode, path: &str, user: &str, metric: &str) -> Option<f64> {
    let view = node.view(path, user).await;
    view["series"][metric].as_array()?.iter().filter_map(Value::as_f64).reduce(f64::max)
}

#[tokio::test]
async fn history_shows_only_what_the_user_may_describe() {
    let (node, _dir) = node_with_auth().await;
    for (queue, messages) in [("jobs.a", 2), ("jobs.b", 3), ("payments", 100)] {
        node.create_queue(queue).await;
        node.send(queue, messages).await;
    }
    node.create_user("ann", "correct horse", &[]).await;
    let rule = Rule {
        subject: RuleSubject::User("ann".to_owned()),
        allow: true,
        rights: Rights::of(&[Right::Read]),
        kind: Some(Kind::Queue),
        names: ResourceNames::Prefix("jobs.".to_owned()),
    };
    node.session().add_rule(rule).await.expect("rule is added");
    tokio::spawn(node.broker.record_history(1 << 20));
    let is_recorded = async || {
        peak(&node, CLUSTER, ROOT, "available").await == Some(105.0)
            && peak(&node, CLUSTER, ROOT, "problems").await.is_some()
            && peak(&node, CLUSTER, ANN, "available").await.is_some()
    };
    eventually("the totals are recorded", is_recorded).await;

    assert_eq!(peak(&node, CLUSTER, ANN, "available").await, Some(5.0));
    assert_eq!(peak(&node, CLUSTER, ANN, "problems").await, None);
    let hidden = "/api/history/series?kind=queue&name=payments&range=24h";
    assert_eq!(peak(&node, hidden, ROOT, "available").await, Some(100.0));
    assert_eq!(node.view(hidden, ANN).await["series"], json!({}));

    let peaks = node.view("/api/history/peaks", ANN).await;
    let names: Vec<_> = peaks["queues"].as_array().unwrap().iter().map(|it| &it["name"]).collect();
    assert_eq!(json!(names), json!(["jobs.b", "jobs.a"]));
    assert_eq!(peaks["memory"], Value::Null);
}

#[tokio::test]
async fn a_recreated_queue_does_not_show_the_history_of_its_predecessor() {
    let node = node(AccessOptions::default()).await;
    node.create_queue("jobs").await;
    node.send("jobs", 4).await;
    tokio::spawn(node.broker.record_history(1 << 20));
    let depth =
        async || peak(&node, "/api/history/series?kind=queue&name=jobs", "", "available").await;
    eventually("the depth is recorded", async || depth().await == Some(4.0)).await;
    node.session().delete_queue("jobs").await.expect("queue is deleted");
    node.create_queue("jobs").await;
    assert_ne!(depth().await, Some(4.0));
    eventually("the new queue is recorded", async || depth().await == Some(0.0)).await;
}

#[tokio::test]
async fn a_limit_of_zero_disables_the_history_and_bad_input_is_refused() {
    let node = node(AccessOptions::default()).await;
    tokio::spawn(node.broker.record_history(0));
    assert_eq!(node.view(CLUSTER, "").await["state"], "disabled");
    assert_eq!(node.view("/api/history/peaks", "").await, Value::Null);
    for path in ["series", "series?kind=shard", "series?kind=queue&range=7d", "peaks?size=1"] {
        let (head, _) = get(node.address, &format!("/api/history/{path}"), "").await;
        assert!(head.starts_with("HTTP/1.1 400 "), "{path}: {head}");
    }
    let is_valid =
        |history_bytes_max| Options { history_bytes_max, ..Options::default() }.validate().is_ok();
    assert_eq!([0, 32, 1 << 20].map(is_valid), [true, false, true]);
}
