//! `kontiki dev`: a cluster of several nodes on this machine. Each is a process of its own, so that
//! it can be killed; nothing is started again by itself, so that one can see what happens.

mod node;
mod ports;
pub mod ready;

use std::fmt::Write as _;
use std::io::{self, Write as _};
use std::net::TcpListener;
use std::path::PathBuf;
use std::process::ExitStatus;
use std::time::Duration;

use anyhow::{Context as _, anyhow};
use futures_util::stream::{FuturesUnordered, StreamExt as _};
use kontiki_server::authority::Security;
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::Instant;

use self::node::{Node, Running};
use self::ports::{PortArgs, Ports};
use crate::cli::SettingArgs;
use crate::commands::{self, discovery};
use crate::config::{Config, OFF};
use crate::exit::{Exit, Failure};
use crate::profile;

/// A cluster of several nodes on this machine, for development.
#[derive(Debug, clap::Args)]
pub struct Args {
    /// How many nodes.
    #[arg(long, default_value_t = 3)]
    #[arg(value_parser = clap::value_parser!(u16).range(1..=i64::from(discovery::NODES_MAX)))]
    pub nodes: u16,
    /// The folder for the data and the logs of all nodes. It is kept, and used again.
    #[arg(long, default_value = "data", value_name = "FOLDER")]
    pub data_dir: PathBuf,
    /// Where the nodes listen.
    #[command(flatten)]
    pub ports: PortArgs,
    /// A configuration file for all nodes.
    #[arg(long, env = "KONTIKI_CONFIG", value_name = "FILE")]
    pub config: Option<PathBuf>,
    /// A setting for all nodes, such as raft.heartbeat_ms=100; may be repeated.
    #[arg(long, value_name = "KEY=VALUE")]
    pub set: Vec<String>,
    /// Encrypt everything, with certificates of an authority that is made for it in FOLDER/tls.
    #[arg(long)]
    pub tls: bool,
}

impl Args {
    /// What all nodes are told. Settings that can't work are left to the nodes to report.
    fn settings(&self) -> Config {
        let (config, set) = (self.config.clone(), self.set.clone());
        SettingArgs { config, set, ..SettingArgs::default() }.load().unwrap_or_default()
    }
}

/// Runs the cluster until it is asked to stop.
///
/// # Errors
/// A node doesn't start, or all of them have ended.
pub fn run(args: Args) -> Result<(), Failure> {
    let config = args.settings();
    let is_encrypted = args.tls || config.tls.is_required();
    let probe = |port| TcpListener::bind(("127.0.0.1", port)).map(drop);
    let ports = args.ports.plan(args.nodes, &config, is_encrypted, probe)?;
    let mut nodes = plan(&args, &ports)?;
    let security = if args.tls { Some(Security::begin(&args.data_dir.join("tls"))?) } else { None };
    for node in &mut nodes {
        node.arguments.extend(security.iter().flat_map(|security| security.settings.clone()));
    }
    // One thread, which is this one: children are told when the *thread* that made them ends.
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    runtime.context("no runtime")?.block_on(async {
        if let Err(error) = discovery::announce(args.ports.base_port, args.nodes) {
            complain(&format!("failed to announce the cluster: {error}; set KONTIKI_BOOTSTRAP"));
        }
        Box::pin(cluster(nodes, security, &gateways(&ports, &config))).await
    })
}

