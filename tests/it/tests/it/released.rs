//! Tests compatibility with released versions: their data opens intact, and the commands, flags and
//! settings of the previous one still exist. `tests/it/released` has a directory for each release.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::process::Command;

use kontiki_it::scratch::ScratchDir;
use kontiki_it::{Cluster, LaunchConfig, process, wait};
use serde_json::Value;

const PREVIOUS: &str = "af276c0a";
/// The feature level of the previous release.
const FLOOR: u32 = 11;
/// `tests/released/open_data.py` checks the data of later releases, because that takes Kafka, AMQP
/// and SQS clients.
const OLDEST: &str = "e62d41a";
/// The settings whose lines the changelog tells operators to remove, each with words of its error.
const DELETED_SETTINGS: [(&str, &str); 2] = [
    ("access.certificate_administrators", "in the same restart"),
    ("amqp.linger_ms", "no longer exists"),
];
/// The flags that the changelog lists as deleted.
const DELETED_FLAGS: [&str; 1] = ["--certificate-administrators"];

fn release_dir(release: &str) -> PathBuf {
    kontiki_it::process::package_dir().join("released").join(release)
}

fn read_release_file(release: &str, file: &str) -> String {
    let path = release_dir(release).join(file);
    std::fs::read_to_string(&path).unwrap_or_else(|e| panic!("{}: {e}", path.display()))
}

/// Runs a `kontiki` command against the cluster and returns its standard output.
fn run(cluster: &Cluster, arguments: &[&str]) -> String {
    let addresses: Vec<String> = cluster.addresses().iter().map(ToString::to_string).collect();
    let mut command = Command::new(process::binary());
    command.args(arguments).env("KONTIKI_BOOTSTRAP", addresses.join(","));
    let output = command.output().expect("the command starts");
    let error = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{arguments:?}: {error}");
    String::from_utf8(output.stdout).expect("the output is UTF-8")
}

fn json(cluster: &Cluster, arguments: &[&str]) -> Value {
    let output = run(cluster, &[arguments, &["--output", "json"]].concat());
    serde_json::from_str(&output).unwrap_or_else(|e| panic!("{arguments:?}: {e}: {output}"))
}

/// Appends a line for each scalar field in `value`, at any depth, whose name is in `names`.
fn collect_fields(value: &Value, names: &[&str], path: &str, lines: &mut Vec<String>) {
    if let Value::Array(items) = value {
        items.iter().for_each(|item| collect_fields(item, names, path, lines));
    }
    for (name, value) in value.as_object().into_iter().flatten() {
        if value.is_object() || value.is_array() {
            collect_fields(value, names, path, lines);
        } else if names.contains(&name.as_str()) {
            lines.push(format!("{path} {name} {value}"));
        }
    }
}

