//! Tests `kontiki event`.

use std::fs::{self, File};
use std::process::Output;

use kontiki_it::Cluster;
use serde_json::{Value, json};

use crate::command_line::{expect_success, kontiki};

/// Runs `kontiki event` with the arguments in `line`, and `input` as standard input.
fn event(cluster: &Cluster, line: &str, input: &[u8]) -> Output {
    let path = cluster.directory().join("input");
    fs::write(&path, input).unwrap();
    let mut command = kontiki(cluster, &["event"]);
    command.args(line.split(' ')).stdin(File::open(path).unwrap()).output().unwrap()
}

fn run(cluster: &Cluster, line: &str) -> String {
    expect_success(&event(cluster, line, b"{}\n"))
}

/// Runs a command that must exit with `status`, and checks that its error contains `text`.
#[track_caller]
fn fail(cluster: &Cluster, line: &str, status: i32, text: &str) {
    let output = event(cluster, line, b"{}\n");
    let error = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.code() == Some(status) && error.contains(text), "{line}: {output:?}");
}

fn events(cluster: &Cluster, line: &str) -> Vec<Value> {
    let text = run(cluster, &format!("{line} --output json"));
    text.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

fn positions(cluster: &Cluster, line: &str) -> Vec<u64> {
    events(cluster, line).iter().map(|event| event["position"].as_u64().unwrap()).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn events_are_appended_selected_and_printed() {
    let cluster = Cluster::start_stable("event-read").await;
    let first = "append a --type Created --expect no-stream --id 1 --tag red --metadata m";
    assert_eq!(run(&cluster, first), "Appended to a: revision 0, position 1\n");
    assert_eq!(run(&cluster, first), "Already appended to a: revision 0, position 1\n");
    run(&cluster, "append b --type Created --tag red --tag big");
    let binary = "append a --type Scanned --expect 0 --content-type image/png --output json";
    let appended = expect_success(&event(&cluster, binary, b"\xff\0\n"));
    let appended: Value = serde_json::from_str(&appended).unwrap();
    assert_eq!([&appended["revision"], &appended["position"]], [&json!(1), &json!(3)]);

    let text = run(&cluster, "read a --count 1");
    assert!(text.starts_with("1 20") && text.ends_with("Z a@0 Created {}\n"), "{text}");
    let read = events(&cluster, "read a");
    let fields = ["id", "type", "data", "metadata", "tags"].map(|name| read[0][name].clone());
    assert_eq!(json!(fields), json!(["1", "Created", "{}\n", "m", ["red"]]));
    let fields = ["id", "data_base64", "content_type"].map(|name| read[1][name].clone());
    assert_eq!(json!(fields), json!([appended["id"], "/wAK", "image/png"]));

    let (first_ms, last_ms) = (&read[0]["time_ms"], read[1]["time_ms"].as_i64().unwrap());
    for (line, expected) in [
        ("read --all", vec![1, 2, 3]),
        ("read --all --backward --count 2", vec![3, 2]),
        ("read --all --from 2", vec![2, 3]),
        ("read a --from 1", vec![3]),
        ("read --all --type Created", vec![1, 2]),
        ("read --tag red", vec![1, 2]),
        ("read --tag red --tag big", vec![2]),
        ("read a --as-of 2001-01-01", vec![]),
        (format!("read a --since @{first_ms} --as-of @{last_ms}").as_str(), vec![1, 3]),
        (format!("read a --since @{}", last_ms + 1).as_str(), vec![]),
        ("subscribe --count 2", vec![1, 2]),
        ("subscribe a --from 1 --count 1", vec![3]),
    ] {
        assert_eq!(positions(&cluster, line), expected, "{line}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_subscriber_to_new_events_skips_the_stored_ones() {
    let cluster = Cluster::start_stable("event-new").await;
    run(&cluster, "append a --type Old");
    let path = cluster.directory().join("output");
    let mut command = kontiki(&cluster, &["event", "subscribe", "--new", "--count", "1"]);
    let mut subscriber = command.stdout(File::create(&path).unwrap()).spawn().unwrap();
    // Nothing shows when the subscription has started, so append until it has printed an event.
    for appends in 0.. {
        assert!(appends < 1_000, "the subscriber prints nothing");
        if subscriber.try_wait().unwrap().is_some() {
            break;
        }
        run(&cluster, "append a --type New");
    }
    assert!(subscriber.wait().unwrap().success());
    let text = fs::read_to_string(path).unwrap();
    assert!(text.lines().count() == 1 && text.ends_with(" New {}\n"), "{text}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn streams_are_limited_deleted_and_tombstoned_in_their_own_store() {
    let cluster = Cluster::start_stable("event-streams").await;
    fail(&cluster, "read a --store shop", 3, "create-store");
    assert_eq!(run(&cluster, "create-store shop"), "Created or found event store shop\n");
    for _ in 0..3 {
        run(&cluster, "append a --type T --store shop");
    }
    fail(&cluster, "read a", 3, "stream \"a\" does not exist in store \"_events\"");
    run(&cluster, "alter a --max-count 2 --max-age 2h --store shop");
    let expected = "a: exists\nlast event: revision 2, position 3\nmax count: 2\nmax age: 2h\n";
    assert_eq!(run(&cluster, "describe a --store shop"), expected);
    assert_eq!(positions(&cluster, "read a --store shop"), [2, 3]);

    fail(&cluster, "delete a --expect 1 --store shop", 4, "expected revision 1, actual revision 2");
    assert_eq!(run(&cluster, "delete a --store shop"), "Deleted stream a\n");
    fail(&cluster, "read a --store shop", 3, "is deleted");
    let recreated = run(&cluster, "append a --type T --expect no-stream --store shop");
    assert!(recreated.contains("revision 3"), "{recreated}");
    run(&cluster, "delete a --tombstone --store shop");
    for line in ["read a", "subscribe a", "append a --type T", "alter a --max-count 1"] {
        fail(&cluster, &format!("{line} --store shop"), 4, "permanently deleted");
    }
    let described = run(&cluster, "describe a --store shop --output json");
    assert_eq!(serde_json::from_str::<Value>(&described).unwrap()["status"], "tombstoned");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn bad_input_sets_the_exit_status_and_stores_nothing() {
    let cluster = Cluster::start_stable("event-input").await;
    run(&cluster, "append a --type T --id 1");
    for (line, status, text) in [
        ("append a --type T --expect no-stream", 4, "expected no stream, actual revision 0"),
        ("append a --type T --expect 5", 4, "expected revision 5, actual revision 0"),
        ("append a --type T --expect soon", 2, "no-stream, exists, any"),
        ("append $all --type T", 2, "reserved"),
        ("append a", 2, "--type"),
        ("read", 2, "--all"),
        ("read a --all", 2, "cannot be used with"),
        ("read a --since soon", 2, "a duration ago"),
        ("subscribe --new --from 1", 2, "cannot be used with"),
        ("alter a", 2, "--max-count"),
        ("describe b", 3, "does not exist"),
        ("delete b --tombstone", 3, "does not exist"),
        ("read b\u{202e}", 3, "202e"),
    ] {
        fail(&cluster, line, status, text);
    }
    let reused = event(&cluster, "append a --type Other --id 1", b"{}");
    assert!(!reused.status.success(), "{reused:?}");
    let large = event(&cluster, "append a --type T", &vec![0; 2 << 20]);
    let error = String::from_utf8_lossy(&large.stderr);
    assert!(large.status.code() == Some(2) && error.contains("message_bytes_max"), "{error}");
    assert_eq!(positions(&cluster, "read --all"), [1]);
}
