//! Benchmarks the Kafka protocol with librdkafka against the same workloads over gRPC, on the same
//! cluster.
//!
//! * `records`: producing, and reading a backlog; `producer`: the librdkafka producer
//! * `groups`: reading in a group, rebalancing, coordinator failover
//! * `member`: a group member for each protocol
//! * `idle`: idle groups and connections

mod groups;
mod idle;
mod member;
mod producer;
mod records;

use std::time::{Duration, Instant};

use anyhow::Context as _;
use clap::{Args, ValueEnum};
use rdkafka::ClientConfig;

use super::BenchArgs;
use super::cluster::Cluster;
use super::connections::Connections;
use super::report::Report;
use crate::stats::Cost;

/// Timeout for each step of a workload.
const PATIENCE: Duration = Duration::from_secs(120);

/// Options of `bench kafka`.
#[derive(Debug, Clone, Args)]
pub struct KafkaArgs {
    /// Workloads to run. Default: all.
    parts: Vec<Part>,
    /// Number of records per run.
    #[arg(long)]
    records: Option<u64>,
    /// Maximum number of unacknowledged records. May be repeated.
    #[arg(long, default_values_t = [1_024, 8_192])]
    #[arg(value_parser = clap::value_parser!(u32).range(1..=100_000))]
    in_flight: Vec<u32>,
    /// Number of group members. The topic has ten partitions per member.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..=100))]
    members: u32,
    /// Number of idle groups, and of idle connections.
    #[arg(long, default_value_t = 10_000, value_parser = clap::value_parser!(u32).range(1..))]
    idle: u32,
    /// A librdkafka property, such as heartbeat.interval.ms=500. May be repeated.
    #[arg(short = 'X', long, value_name = "NAME=VALUE")]
    property: Vec<String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Part {
    /// Produce with one idempotent producer.
    Produce,
    /// Read a backlog with one consumer.
    Consume,
    /// Read a backlog with a consumer group.
    Group,
    /// Measure the time from a member joining until all partitions are reassigned.
    Rebalance,
    /// Measure the time from SIGKILL of the group coordinator until every member has committed
    /// again.
    Failover,
    /// Measure the cost of groups that have a committed offset but no members.
    IdleGroups,
    /// Measure the cost of connections that are idle after one ApiVersions request.
    IdleConnections,
}

/// Runs each selected workload on a new cluster.
pub async fn run(args: &BenchArgs, own: &KafkaArgs) -> anyhow::Result<Vec<Report>> {
    anyhow::ensure!(
        args.connections == Connections::Plain,
        "bench kafka does not support --tls or --users"
    );
    let parts = if own.parts.is_empty() { Part::value_variants() } else { &own.parts };
    anyhow::ensure!(
        args.nodes >= 3 || !parts.contains(&Part::Failover),
        "failover requires at least 3 nodes: raise --nodes or select other workloads"
    );
    let mut reports = Vec::new();
    for part in parts {
        let mut bench = Bench::start(args, own).await?;
        reports.extend(match part {
            Part::Produce => records::produce(&bench).await?,
            Part::Consume => records::consume(&bench).await?,
            Part::Group => groups::read(&bench).await?,
            Part::Rebalance => groups::rebalance(&bench).await?,
            Part::Failover => groups::failover(&mut bench).await?,
            Part::IdleGroups => idle::groups(&bench).await?,
            Part::IdleConnections => vec![idle::connections(&bench).await?],
        });
    }
    Ok(reports)
}

/// The arguments, cluster and librdkafka configuration that a workload runs with.
struct Bench<'a> {
    args: &'a BenchArgs,
    own: &'a KafkaArgs,
    cluster: Cluster,
    config: ClientConfig,
}

/// Elapsed time and resource usage, summed over several rounds of a workload.
#[derive(Default)]
struct Spent {
    seconds: f64,
    cluster: Cost,
    client: Cost,
}

impl<'a> Bench<'a> {
    async fn start(args: &'a BenchArgs, own: &'a KafkaArgs) -> anyhow::Result<Self> {
        let mut config = ClientConfig::new();
        for property in &own.property {
            let wrong = || format!("invalid --property {property}: expected NAME=VALUE");
            let (name, value) = property.split_once('=').with_context(wrong)?;
            config.set(name, value);
        }
        let cluster = args.cluster().await?;
        config.set("bootstrap.servers", cluster.kafka_addresses().join(","));
        Ok(Self { args, own, cluster, config })
    }

    /// Returns a client configuration with `defaults`. Properties from the command line take
    /// precedence.
    fn config(&self, defaults: &[(&str, &str)]) -> ClientConfig {
        let mut config = self.config.clone();
        for (name, value) in defaults.iter().filter(|(name, _)| self.config.get(name).is_none()) {
            config.set(*name, *value);
        }
        config
    }

    fn consumer_config(&self, group: &str) -> ClientConfig {
        self.config(&[
            ("group.id", group),
            ("auto.offset.reset", "earliest"),
            // Large prefetch limits: librdkafka pauses for a second whenever its queue is full.
            ("queued.min.messages", "1000000"),
            ("queued.max.messages.kbytes", "1000000"),
        ])
    }

    fn records(&self) -> u64 {
        self.args.records(self.own.records, 200_000, 1_000_000)
    }

    /// Runs `work` and adds its elapsed time and resource usage to the totals.
    async fn measure<T>(
        &self,
        spent: &mut Spent,
        work: impl Future<Output = anyhow::Result<T>>,
    ) -> anyhow::Result<T> {
        let (cluster, client, begun) = (self.cluster.cost(), Cost::own(), Instant::now());
        let done = work.await?;
        spent.seconds += begun.elapsed().as_secs_f64();
        spent.client.cpu_s += Cost::own().since(client).cpu_s;
        let cluster = self.cluster.cost().since(cluster);
        spent.cluster = Cost { cpu_s: spent.cluster.cpu_s + cluster.cpu_s, ..cluster };
        Ok(done)
    }

    fn report(&self, workload: impl Into<String>, records: u64, spent: &Spent) -> Report {
        let mut report = Report::new(workload, self.args.nodes, self.args.record_bytes);
        report.rate(records, spent.seconds);
        report.costs(records, spent.cluster, spent.client);
        report
    }
}

/// Sets each report's CPU ratio relative to the first report, which is the gRPC baseline.
fn compared(mut reports: Vec<Report>) -> Vec<Report> {
    if let [grpc, others @ ..] = reports.as_mut_slice() {
        let base = grpc.cluster_cpu_s_per_million.filter(|cpu| *cpu > 0.0);
        for other in others {
            let both = other.cluster_cpu_s_per_million.zip(base);
            other.cpu_of_grpc = both.map(|(cpu, base)| cpu / base);
        }
    }
    reports
}
