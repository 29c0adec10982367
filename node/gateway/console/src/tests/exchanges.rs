//! Tests of the routes for exchanges: the graph, the path of a message, and changes.

use kontiki_broker::access::{
    Kind, Options as AccessOptions, ResourceNames, Right, Rights, Rule, RuleSubject,
};
use kontiki_broker::exchanges::{BindingSpec, BindingTarget, Labels, PatternSyntax};
use serde_json::{Value, json};

use super::get;
use super::node::{ANN, ROOT, TestNode, eventually, node, node_with_auth};

async fn change(node: &TestNode, user: &str, action: &str, input: Value) -> Value {
    let (status, body) = node.post(&format!("/api/exchange/{action}"), user, &input).await;
    assert_eq!(status, 200, "{action} {input}: {body}");
    serde_json::from_str(&body).expect("JSON")
}

/// `shop` routes to two queues and to `secret`, which routes back to it and to a third queue. Its
/// alternate exchange is `shop.late`.
async fn create_shop(node: &TestNode, user: &str) {
    for queue in ["shop.eu", "shop.large", "shop.lost", "payments"] {
        node.create_queue(queue).await;
    }
    for input in [
        json!({ "name": "shop", "kind": "topic", "alternate": "shop.late" }),
        json!({ "name": "shop.late", "kind": "fanout" }),
        json!({ "name": "secret", "kind": "fanout" }),
    ] {
        change(node, user, "create", input).await;
    }
    for (source, kind, name, key, filter) in [
        ("shop", "queue", "shop.eu", "eu.#", None),
        ("shop", "queue", "shop.large", "eu.*", Some("body.price > 100")),
        ("shop", "exchange", "secret", "*.paid", None),
        ("secret", "exchange", "shop", "", None),
        ("secret", "queue", "payments", "", None),
        ("shop.late", "queue", "shop.lost", "", None),
    ] {
        let to = json!({ "kind": kind, "name": name });
        let input = json!({ "source": source, "to": to, "key": key, "filter": filter });
        change(node, user, "bind", input).await;
    }
}

/// Returns bindings or steps as `source>destination`, sorted.
fn edges(list: &Value) -> Vec<String> {
    let text = |value: &Value| value.as_str().expect("a name").to_owned();
    let edge = |it: &Value| format!("{}>{}", text(&it["source"]), text(&it["to"]["name"]));
    let mut all: Vec<String> = list.as_array().expect("a list").iter().map(edge).collect();
    all.sort();
    all
}

#[tokio::test]
async fn preview_follows_filters_cycles_and_alternates_and_stores_nothing() {
    let node = node(AccessOptions::default()).await;
    create_shop(&node, "").await;
    let preview =
        async |query: &str| node.view(&format!("/api/exchange/route?name={query}"), "").await;

    let paid = preview("shop&key=eu.paid&body=%7B%22price%22:120%7D").await;
    let expected =
        ["secret>payments", "secret>shop", "shop>secret", "shop>shop.eu", "shop>shop.large"];
    assert_eq!(edges(&paid["steps"]), expected);
    assert_eq!((&paid["destinations"], &paid["filter_errors"]), (&json!(3), &json!(0)));
    let cheap = preview("shop&key=eu.sent&body=%7B%22price%22:5%7D").await;
    assert_eq!(edges(&cheap["steps"]), ["shop>shop.eu"]);
    let other = preview("shop&key=us").await;
    assert_eq!(edges(&other["steps"]), ["shop.late>shop.lost", "shop>shop.late"]);
    assert_eq!(other["steps"][0]["is_alternate"], true);
    assert_eq!(preview("amq.topic&key=us").await["destinations"], 0);

    let message = json!({ "value": "{\"price\":120}" });
    let input = json!({ "name": "shop", "routing_key": "eu.paid", "message": message });
    assert_eq!(change(&node, "", "publish", input).await["copies"], 3);
    for (queue, sent) in [("shop.eu", 1), ("shop.large", 1), ("payments", 1), ("shop.lost", 0)] {
        let figures = node.session().describe_processing(queue).await.expect("the queue exists");
        assert_eq!(figures.sent, sent, "{queue}");
    }
}

#[tokio::test]
async fn graph_has_each_binding_once_and_follows_changes() {
    let node = node(AccessOptions::default()).await;
    create_shop(&node, "").await;
    let graph = node.view("/api/exchange?name=shop", "").await;
    assert_eq!(edges(&graph["bindings"]).len(), 6, "{graph}");
    let late = node.view("/api/exchange?name=shop.late", "").await;
    assert_eq!(late["exchanges"][0]["name"], "shop", "it is a source, as the alternate's owner");

    let found = node.view("/api/exchange?name=shop&search=LARGE", "").await;
    assert_eq!(edges(&found["bindings"]), ["shop.late>shop.lost", "shop>shop.large"]);
    let id = &found["bindings"][0]["id"];
    for (source, removed) in [("secret", false), ("shop", true), ("shop", false)] {
        let input = json!({ "source": source, "id": id });
        assert_eq!(change(&node, "", "unbind", input).await["removed"], removed);
    }
    change(&node, "", "delete", json!({ "name": "secret" })).await;
    let list = node.view("/api/exchanges?search=shop", "").await;
    assert_eq!((&list["total"], &list["rows"][0]["bindings"]), (&json!(2), &json!(1)), "{list}");
}

