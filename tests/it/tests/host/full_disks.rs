//! Tests nodes whose disks fill up.

use std::fs;
use std::io::Read as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use kontiki_it::fixture::{Fixture, TOPIC};
use kontiki_it::process::{self, Node, NodeSpec};
use kontiki_it::scratch::ScratchDir;
use kontiki_it::{LaunchConfig, files, http, wait};
use kontiki_proto::v1::{self, ErrorKind};

/// Size of a node's disk, small enough to fill quickly. `SMALL_DISK` lowers the free space limits
/// to match.
const DISK_BYTES: u64 = 512 << 20;
const SMALL_DISK: &str = "[raft]\n\
    free_bytes_propose_min = 134217728\n\
    free_bytes_append_min = 67108864\n\
    [storage]\n\
    free_bytes_min = 33554432\n\
    [segments]\n\
    free_bytes_min = 33554432\n\
    segment_bytes = 16777216\n";

#[tokio::main(flavor = "multi_thread", worker_threads = 2)]
pub async fn cluster_recovers_after_all_disks_fill_up() {
    let config = Some(SMALL_DISK.to_owned());
    let launch = LaunchConfig { config, disk_bytes: Some(DISK_BYTES), ..LaunchConfig::default() };
    let mut fixture = Fixture::launch("full", launch).await;
    fixture.cluster.create_topic("spare", 1).await;

    let fillers: Vec<_> = fixture
        .cluster
        .nodes
        .iter()
        .map(|node| {
            files::fill_disk(&node.visible_data(), 32 << 20).expect("the disk can be filled")
        })
        .collect();
    let any = fixture.cluster.any_node();
    let error = wait::until("a rejected write", || async {
        any.fail_over();
        match any.current().produce(single_record("spare")).await {
            Ok(_) => Err("writes still succeed".to_owned()),
            Err(error) if error.kind == ErrorKind::Unspecified => Err(error.to_string()),
            Err(error) => Ok(error),
        }
    })
    .await;
    let kinds = [ErrorKind::Unavailable, ErrorKind::Throttled];
    assert!(kinds.contains(&error.kind), "expected a retryable error: {error}");
    assert!(error.message.contains("disk"), "the error must mention the disk: {error}");
    // Stored records remain readable.
    let (_, end) = any.retry("offsets", |api| async move { api.offsets(TOPIC, 0).await }).await;
    assert!(end >= fixture.ledger.acknowledged_count(0));
    any.retry("a fetch", |api| async move { api.fetch(TOPIC, 0, 0, 0).await }).await;

    for filler in fillers {
        std::fs::remove_file(&filler).expect("the filler file exists");
    }
    fixture.wait_for_progress().await;
    for node in &mut fixture.cluster.nodes {
        assert!(node.is_running(), "node {} exited", node.spec.id);
    }
    fixture.stop_and_verify("full disks").await;
}

#[tokio::main(flavor = "multi_thread", worker_threads = 2)]
pub async fn leader_with_full_disk_is_replaced() {
    let config = Some(SMALL_DISK.to_owned());
    let launch = LaunchConfig { config, disk_bytes: Some(DISK_BYTES), ..LaunchConfig::default() };
    let mut fixture = Fixture::launch("one-full", launch).await;
    // Let the bootstrap finish: a full node cannot store catalog changes, and is then not ready.
    fixture.cluster.wait_until_stable(3).await;
    fixture.wait_for_progress().await;
    let (_, full) = fixture.cluster.leader(TOPIC, 0).await;
    let node = fixture.cluster.node(full);
    let http = node.spec.http;
    let filler = files::fill_disk(&node.visible_data(), 0).expect("the disk can be filled");

    // The other nodes have space: one of them becomes the leader, and writes continue.
    wait::until("another leader", || async {
        match fixture.cluster.leader(TOPIC, 0).await {
            (_, leader) if leader == full => Err(format!("node {full} is still the leader")),
            (_, _) => Ok(()),
        }
    })
    .await;
    fixture.wait_for_progress().await;
    fixture.verify_while_writing().await;
    // The full node stays ready for clients and reports a warning.
    wait::until("a warning", || async {
        let (status, body) = http::get(http, "/readyz").await.expect("the node responds");
        assert_eq!(status, 200, "{body}");
        if body.contains("low disk space") { Ok(()) } else { Err(body) }
    })
    .await;

    std::fs::remove_file(&filler).expect("the filler file exists");
    fixture.cluster.wait_until_stable(3).await;
    fixture.wait_for_progress().await;
    assert!(fixture.cluster.node(full).is_running(), "the node with the full disk exited");
    fixture.stop_and_verify("a leader's full disk").await;
}

