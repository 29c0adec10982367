//! The child processes of one cluster and their temporary directory.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Context as _;
use rustix::process::{Pid, Signal, kill_process_group};

use crate::harness::Process;

/// Used to make the kernel kill a child when its parent exits for any reason.
const SETPRIV: &str = "/usr/bin/setpriv";

/// Running processes by name, and their directory. Dropping this value kills the processes and,
/// unless `KONTIKI_BENCH_KEEP` is set, removes the directory.
#[derive(Debug)]
pub struct Children {
    directory: PathBuf,
    running: BTreeMap<String, Process>,
}

impl Children {
    /// Creates an empty set of processes with a new directory under `dir`.
    pub fn new_in(dir: &Path, name: &str) -> anyhow::Result<Self> {
        let directory = dir.join(format!(".kontiki-peers-{}-{name}", std::process::id()));
        fs::create_dir_all(&directory)
            .with_context(|| format!("failed to create {}", directory.display()))?;
        let directory = fs::canonicalize(&directory)?;
        Ok(Self { directory, running: BTreeMap::new() })
    }

    /// Returns the directory for the processes' data and logs.
    pub fn directory(&self) -> &Path {
        &self.directory
    }

    /// Starts a program with its output redirected to `{name}.log`. The program gets its own
    /// process group, so that its descendants can be killed with it.
    pub fn start(
        &mut self,
        name: &str,
        program: &Path,
        prepare: impl FnOnce(&mut Command),
    ) -> anyhow::Result<()> {
        let mut command = if Path::new(SETPRIV).exists() {
            let mut command = Command::new(SETPRIV);
            command.args(["--pdeathsig", "KILL", "--"]).arg(program);
            command
        } else {
            Command::new(program)
        };
        prepare(&mut command);
        let process = Process::spawn(command.process_group(0), &self.log_path(name))?;
        self.running.insert(name.to_owned(), process);
        Ok(())
    }

    /// Returns the ids of the running processes.
    pub fn pids(&self) -> Vec<u32> {
        self.running.values().map(|process| process.child.id()).collect()
    }

    /// Checks that all processes are still running.
    ///
    /// # Errors
    /// Fails with the end of its log if a process has exited.
    pub fn check(&mut self) -> anyhow::Result<()> {
        self.running.values_mut().try_for_each(Process::check)
    }

    /// Returns the process with this name.
    pub(crate) fn process(&mut self, name: &str) -> anyhow::Result<&mut Process> {
        self.running.get_mut(name).with_context(|| format!("process {name} does not exist"))
    }

    fn log_path(&self, name: &str) -> PathBuf {
        self.directory.join(format!("{name}.log"))
    }
}

/// Searches the directories in `PATH` for a program.
pub(crate) fn find_in_path(program: &str) -> Option<PathBuf> {
    let path = std::env::var_os("PATH")?;
    std::env::split_paths(&path).map(|directory| directory.join(program)).find(|path| path.exists())
}

/// Kills a child with its process group, and waits for it.
fn kill_group(process: Process) {
    // The group may be empty if the process has exited already.
    let _ = kill_process_group(Pid::from_child(&process.child), Signal::KILL);
}

impl Drop for Children {
    fn drop(&mut self) {
        std::mem::take(&mut self.running).into_values().for_each(kill_group);
        if std::env::var_os("KONTIKI_BENCH_KEEP").is_none() {
            let _ = fs::remove_dir_all(&self.directory);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::harness::log_tail;
    use crate::stats::ResourceUsage;

    fn start_sleeper(children: &mut Children) {
        let shell = Path::new("/bin/sh");
        let start = children.start("one", shell, |command| {
            command.args(["-c", "echo hello; sleep 600; sleep 601"]);
        });
        start.expect("/bin/sh exists");
    }

    #[test]
    fn drop_kills_processes_and_removes_directory() {
        let mut children =
            Children::new_in(&std::env::temp_dir(), "go").expect("temporary directory is writable");
        start_sleeper(&mut children);
        // Wait until the process prints something. Before that, it may report no resident memory.
        while !log_tail(&children.log_path("one")).contains("hello") {
            children.check().expect("process is running");
            std::thread::yield_now();
        }
        let (directory, pids) = (children.directory().to_owned(), children.pids());
        assert!(ResourceUsage::of_trees(&pids).rss_bytes > 0);
        children.check().expect("process is running");
        drop(children);
        assert!(!directory.exists());
        assert_eq!(ResourceUsage::of_trees(&pids), ResourceUsage::default());
    }

    #[test]
    fn exited_process_is_reported_with_its_log() {
        let mut children = Children::new_in(&std::env::temp_dir(), "words")
            .expect("temporary directory is writable");
        let shell = Path::new("/bin/sh");
        let start = children.start("two", shell, |command| {
            command.args(["-c", "echo no disk >&2; exit 3"]);
        });
        start.expect("/bin/sh exists");
        let error = loop {
            if let Err(error) = children.check() {
                break error.to_string();
            }
            std::thread::yield_now();
        };
        assert!(error.contains("two exited") && error.contains("no disk"), "{error}");
    }
}
