//! Tests nodes whose disks fill up.

use kontiki_it::scene::{Scene, TOPIC};
use kontiki_it::{Launch, files, http, wait};
use kontiki_proto::v1::{self, ErrorKind};

/// Small enough to fill quickly. `SMALL_DISK` lowers the nodes' free space limits to match.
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
pub async fn disks_are_full() {
    let config = Some(SMALL_DISK.to_owned());
    let launch = Launch { config, disk_bytes: Some(DISK_BYTES), ..Launch::default() };
    let mut scene = Scene::launch("full", launch).await;
    scene.cluster.create_topic("spare", 1).await;

    let fillers: Vec<_> = scene
        .cluster
        .nodes
        .iter()
        .map(|node| files::fill(&node.visible_data(), 32 << 20).expect("the disk can be filled"))
        .collect();
    let any = scene.cluster.any();
    let refused = wait::until("a rejected write", || async {
        any.next();
        match any.current().produce(plain("spare")).await {
            Ok(_) => Err("writes still succeed".to_owned()),
            Err(refused) if refused.kind == ErrorKind::Unspecified => Err(refused.to_string()),
            Err(refused) => Ok(refused),
        }
    })
    .await;
    let kinds = [ErrorKind::Unavailable, ErrorKind::Throttled];
    assert!(kinds.contains(&refused.kind), "expected a retryable error: {refused}");
    assert!(refused.message.contains("disk"), "the error must mention the disk: {refused}");
    // Stored records remain readable.
    let (_, end) = any.ask("offsets", |api| async move { api.offsets(TOPIC, 0).await }).await;
    assert!(end >= scene.ledger.acknowledged_count(0));
    any.ask("a fetch", |api| async move { api.fetch(TOPIC, 0, 0, 0).await }).await;

    for filler in fillers {
        std::fs::remove_file(&filler).expect("the filler file exists");
    }
    scene.progress().await;
    for node in &mut scene.cluster.nodes {
        assert!(node.is_running(), "node {} exited", node.spec.id);
    }
    scene.check("full disks").await;
}

#[tokio::main(flavor = "multi_thread", worker_threads = 2)]
pub async fn a_leader_has_a_full_disk() {
    let config = Some(SMALL_DISK.to_owned());
    let launch = Launch { config, disk_bytes: Some(DISK_BYTES), ..Launch::default() };
    let mut scene = Scene::launch("one-full", launch).await;
    scene.progress().await;
    let (_, full) = scene.cluster.leader(TOPIC, 0).await;
    let node = scene.cluster.node(full);
    let http = node.spec.http;
    let filler = files::fill(&node.visible_data(), 0).expect("the disk can be filled");

    // The other nodes have space: one of them becomes the leader, and writes continue.
    wait::until("another leader", || async {
        match scene.cluster.leader(TOPIC, 0).await {
            (_, leader) if leader == full => Err(format!("node {full} is still the leader")),
            (_, _) => Ok(()),
        }
    })
    .await;
    scene.progress().await;
    scene.check_now().await;
    // The full node stays ready for clients and reports a warning.
    wait::until("a warning", || async {
        let (status, page) = http::get(http, "/readyz").await.expect("the node responds");
        assert_eq!(status, 200, "{page}");
        if page.contains("low disk space") { Ok(()) } else { Err(page) }
    })
    .await;

    std::fs::remove_file(&filler).expect("the filler file exists");
    scene.cluster.settled(3).await;
    scene.progress().await;
    assert!(scene.cluster.node(full).is_running(), "the node with the full disk exited");
    scene.check("a leader's full disk").await;
}

/// Returns one record for a topic that no ledger tracks.
fn plain(topic: &str) -> v1::PartitionRecords {
    let record = v1::Record { value: Some("x".into()), ..Default::default() };
    let set = v1::RecordSet { records: vec![record], ..Default::default() };
    v1::PartitionRecords {
        topic: topic.to_owned(),
        partition: 0,
        data: Some(v1::partition_records::Data::Records(set)),
    }
}
