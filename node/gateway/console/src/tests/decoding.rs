//! Tests of sending with a schema, and of filters and searches on decoded messages.

use kontiki_broker::access::{Kind, ResourceNames, Right, Rights, Rule, RuleSubject};
use kontiki_broker::events::event::NewEvent;
use kontiki_broker::events::request::Append;
use kontiki_broker::schemas::{Definition, Format, Registration};
use serde_json::{Value, json};

use super::get;
use super::node::{ANN, ROOT, TestNode, eventually, node_with_auth};

const AVRO: &str = r#"{"type":"record","name":"Order","fields":[{"name":"total","type":
    {"type":"bytes","logicalType":"decimal","precision":9,"scale":2}}]}"#;
const PROTOBUF: &str = "syntax = 'proto3'; message Job { int64 total = 1; }";
const READABLE: &str = "Kontiki-Preview: readable\r\n";

async fn register(node: &TestNode, subject: &str, format: Format, text: &str) -> u32 {
    let registration = Registration::new(subject, Definition::new(format, text));
    node.session().register_schema(registration).await.expect("the schema is valid").id
}

async fn change(node: &TestNode, path: &str, input: Value) {
    let (status, text) = node.post(&format!("/api/{path}"), ROOT, &input).await;
    assert_eq!(status, 200, "{text}");
}

/// Returns the contents that one part of a scan shows, separated by spaces.
async fn found(node: &TestNode, user: &str, path: &str, criteria: &[(&str, &str)]) -> String {
    let query = serde_urlencoded::to_string(criteria).expect("pairs of text");
    let part = node.view(&format!("/api/{path}&{query}"), &format!("{user}{READABLE}")).await;
    let rows = part["rows"].as_array().expect("a list").iter();
    let texts = rows.filter_map(|row| row.get("value").or(row.get("body"))?["text"].as_str());
    texts.collect::<Vec<_>>().join(" ")
}

