//! Tests the autopilot while idempotent producers write.

use std::cell::Cell;
use std::time::Instant;

use kontiki_it::fixture::Fixture;
use kontiki_it::{Cluster, LaunchConfig, wait};
use serde_json::Value;

use crate::damaged_batches::{run, run_with};

fn launch_config(settings: &str) -> LaunchConfig {
    let config = Some(format!("[cluster]\ncheck_ms = 250\nnode_up_ms = 1000\n{settings}"));
    LaunchConfig { config, ..LaunchConfig::default() }
}

/// Waits until the description of the cluster meets a condition, and returns it.
async fn described(cluster: &Cluster, what: &str, is_met: impl Fn(&Value) -> bool) -> Value {
    wait::until_within(wait::TIMEOUT * 3, what, || async {
        let output = run_with(cluster, "cluster describe --output json", "");
        let json = serde_json::from_slice(&output.stdout).map_err(|_| format!("{output:?}"))?;
        if is_met(&json) { Ok(json) } else { Err(json.to_string()) }
    })
    .await
}

fn has_problem(json: &Value, kind: &str) -> bool {
    json["problems"].as_array().unwrap().iter().any(|problem| problem["kind"] == kind)
}

fn is_healthy_with(json: &Value, node: u32, replicas: u32) -> bool {
    json["whole"] == true
        && !has_problem(json, "moving")
        && json["nodes"][node as usize - 1]["replicas"] == replicas
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lost_node_is_replaced_and_gets_replicas_again_when_it_returns() {
    let config = launch_config("node_down_ms = 6000\nshards = 3\n");
    let mut fixture = Fixture::launch("autopilot-loss", config).await;
    let lost = fixture.leader().await;
    fixture.cluster.node(lost).kill();
    let transferred_at = Cell::new(Instant::now());
    described(&fixture.cluster, "a blocked move", |json| {
        // The time limit expires although the catalog keeps changing its leader.
        if json["moves"][0].is_null() && transferred_at.get().elapsed().as_secs() >= 2 {
            let to = (1..=3).find(|it| *it != lost && json["shards"][0]["leader"] != *it).unwrap();
            run_with(&fixture.cluster, &format!("cluster transfer-leadership 0 --to {to}"), "");
            transferred_at.set(Instant::now());
        }
        let status = json["moves"][0]["status"].as_str().unwrap_or_default();
        let is_explained =
            json["moves"][0]["reason"] == "node_down" && status.contains("add a node");
        is_explained && has_problem(json, "move_blocked")
    })
    .await;

    let added = fixture.cluster.add_node().await;
    let json = described(&fixture.cluster, "the repair", |it| is_healthy_with(it, added, 4)).await;
    assert_eq!(json["nodes"][lost as usize - 1]["state"], "active");
    fixture.wait_for_progress().await;

    fixture.cluster.node(lost).start();
    described(&fixture.cluster, "the returned node's replicas", |json| {
        is_healthy_with(json, lost, 2) && has_problem(json, "too_few_shards")
    })
    .await;
    fixture.cluster.wait_ready().await;
    fixture.wait_for_progress().await;
    fixture.stop_and_verify("autopilot after a loss").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_node_is_filled_after_a_pause_and_a_change_of_the_catalogs_leader() {
    let mut fixture = Fixture::launch("autopilot-growth", launch_config("")).await;
    described(&fixture.cluster, "the default mode", |it| it["autopilot"] == "balance").await;
    run(&fixture.cluster, "cluster autopilot off");
    let added = fixture.cluster.add_node().await;
    let json = described(&fixture.cluster, "the size of the written shard", |json| {
        let mut shards = json["shards"].as_array().unwrap().iter();
        is_healthy_with(json, added, 0) && shards.any(|it| it["size_bytes"].as_u64() > Some(0))
    })
    .await;
    assert_eq!(json["autopilot"], "off");

    run(&fixture.cluster, "cluster autopilot balance");
    let leader = u32::try_from(json["shards"][0]["leader"].as_u64().unwrap()).unwrap();
    fixture.cluster.node(leader).kill();
    fixture.cluster.node(leader).start();
    described(&fixture.cluster, "an even share", |it| is_healthy_with(it, added, 3)).await;
    fixture.wait_for_progress().await;
    fixture.stop_and_verify("autopilot after growth").await;
}
