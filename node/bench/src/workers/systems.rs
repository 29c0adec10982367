//! The clusters that `bench workers` measures.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use anyhow::Context as _;
use kontiki_client::Client;

use super::rabbitmq::RabbitMq;
use super::sample::Role;
use crate::cluster::Cluster;
use crate::stats::ResourceUsage;
use crate::wire::amqp::Connection;
use crate::{BenchArgs, blocking, progress};

/// The clusters count as idle if they use less than this share of one core in [`IDLE_WINDOW`].
const IDLE_CPU_SHARE: f64 = 0.15;
const IDLE_WINDOW: Duration = Duration::from_millis(200);
/// Maximum time to wait for the clusters to become idle.
const IDLE_WAIT_MAX: Duration = Duration::from_secs(3);

/// A running cluster.
pub(super) struct System {
    pub(super) label: String,
    pub(super) role: Role,
    /// The AMQP port of each node.
    pub(super) ports: Vec<u16>,
    pub(super) pids: Vec<u32>,
    /// `None` for RabbitMQ.
    pub(super) kontiki: Option<(Cluster, Client)>,
}

impl System {
    /// Returns the index of the node that leads a topic, or a queue that was declared through the
    /// first node.
    pub(super) async fn leader(&self, name: &str) -> anyhow::Result<usize> {
        // RabbitMQ makes the declaring node the leader.
        let Some((_, client)) = &self.kontiki else { return Ok(0) };
        let metadata = client.metadata(&[name]).await?;
        let partition = metadata.topics.first().and_then(|topic| topic.partitions.first());
        let leader = partition.and_then(|partition| (partition.leader as usize).checked_sub(1));
        leader.with_context(|| format!("{name} has no leader"))
    }
}

/// All clusters. Dropping this value stops them.
pub(super) struct Systems {
    /// The tested binary, then those of `--compare`, then RabbitMQ.
    pub(super) all: Vec<System>,
    _rabbitmq: Vec<RabbitMq>,
}

impl Systems {
    pub(super) async fn start(args: &BenchArgs, servers: &[PathBuf]) -> anyhow::Result<Self> {
        let (mut all, mut rabbitmq) = (Vec::new(), Vec::new());
        for (index, args) in args.systems().iter().enumerate() {
            let (label, role) = match index {
                0 => ("Kontiki".to_owned(), Role::Tested),
                _ => (args.binary()?.display().to_string(), Role::Compared),
            };
            let cluster = args.cluster_with_amqp().await?;
            let (ports, pids, client) = (cluster.amqp_ports(), cluster.pids(), cluster.client()?);
            all.push(System { label, role, ports, pids, kontiki: Some((cluster, client)) });
        }
        for server in servers {
            progress(&format!("starting {}", server.display()));
            let cluster = RabbitMq::start(&args.dir, args.nodes, server).await?;
            let (ports, pids) = (cluster.ports.clone(), cluster.children.pids());
            let first = ports[0];
            let label = blocking(move || {
                let connection = Connection::open(first)?;
                let label = format!("RabbitMQ {}", connection.version);
                connection.close().map(|()| label)
            });
            let label = label.await?;
            all.push(System { label, role: Role::RabbitMq, ports, pids, kontiki: None });
            rabbitmq.push(cluster);
        }
        Ok(Self { all, _rabbitmq: rabbitmq })
    }

    /// Waits for background work to end, so that it does not count against the next measurement.
    pub(super) async fn wait_until_idle(&self) {
        let pids: Vec<u32> = self.all.iter().flat_map(|system| &system.pids).copied().collect();
        let started = Instant::now();
        while started.elapsed() < IDLE_WAIT_MAX {
            let before = ResourceUsage::of_trees(&pids);
            tokio::time::sleep(IDLE_WINDOW).await;
            let cpu_s = ResourceUsage::of_trees(&pids).since(before).cpu_s;
            if cpu_s < IDLE_CPU_SHARE * IDLE_WINDOW.as_secs_f64() {
                return;
            }
        }
    }
}
