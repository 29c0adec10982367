//! Tests adding and removing nodes while idempotent producers write.

use kontiki_it::api::CallError;
use kontiki_it::{Cluster, Launch, wait};
use kontiki_proto::v1::{self, NodeState};

use crate::command_line::{kontiki, succeeded};
use kontiki_it::scene::Scene;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_is_added_and_another_removed() {
    let mut scene = Scene::set("membership").await;
    let added = scene.cluster.add_node().await;
    scene.progress().await;

    // Remove the leader of the written partition, so that the partition moves under load.
    let leaving = scene.leader().await;
    let request = v1::RemoveNodeRequest { node_id: leaving };
    let any = scene.cluster.any();
    let answer = any
        .ask("node removal", |api| async move {
            Ok(api.cluster().remove_node(request).await?.into_inner())
        })
        .await;
    assert!(answer.shards_to_move > 0, "node {leaving} must have replicas to move");
    scene.progress().await;

    // Query only the other nodes from here on: a removed node stops receiving catalog updates.
    let index = scene.cluster.nodes.iter().position(|node| node.spec.id == leaving).unwrap();
    let mut removed = scene.cluster.nodes.remove(index);
    let gone =
        |node: &v1::NodeDescription| node.node_id == leaving && node.state() != NodeState::Removed;
    wait::until_within(wait::PATIENCE * 2, "the node to be removed", || async {
        let answer = scene.cluster.describe().await;
        let holds = |shard: &v1::ShardDescription| {
            shard.voters.contains(&leaving) || shard.moving.contains(&leaving)
        };
        let held = answer.shards.iter().filter(|shard| shard.shard != 0 && holds(shard)).count();
        match answer.nodes.iter().find(|node| gone(node)) {
            None => Ok(()),
            Some(node) => Err(format!("{held} shards still on {node:?}")),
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
    scene.progress().await;

    let described = scene.cluster.describe().await;
    let replicas = described.nodes.iter().find(|node| node.node_id == added);
    assert!(replicas.is_some_and(|node| node.replicas > 0), "the new node must host replicas");
    // Make the new node the leader, so that the final check reads from its replica.
    let (shard, _) = scene.cluster.leader(kontiki_it::scene::TOPIC, 0).await;
    scene.cluster.lead(shard, added).await;
    scene.progress().await;
    scene.check("a node added, another removed").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_last_three_nodes_stay() {
    let mut scene = Scene::on(Cluster::stable("too-few").await).await;
    let api = scene.cluster.api(1);
    let request = v1::RemoveNodeRequest { node_id: 1 };
    let refused =
        api.cluster().remove_node(request).await.expect_err("three replicas need three nodes");
    let refused = CallError::from(refused);
    assert_eq!(refused.kind, v1::ErrorKind::Conflict, "{refused}");
    assert!(refused.message.contains("add a node first"), "{refused}");
    let request = v1::RemoveNodeRequest { node_id: 99 };
    let refused = api.cluster().remove_node(request).await.expect_err("node 99 does not exist");
    assert_eq!(CallError::from(refused).kind, v1::ErrorKind::NotFound);
    scene.check("rejected removals").await;
}

/// Simulates a platform that scales a cluster out, in and out again, reusing node ids and disks.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_was_removed_comes_back() {
    let config = Some("[cluster]\nrejoin = true\n".to_owned());
    let mut scene = Scene::launch("comes-back", Launch { config, ..Launch::default() }).await;
    let node = scene.cluster.add_node().await;
    let run = |scene: &Scene, arguments: &[&str]| {
        succeeded(&kontiki(&scene.cluster, arguments).output().expect("the command starts"))
    };
    let healthy = ["cluster", "health", "--nodes", "4", "--wait", "2min"];
    let remove = ["cluster", "remove-node", "--above", "3", "--wait", "2min"];
    for what in ["its old disk", "an old disk from before the removal", "an empty disk"] {
        run(&scene, &healthy);
        run(&scene, &["cluster", "rebalance", "--wait", "2min"]);
        scene.progress().await;
        let described = scene.cluster.describe().await;
        let has_shards = described.nodes.iter().any(|it| it.node_id == node && it.replicas > 0);
        assert!(has_shards, "before {what}: {described:?}");
        match what {
            "its old disk" => {
                // A load balancer may route the command to the node that is being removed.
                let leaving = format!("--bootstrap={}", scene.cluster.node(node).spec.client);
                let mut command = std::process::Command::new(kontiki_it::process::binary());
                succeeded(&command.args(remove).arg(leaving).output().expect("the command starts"));
                scene.cluster.node(node).terminate().await;
            }
            "an empty disk" => {
                run(&scene, &remove);
                scene.cluster.node(node).kill();
                scene.cluster.node(node).wipe();
            }
            _ => {
                scene.cluster.node(node).kill();
                run(&scene, &remove);
            }
        }
        scene.progress().await;
        scene.cluster.node(node).start();
        scene.cluster.node(node).ready().await;
        scene.progress().await;
    }
    run(&scene, &healthy);
    scene.check("a node removed and rejoined three times").await;
}
