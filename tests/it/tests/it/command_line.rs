//! Tests the quick start of the documentation with the `kontiki` command line.

mod daily_use;

use std::fs;
use std::process::{Command, Output, Stdio};

use kontiki_it::scratch::ScratchDir;
use kontiki_it::{Cluster, process, wait};

/// Size of the file to produce. It is large enough that producing is still under way when the test
/// kills the leader.
const FILE_BYTES: usize = 96 << 20;

/// Builds a `kontiki` command that connects to the cluster.
pub fn kontiki(cluster: &Cluster, arguments: &[&str]) -> Command {
    let addresses: Vec<String> = cluster.addresses().iter().map(ToString::to_string).collect();
    let mut command = Command::new(process::binary());
    command.args(arguments).env("KONTIKI_BOOTSTRAP", addresses.join(","));
    command
}

/// Asserts that a command succeeded and returns its standard output.
pub fn expect_success(output: &Output) -> String {
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    let error = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{}: {text}{error}", output.status);
    text
}

/// Returns pseudorandom bytes (xorshift), identical in every run.
pub fn random_bytes(bytes: usize) -> Vec<u8> {
    let mut state = 0x2545_f491_4f6c_dd1d_u64;
    let mut random_bytes = Vec::with_capacity(bytes + 8);
    while random_bytes.len() < bytes {
        state ^= state << 13;
        state ^= state >> 7;
        state ^= state << 17;
        random_bytes.extend_from_slice(&state.to_le_bytes());
    }
    random_bytes.truncate(bytes);
    random_bytes
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn file_round_trips_while_leader_is_killed() {
    let mut cluster = Cluster::start_three("file").await;
    let create = ["topic", "create", "files", "--partitions", "1"];
    expect_success(&kontiki(&cluster, &create).output().expect("the command starts"));
    let (sent, received) = (cluster.directory().join("sent"), cluster.directory().join("received"));
    fs::write(&sent, random_bytes(FILE_BYTES)).expect("the file can be written");

    let (_, leader) = cluster.leader("files", 0).await;
    let any = cluster.any_node();
    let path = sent.display().to_string();
    let mut produce = kontiki(&cluster, &["produce", "files", "--file", &path]);
    let mut producer = produce.stdout(Stdio::null()).spawn().expect("the command starts");
    wait::until("the first records", || async {
        let offsets = any.retry("offsets", |api| async move { api.offsets("files", 0).await });
        match offsets.await {
            (_, 0) => Err("no records yet".to_owned()),
            _ => Ok(()),
        }
    })
    .await;
    let was_producing = producer.try_wait().expect("the child's status can be read").is_none();
    cluster.node(leader).kill();
    let joined = tokio::task::spawn_blocking(move || producer.wait()).await;
    let status = joined.expect("no panic").expect("the child's status can be read");
    assert!(status.success(), "the producer exited with {status}");

    let path = received.display().to_string();
    let consume = ["consume", "files", "--from", "earliest", "--until-end", "-o", &path];
    expect_success(&kontiki(&cluster, &consume).output().expect("the command starts"));
    let same = fs::read(&sent).expect("written above")
        == fs::read(&received).expect("the consumer wrote the file");
    assert!(same, "the consumed file differs from the produced file");
    println!("{FILE_BYTES} bytes; leader killed while producing: {was_producing}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn lines_round_trip_and_errors_set_exit_status() {
    use std::io::Write as _;
    let cluster = Cluster::start_stable("lines").await;
    expect_success(
        &kontiki(&cluster, &["topic", "create", "letters"]).output().expect("the command starts"),
    );
    let mut produce = kontiki(&cluster, &["produce", "letters", "--key-separator", ":"]);
    let mut child =
        produce.stdin(Stdio::piped()).stdout(Stdio::null()).spawn().expect("the command starts");
    let mut input = child.stdin.take().expect("piped");
    // With a byte order mark and CRLF line endings, as Notepad saves it.
    input
        .write_all(b"\xef\xbb\xbfalice:hello\r\nbob:raft\r\n\r\n")
        .expect("the command reads its input");
    drop(input);
    assert!(child.wait().expect("the child's status can be read").success());

    // Input from a file is all or nothing: one invalid line means that no record is written.
    let path = cluster.directory().join("last-line-wrong");
    fs::write(&path, "carol:1\n".repeat(1_000) + "carol\n").expect("the file can be written");
    let file = fs::File::open(&path).expect("written above");
    let rejected = produce.stdin(file).stderr(Stdio::piped()).output().expect("the command starts");
    assert_eq!(rejected.status.code(), Some(2));
    let stderr = String::from_utf8_lossy(&rejected.stderr).into_owned();
    assert!(stderr.contains("line 1001: ") && stderr.contains("nothing was written"), "{stderr}");

    let consume = ["consume", "letters", "--from", "earliest", "--until-end"];
    let text = expect_success(&kontiki(&cluster, &consume).output().expect("the command starts"));
    assert_eq!(text, "hello\nraft\n");
    let json = [&consume[..], &["--output", "json"]].concat();
    let text = expect_success(&kontiki(&cluster, &json).output().expect("the command starts"));
    assert_eq!(text.lines().count(), 2, "{text}");
    assert!(
        text.lines().all(|line| line.starts_with('{') && line.contains("\"offset\"")),
        "{text}"
    );

    let missing = kontiki(&cluster, &["topic", "describe", "nothing"]).output();
    let missing = missing.expect("the command starts");
    assert_eq!(missing.status.code(), Some(3), "\"not found\" must exit with status 3");
    let stderr = String::from_utf8_lossy(&missing.stderr).into_owned();
    assert!(stderr.contains("nothing") && stderr.contains("does not exist"), "{stderr}");
    let again =
        kontiki(&cluster, &["topic", "create", "letters"]).output().expect("the command starts");
    assert_eq!(again.status.code(), Some(4), "a conflict must exit with status 4");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn from_accepts_counts_dates_and_durations() {
    let cluster = Cluster::start_stable("from").await;
    let run = |arguments: &[&str]| expect_success(&kontiki(&cluster, arguments).output().unwrap());
    run(&["topic", "create", "letters", "--partitions", "1"]);
    let path = cluster.directory().join("letters");
    fs::write(&path, "a\nb\nc\n").unwrap();
    let input = fs::File::open(&path).unwrap();
    expect_success(&kontiki(&cluster, &["produce", "letters"]).stdin(input).output().unwrap());

    for (from, expected) in [
        ("-3", "a\nb\nc\n"),
        ("last:1", "c\n"),
        ("last:0", ""),
        ("last:9", "a\nb\nc\n"),
        ("1h", "a\nb\nc\n"),
        ("2020-01-31", "a\nb\nc\n"),
        ("2200-01-31T12:00:00+01:00", ""),
    ] {
        assert_eq!(run(&["consume", "letters", "--until-end", "--from", from]), expected, "{from}");
    }
    assert_eq!(run(&["consume", "letters", "--from", "last:2", "--count", "1"]), "b\n");
    run(&["group", "reset", "readers", "--topic", "letters", "--from", "last:1"]);
    assert_eq!(run(&["consume", "letters", "--group", "readers", "--count", "1"]), "c\n");

    let mut consume = kontiki(&cluster, &["consume", "letters", "--until-end", "-o", "json"]);
    let output = consume.current_dir(cluster.directory()).output().unwrap();
    expect_success(&output);
    assert!(String::from_utf8_lossy(&output.stderr).contains("use --output json"));
    assert_eq!(fs::read(cluster.directory().join("json")).unwrap(), b"abc");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn control_characters_are_escaped_except_in_piped_records() {
    const RAW: &str = "a\x1b[2J\u{9b}\u{202e}b";
    const ESCAPED: &str = r"a\x1b[2J\u{9b}\u{202e}b";
    let cluster = Cluster::start_stable("escapes").await;
    let run = |arguments: &[&str]| expect_success(&kontiki(&cluster, arguments).output().unwrap());
    run(&["queue", "create", "jobs"]);
    run(&["queue", "send", "jobs", RAW, "--header", &format!("{RAW}={RAW}")]);
    let text = run(&["queue", "peek", "jobs"]);
    assert!(text.contains(&format!("\n  {ESCAPED}: {ESCAPED}\n  {ESCAPED}\n")), "{text:?}");
    let json = run(&["queue", "peek", "jobs", "--output", "json"]);
    assert!(json.contains(r#""body": "a\u001b[2J\u009b\u202eb""#), "{json:?}");

    let failed = kontiki(&cluster, &["topic", "describe", RAW]).output().unwrap();
    let error = String::from_utf8_lossy(&failed.stderr);
    assert!(!failed.status.success() && error.is_ascii() && !error.contains('\x1b'), "{error:?}");

    run(&["topic", "create", "letters"]);
    let path = cluster.directory().join("letters");
    fs::write(&path, RAW).unwrap();
    let input = fs::File::open(&path).unwrap();
    expect_success(&kontiki(&cluster, &["produce", "letters"]).stdin(input).output().unwrap());
    assert_eq!(run(&["consume", "letters", "--until-end"]), format!("{RAW}\n"));
}

/// Starts `kontiki dev` (`$1`) on the default ports, kills node 1 and runs a command.
const KILL_FIRST_NODE: &str = r#"
ip link set lo up || exit
: >log
"$1" dev >>log 2>&1 & dev=$!
trap 'kill $dev; wait; cat log' EXIT
for _ in $(seq 600); do grep -q '^ready' log && break; sleep 0.1; done
kill -9 "$(awk '$1 == 1 { print $2; exit }' log)" || exit
"$1" cluster describe
"#;

#[test]
fn default_bootstrap_works_after_first_dev_node_is_killed() {
    // Run in a network namespace, so that the default ports cannot clash with other processes.
    let isolated = |script: &str| {
        let mut command = Command::new("unshare");
        command.args(["--user", "--map-root-user", "--net", "sh", "-c", script, "sh"]);
        command.arg(process::binary()).env_remove("KONTIKI_BOOTSTRAP");
        command
    };
    if !isolated("ip link set lo up").output().is_ok_and(|output| output.status.success()) {
        println!("skipped: network namespaces or `ip` are not available");
        return;
    }
    let directory = ScratchDir::new("dev-default");
    expect_success(&isolated(KILL_FIRST_NODE).current_dir(directory.path()).output().unwrap());
}