fn plan(args: &Args, ports: &Ports) -> Result<Vec<Node>, Failure> {
    let numbered = || (1..=args.nodes).zip(ports.clients.iter().copied());
    let members: Vec<String> =
        numbered().map(|(id, port)| format!("{id}={}", local(port + 1))).collect();
    let members = members.join(",");
    let binary = std::env::current_exe().context("the path of this program is not known")?;
    let node = |(id, port): (u16, u16)| {
        let mut arguments = vec![
            "server".to_owned(),
            format!("--node-id={id}"),
            format!("--data-dir={}", args.data_dir.join(format!("node-{id}")).display()),
            format!("--client-listen={}", local(port)),
            format!("--peer-listen={}", local(port + 1)),
            format!("--http-listen={}", local(port + 2)),
            format!("--initial-members={members}"),
            // All nodes are initial members, so there are no others to listen for.
            "--set=cluster.founding_wait_ms=0".to_owned(),
        ];
        for (gateway, ports) in &ports.gateways {
            let address = ports.get(usize::from(id - 1)).copied().map(local);
            let address = address.as_deref().unwrap_or(OFF);
            arguments.push(format!("--{}-listen={address}", gateway.name));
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

/// Where the gateways are, and what they don't check.
fn gateways(ports: &Ports, config: &Config) -> String {
    let mut lines = Vec::new();
    for (gateway, ports) in &ports.gateways {
        let addresses: Vec<String> = ports.iter().copied().map(local).collect();
        let addresses = if ports.is_empty() { OFF.to_owned() } else { addresses.join(",") };
        lines.push(format!("{:<14} {addresses}", gateway.name));
    }
    lines.extend(ports.notes.iter().map(|note| format!("note: {note}")));
    if !config.access.enabled {
        lines.push("\nLogins are not checked: any name and password will do.".to_owned());
        if config.sqs.auth != kontiki_sqs::Auth::Sigv4 {
            lines.push("SQS signatures are not checked (auth = \"off\"): any key will do.".into());
        }
    }
    format!("\n{}\n", lines.join("\n"))
}

/// The cluster goes on where nobody reads what it says, as with `| head`.
fn say(text: impl AsRef<str>) {
    let _ = commands::print(&kontiki_text::escape_multiline(text.as_ref()));
}

/// The same on the standard error.
fn complain(text: &str) {
    let _ = writeln!(io::stderr(), "{}", kontiki_text::escape_multiline(text));
}

async fn cluster(
    nodes: Vec<Node>,
    security: Option<Security>,
    gateways: &str,
) -> Result<(), Failure> {
    let listen = |kind| signal(kind).context("signals can't be heard");
    let mut terminate = listen(SignalKind::terminate())?;
    let mut interrupt = listen(SignalKind::interrupt())?;
    let mut running = Vec::with_capacity(nodes.len());
    for node in &nodes {
        running.push(node.start()?);
    }
    say(table(&running, if security.is_some() { "https" } else { "http" }));
    say(gateways);
    say(format!("\nexport KONTIKI_BOOTSTRAP={}\n", bootstrap(&nodes)));
    if let Some(Security { authority, .. }) = &security {
        let path = std::path::absolute(authority).unwrap_or_else(|_| authority.clone());
        say(format!("export KONTIKI_TLS_CA={}\n", path.display()));
    }
    say("\n");
    if profile::IS_DEVELOPMENT {
        say(format!("{}\n", profile::DEVELOPMENT_NOTICE));
    }
    say("waiting until they serve; Ctrl-C stops them all\n");

    let mut pids: Vec<(u16, u32)> = running.iter().map(|node| (node.id, node.pid)).collect();
    let mut ends: FuturesUnordered<_> = running.into_iter().map(Running::ended).collect();
    let started = Instant::now();
    let mut ready = std::pin::pin!(ready::all(
        nodes.iter().map(Node::pages).collect(),
        security.map(|security| security.tls)
    ));
    let mut waiting = true;
    loop {
        tokio::select! {
            () = ready.as_mut(), if waiting => {
                waiting = false;
                say(format!("ready after {:.1} s\n", started.elapsed().as_secs_f64()));
            }
            Some((id, status)) = ends.next() => {
                pids.retain(|(other, _)| *other != id);
                let node = nodes.iter().find(|node| node.id == id).expect("it was started");
                complain(&obituary(node, &status, pids.len()));
                if pids.is_empty() {
                    return Err(Failure::from(anyhow!("all nodes have ended")));
                }
            }
            _ = terminate.recv() => break,
            _ = interrupt.recv() => break,
        }
    }
    say("stopping\n");
    node::stop_all(&pids, &mut ends).await;
    Ok(())
}

fn table(nodes: &[Running], scheme: &str) -> String {
    let mut text = String::new();
    let row = |text: &mut String, cells: [&str; 6]| {
        let [id, pid, clients, peers, pages, log] = cells;
        let line = format!("{id:<5} {pid:<8} {clients:<16} {peers:<16} {pages:<24} {log}");
        writeln!(text, "{}", line.trim_end()).expect("a string takes everything");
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

fn obituary(node: &Node, status: &ExitStatus, left: usize) -> String {
    let (id, log) = (node.id, node.log.display());
    let others = match left {
        0 => String::from("It was the last one."),
        1 => String::from("The other one goes on."),
        many => format!("The other {many} go on."),
    };
    let code = status.code().and_then(|code| u8::try_from(code).ok());
    let exit = Exit::ALL.into_iter().find(|exit| Some(exit.code()) == code);
    let meaning = exit.map(|exit| format!(" ({})", exit.meaning())).unwrap_or_default();
    format!(
        "node {id} has ended: {status}{meaning}; its log is {log}. {others}\n\
         To start it again, in another terminal:\n  {}",
        node.command_line()
    )
}

/// Between two looks at a node that isn't ready.
const LOOK_AGAIN: Duration = Duration::from_millis(200);

#[cfg(test)]
mod tests {
    use clap::Parser as _;

    use super::*;
    use crate::cli::{Cli, Command};

    fn planned(setting: &str) -> (Args, Ports) {
        let words = ["kontiki", "dev", "--data-dir=my data", "--set=raft.heartbeat_ms=99", setting];
        let Command::Dev(args) = Cli::parse_from(words).command else { panic!("another command") };
        let ports = args.ports.plan(args.nodes, &args.settings(), false, |_| Ok(())).unwrap();
        (args, ports)
    }

    fn nodes() -> Vec<Node> {
        let (args, ports) = planned("--set=node.sqs_listen=off");
        plan(&args, &ports).unwrap()
    }

    #[test]
    fn ports_and_members_follow_from_the_base() {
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
        ] {
            assert!(second.contains(part), "{part} in {second}");
        }
    }

    #[test]
    fn a_cluster_without_users_says_what_it_does_not_check() {
        let unchecked = |setting| {
            let (args, ports) = planned(setting);
            let text = gateways(&ports, &args.settings());
            ["Logins are not", "SQS signatures are not"].map(|words| text.contains(words))
        };
        assert_eq!(unchecked("--set=access.enabled=false"), [true, true]);
        assert_eq!(unchecked("--set=access.enabled=true"), [false, false]);
    }

    #[test]
    fn a_node_that_has_ended_is_named_with_what_to_do() {
        use std::os::unix::process::ExitStatusExt as _;
        let nodes = nodes();
        let text = obituary(&nodes[2], &ExitStatus::from_raw(9), 2);
        assert!(text.starts_with("node 3 has ended: signal: 9"), "{text}");
        assert!(text.contains("my data/node-3.log") && text.contains("other 2 go on"), "{text}");
        assert!(text.ends_with(&nodes[2].command_line()), "{text}");
        // As wait(2) has it: the exit status is in the second byte.
        let text = obituary(&nodes[0], &ExitStatus::from_raw(10 << 8), 0);
        assert!(text.contains("10 (another process has the data directory)"), "{text}");
    }
}
