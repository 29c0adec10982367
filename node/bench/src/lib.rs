//! `kontiki bench`: what this release does on this machine, as figures that can be compared within
//! one run.
//!
//! Each workload starts a cluster of its own processes on loopback and in a folder of its own, so
//! that it can count what the nodes cost: CPU seconds, bytes written, resident memory. Absolute
//! rates depend on the disk and on whatever else the machine does; the raw disk is measured in the
//! same run, to be divided by.

mod aged;
mod cluster;
mod connections;
mod consume;
mod disk;
mod e2e;
mod failover;
#[cfg(feature = "kafka-bench")]
mod kafka;
mod partitions;
pub mod peers;
mod produce;
mod queue;
mod report;
mod restart;
mod sqs;
pub mod stats;

use std::io::Write as _;
use std::path::PathBuf;

use anyhow::Context as _;
use clap::{Args, Subcommand};
use futures_util::future::BoxFuture;
use kontiki_gateway::tls::Tls;
use kontiki_server::profile;
use kontiki_state::settings::Unit;
use serde::Serialize;

use self::cluster::Cluster;
use self::connections::Connections;
use self::report::{Report, Run};

/// Checks `/readyz` on a node's loopback HTTP port. The error is the reason why it is not ready.
pub type ReadinessProbe = for<'a> fn(u16, Option<&'a Tls>) -> BoxFuture<'a, Result<(), String>>;

/// The global flags and the functions that the command line supplies to the benchmarks.
#[derive(Debug, Clone, Copy)]
pub struct Environment {
    /// Whether connections use TLS (`--tls`).
    pub tls: bool,
    /// Whether results are printed as JSON lines instead of a table.
    pub json: bool,
    /// Writes text to standard output.
    pub print: fn(&str) -> anyhow::Result<()>,
    /// Checks whether a node is ready.
    pub probe: ReadinessProbe,
}

impl Environment {
    /// Prints a table, or a JSON object for each of its rows.
    fn print_rows<R: Serialize>(self, rows: &[R], table: fn(&[R]) -> String) -> anyhow::Result<()> {
        if self.json {
            return rows.iter().try_for_each(|row| self.print_json(row));
        }
        (self.print)(&table(rows))
    }

    fn print_json(self, row: &impl Serialize) -> anyhow::Result<()> {
        (self.print)(&(serde_json::to_string(row)? + "\n"))
    }
}

/// Measure.
#[derive(Debug, Clone, Args)]
pub struct BenchArgs {
    #[command(subcommand)]
    workload: Workload,
    /// Nodes of the cluster that is measured.
    #[arg(long, global = true, default_value_t = 3)]
    nodes: u32,
    /// Where the cluster's data goes; a folder below it is made, and removed afterwards. What is
    /// measured is the disk that this is on.
    #[arg(long, global = true, default_value = ".")]
    dir: PathBuf,
    /// Another kontiki binary to measure instead of this one.
    #[arg(long, global = true)]
    binary: Option<PathBuf>,
    /// What to compare with: another kontiki binary, or the same one with other connections
    /// (plain, tls, users). All of them are measured by turns, and the ratios of each turn are
    /// shown. May be repeated.
    #[arg(long, global = true, value_name = "OTHER_BINARY|CONNECTIONS")]
    compare: Vec<PathBuf>,
    /// How often; a figure is then the median, with the range. Default: 3 with --compare and for
    /// peers, otherwise 1.
    #[arg(long, global = true, value_parser = clap::value_parser!(u32).range(1..=1_000))]
    repetitions: Option<u32>,
    /// Bytes of a record's value, or such as 4KiB.
    #[arg(long, global = true, default_value_t = 1024, value_parser = parse_bytes)]
    record_bytes: usize,
    /// A run that takes seconds instead of a minute.
    #[arg(long, global = true)]
    short: bool,
    /// A configuration file for the nodes.
    #[arg(long, global = true)]
    config: Option<PathBuf>,
    /// Measure a user whose rights are checked, over TLS; --tls alone measures TLS.
    #[arg(long, global = true)]
    users: bool,
    /// How the cluster is talked to.
    #[arg(skip)]
    connections: Connections,
    /// The probe of the [`Environment`], set by [`run`].
    #[arg(skip)]
    probe: Option<ReadinessProbe>,
}

