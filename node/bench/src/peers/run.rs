//! Runs the workloads on all systems alternately and collects the results.

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Context as _;

use crate::peers::args::{Ground, PeersArgs, Who};
use crate::peers::figures::Figures;
use crate::peers::system::{Amqp, Nats, Ours, RabbitMq, System};
use crate::peers::table::{Found, Row, rows, table};
use crate::peers::workload::Task;
use crate::{BenchArgs, Environment, progress};

/// Timeout for one repetition of one workload.
const TASK_MAX: Duration = Duration::from_secs(900);

/// An installed system that can be measured.
#[derive(Debug)]
enum Side {
    Ours,
    RabbitMq(PathBuf),
    Nats { server: PathBuf, sync_always: bool },
}

/// Prints the comparison: a table, or a JSON object for each of its rows.
pub async fn run(
    args: &BenchArgs,
    own: &PeersArgs,
    environment: Environment,
) -> anyhow::Result<()> {
    let ground = Ground {
        kontiki: args.binary()?,
        config: args.config.clone(),
        dir: args.dir.clone(),
        nodes: args.nodes,
        record_bytes: args.record_bytes,
        short: args.short,
        repetitions: args.repetitions(),
    };
    let rows = compare(&ground, own, &progress).await?;
    environment.print_rows(&rows, table)
}

/// Runs the selected workloads and returns the table rows, Kontiki's first. Reports progress,
/// missing peers and failed runs to `log`, and continues with the other systems. Ctrl-C stops the
/// run and kills all child processes.
///
/// # Errors
/// Fails if interrupted, or if no Kontiki run succeeded.
async fn compare(
    ground: &Ground,
    args: &PeersArgs,
    tell: &dyn Fn(&str),
) -> anyhow::Result<Vec<Row>> {
    anyhow::ensure!(
        ground.record_bytes >= 8,
        "--record-bytes must be at least 8: each record contains a timestamp"
    );
    tokio::select! {
        rows = all(ground, args, tell) => rows,
        interrupted = tokio::signal::ctrl_c() => {
            interrupted?;
            anyhow::bail!("interrupted")
        }
    }
}

async fn all(ground: &Ground, args: &PeersArgs, tell: &dyn Fn(&str)) -> anyhow::Result<Vec<Row>> {
    let (sides, mut found) = sides(args, tell).await.into_iter().unzip::<_, _, Vec<_>, Vec<_>>();
    let tasks = Task::all(args);
    for repetition in 0..ground.repetitions.max(1) {
        for (side, found) in sides.iter().zip(&mut found) {
            let whose = format!("{}, {}", found.peer, found.durability);
            let whose = format!("{} of {}: {whose}", repetition + 1, ground.repetitions);
            let told = |what: &str| tell(&format!("{whose}: {what}"));
            let mut note = |task: Task, figures: Figures| {
                let runs = found.runs.entry(task.name(args)).or_default();
                runs.insert(repetition, figures);
            };
            // Continuing after a failure is safe: the next system starts its own cluster.
            if let Err(error) = side.run(ground, args, &tasks, &told, &mut note).await {
                told(&format!("failed: {error:#}"));
            }
        }
    }
    anyhow::ensure!(!found[0].runs.is_empty(), "nothing to compare: all Kontiki runs failed");
    let names: Vec<String> = tasks.iter().map(|task| task.name(args)).collect();
    Ok(rows(&names, &found))
}

/// Returns Kontiki and the selected peers that are installed, each with empty results.
async fn sides(args: &PeersArgs, tell: &dyn Fn(&str)) -> Vec<(Side, Found)> {
    let name = if args.amqp { "kontiki, AMQP" } else { "kontiki" };
    let ours = Found { peer: name.to_owned(), durability: "quorum, fsync", ..Found::default() };
    let mut sides = vec![(Side::Ours, ours)];
    for who in &args.peers {
        match peer(args, *who).await {
            Ok(side) => sides.push(side),
            Err(error) => tell(&format!("skipped: {error:#}")),
        }
    }
    sides
}

async fn peer(args: &PeersArgs, who: Who) -> anyhow::Result<(Side, Found)> {
    let (side, peer, durability) = match who {
        Who::Rabbitmq => {
            let server = args.rabbitmq()?;
            let peer = format!("RabbitMQ{}", rabbitmq_version(&server));
            (Side::RabbitMq(server), peer, "quorum, fsync")
        }
        Who::NatsSync | Who::Nats => {
            let (server, sync_always) = (args.nats()?, who == Who::NatsSync);
            let peer = format!("NATS {}", nats_version(&server).await?);
            let durability =
                if sync_always { "quorum, fsync" } else { "quorum, fsync every 2 min" };
            (Side::Nats { server, sync_always }, peer, durability)
        }
    };
    Ok((side, Found { peer, durability, ..Found::default() }))
}

impl Side {
    async fn run(
        &self,
        ground: &Ground,
        args: &PeersArgs,
        tasks: &[Task],
        told: &dyn Fn(&str),
        note: &mut impl FnMut(Task, Figures),
    ) -> anyhow::Result<()> {
        told("starting");
        match self {
            Self::Ours if args.amqp => {
                let mut system = Amqp::over(Ours::start(ground).await?).await?;
                work(&mut system, ground, args, tasks, told, note).await
            }
            Self::Ours => {
                let mut system = Ours::start(ground).await?;
                work(&mut system, ground, args, tasks, told, note).await
            }
            Self::RabbitMq(server) => {
                let mut system = Amqp::over(RabbitMq::start(ground, server).await?).await?;
                work(&mut system, ground, args, tasks, told, note).await
            }
            Self::Nats { server, sync_always } => {
                let mut system = Nats::start(ground, server, *sync_always).await?;
                work(&mut system, ground, args, tasks, told, note).await
            }
        }
    }
}

async fn work<S: System>(
    system: &mut S,
    ground: &Ground,
    args: &PeersArgs,
    tasks: &[Task],
    told: &dyn Fn(&str),
    note: &mut impl FnMut(Task, Figures),
) -> anyhow::Result<()> {
    for task in tasks {
        let name = task.name(args);
        told(&name);
        let figures = tokio::time::timeout(TASK_MAX, task.run(system, ground, args)).await;
        let figures = figures.map_err(|_| anyhow::anyhow!("timed out after {TASK_MAX:?}"));
        let figures = figures.flatten().with_context(|| name.clone())?;
        note(*task, figures);
    }
    Ok(())
}

/// Reads the version from the script's canonical path. Querying RabbitMQ would leave an Erlang
/// daemon running.
fn rabbitmq_version(server: &Path) -> String {
    let real = server.canonicalize().unwrap_or_default();
    let mut folders = real.components().filter_map(|folder| folder.as_os_str().to_str());
    let version = folders.find_map(|folder| folder.strip_prefix("rabbitmq_server-"));
    version.map_or_else(String::new, |version| format!(" {version}"))
}

/// Returns the last word of the output of `nats-server --version`.
async fn nats_version(server: &Path) -> anyhow::Result<String> {
    let output = tokio::process::Command::new(server).arg("--version").output().await;
    let output = output.with_context(|| format!("failed to start {}", server.display()))?;
    let text = String::from_utf8_lossy(&output.stdout);
    let word = text.split_whitespace().next_back().unwrap_or("of unknown version");
    Ok(word.trim_start_matches('v').to_owned())
}
