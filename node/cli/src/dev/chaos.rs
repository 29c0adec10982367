//! `kontiki dev --chaos`: injects faults into the local cluster while the user's tests run.
//!
//! The nodes do not know about faults: they get signals, and their traffic passes through proxies.

mod args;
mod cluster;
mod command;
mod proxy;
mod schedule;
mod summary;
pub mod watchdog;

use std::collections::BTreeMap;
use std::fs::File;
use std::io::Write as _;
use std::time::Duration;

use anyhow::{Context as _, anyhow};
use kontiki_client::{Client, Options, Security};
use kontiki_server::authority::LocalTls;
use rustix::process::Signal;
use tokio::time::{Instant, sleep, timeout};

pub use self::args::ChaosArgs;
use self::args::Kind;
use self::cluster::Cluster;
use self::command::UserCommand;
use self::schedule::Schedule;
use self::summary::{Counters, QueueCounts};
use self::watchdog::Watchdog;
use super::definitions::{Definitions, foreign_variables};
use super::node::{Node, StopSignals};
use super::ports::Ports;
use super::{Args, become_ready, bootstrap, local, print_addresses, print_status};
use crate::commands::Globals;
use crate::config::Config;
use crate::exit::{Exit, Failure};
use crate::invocation::Invocation;

/// Time limit for the last recovery and the collection of the summary.
const SUMMARY_TIMEOUT: Duration = Duration::from_secs(60);
/// Time limit for the recovery from one fault, because the command may be waiting for it.
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(300);

/// A chaos run that has not started yet.
pub struct Chaos {
    faults: Faults,
    command: Option<tokio::process::Command>,
    /// The login with which health and counts are read.
    security: Security,
    watchdog: Watchdog,
}

/// The schedule, and the record of its progress.
struct Faults {
    seed: u64,
    schedule: Schedule,
    counts: BTreeMap<Kind, u64>,
    /// The file that `KONTIKI_CHAOS_LOG` names.
    log: File,
}

impl Chaos {
    /// Validates the flags. Replaces the default data directory, which has the user's own data.
    pub fn prepare(
        args: &mut Args,
        config: &Config,
        globals: Globals,
        invocation: &Invocation,
    ) -> Result<Self, Failure> {
        if args.listen_all {
            let error = anyhow!("--chaos accepts only clients on this host: remove --listen-all");
            return Err(Failure::new(Exit::Usage, error));
        }
        let random = u32::from_le_bytes(kontiki_encryption::random());
        let seed = args.chaos.chaos_seed.unwrap_or(random.into());
        let replicas = config.cluster.replication_factor.min(args.nodes.into());
        let schedule = Schedule::new(&args.chaos, seed, args.nodes, replicas);
        let schedule = schedule.map_err(|error| Failure::new(Exit::Usage, error))?;
        // As for `--definitions`, only the environment's settings apply, and only if needed.
        let is_needed = |flag: &str| {
            if flag.starts_with("--tls") { config.tls.is_required() } else { config.access.enabled }
        };
        let security = globals.security.filter(|flag| is_needed(flag) && !invocation.has(flag));
        let (security, watchdog) = (security.load()?, Watchdog::start()?);
        if !invocation.has("--data-dir") {
            args.data_dir.clone_from(&watchdog.directory);
        }
        let path = watchdog.directory.join("faults");
        let log = File::create(&path).with_context(|| path.display().to_string())?;
        let command = args.chaos.command.split_first().map(|(program, arguments)| {
            let mut command = tokio::process::Command::new(program);
            command.args(arguments).env("KONTIKI_CHAOS_LOG", &path);
            for name in foreign_variables(config) {
                command.env_remove(name);
            }
            command
        });
        let faults = Faults { seed, schedule, counts: BTreeMap::new(), log };
        Ok(Self { faults, command, security, watchdog })
    }

    /// Runs the cluster until the command exits, or until SIGINT or SIGTERM.
    pub async fn run(
        self,
        mut nodes: Vec<Node>,
        tls: Option<LocalTls>,
        definitions: Option<Definitions>,
        ports: &Ports,
        gateways: &str,
    ) -> Result<(), Failure> {
        let Self { mut faults, mut command, mut security, watchdog } = self;
        let mut signals = StopSignals::new()?;
        kontiki_platform::raise_open_files();
        if let Some(tls) = &tls {
            security = security.authority_file(&tls.authority).context("invalid CA certificate")?;
        }
        if let Some(command) = &mut command {
            command.envs(variables(&nodes, tls.as_ref(), ports));
        }
        let addresses = nodes.iter().map(|node| local(node.port)).collect();
        let options = Options { bootstrap: addresses, ..Options::default() };
        let client = Client::secured(options, security.clone()).context("invalid login")?;
        let admin = client.admin();
        let network = proxy::insert(&mut nodes, ports).await?;
        let mut cluster = Cluster {
            nodes: &nodes,
            tls: tls.as_ref().map(|tls| &*tls.tls),
            admin: &admin,
            security: &security,
            watchdog: &watchdog,
            network,
            processes: Vec::new(),
            stopped: Vec::new(),
            past_counters: Counters::default(),
        };
        let processes = (0..nodes.len()).map(|index| cluster.spawn(index));
        cluster.processes = processes.collect::<anyhow::Result<Vec<_>>>()?;
        print_addresses(&nodes, &cluster.processes, tls.as_ref(), gateways);
        let started = tokio::select! {
            queues = Box::pin(start(&mut cluster, tls.as_ref(), definitions)) => queues,
            signal = signals.recv() => {
                let status = u8::try_from(128 + signal.as_raw()).unwrap_or(u8::MAX);
                Err(Failure { status, error: anyhow!("stopped before the cluster was ready") })
            }
        };
        let result = match started {
            Ok(queues) => Box::pin(faults.run(&mut cluster, command, queues, &mut signals)).await,
            Err(failure) => Err(failure),
        };
        cluster.stop().await;
        result
    }
}

