//! Tests recovery from lost and corrupt disks.

use kontiki_it::payload::RecordId;
use kontiki_it::{LaunchConfig, files, process};
use kontiki_proto::v1;

use kontiki_it::fixture::{Fixture, TOPIC};

/// Keeps the Raft log so short that a replica that lags slightly needs a snapshot.
const SHORT_LOG: &str = "[raft]\nlog_entries_keep = 50\nlog_bytes_keep = 1048576\n";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn node_with_deleted_data_directory_is_rebuilt() {
    let launch = LaunchConfig { config: Some(SHORT_LOG.to_owned()), ..LaunchConfig::default() };
    let mut fixture = Fixture::launch("wiped", launch).await;
    fixture.wait_for_progress().await;
    let (shard, leader) = fixture.cluster.leader(TOPIC, 0).await;
    let wiped = leader % 3 + 1;
    let third = wiped % 3 + 1;

    fixture.cluster.node(wiped).kill();
    fixture.wait_for_progress().await;
    fixture.cluster.node(wiped).wipe();
    fixture.cluster.node(wiped).start();
    fixture.cluster.node(wiped).wait_ready().await;
    fixture.cluster.wait_until_stable(3).await;
    fixture.wait_for_progress().await;

    // Make the rebuilt node the leader and kill another node, so that the rebuilt replica serves
    // all reads and is needed for the quorum.
    fixture.cluster.transfer_leadership(shard, wiped).await;
    fixture.cluster.node(third).kill();
    fixture.wait_for_progress().await;
    fixture.stop_and_verify("a data directory deleted").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn corrupt_payload_is_repaired_from_peers() {
    let mut fixture = Fixture::start("flipped").await;
    fixture.wait_for_progress().await;
    let (shard, leader) = fixture.cluster.leader(TOPIC, 0).await;
    let corrupted = leader % 3 + 1;
    // After a kill, the node could restore the batch from its journaled copy.
    fixture.cluster.node(corrupted).terminate().await;

    // Pick a record of writer 2: its batches are large, so they are stored verbatim in segment
    // files rather than in the Raft log.
    let id = RecordId { writer: 2, number: 45 };
    let marker = id.marker().into_bytes();
    let mut found = None;
    let segments = fixture.cluster.node(corrupted).spec.data.join("segments");
    for path in files::list_recursive(&fixture.cluster.node(corrupted).spec.data) {
        if let Some(at) = files::find_bytes(&path, &marker).expect("the files can be read") {
            assert_eq!(process::key_file(), None, "the record must be encrypted");
            found = found.or(path.starts_with(&segments).then_some((path, at)));
        }
    }
    if process::key_file().is_some() {
        // The first batch starts after the headers of the file and of its frame.
        found = Some((files::list_recursive(&segments).remove(0), 1_000));
    }
    let (path, at) = found.expect("an acknowledged record is on disk");
    files::flip_bit(&path, at + 5).expect("the file can be changed");

    fixture.cluster.node(corrupted).start();
    fixture.wait_for_progress().await;
    // Try several times to make the corrupt node the leader, and read all records each time. The
    // node may refuse to lead until it is repaired.
    let api = fixture.cluster.api(leader);
    for _ in 0..3 {
        let request = v1::TransferLeadershipRequest { shard, to_node: corrupted };
        let _ = api.cluster().transfer_leadership(request).await;
        fixture.verify_while_writing().await;
        fixture.wait_for_progress().await;
    }
    // The node repairs the batch from its peers, and serves the record as the leader.
    fixture.cluster.wait_until_stable(3).await;
    fixture.cluster.transfer_leadership(shard, corrupted).await;
    fixture.verify_while_writing().await;
    fixture.stop_and_verify("a stored byte flipped").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn corrupt_sst_files_lose_no_records() {
    let mut fixture = Fixture::start("row-damaged").await;
    fixture.wait_for_progress().await;
    let leader = fixture.leader().await;
    let corrupted = leader % 3 + 1;
    // Shut down gracefully, so that RocksDB writes its data to SST files.
    fixture.cluster.node(corrupted).terminate().await;
    let mut tables = files::list_recursive(&fixture.cluster.node(corrupted).spec.data);
    tables.retain(|path| path.extension().is_some_and(|extension| extension == "sst"));
    for table in &tables {
        let length = std::fs::metadata(table).expect("the SST file exists").len();
        files::flip_bit(table, length / 3).expect("the file can be changed");
        // Without its parity, the file cannot be repaired in place.
        if let Err(error) = std::fs::remove_file(table.with_extension("parity")) {
            // A file that RocksDB finishes during the shutdown has no parity yet.
            assert_eq!(error.kind(), std::io::ErrorKind::NotFound, "{error}");
        }
    }
    println!("corrupted {} SST files on node {corrupted}", tables.len());
    fixture.cluster.node(corrupted).start();
    for _ in 0..3 {
        fixture.wait_for_progress().await;
        fixture.verify_while_writing().await;
    }
    fixture.stop_and_verify("corrupt SST files").await;
}