#[tokio::test]
async fn graph_is_bounded_and_search_finds_the_rest() {
    let node = node(AccessOptions::default()).await;
    node.create_queue("jobs").await;
    change(&node, "", "create", json!({ "name": "wide", "kind": "direct" })).await;
    let session = node.session();
    // More than one chunk of a scan.
    for batch in 0..11 {
        let bind = |at: u32| {
            session.bind(BindingSpec {
                source: "wide".to_owned(),
                to: BindingTarget::Queue("jobs".to_owned()),
                key: format!("key-{:04}", batch * 100 + at),
                syntax: PatternSyntax::Amqp,
                arguments: Vec::new(),
                filter: None,
                labels: Labels::new(),
            })
        };
        futures_util::future::try_join_all((0..100).map(bind)).await.expect("bindings are valid");
    }
    let graph = node.view("/api/exchange?name=wide", "").await;
    assert_eq!(edges(&graph["bindings"]).len(), 50);
    assert_eq!(graph["exchanges"][0]["bindings"], 1_100);
    for key in ["key-0999", "key-1000", "key-1099"] {
        let found = node.view(&format!("/api/exchange?name=wide&search={key}"), "").await;
        assert_eq!(edges(&found["bindings"]).len(), 1, "{key}");
        assert_eq!(found["bindings"][0]["key"], key);
    }
}

#[tokio::test]
async fn a_truncated_path_says_so_and_keeps_its_exchanges() {
    let node = node(AccessOptions::default()).await;
    for name in ["wide", "next"] {
        change(&node, "", "create", json!({ "name": name, "kind": "fanout" })).await;
    }
    let bind = async |kind: &str, name: &str| {
        let input = json!({ "source": "wide", "to": { "kind": kind, "name": name } });
        change(&node, "", "bind", input).await;
    };
    for at in 0..100 {
        let name = format!("jobs-{at}");
        node.create_queue(&name).await;
        bind("queue", &name).await;
    }
    let preview = async || node.view("/api/exchange/route?name=wide", "").await;
    assert_eq!(preview().await["is_truncated"], false);
    bind("exchange", "next").await;
    let path = preview().await;
    let shown = json!([path["is_truncated"], path["destinations"], path["steps"][0]["to"]["name"]]);
    assert_eq!(shown, json!([true, 100, "next"]));
}

#[tokio::test]
async fn objects_that_the_user_may_not_describe_are_not_named() {
    let (node, _dir) = node_with_auth().await;
    create_shop(&node, ROOT).await;
    node.create_user("ann", "correct horse", &[]).await;
    for kind in [Kind::Queue, Kind::Exchange] {
        let rule = Rule {
            subject: RuleSubject::User("ann".to_owned()),
            allow: true,
            rights: Rights::of(&[Right::Describe]),
            kind: Some(kind),
            names: ResourceNames::Prefix("shop".to_owned()),
        };
        node.session().add_rule(rule).await.expect("rule is added");
    }
    let status = async |path: &str| get(node.address, path, ANN).await.0[9..12].to_owned();
    eventually("the rules apply", async || status("/api/exchange?name=shop").await == "200").await;

    assert_eq!(node.names("/api/exchanges", ANN).await, ["shop", "shop.late"]);
    let graph = node.view("/api/exchange?name=shop", ANN).await;
    assert_eq!(graph["can"], json!({ "bind": false, "publish": false, "delete": false }));
    let path = node.view("/api/exchange/route?name=shop&key=eu.paid", ANN).await;
    assert_eq!(edges(&path["steps"]), ["shop>shop.eu"]);
    assert_eq!((&path["destinations"], &path["has_hidden"]), (&json!(1), &json!(true)));
    for text in [graph.to_string(), path.to_string()] {
        assert!(!text.contains("secret") && !text.contains("payments"), "{text}");
    }
    for path in ["/api/exchange?name=secret", "/api/exchange/route?name=secret"] {
        assert_eq!(status(path).await, "403", "{path}");
    }
}

#[tokio::test]
async fn invalid_requests_are_rejected() {
    let node = node(AccessOptions::default()).await;
    let long_key = format!("/route?name=amq.topic&key={}", "k".repeat(256));
    for (query, status) in [
        ("?name=nothing", "404"),
        ("/route?name=nothing", "404"),
        ("/route?name=amq.topic&headers=color", "400"),
        (long_key.as_str(), "400"),
    ] {
        let (head, body) = get(node.address, &format!("/api/exchange{query}"), "").await;
        assert_eq!(&head[9..12], status, "{query}: {body}");
    }
    for (action, input) in [
        ("create", json!({ "name": "a", "kind": "round-robin" })),
        ("create", json!({ "name": "a", "kind": "topic", "hash_header": "h" })),
        ("bind", json!({ "source": "amq.topic", "to": { "kind": "group", "name": "a" } })),
        ("unbind", json!({ "source": "amq.topic", "id": "first" })),
    ] {
        let (status, body) = node.post(&format!("/api/exchange/{action}"), "", &input).await;
        assert_eq!(status, 400, "{input}: {body}");
    }
}
