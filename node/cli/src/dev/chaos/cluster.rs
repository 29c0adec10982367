//! The node processes of a chaos run, and the faults that hit them.
//!
//! The command can end at any time, so every method can be canceled and followed by
//! [`Cluster::recover`].

use std::time::Duration;

use anyhow::bail;
use futures_util::future::select_all;
use kontiki_client::{Admin, v1};
use kontiki_gateway::tls::Tls;
use rustix::process::Signal;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

use super::args::Kind;
use super::proxy::Network;
use super::schedule::Fault;
use super::summary::Counters;
use super::watchdog::Watchdog;
use crate::dev::node::{Node, NodeProcess};
use crate::dev::{print_status, ready};

/// Interval between health checks during a recovery.
const HEALTH_INTERVAL: Duration = Duration::from_millis(100);

/// The running nodes. Each has the same index in `nodes` and `processes`.
pub struct Cluster<'a> {
    pub nodes: &'a [Node],
    pub tls: Option<&'a Tls>,
    pub admin: &'a Admin,
    /// The login of `admin`, which also reads the metrics.
    pub security: &'a kontiki_client::Security,
    pub watchdog: &'a Watchdog,
    pub network: watch::Sender<Network>,
    pub processes: Vec<NodeProcess>,
    /// Indexes of the nodes that a fault has told to exit, and that are not started again yet.
    pub stopped: Vec<usize>,
    /// The last counters of the processes that faults have ended.
    pub past_counters: Counters,
}

impl Cluster<'_> {
    /// Starts the process of a node.
    pub fn spawn(&self, index: usize) -> anyhow::Result<NodeProcess> {
        self.nodes[index].start().inspect(|process| self.watchdog.track(process.pid, true))
    }

    /// Runs `work`, and fails if a node exits meanwhile.
    pub async fn monitor<T>(&mut self, work: impl Future<Output = T>) -> anyhow::Result<T> {
        let exits = select_all(self.processes.iter_mut().map(|it| Box::pin(it.wait())));
        let (id, status) = tokio::select! {
            result = work => return Ok(result),
            (exit, _, _) = exits => exit,
        };
        let log = kontiki_bench::harness::log_tail(&self.nodes[usize::from(id - 1)].log);
        bail!("node {id} exited unexpectedly ({status}). Its log ends with:\n{}", log.trim_end())
    }

    /// Begins a fault, which lasts until [`Self::recover`].
    pub async fn inject(&mut self, fault: &Fault) {
        let signal = match fault.kind {
            Kind::Kill => Signal::KILL,
            Kind::Freeze => Signal::STOP,
            Kind::Restart => Signal::TERM,
            Kind::Isolate => {
                return self.network.send_modify(|now| now.isolated.clone_from(&fault.nodes));
            }
            Kind::Disconnect => return self.network.send_modify(|now| now.blocks_responses = true),
        };
        for index in fault.nodes.iter().map(|id| usize::from(id - 1)) {
            if signal != Signal::STOP {
                self.past_counters = self.add_counters(self.past_counters, index).await;
                self.stopped.push(index);
            }
            self.processes[index].signal(signal);
        }
    }

    /// Ends a freeze or a network fault at once.
    pub fn resume(&self) {
        self.network.send_modify(Network::heal);
        self.processes.iter().for_each(|process| process.signal(Signal::CONT));
    }

    /// Ends any fault, and waits until all nodes are ready and all replicas have caught up.
    pub async fn recover(&mut self) -> anyhow::Result<()> {
        self.resume();
        while let Some(&index) = self.stopped.last() {
            self.processes[index].wait().await;
            self.watchdog.track(self.processes[index].pid, false);
            self.processes[index] = self.spawn(index)?;
            self.stopped.pop();
        }
        let healthy = Box::pin(become_healthy(self.nodes, self.tls, self.admin));
        self.monitor(healthy).await
    }

    /// Returns the sums over the current and all earlier processes.
    pub async fn counters(&self) -> Counters {
        let mut counters = self.past_counters;
        for index in 0..self.nodes.len() {
            counters = self.add_counters(counters, index).await;
        }
        counters
    }

    async fn add_counters(&self, mut counters: Counters, index: usize) -> Counters {
        let (id, port) = self.nodes[index].http_endpoint();
        let login = self.security.authorization();
        match Box::pin(ready::get(port, self.tls, "/metrics", login.as_deref())).await {
            Ok(page) => counters.add_page(&page),
            Err(reason) => print_status(format!("chaos: no counters from node {id}: {reason}\n")),
        }
        counters
    }

    /// Kills the nodes, which loses no acknowledged data.
    pub async fn stop(mut self) {
        for process in &mut self.processes {
            process.signal(Signal::KILL);
            process.wait().await;
            self.watchdog.track(process.pid, false);
        }
    }
}

async fn become_healthy(nodes: &[Node], tls: Option<&Tls>, admin: &Admin) {
    ready::all(nodes, tls, None).await;
    let mut last_report = Instant::now();
    loop {
        let cluster = Box::pin(admin.describe_cluster(v1::DescribeClusterRequest {})).await;
        let reason = match cluster.map(|cluster| cluster.health.unwrap_or_default()) {
            Ok(health) if health.whole => return,
            Ok(health) => Vec::from_iter(health.problems.into_iter().map(|it| it.text)).join("; "),
            Err(error) => error.to_string(),
        };
        if last_report.elapsed() >= ready::REPORT_INTERVAL {
            last_report = Instant::now();
            print_status(format!("chaos: waiting for the cluster to recover: {reason}\n"));
        }
        sleep(HEALTH_INTERVAL).await;
    }
}