#[tokio::test]
async fn records_are_sent_and_found_with_the_schemas_that_the_user_may_read() {
    let (node, _dir) = node_with_auth().await;
    node.create_topic("orders").await;
    register(&node, "orders-value", Format::Avro, AVRO).await;
    register(&node, "orders-key", Format::Avro, r#""string""#).await;
    let input = |content| json!({ "name": "orders", "partition": 0, "content": content });
    let (small, large) = (r#"{"total":19.99}"#, r#"{"total":100.50}"#);
    for content in [
        json!({ "key": "17", "value": small, "encoding": "auto" }),
        json!({ "key": "ann", "value": large, "encoding": "auto" }),
        json!({ "value": "Timed out" }),
    ] {
        change(&node, "topic/send", input(content)).await;
    }
    let (status, text) = node
        .post("/api/topic/send", ROOT, &input(json!({ "value": "{}", "encoding": "auto" })))
        .await;
    assert!(status == 400 && text.contains("/total") && text.contains("orders-value"), "{text}");
    let path = "topic/records?name=orders";
    for (criteria, expected) in [
        (&[("filter", "body.total > 100")][..], large),
        (&[("filter", r#"{"total":[19.99]}"#), ("language", "body-policy")], small),
        (&[("text", "19.99")], small),
        (&[("text", "\"ANN\"")], large),
        (&[("text", "timed")], "Timed out"),
        (&[("text", "19.99"), ("filter", "body.total > 100")], ""),
        (&[("key", "17")], small),
    ] {
        assert_eq!(found(&node, ROOT, path, criteria).await, expected, "{criteria:?}");
    }

    node.create_user("ann", "correct horse", &[]).await;
    for (kind, rights) in
        [(Kind::Topic, &[Right::Read, Right::Write][..]), (Kind::Subject, &[Right::Describe])]
    {
        let (subject, names) =
            (RuleSubject::User("ann".into()), ResourceNames::Prefix("orders".into()));
        let rule =
            Rule { subject, allow: true, rights: Rights::of(rights), kind: Some(kind), names };
        node.session().add_rule(rule).await.unwrap();
    }
    let applies =
        async || get(node.address, "/api/form/schemas?name=orders", ANN).await.1.contains("Avro");
    eventually("the rules take effect", applies).await;
    assert_eq!(found(&node, ANN, path, &[("filter", "has(body.total)")]).await, "");
    assert_eq!(
        node.post("/api/topic/send", ANN, &input(json!({ "value": small, "encoding": "auto" })))
            .await
            .0,
        403
    );
}

#[tokio::test]
async fn a_redrive_moves_the_decoded_messages_that_a_scan_shows() {
    let (node, _dir) = node_with_auth().await;
    register(&node, "job", Format::Protobuf, PROTOBUF).await;
    change(
        &node,
        "queue/create",
        json!({ "name": "jobs", "settings": { "schema_subject": "job" } }),
    )
    .await;
    node.create_queue("large").await;
    change(&node, "exchange/create", json!({ "name": "all", "kind": "fanout" })).await;
    change(
        &node,
        "exchange/bind",
        json!({ "source": "all", "to": { "kind": "queue", "name": "jobs" } }),
    )
    .await;
    let [none, large, larger] = [0, 150, 250].map(|total| json!({ "total": total }).to_string());
    change(
        &node,
        "exchange/publish",
        json!({ "name": "all", "message": { "value": large, "encoding": "auto" } }),
    )
    .await;
    for value in [&none, &larger] {
        let content = json!({ "value": value, "encoding": "auto" });
        change(&node, "queue/send", json!({ "name": "jobs", "content": content })).await;
    }
    let (path, filter) = ("queue/messages?name=jobs", "body.total > 100 && search('15')");
    assert_eq!(found(&node, ROOT, path, &[("filter", "body.total == 0")]).await, none);
    assert_eq!(found(&node, ROOT, path, &[("filter", filter)]).await, large);
    change(&node, "queue/redrive", json!({ "name": "jobs", "target": "large", "filter": filter }))
        .await;
    let has_moved = async || found(&node, ROOT, path, &[]).await == format!("{none} {larger}");
    eventually("only the match has left", has_moved).await;
    assert_eq!(found(&node, ROOT, "queue/messages?name=large", &[]).await, large);
}

#[tokio::test]
async fn validated_json_stays_plain_unless_the_id_is_requested() {
    let (node, _dir) = node_with_auth().await;
    register(&node, "job", Format::Json, r#"{"type":"object"}"#).await;
    change(
        &node,
        "queue/create",
        json!({ "name": "jobs", "settings": { "schema_subject": "job" } }),
    )
    .await;
    for content in [
        json!({ "value": "{}", "encoding": "auto" }),
        json!({ "value": "{}", "encoding": "schema" }),
    ] {
        change(&node, "queue/send", json!({ "name": "jobs", "content": content })).await;
    }
    let rows = &node.view("/api/queue/messages?name=jobs", ROOT).await["rows"];
    assert_eq!([&rows[0]["body"]["format"], &rows[1]["body"]["format"]], ["json", "decoded"]);
}

#[tokio::test]
async fn a_filtered_scan_of_events_continues_without_a_gap() {
    let (node, _dir) = node_with_auth().await;
    let id = register(&node, "job", Format::Protobuf, PROTOBUF).await;
    let event = |total: u8| NewEvent {
        stream: "order-1".to_owned(),
        event_type: "Placed".to_owned(),
        content_type: "application/octet-stream".to_owned(),
        data: [&[0][..], &id.to_be_bytes(), &[0, 8, total]].concat().into(),
        ..NewEvent::default()
    };
    let append = Append { events: (1..=120).map(event).collect(), ..Append::default() };
    assert!(node.session().append_events("", vec![append]).await.unwrap()[0].is_ok());
    let path = "/api/events?text=placed&filter=body.total%3C%3D51";
    let first = node.view(path, &format!("{ROOT}{READABLE}")).await;
    assert_eq!(first["rows"][49]["data"]["text"], r#"{"total":2}"#);
    let last = node.view(&format!("{path}&cursor={}", first["next"].as_str().unwrap()), ROOT).await;
    assert_eq!(
        json!([first["scanned"], last["rows"][0]["position"], last["next"]]),
        json!([119, "1", null])
    );
    assert_eq!(node.view("/api/events?text=shipped", ROOT).await["rows"], json!([]));
}

#[tokio::test]
async fn a_negated_search_does_not_select_what_cannot_be_decoded() {
    let (node, _dir) = node_with_auth().await;
    assert_eq!(register(&node, "job", Format::Protobuf, PROTOBUF).await, 1);
    node.create_queue("jobs").await;
    for value in ["\0\0\0\0\x01\0\x08", "open"] {
        let content = json!({ "value": value, "encoding": "auto" });
        change(&node, "queue/send", json!({ "name": "jobs", "content": content })).await;
    }
    let criteria = [("filter", "!search('paid')")];
    assert_eq!(found(&node, ROOT, "queue/messages?name=jobs", &criteria).await, "open");
}

#[tokio::test]
async fn encoding_neither_changes_a_route_nor_reaches_a_queue_without_the_schema() {
    let (node, _dir) = node_with_auth().await;
    register(&node, "jobs-value", Format::Protobuf, PROTOBUF).await;
    change(&node, "exchange/create", json!({ "name": "all", "kind": "fanout" })).await;
    let message = json!({ "value": r#"{"total":200}"#, "encoding": "auto" });
    let mut input = json!({ "name": "all", "message": message });
    for (name, reason) in [("jobs", "filter of a binding"), ("plain", "not for \"plain\"")] {
        node.create_queue(name).await;
        let to = json!({ "kind": "queue", "name": name });
        let binding = json!({ "source": "all", "to": to, "filter": "body.total > 100" });
        change(&node, "exchange/bind", binding).await;
        let (status, text) = node.post("/api/exchange/publish", ROOT, &input).await;
        assert!(status == 400 && text.contains(reason), "{text}");
    }
    input["message"]["encoding"] = "none".into();
    assert!(node.post("/api/exchange/publish", ROOT, &input).await.1.contains(r#""copies":2"#));
}

#[tokio::test]
async fn previews_are_standard_json_unless_the_readable_form_is_requested() {
    let (node, _dir) = node_with_auth().await;
    for (name, format, schema, value, standard) in [
        ("decimal", Format::Avro, AVRO, r#"{"total":19.99}"#, r#"{"total":"B88="}"#),
        ("int64", Format::Protobuf, PROTOBUF, r#"{"total":7}"#, r#"{"total":"7"}"#),
        ("zero", Format::Protobuf, PROTOBUF, r#"{"total":0}"#, "{}"),
    ] {
        register(&node, &format!("{name}-value"), format, schema).await;
        node.create_queue(name).await;
        let content = json!({ "value": value, "encoding": "auto" });
        change(&node, "queue/send", json!({ "name": name, "content": content })).await;
        let path = format!("queue/messages?name={name}");
        assert_eq!(found(&node, ROOT, &path, &[]).await, value);
        let part = node.view(&format!("/api/{path}"), ROOT).await;
        assert_eq!(part["rows"][0]["body"]["text"], standard);
    }
}
