//! Batches in SST files that are damaged beyond their parity: the salvage, and `recover`.

use std::path::Path;

use kontiki_encryption::{KeyFile, StreamCipher, directory};
use kontiki_it::{Cluster, LaunchConfig, files, process};
use sha2::{Digest as _, Sha256};

use crate::command_line::expect_success;
use crate::damaged_batches::{expect_error, run, run_with, skip_command, wait_for_text};
use crate::recovery::{recover, report, take_data};

const BATCHES: usize = 15;

/// Starts nodes with one data shard, which store all batches of these tests in rows.
async fn launch(name: &str, nodes: u32) -> Cluster {
    // Without a frequent scrub, a restarted node may never read its damaged rows.
    let raft = "[raft]\ninline_bytes_max = 65536\nscrub_interval_ms = 3000\n";
    // In a slow run, a purge or an erasure would change which rows share a block with the damaged
    // ones. The loss of a vote or of a catalog row prevents a salvage.
    let stable = "log_keep_ms = 3600000\nerasure_deadline_ms = 0\n";
    let config = Some(format!("{raft}{stable}[cluster]\nshards = 1\n"));
    Cluster::launch(name, nodes, LaunchConfig { config, ..LaunchConfig::default() }).await
}

/// Returns incompressible text that fills an SST block, and begins with `<NAME:NUMBER>`.
fn body(name: &str, number: usize) -> String {
    let bytes = (0..200).flat_map(|part| Sha256::digest(format!("{name} {number} {part}")));
    let text = Vec::from_iter(bytes.map(|byte| format!("{byte:02x}"))).concat();
    format!("<{name}:{number}>{text}")
}

fn fill_topic(cluster: &Cluster) {
    run(cluster, "topic create log --partitions 1");
    for number in 0..BATCHES {
        expect_success(&run_with(cluster, "produce log", &body("log", number)));
    }
}

fn assert_topic_has(cluster: &Cluster, numbers: impl Iterator<Item = usize>) {
    let expected = Vec::from_iter(numbers.map(|number| body("log", number) + "\n")).concat();
    assert!(run(cluster, "consume log --until-end") == expected, "the records differ");
}

/// Stops a node with all its rows in SST files, which RocksDB writes when it opens a store.
async fn stop_flushed(cluster: &mut Cluster, id: u32) {
    cluster.node(id).terminate().await;
    cluster.node(id).start();
    cluster.node(id).wait_ready().await;
    cluster.node(id).terminate().await;
}

/// Returns the offset of `text` in an SST file of the directory `data`, which may be encrypted.
fn find_text(data: &Path, path: &Path, text: &str) -> Option<u64> {
    let mut bytes = std::fs::read(path).unwrap();
    // A node that exits during a flush or compaction can leave a file without its header.
    if bytes.is_empty() {
        return None;
    }
    if let Some(file) = process::key_file() {
        let key = directory::read(data, Some(&KeyFile::load(&file).unwrap())).unwrap().unwrap().key;
        StreamCipher::new(&key, &bytes).unwrap().apply(0, &mut bytes);
    }
    files::offsets_of(&bytes, text.as_bytes()).first().map(|at| *at as u64)
}

