//! Tests nodes that restart with an empty or outdated disk, or that start in the wrong cluster.

use std::path::Path;

use kontiki_it::process::{Node, NodeSpec};
use kontiki_it::{Cluster, LaunchConfig, http, wait};

use crate::command_line::{expect_success, kontiki};

fn launch() -> LaunchConfig {
    let config = "[cluster]\nshards = 1\ncheck_ms = 100\nleader_keep_ms = 600000\n\
        [raft]\nelection_timeout_ms_min = 2000\nelection_timeout_ms_max = 2200\n";
    LaunchConfig { config: Some(config.to_owned()), ..LaunchConfig::default() }
}

fn run(cluster: &Cluster, arguments: &str) -> String {
    let arguments: Vec<&str> = arguments.split(' ').collect();
    expect_success(&kontiki(cluster, &arguments).output().expect("the command starts"))
}

fn copy(from: &Path, to: &Path) {
    let mut command = std::process::Command::new("cp");
    assert!(command.arg("-a").args([from, to]).status().expect("the command starts").success());
}

/// Waits until a node's `/readyz` response contains `reason`. Fails if the node becomes ready.
async fn wait_for_not_ready_reason(node: &Node, reason: &str) {
    wait::until(reason, || async {
        let (status, body) = http::get(node.spec.http, "/readyz").await?;
        assert_ne!(status, 200, "{body}");
        if body.contains(reason) { Ok(()) } else { Err(body) }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn follower_with_outdated_disk_is_rebuilt() {
    let mut cluster = Cluster::launch("older-disk", 3, launch()).await;
    let (data, snapshot) =
        (cluster.node(3).spec.data.clone(), cluster.directory().join("snapshot"));
    cluster.node(3).kill();
    copy(&data, &snapshot);
    cluster.node(3).start();
    // Restore the old disk copy twice. The second time, the cluster has already replaced the
    // replicas on it.
    for topic in ["first", "second"] {
        cluster.transfer_leadership(0, 1).await;
        cluster.transfer_leadership(1, 1).await;
        cluster.create_topic(topic, 1).await;
        // Restart and wait for readiness: the node has then caught up and acknowledged the new
        // entries.
        cluster.node(3).kill();
        cluster.node(3).start();
        cluster.node(3).wait_ready().await;
        cluster.node(3).kill();
        cluster.node(3).wipe();
        copy(&snapshot, &data);
        cluster.node(3).start();
        cluster.node(3).wait_ready().await;
        run(&cluster, "cluster health --wait 2min");
        cluster.wait_until_stable(3).await;
    }
    for node in &mut cluster.nodes {
        let log = std::fs::read_to_string(&node.spec.log).expect("the log file exists");
        assert!(node.is_running() && !log.contains("panicked"), "{log}");
        assert!(node.spec.id != 3 || log.contains("has lost log entries"), "{log}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn wiped_bootstrap_node_does_not_keep_running_as_second_cluster() {
    let mut cluster = Cluster::launch("grown", 1, launch()).await;
    cluster.add_node().await;
    cluster.add_node().await;
    for shard in [0, 1] {
        run(&cluster, &format!("cluster move-shard {shard} --to 1,2,3"));
    }
    cluster.wait_until_stable(3).await;
    let id = cluster.describe().await.cluster_id;

    // Node 1 loses its disk and, while the other nodes are down, bootstraps a second cluster. It
    // must exit once a quorum of the original cluster contacts it.
    cluster.nodes.iter_mut().for_each(Node::kill);
    cluster.node(1).wipe();
    cluster.node(1).start();
    cluster.node(1).wait_ready().await;
    cluster.create_topic("kept", 1).await;
    // Start one node of the original cluster. That is not a quorum, so node 1 only logs that
    // another cluster contacted it.
    cluster.node(2).start();
    let log = cluster.node(1).spec.log.clone();
    wait::until("a report of the other cluster", || async {
        let text = std::fs::read_to_string(&log).expect("the log file exists");
        if text.contains("a node of another cluster expects") { Ok(()) } else { Err("none yet") }
    })
    .await;
    cluster.create_topic("also-kept", 1).await;
    cluster.node(3).start();
    assert_eq!(cluster.node(1).wait_for_exit().await.code(), Some(12));
    assert!(cluster.node(1).log_tail().contains("expects it as a member"));
    cluster.node(1).kill();
    cluster.node(1).wipe();

    // If the wiped node 1 waits long enough before it bootstraps, the other nodes reach it first
    // and it rejoins their cluster.
    let spec = cluster.node(1).spec.clone();
    let config = "[cluster]\nfounding_wait_ms = 600000\n";
    *cluster.node(1) = Node::new(spec.clone(), &format!("1={}", spec.peer), Some(config));
    cluster.node(1).start();
    cluster.node(1).wait_ready().await;
    run(&cluster, "cluster health --nodes 3 --wait 2min");
    assert_eq!(cluster.describe().await.cluster_id, id);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_operator_can_reassign_node_id() {
    let mut cluster = Cluster::launch("displaced", 3, launch()).await;
    let directory = cluster.directory().join("other");
    std::fs::create_dir(&directory).expect("the directory can be created");
    let spec = NodeSpec::new(3, &directory).expect("free ports");
    let members = format!("1={},3={}", cluster.node(1).spec.peer, spec.peer);
    let mut other = Node::new(spec.clone(), &members, None);
    other.start();
    wait_for_not_ready_reason(&other, "and is running").await;
    let addresses = format!("--client-address {} --peer-address {}", spec.client, spec.peer);
    let add_node = format!("cluster add-node 3 {addresses}");
    let arguments: Vec<&str> = add_node.split(' ').collect();
    let rejected = kontiki(&cluster, &arguments).output().expect("the command starts");
    assert!(String::from_utf8_lossy(&rejected.stderr).contains("and is running"), "{rejected:?}");
    cluster.node(3).kill();
    wait_for_not_ready_reason(&other, "may still have its data").await;
    run(&cluster, &add_node);
    other.wait_ready().await;
}
