//! A benchmark cluster: child processes with a temporary data directory.

use std::fs;
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use anyhow::{Context as _, bail};
use kontiki_client::{Client, v1};

use super::security::{Credentials, SecurityMode};
use crate::ReadinessProbe;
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
    /// The value of `--initial-members`.
    members: String,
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
    id: u32,
    client: u16,
    peer: u16,
    http: u16,
    kafka: u16,
    sqs: u16,
    amqp: Option<u16>,
    /// The peer address through which the node joins; `None` for an initial member.
    join: Option<String>,
    child: Option<Child>,
}

impl Node {
    /// Returns `count` stopped nodes with consecutive ids.
    fn with_free_ports(first_id: u32, count: u32, amqp: bool) -> anyhow::Result<Vec<Self>> {
        let ports = free_ports(6 * count as usize)?;
        let node = |(id, ports): (u32, &[u16])| Self {
            id,
            client: ports[0],
            peer: ports[1],
            http: ports[2],
            kafka: ports[3],
            sqs: ports[4],
            amqp: amqp.then_some(ports[5]),
            join: None,
            child: None,
        };
        Ok((first_id..).zip(ports.chunks_exact(6)).map(node).collect())
    }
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
        let nodes = Node::with_free_ports(1, count, options.amqp)?;
        let member = |node: &Node| format!("{}=127.0.0.1:{}", node.id, node.peer);
        let members = nodes.iter().map(member).collect::<Vec<_>>().join(",");
        let (binary, config) = (binary.to_owned(), config.map(Path::to_owned));
        let credentials = Credentials::create(connections, &directory)?;
        let settings = options.settings.iter().map(|setting| format!("--set={setting}")).collect();
        let mut cluster =
            Self { directory, binary, config, settings, credentials, probe, members, nodes };
        cluster.start_stopped_nodes().await?;
        cluster.credentials.create_user(&cluster.addresses(), READY_TIMEOUT).await?;
        Ok(cluster)
    }

    /// Starts `count` further nodes, and waits until they have joined and are ready.
    pub async fn join(&mut self, count: u32) -> anyhow::Result<()> {
        let last = self.nodes.last().context("the cluster has no nodes")?;
        let join = format!("127.0.0.1:{}", last.peer);
        let nodes = Node::with_free_ports(last.id + 1, count, last.amqp.is_some())?;
        self.nodes.extend(nodes.into_iter().map(|node| Node { join: Some(join.clone()), ..node }));
        self.start_stopped_nodes().await
    }

    /// Starts all stopped nodes and waits until every node is ready.
    pub async fn start_stopped_nodes(&mut self) -> anyhow::Result<()> {
        for index in 0..self.nodes.len() {
            if self.nodes[index].child.is_none() {
                self.nodes[index].child = Some(self.spawn(&self.nodes[index])?);
            }
        }
        self.wait_ready().await
    }

    fn spawn(&self, node: &Node) -> anyhow::Result<Child> {
        let log = self.directory.join(format!("node-{}.log", node.id));
        let log = fs::File::options().create(true).append(true).open(log)?;
        let mut command = Command::new(&self.binary);
        command
            .arg("server")
            .args(["--node-id", &node.id.to_string()])
            .arg("--data-dir")
            .arg(self.directory.join(format!("node-{}", node.id)))
            .args(["--client-listen", &format!("127.0.0.1:{}", node.client)])
            .args(["--peer-listen", &format!("127.0.0.1:{}", node.peer)])
            .args(["--http-listen", &format!("127.0.0.1:{}", node.http)])
            .args(match &node.join {
                Some(address) => ["--join", address.as_str()],
                None => ["--initial-members", self.members.as_str()],
            })
            // Set through the environment: older releases used with `--compare` would reject these
            // flags.
            .env("KONTIKI_KAFKA_LISTEN", format!("127.0.0.1:{}", node.kafka))
            .env("KONTIKI_SQS_LISTEN", format!("127.0.0.1:{}", node.sqs))
            .args(&self.settings)
            .args(&self.credentials.settings)
            // Makes the node exit when this process does, even after SIGKILL.
            .args(["--parent-pid", &std::process::id().to_string()])
            .stdin(Stdio::null())
            .stdout(log.try_clone()?)
            .stderr(log);
        if let Some(port) = node.amqp {
            command.env("KONTIKI_AMQP_LISTEN", format!("127.0.0.1:{port}"));
        }
        if let Some(config) = &self.config {
            command.arg("--config").arg(config);
        }
        command.spawn().with_context(|| format!("failed to start {}", self.binary.display()))
    }

    async fn wait_ready(&mut self) -> anyhow::Result<()> {
        let started = tokio::time::Instant::now();
        for node in &mut self.nodes {
            loop {
                let child = node.child.as_mut().context("node is not running")?;
                if let Some(status) = child.try_wait()? {
                    let log = self.directory.join(format!("node-{}.log", node.id));
                    let text = fs::read_to_string(log).unwrap_or_default();
                    bail!("node {} exited with {status}:\n{text}", node.id);
                }
                let tls = self.credentials.tls.as_deref();
                let Err(reason) = (self.probe)(node.http, tls).await else { break };
                if started.elapsed() > READY_TIMEOUT {
                    let log = self.directory.join(format!("node-{}.log", node.id));
                    let text = fs::read_to_string(log).unwrap_or_default();
                    bail!(
                        "node {} is not ready after {READY_TIMEOUT:?}: {reason}\n{text}",
                        node.id
                    );
                }
                tokio::time::sleep(Duration::from_millis(50)).await;
            }
        }
        Ok(())
    }

    /// Returns a client configured with the addresses of all nodes.
    pub fn client(&self) -> anyhow::Result<Client> {
        self.credentials.client(self.addresses())
    }

    /// Returns the gRPC client addresses of the nodes.
    pub fn addresses(&self) -> Vec<String> {
        self.nodes.iter().map(|node| format!("127.0.0.1:{}", node.client)).collect()
    }

    /// The HTTP address of the first node.
    pub fn http_address(&self) -> String {
        format!("127.0.0.1:{}", self.nodes.first().map_or(0, |node| node.http))
    }

    /// Returns the HTTP addresses of the nodes.
    pub fn http_addresses(&self) -> Vec<String> {
        self.nodes.iter().map(|node| format!("127.0.0.1:{}", node.http)).collect()
    }

    /// Returns the Kafka address of the node with this id.
    pub fn kafka_address(&self, id: u32) -> Option<String> {
        let node = self.nodes.iter().find(|node| node.id == id)?;
        Some(format!("127.0.0.1:{}", node.kafka))
    }

    /// Returns the SQS addresses of the nodes, starting with the node whose id is `first`.
    pub fn sqs_addresses(&self, first: u32) -> Vec<String> {
        let mut nodes: Vec<&Node> = self.nodes.iter().collect();
        nodes.sort_by_key(|node| node.id != first);
        nodes.iter().map(|node| format!("127.0.0.1:{}", node.sqs)).collect()
    }

    /// Returns the Kafka addresses of the nodes.
    #[cfg(feature = "kafka-bench")]
    pub fn kafka_addresses(&self) -> Vec<String> {
        self.nodes.iter().map(|node| format!("127.0.0.1:{}", node.kafka)).collect()
    }

    /// Returns the AMQP ports of the nodes, if they listen for AMQP clients.
    pub fn amqp_ports(&self) -> Vec<u16> {
        self.nodes.iter().filter_map(|node| node.amqp).collect()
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
        self.nodes.iter().filter_map(|node| node.child.as_ref().map(Child::id)).collect()
    }

    /// Returns the total resource usage of the nodes so far.
    pub fn cost(&self) -> ResourceUsage {
        ResourceUsage::of_trees(&self.pids())
    }

    /// Kills a node with SIGKILL.
    pub fn kill(&mut self, id: u32) -> anyhow::Result<()> {
        let node = self.nodes.iter_mut().find(|node| node.id == id);
        let mut child = node
            .and_then(|node| node.child.take())
            .context("node does not exist or is not running")?;
        child.kill()?;
        child.wait()?;
        Ok(())
    }

    /// Kills all nodes with SIGKILL.
    pub fn kill_all(&mut self) -> anyhow::Result<()> {
        let mut children: Vec<Child> =
            self.nodes.iter_mut().filter_map(|node| node.child.take()).collect();
        children.iter_mut().try_for_each(Child::kill)?;
        children.iter_mut().try_for_each(|child| child.wait().map(drop))?;
        Ok(())
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        for child in self.nodes.iter_mut().filter_map(|node| node.child.as_mut()) {
            // The process may have exited already.
            let _ = child.kill();
            let _ = child.wait();
        }
        if std::env::var_os("KONTIKI_BENCH_KEEP").is_none() {
            let _ = fs::remove_dir_all(&self.directory);
        }
    }
}

/// Returns `count` loopback ports that are currently unused.
///
/// # Errors
/// Fails if not enough ports are available.
pub fn free_ports(count: usize) -> anyhow::Result<Vec<u16>> {
    // Keep all listeners open until the end, so that no port is returned twice.
    let listeners: Result<Vec<TcpListener>, _> =
        (0..count).map(|_| TcpListener::bind("127.0.0.1:0")).collect();
    listeners?.iter().map(|listener| Ok(listener.local_addr()?.port())).collect()
}
