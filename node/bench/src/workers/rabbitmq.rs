//! Starts and controls a RabbitMQ cluster.

mod config;

use std::ffi::OsString;
use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use anyhow::Context as _;

use self::config::Ports;
use crate::children::{Children, find_in_path};
use crate::harness::ports::free_ports;

/// Timeout for a node to accept connections.
const READY_TIMEOUT: Duration = Duration::from_secs(120);

/// A RabbitMQ cluster.
pub struct RabbitMq {
    /// The nodes and their port mapper.
    pub children: Children,
    /// The AMQP port of each node.
    pub ports: Vec<u16>,
}

impl RabbitMq {
    /// Starts the Erlang port mapper (`epmd`) and the nodes, and waits until they form a cluster.
    /// `server` is the `rabbitmq-server` script.
    pub async fn start(dir: &Path, nodes: u32, server: &Path) -> anyhow::Result<Self> {
        let server = &std::path::absolute(server)?;
        let numbers = free_ports(1 + 2 * nodes as usize)?;
        let epmd_port = numbers[0];
        // The port tells apart clusters that run at the same time.
        let mut children = Children::new_in(dir, &format!("rabbitmq-{epmd_port}"))?;
        let ports: Vec<Ports> =
            numbers[1..].chunks(2).map(|two| Ports { client: two[0], peer: two[1] }).collect();
        let cookie = children.directory().join(".erlang.cookie");
        fs::write(&cookie, format!("KONTIKI{}PEERS", std::process::id()))?;
        fs::set_permissions(&cookie, fs::Permissions::from_mode(0o400))?;
        let path = search_path(server)?;
        let epmd = Some(server.with_file_name("epmd")).filter(|epmd| epmd.exists());
        let epmd = epmd.or_else(|| find_in_path("epmd"));
        let epmd = epmd.context("epmd not found in PATH: install Erlang")?;
        children.start("epmd", &epmd, |command| {
            command.args(["-address", "127.0.0.1", "-port", &epmd_port.to_string()]);
        })?;
        let connect = |port: u16| tokio::net::TcpStream::connect(("127.0.0.1", port));
        children.process("epmd")?.wait_ready(READY_TIMEOUT, || connect(epmd_port)).await?;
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
                command.env("PATH", &path);
            })?;
            environments.push(environment);
        }
        for (index, node_ports) in ports.iter().enumerate() {
            let connect = || connect(node_ports.client);
            let ready = children.process(&name(index))?.wait_ready(READY_TIMEOUT, connect).await;
            children.check().and(ready)?;
        }
        // A node accepts connections before the other nodes have joined, so wait for all of them.
        let output = tokio::process::Command::new(server.with_file_name("rabbitmqctl"))
            .args(["--quiet", "--timeout", "60"])
            .args(["await_online_nodes", &ports.len().to_string()])
            .envs(environments[0].iter().map(|(key, value)| (key, value)))
            .env("PATH", &path)
            .stdin(Stdio::null())
            .output()
            .await
            .context("failed to start rabbitmqctl")?;
        let stderr = String::from_utf8_lossy(&output.stderr);
        anyhow::ensure!(output.status.success(), "RabbitMQ nodes did not form a cluster: {stderr}");
        Ok(Self { children, ports: ports.iter().map(|node_ports| node_ports.client).collect() })
    }
}

/// Returns `PATH` for the scripts of an installation. Its own directory comes first, because an
/// installation that includes Erlang, such as a conda environment, needs that version.
fn search_path(server: &Path) -> anyhow::Result<OsString> {
    let inherited = std::env::var_os("PATH").unwrap_or_default();
    let own = server.parent().map(Path::to_owned);
    Ok(std::env::join_paths(own.into_iter().chain(std::env::split_paths(&inherited)))?)
}

/// Returns the process name of the node with this index.
fn name(index: usize) -> String {
    format!("rabbitmq-{}", index + 1)
}
