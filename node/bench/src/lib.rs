//! `kontiki bench`: measures this release on this machine. Results are comparable within one run.
//!
//! Each workload starts its own cluster of child processes on loopback, in a temporary directory,
//! so that it can measure the nodes' CPU time, bytes written and resident memory. Absolute rates
//! depend on the disk and on other load on the machine, so the raw disk is measured in the same run
//! as a reference.

mod aged;
mod children;
mod cluster;
mod compaction;
mod comparison;
mod console;
mod consume;
mod disk;
mod e2e;
mod events;
mod failover;
mod growth;
pub mod harness;
mod messages;
mod metrics;
mod partitions;
mod produce;
mod queue;
mod queue_calls;
mod report;
mod restart;
mod security;
mod soak;
mod sqs;
mod stats;
mod steady_queue;
mod tracking;
mod transactions;
mod validation;
mod wire;
mod workers;

use std::io::Write as _;
use std::path::PathBuf;

use anyhow::Context as _;
use clap::{Args, Subcommand};
use futures_util::future::BoxFuture;
use kontiki_gateway::tls::Tls;
use kontiki_server::profile;
use kontiki_state::settings::Unit;
use serde::Serialize;

use self::cluster::{Cluster, NodeOptions};
use self::report::{Report, Run};
use self::security::SecurityMode;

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

/// Run benchmarks.
#[derive(Debug, Clone, Args)]
pub struct BenchArgs {
    #[command(subcommand)]
    workload: Workload,
    /// Number of nodes in the benchmark cluster.
    #[arg(long, global = true, default_value_t = 3)]
    nodes: u32,
    /// Directory on the disk to measure. The cluster's data goes into a temporary subdirectory,
    /// which is removed afterwards.
    #[arg(long, global = true, default_value = ".")]
    dir: PathBuf,
    /// Another kontiki binary to measure instead of this one.
    #[arg(long, global = true)]
    binary: Option<PathBuf>,
    /// Also measure another kontiki binary, or another security mode (plain, tls, users,
    /// encrypted), and report the ratios of the results. The variants alternate. May be repeated.
    #[arg(long, global = true, value_name = "OTHER_BINARY|CONNECTIONS")]
    compare: Vec<PathBuf>,
    /// Number of repetitions. Results show the median and the range. Default: 3 with --compare and
    /// for workers without --short; otherwise 1.
    #[arg(long, global = true, value_parser = clap::value_parser!(u32).range(1..=1_000))]
    repetitions: Option<u32>,
    /// Size of a record's value, in bytes or with a unit such as 4KiB.
    #[arg(long, global = true, default_value_t = 1024, value_parser = parse_bytes)]
    record_bytes: usize,
    /// Use smaller workloads that take seconds instead of about a minute.
    #[arg(long, global = true)]
    short: bool,
    /// Configuration file for the nodes.
    #[arg(long, global = true)]
    config: Option<PathBuf>,
    /// Enable TLS, authentication and permission checks. Use --tls for TLS only.
    #[arg(long, global = true)]
    users: bool,
    /// Encrypt the data directories.
    #[arg(long, global = true)]
    encrypt: bool,
    /// Whether the benchmark uses plain connections, TLS, or TLS with authentication. Derived from
    /// `--tls` and `--users`.
    #[arg(skip)]
    connections: SecurityMode,
    /// The function that checks whether a node is ready. [`run`] copies it from the
    /// [`Environment`].
    #[arg(skip)]
    probe: Option<ReadinessProbe>,
}

