//! A benchmark cluster: child processes with a temporary data directory.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use anyhow::Context as _;
use kontiki_client::{Client, v1};

use super::security::{Credentials, SecurityMode};
use crate::ReadinessProbe;
use crate::harness::{NodeSpec, Process, initial_members};
use crate::stats::ResourceUsage;

/// Timeout for the cluster to become ready.
const READY_TIMEOUT: Duration = Duration::from_secs(60);

/// Number of clusters that this process has started. Keeps the directory names of concurrent
/// clusters unique.
static CLUSTERS_STARTED: AtomicU32 = AtomicU32::new(0);

/// A running cluster. Dropping it kills the nodes and removes their data.
pub struct Cluster {
    directory: PathBuf,
    binary: PathBuf,
    config: Option<PathBuf>,
    /// The `--set` arguments of the workload.
    settings: Vec<String>,
    credentials: Credentials,
    probe: ReadinessProbe,
    amqp: bool,
    nodes: Vec<Node>,
}

/// Additions to the nodes' configuration that a workload needs.
#[derive(Debug, Clone, Copy)]
pub struct NodeOptions<'a> {
    /// Each is `KEY=VALUE`, and overrides the configuration file.
    pub settings: &'a [&'a str],
    /// Whether the nodes listen for AMQP clients.
    pub amqp: bool,
}

struct Node {
    spec: NodeSpec,
    /// The argument `--initial-members` or `--join`.
    membership: String,
    process: Option<Process>,
}

impl Cluster {
    /// Starts `count` nodes and waits until they are ready.
    pub async fn start(
        binary: &Path,
        dir: &Path,
        count: u32,
        config: Option<&Path>,
        options: NodeOptions<'_>,
        connections: SecurityMode,
        probe: ReadinessProbe,
    ) -> anyhow::Result<Self> {
        let number = CLUSTERS_STARTED.fetch_add(1, Ordering::Relaxed);
        let directory = dir.join(format!(".kontiki-bench-{}-{number}", std::process::id()));
        fs::create_dir_all(&directory)
            .with_context(|| format!("failed to create {}", directory.display()))?;
        let directory = fs::canonicalize(&directory)?;
        let (amqp, nodes) = (options.amqp, Vec::new());
        let (binary, config) = (binary.to_owned(), config.map(Path::to_owned));
        let credentials = Credentials::create(connections, &directory)?;
        let settings = options.settings.iter().map(|setting| format!("--set={setting}")).collect();
        let mut cluster =
            Self { directory, binary, config, settings, credentials, probe, amqp, nodes };
        cluster.join(count).await?;
        cluster.credentials.create_user(&cluster.addresses(), READY_TIMEOUT).await?;
        Ok(cluster)
    }

    /// Starts `count` further nodes, and waits until they have joined and are ready.
    pub async fn join(&mut self, count: u32) -> anyhow::Result<()> {
        let ids = (1..).skip(self.nodes.len()).take(count as usize);
        let specs = ids.map(|id| NodeSpec::new(id, &self.directory));
        let specs = specs.collect::<anyhow::Result<Vec<_>>>()?;
        let membership = match self.nodes.last() {
            Some(last) => format!("--join={}", last.spec.peer),
            None => format!("--initial-members={}", initial_members(&specs)),
        };
        let node = |spec| Node { spec, membership: membership.clone(), process: None };
        self.nodes.extend(specs.into_iter().map(node));
        self.start_stopped_nodes().await
    }

    /// Starts all stopped nodes and waits until every node is ready.
    pub async fn start_stopped_nodes(&mut self) -> anyhow::Result<()> {
        for index in 0..self.nodes.len() {
            if self.nodes[index].process.is_none() {
                self.nodes[index].process = Some(self.spawn(&self.nodes[index])?);
            }
        }
        let (probe, tls) = (self.probe, self.credentials.tls.as_deref());
        for Node { spec, process, .. } in &mut self.nodes {
            let process = process.as_mut().context("node is not running")?;
            process.wait_ready(READY_TIMEOUT, || probe(spec.http.port(), tls)).await?;
        }
        Ok(())
    }