/// Damages each SST file that has `text`, and removes its parity.
fn damage(data: &Path, text: &str) {
    let mut count = 0;
    for path in files::list_recursive(data) {
        if path.extension() == Some("sst".as_ref())
            && let Some(at) = find_text(data, &path, text)
        {
            files::flip_bit(&path, at).unwrap();
            // An earlier call may have removed it.
            let _ = std::fs::remove_file(path.with_extension("parity"));
            count += 1;
        }
    }
    assert!(count > 0, "no SST file has {text}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn two_replicas_with_different_damaged_rows_heal_from_the_third() {
    let mut cluster = launch("salvaged", 3).await;
    cluster.wait_until_stable(3).await;
    fill_topic(&cluster);
    wait_for_text(&cluster, "cluster health", "healthy: all").await;
    for id in [2, 3] {
        stop_flushed(&mut cluster, id).await;
    }
    // These entries share no block with a vote, or with the end of the log.
    for (id, text) in [(2, "<log:4>"), (3, "<log:7>")] {
        damage(&cluster.node(id).spec.data, text);
        cluster.node(id).start();
    }
    // Opening the replica, a compaction or the scrub finds the damage.
    for id in [2, 3] {
        assert_eq!(cluster.node(id).wait_for_exit().await.code(), Some(20));
        cluster.node(id).kill();
    }
    for id in [2, 3] {
        cluster.node(id).start();
    }
    cluster.wait_ready().await;
    wait_for_text(&cluster, "cluster health", "healthy: all").await;
    for id in [2, 3] {
        cluster.transfer_leadership(1, id).await;
        assert_topic_has(&cluster, 0..BATCHES);
        let log = std::fs::read_to_string(&cluster.node(id).spec.log).unwrap();
        assert!(log.contains("salvaged the readable rows"), "{log}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn recovery_prefers_a_damaged_replica_to_an_outdated_one() {
    let mut cluster = launch("recovered-newer", 3).await;
    cluster.wait_until_stable(3).await;
    cluster.node(3).terminate().await;
    fill_topic(&cluster);
    stop_flushed(&mut cluster, 2).await;
    let (kept, data) = take_data(cluster);
    damage(&data[1], "<log:4>");
    let report = report(&recover(&[&data[1], &data[2]], &kept.path().join("backups")));
    assert_eq!(report["shards"][1]["source"]["node"], 2, "{report}");
}

/// The name and offset of each batch that [`damage_single_node`] makes unreadable.
const LOST: [(&str, u64); 3] = [("log", 4), ("jobs", 2), ("_events", 3)];

fn fill_topic_queue_and_store(cluster: &Cluster) {
    fill_topic(cluster);
    run(cluster, "queue create jobs");
    for number in 0..BATCHES {
        run(cluster, &format!("queue send jobs {}", body("jobs", number)));
    }
    for number in 0..BATCHES {
        let data = format!("\"{}\"", body("event", number));
        expect_success(&run_with(cluster, "event append order --type Placed", &data));
    }
}

/// Returns a stopped node with a damaged batch in a topic, a queue and an event store.
async fn damage_single_node(name: &str) -> Cluster {
    let mut cluster = launch(name, 1).await;
    fill_topic_queue_and_store(&cluster);
    stop_flushed(&mut cluster, 1).await;
    for text in ["<log:4>", "<jobs:2>", "<event:3>"] {
        damage(&cluster.node(1).spec.data, text);
    }
    cluster
}

/// Receives and acknowledges `count` jobs, and returns the output. One receive may return fewer.
fn receive_jobs(cluster: &Cluster, count: usize) -> String {
    let (mut jobs, mut left) = (String::new(), count);
    while left > 0 {
        let output = run(cluster, &format!("queue receive jobs --count {left} --wait 20s --ack"));
        let received = output.matches("<jobs:").count();
        assert!((1..=left).contains(&received), "received {received} of {left} jobs: {output}");
        left -= received;
        jobs.push_str(&output);
    }
    jobs
}

fn assert_only_lost_batches_are_missing(cluster: &Cluster) {
    assert_topic_has(cluster, (0..BATCHES).filter(|number| *number != 4));
    let jobs = receive_jobs(cluster, 3);
    assert!(["<jobs:0>", "<jobs:1>", "<jobs:3>"].iter().all(|it| jobs.contains(it)), "{jobs}");
    let events = run(cluster, "event read order");
    assert!(["<event:2>", "$lost", "<event:4>"].iter().all(|it| events.contains(it)));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_single_node_serves_the_batches_around_unreadable_rows_and_skips_those() {
    let mut cluster = damage_single_node("salvaged-alone").await;
    cluster.node(1).start();
    // Opening the replica, a compaction or the scrub finds the damage.
    assert_eq!(cluster.node(1).wait_for_exit().await.code(), Some(20));
    cluster.node(1).kill();
    cluster.node(1).start();
    cluster.wait_ready().await;
    wait_for_text(&cluster, "cluster health", "skip-damaged").await;
    let read = expect_error(&cluster, "consume log --until-end", &skip_command("log", 4));
    assert_eq!(read.lines().count(), 4);
    run(&cluster, "queue send jobs later");
    for (name, offset) in LOST {
        assert!(run(&cluster, &skip_command(name, offset)).contains("lost records: 1"), "{name}");
    }
    wait_for_text(&cluster, "cluster health", "healthy: all").await;
    assert_only_lost_batches_are_missing(&cluster);
}

/// Starts the stopped nodes `ids`, and starts each again after it has found its damage.
async fn start_and_salvage(cluster: &mut Cluster, ids: &[u32]) {
    for id in ids {
        cluster.node(*id).start();
    }
    // Opening the replica, a compaction or the scrub finds the damage.
    for id in ids {
        assert_eq!(cluster.node(*id).wait_for_exit().await.code(), Some(20));
        cluster.node(*id).kill();
        cluster.node(*id).start();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn if_every_replica_has_unreadable_rows_only_the_batches_without_a_copy_are_lost() {
    let mut cluster = launch("salvaged-all", 3).await;
    cluster.wait_until_stable(3).await;
    fill_topic_queue_and_store(&cluster);
    wait_for_text(&cluster, "cluster health", "healthy: all").await;
    for id in 1..=3 {
        cluster.node(id).terminate().await;
        cluster.node(id).start();
        // Only a ready node is certain to have written its rows to SST files.
        cluster.node(id).wait_ready().await;
        wait_for_text(&cluster, "cluster health", "healthy: all").await;
    }
    for id in 1..=3 {
        cluster.node(id).terminate().await;
        let own = ["log", "jobs", "event"].map(|name| format!("<{name}:{}>", 5 + 2 * id));
        let common = ["<log:4>", "<jobs:2>", "<event:3>"].map(str::to_owned);
        for text in own.iter().chain(&common) {
            damage(&cluster.node(id).spec.data, text);
        }
    }
    start_and_salvage(&mut cluster, &[1, 2, 3]).await;
    cluster.wait_ready().await;
    for (name, offset) in LOST {
        wait_for_text(&cluster, "cluster health", &skip_command(name, offset)).await;
    }
    expect_error(&cluster, "consume log --until-end", &skip_command("log", 4));
    run(&cluster, "queue send jobs later");
    for (name, offset) in LOST {
        assert!(run(&cluster, &skip_command(name, offset)).contains("lost records: 1"), "{name}");
    }
    wait_for_text(&cluster, "cluster health", "healthy: all").await;
    assert_only_lost_batches_are_missing(&cluster);
    for id in 1..=3 {
        cluster.transfer_leadership(1, id).await;
        assert_topic_has(&cluster, (0..BATCHES).filter(|number| *number != 4));
        let (jobs, events) =
            (run(&cluster, "queue peek jobs --count 20"), run(&cluster, "event read order"));
        assert_eq!((jobs.matches("<jobs:").count(), events.matches("<event:").count()), (11, 14));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_outdated_replica_provides_missing_batches_but_no_deleted_ones() {
    let mut cluster = launch("salvaged-outdated", 3).await;
    cluster.wait_until_stable(3).await;
    fill_topic_queue_and_store(&cluster);
    wait_for_text(&cluster, "cluster health", "healthy: all").await;
    cluster.node(3).terminate().await;
    receive_jobs(&cluster, 5);
    run(&cluster, "topic delete-records log --partition 0 --before 3");
    for id in [1, 2] {
        stop_flushed(&mut cluster, id).await;
        if id == 1 {
            cluster.node(id).start();
            cluster.node(id).wait_ready().await;
        }
    }
    cluster.node(1).terminate().await;
    for id in [1, 2] {
        for text in ["<log:8>", "<jobs:5>", "<event:3>"] {
            damage(&cluster.node(id).spec.data, text);
        }
    }
    start_and_salvage(&mut cluster, &[1, 2]).await;
    cluster.node(3).start();
    cluster.wait_ready().await;
    wait_for_text(&cluster, "cluster health", "healthy: all").await;
    assert_topic_has(&cluster, 3..BATCHES);
    let (jobs, events) =
        (run(&cluster, "queue peek jobs --count 20"), run(&cluster, "event read order"));
    assert_eq!((jobs.matches("<jobs:").count(), events.matches("<event:").count()), (10, BATCHES));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn recovery_saves_the_batches_around_unreadable_rows() {
    let (kept, data) = take_data(damage_single_node("recovered-rows").await);
    let target = kept.path().join("backups");
    let report = report(&recover(&[&data[0]], &target));
    let lost = report["shards"][1]["lost"].as_array().unwrap().iter().map(|it| {
        assert_eq!(it["first_offset"], it["last_offset"]);
        (it["name"].as_str().unwrap(), it["first_offset"].as_u64().unwrap())
    });
    assert_eq!(Vec::from_iter(lost), LOST, "{report}");

    let restored = launch("restored-rows", 1).await;
    run(&restored, &format!("backup restore {}", target.display()));
    assert_only_lost_batches_are_missing(&restored);
}