#[derive(Debug, Clone, Subcommand)]
enum Workload {
    /// Measure the raw disk: append and fdatasync with one writer, at several write sizes.
    Disk,
    /// Produce with one producer. Every record is acknowledged after a quorum has synced it.
    Produce(produce::ProduceArgs),
    /// Read a backlog from the first record to the last.
    Consume(consume::ConsumeArgs),
    /// Measure end-to-end latency from producer to consumer at a constant rate.
    E2e(e2e::E2eArgs),
    /// Send, receive and acknowledge messages in a work queue.
    Queue(queue::QueueArgs),
    /// Kill the leader with SIGKILL while producing, and measure the interruption.
    Failover(failover::FailoverArgs),
    /// Kill all nodes at once, restart them and measure the recovery time.
    Restart(restart::RestartArgs),
    /// Create many topics and measure their cost while idle.
    Partitions(partitions::PartitionsArgs),
    /// Compare the SQS protocol with gRPC on the same queue, and measure idle long polls. Not part
    /// of `all`.
    Sqs(sqs::SqsArgs),
    /// Compare a heavily used cluster with a fresh one, and measure idle consumers. Fails if past
    /// use leaves too many rows or bytes in storage. Not part of `all`.
    Aged(aged::AgedArgs),
    /// Compare units of work and Kafka transactions with plain writes. Not part of `all`.
    Transactions(transactions::TransactionsArgs),
    /// Measure the effect of log compaction on throughput and memory. Not part of `all`.
    Compaction(compaction::CompactionArgs),
    /// Measure the event store: appends, reads among many streams, and a projector. Not part of
    /// `all`.
    Events(events::EventsArgs),
    /// Compare producing JSON with and without a required schema. Not part of `all`.
    Validation,
    /// Compare a tracked queue with an untracked one. Not part of `all`.
    Tracking,
    /// Measure consumers: AMQP backlogs and latency, optionally against RabbitMQ, and Kafka latency
    /// after bulk writes. Not part of `all`.
    Workers(workers::WorkersArgs),
    /// Run a constant load for ten minutes with retention active, and report latency, memory and
    /// disk use over time. Not part of `all`.
    Soak(soak::SoakArgs),
    /// Measure the web console with 10,000 queues and 10 million records: response times, and the
    /// CPU time of an open page. Not part of `all`.
    Console,
    /// Triple the number of nodes and add shards under load, then measure each node's share of the
    /// bytes and CPU time of a new topic. Not part of `all`.
    Growth,
    /// Run all standard workloads and print one table.
    All,
}

