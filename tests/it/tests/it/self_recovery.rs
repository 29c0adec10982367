//! Tests environment faults that nodes handle without operator action.

use std::mem::swap;

use kontiki_it::fixture::Fixture;
use kontiki_it::process::{self, Node};
use kontiki_it::{Cluster, LaunchConfig, files, wait};
use tokio::net::TcpStream;

use crate::command_line::{expect_success, kontiki};

const CONFIG: &str = "[cluster]\nshards = 1\n[segments]\nsegment_bytes = 1048576\n";

fn launch() -> LaunchConfig {
    LaunchConfig { config: Some(CONFIG.to_owned()), ..LaunchConfig::default() }
}

/// Restarts nodes 2 and 3 with each other's client addresses, and optionally peer addresses.
async fn swap_addresses(cluster: &mut Cluster, swaps_peers: bool) {
    let [first, mut second, mut third] = [1, 2, 3].map(|id| cluster.node(id).spec.clone());
    swap(&mut second.client, &mut third.client);
    if swaps_peers {
        swap(&mut second.peer, &mut third.peer);
    }
    let members = format!("1={},2={},3={}", first.peer, second.peer, third.peer);
    cluster.node(2).kill();
    cluster.node(3).kill();
    for spec in [second, third] {
        let node = cluster.node(spec.id);
        *node = Node::new(spec, &members, Some(CONFIG));
        node.start();
    }
    cluster.wait_ready().await;
}

/// Waits until the catalog lists the current addresses of every node.
async fn wait_for_catalog_addresses(cluster: &Cluster) {
    let specs = cluster.nodes.iter().map(|node| &node.spec);
    let expected: Vec<_> = specs.map(|it| (it.client.to_string(), it.peer.to_string())).collect();
    wait::until("the new addresses", || async {
        let nodes = cluster.describe().await.nodes.into_iter();
        let found: Vec<_> = nodes.map(|node| (node.client_address, node.peer_address)).collect();
        if found == expected { Ok(()) } else { Err(format!("{found:?}")) }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn cluster_recovers_when_two_nodes_swap_addresses() {
    let mut fixture = Fixture::launch("swapped", launch()).await;
    for swaps_peers in [true, false] {
        swap_addresses(&mut fixture.cluster, swaps_peers).await;
        wait_for_catalog_addresses(&fixture.cluster).await;
        let mut health = kontiki(&fixture.cluster, &["cluster", "health", "--wait", "1min"]);
        expect_success(&health.output().expect("the command starts"));
        fixture.wait_for_progress().await;
    }
    fixture.stop_and_verify("swapped addresses").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn idle_connections_do_not_exhaust_file_descriptors_of_storage() {
    const LIMIT: u32 = 256;
    assert!(process::raise_open_files() > u64::from(LIMIT) * 2, "the test needs more open files");
    let mut cluster = Cluster::launch("descriptors", 1, launch()).await;
    let node = cluster.node(1);
    node.kill();
    node.open_files_max = Some(LIMIT);
    node.start();
    node.wait_ready().await;
    let (kafka, segments) = (node.spec.kafka, node.spec.data.join("segments"));
    let mut fixture = Fixture::with_cluster(cluster).await;

    let mut idle = Vec::new();
    for _ in 0..LIMIT + 50 {
        idle.push(TcpStream::connect(kafka).await.expect("the node is listening"));
    }
    let before = files::list_recursive(&segments);
    // Write enough to start a new segment file; each iteration adds at least 120 kB.
    for _ in 0..20 {
        fixture.wait_for_progress().await;
    }
    assert!(
        files::list_recursive(&segments).iter().any(|file| !before.contains(file)),
        "no new segment"
    );
    assert!(fixture.cluster.node(1).is_running());
    drop(idle);
    fixture.stop_and_verify("idle connections").await;
}
