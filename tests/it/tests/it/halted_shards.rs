//! Tests of a panic in `apply`: it halts one shard, and a version without the fault continues it.

use bytes::Bytes;
use kontiki_it::process::{Node, PANIC_ON};
use kontiki_it::{CallError, Cluster, http, wait};
use kontiki_proto::v1;

use crate::command_line::{expect_success, kontiki};

const TOPIC: &str = "orders";
const POISON: &str = "poison";
const SHARD_HALTED: u32 = 1350;

/// Restarts nodes one at a time, and waits for each one's readiness, as a rolling update does.
async fn roll(cluster: &mut Cluster, nodes: &[u32], has_fault: bool) {
    for id in nodes {
        let node = cluster.node(*id);
        assert!(node.terminate().await.success(), "node {id} must still run, and stop cleanly");
        node.environment = has_fault.then(|| (PANIC_ON, POISON.to_owned())).into_iter().collect();
        node.start();
        node.wait_ready().await;
    }
}

/// Starts a cluster in which `faulty` nodes panic on [`POISON`]. Partition 0 has one record.
async fn start(name: &str, faulty: &[u32]) -> Cluster {
    let mut cluster = Cluster::start_three(name).await;
    cluster.create_topic(TOPIC, 2).await;
    roll(&mut cluster, faulty, true).await;
    produce(&cluster, 0, "before").await;
    cluster
}

fn record(partition: u32, value: &'static str) -> v1::PartitionRecords {
    let record = v1::Record { value: Some(value.into()), ..Default::default() };
    let set = v1::RecordSet { records: vec![record], ..Default::default() };
    let data = Some(v1::partition_records::Data::Records(set));
    v1::PartitionRecords { topic: TOPIC.to_owned(), partition, data }
}

async fn produce(cluster: &Cluster, partition: u32, value: &'static str) {
    let nodes = cluster.any_node();
    nodes.retry(value, |api| async move { api.produce(record(partition, value)).await }).await;
}

/// Returns a partition's values, without the duplicates of retries.
async fn values(cluster: &Cluster, partition: u32) -> Vec<Bytes> {
    let nodes = cluster.any_node();
    let fetched =
        nodes.retry("a fetch", |api| async move { api.fetch(TOPIC, partition, 0, 0).await });
    let records = fetched.await.records;
    let mut values: Vec<Bytes> = records.into_iter().filter_map(|record| record.value).collect();
    values.dedup();
    values
}

/// Waits until health reports a problem of this kind, and returns it.
async fn wait_for_problem(cluster: &Cluster, kind: &str) -> v1::Problem {
    wait::until(kind, || async {
        let problems = cluster.describe().await.health.unwrap_or_default().problems;
        let found = problems.iter().find(|problem| problem.kind == kind).cloned();
        found.ok_or_else(|| format!("{problems:?}"))
    })
    .await
}

async fn wait_for_halted_replicas(cluster: &mut Cluster, node: u32, count: u32) {
    let address = cluster.node(node).spec.http;
    wait::until("the metric of halted replicas", || async move {
        let (_, metrics) = http::get(address, "/metrics").await?;
        let value = http::metric(&metrics, "kontiki_raft_halted_replicas");
        if value == Some(f64::from(count)) { Ok(()) } else { Err(format!("{value:?}")) }
    })
    .await;
}

/// Waits until every node refuses reads and writes of partition 0, because its shard has halted.
async fn wait_for_refusals(cluster: &mut Cluster) {
    for node in 1..=3 {
        let api = &cluster.api(node);
        wait::until("a refused read", || async {
            match api.fetch(TOPIC, 0, 0, 30_000).await {
                Err(error) if error.code == SHARD_HALTED => Ok(()),
                other => Err(format!("{other:?}")),
            }
        })
        .await;
        let error = api.produce(record(0, "refused")).await.unwrap_err();
        assert_eq!((error.kind, error.code), (v1::ErrorKind::Unavailable, SHARD_HALTED), "{error}");
    }
}

fn run(cluster: &Cluster, arguments: &[&str]) {
    expect_success(&kontiki(cluster, arguments).output().expect("the command starts"));
}

