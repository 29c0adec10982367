//! `kontiki dev`: a local multi-node cluster. Each node is a separate process and is not restarted
//! automatically, so that users can kill one and watch the failover. `chaos` does so on a schedule.

mod chaos;
mod definitions;
mod node;
mod ports;
pub mod ready;

use std::fmt::Write as _;
use std::io::{self, Write as _};
use std::net::TcpListener;
use std::path::PathBuf;
use std::process::ExitStatus;
use std::time::Duration;

use anyhow::{Context as _, anyhow, bail};
use clap::builder::BoolishValueParser;
use futures_util::stream::{FuturesUnordered, StreamExt as _};
use kontiki_broker::dev::APPLYING_DEFINITIONS;
use kontiki_encryption::{KeyFile, directory};
use kontiki_server::authority::LocalTls;
use tokio::time::Instant;

use self::chaos::{Chaos, ChaosArgs};
use self::definitions::Definitions;
use self::node::{Node, NodeProcess, StopSignals};
use self::ports::{PortArgs, Ports};
use crate::cli::SettingArgs;
use crate::commands::{self, Globals, discovery};
use crate::config::{Config, ConsoleMode, OFF};
use crate::exit::{Exit, Failure};
use crate::invocation::Invocation;
use crate::profile;

/// Arguments of `kontiki dev`.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// Number of nodes
    #[arg(long, default_value_t = 3)]
    #[arg(value_parser = clap::value_parser!(u16).range(1..=i64::from(discovery::NODES_MAX)))]
    pub nodes: u16,
    /// Directory for the data and logs of all nodes; kept on exit and reused on the next start.
    /// With --listen-all, KONTIKI_DATA_DIR replaces the default; with --chaos, a temporary one does
    #[arg(long, default_value = "data", value_name = "FOLDER")]
    pub data_dir: PathBuf,
    /// Port flags.
    #[command(flatten)]
    pub ports: PortArgs,
    /// Configuration file for all nodes
    #[arg(long, env = "KONTIKI_CONFIG", value_name = "FILE")]
    pub config: Option<PathBuf>,
    /// Setting for all nodes, such as raft.heartbeat_ms=100 (repeatable)
    #[arg(long, value_name = "KEY=VALUE")]
    pub set: Vec<String>,
    /// Use TLS for all connections, with a CA and certificates generated in tls/ under --data-dir
    #[arg(long)]
    pub tls: bool,
    /// Encrypt new data directories, with a key generated in master.key under --data-dir. Later
    /// starts use that file even without this flag
    #[arg(long)]
    pub encrypt: bool,
    /// Accept clients on all network interfaces, for use in a container, and advertise to each the
    /// address that it dialed. Anyone who can reach a port has full access
    #[arg(long, env = "KONTIKI_DEV_LISTEN_ALL", value_parser = BoolishValueParser::new())]
    pub listen_all: bool,
    /// File for `kontiki apply`, which is applied before the nodes report that they are ready
    #[arg(long, env = "KONTIKI_DEV_DEFINITIONS", value_name = "FILE")]
    pub definitions: Option<PathBuf>,
    /// Start nothing, and fail unless the node at --base-port is ready: a container's health check.
    /// Does not support TLS
    #[arg(long)]
    pub check_ready: bool,
    /// Chaos flags.
    #[command(flatten)]
    pub chaos: ChaosArgs,
}

impl Args {
    /// Returns the host on which the nodes accept clients. Peer ports always stay on loopback.
    fn host(&self) -> &'static str {
        if self.listen_all { "0.0.0.0" } else { "127.0.0.1" }
    }

    /// Loads the configuration shared by all nodes. Falls back to the defaults if it is invalid;
    /// the nodes report the error when they start.
    fn settings(&self) -> Config {
        let (config, set) = (self.config.clone(), self.set.clone());
        SettingArgs { config, set, ..SettingArgs::default() }.load().unwrap_or_default()
    }
}

