//! Tests adding and removing nodes while idempotent producers write.

use std::time::Duration;

use kontiki_it::api::CallError;
use kontiki_it::process::{Node, NodeSpec};
use kontiki_it::{Cluster, LaunchConfig, wait};
use kontiki_proto::v1::{self, NodeState};

use crate::command_line::{expect_success, kontiki};
use crate::damaged_batches::{run, run_with};
use kontiki_it::fixture::Fixture;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn node_is_added_and_leader_is_removed_under_load() {
    let mut fixture = Fixture::start("membership").await;
    let added = fixture.cluster.add_node().await;
    fixture.wait_for_progress().await;

    // Remove the node that leads the partition being written, so that the partition moves under
    // load.
    let leaving = fixture.leader().await;
    let request = v1::RemoveNodeRequest { node_id: leaving };
    let any = fixture.cluster.any_node();
    let response = any
        .retry("node removal", |api| async move {
            Ok(api.cluster().remove_node(request).await?.into_inner())
        })
        .await;
    assert!(response.shards_to_move > 0, "node {leaving} must have replicas to move");
    fixture.wait_for_progress().await;

    // Query only the other nodes from here on: a removed node stops receiving catalog updates.
    let index = fixture.cluster.nodes.iter().position(|node| node.spec.id == leaving).unwrap();
    let mut removed = fixture.cluster.nodes.remove(index);
    let is_pending_removal =
        |node: &v1::NodeDescription| node.node_id == leaving && node.state() != NodeState::Removed;
    wait::until_within(wait::TIMEOUT * 2, "the node to be removed", || async {
        let response = fixture.cluster.describe().await;
        let is_hosted = |shard: &v1::ShardDescription| {
            shard.voters.contains(&leaving) || shard.moving.contains(&leaving)
        };
        let remaining =
            response.shards.iter().filter(|shard| shard.shard != 0 && is_hosted(shard)).count();
        match response.nodes.iter().find(|node| is_pending_removal(node)) {
            None => Ok(()),
            Some(node) => Err(format!("{remaining} shards still on {node:?}")),
        }
    })
    .await;
    let address = removed.spec.client;
    wait::until("the removed node's client port to close", || async {
        match tokio::net::TcpStream::connect(address).await {
            Ok(_) => Err("the port is still open".to_owned()),
            Err(_) => Ok(()),
        }
    })
    .await;
    // The cluster no longer needs the removed node's data.
    removed.kill();
    fixture.wait_for_progress().await;

    let described = fixture.cluster.describe().await;
    let replicas = described.nodes.iter().find(|node| node.node_id == added);
    assert!(replicas.is_some_and(|node| node.replicas > 0), "the new node must host replicas");
    // Make the new node the leader, so that the final check reads from its replica.
    let (shard, _) = fixture.cluster.leader(kontiki_it::fixture::TOPIC, 0).await;
    fixture.cluster.transfer_leadership(shard, added).await;
    fixture.wait_for_progress().await;
    fixture.stop_and_verify("a node added, another removed").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_removal_finishes_while_another_voter_is_far_behind_and_nothing_moves_to_that_one() {
    let config = Some("[cluster]\nshards = 2\n".to_owned());
    let config = LaunchConfig { config, ..LaunchConfig::default() };
    let mut cluster = Cluster::launch("down-voter", 5, config).await;
    for (shard, nodes) in [(1, "1,4,5"), (2, "1,2,5")] {
        wait::until("the shard's initialization", || async {
            let output =
                run_with(&cluster, &format!("cluster move-shard {shard} --to {nodes}"), "");
            if output.status.success() { Ok(()) } else { Err(format!("{output:?}")) }
        })
        .await;
    }
    let voters = async |cluster: &Cluster| {
        let shards = cluster.describe().await.shards.into_iter().skip(1);
        Vec::from_iter(shards.map(|shard| [shard.voters, shard.moving].concat()))
    };
    wait::until("the moves", || async {
        let voters = voters(&cluster).await;
        if voters == [[1, 4, 5], [1, 2, 5]] { Ok(()) } else { Err(format!("{voters:?}")) }
    })
    .await;
    cluster.create_topic("log", 2).await;
    cluster.nodes.remove(3).kill();
    let bootstrap = Vec::from_iter(cluster.addresses().iter().map(ToString::to_string));
    let client =
        kontiki_client::Client::new(kontiki_client::Options { bootstrap, ..Default::default() });
    let producer = client.unwrap().producer(Default::default()).await.unwrap();
    for _ in 0..1_100 {
        let send = async |partition| {
            let record = kontiki_client::NewRecord::new("log", "x").partition(partition);
            producer.send(record).await.unwrap().await.unwrap()
        };
        tokio::join!(send(0), send(1));
    }

    run(&cluster, "cluster remove-node 5 --wait 2min");
    cluster.nodes.remove(3).kill();
    let after = voters(&cluster).await;
    assert!(after[0].contains(&4) && after[1] == [1, 2, 3], "{after:?}");
    // Without its replica of shard 1, node 4 has the fewest.
    run(&cluster, "cluster move-shard 1 --to 1,2,3");
    wait::until("the move", || async {
        let voters = voters(&cluster).await;
        if voters == [[1, 2, 3]; 2] { Ok(()) } else { Err(format!("{voters:?}")) }
    })
    .await;
    let plan = run(&cluster, "cluster rebalance --dry-run --output json");
    let plan: serde_json::Value = serde_json::from_str(&plan).unwrap();
    assert_eq!(plan["moves"], serde_json::json!([]), "{plan}");
    assert!(plan["transfers"].as_array().unwrap().iter().all(|it| it["to"] != 4), "{plan}");
    run(&cluster, "cluster rebalance --wait 1min");
    run(&cluster, "cluster move-shard 0 --to 1,2,3");
    wait::until("the rebalance to wait for the empty node", || async {
        let output = run_with(&cluster, "cluster rebalance --wait 1s", "");
        let is_waiting = String::from_utf8_lossy(&output.stderr).contains("empty nodes: 4");
        if is_waiting { Ok(()) } else { Err(format!("{output:?}")) }
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn removal_below_three_nodes_is_rejected() {
    let mut fixture = Fixture::with_cluster(Cluster::start_stable("too-few").await).await;
    let api = fixture.cluster.api(1);
    let request = v1::RemoveNodeRequest { node_id: 1 };
    let error =
        api.cluster().remove_node(request).await.expect_err("three replicas need three nodes");
    let error = CallError::from(error);
    assert_eq!(error.kind, v1::ErrorKind::Conflict, "{error}");
    assert!(error.message.contains("add a node first"), "{error}");
    let request = v1::RemoveNodeRequest { node_id: 99 };
    let error = api.cluster().remove_node(request).await.expect_err("node 99 does not exist");
    assert_eq!(CallError::from(error).kind, v1::ErrorKind::NotFound);
    fixture.stop_and_verify("rejected removals").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn refused_removal_of_several_nodes_removes_none() {
    let mut cluster = Cluster::start_stable("refused-set").await;
    cluster.add_node().await;
    let healthy = ["cluster", "health", "--nodes", "4", "--wait", "2min"];
    expect_success(&kontiki(&cluster, &healthy).output().expect("the command starts"));
    for (nodes, status) in [(["--above", "1"], 4), (["4", "3"], 4), (["4", "99"], 3)] {
        let mut remove = kontiki(&cluster, &["cluster", "remove-node"]);
        let output = remove.args(nodes).output().expect("the command starts");
        assert_eq!(output.status.code(), Some(status), "{output:?}");
        assert!(output.stdout.is_empty(), "{output:?}");
        let members = cluster.describe().await.nodes;
        assert!(members.iter().all(|node| node.state() == NodeState::Active), "{members:?}");
    }
}

/// Simulates a platform that scales a cluster out, in and out again, reusing node ids and disks.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn removed_node_can_rejoin() {
    let config = Some("[cluster]\nrejoin = true\n".to_owned());
    let mut fixture =
        Fixture::launch("comes-back", LaunchConfig { config, ..LaunchConfig::default() }).await;
    let node = fixture.cluster.add_node().await;
    let run = |fixture: &Fixture, arguments: &[&str]| {
        expect_success(&kontiki(&fixture.cluster, arguments).output().expect("the command starts"))
    };
    let healthy = ["cluster", "health", "--nodes", "4", "--wait", "2min"];
    let remove = ["cluster", "remove-node", "--above", "3", "--wait", "2min"];
    for disk in ["its old disk", "an old disk from before the removal", "an empty disk"] {
        run(&fixture, &healthy);
        run(&fixture, &["cluster", "rebalance", "--wait", "2min"]);
        fixture.wait_for_progress().await;
        let described = fixture.cluster.describe().await;
        let has_shards = described.nodes.iter().any(|it| it.node_id == node && it.replicas > 0);
        assert!(has_shards, "before {disk}: {described:?}");
        match disk {
            "its old disk" => {
                // Send the remove command to the very node that is being removed, as a load
                // balancer might.
                let leaving = format!("--bootstrap={}", fixture.cluster.node(node).spec.client);
                let mut command = std::process::Command::new(kontiki_it::process::binary());
                expect_success(
                    &command.args(remove).arg(leaving).output().expect("the command starts"),
                );
                fixture.cluster.node(node).terminate().await;
            }
            "an empty disk" => {
                run(&fixture, &remove);
                fixture.cluster.node(node).kill();
                fixture.cluster.node(node).wipe();
            }
            _ => {
                fixture.cluster.node(node).kill();
                run(&fixture, &remove);
            }
        }
        fixture.wait_for_progress().await;
        fixture.cluster.node(node).start();
        fixture.cluster.node(node).wait_ready().await;
        fixture.wait_for_progress().await;
    }
    run(&fixture, &healthy);
    fixture.stop_and_verify("a node removed and rejoined three times").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn empty_node_rejoins_after_all_initial_members_were_removed() {
    let mut cluster = Cluster::start_stable("replaced-members").await;
    for _ in 0..3 {
        cluster.add_node().await;
    }
    let mut removed: Vec<_> = cluster.nodes.drain(..3).collect();
    let run = |cluster: &Cluster, arguments: &[&str]| {
        let mut command = kontiki(cluster, arguments);
        expect_success(&command.args(["--wait", "2min"]).output().expect("the command starts"))
    };
    run(&cluster, &["cluster", "health", "--nodes", "6"]);
    run(&cluster, &["cluster", "remove-node", "1", "2", "3"]);
    for (node, are_removed_nodes_stopped) in [(4, false), (5, true)] {
        if are_removed_nodes_stopped {
            removed.iter_mut().for_each(Node::kill);
        }
        cluster.node(node).kill();
        cluster.node(node).wipe();
        cluster.node(node).start();
        cluster.node(node).wait_ready().await;
        run(&cluster, &["cluster", "health", "--nodes", "3"]);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn node_moved_to_another_cluster_does_not_return_to_the_former_one() {
    /// Longer than an empty node tries only its configured addresses.
    const FALLBACK_WAIT: Duration = Duration::from_secs(14);
    let mut cluster = Cluster::start_stable("moved-node").await;
    let directory = cluster.directory().join("other");
    std::fs::create_dir(&directory).unwrap();
    // The other cluster rejects node 4, because its only member has the same id.
    let spec = NodeSpec::new(4, &directory).expect("free ports");
    let other_address = spec.peer;
    let mut other = Node::new(spec, &format!("4={other_address}"), None);
    other.start();
    other.wait_ready().await;
    cluster.add_node().await;
    let mut former = cluster.nodes.remove(3);
    former.kill();
    former.wipe();
    let mut moved = Node::new(former.spec.clone(), &format!("5={other_address}"), None);
    let log = moved.spec.log.clone();
    let joins = || std::fs::read_to_string(&log).unwrap().matches("as a cluster member").count();
    assert_eq!(joins(), 1);

    moved.start();
    tokio::time::sleep(FALLBACK_WAIT).await;
    other.kill();
    tokio::time::sleep(Duration::from_secs(5)).await;
    assert_eq!(joins(), 1, "the node returned during an outage: {}", moved.log_tail());

    // The former cluster contacts the restarted node, and then removes it.
    moved.kill();
    let removal_time = Duration::from_secs(15);
    let config = format!("[cluster]\nfounding_wait_ms = {}\n", removal_time.as_millis());
    let mut moved = Node::new(former.spec.clone(), &format!("5={other_address}"), Some(&config));
    let fallback_at = tokio::time::Instant::now() + removal_time + FALLBACK_WAIT;
    moved.start();
    tokio::time::sleep(Duration::from_secs(3)).await;
    let mut remove = kontiki(&cluster, &["cluster", "remove-node", "4", "--wait", "2min"]);
    expect_success(&remove.output().expect("the command starts"));
    tokio::time::sleep_until(fallback_at).await;
    assert!(moved.is_running(), "{}", moved.log_tail());
    let members = cluster.describe().await.nodes;
    let is_member = |node: &&v1::NodeDescription| node.state() != NodeState::Removed;
    assert_eq!(members.iter().filter(is_member).count(), 3, "{members:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn node_follows_the_catalog_after_a_canceled_move() {
    let mut cluster = Cluster::start_stable("canceled-move").await;
    cluster.add_node().await;
    let api = &cluster.api(1);
    // A move is refused if the previous one completes at the same time.
    let move_catalog = |last: u32| {
        wait::until("a move of the catalog", move || async move {
            let request = v1::MoveShardRequest { shard: 0, nodes: vec![1, 2, last] };
            api.cluster().move_shard(request).await.map_err(|error| error.to_string())
        })
    };
    // In some rounds, node 4 has created its new replica, but has not received an entry for it.
    for delay_ms in [0, 0, 0, 0, 1, 1, 1, 2, 2, 3, 5, 8, 13] {
        move_catalog(4).await;
        tokio::time::sleep(Duration::from_millis(delay_ms)).await;
        move_catalog(3).await;
        cluster.wait_until_stable(3).await;
    }
    cluster.create_topic("later", 1).await;
    let api = cluster.api(4);
    wait::until("node 4 to find the new topic", || async {
        api.offsets("later", 0).await.map_err(|error| error.to_string())
    })
    .await;
}
