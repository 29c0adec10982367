//! Starts and stops the node processes of `kontiki dev`.

use std::fs::{self, OpenOptions};
use std::path::PathBuf;
use std::process::{ExitStatus, Stdio};
use std::time::Duration;

use anyhow::Context as _;
use futures_util::stream::{Stream, StreamExt as _};
use rustix::process::{Pid, Signal, kill_process, kill_process_group};
use tokio::process::{Child, Command};
use tokio::signal::unix::{self, SignalKind};

/// Time to wait for a node to exit before killing it. It exceeds the node's own
/// `server.stop_timeout_ms`.
const STOP_TIMEOUT: Duration = Duration::from_secs(40);

/// Launch configuration of one node.
#[derive(Debug, Clone)]
pub struct Node {
    /// Node id.
    pub id: u16,
    /// Client port. The next two ports are the peer port and the HTTP port.
    pub port: u16,
    /// Path of the `kontiki` executable.
    pub binary: PathBuf,
    /// Command-line arguments.
    pub arguments: Vec<String>,
    /// Log file for standard output and standard error.
    pub log: PathBuf,
}

/// A running node process.
#[derive(Debug)]
pub struct NodeProcess {
    /// Node id.
    pub id: u16,
    /// Process id.
    pub pid: u32,
    /// Client port.
    pub port: u16,
    /// Log file for standard output and standard error.
    pub log: PathBuf,
    child: Child,
}

impl Node {
    /// Spawns the node, which exits when this process does.
    pub fn start(&self) -> anyhow::Result<NodeProcess> {
        let dir = self.log.parent().unwrap_or(&self.log);
        fs::create_dir_all(dir).with_context(|| dir.display().to_string())?;
        let log = OpenOptions::new().create(true).append(true).open(&self.log);
        let log = log.with_context(|| self.log.display().to_string())?;
        let child = Command::new(&self.binary)
            .args(&self.arguments)
            .arg(format!("--parent-pid={}", std::process::id()))
            .stdin(Stdio::null())
            .stdout(log.try_clone().context("failed to duplicate the log file descriptor")?)
            .stderr(log)
            // A separate process group keeps Ctrl-C from reaching the node directly; this process
            // stops the nodes gracefully.
            .process_group(0)
            .kill_on_drop(true)
            .spawn()
            .with_context(|| format!("failed to start node {}", self.id))?;
        let pid = child.id().context("the node exited immediately")?;
        Ok(NodeProcess { id: self.id, pid, port: self.port, log: self.log.clone(), child })
    }

    /// Returns the node id and the HTTP port.
    pub fn http_endpoint(&self) -> (u16, u16) {
        (self.id, self.port + 2)
    }

    /// Returns a shell command that starts the node.
    pub fn command_line(&self) -> String {
        let binary = self.binary.display().to_string();
        let words = std::iter::once(&binary).chain(&self.arguments);
        words.map(|word| quoted(word)).collect::<Vec<_>>().join(" ")
    }
}

fn quoted(word: &str) -> String {
    let plain = |c: char| c.is_ascii_alphanumeric() || "-_./=:,+@%".contains(c);
    if !word.is_empty() && word.chars().all(plain) {
        return word.to_owned();
    }
    format!("'{}'", word.replace('\'', "'\\''"))
}

impl NodeProcess {
    /// Waits for the process to exit and returns the node id and exit status.
    pub async fn wait(&mut self) -> (u16, ExitStatus) {
        let status = self.child.wait().await;
        (self.id, status.expect("waiting for our own child process cannot fail"))
    }

    /// Sends a signal, unless the process has been waited for.
    pub fn signal(&self, number: Signal) {
        if let Some(pid) = self.child.id() {
            signal(pid, number);
        }
    }
}

/// Sends a signal to a process, and to its process group if it leads one.
pub fn signal(pid: u32, number: Signal) {
    // As a group, 1 would mean all processes.
    if let Some(pid) = i32::try_from(pid).ok().filter(|pid| *pid > 1).and_then(Pid::from_raw) {
        let _ = kill_process_group(pid, number).or_else(|_| kill_process(pid, number));
    }
}

/// The signals that stop `kontiki dev`.
pub struct StopSignals {
    terminate: unix::Signal,
    interrupt: unix::Signal,
}

impl StopSignals {
    /// Installs the handlers.
    pub fn new() -> anyhow::Result<Self> {
        let listen = |kind| unix::signal(kind).context("failed to install a signal handler");
        let terminate = listen(SignalKind::terminate())?;
        Ok(Self { terminate, interrupt: listen(SignalKind::interrupt())? })
    }

    /// Waits for SIGTERM or SIGINT.
    pub async fn recv(&mut self) -> Signal {
        tokio::select! {
            _ = self.terminate.recv() => Signal::TERM,
            _ = self.interrupt.recv() => Signal::INT,
        }
    }
}

/// Sends SIGTERM to all nodes and waits. Nodes that do not exit in time are killed when their
/// futures are dropped.
pub async fn stop_all(
    pids: &[(u16, u32)],
    exits: &mut (impl Stream<Item = (u16, ExitStatus)> + Unpin),
) {
    for (_, pid) in pids {
        // The node may have just exited, but its pid cannot be reused until it is reaped.
        signal(*pid, Signal::TERM);
    }
    let all = async { while exits.next().await.is_some() {} };
    if tokio::time::timeout(STOP_TIMEOUT, all).await.is_err() {
        super::print_error("killing the nodes that did not stop in time");
    }
}

#[cfg(test)]
mod tests {
    use super::quoted;

    #[test]
    fn arguments_are_shell_quoted() {
        assert_eq!(quoted("--set=raft.heartbeat_ms=1"), "--set=raft.heartbeat_ms=1");
        assert_eq!(quoted("my data"), "'my data'");
        assert_eq!(quoted("it's"), "'it'\\''s'");
        assert_eq!(quoted(""), "''");
    }
}
