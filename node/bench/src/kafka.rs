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
use super::report::Report;
use super::security::SecurityMode;
use crate::stats::ResourceUsage;

/// Timeout for each step of a workload.
const STEP_TIMEOUT: Duration = Duration::from_secs(120);

/// Options of `bench kafka`.
#[derive(Debug, Clone, Args)]
pub struct KafkaArgs {
    /// Workloads to run. Default: all.
    parts: Vec<KafkaWorkload>,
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
enum KafkaWorkload {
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
pub async fn run(args: &BenchArgs, params: &KafkaArgs) -> anyhow::Result<Vec<Report>> {
    anyhow::ensure!(
        args.connections == SecurityMode::Plain,
        "bench kafka does not support --encrypt, --tls or --users"
    );
    let parts =
        if params.parts.is_empty() { KafkaWorkload::value_variants() } else { &params.parts };
    anyhow::ensure!(
        args.nodes >= 3 || !parts.contains(&KafkaWorkload::Failover),
        "failover requires at least 3 nodes: raise --nodes or select other workloads"
    );
    let mut reports = Vec::new();
    for part in parts {
        let mut bench = Bench::start(args, params).await?;
        reports.extend(match part {
            KafkaWorkload::Produce => records::produce(&bench).await?,
            KafkaWorkload::Consume => records::consume(&bench).await?,
            KafkaWorkload::Group => groups::read(&bench).await?,
            KafkaWorkload::Rebalance => groups::rebalance(&bench).await?,
            KafkaWorkload::Failover => groups::failover(&mut bench).await?,
            KafkaWorkload::IdleGroups => idle::groups(&bench).await?,
            KafkaWorkload::IdleConnections => vec![idle::connections(&bench).await?],
        });
    }
    Ok(reports)
}

/// The arguments, cluster and librdkafka configuration that a workload runs with.
struct Bench<'a> {
    args: &'a BenchArgs,
    params: &'a KafkaArgs,
    cluster: Cluster,
    config: ClientConfig,
}

/// Elapsed time and resource usage, summed over several rounds of a workload.
#[derive(Default)]
struct Usage {
    seconds: f64,
    cluster: ResourceUsage,
    client: ResourceUsage,
}

impl<'a> Bench<'a> {
    async fn start(args: &'a BenchArgs, params: &'a KafkaArgs) -> anyhow::Result<Self> {
        let mut config = ClientConfig::new();
        for property in &params.property {
            let invalid = || format!("invalid --property {property}: expected NAME=VALUE");
            let (name, value) = property.split_once('=').with_context(invalid)?;
            config.set(name, value);
        }
        let cluster = args.cluster().await?;
        config.set("bootstrap.servers", cluster.kafka_addresses().join(","));
        Ok(Self { args, params, cluster, config })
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
        self.args.records(self.params.records, 200_000, 1_000_000)
    }

    /// Runs `work` and adds its elapsed time and resource usage to the totals.
    async fn measure<T>(
        &self,
        usage: &mut Usage,
        work: impl Future<Output = anyhow::Result<T>>,
    ) -> anyhow::Result<T> {
        let (cluster, client, started) =
            (self.cluster.cost(), ResourceUsage::of_this_process(), Instant::now());
        let output = work.await?;
        usage.seconds += started.elapsed().as_secs_f64();
        usage.client.cpu_s += ResourceUsage::of_this_process().since(client).cpu_s;
        let cluster = self.cluster.cost().since(cluster);
        usage.cluster = ResourceUsage { cpu_s: usage.cluster.cpu_s + cluster.cpu_s, ..cluster };
        Ok(output)
    }

    fn report(&self, workload: impl Into<String>, records: u64, usage: &Usage) -> Report {
        let mut report = Report::new(workload, self.args.nodes, self.args.record_bytes);
        report.set_throughput(records, usage.seconds);
        report.set_costs(records, usage.cluster, usage.client);
        report
    }
}

/// Adds to each report its CPU use relative to gRPC. The first report must be the gRPC one.
fn with_cpu_ratios(mut reports: Vec<Report>) -> Vec<Report> {
    if let [grpc, others @ ..] = reports.as_mut_slice() {
        let base = grpc.cluster_cpu_s_per_million.filter(|cpu| *cpu > 0.0);
        for other in others {
            let both = other.cluster_cpu_s_per_million.zip(base);
            other.cpu_of_grpc = both.map(|(cpu, base)| cpu / base);
        }
    }
    reports
}
