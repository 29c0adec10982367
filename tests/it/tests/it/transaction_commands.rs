//! Tests `kontiki transaction` on units of work that a client has prepared and abandoned.

use kontiki_client::transactions::IdempotencyKey;
use kontiki_client::{Client, NewRecord, Options};
use kontiki_it::Cluster;
use serde_json::{Value, json};

use crate::command_line::{expect_success, kontiki};

const TOPIC: &str = "orders";

/// Starts a cluster with one topic, and returns it with a client.
async fn start(name: &str) -> (Cluster, Client) {
    let cluster = Cluster::start_stable(name).await;
    cluster.create_topic(TOPIC, 1).await;
    let address = cluster.addresses()[0].to_string();
    let client = Client::new(Options::bootstrap(&[&address])).unwrap();
    (cluster, client)
}

/// Prepares a unit whose record and stored result both equal its key, and returns its id.
async fn prepare(client: &Client, key: &'static str) -> String {
    let mut unit = client.unit();
    unit.produce(NewRecord::new(TOPIC, key)).key(IdempotencyKey::new(key).result(key));
    Box::pin(unit.prepare()).await.unwrap().id
}

/// Runs `kontiki transaction`, which must succeed, and returns its output.
fn run(cluster: &Cluster, arguments: &[&str]) -> String {
    expect_success(&kontiki(cluster, &["transaction"]).args(arguments).output().unwrap())
}

fn run_json(cluster: &Cluster, arguments: &[&str]) -> Value {
    serde_json::from_str(&run(cluster, &[arguments, &["--output", "json"]].concat())).unwrap()
}

/// Runs `kontiki transaction`, which must exit with `status`, and returns its error message.
fn fail(cluster: &Cluster, arguments: &[&str], status: i32) -> String {
    let output = kontiki(cluster, &["transaction"]).args(arguments).output().unwrap();
    let error = String::from_utf8_lossy(&output.stderr).into_owned();
    assert_eq!(output.status.code(), Some(status), "{arguments:?}: {error}");
    error
}

/// Returns the names that `transaction list` prints, sorted.
fn names(cluster: &Cluster, flags: &[&str]) -> Vec<String> {
    let listed = run_json(cluster, &[&["list"][..], flags].concat());
    let name = |transaction: &Value| transaction["name"].as_str().unwrap().to_owned();
    let mut names: Vec<String> = listed.as_array().unwrap().iter().map(name).collect();
    names.sort();
    names
}

fn records(cluster: &Cluster) -> String {
    let consume = ["consume", TOPIC, "--from", "earliest", "--until-end"];
    expect_success(&kontiki(cluster, &consume).output().unwrap())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn prepared_units_are_listed_described_and_decided() {
    let (cluster, client) = start("txn-decide").await;
    let committed = prepare(&client, "bill-1").await;
    let aborted = prepare(&client, "bill-2").await;
    prepare(&client, "ship-1").await;

    assert_eq!(names(&cluster, &[]), ["bill-1", "bill-2", "ship-1"]);
    assert_eq!(names(&cluster, &["--prepared", "--prefix", "bill-"]), ["bill-1", "bill-2"]);
    let table = run(&cluster, &["list", "--prefix", "bill-1"]);
    let words: Vec<&str> = table.split_whitespace().collect();
    assert_eq!(words[..6], ["ID", "KIND", "STATE", "AGE", "SHARDS", "NAME"]);
    assert_eq!(words[6..9], [committed.as_str(), "unit", "prepared"]);
    let text = run(&cluster, &["describe", &committed]);
    let head = format!("{committed}: prepared, kind unit\nidempotency key: bill-1\n");
    assert!(text.starts_with(&head) && !text.contains("deadline"), "{text}");
    let text = run(&cluster, &["describe", "--key", "bill-1"]);
    assert_eq!(text, format!("bill-1: held by unfinished transaction {committed}\n"));
    assert_eq!(records(&cluster), "");

    // Repeating a decision succeeds, and writes nothing more.
    for _ in 0..2 {
        let text = run(&cluster, &["commit", &committed]);
        assert_eq!(text, format!("Committed transaction {committed}\n"));
        assert_eq!(run_json(&cluster, &["abort", &aborted])["state"], "aborted");
    }
    assert_eq!(records(&cluster), "bill-1\n");
    assert_eq!(names(&cluster, &["--prepared"]), ["ship-1"]);
    let key = run_json(&cluster, &["describe", "--key", "bill-1"]);
    assert_eq!(
        [&key["transaction_id"], &key["committed"], &key["result"]],
        [&json!(committed), &json!(true), &json!("bill-1")]
    );
    assert!(fail(&cluster, &["describe", "--key", "bill-2"], 3).contains("\"bill-2\""));

    assert!(fail(&cluster, &["abort", &committed], 4).contains("already committed"));
    assert!(fail(&cluster, &["commit", &aborted], 4).contains("already aborted"));
    assert_eq!(records(&cluster), "bill-1\n");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn invalid_ids_set_the_exit_status_and_keys_are_escaped() {
    const RAW: &str = "a\x1b[2J\u{202e}b";
    const ESCAPED: &str = r"a\x1b[2J\u{202e}b";
    let (cluster, client) = start("txn-input").await;
    let unknown = "00000001000000000000000000000000";
    for verb in ["describe", "commit", "abort"] {
        assert!(fail(&cluster, &[verb, "17"], 2).contains("32 hexadecimal digits"));
        assert!(fail(&cluster, &[verb, unknown], 3).contains(unknown));
    }
    fail(&cluster, &["describe"], 2);
    fail(&cluster, &["describe", unknown, "--key", "k"], 2);

    let id = prepare(&client, RAW).await;
    let mut texts = vec![run(&cluster, &["list"]), run(&cluster, &["describe", &id])];
    assert_eq!(names(&cluster, &[]), [RAW]);
    run(&cluster, &["commit", &id]);
    texts.push(run(&cluster, &["describe", "--key", RAW]));
    for text in texts {
        assert!(text.contains(ESCAPED) && text.is_ascii() && !text.contains('\x1b'), "{text:?}");
    }
}
