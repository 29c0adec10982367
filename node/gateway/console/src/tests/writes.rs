//! Tests of every route that makes a change or shows message contents. The files in `writes` have
//! a line `PATH JSON` for each change, in an order in which an administrator's requests succeed.

use std::collections::BTreeSet;

use kontiki_broker::access::Options as AccessOptions;
use kontiki_broker::testing::AuditFile;
use serde_json::{Value, json};

use super::node::{ANN, ROOT, TestNode, node, node_in_mode};
use super::{get, send, transactions};
use crate::{Mode, views};

const SCRIPTS: [&str; 7] = [
    include_str!("writes/access.txt"),
    include_str!("writes/connections.txt"),
    include_str!("writes/exchanges.txt"),
    include_str!("writes/groups.txt"),
    include_str!("writes/queue.txt"),
    include_str!("writes/topic.txt"),
    include_str!("writes/transactions.txt"),
];

fn paths(needs: Mode) -> BTreeSet<String> {
    let routes = views::routes().filter(|route| route.needs == needs);
    routes.map(|route| format!("/api/{}", route.path)).collect()
}

/// Starts a node with the administrator `root`, the reader `ann`, and the objects that the scripts
/// refer to. Also returns the id of a prepared transaction.
async fn prepared_node(audit: &AuditFile) -> (TestNode, String) {
    let node = node_in_mode(audit.options(), Mode::Auto).await;
    node.create_user("root", "correct horse", &["administrator"]).await;
    node.create_user("ann", "correct horse", &["reader"]).await;
    node.create_queue("jobs").await;
    node.create_queue("other").await;
    node.create_topic("orders").await;
    node.send("jobs", 1).await;
    let transaction = transactions::prepare(&node, "key").await;
    (node, transaction)
}

#[tokio::test]
async fn a_reader_is_refused_every_change_and_each_outcome_is_audited() {
    let mut tested = BTreeSet::new();
    for script in SCRIPTS {
        let mut audit = AuditFile::default();
        let (node, transaction) = prepared_node(&audit).await;
        for line in script.replace("$PREPARED", &transaction).lines() {
            let (path, input) = line.split_once(' ').expect("a path and a body");
            let input: Value = serde_json::from_str(input).expect("JSON");
            audit.take(&node.broker);
            let (status, body) = node.post(path, ANN, &input).await;
            assert_eq!(status, 403, "{line}: {body}");
            let entries = audit.take(&node.broker);
            let is_denial = |entry: &String| entry.starts_with("ann") && entry.contains("denied");
            assert!(entries.iter().any(is_denial), "{line}: {entries:?}");
            assert_eq!(node.post(path, "", &input).await.0, 401, "{line}");
            let (status, body) = node.post(path, ROOT, &input).await;
            assert_eq!(status, 200, "{line}: {body}");
            let entries = audit.take(&node.broker);
            let is_audited = entries.iter().any(|entry| entry.starts_with("root"));
            assert!(is_audited || path == "/api/group/preview-reset", "{line}: {entries:?}");
            tested.insert(path.to_owned());
        }
    }
    assert_eq!(tested, paths(Mode::Full), "every change needs a line in src/tests/writes");
}

#[tokio::test]
async fn without_logins_contents_and_changes_are_off_by_default() {
    let node = node_in_mode(AccessOptions::default(), Mode::Auto).await;
    for path in paths(Mode::Read) {
        let (head, body) = get(node.address, &path, "").await;
        assert!(head.starts_with("HTTP/1.1 403 ") && body.contains("console.mode"), "{path}");
    }
    for path in paths(Mode::Full) {
        let (status, body) = node.post(&path, "", &Value::Null).await;
        assert!(status == 403 && body.contains("console.mode"), "{path}: {body}");
    }
    let session = node.view("/api/session", "").await;
    assert!(session["read_refusal"].is_string() && session["write_refusal"].is_string());
}

#[tokio::test]
async fn requests_that_another_site_can_cause_change_nothing() {
    let node = node(AccessOptions::default()).await;
    node.create_queue("jobs").await;
    let status = async |method: &str, headers: &str| {
        let request = format!(
            "{method} /api/queue/delete HTTP/1.1\r\n{headers}\r\nConnection: close\r\n\
             Content-Length: 15\r\n\r\n{{\"name\":\"jobs\"}}"
        );
        let response = send(node.address, &request).await;
        assert!(!response.contains("access-control-"), "{response}");
        response[9..12].to_owned()
    };
    let json = "Content-Type: application/json";
    for (method, headers, expected) in [
        ("GET", format!("Host: localhost\r\n{json}"), "405"),
        ("OPTIONS", "Host: localhost\r\nOrigin: http://other.example".to_owned(), "405"),
        ("POST", "Host: localhost\r\nContent-Type: text/plain".to_owned(), "415"),
        ("POST", format!("Host: localhost\r\nOrigin: http://other.example\r\n{json}"), "403"),
        ("POST", format!("Host: other.example\r\nOrigin: http://other.example\r\n{json}"), "403"),
    ] {
        assert_eq!(status(method, &headers).await, expected, "{method} {headers}");
        assert!(node.session().queue_info("jobs").is_ok());
    }
    assert_eq!(status("POST", &format!("Host: localhost\r\n{json}")).await, "200");
    assert!(node.session().queue_info("jobs").is_err());
}

#[tokio::test]
async fn the_values_of_a_request_and_the_length_of_an_error_are_limited() {
    let node = node(AccessOptions::default()).await;
    node.create_queue("jobs").await;
    let input = json!({ "name": "jobs", "reset": vec![""; 50_000] });
    let (status, body) = node.post("/api/queue/alter", "", &input).await;
    assert!(status == 400 && body.contains("is 50001, expected at most 50000"), "{body}");

    let input = json!({ "name": "jobs", "content": { "value": "\",".repeat(110_000) } });
    assert_eq!(node.post("/api/queue/send", "", &input).await.0, 200, "a text is one value");

    let input = json!({ "name": "x".repeat(100_000) });
    let (status, body) = node.post("/api/topic/delete", "", &input).await;
    assert!(status >= 400 && body.len() < 5_000, "{status}: {} bytes", body.len());
}
