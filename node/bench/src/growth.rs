//! `kontiki bench growth`: triples the nodes of a cluster and adds shards under load, then measures
//! how evenly the nodes share the work of a new topic.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context as _, ensure};
use bytes::Bytes;
use kontiki_client::{Client, NewRecord, ProducerOptions, v1};
use serde::Serialize;

use crate::cluster::Cluster;
use crate::comparison::{Row, check, table};
use crate::failover::count_lost_and_duplicated;
use crate::produce::{Load, TOPIC, random_bytes};
use crate::stats::{Latencies, ResourceUsage, markdown};
use crate::{BenchArgs, Environment, progress};

/// The topic that is created after the growth.
const NEW_TOPIC: &str = "bench-new";
const SHARDS_PER_NODE: u32 = 2;
const PARTITIONS_PER_SHARD: u32 = 4;
/// The highest desired ratio of the busiest node's share to an even share.
const TARGET: f64 = 1.5;
/// The load during the growth: this many records to each partition, then a pause.
const BURST_RECORDS: u32 = 8;
const BURST_PAUSE: Duration = Duration::from_millis(20);
/// Maximum number of unacknowledged records of the new topic.
const IN_FLIGHT: usize = 4_096;
/// Time limit for the replicas and leaders to reach their nodes.
const BALANCE_TIMEOUT: Duration = Duration::from_secs(180);

/// One node's part of the work for the new topic.
#[derive(Debug, Clone, Serialize)]
struct NodeUsage {
    node: u32,
    leaders: u32,
    /// Bytes of the partitions that have a replica on the node.
    stored_bytes: u64,
    written_bytes: u64,
    cpu_s: f64,
}

