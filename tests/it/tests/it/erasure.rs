//! Searches the data directories of real nodes for deleted keys and values.

use std::fs::{self, File};
use std::path::{Path, PathBuf};

use kontiki_client::{Client, Options};
use kontiki_it::{Cluster, LaunchConfig, files, http, wait};
use kontiki_proto::v1;

use crate::command_line::{expect_success, kontiki};

/// A short deadline, and small files, which are quick to search.
const CONFIG: &str = "[raft]\nerasure_deadline_ms = 4000\n[segments]\nsegment_bytes = 1048576\n\
                      [storage]\njournal_bytes = 262144\n";

/// These have no repetitions, so RocksDB's compression leaves their first copy as it is.
const DELETED: &str = "q7Zk2mXw9RbTHn4V";
const KEPT: &str = "c8LpYs3GdJ6uFe5A";

/// Stores a batch in a row and another in a segment, both with `text` in their key and value.
async fn produce(cluster: &Cluster, topic: &str, text: &str) {
    cluster.create_topic(topic, 1).await;
    for padding in [0, 20_000] {
        let value = Some(format!("{text}{}", ".".repeat(padding)).into());
        let record = v1::Record { key: Some(text.to_owned().into()), value, ..Default::default() };
        let set = v1::RecordSet { records: vec![record], ..Default::default() };
        let data = Some(v1::partition_records::Data::Records(set));
        let records = &v1::PartitionRecords { topic: topic.to_owned(), partition: 0, data };
        let nodes = cluster.any_node();
        nodes.retry("a write", |api| async move { api.produce(records.clone()).await }).await;
    }
}

fn run(cluster: &Cluster, line: &str) {
    let mut command = kontiki(cluster, &line.split(' ').collect::<Vec<_>>());
    let input = File::open(cluster.directory().join("input")).unwrap();
    expect_success(&command.stdin(input).output().unwrap());
}

/// Acknowledges one message of a batch whose other message stays, and appends to an event stream.
async fn send_and_append(cluster: &Cluster) {
    fs::write(cluster.directory().join("input"), format!("\"{DELETED}\"\n")).unwrap();
    run(cluster, "queue create jobs");
    let address = cluster.addresses()[0].to_string();
    let admin = Client::new(Options::bootstrap(&[&address])).unwrap().admin();
    let message =
        |body: &'static str| v1::OutgoingMessage { body: body.into(), ..Default::default() };
    let (queue, messages) = ("jobs".to_owned(), vec![message(DELETED), message(KEPT)]);
    admin.send(v1::SendRequest { queue, messages, ..Default::default() }).await.unwrap();
    run(cluster, "queue receive jobs --wait 20s --ack");
    run(cluster, "event create-store orders");
    run(cluster, "event append order-1 --type Created --store orders");
}

fn holders(directory: &Path, text: &str) -> Vec<PathBuf> {
    let mut paths = files::list_recursive(directory);
    // Only the disk reserve is larger. Files may be removed during the search.
    paths.retain(|path| path.metadata().is_ok_and(|file| file.len() < 64 << 20));
    paths.retain(|path| matches!(files::find_bytes(path, text.as_bytes()), Ok(Some(_))));
    paths
}

/// Waits until each node has `text` both in RocksDB and in a segment.
async fn wait_until_stored(cluster: &Cluster, text: &str) {
    for node in &cluster.nodes {
        for directory in ["rows", "segments"].map(|name| node.spec.data.join(name)) {
            let is_stored = || !holders(&directory, text).is_empty();
            wait::until(text, || std::future::ready(is_stored().then_some(()).ok_or("not stored")))
                .await;
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn small_and_large_deleted_values_leave_the_files_of_every_node() {
    let launch = LaunchConfig { config: Some(CONFIG.to_owned()), ..LaunchConfig::default() };
    let mut cluster = Cluster::launch("erasure", 3, launch).await;
    send_and_append(&cluster).await;
    for (topic, text) in [("deleted", DELETED), ("kept", KEPT), ("trimmed", DELETED)] {
        produce(&cluster, topic, text).await;
    }
    wait_until_stored(&cluster, DELETED).await;
    run(&cluster, "topic delete-records trimmed --partition 0 --all");
    run(&cluster, "topic delete deleted");
    // Deleting only the stream would wait up to 16 seconds for the store's cleanup.
    run(&cluster, "topic delete orders");
    cluster.node(3).kill();
    cluster.node(3).start();
    cluster.wait_ready().await;

    for node in &cluster.nodes {
        wait::until("erasure", || async move {
            let found = holders(&node.spec.data, DELETED);
            if found.is_empty() { Ok(()) } else { Err(format!("{found:?}")) }
        })
        .await;
        let (_, metrics) = http::get(node.spec.http, "/metrics").await.unwrap();
        assert_eq!(http::metric(&metrics, "kontiki_raft_erasure_deadline_seconds"), Some(4.0));
    }
    wait_until_stored(&cluster, KEPT).await;
    let receive = ["queue", "receive", "jobs", "--wait", "20s"];
    assert!(expect_success(&kontiki(&cluster, &receive).output().unwrap()).contains(KEPT));
}
