//! Tests of `kontiki recover`, with the commands of its runbooks.

use std::collections::BTreeMap;
use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};
use std::sync::Arc;

use kontiki_it::fixture::TOPIC;
use kontiki_it::scratch::ScratchDir;
use kontiki_it::{
    Cluster, LaunchConfig, Ledger, Writer, WriterOptions, files, process, read_all, wait,
};
use kontiki_proto::v1;
use serde_json::Value;

use crate::command_line::{expect_success, kontiki};

/// The exit status for a backup that may lack acknowledged writes.
const INCOMPLETE: i32 = 6;

/// Runs the `console` blocks of a runbook in order, in a directory of its own.
struct Runbook {
    blocks: std::vec::IntoIter<String>,
    directory: ScratchDir,
}

impl Runbook {
    fn open(page: &str, program: &Path) -> Self {
        let path = kontiki_it::process::package_dir().join("../../docs/runbooks").join(page);
        let text = fs::read_to_string(path).expect("the page exists");
        let parts = text.split("```console\n").skip(1);
        let blocks: Vec<String> =
            parts.filter_map(|part| Some(part.split_once("```")?.0.to_owned())).collect();
        let directory = ScratchDir::new("runbook");
        std::os::unix::fs::symlink(program, directory.path().join("kontiki")).unwrap();
        Self { blocks: blocks.into_iter(), directory }
    }

    /// Returns the next block as a command, with each example text replaced by its real value.
    fn next_block(&mut self, replacements: &[(&str, String)]) -> Command {
        let mut block = self.blocks.next().expect("the runbook has another block");
        for (example, real) in replacements {
            assert!(block.contains(example), "{example} is not in {block}");
            block = block.replace(example, real);
        }
        let directory = self.directory.path();
        let path = format!("{}:{}", directory.display(), std::env::var("PATH").unwrap());
        let mut shell = Command::new("bash");
        shell.args(["-euo", "pipefail", "-c", &block]).current_dir(directory).env("PATH", path);
        shell
    }

    /// Runs the diagnosis on a node until it fails and advises `kontiki recover`.
    async fn diagnose(&mut self, address: String) -> String {
        let mut health = self.next_block(&[]);
        health.env("KONTIKI_BOOTSTRAP", address);
        wait::until("the advice to recover", move || {
            let output = health.output().expect("bash starts");
            let text = String::from_utf8_lossy(&output.stdout).into_owned();
            let is_advised = !output.status.success() && text.contains("`kontiki recover`");
            async move { if is_advised { Ok(text) } else { Err(text) } }
        })
        .await
    }

    /// Starts a new cluster, and runs the last block, which restores the backup into it.
    async fn restore(mut self) -> Cluster {
        let cluster = Cluster::launch("recovered", 1, LaunchConfig::default()).await;
        let address = cluster.addresses()[0].to_string();
        expect_success(&self.next_block(&[("new-cluster:9640", address)]).output().unwrap());
        assert_eq!(self.blocks.next(), None, "a block of the runbook was not run");
        cluster
    }
}

/// Writes small batches, which are stored in log rows, and large ones, which are in segment files.
async fn write(cluster: &Cluster, ledger: &Arc<Ledger>, first_writer: u32) {
    for (writer, batch_records) in (first_writer..).zip([40, 2]) {
        let options = WriterOptions { batch_records, ..WriterOptions::new(TOPIC, 0, writer) };
        let mut writer = Writer::start(cluster.addresses(), Arc::clone(ledger), options);
        writer.wait_for_progress(80).await;
        writer.stop().await;
    }
}

/// Returns the length and checksum of each file under a directory.
pub fn checksums(directory: &Path) -> BTreeMap<PathBuf, (usize, u32)> {
    let checksum = |path: PathBuf| {
        let bytes = fs::read(&path).unwrap();
        (path, (bytes.len(), crc32c::crc32c(&bytes)))
    };
    files::list_recursive(directory).into_iter().map(checksum).collect()
}

