//! Tests `kontiki queue peek --filter`, `queue summary` and `queue delete-messages`.

use kontiki_client::{Client, Options, v1};
use kontiki_it::{Cluster, wait};
use serde_json::{Value, json};

use crate::command_line::{expect_success, kontiki};

fn run(cluster: &Cluster, arguments: &[&str]) -> String {
    expect_success(&kontiki(cluster, &[&["queue"][..], arguments].concat()).output().unwrap())
}

fn run_json(cluster: &Cluster, arguments: &[&str]) -> Value {
    serde_json::from_str(&run(cluster, &[arguments, &["--output", "json"]].concat())).unwrap()
}

fn texts<'a>(list: &'a Value, field: &str) -> Vec<&'a str> {
    list.as_array().unwrap().iter().map(|item| item[field].as_str().unwrap()).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn dead_letters_are_summarized_filtered_and_deleted() {
    let cluster = Cluster::start_stable("inspection").await;
    run(&cluster, &["create", "dead"]);
    run(&cluster, &["create", "jobs", "--set", "dead_letter=dead"]);
    run(&cluster, &["create", "mail", "--set", "dead_letter=dead"]);
    run(&cluster, &["send", "mail", "late", "--time-to-live", "1ms"]);
    for body in ["a", "b"] {
        run(&cluster, &["send", "jobs", body]);
        let received = run_json(&cluster, &["receive", "jobs", "--wait", "20s"]);
        run(&cluster, &["reject", "jobs", texts(&received, "receipt")[0], "--error-class", "bad"]);
    }
    let summary = wait::until("the dead letters", || async {
        let summary = run_json(&cluster, &["summary", "dead"]);
        if summary["scanned"] == 3 { Ok(summary) } else { Err(summary.to_string()) }
    })
    .await;
    assert_eq!(texts(&summary["groups"], "reason"), ["rejected", "expired"]);
    assert_eq!(texts(&summary["groups"], "origin"), ["jobs", "mail"]);
    let table = run(&cluster, &["summary", "dead"]);
    assert!(table.contains("\n2         rejected  jobs    20"), "{table}");

    let filter = texts(&summary["groups"], "filter")[0];
    let text = run(&cluster, &["peek", "dead", "--filter", filter, "--count", "1"]);
    let attempt = r#"Z","how":"rejected","class":"bad"}]"#;
    for part in ["Z, deliveries 0", attempt, "\n  a\n", "more: --from"] {
        assert!(text.contains(part), "no {part:?} in\n{text}");
    }
    let failed_at = text.lines().find(|line| line.contains("dlq.failed-at: ")).unwrap();
    assert!(failed_at.ends_with('Z'), "{failed_at}");
    let found = run_json(&cluster, &["peek", "dead", "--filter", filter]);
    assert_eq!(texts(&found["messages"], "body"), ["a", "b"]);

    let ids = texts(&found["messages"], "message_id");
    let delete = ["delete-messages", "dead", ids[0], ids[1]];
    assert_eq!(run_json(&cluster, &delete), json!({ "queue": "dead", "deleted": 2, "skipped": 0 }));
    assert!(run(&cluster, &delete).starts_with("Deleted 0 messages from queue dead; skipped 2"));
    assert_eq!(run(&cluster, &["peek", "dead", "--filter", filter]), "No match in 1 message\n");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn commands_continue_through_a_queue_that_one_call_cannot_examine() {
    let cluster = Cluster::start_stable("long-scan").await;
    run(&cluster, &["create", "jobs"]);
    let address = cluster.addresses()[0].to_string();
    let admin = Client::new(Options::bootstrap(&[&address])).unwrap().admin();
    for _ in 0..21 {
        let messages = vec![v1::OutgoingMessage::default(); 1_000];
        let request = v1::SendRequest { queue: "jobs".to_owned(), messages, ..Default::default() };
        admin.send(request).await.unwrap();
    }
    let summary = run_json(&cluster, &["summary", "jobs"]);
    assert_eq!(texts(&summary["groups"], "reason"), [""]);
    assert_eq!(summary["groups"][0]["count"], 21_000);
    let found = run_json(&cluster, &["peek", "jobs", "--filter", "meta.offset in [3, 20999]"]);
    assert_eq!(texts(&found["messages"], "message_id").len(), 2);
    assert_eq!((&found["scanned"], &found["next"]), (&json!(21_000), &Value::Null));
}