/// The name of a figure, and a function that extracts its value.
type Figure = (&'static str, fn(&NodeUsage) -> f64);

const STORED: Figure = ("stored MB", |node| node.stored_bytes as f64 / 1e6);
const FIGURES: [Figure; 3] =
    [STORED, ("written MB", |node| node.written_bytes as f64 / 1e6), ("CPU s", |node| node.cpu_s)];

/// Runs the benchmark and prints the results. Fails if a record is lost or duplicated, or if the
/// stored bytes miss the target: unlike the other figures, they do not depend on timing.
pub async fn run(args: &BenchArgs, environment: Environment) -> anyhow::Result<()> {
    args.reject_variants("growth")?;
    let mut cluster = args.cluster().await?;
    let shards = 3 * args.nodes * SHARDS_PER_NODE;
    let mut rows = Box::pin(grow_under_load(args, &mut cluster, shards)).await?;
    progress("producing to a new topic");
    let nodes = Box::pin(measure_nodes(args, &cluster, shards * PARTITIONS_PER_SHARD)).await?;
    rows.extend(FIGURES.map(|(name, value)| {
        let figure = format!("{name}: even share and busiest node");
        Row::measured(figure, 1, &[even_and_busiest(&nodes, value)]).with_target(TARGET)
    }));
    environment.print_rows(&nodes, node_table)?;
    environment.print_rows(&rows, table)?;
    let [even, busiest] = even_and_busiest(&nodes, STORED.1);
    ensure!(busiest <= even * TARGET, "a node stores more than {TARGET} times an even share");
    check(&rows)
}

/// Grows the cluster while producing to each of its initial shards, then reads the records back.
async fn grow_under_load(
    args: &BenchArgs,
    cluster: &mut Cluster,
    shards: u32,
) -> anyhow::Result<Vec<Row>> {
    let client = cluster.client()?;
    let initial = client.admin().describe_cluster(v1::DescribeClusterRequest {}).await?;
    let partitions = initial.shards.iter().map(|shard| shard.shard).max().unwrap_or(1);
    cluster.create_topic(&client, TOPIC, partitions).await?;
    let is_done = AtomicBool::new(false);
    let growing = Box::pin(async {
        // Give the shards some data to move.
        tokio::time::sleep(Duration::from_secs(3)).await;
        let started = Instant::now();
        progress(&format!("growing to {} nodes and {shards} shards", 3 * args.nodes));
        cluster.join(2 * args.nodes).await?;
        let request = v1::AddShardsRequest { total: shards, ..Default::default() };
        client.admin().add_shards(request).await?;
        rebalance(&client).await?;
        is_done.store(true, Ordering::Relaxed);
        anyhow::Ok(started.elapsed())
    });
    let producing = Box::pin(produce_until(&client, partitions, args.record_bytes, &is_done));
    let (duration, (acknowledged, longest)) = tokio::try_join!(growing, producing)?;
    let (mut lost, mut duplicated) = (0, 0);
    for (partition, records) in (0..).zip(&acknowledged) {
        let counts = count_lost_and_duplicated(&client, partition, records).await?;
        (lost, duplicated) = (lost + counts.0, duplicated + counts.1);
    }
    let records: usize = acknowledged.iter().map(BTreeMap::len).sum();
    Ok(vec![
        Row::without_baseline("growth: seconds", &[duration.as_secs_f64()]),
        Row::without_baseline("growth: longest write, ms", &[longest.as_secs_f64() * 1e3]),
        Row::without_baseline("growth: acknowledged records", &[records as f64]),
        Row::counted("growth: lost records", [0, lost], 0),
        Row::counted("growth: duplicated records", [0, duplicated], 0),
    ])
}

/// Produces numbered records. Returns each partition's acknowledged offsets by record number, and
/// the duration of the slowest burst.
async fn produce_until(
    client: &Client,
    partitions: u32,
    record_bytes: usize,
    is_done: &AtomicBool,
) -> anyhow::Result<(Vec<BTreeMap<u64, Option<u64>>>, Duration)> {
    let producer = client.producer(ProducerOptions::default()).await?;
    let mut acknowledged = vec![BTreeMap::new(); partitions as usize];
    let mut value = random_bytes(record_bytes.max(8));
    let (mut number, mut longest) = (0_u64, Duration::ZERO);
    while !is_done.load(Ordering::Relaxed) {
        let (started, mut pending) = (Instant::now(), Vec::new());
        for partition in (0..BURST_RECORDS).flat_map(|_| 0..partitions) {
            value[..8].copy_from_slice(&number.to_be_bytes());
            let record = NewRecord::new(TOPIC, Bytes::copy_from_slice(&value)).partition(partition);
            pending.push((partition, number, producer.send(record).await?));
            number += 1;
        }
        for (partition, number, delivery) in pending {
            let offset = delivery.await?.offset;
            acknowledged[partition as usize].insert(number, offset);
        }
        longest = longest.max(started.elapsed());
        tokio::time::sleep(BURST_PAUSE).await;
    }
    Ok((acknowledged, longest))
}

/// Rebalances until nothing is left to move. One call is not enough: it skips shards that are still
/// starting, and a leadership can move only after its replica has.
async fn rebalance(client: &Client) -> anyhow::Result<()> {
    let (admin, started) = (client.admin(), Instant::now());
    loop {
        let cluster = admin.describe_cluster(v1::DescribeClusterRequest {}).await?;
        let is_moving = cluster.shards.iter().any(|shard| !shard.moving.is_empty());
        let health = cluster.health.context("the node reports no cluster health")?;
        if health.whole && !is_moving {
            let plan = admin.rebalance(v1::RebalanceRequest { dry_run: false }).await?;
            if plan.moves.is_empty() && plan.transfers.is_empty() {
                return Ok(());
            }
        }
        let problems: Vec<String> = health.problems.into_iter().map(|it| it.text).collect();
        ensure!(
            started.elapsed() < BALANCE_TIMEOUT,
            "the cluster is not balanced after {BALANCE_TIMEOUT:?}; its problems: {problems:?}"
        );
        tokio::time::sleep(Duration::from_secs(1)).await;
    }
}

/// Produces evenly to the partitions of a new topic, and returns each node's usage in that time.
async fn measure_nodes(
    args: &BenchArgs,
    cluster: &Cluster,
    partitions: u32,
) -> anyhow::Result<Vec<NodeUsage>> {
    let client = cluster.client()?;
    cluster.create_topic(&client, NEW_TOPIC, partitions).await?;
    let value = Bytes::from(random_bytes(args.record_bytes));
    let load = Load::start(&client, partitions, args.record_bytes, None).await?;
    let mut load = load.with_value(NEW_TOPIC, value);
    let records = args.records(None, 200_000, 600_000);
    load.send(records / 10, IN_FLIGHT, &mut Latencies::default()).await?;
    let usage = || cluster.pids().into_iter().map(|pid| ResourceUsage::of_trees(&[pid]));
    let before: Vec<ResourceUsage> = usage().collect();
    load.send(records, IN_FLIGHT, &mut Latencies::default()).await?;
    let used: Vec<ResourceUsage> = usage().zip(before).map(|(now, then)| now.since(then)).collect();

    let request = v1::DescribeTopicRequest { topic: NEW_TOPIC.to_owned() };
    let described = client.admin().describe_topic(request).await?.partitions;
    ensure!(described.iter().all(|it| it.known), "a leader did not report its partitions' sizes");
    let shards = client.admin().describe_cluster(v1::DescribeClusterRequest {}).await?.shards;
    let of_node = |(node, used): (u32, ResourceUsage)| {
        let is_hosted = |info: &v1::PartitionInfo| info.replicas.contains(&node);
        let hosted = described.iter().filter(|it| it.info.as_ref().is_some_and(is_hosted));
        NodeUsage {
            node,
            leaders: shards.iter().map(|it| u32::from(it.shard != 0 && it.leader == node)).sum(),
            stored_bytes: hosted.map(|it| it.bytes).sum(),
            written_bytes: used.written_bytes,
            cpu_s: used.cpu_s,
        }
    };
    Ok((1..).zip(used).map(of_node).collect())
}

fn even_and_busiest(nodes: &[NodeUsage], value: fn(&NodeUsage) -> f64) -> [f64; 2] {
    let values = || nodes.iter().map(value);
    [values().sum::<f64>() / nodes.len() as f64, values().fold(0.0, f64::max)]
}

/// Formats each node's figures, with their shares of the cluster's totals.
fn node_table(nodes: &[NodeUsage]) -> String {
    let headings = ["node", "shards led"].into_iter().chain(FIGURES.map(|(name, _)| name));
    let mut rows: Vec<Vec<String>> = vec![headings.map(str::to_owned).collect()];
    for node in nodes {
        let mut cells = vec![node.node.to_string(), node.leaders.to_string()];
        cells.extend(FIGURES.map(|(_, value)| {
            // A file system in memory reports no written bytes.
            let total = nodes.iter().map(value).sum::<f64>().max(f64::MIN_POSITIVE);
            format!("{:.1} ({:.1}%)", value(node), 100.0 * value(node) / total)
        }));
        rows.push(cells);
    }
    markdown(&rows) + "\n"
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn idle_nodes_count_towards_the_even_share() {
        let nodes = [(1, 6_000_000), (2, 3_000_000), (3, 0)].map(|(node, stored_bytes)| {
            NodeUsage { node, leaders: 0, stored_bytes, written_bytes: 0, cpu_s: 1.0 }
        });
        assert_eq!(even_and_busiest(&nodes, STORED.1), [3.0, 6.0]);
        let table = node_table(&nodes);
        let cells: Vec<&str> = table.lines().nth(2).unwrap().split('|').map(str::trim).collect();
        assert_eq!(cells[1..6], ["1", "0", "6.0 (66.7%)", "0.0 (0.0%)", "1.0 (33.3%)"]);
    }
}
