//! Tests `kontiki where`, and the processing figures of `kontiki queue describe`.

use kontiki_it::Cluster;
use serde_json::{Value, json};

use crate::command_line::{expect_success, kontiki};

fn run(cluster: &Cluster, line: &str) -> String {
    let arguments: Vec<_> = line.split(' ').collect();
    expect_success(&kontiki(cluster, &arguments).output().unwrap())
}

fn run_json(cluster: &Cluster, line: &str) -> Value {
    serde_json::from_str(&run(cluster, &format!("{line} --output json"))).unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn where_prints_the_timeline_of_a_dead_letter() {
    let cluster = Cluster::start_stable("where").await;
    run(&cluster, "queue create dead --set track_ms=3600000");
    run(&cluster, "queue create jobs --set track_ms=3600000 --set dead_letter=dead");
    let sent = run_json(&cluster, "queue send jobs a --header message-id=order-7");
    let id = sent["message_id"].as_str().unwrap();
    let received = run(&cluster, "queue receive jobs --consumer worker --wait 20s");
    let (_, rest) = received.split_once("receipt ").unwrap();
    let receipt = rest.split_whitespace().next().unwrap();
    run(&cluster, &format!("queue reject jobs {receipt} --error-class bad --error a\x1b[2Jb"));
    run(&cluster, "queue receive dead --wait 20s --ack");

    let text = run(&cluster, "where order-7");
    let mut rest = text.as_str();
    for part in [
        format!("Message {id} in queue jobs").as_str(),
        "Z  stored\n",
        "delivered to \"worker (grpc",
        "rejected (bad): \"a",
        "dead-lettered to queue dead (rejected)",
        "in queue dead: removed",
        "stored, from queue jobs",
        "acknowledged",
    ] {
        rest = rest.split_once(part).unwrap_or_else(|| panic!("no {part:?} in\n{text}")).1;
    }
    assert!(!text.contains('\x1b'), "{text:?}");
    let report = run_json(&cluster, &format!("where {id}"));
    assert_eq!(report["messages"][0]["steps"][2]["error"], "a\x1b[2Jb");
    assert_eq!(report["messages"][1]["queue"], "dead");

    let missing = kontiki(&cluster, &["where", "order-8"]).output().unwrap();
    assert_eq!(missing.status.code(), Some(3));
    assert!(String::from_utf8_lossy(&missing.stderr).contains("--topic"), "{missing:?}");

    let figures = &run_json(&cluster, "queue describe jobs")["processing"];
    assert_eq!(json!([figures["sent"], figures["processed"], figures["failed"]]), json!([1, 0, 1]));
    assert!(run(&cluster, "queue describe dead").contains("100.0%"));
}
