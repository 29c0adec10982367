//! The user's command. It inherits the standard streams, and no fault is aimed at it.

use std::fs::File;
use std::io::ErrorKind;
use std::os::unix::process::ExitStatusExt as _;
use std::time::Duration;

use anyhow::{Context as _, anyhow};
use rustix::process::Signal;
use tokio::process::{Child, Command};

use crate::dev::node::{self, StopSignals};
use crate::exit::Failure;

/// Time that the command has to exit after a signal, before it is killed.
const STOP_TIMEOUT: Duration = Duration::from_secs(10);

/// The running command.
pub struct UserCommand {
    child: Child,
    /// Process id.
    pub pid: u32,
    /// Whether the command is in this process's group, so that it can read the terminal. Otherwise
    /// it has its own, so that signals also reach its descendants.
    shares_terminal: bool,
}

impl UserCommand {
    /// Starts a command. A failure has the status that a shell would report.
    pub fn spawn(mut command: Command) -> Result<Self, Failure> {
        let shares_terminal = File::open("/dev/tty").is_ok();
        if !shares_terminal {
            command.process_group(0);
        }
        let child = command.spawn().map_err(|error| Failure {
            status: if error.kind() == ErrorKind::NotFound { 127 } else { 126 },
            error: anyhow!("cannot run {}: {error}", command.as_std().get_program().display()),
        })?;
        let pid = child.id().expect("the process has not been waited for");
        Ok(Self { child, pid, shares_terminal })
    }

    /// Waits for the exit, which can be repeated. A failure has the command's status.
    pub async fn wait(&mut self) -> Result<(), Failure> {
        let status = self.child.wait().await.context("failed to wait for the command")?;
        if status.success() {
            return Ok(());
        }
        let code = status.code().or(status.signal().map(|signal| 128 + signal));
        let error = anyhow!("the command failed ({status})");
        Err(Failure { status: code.and_then(|code| u8::try_from(code).ok()).unwrap_or(1), error })
    }

    /// Forwards a signal. Kills the command after [`STOP_TIMEOUT`], or at the next signal.
    pub async fn stop(&mut self, signal: Signal, signals: &mut StopSignals) {
        // Ctrl-C has reached the whole process group already.
        if signal != Signal::INT || !self.shares_terminal {
            node::signal(self.pid, signal);
        }
        tokio::select! {
            _ = self.child.wait() => return,
            _ = tokio::time::timeout(STOP_TIMEOUT, signals.recv()) => {}
        }
        node::signal(self.pid, Signal::KILL);
    }
}