/// Runs the cluster until SIGINT or SIGTERM, or until the command of `--chaos` exits.
///
/// # Errors
/// A node fails to start, the definitions cannot be applied, all nodes have exited, or the command
/// has failed.
pub fn run(mut args: Args, globals: Globals, invocation: &Invocation) -> Result<(), Failure> {
    if args.chaos.chaos_watchdog {
        return Ok(chaos::watchdog::run()?);
    }
    // Spawn the nodes from this thread only: the parent-death signal is sent when the spawning
    // *thread* exits.
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.context("failed to start the async runtime")?;
    if args.check_ready {
        let ready = runtime.block_on(ready::probe(args.ports.base_port.saturating_add(2), None));
        return Ok(ready.map_err(|reason| anyhow!("the node is not ready: {reason}"))?);
    }
    // The image sets this variable, and its working directory is not writable.
    if args.listen_all && !invocation.has("--data-dir") {
        args.data_dir = std::env::var_os("KONTIKI_DATA_DIR").map_or(args.data_dir, PathBuf::from);
    }
    let config = args.settings();
    let chaos = args.chaos.chaos.then(|| Chaos::prepare(&mut args, &config, globals, invocation));
    let chaos = chaos.transpose()?;
    let is_encrypted = args.tls || config.tls.is_required();
    let probe = |port| TcpListener::bind((args.host(), port)).map(drop);
    let ports = args.ports.plan(args.nodes, &config, is_encrypted, probe)?;
    let mut nodes = plan(&args, &ports)?;
    std::fs::create_dir_all(&args.data_dir).with_context(|| {
        let advice = "choose another with --data-dir, or add --listen-all in a container";
        format!("cannot create the data directory {} ({advice})", args.data_dir.display())
    })?;
    let security =
        if args.tls { Some(LocalTls::generate(&args.data_dir.join("tls"))?) } else { None };
    let key_file = key_setting(&args, &config)?;
    for node in &mut nodes {
        node.arguments.extend(key_file.clone());
        node.arguments.extend(security.iter().flat_map(|security| security.settings.clone()));
    }
    let prepare = |file| Definitions::prepare(file, &args.data_dir, &config, &mut nodes);
    let definitions = args.definitions.as_deref().map(prepare).transpose()?;
    runtime.block_on(async {
        if let Err(error) = discovery::announce(args.ports.base_port, args.nodes) {
            print_error(&format!("failed to announce the cluster: {error}; set KONTIKI_BOOTSTRAP"));
        }
        if args.listen_all {
            print_error(&exposure_warning(&config));
        }
        let gateways = gateway_summary(&ports, &config);
        match chaos {
            Some(it) => Box::pin(it.run(nodes, security, definitions, &ports, &gateways)).await,
            None => Box::pin(supervise(nodes, security, definitions, &gateways)).await,
        }
    })
}

/// Returns the setting for the cluster's own key file, which `--encrypt` creates.
fn key_setting(args: &Args, config: &Config) -> anyhow::Result<Option<String>> {
    let path = args.data_dir.join("master.key");
    if config.storage.key_file.is_some() || !args.encrypt && !path.exists() {
        return Ok(None);
    }
    let is_unencrypted = |id: &u16| {
        let dir = args.data_dir.join(format!("node-{id}"));
        dir.join("rows").exists() && !directory::FILES.iter().any(|name| dir.join(name).exists())
    };
    if args.encrypt
        && let Some(id) = (1..=args.nodes).find(is_unencrypted)
    {
        let dir = args.data_dir.display();
        bail!("--encrypt cannot convert the data of node {id} in {dir}: use a new --data-dir");
    }
    if !path.exists() {
        std::fs::create_dir_all(&args.data_dir)
            .with_context(|| args.data_dir.display().to_string())?;
        KeyFile::create(&path)?;
    }
    Ok(Some(format!("--set=storage.key_file={}", path.display())))
}

