//! Tests recovery from lost and corrupt disks.

use kontiki_it::payload::RecordName;
use kontiki_it::{Launch, files};
use kontiki_proto::v1;

use kontiki_it::scene::{Scene, TOPIC};

/// Keeps the Raft log so short that a replica that lags slightly needs a snapshot.
const SHORT_LOG: &str = "[raft]\nlog_entries_keep = 50\nlog_bytes_keep = 1048576\n";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_data_directory_is_deleted() {
    let launch = Launch { config: Some(SHORT_LOG.to_owned()), ..Launch::default() };
    let mut scene = Scene::launch("wiped", launch).await;
    scene.progress().await;
    let (shard, leader) = scene.cluster.leader(TOPIC, 0).await;
    let wiped = leader % 3 + 1;
    let third = wiped % 3 + 1;

    scene.cluster.node(wiped).kill();
    scene.progress().await;
    scene.cluster.node(wiped).wipe();
    scene.cluster.node(wiped).start();
    scene.cluster.node(wiped).ready().await;
    scene.cluster.settled(3).await;
    scene.progress().await;

    // Make the rebuilt node the leader and kill another node, so that the rebuilt replica serves
    // all reads and is needed for the quorum.
    scene.cluster.lead(shard, wiped).await;
    scene.cluster.node(third).kill();
    scene.progress().await;
    scene.check("a data directory deleted").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stored_byte_is_flipped() {
    let mut scene = Scene::set("flipped").await;
    scene.progress().await;
    let (shard, leader) = scene.cluster.leader(TOPIC, 0).await;
    let damaged = leader % 3 + 1;
    scene.cluster.node(damaged).kill();

    // Writer 2's large batches are stored verbatim, outside the Raft log.
    let name = RecordName { writer: 2, number: 45 };
    let mark = name.mark().into_bytes();
    let mut found = None;
    for path in files::below(&scene.cluster.node(damaged).spec.data) {
        if let Some(at) = files::position(&path, &mark).expect("the files can be read") {
            found.get_or_insert((path, at));
        }
    }
    let (path, at) = found.expect("an acknowledged record is on disk");
    files::flip(&path, at + 5).expect("the file can be changed");

    scene.cluster.node(damaged).start();
    scene.progress().await;
    // Read everything several times while requesting that the corrupt node become the leader. It
    // may decline until it is repaired.
    let api = scene.cluster.api(leader);
    for _ in 0..3 {
        let request = v1::TransferLeadershipRequest { shard, to_node: damaged };
        let _ = api.cluster().transfer_leadership(request).await;
        scene.check_now().await;
        scene.progress().await;
    }
    // The node is rebuilt from its peers, becomes the leader and serves the repaired record.
    scene.cluster.settled(3).await;
    scene.cluster.lead(shard, damaged).await;
    scene.check_now().await;
    scene.check("a stored byte flipped").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stored_row_is_damaged() {
    let mut scene = Scene::set("row-damaged").await;
    scene.progress().await;
    let leader = scene.leader().await;
    let damaged = leader % 3 + 1;
    // A graceful shutdown flushes the SST files.
    scene.cluster.node(damaged).terminate().await;
    let mut tables = files::below(&scene.cluster.node(damaged).spec.data);
    tables.retain(|path| path.extension().is_some_and(|extension| extension == "sst"));
    for table in &tables {
        let length = std::fs::metadata(table).expect("the SST file exists").len();
        files::flip(table, length / 3).expect("the file can be changed");
    }
    println!("corrupted {} SST files on node {damaged}", tables.len());
    scene.cluster.node(damaged).start();
    for _ in 0..3 {
        scene.progress().await;
        scene.check_now().await;
    }
    scene.check("corrupt SST files").await;
}
