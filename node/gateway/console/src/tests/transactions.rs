//! Tests of the routes for transactions.

use kontiki_broker::access::{
    Kind, Options as AccessOptions, ResourceNames, Right, Rights, Rule, RuleSubject,
};
use kontiki_broker::queues::NewMessage;
use kontiki_broker::transactions::unit::{IdempotencyKey, Unit, UnitWrite};
use serde_json::json;

use super::get;
use super::node::{ANN, ROOT, TestNode, eventually, node, node_with_auth};

const DECIDE: &str = "/api/transaction/decide";

/// Prepares a unit of work that sends two messages to the queue `jobs`. Returns its id.
pub(super) async fn prepare(node: &TestNode, key: &str) -> String {
    let messages = vec![NewMessage { body: vec![b'x'].into(), ..NewMessage::default() }; 2];
    let unit = Unit {
        writes: vec![UnitWrite::Send { queue: "jobs".to_owned(), messages }],
        key: Some(IdempotencyKey { name: key.to_owned(), ..IdempotencyKey::default() }),
        ..Unit::default()
    };
    node.session().prepare_unit(unit).await.expect("the unit is prepared").id.to_string()
}

#[tokio::test]
async fn a_prepared_unit_shows_its_holdings_until_it_is_decided() {
    let node = node(AccessOptions::default()).await;
    node.create_queue("jobs").await;
    let id = prepare(&node, "order-17").await;
    let view = node.view("/api/transactions", "").await;
    let row = &view["list"]["rows"][0];
    assert_eq!(json!([row["id"], row["state"], row["timeout"]]), json!([id, "prepared", null]));
    let staged = json!([{ "kind": "messages", "name": "jobs", "count": 2 }]);
    assert_eq!(row["holdings"], json!({ "rows": staged, "omitted": 0, "unavailable": [] }));

    for (input, expected) in [
        (json!({ "id": "17", "decision": "commit" }), 400),
        (json!({ "id": id, "decision": "wait" }), 400),
        (json!({ "id": "0".repeat(32), "decision": "commit" }), 404),
        (json!({ "id": id, "decision": "commit" }), 200),
    ] {
        assert_eq!(node.post(DECIDE, "", &input).await.0, expected, "{input}");
    }
    let decided = node.view(&format!("/api/transaction?id={id}"), "").await;
    assert_eq!(json!([decided["state"], decided["holdings"]["rows"]]), json!(["committed", []]));
    assert_eq!(node.view("/api/transactions", "").await["list"]["total"], 0);
}

#[tokio::test]
async fn a_kafka_transaction_holds_its_partitions_until_it_is_aborted() {
    let node = node(AccessOptions::default()).await;
    node.create_topic("orders").await;
    let session = node.session();
    let producer = session.init_transactions("billing", None, 600_000).await.expect("a producer");
    let partitions = vec![("orders".to_owned(), 0), ("orders".to_owned(), 1)];
    let added = session.add_partitions_to_transaction("billing", producer, partitions).await;
    assert!(added.expect("the producer is current").iter().all(Option::is_none));

    let view = node.view("/api/transactions", "").await;
    let row = &view["list"]["rows"][0];
    let open = json!([{ "kind": "partitions", "name": "orders", "count": 2 }]);
    assert_eq!(json!([row["is_kafka"], row["holdings"]["rows"]]), json!([true, open]));
    let (status, body) =
        node.post(DECIDE, "", &json!({ "id": row["id"], "decision": "abort" })).await;
    assert!(status == 200 && body.contains(r#""state":"aborted""#), "{body}");
}

#[tokio::test]
async fn a_reader_sees_no_hidden_names_and_cannot_decide() {
    let (node, _dir) = node_with_auth().await;
    node.create_queue("jobs").await;
    let (id, hidden) = (prepare(&node, "order-17").await, prepare(&node, "secret").await);
    node.create_user("ann", "correct horse", &[]).await;
    let rule = Rule {
        subject: RuleSubject::User("ann".to_owned()),
        allow: true,
        rights: Rights::of(&[Right::Describe]),
        kind: Some(Kind::Transaction),
        names: ResourceNames::Prefix("order-".to_owned()),
    };
    node.session().add_rule(rule).await.expect("rule is added");
    let list = async || get(node.address, "/api/transactions", ANN).await.1;
    eventually("the rule takes effect", async || list().await.contains("order-17")).await;

    let text = list().await;
    assert!(!text.contains("secret") && !text.contains("jobs"), "{text}");
    assert!(text.contains(r#""omitted":1"#) && text.contains(r#""decide":false"#), "{text}");
    let (head, _) = get(node.address, &format!("/api/transaction?id={hidden}"), ANN).await;
    assert!(head.starts_with("HTTP/1.1 403 "), "{head}");
    let input = json!({ "id": id, "decision": "abort" });
    assert_eq!(node.post(DECIDE, ANN, &input).await.0, 403);
    assert_eq!(node.post(DECIDE, ROOT, &input).await.0, 200);
}