/// Reads the cluster's data with the `kontiki` command, and returns it as lines of text for
/// comparison.
fn read(cluster: &Cluster) -> Vec<String> {
    let mut lines = Vec::new();
    for topic in ["letters", "zipped"] {
        let consume = ["consume", topic, "--from", "earliest", "--until-end", "--output", "json"];
        let mut records: Vec<(u64, u64, String)> = Vec::new();
        for line in run(cluster, &consume).lines() {
            let record: Value = serde_json::from_str(line).expect("a record is JSON");
            let number = |name: &str| record[name].as_u64().expect("a number");
            let headers =
                serde_json::to_string(&record["headers"]).expect("a JSON value is serializable");
            let (key, value, time) = (&record["key"], &record["value"], &record["timestamp_ms"]);
            let shown = format!("{key} {value} {headers} {time}");
            records.push((number("partition"), number("offset"), shown));
        }
        records.sort();
        lines.extend(records.iter().map(|(p, offset, r)| format!("{topic} {p} {offset} {r}")));
    }
    let file = cluster.directory().join("file");
    let path = file.display().to_string();
    run(cluster, &["consume", "files", "--from", "earliest", "--until-end", "-o", &path]);
    let bytes = std::fs::read(&file).expect("the consumer wrote the file");
    lines.push(format!("files: {} bytes, {:08x}", bytes.len(), crc32c::crc32c(&bytes)));

    let stored = ["available", "leased", "scheduled", "bytes"];
    let set = ["attempts_max", "dead_letter", "lease_ms", "fifo", "deduplication", "priority_max"];
    for (queue, names) in [
        ("jobs", [&stored[..], &set[..3]].concat()),
        ("dead", stored.to_vec()),
        ("ordered", [&stored[..], &set[3..5]].concat()),
        ("prio", [&stored[..], &set[5..]].concat()),
    ] {
        collect_fields(&json(cluster, &["queue", "describe", queue]), &names, queue, &mut lines);
    }
    for (command, names) in [
        (&["queue", "peek", "ordered"][..], &["body", "group"][..]),
        (&["exchange", "bindings", "orders"], &["queue", "key", "filter"]),
        (&["subscription", "list"], &["subscription", "pattern"]),
        (&["topic", "list"], &["topic"]),
    ] {
        collect_fields(&json(cluster, command), names, &command.join(" "), &mut lines);
    }
    lines
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn data_of_the_oldest_release_reads_unchanged() {
    let data = Some(release_dir(OLDEST).join("data.tar.gz"));
    let cluster =
        Cluster::launch("released", 3, LaunchConfig { data, ..LaunchConfig::default() }).await;
    let (read, expected) = (read(&cluster).join("\n"), read_release_file(OLDEST, "read.txt"));
    for (now, then) in read.lines().zip(expected.lines()) {
        assert_eq!(now, then);
    }
    assert_eq!(read.lines().count(), expected.lines().count());
    // A receipt issued by the old release must still be valid.
    let receipt = read_release_file(OLDEST, "receipt");
    run(&cluster, &["queue", "ack", "held", receipt.trim(), "--even-if-ended"]);
    // The cluster must accept new writes.
    run(&cluster, &["queue", "send", "jobs", "one more"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn data_of_the_oldest_release_is_raised_to_the_floor_and_gets_the_journal() {
    let data = Some(release_dir(OLDEST).join("data.tar.gz"));
    let cluster =
        Cluster::launch("journal", 3, LaunchConfig { data, ..LaunchConfig::default() }).await;
    assert_eq!(json(&cluster, &["cluster", "describe"])["feature_level"], FLOOR);
    let in_use = || {
        for _ in 0..3 {
            run(&cluster, &["queue", "send", "jobs", "small"]);
        }
        let paths = cluster.nodes.iter().map(|node| node.spec.data.join("rows/wal.journal"));
        let journals = paths.map(|path| std::fs::read(path).expect("the journal file exists"));
        journals.filter(|bytes| bytes.iter().any(|byte| *byte != 0)).count()
    };
    wait::until("journals in use", || async {
        let count = in_use();
        if count == 3 { Ok(()) } else { Err(format!("{count} of 3")) }
    })
    .await;
}

/// Collects one line for each subcommand, argument and flag under the command `path`, from its help
/// text.
fn collect_flags(path: &[&str], lines: &mut BTreeSet<String>) {
    let output = Command::new(process::binary()).args(path).arg("--help").output();
    let help = String::from_utf8(output.expect("the command starts").stdout).expect("help is text");
    let name = if path.is_empty() { "-".to_owned() } else { path.join(" ") };
    let mut section = "";
    let mut commands = Vec::new();
    for line in help.lines() {
        if line.ends_with(':') && line.starts_with(|c: char| c.is_ascii_uppercase()) {
            section = line;
            continue;
        }
        let (indent, first) = (line.len() - line.trim_start().len(), line.trim_start());
        let word = first.split_whitespace().next().unwrap_or_default();
        match section {
            "Commands:" if indent == 2 && word != "help" => commands.push(word.to_owned()),
            "Arguments:" if indent == 2 && first.starts_with(['<', '[']) => {
                lines.insert(format!("{name} {word}"));
                // Also list the argument as `<NAME>`, so that making it optional or repeatable does
                // not count as a breaking change.
                let bare = word.trim_end_matches("...").trim_matches(['<', '>', '[', ']']);
                lines.insert(format!("{name} <{bare}>"));
            }
            "Options:" if first.starts_with('-') => {
                let long = first.split([' ', ',', '=', '[']).find(|word| word.starts_with("--"));
                lines.extend(long.map(|long| format!("{name} {long}")));
            }
            _ => {}
        }
    }
    for command in commands {
        lines.insert(format!("{name} command {command}"));
        collect_flags(&[path, &[&command]].concat(), lines);
    }
}

#[test]
fn released_commands_and_flags_still_exist() {
    let mut current = BTreeSet::new();
    collect_flags(&[], &mut current);
    let flags = read_release_file(PREVIOUS, "flags.txt");
    let kept = flags.lines().filter(|line| !DELETED_FLAGS.iter().any(|it| line.ends_with(it)));
    let missing: Vec<&str> = kept.filter(|line| !current.contains(*line)).collect();
    assert!(missing.is_empty(), "released commands or flags are missing: {missing:#?}");
}

fn check_config(lines: &[&str]) -> Result<(), String> {
    let scratch = ScratchDir::new("released-settings");
    let file = scratch.path().join("kontiki.toml");
    std::fs::write(&file, lines.join("\n")).expect("the file can be written");
    let check = ["config", "check", "--skip-files", "--set", "node.id=1", "--config"];
    let output = Command::new(process::binary()).args(check).arg(&file).output();
    let output = output.expect("the command starts");
    output.status.success().then_some(()).ok_or(String::from_utf8_lossy(&output.stderr).into())
}

#[test]
fn released_settings_are_accepted_after_the_upgrade_step() {
    let config = read_release_file(PREVIOUS, "config.toml");
    let mut lines: Vec<&str> = config.lines().collect();
    for (setting, step) in DELETED_SETTINGS {
        let error = check_config(&lines).expect_err("a deleted setting is refused");
        assert!(error.contains(setting) && error.contains(step), "{error}");
        let (_, key) = setting.split_once('.').expect("a setting has a section");
        lines.retain(|line| !line.starts_with(&format!("{key} = ")));
    }
    assert_eq!(check_config(&lines), Ok(()));
}
