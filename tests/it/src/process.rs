//! One node of a test cluster: a `kontiki server` process that can be started, signaled and
//! restarted.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus, Stdio};

pub use kontiki_bench::harness::NodeSpec;
use kontiki_bench::harness::{Process, log_tail};
use rustix::process::{Pid, Resource, Rlimit, Signal};

use crate::{http, wait};

/// An environment variable of [`own_binary`]. Its state machines panic on a command that contains
/// the variable's value, such as a topic name, or the value of a small, uncompressed record.
pub const PANIC_ON: &str = "KONTIKI_TEST_PANIC_ON";

/// The `kontiki` executable under test.
///
/// This package builds its own copy, so cargo brings it up to date before every test run.
/// `KONTIKI_TEST_BINARY` selects another one, such as the release build.
///
/// # Panics
/// If the file does not exist.
pub fn binary() -> PathBuf {
    let path = std::env::var_os("KONTIKI_TEST_BINARY").map_or_else(own_binary, PathBuf::from);
    assert!(path.is_file(), "the executable under test, {}, does not exist", path.display());
    path
}

/// This package's copy of the executable, the only one that supports [`PANIC_ON`].
///
/// `CARGO_BIN_EXE_*` is not set when a library is compiled, so the path is derived from that of the
/// test, `<profile>/deps/<test>`.
///
/// # Panics
/// If the test's executable is not in a target directory.
pub fn own_binary() -> PathBuf {
    let test = std::env::current_exe().expect("the test's executable has a path");
    let profile = test.ancestors().nth(2).expect("a test is inside the target directory");
    profile.join("kontiki-under-test")
}

/// Returns the key file of all nodes, if the environment variable `TEST_ENCRYPTED` is set.
pub fn key_file() -> Option<PathBuf> {
    let path = || package_dir().join("test-only.key");
    std::env::var_os("TEST_ENCRYPTED").map(|_| path())
}

/// Returns the directory of this package, in which tests run. It is not compiled in, so that other
/// clones can reuse the test programs.
pub fn package_dir() -> PathBuf {
    std::env::current_dir().expect("the working directory exists")
}

/// A node and its process, if it has been started.
#[derive(Debug)]
pub struct Node {
    /// The settings that stay the same across restarts.
    pub spec: NodeSpec,
    /// Additional environment variables for the next start.
    pub environment: Vec<(&'static str, String)>,
    /// If set, a private tmpfs of this size is mounted at the data directory.
    pub disk_bytes: Option<u64>,
    /// If set, the node's hard `RLIMIT_NOFILE`. Otherwise it inherits the test's limit.
    pub open_files_max: Option<u32>,
    arguments: Vec<String>,
    process: Option<Process>,
}

impl Node {
    /// Creates a node without starting it. `config` is the text of its configuration file, if any.
    ///
    /// # Panics
    /// Panics if the configuration file cannot be written.
    pub fn new(spec: NodeSpec, members: &str, config: Option<&str>) -> Self {
        let mut arguments = vec![
            format!("--kafka-listen={}", spec.kafka),
            format!("--sqs-listen={}", spec.sqs),
            format!("--amqp-listen={}", spec.amqp),
            format!("--management-listen={}", spec.management),
            // The default ports would be shared by all tests.
            "--kurrentdb-listen=off".to_owned(),
            "--registry-listen=off".to_owned(),
            format!("--initial-members={members}"),
        ];
        arguments.extend(key_file().map(|it| format!("--set=storage.key_file={}", it.display())));
        if let Some(config) = config {
            let path = spec.log.with_extension("toml");
            fs::write(&path, config).unwrap_or_else(|e| panic!("{}: {e}", path.display()));
            arguments.push(format!("--config={}", path.display()));
        }
        let (disk_bytes, open_files_max) = (None, None);
        Self { spec, environment: Vec::new(), disk_bytes, open_files_max, arguments, process: None }
    }

    /// Starts the process without waiting for it to be ready.
    ///
    /// # Panics
    /// Panics if the process cannot be started or is already running.
    pub fn start(&mut self) {
        assert!(self.process.is_none(), "node {} is already running", self.spec.id);
        fs::create_dir_all(&self.spec.data).expect("the data directory can be created");
        let has_fault = self.environment.iter().any(|(name, _)| *name == PANIC_ON);
        let program = if has_fault { own_binary() } else { binary() };
        let mut command = match self.disk_bytes {
            None => Command::new(program),
            Some(bytes) => on_small_disk(bytes, &self.spec.data, &program),
        };
        if let Some(limit) = self.open_files_max {
            let mut shell = Command::new("sh");
            shell.args(["-c", &format!("ulimit -n {limit} && exec \"$@\""), "sh"]);
            shell.arg(command.get_program()).args(command.get_args());
            command = shell;
        }
        // A node must not export traces to a collector of the machine that runs the tests.
        for (name, _) in std::env::vars_os() {
            if name.as_encoded_bytes().starts_with(b"OTEL_") {
                command.env_remove(name);
            }
        }
        command.args(self.spec.arguments()).args(&self.arguments);
        command.envs(self.environment.iter().cloned());
        self.process = Some(Process::spawn(&mut command, &self.spec.log).expect("the node starts"));
    }