pub fn recover(directories: &[&Path], target: &Path) -> Output {
    let mut command = Command::new(process::binary());
    command.args(["recover", "--output", "json", "--to"]).arg(target).args(directories);
    if let Some(file) = process::key_file() {
        command.arg("--allow-unencrypted").arg("--key-file").arg(file);
    }
    command.output().expect("the command starts")
}

/// Returns the report, and checks that the exit status agrees with it.
#[track_caller]
pub fn report(output: &Output) -> Value {
    let report: Value = serde_json::from_slice(&output.stdout).unwrap_or_default();
    assert!(report["complete"].is_boolean(), "{output:?}");
    let status = if report["complete"] == true { 0 } else { INCOMPLETE };
    assert_eq!(output.status.code(), Some(status), "{output:?}");
    report
}

/// Returns the text that describes a backup with possible losses.
#[track_caller]
fn expect_incomplete(output: &Output) -> String {
    assert_eq!(output.status.code(), Some(INCOMPLETE), "{output:?}");
    String::from_utf8_lossy(&output.stdout).into_owned()
}

#[track_caller]
fn expect_refusal(output: &Output, status: i32, reason: &str) {
    let error = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.code() == Some(status) && error.contains(reason), "{output:?}");
}

async fn restore(target: &Path) -> Cluster {
    let cluster = Cluster::launch("recovered", 1, LaunchConfig::default()).await;
    run(&cluster, &["backup", "restore", target.to_str().unwrap()]);
    cluster
}

fn run(cluster: &Cluster, arguments: &[&str]) -> String {
    expect_success(&kontiki(cluster, arguments).output().expect("the command starts"))
}

/// Moves the data directories of stopped nodes out of a cluster, and ends the cluster. A test that
/// starts a second cluster would otherwise hold two of the few permits.
pub fn take_data(cluster: Cluster) -> (ScratchDir, Vec<PathBuf>) {
    let kept = ScratchDir::new("stopped");
    let keep = |node: &process::Node| {
        let path = kept.path().join(format!("node-{}", node.spec.id));
        fs::rename(&node.spec.data, &path).unwrap();
        path
    };
    let paths = cluster.nodes.iter().map(keep).collect();
    (kept, paths)
}

