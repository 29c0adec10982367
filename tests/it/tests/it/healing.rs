//! Tests environment faults that nodes handle without operator action.

use std::mem::swap;

use kontiki_it::process::{self, Node};
use kontiki_it::scene::Scene;
use kontiki_it::{Cluster, Launch, files, wait};
use tokio::net::TcpStream;

use crate::command_line::{kontiki, succeeded};

const CONFIG: &str = "[cluster]\nshards = 1\n[segments]\nsegment_bytes = 1048576\n";

fn launch() -> Launch {
    Launch { config: Some(CONFIG.to_owned()), ..Launch::default() }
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
    cluster.ready().await;
}

/// Waits until the catalog lists the current addresses of every node.
async fn addresses_are_recorded(cluster: &Cluster) {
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
async fn two_nodes_swap_their_addresses() {
    let mut scene = Scene::launch("swapped", launch()).await;
    for swaps_peers in [true, false] {
        swap_addresses(&mut scene.cluster, swaps_peers).await;
        addresses_are_recorded(&scene.cluster).await;
        let mut health = kontiki(&scene.cluster, &["cluster", "health", "--wait", "1min"]);
        succeeded(&health.output().expect("the command starts"));
        scene.progress().await;
    }
    scene.check("swapped addresses").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn idle_connections_leave_storage_its_file_descriptors() {
    const LIMIT: u32 = 256;
    assert!(process::raise_open_files() > u64::from(LIMIT) * 2, "the test needs more open files");
    let mut cluster = Cluster::launch("descriptors", 1, launch()).await;
    let node = cluster.node(1);
    node.kill();
    node.spec.open_files_max = Some(LIMIT);
    node.start();
    node.ready().await;
    let (kafka, segments) = (node.spec.kafka, node.spec.data.join("segments"));
    let mut scene = Scene::on(cluster).await;

    let mut idle = Vec::new();
    for _ in 0..LIMIT + 50 {
        idle.push(TcpStream::connect(kafka).await.expect("the node is listening"));
    }
    let before = files::below(&segments);
    // Each round stores at least 120 kB in segments.
    for _ in 0..20 {
        scene.progress().await;
    }
    assert!(files::below(&segments).iter().any(|file| !before.contains(file)), "no new segment");
    assert!(scene.cluster.node(1).is_running());
    drop(idle);
    scene.check("idle connections").await;
}
