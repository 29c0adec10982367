//! Tests of the routes for event stores and streams.

use kontiki_broker::access::Options as AccessOptions;
use kontiki_broker::events::event::NewEvent;
use kontiki_broker::events::request::{Append, Expected, LimitChanges};
use serde_json::{Value, json};

use super::get;
use super::node::{ANN, ROOT, TestNode, eventually, node, node_in_mode, node_with_auth};
use crate::Mode;

async fn append(node: &TestNode, stream: &str, event_type: &str, data: &str, count: usize) {
    let event = NewEvent {
        stream: stream.to_owned(),
        event_type: event_type.to_owned(),
        data: data.to_owned().into(),
        tags: vec![format!("of:{stream}")],
        ..NewEvent::default()
    };
    let append = Append { events: vec![event; count], ..Append::default() };
    let results = node.session().append_events("", vec![append]).await.expect("the store exists");
    assert!(results[0].is_ok(), "{results:?}");
}

/// Returns the number of rows, the first row's `field`, and the progress of a step.
async fn step(node: &TestNode, path: &str, field: &str) -> Value {
    let step = node.view(path, "").await;
    let rows = step["rows"].as_array().expect("a list").len();
    json!([rows, step["rows"][0][field], step["scanned"], step["remaining"], step["next"]])
}

async fn status(node: &TestNode, path: &str, headers: &str) -> String {
    get(node.address, path, headers).await.0[9..12].to_owned()
}

#[tokio::test]
async fn reading_does_not_create_the_default_store() {
    let node = node(AccessOptions::default()).await;
    node.create_topic("orders").await;
    assert_eq!(node.view("/api/events", "").await["rows"], json!([]));
    assert_eq!(node.view("/api/stream?name=a", "").await["status"], "not_found");
    assert_eq!(node.view("/api/events/stores", "").await["stores"], json!([]));
    for (path, expected) in [
        ("events?store=other", "404"),
        ("events?store=orders", "400"),
        ("events?cursor=-1", "400"),
        ("stream/events?name=a&order=up", "400"),
        ("stream/download?name=a&revision=0&part=data", "404"),
    ] {
        assert_eq!(status(&node, &format!("/api/{path}"), "").await, expected, "{path}");
    }
}

#[tokio::test]
async fn events_are_filtered_and_paged_in_both_directions() {
    let node = node(AccessOptions::default()).await;
    append(&node, "order-1", "Placed", "{}", 60).await;
    append(&node, "cart-1", "Added", "{}", 2).await;
    for (path, expected) in [
        ("events", json!([50, "62", 50, 12, "12"])),
        ("events?cursor=12", json!([12, "12", 12, 0, null])),
        ("events?prefix=cart-", json!([2, "62", 62, 0, null])),
        ("events?type=Added&prefix=order-", json!([0, null, 62, 0, null])),
        ("events?tag=of:cart-1", json!([2, "62", 62, 0, null])),
    ] {
        assert_eq!(step(&node, &format!("/api/{path}"), "position").await, expected, "{path}");
    }
    for (query, expected) in [
        ("order=oldest", json!([50, "0", 50, 10, "50"])),
        ("cursor=50", json!([10, "50", 10, 0, null])),
        ("order=newest", json!([50, "59", 50, 10, "9"])),
    ] {
        let path = format!("/api/stream/events?name=order-1&{query}");
        assert_eq!(step(&node, &path, "revision").await, expected, "{query}");
    }
}

#[tokio::test]
async fn a_stream_shows_its_limits_and_large_events_are_downloads() {
    let node = node(AccessOptions::default()).await;
    let (session, data) = (node.session(), "x".repeat(100_000));
    append(&node, "a", "Scanned", &data, 3).await;
    let changes = LimitChanges { count_max: Some(1), ..LimitChanges::default() };
    session.alter_stream("", "a", changes).await.expect("the limit is set");
    let state = node.view("/api/stream?name=a", "").await;
    let shown = json!([state["revision"], state["first_revision"], state["count_max"]]);
    assert_eq!(shown, json!(["2", "2", "1"]));

    let (_, timeline) = get(node.address, "/api/stream/events?name=a", "").await;
    assert!(timeline.contains(r#""is_truncated":true"#) && timeline.len() < 10_000);
    let download = |revision| format!("/api/stream/download?name=a&part=data&revision={revision}");
    assert_eq!(get(node.address, &download(2), "").await.1, data);
    assert_eq!(status(&node, &download(1), "").await, "404");

    session.delete_stream("", "a", Expected::Any, true).await.expect("the stream is deleted");
    assert_eq!(node.view("/api/stream?name=a", "").await["status"], "tombstoned");
}

#[tokio::test]
async fn events_need_the_read_mode_and_the_read_right() {
    let restricted = node_in_mode(AccessOptions::default(), Mode::Status).await;
    let (node, _dir) = node_with_auth().await;
    append(&node, "a", "Placed", "{}", 1).await;
    node.create_user("ann", "correct horse", &[]).await;
    let can_log_in = async || status(&node, "/api/events/stores", ANN).await == "200";
    eventually("the user exists", can_log_in).await;
    assert_eq!(node.view("/api/events/stores", ANN).await["stores"], json!([]));
    assert_eq!(node.view("/api/events/stores", ROOT).await["stores"][0]["name"], "_events");
    let download = "stream/download?name=a&revision=0&part=data";
    for path in ["events", "stream?name=a", "stream/events?name=a", download] {
        let path = format!("/api/{path}");
        assert_eq!(status(&node, &path, ROOT).await, "200", "{path}");
        assert_eq!(status(&node, &path, ANN).await, "403", "{path}");
        assert_eq!(status(&restricted, &path, "").await, "403", "{path}");
    }
}
