//! `kontiki bench console`: response times of the web console on a large cluster, and the CPU time
//! that an open page costs.

use std::time::Duration;

use anyhow::{Context as _, ensure};
use futures_util::stream::{self, TryStreamExt as _};
use serde::Serialize;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::time::{Instant, sleep};

use crate::cluster::Cluster;
use crate::produce::{Load, TOPIC};
use crate::queue_calls::create_queue;
use crate::stats::{Latencies, ResourceUsage, markdown};
use crate::{BenchArgs, Environment, progress};

const RECORD_BYTES: usize = 16;
const PARTITIONS: u32 = 4;
/// Number of requests to each route.
const REQUESTS: usize = 20;
const RESPONSE_MS_TARGET: f64 = 300.0;
const CPU_PERCENT_TARGET: f64 = 2.0;

/// The routes under `/api/` whose response times are measured.
const ROUTES: [&str; 14] = [
    "overview",
    "queues",
    "queues?sort=-available&search=99",
    "queue?name=queue-000000",
    "queue/messages?name=queue-000000",
    "topics",
    "topic?name=bench",
    "topic/records?name=bench",
    "topic/records?name=bench&key=absent",
    "groups",
    "exchanges",
    "shards",
    "history/series?kind=cluster&range=24h",
    "history/peaks?range=24h",
];
/// The routes that the overview page polls, and their intervals in seconds.
const POLLED: [(&str, u64); 3] =
    [("session", 2), ("overview", 2), ("history/series?kind=cluster", 5)];

#[derive(Serialize)]
struct Row {
    figure: String,
    value: f64,
    /// The desired upper bound. Exceeding it does not fail the benchmark, because timings vary.
    target: Option<f64>,
}

/// Fills a new cluster, measures it and prints the results.
pub async fn run(args: &BenchArgs, environment: Environment) -> anyhow::Result<()> {
    args.reject_variants("console")?;
    let cluster = args.cluster_with(&["console.mode=read"]).await?;
    fill(&cluster, args.records(None, 1_000, 10_000), args.records(None, 200_000, 10_000_000))
        .await?;
    let (address, seconds) = (cluster.http_address(), if args.short { 10 } else { 60 });
    progress("measuring CPU time");
    // Let the background work caused by the writes finish.
    sleep(Duration::from_secs(seconds / 2)).await;
    let closed = cpu_percents(&cluster, seconds, &[]).await?;
    let open = cpu_percents(&cluster, seconds, &POLLED).await?;
    let mut rows = Vec::new();
    let mut add = |figure: String, value, target| rows.push(Row { figure, value, target });
    for (node, (closed, open)) in (1_u32..).zip(closed.into_iter().zip(open)) {
        add(format!("node {node}, no page: % of a core"), closed, None);
        add(format!("node {node}, a page on node 1: % of a core"), open, None);
        add(format!("node {node}, difference"), open - closed, Some(CPU_PERCENT_TARGET));
    }
    progress("measuring response times");
    for route in ROUTES {
        let mut latencies = Latencies::default();
        for _ in 0..REQUESTS {
            let started = Instant::now();
            get(&address, route).await?;
            latencies.record(started.elapsed());
        }
        add(format!("{route}: p50 ms"), latencies.quantile_ms(0.5).unwrap_or(f64::NAN), None);
        let max_ms = latencies.max_ms().unwrap_or(f64::NAN);
        add(format!("{route}: max ms"), max_ms, Some(RESPONSE_MS_TARGET));
    }
    environment.print_rows(&rows, table)
}

async fn fill(cluster: &Cluster, queues: u64, records: u64) -> anyhow::Result<()> {
    progress(&format!("creating {queues} queues and a topic of {records} records"));
    let client = cluster.client()?;
    let admin = &client.admin();
    let create =
        |number: u64| async move { create_queue(admin, &format!("queue-{number:06}")).await };
    stream::iter((0..queues).map(Ok)).try_for_each_concurrent(32, create).await?;
    cluster.create_topic(&client, TOPIC, PARTITIONS).await?;
    let mut load = Load::start(&client, PARTITIONS, RECORD_BYTES, None).await?;
    load.send(records, 8_192, &mut Latencies::default()).await?;
    Ok(())
}

/// Returns each node's CPU use, in percent of a core, while the first node is polled.
async fn cpu_percents(
    cluster: &Cluster,
    seconds: u64,
    polled: &[(&str, u64)],
) -> anyhow::Result<Vec<f64>> {
    let cpu_s = || -> Vec<f64> {
        cluster.pids().into_iter().map(|pid| ResourceUsage::of_trees(&[pid]).cpu_s).collect()
    };
    let (before, started) = (cpu_s(), Instant::now());
    for second in 0..seconds {
        for (route, interval) in polled {
            if second.is_multiple_of(*interval) {
                get(&cluster.http_address(), route).await?;
            }
        }
        sleep(Duration::from_secs(1)).await;
    }
    let elapsed_s = started.elapsed().as_secs_f64();
    let percent = |(after, before): (f64, f64)| 100.0 * (after - before) / elapsed_s;
    Ok(cpu_s().into_iter().zip(before).map(percent).collect())
}

/// Requests a route, and reads the whole response.
async fn get(address: &str, route: &str) -> anyhow::Result<()> {
    let mut stream = TcpStream::connect(address).await?;
    let request = format!("GET /api/{route} HTTP/1.0\r\nHost: localhost\r\n\r\n");
    stream.write_all(request.as_bytes()).await?;
    let mut response = String::new();
    stream
        .read_to_string(&mut response)
        .await
        .with_context(|| format!("failed to read {route}"))?;
    ensure!(response.split(' ').nth(1) == Some("200"), "request for {route} failed: {response}");
    Ok(())
}

fn table(rows: &[Row]) -> String {
    let mut cells = vec![["figure", "value", "target", "result"].map(str::to_owned).to_vec()];
    cells.extend(rows.iter().map(|Row { figure, value, target }| {
        let result = target.map(|target| if *value <= target { "met" } else { "missed" });
        let target = target.map(|target| format!("at most {target}")).unwrap_or_default();
        vec![figure.clone(), format!("{value:.1}"), target, result.unwrap_or_default().to_owned()]
    }));
    markdown(&cells)
}