/// Returns the environment variables that lead the command to the cluster.
fn variables(nodes: &[Node], tls: Option<&LocalTls>, ports: &Ports) -> Vec<(String, String)> {
    let mut variables = vec![("KONTIKI_BOOTSTRAP".to_owned(), bootstrap(nodes))];
    let http = Vec::from_iter(nodes.iter().map(|node| node.http_endpoint().1));
    let gateways = ports.gateways.iter().map(|(gateway, ports)| (gateway.name, ports));
    for (name, ports) in gateways.chain([("http", &http)]) {
        let addresses = Vec::from_iter(ports.iter().copied().map(local)).join(",");
        variables.push((format!("KONTIKI_{}_ADDRESSES", name.to_uppercase()), addresses));
    }
    let authority = tls.and_then(|tls| std::path::absolute(&tls.authority).ok());
    variables.extend(authority.map(|it| ("KONTIKI_TLS_CA".to_owned(), it.display().to_string())));
    variables
}

async fn start(
    cluster: &mut Cluster<'_>,
    tls: Option<&LocalTls>,
    definitions: Option<Definitions>,
) -> Result<QueueCounts, Failure> {
    let started = Instant::now();
    let ready = Box::pin(become_ready(cluster.nodes, tls, definitions));
    cluster.monitor(ready).await??;
    let queues = QueueCounts::begin(cluster.admin).await.context(
        "failed to list the queues (with access control, --chaos needs an administrator's login \
         in KONTIKI_USER and KONTIKI_PASSWORD)",
    )?;
    cluster.recover().await?;
    print_status(format!("ready after {:.1} s\n", started.elapsed().as_secs_f64()));
    Ok(queues)
}

impl Faults {
    /// Runs the command during the faults, prints the summary, and returns the command's result.
    async fn run(
        &mut self,
        cluster: &mut Cluster<'_>,
        command: Option<tokio::process::Command>,
        mut queues: QueueCounts,
        signals: &mut StopSignals,
    ) -> Result<(), Failure> {
        let (admin, watchdog) = (cluster.admin, cluster.watchdog);
        print_status(format!("chaos: seed {0} (repeat with --chaos-seed {0})\n", self.seed));
        let mut command = command.map(UserCommand::spawn).transpose()?;
        command.iter().for_each(|command| watchdog.track(command.pid, true));
        let exit = async {
            match &mut command {
                Some(command) => drop(command.wait().await),
                None => std::future::pending().await,
            }
        };
        let (signal, injected) = tokio::select! {
            // Ctrl-C also ends the command; prefer it if both are ready.
            biased;
            signal = signals.recv() => (Some(signal), Ok(())),
            () = exit => (None, Ok(())),
            result = Box::pin(self.inject(cluster)) => (Some(Signal::TERM), result),
            () = Box::pin(queues.keep_sampling(admin)) => (None, Ok(())),
        };
        cluster.resume();
        let mut result = Ok(());
        if let Some(command) = &mut command {
            if let Some(signal) = signal {
                command.stop(signal, signals).await;
            }
            result = command.wait().await;
            watchdog.track(command.pid, false);
        }
        let report = async {
            anyhow::ensure!(injected.is_ok(), "the cluster failed");
            cluster.recover().await?;
            let counters = cluster.counters().await;
            anyhow::Ok(queues.report(admin, counters).await?)
        };
        let interruption = async {
            // Ctrl-C can end the command before this process receives it.
            if signals.recv().await == Signal::INT && signal.is_none() {
                signals.recv().await;
            }
        };
        let report = tokio::select! {
            report = timeout(SUMMARY_TIMEOUT, Box::pin(report)) => {
                report.unwrap_or_else(|_| Err(anyhow!("the cluster did not recover in time")))
            }
            () = interruption => Err(anyhow!("interrupted")),
        };
        let report = report.unwrap_or_else(|error| format!("  counts unknown: {error:#}\n"));
        print_status(format!("\nchaos summary (seed {})\n{}\n{report}", self.seed, self.totals()));
        injected?;
        result
    }

    /// Follows the schedule. Returns only if a node exits by itself, or does not recover.
    async fn inject(&mut self, cluster: &mut Cluster<'_>) -> anyhow::Result<()> {
        let started = Instant::now();
        for number in 1_u64.. {
            let fault = self.schedule.next_fault();
            cluster.monitor(sleep(fault.pause)).await?;
            cluster.inject(&fault).await;
            *self.counts.entry(fault.kind).or_default() += 1;
            print_status(format!("chaos: fault {number}: {fault}\n"));
            sleep(fault.duration).await;
            let recovery = timeout(RECOVERY_TIMEOUT, cluster.recover()).await;
            recovery.with_context(|| {
                format!(
                    "the cluster did not recover from fault {number} within {RECOVERY_TIMEOUT:?}; \
                     pass --data-dir to keep the nodes' logs"
                )
            })??;
            print_status(format!("chaos: recovered at {:.1} s\n", started.elapsed().as_secs_f64()));
            let line = format!("{fault}\n");
            self.log.write_all(line.as_bytes()).context("failed to write KONTIKI_CHAOS_LOG")?;
        }
        Ok(())
    }

    fn totals(&self) -> String {
        let kinds = self.counts.iter().map(|(kind, count)| format!("{} {count}", kind.name()));
        match self.counts.values().sum::<u64>() {
            0 => "  faults: 0 (the run ended before the first; lower --chaos-interval)".to_owned(),
            total => format!("  faults: {total} ({})", Vec::from_iter(kinds).join(", ")),
        }
    }
}
