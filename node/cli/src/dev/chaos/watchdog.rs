//! A second process, which cleans up however `kontiki dev --chaos` ends. A node's parent-death
//! signal is not enough, because a frozen node cannot handle it.
//!
//! The watchdog creates a temporary directory and prints its path. Each line of its input adds a
//! process id or, if negative, removes one. When the input closes, it kills the remaining processes
//! and deletes the directory.

use std::collections::BTreeSet;
use std::fs::{self, DirBuilder};
use std::io::{self, BufRead as _, BufReader, Write as _};
use std::os::unix::fs::DirBuilderExt as _;
use std::os::unix::process::CommandExt as _;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use anyhow::Context as _;
use rustix::process::Signal;

use crate::dev::node;

/// A killed process can still create a file for a moment, so the deletion is retried.
const DELETE_ATTEMPTS: usize = 100;
const DELETE_INTERVAL: Duration = Duration::from_millis(20);

/// The parent's handle of the watchdog. Dropping it waits for the cleanup.
pub struct Watchdog {
    process: Child,
    /// The temporary directory.
    pub directory: PathBuf,
}

impl Watchdog {
    /// Starts the watchdog in its own process group, which Ctrl-C does not reach.
    pub fn start() -> anyhow::Result<Self> {
        let mut command = Command::new(std::env::current_exe().context("no executable path")?);
        command.args(["dev", "--chaos-watchdog"]).stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut process = command.process_group(0).spawn().context("failed to start a process")?;
        let output = BufReader::new(process.stdout.take().expect("the output is a pipe"));
        let line = output.lines().next().and_then(Result::ok);
        let directory = line.context("no temporary directory: check TMPDIR")?.into();
        Ok(Self { process, directory })
    }

    /// Adds a process, or removes one that has been waited for, whose id can be reused.
    pub fn track(&self, pid: u32, is_running: bool) {
        if let Some(mut input) = self.process.stdin.as_ref() {
            let _ = writeln!(input, "{}{pid}", if is_running { "" } else { "-" });
        }
    }
}

impl Drop for Watchdog {
    fn drop(&mut self) {
        // `wait` closes the input first.
        let _ = self.process.wait();
    }
}

/// Runs the watchdog's process.
pub fn run() -> anyhow::Result<()> {
    let name = format!("kontiki-chaos-{:x}", u64::from_le_bytes(kontiki_encryption::random()));
    let directory = std::env::temp_dir().join(name);
    let created = DirBuilder::new().mode(0o700).create(&directory);
    created.with_context(|| format!("cannot create {}", directory.display()))?;
    let _ = writeln!(io::stdout(), "{}", directory.display());
    let mut pids = BTreeSet::<String>::new();
    for line in io::stdin().lines().map_while(Result::ok) {
        match line.strip_prefix('-') {
            Some(pid) => pids.remove(pid),
            None => pids.insert(line),
        };
    }
    pids.iter().filter_map(|pid| pid.parse().ok()).for_each(|pid| node::signal(pid, Signal::KILL));
    for _ in 0..DELETE_ATTEMPTS {
        if fs::remove_dir_all(&directory).is_ok() {
            break;
        }
        std::thread::park_timeout(DELETE_INTERVAL);
    }
    Ok(())
}