    fn spawn(&self, node: &Node) -> anyhow::Result<Process> {
        let mut command = Command::new(&self.binary);
        command
            .args(node.spec.arguments())
            .arg(&node.membership)
            .env("KONTIKI_KAFKA_LISTEN", node.spec.kafka.to_string())
            .env("KONTIKI_SQS_LISTEN", node.spec.sqs.to_string())
            .args(&self.settings)
            .args(&self.credentials.settings)
            // Makes the node exit when this process does, even after SIGKILL.
            .args(["--parent-pid", &std::process::id().to_string()]);
        if self.amqp {
            command.env("KONTIKI_AMQP_LISTEN", node.spec.amqp.to_string());
        }
        if let Some(config) = &self.config {
            command.arg("--config").arg(config);
        }
        Process::spawn(&mut command, &node.spec.log)
    }

    /// Returns a client configured with the addresses of all nodes.
    pub fn client(&self) -> anyhow::Result<Client> {
        self.credentials.client(self.addresses())
    }

    /// Returns the gRPC client addresses of the nodes.
    pub fn addresses(&self) -> Vec<String> {
        self.nodes.iter().map(|node| node.spec.client.to_string()).collect()
    }

    /// The HTTP address of the first node.
    pub fn http_address(&self) -> String {
        format!("127.0.0.1:{}", self.nodes.first().map_or(0, |node| node.spec.http.port()))
    }

    /// Returns the HTTP addresses of the nodes.
    pub fn http_addresses(&self) -> Vec<String> {
        self.nodes.iter().map(|node| node.spec.http.to_string()).collect()
    }

    /// Returns the Kafka address of the node with this id.
    pub fn kafka_address(&self, id: u32) -> Option<String> {
        let node = self.nodes.iter().find(|node| node.spec.id == id)?;
        Some(node.spec.kafka.to_string())
    }

    /// Returns the SQS addresses of the nodes, starting with the node whose id is `first`.
    pub fn sqs_addresses(&self, first: u32) -> Vec<String> {
        let mut nodes: Vec<&Node> = self.nodes.iter().collect();
        nodes.sort_by_key(|node| node.spec.id != first);
        nodes.iter().map(|node| node.spec.sqs.to_string()).collect()
    }

    /// Returns the AMQP ports of the nodes, if they listen for AMQP clients.
    pub fn amqp_ports(&self) -> Vec<u16> {
        self.nodes.iter().filter(|_| self.amqp).map(|node| node.spec.amqp.port()).collect()
    }

    /// Returns the directory with the data and logs of all nodes.
    pub fn directory(&self) -> &Path {
        &self.directory
    }

    /// Creates a topic.
    pub async fn create_topic(
        &self,
        client: &Client,
        topic: &str,
        partitions: u32,
    ) -> anyhow::Result<()> {
        let request = v1::CreateTopicRequest {
            topic: topic.to_owned(),
            partitions,
            if_not_exists: true,
            ..Default::default()
        };
        client.admin().create_topic(request).await?;
        Ok(())
    }

    /// Returns the process ids of the running nodes.
    pub fn pids(&self) -> Vec<u32> {
        self.nodes.iter().filter_map(|node| Some(node.process.as_ref()?.child.id())).collect()
    }

    /// Returns the total resource usage of the nodes so far.
    pub fn cost(&self) -> ResourceUsage {
        ResourceUsage::of_trees(&self.pids())
    }

    /// Kills a node with SIGKILL.
    pub fn kill(&mut self, id: u32) -> anyhow::Result<()> {
        let node = self.nodes.iter_mut().find(|node| node.spec.id == id);
        let process = node.and_then(|node| node.process.take());
        process.map(drop).context("node does not exist or is not running")
    }

    /// Kills all nodes with SIGKILL.
    pub fn kill_all(&mut self) -> anyhow::Result<()> {
        let mut all = Vec::from_iter(self.nodes.iter_mut().filter_map(|node| node.process.take()));
        Ok(all.iter_mut().try_for_each(|process| process.child.kill())?)
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        self.nodes.clear();
        if std::env::var_os("KONTIKI_BENCH_KEEP").is_none() {
            let _ = fs::remove_dir_all(&self.directory);
        }
    }
}