/// Mounts a small disk that outlives a node's process. It exists while the returned child runs.
fn mount_small_disk(at: &Path) -> (Child, PathBuf) {
    fs::create_dir(at).unwrap();
    let mut command = process::on_small_disk(DISK_BYTES, at, Path::new("sh"));
    command.args(["-c", "echo && exec cat"]).stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut child = command.spawn().unwrap();
    child.stdout.as_mut().unwrap().read_exact(&mut [0]).expect("the disk is mounted");
    let path = format!("/proc/{}/root{}", child.id(), at.display());
    (child, path.into())
}

#[tokio::main(flavor = "multi_thread", worker_threads = 2)]
pub async fn deletions_free_a_completely_full_disk() {
    let scratch = ScratchDir::new("delete-full");
    let (mut mount, disk) = mount_small_disk(&scratch.path().join("disk"));
    let spec = NodeSpec {
        data: disk.join("data"),
        ..NodeSpec::new(1, scratch.path()).expect("free ports")
    };
    let (client, reserve) = (spec.client.to_string(), spec.data.join("rows/reserve.space"));
    let config = SMALL_DISK.replace("[raft]\n", "[raft]\nlog_keep_ms = 100\n");
    let members = format!("1={}", spec.peer);
    let mut node = Node::new(spec, &members, Some(&config));
    let run = |line: &str| {
        let mut command = Command::new(process::binary());
        let output = command.args(["--bootstrap", &client]).args(line.split(' ')).output().unwrap();
        assert!(output.status.success(), "{line}: {}", String::from_utf8_lossy(&output.stderr));
        String::from_utf8(output.stdout).unwrap()
    };
    let reserved = || fs::metadata(&reserve).map_or(0, |file| file.len());
    let free = || rustix::fs::statvfs(&disk).map(|it| it.f_bavail * it.f_frsize).unwrap();
    let until = async |what: &str, condition: &dyn Fn() -> bool| {
        let state = || format!("{} bytes free, {} reserved", free(), reserved());
        wait::until(what, || std::future::ready(condition().then_some(()).ok_or_else(state))).await;
    };
    node.start();
    node.wait_ready().await;
    let file = scratch.path().join("records");
    fs::write(&file, vec![7; 50 << 20]).unwrap();
    run("topic create t --partitions 1");
    run(&format!("produce t --file {}", file.display()));
    run("queue create q");
    run("queue send q first");
    run("queue send q second");

    let filler = files::fill_disk(&disk, 0).unwrap();
    until("the reserve to be released", &|| reserved() < 32 << 20).await;
    assert!(run("queue receive q --ack").contains("first"));
    run("queue purge q");
    run("queue delete q");
    run("topic delete-records t --partition 0 --before 1");

    fs::remove_file(filler).unwrap();
    until("the reserve to be restored", &|| reserved() == 32 << 20).await;
    assert!(node.terminate().await.success());
    files::fill_disk(&disk, 0).unwrap();
    node.start();
    node.wait_ready().await;
    let before = free();
    run("topic delete t");
    until("the topic's space", &|| free() > before + (30 << 20)).await;
    assert!(node.terminate().await.success());
    assert!(!node.log_tail().contains("No space left"), "{}", node.log_tail());
    // Waiting closes the child's input, which ends it.
    mount.wait().unwrap();
}

/// Returns one record for a topic whose contents the test does not verify.
fn single_record(topic: &str) -> v1::PartitionRecords {
    let record = v1::Record { value: Some("x".into()), ..Default::default() };
    let set = v1::RecordSet { records: vec![record], ..Default::default() };
    v1::PartitionRecords {
        topic: topic.to_owned(),
        partition: 0,
        data: Some(v1::partition_records::Data::Records(set)),
    }
}
