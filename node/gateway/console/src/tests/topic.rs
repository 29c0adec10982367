//! Tests of the topic page's routes.

use bytes::Bytes;
use kontiki_broker::Routing;
use kontiki_broker::access::{
    Kind, Options as AccessOptions, ResourceNames, Right, Rights, Rule, RuleSubject,
};
use kontiki_broker::produce::{self, Acks, Compression, Data, PartitionRecords, Record, RecordSet};
use kontiki_broker::schemas::{Definition, Format, Registration};
use serde_json::{Value, json};

use super::node::{ANN, ROOT, TestNode, eventually, node, node_with_auth};
use super::*;

const TIME_MS: i64 = 1_699_999_000_000;

/// Returns the record with the value `{"n":N}`, the key `kM` with M = N mod 100, and the time N.
fn numbered(number: i64) -> Record {
    let (key, value) = (format!("k{}", number % 100), format!(r#"{{"n":{number}}}"#));
    let (key, value) = (Some(key.into()), Some(value.into()));
    Record { key, value, headers: Vec::new(), timestamp_ms: TIME_MS + number }
}

async fn produce(node: &TestNode, partition: u32, records: Vec<Record>) {
    let data = Data::Records(RecordSet { records, compression: Compression::None, producer: None });
    let request = produce::Request {
        acks: Acks::Quorum,
        timeout: Duration::from_secs(30),
        routing: Routing::Forward,
        partitions: vec![PartitionRecords { topic: "orders".to_owned(), partition, data }],
    };
    let results = node.session().produce(request).unwrap().await;
    assert!(results[0].is_ok(), "{results:?}");
}

/// Starts a node whose topic has the records 0 to 599: even ones in partition 0, odd ones in 1.
async fn filled() -> TestNode {
    let node = node(AccessOptions::default()).await;
    node.create_topic("orders").await;
    for partition in 0..2_u32 {
        let records = (i64::from(partition)..600).step_by(2).map(numbered).collect();
        produce(&node, partition, records).await;
    }
    node
}

async fn part(node: &TestNode, query: &str, cursor: &Value) -> Value {
    let cursor = cursor.as_str().unwrap_or_default();
    node.view(&format!("/api/topic/records?name=orders&{query}&cursor={cursor}"), "").await
}

fn numbers(part: &Value) -> Vec<i64> {
    let rows = part["rows"].as_array().unwrap();
    assert!(rows.len() <= 50);
    rows.iter().map(|row| row["time_ms"].as_i64().unwrap() - TIME_MS).collect()
}

/// Returns the numbers of all records that a scan finds from `cursor` on.
async fn scan(node: &TestNode, query: &str, mut cursor: Value) -> Vec<i64> {
    let mut all = Vec::new();
    for _ in 0..1_000 {
        let part = part(node, query, &cursor).await;
        all.extend(numbers(&part));
        cursor = part["next"].clone();
        if cursor.is_null() {
            return all;
        }
    }
    panic!("the scan {query} does not end");
}

fn sorted(mut numbers: Vec<i64>) -> Vec<i64> {
    numbers.sort_unstable();
    numbers
}

#[tokio::test]
async fn a_scan_finds_each_selected_record_once() {
    let node = filled().await;
    let from_time = format!("from=time&time_ms={}", TIME_MS + 555);
    for (query, expected) in [
        ("from=newest", (0..600).collect::<Vec<i64>>()),
        ("from=oldest", (0..600).collect()),
        ("from=offset&offset=298", (596..600).collect()),
        ("from=offset&offset=5000", Vec::new()),
        (from_time.as_str(), (555..600).collect()),
        ("from=time&time_ms=1800000000000", Vec::new()),
        ("key=k7", (7..600).step_by(100).collect()),
        ("filter=body.n%3C120", (0..120).collect()),
        ("from=oldest&partition=1&filter=body.n%3E594", vec![595, 597, 599]),
    ] {
        assert_eq!(sorted(scan(&node, query, Value::Null).await), expected, "{query}");
    }
    let newest_first: Vec<i64> = (0..300).rev().map(|half| 2 * half).collect();
    assert_eq!(scan(&node, "partition=0", Value::Null).await, newest_first);
}

#[tokio::test]
async fn a_scan_ignores_later_records_and_survives_deletions() {
    let node = filled().await;
    let query = "from=oldest&partition=0";
    let first = part(&node, query, &Value::Null).await;
    produce(&node, 0, vec![numbered(600)]).await;
    let purge = json!({ "name": "orders", "partition": 0, "before": "298" });
    assert_eq!(node.post("/api/topic/purge", "", &purge).await.0, 200);
    assert_eq!(scan(&node, query, first["next"].clone()).await, [596, 598]);
    let second = part(&node, query, &first["next"]).await;
    assert_eq!(first["deleted"], 0);
    assert_eq!(second["deleted"], 298 - numbers(&first).len());
}

#[tokio::test]
async fn a_scan_reaches_partitions_beyond_the_first_cursor() {
    let node = filled().await;
    node.session().add_partitions("orders", 205, false).await.unwrap();
    produce(&node, 204, vec![numbered(607)]).await;
    let expected: Vec<i64> = (7..700).step_by(100).collect();
    assert_eq!(sorted(scan(&node, "key=k7", Value::Null).await), expected);
}

#[tokio::test]
async fn a_backward_scan_passes_windows_that_exceed_its_budget() {
    let node = node(AccessOptions::default()).await;
    node.create_topic("orders").await;
    let value = Some(Bytes::from(vec![b'x'; 1_000_000]));
    for number in 0..80 {
        produce(&node, 0, vec![Record { value: value.clone(), ..numbered(number) }]).await;
    }
    assert_eq!(scan(&node, "", Value::Null).await, (0..80).rev().collect::<Vec<i64>>());
}

#[tokio::test]
async fn a_live_scan_shows_or_counts_each_new_record() {
    let node = filled().await;
    let mut last = part(&node, "from=live", &Value::Null).await;
    assert_eq!(numbers(&last), [0; 0]);
    produce(&node, 1, (600..1_000).map(numbered).collect()).await;
    let (mut shown, mut skipped) = (Vec::new(), 0);
    while !shown.contains(&999) {
        last = part(&node, "from=live", &last["next"]).await;
        assert_ne!(last["scanned"], 0);
        shown.extend(numbers(&last));
        skipped += last["skipped"].as_u64().unwrap();
    }
    assert!(skipped >= 300);
    assert_eq!(shown.len() as u64 + skipped, 400);
    assert_eq!(numbers(&part(&node, "from=live", &last["next"]).await), [0; 0]);
}

#[tokio::test]
async fn a_live_scan_follows_added_partitions() {
    let node = filled().await;
    let first = part(&node, "from=live", &Value::Null).await;
    node.session().add_partitions("orders", 3, false).await.unwrap();
    produce(&node, 2, vec![numbered(600)]).await;
    assert_eq!(numbers(&part(&node, "from=live", &first["next"]).await), [600]);
}

#[tokio::test]
async fn invalid_requests_are_refused() {
    let node = filled().await;
    node.create_queue("jobs").await;
    for (path, status) in [
        ("topic?name=jobs", 404),
        ("topic/records?name=jobs", 404),
        ("topic/records?name=orders&partition=2", 404),
        ("topic/records?name=orders&cursor=x", 400),
        ("topic/records?name=orders&from=offset", 400),
        ("topic/records?name=orders&filter=body.n%3C", 400),
        ("topic/record?name=orders&partition=0&offset=300", 404),
    ] {
        let (head, body) = get(node.address, &format!("/api/{path}"), "").await;
        assert!(head.starts_with(&format!("HTTP/1.1 {status} ")), "{path}: {head} {body}");
    }
    let purge = json!({ "name": "orders", "before": "5" });
    assert_eq!(node.post("/api/topic/purge", "", &purge).await.0, 400);
    assert_eq!(node.view("/api/topic?name=orders", "").await["records"], 600);
}

async fn allow(node: &TestNode, right: Right, kind: Kind) {
    let rule = Rule {
        subject: RuleSubject::User("ann".to_owned()),
        allow: true,
        rights: Rights::of(&[right]),
        kind: Some(kind),
        names: ResourceNames::Prefix("orders".to_owned()),
    };
    node.session().add_rule(rule).await.unwrap();
}

#[tokio::test]
async fn records_and_schemas_each_need_the_right_to_read() {
    let (node, _dir) = node_with_auth().await;
    node.create_topic("orders").await;
    let schema = Definition::new(Format::Avro, r#""string""#);
    let version = node.session().register_schema(Registration::new("orders-value", schema)).await;
    let value = [&[0][..], &version.unwrap().id.to_be_bytes(), b"\x04hi"].concat();
    produce(&node, 0, vec![Record { value: Some(value.into()), ..numbered(0) }]).await;
    node.create_user("ann", "correct horse", &[]).await;
    let status = async |path: &str| get(node.address, path, ANN).await.0[9..12].to_owned();
    let topic = "/api/topic?name=orders";
    let record = "/api/topic/record?name=orders&partition=0&offset=0";

    allow(&node, Right::Describe, Kind::Topic).await;
    eventually("ann sees the topic", async || status(topic).await == "200").await;
    assert_eq!(node.view(topic, ANN).await["can"]["read"], false);
    let download = record.replace("record", "download");
    for path in [record, &download, "/api/topic/records?name=orders"] {
        assert_eq!(status(path).await, "403", "{path}");
    }

    allow(&node, Right::Read, Kind::Topic).await;
    eventually("ann reads the record", async || status(record).await == "200").await;
    assert_eq!(node.view(record, ANN).await["value"]["format"], "hex");
    assert_eq!(node.view(record, ROOT).await["value"]["text"], r#""hi""#);
}