fn plan(args: &Args, ports: &Ports) -> Result<Vec<Node>, Failure> {
    let numbered = || (1..=args.nodes).zip(ports.clients.iter().copied());
    let members: Vec<String> =
        numbered().map(|(id, port)| format!("{id}={}", local(port + 1))).collect();
    let members = members.join(",");
    let binary =
        std::env::current_exe().context("failed to determine the path of this executable")?;
    let has_default_console = args.settings().console.mode == ConsoleMode::Auto;
    let listen = |port: u16| format!("{}:{port}", args.host());
    let node = |(id, port): (u16, u16)| {
        let mut arguments = vec![
            "server".to_owned(),
            format!("--node-id={id}"),
            format!("--data-dir={}", args.data_dir.join(format!("node-{id}")).display()),
            format!("--client-listen={}", listen(port)),
            format!("--peer-listen={}", local(port + 1)),
            format!("--http-listen={}", listen(port + 2)),
            format!("--initial-members={members}"),
            // All nodes start together, so skip the wait for an existing cluster to contact them.
            "--set=cluster.founding_wait_ms=0".to_owned(),
        ];
        for (gateway, ports) in &ports.gateways {
            let address = ports.get(usize::from(id - 1)).copied().map(listen);
            let address = address.as_deref().unwrap_or(OFF);
            arguments.push(format!("--{}-listen={address}", gateway.name));
        }
        if args.listen_all {
            arguments.extend(["--insecure", "--dev-advertise-dialed"].map(str::to_owned));
        }
        if has_default_console {
            arguments.push("--set=console.mode=full".to_owned());
        }
        arguments.extend(args.config.iter().map(|path| format!("--config={}", path.display())));
        arguments.extend(args.set.iter().map(|setting| format!("--set={setting}")));
        let log = args.data_dir.join(format!("node-{id}.log"));
        Node { id, port, binary: binary.clone(), arguments, log }
    };
    Ok(numbered().map(node).collect())
}

fn local(port: u16) -> String {
    format!("127.0.0.1:{port}")
}

fn exposure_warning(config: &Config) -> String {
    let login = if config.access.enabled { "" } else { " without a login" };
    format!(
        "warning: the cluster is open to the network{login} (--listen-all); use it only for tests\n\
         note: for Kafka clients behind a mapped port, set KONTIKI_KAFKA_ADVERTISE=HOST:PORT, or \
         POST {{\"address\": \"HOST:PORT\"}} to /dev/kafka-address on the console's port"
    )
}

/// Formats the gateway addresses, with a warning if authentication is disabled.
fn gateway_summary(ports: &Ports, config: &Config) -> String {
    let mut lines = Vec::new();
    for (gateway, ports) in &ports.gateways {
        let addresses: Vec<String> = ports.iter().copied().map(local).collect();
        let addresses = if ports.is_empty() { OFF.to_owned() } else { addresses.join(",") };
        lines.push(format!("{:<14} {addresses}", gateway.name));
    }
    lines.extend(ports.notes.iter().map(|note| format!("note: {note}")));
    if !config.access.enabled {
        lines.push(
            "\nAuthentication is disabled: any user name and password are accepted.".to_owned(),
        );
        if config.sqs.auth != kontiki_sqs::Auth::Sigv4 {
            lines.push(
                "SQS signatures are not verified (auth = \"off\"): any key is accepted.".into(),
            );
        }
    }
    format!("\n{}\n", lines.join("\n"))
}

/// Prints to standard output. Errors are ignored, so that the cluster keeps running with `| head`.
fn print_status(text: impl AsRef<str>) {
    let _ = commands::print(&kontiki_text::escape_multiline(text.as_ref()));
}

/// Prints a line to standard error, ignoring errors.
fn print_error(text: &str) {
    let _ = writeln!(io::stderr(), "{}", kontiki_text::escape_multiline(text));
}