fn wait_healthy(cluster: &Cluster) {
    run(cluster, &["cluster", "health", "--nodes", "3", "--wait", "1min"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_halted_shard_survives_restarts_and_continues_without_the_fault() {
    let mut cluster = start("halted-shard", &[1, 2, 3]).await;
    let (shard, _) = cluster.leader(TOPIC, 0).await;
    assert_ne!(shard, cluster.leader(TOPIC, 1).await.0, "the partitions must be on two shards");
    let api = &cluster.api(1);
    // An election may discard an attempt, so repeat it until the shard has halted.
    wait::until("the shard to halt", || async {
        let error = api.produce(record(0, POISON)).await.unwrap_err();
        assert!(
            matches!(error.kind, v1::ErrorKind::Unknown | v1::ErrorKind::Unavailable),
            "{error}"
        );
        if error.code == SHARD_HALTED { Ok(()) } else { Err(error) }
    })
    .await;
    wait_for_refusals(&mut cluster).await;
    produce(&cluster, 1, "first").await;

    let problem = wait_for_problem(&cluster, "shard_halted").await;
    assert_eq!(problem.shards, [shard]);
    assert!(problem.advice.contains("kontiki recover"), "{problem:?}");
    let entry = problem.text.split_once("log entry ").unwrap().1;
    let index: u64 = entry.split_once(' ').unwrap().0.parse().unwrap();
    wait_for_halted_replicas(&mut cluster, problem.nodes[0], 1).await;
    let log = std::fs::read_to_string(&cluster.node(problem.nodes[0]).spec.log).unwrap();
    let lines: Vec<&str> = log.lines().filter(|line| line.contains("replica halted, ")).collect();
    assert_eq!(lines.len(), 1, "{lines:?}");
    let line: serde_json::Value = serde_json::from_str(lines[0]).unwrap();
    assert_eq!(line["shard"].as_str(), Some(shard.to_string().as_str()));
    assert_eq!(line["index"].as_u64(), Some(index));
    assert_eq!(line["panic"].as_str(), Some("injected fault: poison"));

    cluster.nodes.iter_mut().for_each(Node::kill);
    cluster.nodes.iter_mut().for_each(Node::start);
    cluster.wait_ready().await;
    wait_for_refusals(&mut cluster).await;
    let again = wait_for_problem(&cluster, "shard_halted").await;
    assert!(again.text.ends_with(entry), "{again:?}");
    produce(&cluster, 1, "second").await;

    roll(&mut cluster, &[3, 2, 1], false).await;
    produce(&cluster, 0, "after").await;
    assert_eq!(values(&cluster, 0).await, ["before", POISON, "after"]);
    assert_eq!(values(&cluster, 1).await, ["first", "second"]);
    wait_healthy(&cluster);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_halted_catalog_allows_a_rolling_update() {
    let mut cluster = start("halted-catalog", &[1, 2, 3]).await;
    let api = &cluster.api(1);
    wait::until("the catalog to halt", || async {
        let topic = POISON.to_owned();
        let request = v1::CreateTopicRequest { topic, partitions: 1, ..Default::default() };
        let error = CallError::from(api.topics().create_topic(request).await.unwrap_err());
        if error.code == SHARD_HALTED { Ok(()) } else { Err(error) }
    })
    .await;
    let problem = wait_for_problem(&cluster, "shard_halted").await;
    assert_eq!(problem.shards, [0]);
    roll(&mut cluster, &[3, 2, 1], false).await;
    cluster.leader(POISON, 0).await;
    assert_eq!(values(&cluster, 0).await, ["before"]);
    wait_healthy(&cluster);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_single_halted_replica_is_kept_until_the_operator_moves_it() {
    let mut cluster = start("halted-replica", &[3]).await;
    let (shard, _) = cluster.leader(TOPIC, 0).await;
    produce(&cluster, 0, POISON).await;
    produce(&cluster, 0, "after").await;
    assert_eq!(wait_for_problem(&cluster, "replica_halted").await.nodes, [3]);
    wait_for_halted_replicas(&mut cluster, 3, 1).await;

    let shard = shard.to_string();
    run(&cluster, &["cluster", "move-shard", &shard, "--to", "1,2"]);
    wait_for_halted_replicas(&mut cluster, 3, 0).await;
    // The new replica receives the same entry.
    roll(&mut cluster, &[3], false).await;
    run(&cluster, &["cluster", "move-shard", &shard, "--to", "1,2,3"]);
    wait_healthy(&cluster);
    assert_eq!(values(&cluster, 0).await, ["before", POISON, "after"]);
}
