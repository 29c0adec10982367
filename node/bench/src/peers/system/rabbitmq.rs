//! Starts and controls a RabbitMQ cluster.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use anyhow::Context as _;
use tokio::time::Instant;

use super::READY_TIMEOUT;
use super::amqp::AmqpNodes;
use crate::cluster::free_ports;
use crate::peers::args::{RunSettings, find_in_path};
use crate::peers::children::Children;
use crate::peers::config::{self, Ports};

/// Index of the node on which queues are declared. RabbitMQ makes that node their leader.
const LEADER: usize = 0;

/// A RabbitMQ cluster.
pub struct RabbitMq {
    children: Children,
    ports: Vec<u16>,
}

impl RabbitMq {
    /// Starts the Erlang port mapper (`epmd`) and the nodes, and waits until they form a cluster.
    pub async fn start(settings: &RunSettings, server: &Path) -> anyhow::Result<Self> {
        let mut children = Children::new_in(&settings.dir, "rabbitmq")?;
        let numbers = free_ports(1 + 2 * settings.nodes as usize)?;
        let epmd_port = numbers[0];
        let ports: Vec<Ports> =
            numbers[1..].chunks(2).map(|two| Ports { client: two[0], peer: two[1] }).collect();
        let cookie = children.directory().join(".erlang.cookie");
        fs::write(&cookie, format!("KONTIKI{}PEERS", std::process::id()))?;
        fs::set_permissions(&cookie, fs::Permissions::from_mode(0o400))?;
        let epmd = find_in_path("epmd").context("epmd not found in PATH: install Erlang")?;
        children.start("epmd", &epmd, |command| {
            command.args(["-address", "127.0.0.1", "-port", &epmd_port.to_string()]);
        })?;
        wait_until_listening(&mut children, "epmd", epmd_port).await?;
        let cluster = std::process::id();
        let mut environments = Vec::new();
        for (index, node_ports) in ports.iter().enumerate() {
            let directory = children.directory().join(format!("node-{}", index + 1));
            fs::create_dir_all(&directory)?;
            fs::write(
                directory.join("rabbitmq.conf"),
                config::rabbitmq(*node_ports, cluster, ports.len()),
            )?;
            fs::write(directory.join("rabbitmq-env.conf"), "")?;
            fs::write(directory.join("enabled_plugins"), "[].\n")?;
            let node = config::rabbitmq_node(cluster, index + 1);
            let environment = config::rabbitmq_env(&directory, &node, *node_ports, epmd_port);
            children.start(&name(index), server, |command| {
                command.envs(environment.iter().map(|(key, value)| (key, value)));
            })?;
            environments.push(environment);
        }
        for (index, node_ports) in ports.iter().enumerate() {
            wait_until_listening(&mut children, &name(index), node_ports.client).await?;
        }
        // A node accepts connections before the other nodes have joined, so wait for all of them.
        let output = tokio::process::Command::new(server.with_file_name("rabbitmqctl"))
            .args(["--quiet", "--timeout", "60"])
            .args(["await_online_nodes", &ports.len().to_string()])
            .envs(environments[LEADER].iter().map(|(key, value)| (key, value)))
            .stdin(Stdio::null())
            .output()
            .await
            .context("failed to start rabbitmqctl")?;
        let stderr = String::from_utf8_lossy(&output.stderr);
        anyhow::ensure!(output.status.success(), "RabbitMQ nodes did not form a cluster: {stderr}");
        Ok(Self { children, ports: ports.iter().map(|node_ports| node_ports.client).collect() })
    }
}

fn name(index: usize) -> String {
    format!("rabbitmq-{}", index + 1)
}

/// Waits until a process listens on its port.
async fn wait_until_listening(
    children: &mut Children,
    name: &str,
    port: u16,
) -> anyhow::Result<()> {
    let started = Instant::now();
    while tokio::net::TcpStream::connect(("127.0.0.1", port)).await.is_err() {
        children.check()?;
        let log = || children.log_tail(name);
        anyhow::ensure!(started.elapsed() < READY_TIMEOUT, "{name} is not ready:\n{}", log());
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    Ok(())
}

impl AmqpNodes for RabbitMq {
    fn processes(&self) -> &Children {
        &self.children
    }

    fn amqp_ports(&self) -> &[u16] {
        &self.ports
    }

    async fn leader(&self, _: &str) -> anyhow::Result<usize> {
        Ok(LEADER)
    }

    fn kill(&mut self, index: usize) -> anyhow::Result<()> {
        self.children.kill(&name(index))
    }
}