    /// Whether the node's process exists. A process paused by a signal counts as running.
    pub fn is_running(&mut self) -> bool {
        self.process.as_mut().is_some_and(|it| matches!(it.child.try_wait(), Ok(None)))
    }

    /// Returns the process id.
    ///
    /// # Panics
    /// Panics if the node has not been started.
    pub fn pid(&self) -> Pid {
        Pid::from_child(&self.process.as_ref().expect("the node was started").child)
    }

    /// Sends a signal to the process.
    ///
    /// # Panics
    /// Panics if the node has no process.
    pub fn signal(&self, signal: Signal) {
        rustix::process::kill_process(self.pid(), signal).expect("the process is a child");
    }

    /// Kills the process with SIGKILL and waits for it to exit.
    pub fn kill(&mut self) {
        self.process = None;
    }

    /// Sends SIGTERM and waits for the process to exit.
    ///
    /// # Panics
    /// Panics if the process does not exit within a minute.
    pub async fn terminate(&mut self) -> ExitStatus {
        self.signal(Signal::TERM);
        let status = self.wait_for_exit().await;
        self.process = None;
        status
    }

    /// Waits for the process to exit on its own.
    ///
    /// # Panics
    /// Panics if the process does not exit within a minute.
    pub async fn wait_for_exit(&mut self) -> ExitStatus {
        let id = self.spec.id;
        let child = &mut self.process.as_mut().expect("the node was started").child;
        wait::until("the node to exit", move || {
            let status = child.try_wait().expect("the child's status can be read");
            async move { status.ok_or(format!("node {id} is still running")) }
        })
        .await
    }

    /// Deletes the node's data, simulating a replaced disk.
    ///
    /// # Panics
    /// Panics if the node is running.
    pub fn wipe(&mut self) {
        assert!(!self.is_running(), "node {} is running: kill it first", self.spec.id);
        fs::remove_dir_all(&self.spec.data).expect("the data can be removed");
    }

    /// Waits until `/readyz` reports that the node is ready.
    ///
    /// # Panics
    /// Panics with the end of the node's log if it exits or is not ready within a minute.
    pub async fn wait_ready(&mut self) {
        let address = self.spec.http;
        let probe = || async move {
            match http::get(address, "/readyz").await? {
                (200, _) => Ok(()),
                (status, body) => Err(format!("/readyz returned {status}: {body}")),
            }
        };
        let process = self.process.as_mut().expect("the node was started");
        process.wait_ready(wait::TIMEOUT, probe).await.expect("the node becomes ready");
    }

    /// Returns the last 4 KiB of the node's log.
    pub fn log_tail(&self) -> String {
        log_tail(&self.spec.log)
    }

    /// Returns a path through which the test can access the data directory. A private tmpfs is only
    /// reachable through `/proc/<pid>/root`.
    pub fn visible_data(&self) -> PathBuf {
        match self.disk_bytes {
            None => self.spec.data.clone(),
            Some(_) => {
                let pid = self.pid().as_raw_nonzero();
                let data = self.spec.data.strip_prefix("/").expect("the data path is absolute");
                Path::new("/proc").join(pid.to_string()).join("root").join(data)
            }
        }
    }

    /// Returns the resident memory of the process in bytes.
    ///
    /// # Panics
    /// Panics if the node is not running.
    pub fn resident_bytes(&self) -> u64 {
        let path = format!("/proc/{}/status", self.pid().as_raw_nonzero());
        let status = fs::read_to_string(path).expect("the process is running");
        let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"));
        let kib = line.and_then(|line| line.trim().strip_suffix(" kB"));
        kib.and_then(|kib| kib.parse::<u64>().ok()).expect("VmRSS is in kB") * 1024
    }
}

/// Returns a command that runs `program` with a tmpfs of `bytes` mounted at `data`, in a private
/// mount namespace. It needs no privileges if user namespaces are enabled.
pub fn on_small_disk(bytes: u64, data: &Path, program: &Path) -> Command {
    let mut command = Command::new("unshare");
    command.args(["--user", "--map-root-user", "--mount", "--propagation", "private"]);
    let script = "mount -t tmpfs -o size=\"$1\" kontiki \"$2\" && shift 2 && exec \"$@\"";
    command.args(["sh", "-c", script, "sh", &bytes.to_string()]).arg(data).arg(program);
    command
}

/// Whether this machine supports [`Node::disk_bytes`].
pub fn supports_small_disks() -> bool {
    let mut command = on_small_disk(1 << 20, &std::env::temp_dir(), Path::new("true"));
    command.stdout(Stdio::null()).stderr(Stdio::null());
    command.status().is_ok_and(|status| status.success())
}

/// Raises the open file limit of this process, which its nodes inherit, to the hard limit. Returns
/// the new limit.
pub fn raise_open_files() -> u64 {
    let limit = rustix::process::getrlimit(Resource::Nofile);
    let raised = Rlimit { current: limit.maximum, maximum: limit.maximum };
    let _ = rustix::process::setrlimit(Resource::Nofile, raised);
    rustix::process::getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX)
}