async fn supervise(
    nodes: Vec<Node>,
    security: Option<LocalTls>,
    definitions: Option<Definitions>,
    gateways: &str,
) -> Result<(), Failure> {
    let mut signals = StopSignals::new()?;
    let mut running = Vec::with_capacity(nodes.len());
    for node in &nodes {
        running.push(node.start()?);
    }
    print_addresses(&nodes, &running, security.as_ref(), gateways);

    let mut pids: Vec<(u16, u32)> = running.iter().map(|node| (node.id, node.pid)).collect();
    let mut exits: FuturesUnordered<_> =
        running.into_iter().map(|mut node| async move { node.wait().await }).collect();
    let started = Instant::now();
    let mut ready = std::pin::pin!(become_ready(&nodes, security.as_ref(), definitions));
    let mut waiting = true;
    let result = loop {
        tokio::select! {
            result = ready.as_mut(), if waiting => {
                if result.is_err() {
                    break result;
                }
                waiting = false;
                print_status(format!("ready after {:.1} s\n", started.elapsed().as_secs_f64()));
            }
            Some((id, status)) = exits.next() => {
                pids.retain(|(other, _)| *other != id);
                let node = nodes.iter().find(|node| node.id == id).expect("the id is from `nodes`");
                print_error(&exit_message(node, &status, pids.len()));
                if pids.is_empty() {
                    // The log of a container is hard to reach after it has exited.
                    let log = std::fs::read_to_string(&node.log).unwrap_or_default();
                    let start = log.rmatch_indices('\n').nth(3).map_or(0, |(at, _)| at + 1);
                    print_error(&format!("Its log ends with:\n{}", log[start..].trim_end()));
                    return Err(Failure::from(anyhow!("all nodes have exited")));
                }
            }
            _ = signals.recv() => break Ok(()),
        }
    };
    print_status("Stopping the cluster\n");
    node::stop_all(&pids, &mut exits).await;
    result
}

fn print_addresses(
    nodes: &[Node],
    running: &[NodeProcess],
    security: Option<&LocalTls>,
    gateways: &str,
) {
    print_status(node_table(running, if security.is_some() { "https" } else { "http" }));
    print_status(gateways);
    print_status(format!("\nexport KONTIKI_BOOTSTRAP={}\n", bootstrap(nodes)));
    if let Some(LocalTls { authority, .. }) = security {
        let path = std::path::absolute(authority).unwrap_or_else(|_| authority.clone());
        print_status(format!("export KONTIKI_TLS_CA={}\n", path.display()));
    }
    print_status("\n");
    if profile::IS_DEVELOPMENT {
        print_status(format!("{}\n", profile::DEVELOPMENT_NOTICE));
    }
    print_status("Waiting for the nodes to start; press Ctrl-C to stop the cluster\n");
}

async fn become_ready(
    nodes: &[Node],
    security: Option<&LocalTls>,
    definitions: Option<Definitions>,
) -> Result<(), Failure> {
    let tls = security.map(|security| &*security.tls);
    if let Some(definitions) = definitions {
        ready::all(nodes, tls, Some(APPLYING_DEFINITIONS)).await;
        definitions.apply(&nodes[0], security.map(|security| &*security.authority)).await?;
    }
    ready::all(nodes, tls, None).await;
    Ok(())
}

fn node_table(nodes: &[NodeProcess], scheme: &str) -> String {
    let mut text = String::new();
    let row = |text: &mut String, cells: [&str; 6]| {
        let [id, pid, clients, peers, http, log] = cells;
        let line = format!("{id:<5} {pid:<8} {clients:<16} {peers:<16} {http:<24} {log}");
        writeln!(text, "{}", line.trim_end()).expect("writing to a String cannot fail");
    };
    row(&mut text, ["node", "process", "clients", "nodes", "pages", "log"]);
    for node in nodes {
        row(
            &mut text,
            [
                &node.id.to_string(),
                &node.pid.to_string(),
                &local(node.port),
                &local(node.port + 1),
                &format!("{scheme}://127.0.0.1:{}", node.port + 2),
                &node.log.display().to_string(),
            ],
        );
    }
    text
}