/// Runs a workload and prints the results.
#[allow(clippy::print_stderr, reason = "the warning is for the user of the command")]
pub async fn run(mut args: BenchArgs, environment: Environment) -> anyhow::Result<()> {
    if profile::IS_DEVELOPMENT {
        eprintln!("warning: {}", profile::DEVELOPMENT_NOTICE);
    }
    args.probe = Some(environment.probe);
    args.connections = args.security_mode(environment.tls)?;
    if let Workload::Aged(params) = &args.workload {
        return Box::pin(aged::run(&args, params, environment)).await;
    }
    if let Workload::Transactions(params) = &args.workload {
        return Box::pin(transactions::run(&args, params, environment)).await;
    }
    if let Workload::Compaction(params) = &args.workload {
        return Box::pin(compaction::run(&args, params, environment)).await;
    }
    if let Workload::Events(params) = &args.workload {
        return Box::pin(events::run(&args, params, environment)).await;
    }
    if let Workload::Validation = &args.workload {
        return Box::pin(validation::run(&args, environment)).await;
    }
    if let Workload::Tracking = &args.workload {
        return Box::pin(tracking::run(&args, environment)).await;
    }
    if let Workload::Workers(params) = &args.workload {
        return until_interrupted(Box::pin(workers::run(&args, params, environment))).await;
    }
    if let Workload::Soak(params) = &args.workload {
        return until_interrupted(Box::pin(soak::run(&args, params, environment))).await;
    }
    if let Workload::Console = &args.workload {
        return until_interrupted(Box::pin(console::run(&args, environment))).await;
    }
    if let Workload::Growth = &args.workload {
        return until_interrupted(Box::pin(growth::run(&args, environment))).await;
    }
    let repetitions = args.repetitions();
    let systems = args.systems();
    let mut runs = Vec::new();
    for repetition in 1..=repetitions {
        for (system, args) in systems.iter().enumerate() {
            for report in run_once(args).await? {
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

async fn run_once(args: &BenchArgs) -> anyhow::Result<Vec<Report>> {
    Ok(match &args.workload {
        Workload::Disk => disk::run(&args.dir, args.short)?,
        Workload::Produce(params) => produce::run(args, params).await?,
        Workload::Consume(params) => vec![consume::run(args, params).await?],
        Workload::E2e(params) => vec![e2e::run(args, params).await?],
        Workload::Queue(params) => vec![queue::run(args, params).await?],
        Workload::Failover(params) => vec![failover::run(args, params).await?],
        Workload::Restart(params) => vec![restart::run(args, params).await?],
        Workload::Partitions(params) => vec![partitions::run(args, params).await?],
        Workload::Sqs(params) => Box::pin(sqs::run(args, params)).await?,
        Workload::Aged(_)
        | Workload::Transactions(_)
        | Workload::Compaction(_)
        | Workload::Events(_)
        | Workload::Validation
        | Workload::Tracking
        | Workload::Workers(_)
        | Workload::Console
        | Workload::Growth
        | Workload::Soak(_) => {
            unreachable!("`run` handles the workloads that have their own baseline")
        }
        Workload::All => run_all(args).await?,
    })
}

async fn run_all(args: &BenchArgs) -> anyhow::Result<Vec<Report>> {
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

/// Runs a workload until Ctrl-C. Dropping the workload then removes its clusters and their data.
async fn until_interrupted(
    workload: impl Future<Output = anyhow::Result<()>>,
) -> anyhow::Result<()> {
    tokio::select! {
        biased;
        interrupted = tokio::signal::ctrl_c() => {
            interrupted?;
            anyhow::bail!("interrupted")
        }
        result = workload => result,
    }
}

/// Runs blocking code on a thread of its own.
async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> anyhow::Result<T> + Send + 'static,
) -> anyhow::Result<T> {
    tokio::task::spawn_blocking(work).await?
}

fn parse_bytes(text: &str) -> Result<usize, String> {
    parse_quantity(Unit::Size, text)
}

fn parse_ms(text: &str) -> Result<u64, String> {
    parse_quantity(Unit::Time, text)
}

/// Parses a duration, and rounds it up to seconds.
fn parse_seconds(text: &str) -> Result<u64, String> {
    parse_ms(text).map(|ms| ms.div_ceil(1_000))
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
        self.cluster_with(&[]).await
    }

    /// Starts a cluster whose nodes have additional settings, each given as `KEY=VALUE`.
    async fn cluster_with(&self, settings: &[&str]) -> anyhow::Result<Cluster> {
        self.start_cluster(NodeOptions { settings, amqp: false }).await
    }

    async fn cluster_with_amqp(&self) -> anyhow::Result<Cluster> {
        self.start_cluster(NodeOptions { settings: &[], amqp: true }).await
    }

    async fn start_cluster(&self, options: NodeOptions<'_>) -> anyhow::Result<Cluster> {
        let (binary, config) = (self.binary()?, self.config.as_deref());
        let probe = self.probe.expect("`run` sets the probe before it starts a workload");
        Cluster::start(&binary, &self.dir, self.nodes, config, options, self.connections, probe)
            .await
    }

    fn security_mode(&self, tls: bool) -> anyhow::Result<SecurityMode> {
        Ok(match (self.users, tls, self.encrypt) {
            (false, false, false) => SecurityMode::Plain,
            (false, true, false) => SecurityMode::Tls,
            (true, _, false) => SecurityMode::Users,
            (false, false, true) => SecurityMode::Encrypted,
            (_, _, true) => anyhow::bail!("--encrypt cannot be combined with --tls or --users"),
        })
    }

    /// Rejects the flags that do not apply to a workload with its own baseline and rounds.
    fn reject_variants(&self, workload: &str) -> anyhow::Result<()> {
        anyhow::ensure!(
            self.compare.is_empty()
                && self.repetitions.is_none()
                && self.connections == SecurityMode::Plain,
            "bench {workload} does not support --compare, --repetitions, --encrypt, --tls or \
             --users; use --binary to measure another binary"
        );
        Ok(())
    }

    /// Returns the benchmark configurations to run: `self`, followed by one for each `--compare`
    /// argument.
    fn systems(&self) -> Vec<Self> {
        let other = |other: &PathBuf| match other.to_str().and_then(SecurityMode::from_name) {
            Some(connections) => Self { connections, ..self.clone() },
            None => Self { binary: Some(other.clone()), ..self.clone() },
        };
        std::iter::once(self.clone()).chain(self.compare.iter().map(other)).collect()
    }

    /// Returns the path of the binary to measure.
    fn binary(&self) -> anyhow::Result<PathBuf> {
        match &self.binary {
            Some(binary) => Ok(binary.clone()),
            None => std::env::current_exe().context("failed to locate the current executable"),
        }
    }

    fn repetitions(&self) -> u32 {
        self.repetitions.unwrap_or(if self.compare.is_empty() { 1 } else { 3 })
    }

    /// Returns the requested number of records, or else the default for a short or a full run.
    fn records(&self, requested: Option<u64>, short: u64, long: u64) -> u64 {
        requested.unwrap_or(if self.short { short } else { long })
    }
}