#[derive(Debug, Clone, Subcommand)]
enum Workload {
    /// This disk alone: append and fdatasync, one writer, by size.
    Disk,
    /// Producing: one producer, every record acknowledged by a quorum that has synced it.
    Produce(produce::ProduceArgs),
    /// Reading a backlog from the first record to the last.
    Consume(consume::ConsumeArgs),
    /// From the producer to the consumer, at a steady rate.
    E2e(e2e::E2eArgs),
    /// A work queue: send, receive, acknowledge.
    Queue(queue::QueueArgs),
    /// Producing while the leader is killed with SIGKILL.
    Failover(failover::FailoverArgs),
    /// All nodes are killed at once and started again.
    Restart(restart::RestartArgs),
    /// Many topics that do nothing.
    Partitions(partitions::PartitionsArgs),
    /// The same work on RabbitMQ and NATS JetStream, three nodes each, by turns with ours: one
    /// table with ratios. Not part of `all`.
    #[cfg(feature = "peers")]
    Peers(peers::PeersArgs),
    /// Kafka's protocol through librdkafka, beside gRPC on the same cluster. Not part of `all`.
    #[cfg(feature = "kafka-bench")]
    Kafka(kafka::KafkaArgs),
    /// The protocol of SQS beside gRPC on the same queue, and idle long polls. Not part of `all`.
    Sqs(sqs::SqsArgs),
    /// A cluster with a long history beside a fresh one, and the cost of idle consumers. Fails if
    /// history leaves rows or bytes behind. Not part of `all`.
    Aged(aged::AgedArgs),
    /// All of these, and one table.
    All,
}

/// Runs a workload and prints what came of it.
///
/// # Errors
/// The cluster doesn't start, or the disk can't be written.
pub async fn run(mut args: BenchArgs, environment: Environment) -> anyhow::Result<()> {
    if profile::IS_DEVELOPMENT {
        eprintln!("warning: {}", profile::DEVELOPMENT_NOTICE);
    }
    args.probe = Some(environment.probe);
    args.connections = match (args.users, environment.tls) {
        (true, _) => Connections::Users,
        (false, true) => Connections::Tls,
        (false, false) => Connections::Plain,
    };
    #[cfg(feature = "peers")]
    if let Workload::Peers(own) = &args.workload {
        // It has a table of its own.
        anyhow::ensure!(
            args.compare.is_empty() && args.connections == Connections::Plain,
            "--compare, --tls and --users are for our own workloads, not for peers"
        );
        return peers::run(&args, own, environment).await;
    }
    if let Workload::Aged(own) = &args.workload {
        return Box::pin(aged::run(&args, own, environment)).await;
    }
    let repetitions = args.repetitions();
    let systems = args.systems();
    let mut runs = Vec::new();
    for repetition in 1..=repetitions {
        for (system, args) in systems.iter().enumerate() {
            for report in once(args).await? {
                let binary = args.binary()?.display().to_string();
                let run = Run { repetition, system, binary, connections: args.connections, report };
                if environment.json {
                    environment.print_json(&run)?;
                }
                runs.push(run);
            }
        }
    }
    if !environment.json {
        (environment.print)(&report::table(&runs))?;
    }
    Ok(())
}