fn unpack_release(release: &str) -> ScratchDir {
    let directory = ScratchDir::new("release");
    let released = kontiki_it::process::package_dir().join("released");
    directory.unpack(&released.join(release).join("data.tar.gz"));
    directory
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_runbook_restores_all_records_of_the_last_disk() {
    let mut runbook = Runbook::open("lost-quorum.md", &process::binary());
    let mut cluster = Cluster::start_three("lost-quorum").await;
    cluster.create_topic(TOPIC, 1).await;
    cluster.wait_until_stable(3).await;
    // Without node 1, every acknowledged write is in the log of node 3.
    cluster.node(1).kill();
    let ledger = Arc::new(Ledger::new());
    write(&cluster, &ledger, 1).await;
    for id in [1, 2] {
        cluster.node(id).kill();
        cluster.node(id).wipe();
    }
    // An orchestrator starts the lost nodes again, on empty disks.
    cluster.nodes[..2].iter_mut().for_each(process::Node::start);
    let advice = runbook.diagnose(cluster.addresses()[2].to_string()).await;
    assert!(advice.contains("do not delete"), "{advice}");
    let target = runbook.directory.path().join("refused");
    expect_refusal(&recover(&[&cluster.node(3).spec.data], &target), 4, "in use");
    cluster.nodes.iter_mut().for_each(process::Node::kill);
    let (_kept, data) = take_data(cluster);

    for path in files::list_recursive(&data[2]) {
        fs::set_permissions(path, Permissions::from_mode(0o444)).unwrap();
    }
    let before = checksums(&data[2]);
    let mut commands = runbook.next_block(&[("/var/lib/kontiki", data[2].display().to_string())]);
    let text = expect_incomplete(&commands.output().unwrap());
    expect_success(&runbook.next_block(&[]).output().unwrap());
    assert_eq!(text.matches("may be incomplete; from node 3").count(), 5, "{text}");
    assert!(text.contains(&format!("topics: {TOPIC:?}")), "{text}");
    expect_refusal(&recover(&[&data[2]], &data[2].join("backup")), 2, "inside the data directory");
    assert_eq!(checksums(&data[2]), before);

    let restored = runbook.restore().await;
    write(&restored, &ledger, 3).await;
    ledger.check(0, &read_all(&restored.any_node(), TOPIC, 0).await);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_newest_replica_is_used_and_a_damaged_batch_is_read_from_another() {
    let mut cluster = Cluster::start_three("behind").await;
    cluster.create_topic(TOPIC, 1).await;
    cluster.wait_until_stable(3).await;
    let shard = cluster.leader(TOPIC, 0).await.0 as usize;
    cluster.node(1).kill();
    let ledger = Arc::new(Ledger::new());
    write(&cluster, &ledger, 1).await;
    // After a kill, the damaged batch could still have a journaled copy.
    for id in [2, 3] {
        cluster.node(id).terminate().await;
    }
    let (kept, data) = take_data(cluster);
    let target = kept.path().join("backups");
    let source = |report: &Value| report["shards"][shard]["source"]["node"].as_u64().unwrap();

    let two = report(&recover(&[&data[0], &data[1]], &target));
    assert_eq!((source(&two), two["shards"][shard]["complete"].as_bool()), (2, Some(true)));

    let all = [data[0].as_path(), data[1].as_path(), data[2].as_path()];
    let used = all[usize::try_from(source(&report(&recover(&all, &target)))).unwrap() - 1];
    // The first batch starts after the headers of the file and of its frame.
    files::flip_bit(&files::list_recursive(&used.join("segments"))[0], 1_000).unwrap();
    let alone = report(&recover(&[used], &target));
    let lost = &alone["shards"][shard]["lost"];
    assert!(
        lost[0]["name"] == TOPIC && lost[0]["first_offset"] == 0 && lost[1].is_null(),
        "{alone}"
    );

    let target = kept.path().join("repaired");
    let repaired = report(&recover(&all, &target));
    assert_eq!(repaired["shards"][shard]["complete"].as_bool(), Some(true), "{repaired}");
    ledger.check(0, &read_all(&restore(&target).await.any_node(), TOPIC, 0).await);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_shard_without_a_replica_is_reported_and_restored_empty() {
    let config = Some("[cluster]\nreplication_factor = 1\n".to_owned());
    let launch = LaunchConfig { config, ..LaunchConfig::default() };
    let mut cluster = Cluster::launch("lost-shard", 3, launch).await;
    cluster.create_topic(TOPIC, 1).await;
    let (shard, holder) = cluster.leader(TOPIC, 0).await;
    write(&cluster, &Arc::new(Ledger::new()), 1).await;
    cluster.nodes.iter_mut().for_each(process::Node::kill);
    let (kept, mut data) = take_data(cluster);
    data.remove(holder as usize - 1);

    let target = kept.path().join("backups");
    let report = report(&recover(&[&data[0], &data[1]], &target));
    assert_eq!(report["complete"].as_bool(), Some(false), "{report}");
    let mut unprinted = Command::new(process::binary());
    unprinted.arg("recover").arg(&data[0]).arg("--to").arg(kept.path().join("unprinted"));
    unprinted.args(process::key_file().iter().flat_map(|file| [Path::new("--key-file"), file]));
    let unprinted = unprinted.stdout(std::fs::File::create("/dev/full").unwrap()).output().unwrap();
    expect_refusal(&unprinted, INCOMPLETE, "failed to write the report");
    let lost = &report["shards"][shard as usize];
    assert!(lost["source"].is_null() && lost["topics"][0] == TOPIC, "{report}");
    let (restored, ledger) = (restore(&target).await, Arc::new(Ledger::new()));
    write(&restored, &ledger, 1).await;
    ledger.check(0, &read_all(&restored.any_node(), TOPIC, 0).await);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn directories_of_earlier_releases_are_recovered_but_not_mixed() {
    let (first, second) = (unpack_release("e62d41a"), unpack_release("2a7ad36"));
    let (old, new) = (first.path().join("node-1"), second.path().join("data/node-1"));
    let target = first.path().join("backups");
    expect_refusal(&recover(&[&old, &new], &target), 2, "directories of one cluster");
    expect_refusal(&recover(&[first.path()], &target), 2, "not a data directory");

    report(&recover(&[&old], &target));
    let consume = ["consume", "letters", "--from", "earliest", "--until-end", "--output", "json"];
    let records = run(&restore(&target).await, &consume).lines().count();
    let expected = include_str!("../../released/e62d41a/read.txt").lines();
    assert_eq!(records, expected.filter(|line| line.starts_with("letters ")).count());

    // After this power cut, the writes are only in the journal.
    let synced = include_str!("../../released/2a7ad36/synced.txt").lines().next().unwrap();
    let (log, length) = synced.split_once(' ').unwrap();
    let log = fs::File::options().write(true).open(second.path().join("data").join(log)).unwrap();
    log.set_len(length.parse().unwrap()).unwrap();
    let target = second.path().join("backups");
    report(&recover(&[&new], &target));
    let messages = run(&restore(&target).await, &["queue", "peek", "last"]);
    assert!((1..=5).all(|number| messages.contains(&format!("last {number}"))), "{messages}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_runbook_restores_the_state_before_an_entry_that_panics() {
    const POISON: &str = "poison";
    const SHARD_HALTED: u32 = 1350;
    let mut runbook = Runbook::open("halted-shard.md", &process::own_binary());
    let mut cluster = Cluster::start_three("panics").await;
    cluster.create_topic(TOPIC, 1).await;
    cluster.wait_until_stable(3).await;
    for node in &mut cluster.nodes {
        node.kill();
        node.environment.push((process::PANIC_ON, POISON.to_owned()));
        node.start();
    }
    cluster.wait_ready().await;
    let ledger = Arc::new(Ledger::new());
    write(&cluster, &ledger, 1).await;
    let api = &cluster.api(1);
    // An election may discard an attempt, so repeat it until the shard has halted.
    wait::until("the shard to halt", || async {
        let record = v1::Record { value: Some(POISON.into()), ..Default::default() };
        let set = v1::RecordSet { records: vec![record], ..Default::default() };
        let data = Some(v1::partition_records::Data::Records(set));
        let records = v1::PartitionRecords { topic: TOPIC.to_owned(), partition: 0, data };
        let error = api.produce(records).await.unwrap_err();
        if error.code == SHARD_HALTED { Ok(()) } else { Err(error) }
    })
    .await;
    runbook.diagnose(cluster.addresses()[0].to_string()).await;
    cluster.nodes.iter_mut().for_each(process::Node::kill);
    let (kept, _) = take_data(cluster);

    let mut command = runbook.next_block(&[("/mnt", kept.path().display().to_string())]);
    let text = expect_incomplete(&command.env(process::PANIC_ON, POISON).output().unwrap());
    assert_eq!(text.matches("the replay stopped before entry").count(), 1, "{text}");
    assert!(text.contains("panicked: injected fault"), "{text}");
    assert_eq!(text.matches(": complete;").count(), 4, "{text}");

    // The record that panicked, or a part of it, would fail the check.
    let restored = runbook.restore().await;
    write(&restored, &ledger, 3).await;
    ledger.check(0, &read_all(&restored.any_node(), TOPIC, 0).await);
}