fn bootstrap(nodes: &[Node]) -> String {
    let addresses: Vec<String> = nodes.iter().map(|node| local(node.port)).collect();
    addresses.join(",")
}

fn exit_message(node: &Node, status: &ExitStatus, remaining: usize) -> String {
    let (id, log) = (node.id, node.log.display());
    let others = match remaining {
        0 => String::from("No nodes are running."),
        1 => String::from("1 node is still running."),
        many => format!("{many} nodes are still running."),
    };
    let code = status.code().and_then(|code| u8::try_from(code).ok());
    let exit = Exit::ALL.into_iter().find(|exit| Some(exit.code()) == code);
    let meaning = exit.map(|exit| format!(" ({})", exit.meaning())).unwrap_or_default();
    format!(
        "node {id} exited: {status}{meaning}; see {log}. {others}\nTo restart it, run this in \
         another terminal:\n  {}",
        node.command_line()
    )
}

/// Interval between readiness checks of a node.
const READY_POLL_INTERVAL: Duration = Duration::from_millis(20);

#[cfg(test)]
mod tests {
    use clap::Parser as _;

    use super::*;
    use crate::cli::{Cli, Command};

    fn planned(setting: &str) -> (Args, Ports) {
        let words = ["kontiki", "dev", "--data-dir=my data", "--set=raft.heartbeat_ms=99", setting];
        let Command::Dev(args) = Cli::parse_from(words).command else {
            panic!("expected the dev command")
        };
        let ports = args.ports.plan(args.nodes, &args.settings(), false, |_| Ok(())).unwrap();
        (args, ports)
    }

    fn nodes() -> Vec<Node> {
        let (args, ports) = planned("--set=node.sqs_listen=off");
        plan(&args, &ports).unwrap()
    }

    #[test]
    fn ports_and_members_are_derived_from_the_base_port() {
        let nodes = nodes();
        assert_eq!(bootstrap(&nodes), "127.0.0.1:9640,127.0.0.1:9650,127.0.0.1:9660");
        let second = nodes[1].command_line();
        for part in [
            " server ",
            " --node-id=2 ",
            " '--data-dir=my data/node-2' ",
            " --peer-listen=127.0.0.1:9651 ",
            " --amqp-listen=127.0.0.1:5673 ",
            " --sqs-listen=off ",
            " --http-listen=127.0.0.1:9652 ",
            "--initial-members=1=127.0.0.1:9641,2=127.0.0.1:9651,3=127.0.0.1:9661",
            " --set=raft.heartbeat_ms=99",
            " --set=console.mode=full ",
        ] {
            assert!(second.contains(part), "{part} in {second}");
        }
    }

    #[test]
    fn disabled_authentication_is_reported() {
        let unchecked = |setting| {
            let (args, ports) = planned(setting);
            let text = gateway_summary(&ports, &args.settings());
            ["Authentication is disabled", "SQS signatures are not verified"]
                .map(|words| text.contains(words))
        };
        assert_eq!(unchecked("--set=access.enabled=false"), [true, true]);
        assert_eq!(unchecked("--set=access.enabled=true"), [false, false]);
    }

    #[test]
    fn exit_message_names_the_node_and_its_restart_command() {
        use std::os::unix::process::ExitStatusExt as _;
        let nodes = nodes();
        let text = exit_message(&nodes[2], &ExitStatus::from_raw(9), 2);
        assert!(text.starts_with("node 3 exited: signal: 9"), "{text}");
        assert!(
            text.contains("my data/node-3.log") && text.contains("2 nodes are still running"),
            "{text}"
        );
        assert!(text.ends_with(&nodes[2].command_line()), "{text}");
        // wait(2) encodes the exit code in the second byte.
        let text = exit_message(&nodes[0], &ExitStatus::from_raw(10 << 8), 0);
        assert!(text.contains("10 (the data directory is in use by another process)"), "{text}");
    }
}
