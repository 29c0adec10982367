//! `kontiki bench aged`: measures the cost of a long history and of idle consumers.
//!
//! Two clusters hold the same live data, and one of them is aged with past activity. They are then
//! measured alternately, so that a temporary slowdown of the machine affects both.

mod counts;
mod history;
mod idle;
mod operations;

use std::time::Duration;

use bytes::Bytes;
use clap::Args;
use kontiki_client::Client;

use self::counts::Counts;
use self::operations::Operation;
use crate::cluster::Cluster;
use crate::comparison::{Row, check, table};
use crate::produce::random_bytes;
use crate::stats::ResourceUsage;
use crate::{BenchArgs, Environment, progress};

/// Number of rounds of each measurement. The median is reported.
const ROUNDS: usize = 5;

/// Options of `bench aged`.
#[derive(Debug, Clone, Args)]
pub struct AgedArgs {
    /// Number of temporary queues to create and delete in the aged cluster. Default: 100,000; with
    /// --short: 3,000.
    #[arg(long)]
    queues: Option<u64>,
    /// Number of abandoned consumer groups, and of abandoned producers. Default: 10,000; with
    /// --short: 200.
    #[arg(long)]
    abandoned: Option<u64>,
    /// Number of messages to send and acknowledge while an older message stays leased. Default:
    /// 5,000,000; with --short: 200,000.
    #[arg(long)]
    settled: Option<u64>,
    /// Number of idle consumers, spread over all nodes. Default: 10,000; with --short: 4,000.
    #[arg(long)]
    idle_consumers: Option<u64>,
}

/// Starts both clusters, runs the workload and prints the results.
pub async fn run(
    args: &BenchArgs,
    params: &AgedArgs,
    environment: Environment,
) -> anyhow::Result<()> {
    args.reject_variants("aged")?;
    let target = |cluster: &Cluster| {
        let client = cluster.client()?;
        let (addresses, http_address) = (cluster.addresses(), cluster.http_address());
        anyhow::Ok(Target { client, addresses, http_address, pids: cluster.pids() })
    };
    let (fresh, aged) = (args.cluster().await?, args.cluster().await?);
    let body = random_bytes(args.record_bytes).into();
    let rows =
        params.run([&target(&fresh)?, &target(&aged)?], args.short, &body, &progress).await?;
    environment.print_rows(&rows, table)?;
    check(&rows)
}

/// A running cluster.
#[derive(Debug)]
pub struct Target {
    /// A client configured with the addresses of all nodes.
    pub client: Client,
    /// The client address of each node, without TLS.
    pub addresses: Vec<String>,
    /// The HTTP address of one node.
    pub http_address: String,
    /// The process ids of the nodes.
    pub pids: Vec<u32>,
}

impl Target {
    fn cost(&self) -> ResourceUsage {
        ResourceUsage::of_trees(&self.pids)
    }
}

/// The workload sizes of one benchmark run.
#[derive(Debug, Clone, Copy)]
struct Scale {
    queues: u64,
    abandoned: u64,
    settled: u64,
    idle_consumers: u64,
    /// Number of times that each operation is called in one measurement round.
    calls: u64,
    /// Time for background work to catch up before measuring starts.
    pause: Duration,
}

impl AgedArgs {
    fn scale(&self, is_short: bool) -> Scale {
        let choose = |short, long| if is_short { short } else { long };
        Scale {
            queues: self.queues.unwrap_or(choose(3_000, 100_000)),
            abandoned: self.abandoned.unwrap_or(choose(200, 10_000)),
            settled: self.settled.unwrap_or(choose(200_000, 5_000_000)),
            idle_consumers: self.idle_consumers.unwrap_or(choose(4_000, 10_000)),
            calls: choose(300, 1_500),
            pause: Duration::from_secs(choose(10, 60)),
        }
    }

    /// Runs a long history of activity on the second cluster, then compares its performance with
    /// the first. Calls `progress` once per phase.
    pub async fn run(
        &self,
        clusters: [&Target; 2],
        is_short: bool,
        body: &Bytes,
        progress: &(dyn Fn(&str) + Sync),
    ) -> anyhow::Result<Vec<Row>> {
        let (scale, [fresh, aged]) = (self.scale(is_short), clusters);
        for cluster in clusters {
            history::create_live_data(cluster, body).await?;
        }
        history::age(aged, scale, progress).await?;
        tokio::time::sleep(scale.pause).await;
        let counts = [Counts::of(fresh).await?, Counts::of(aged).await?];
        progress("measuring both clusters alternately");
        let mut rows = compare(clusters, scale, body).await?;
        rows.extend(counts::rows(counts, scale));
        progress("measuring idle consumers");
        rows.extend(idle::measure(aged, scale, body).await?);
        Ok(rows)
    }
}

/// Compares the two clusters' CPU time per operation and their memory use.
async fn compare(clusters: [&Target; 2], scale: Scale, body: &Bytes) -> anyhow::Result<Vec<Row>> {
    let mut cpu = Operation::ALL.map(|_| Vec::new());
    let mut memory = Vec::new();
    for _ in 0..ROUNDS {
        for (operation, rounds) in Operation::ALL.into_iter().zip(&mut cpu) {
            let mut round = [0.0; 2];
            for (cluster, cpu_ms) in clusters.into_iter().zip(&mut round) {
                let before = cluster.cost();
                operation.repeat(cluster, scale.calls, body).await?;
                *cpu_ms = cluster.cost().since(before).cpu_s * 1e3 / scale.calls as f64;
            }
            rounds.push(round);
        }
        memory.push(clusters.map(|cluster| cluster.cost().rss_bytes as f64 / f64::from(1 << 20)));
    }
    let row = |(operation, rounds): (Operation, Vec<[f64; 2]>)| {
        Row::measured(format!("{}: CPU ms", operation.name()), 2, &rounds).with_target(1.2)
    };
    let mut rows: Vec<Row> = Operation::ALL.into_iter().zip(cpu).map(row).collect();
    rows.push(Row::measured("memory: MiB", 0, &memory).with_target(1.3));
    Ok(rows)
}
