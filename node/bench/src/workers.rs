//! `kontiki bench workers`: measures consumers, and compares them with RabbitMQ's.
//!
//! All clusters are started once. They are measured alternately, so that a temporary slowdown of
//! the machine affects all, and only one is under load at a time.
//!
//! * `systems`: the clusters; `rabbitmq`: starts those of RabbitMQ
//! * `queues`, `topic`: one measurement over AMQP, or over the Kafka protocol
//! * `sample`: the workloads and their results; `report`: the tables and targets

mod queues;
mod rabbitmq;
mod report;
mod sample;
mod systems;
mod topic;

use std::path::PathBuf;

use anyhow::{Context as _, ensure};
use clap::{Args, ValueEnum};

use self::sample::{Case, Placement, Role, Sample, Series};
use self::systems::{System, Systems};
use crate::messages::STAMP_BYTES;
use crate::security::SecurityMode;
use crate::{BenchArgs, Environment, progress};

/// Default number of rounds without `--short`.
const ROUNDS: u32 = 3;
/// A measurement during which the leader changes is taken again, up to this many times in total.
const ATTEMPTS_MAX: u32 = 3;

/// Options of `bench workers`.
#[derive(Debug, Clone, Args)]
pub struct WorkersArgs {
    /// Workloads to run. Default: all.
    parts: Vec<Part>,
    /// Path of a rabbitmq-server script whose quorum queues are the baseline, such as
    /// /usr/lib/rabbitmq/bin/rabbitmq-server. An Erlang in the same directory is preferred to that
    /// in PATH. May be repeated; targets then apply to the better result.
    #[arg(long, value_name = "PATH")]
    rabbitmq: Vec<PathBuf>,
    /// Connect AMQP clients only to this kind of Kontiki node. Default: each in turn. The deep
    /// workload then uses only the leader.
    #[arg(long, value_enum)]
    at: Option<Placement>,
    /// Number of repetitions of the deep workload, which takes the longest.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=1_000))]
    deep_repetitions: u32,
}

/// The workloads, in the order in which they run: those that write the most come last.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Part {
    /// AMQP: drain a backlog for a few seconds with prefetch 1, acknowledging each message.
    #[value(name = "prefetch-1")]
    Prefetch1,
    /// AMQP: publish 1,000 messages per second with confirms, and measure the time to delivery.
    Latency,
    /// AMQP: drain 100,000 messages (with --short: 20,000) with prefetch 250, acknowledging each.
    #[value(name = "prefetch-250")]
    Prefetch250,
    /// Kafka protocol: compare the latency at 5,000 records per second just after 400 MB of bulk
    /// writes (with --short: 200 MB) with the latency without them.
    Bulk,
    /// AMQP: compare prefetch-250 with the same workload on ten times the backlog.
    Deep,
}

impl Part {
    /// Returns the measurements of one round on one system.
    fn cases(self) -> &'static [Case] {
        match self {
            Self::Prefetch1 => &[Case::Prefetch1],
            Self::Latency => &[Case::Latency],
            Self::Prefetch250 => &[Case::Prefetch250],
            Self::Bulk => &[Case::WithoutBulk, Case::AfterBulk],
            Self::Deep => &[Case::BeforeDeep, Case::Deep],
        }
    }

    /// Returns the nodes of a system that the client connects to, one after the other.
    fn placements(self, role: Role, at: Option<Placement>, nodes: u32) -> Vec<Placement> {
        match (self, role) {
            (Self::Bulk | Self::Deep, Role::RabbitMq) => Vec::new(),
            (Self::Bulk, _) | (_, Role::RabbitMq) => vec![Placement::Leader],
            _ => match at {
                Some(at) => vec![at],
                None if self == Self::Deep || nodes == 1 => vec![Placement::Leader],
                None => vec![Placement::Leader, Placement::Other],
            },
        }
    }
}

/// Starts the clusters, runs the selected workloads and prints the results. After a failure, it
/// prints the results up to that point.
pub async fn run(
    args: &BenchArgs,
    params: &WorkersArgs,
    environment: Environment,
) -> anyhow::Result<()> {
    ensure!(
        args.systems().iter().all(|system| system.connections == SecurityMode::Plain),
        "bench workers does not support --tls, --users, or --compare with a security mode"
    );
    ensure!(args.record_bytes >= STAMP_BYTES, "--record-bytes must be at least {STAMP_BYTES}");
    ensure!(
        args.nodes > 1 || params.at != Some(Placement::Other),
        "--at other needs more than one node"
    );
    for server in &params.rabbitmq {
        ensure!(server.is_file(), "--rabbitmq {server:?} is not a file: name the start script");
    }
    let systems = Box::pin(Systems::start(args, &params.rabbitmq)).await?;
    let mut results = Vec::new();
    let outcome = Box::pin(measure_all(args, params, &systems, &mut results)).await;
    report::print(&results, environment)?;
    outcome
}

async fn measure_all(
    args: &BenchArgs,
    params: &WorkersArgs,
    systems: &Systems,
    results: &mut Vec<Series>,
) -> anyhow::Result<()> {
    let rounds = if args.short { args.repetitions() } else { args.repetitions.unwrap_or(ROUNDS) };
    let is_selected = |part: &Part| params.parts.is_empty() || params.parts.contains(part);
    for part in Part::value_variants().iter().copied().filter(is_selected) {
        let mut steps = Vec::new();
        for system in &systems.all {
            for at in part.placements(system.role, params.at, args.nodes) {
                for &case in part.cases() {
                    steps.push((system, results.len()));
                    results.push(Series::new(case, args.short, &system.label, system.role, at));
                }
            }
        }
        let rounds = if part == Part::Deep { params.deep_repetitions } else { rounds };
        for round in 1..=rounds {
            for &(system, index) in &steps {
                let series = &mut results[index];
                let sample = measure(args, systems, system, series.case, series.at).await;
                let sample = sample.with_context(|| series.title())?;
                progress(&format!("{round} of {rounds}: {}: {sample}", series.title()));
                series.samples.push(sample);
            }
        }
    }
    Ok(())
}

async fn measure(
    args: &BenchArgs,
    systems: &Systems,
    system: &System,
    case: Case,
    at: Placement,
) -> anyhow::Result<Sample> {
    for _ in 0..ATTEMPTS_MAX {
        let sample = if matches!(case, Case::WithoutBulk | Case::AfterBulk) {
            Box::pin(topic::measure(args, systems, system, case)).await?
        } else {
            Box::pin(queues::measure(args, systems, system, case, at)).await?
        };
        match sample {
            Some(sample) => return Ok(sample),
            None => progress("warning: the leader changed; repeating the measurement"),
        }
    }
    anyhow::bail!("the leader changed in each of {ATTEMPTS_MAX} attempts; is the machine busy?")
}