async fn once(args: &BenchArgs) -> anyhow::Result<Vec<Report>> {
    Ok(match &args.workload {
        Workload::Disk => disk::run(&args.dir, args.short)?,
        Workload::Produce(own) => produce::run(args, own).await?,
        Workload::Consume(own) => vec![consume::run(args, own).await?],
        Workload::E2e(own) => vec![e2e::run(args, own).await?],
        Workload::Queue(own) => vec![queue::run(args, own).await?],
        Workload::Failover(own) => vec![failover::run(args, own).await?],
        Workload::Restart(own) => vec![restart::run(args, own).await?],
        Workload::Partitions(own) => vec![partitions::run(args, own).await?],
        #[cfg(feature = "peers")]
        Workload::Peers(_) => unreachable!("it is not one of ours"),
        #[cfg(feature = "kafka-bench")]
        Workload::Kafka(own) => kafka::run(args, own).await?,
        Workload::Sqs(own) => Box::pin(sqs::run(args, own)).await?,
        Workload::Aged(_) => unreachable!("it has a table of its own"),
        Workload::All => all(args).await?,
    })
}

async fn all(args: &BenchArgs) -> anyhow::Result<Vec<Report>> {
    let mut reports = disk::run(&args.dir, args.short)?;
    let raw = disk::reference_mb_per_s(&reports);
    reports.extend(produce::run(args, &produce::ProduceArgs::default()).await?);
    reports.push(consume::run(args, &consume::ConsumeArgs::default()).await?);
    reports.push(e2e::run(args, &e2e::E2eArgs::default()).await?);
    reports.push(queue::run(args, &queue::QueueArgs::default()).await?);
    reports.push(failover::run(args, &failover::FailoverArgs::default()).await?);
    reports.push(restart::run(args, &restart::RestartArgs::default()).await?);
    reports.push(partitions::run(args, &partitions::PartitionsArgs::default()).await?);
    for report in &mut reports {
        report.raw_disk_mb_per_s = raw;
    }
    Ok(reports)
}

fn parse_bytes(text: &str) -> Result<usize, String> {
    parse_quantity(Unit::Size, text)
}

fn parse_ms(text: &str) -> Result<u64, String> {
    parse_quantity(Unit::Time, text)
}

fn parse_quantity<T: TryFrom<i64>>(unit: Unit, text: &str) -> Result<T, String> {
    let parsed = unit.parse(text).and_then(|number| T::try_from(number).ok());
    parsed.ok_or_else(|| format!("expected {}", unit.examples()))
}

/// Writes a progress line to standard error. A failed write does not stop the run.
fn progress(line: &str) {
    let _ = writeln!(std::io::stderr(), "{line}");
}

impl BenchArgs {
    async fn cluster(&self) -> anyhow::Result<Cluster> {
        let (binary, config) = (self.binary()?, self.config.as_deref());
        let probe = self.probe.expect("`run` sets the probe before it starts a workload");
        Cluster::start(&binary, &self.dir, self.nodes, config, self.connections, probe).await
    }

    /// What is measured by turns: this, and what it is compared with.
    fn systems(&self) -> Vec<Self> {
        let other = |other: &PathBuf| match other.to_str().and_then(Connections::named) {
            Some(connections) => Self { connections, ..self.clone() },
            None => Self { binary: Some(other.clone()), ..self.clone() },
        };
        std::iter::once(self.clone()).chain(self.compare.iter().map(other)).collect()
    }

    /// The binary that is measured.
    fn binary(&self) -> anyhow::Result<PathBuf> {
        match &self.binary {
            Some(binary) => Ok(binary.clone()),
            None => std::env::current_exe().context("where this binary is"),
        }
    }

    fn repetitions(&self) -> u32 {
        #[cfg(feature = "peers")]
        let is_compared = !self.compare.is_empty() || matches!(self.workload, Workload::Peers(_));
        #[cfg(not(feature = "peers"))]
        let is_compared = !self.compare.is_empty();
        self.repetitions.unwrap_or(if is_compared { 3 } else { 1 })
    }

    /// A number of records that takes seconds, or the better part of a minute.
    fn records(&self, asked: Option<u64>, short: u64, long: u64) -> u64 {
        asked.unwrap_or(if self.short { short } else { long })
    }
}
