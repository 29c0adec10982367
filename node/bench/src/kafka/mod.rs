//! Kafka's protocol through librdkafka, beside the same work over gRPC on the same cluster.
//!
//! * `records`: producing, and reading a backlog; `producer`: librdkafka's side of the first
//! * `groups`: reading in a group, a member's arrival, the coordinator's death
//! * `member`: a member of a group, in each protocol
//! * `idle`: groups and connections that do nothing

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

/// A step that takes longer has failed.
const PATIENCE: Duration = Duration::from_secs(120);

/// Options of `bench kafka`.
#[derive(Debug, Clone, Args)]
pub struct KafkaArgs {
    /// What to measure. Default: all of it.
    parts: Vec<Part>,
    /// Records of each run.
    #[arg(long)]
    records: Option<u64>,
    /// Records sent and not acknowledged, at most; may be given several times.
    #[arg(long, default_values_t = [1_024, 8_192])]
    #[arg(value_parser = clap::value_parser!(u32).range(1..=100_000))]
    in_flight: Vec<u32>,
    /// Members of the group; its topic has ten partitions for each.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..=100))]
    members: u32,
    /// Idle groups, and idle connections.
    #[arg(long, default_value_t = 10_000, value_parser = clap::value_parser!(u32).range(1..))]
    idle: u32,
    /// A property of librdkafka, such as heartbeat.interval.ms=500; may be repeated.
    #[arg(short = 'X', long, value_name = "NAME=VALUE")]
    property: Vec<String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Part {
    /// One idempotent producer.
    Produce,
    /// One consumer reads a backlog.
    Consume,
    /// The members of a group read a backlog.
    Group,
    /// From a member's arrival until each member has its share.
    Rebalance,
    /// From SIGKILL of a group's coordinator until each member has committed again.
    Failover,
    /// Groups with an offset and without members.
    IdleGroups,
    /// Connections that have asked for versions, and nothing since.
    IdleConnections,
}

/// Runs each part on a cluster of its own.
pub async fn run(args: &BenchArgs, own: &KafkaArgs) -> anyhow::Result<Vec<Report>> {
    anyhow::ensure!(
        args.connections == Connections::Plain,
        "`bench kafka` measures plain text: leave --tls and --users out"
    );
    let parts = if own.parts.is_empty() { Part::value_variants() } else { &own.parts };
    anyhow::ensure!(
        args.nodes >= 3 || !parts.contains(&Part::Failover),
        "failover needs 3 nodes or more: raise --nodes, or name the other parts"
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

/// What every part needs.
struct Bench<'a> {
    args: &'a BenchArgs,
    own: &'a KafkaArgs,
    cluster: Cluster,
    config: ClientConfig,
}

/// What some rounds of the same work took together.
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
            let wrong = || format!("--property {property}: expected NAME=VALUE");
            let (name, value) = property.split_once('=').with_context(wrong)?;
            config.set(name, value);
        }
        let cluster = args.cluster().await?;
        config.set("bootstrap.servers", cluster.kafka_addresses().join(","));
        Ok(Self { args, own, cluster, config })
    }

    /// Properties of a client; those of the command line take precedence.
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
            // librdkafka pauses for a second whenever its queue is full.
            ("queued.min.messages", "1000000"),
            ("queued.max.messages.kbytes", "1000000"),
        ])
    }

    fn records(&self) -> u64 {
        self.args.records(self.own.records, 200_000, 1_000_000)
    }

    /// Does some work, and adds what it took.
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

/// Relates the CPU of each report to that of the first one, which is of gRPC.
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
