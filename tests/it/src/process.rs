//! One node of a test cluster: a `kontiki server` process that can be started, signaled and
//! restarted.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Read, Seek, SeekFrom};
use std::net::SocketAddrV4;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::Duration;

use rustix::process::{Pid, Resource, Rlimit, Signal};

use crate::{http, ports, wait};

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
#[must_use]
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
#[must_use]
pub fn own_binary() -> PathBuf {
    let test = std::env::current_exe().expect("the test's executable has a path");
    let profile = test.ancestors().nth(2).expect("a test is inside the target directory");
    profile.join("kontiki-under-test")
}

/// Returns the key file of all nodes, if the environment variable `TEST_ENCRYPTED` is set.
#[must_use]
pub fn key_file() -> Option<PathBuf> {
    let path = || Path::new(env!("CARGO_MANIFEST_DIR")).join("test-only.key");
    std::env::var_os("TEST_ENCRYPTED").map(|_| path())
}

/// The settings of a node that stay the same across restarts.
#[derive(Debug, Clone)]
pub struct NodeSpec {
    /// The node id, starting at 1.
    pub id: u32,
    /// The gRPC client address.
    pub client: SocketAddrV4,
    /// The address for connections from other nodes.
    pub peer: SocketAddrV4,
    /// The address of the HTTP endpoints.
    pub http: SocketAddrV4,
    /// The Kafka address.
    pub kafka: SocketAddrV4,
    /// The SQS address.
    pub sqs: SocketAddrV4,
    /// The AMQP address.
    pub amqp: SocketAddrV4,
    /// The address of the management API.
    pub management: SocketAddrV4,
    /// The data directory.
    pub data: PathBuf,
    /// The file that collects standard output and standard error across restarts.
    pub log: PathBuf,
    /// If set, a private tmpfs of this size is mounted at the data directory.
    pub disk_bytes: Option<u64>,
    /// If set, the node's hard `RLIMIT_NOFILE`. Otherwise it inherits the test's limit.
    pub open_files_max: Option<u32>,
}

impl NodeSpec {
    /// Creates a spec with newly reserved ports and with files under `directory`.
    #[must_use]
    pub fn new(id: u32, directory: &Path) -> Self {
        Self {
            id,
            client: ports::free(),
            peer: ports::free(),
            http: ports::free(),
            kafka: ports::free(),
            sqs: ports::free(),
            amqp: ports::free(),
            management: ports::free(),
            data: directory.join(format!("node-{id}")),
            log: directory.join(format!("node-{id}.log")),
            disk_bytes: None,
            open_files_max: None,
        }
    }
}

/// A node and its process, if it has been started.
#[derive(Debug)]
pub struct Node {
    /// The settings that stay the same across restarts.
    pub spec: NodeSpec,
    /// Additional environment variables for the next start.
    pub environment: Vec<(&'static str, String)>,
    arguments: Vec<String>,
    child: Option<Child>,
}

impl Node {
    /// Creates a node without starting it. `config` is the text of its configuration file, if any.
    ///
    /// # Panics
    /// Panics if the configuration file cannot be written.
    #[must_use]
    pub fn new(spec: NodeSpec, members: &str, config: Option<&str>) -> Self {
        let mut arguments = vec![
            "server".to_owned(),
            format!("--node-id={}", spec.id),
            format!("--data-dir={}", spec.data.display()),
            format!("--client-listen={}", spec.client),
            format!("--peer-listen={}", spec.peer),
            format!("--http-listen={}", spec.http),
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
        Self { spec, environment: Vec::new(), arguments, child: None }
    }

    /// Starts the process without waiting for it to be ready.
    ///
    /// # Panics
    /// Panics if the process cannot be started or is already running.
    pub fn start(&mut self) {
        assert!(self.child.is_none(), "node {} is already running", self.spec.id);
        fs::create_dir_all(&self.spec.data).expect("the data directory can be created");
        let log = OpenOptions::new().create(true).append(true).open(&self.spec.log);
        let log = log.expect("the log can be opened");
        let has_fault = self.environment.iter().any(|(name, _)| *name == PANIC_ON);
        let program = if has_fault { own_binary() } else { binary() };
        let mut command = match self.spec.disk_bytes {
            None => Command::new(program),
            Some(bytes) => on_small_disk(bytes, &self.spec.data, &program),
        };
        if let Some(limit) = self.spec.open_files_max {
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
        command.args(&self.arguments).envs(self.environment.iter().cloned());
        command.stdin(Stdio::null());
        command.stdout(log.try_clone().expect("the file descriptor can be duplicated")).stderr(log);
        let child = command.spawn().unwrap_or_else(|e| panic!("{command:?}: {e}"));
        self.child = Some(child);
    }

    /// Whether the node's process exists. A process paused by a signal counts as running.
    pub fn is_running(&mut self) -> bool {
        let Some(child) = &mut self.child else { return false };
        matches!(child.try_wait(), Ok(None))
    }

    /// Returns the process id.
    ///
    /// # Panics
    /// Panics if the node has not been started.
    #[must_use]
    pub fn pid(&self) -> Pid {
        let child = self.child.as_ref().expect("the node was started");
        Pid::from_child(child)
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
        let Some(mut child) = self.child.take() else { return };
        // SIGKILL also terminates a process that is paused by SIGSTOP.
        let _ = child.kill();
        let _ = child.wait();
    }

    /// Sends SIGTERM and waits for the process to exit.
    ///
    /// # Panics
    /// Panics if the process does not exit within a minute.
    pub async fn terminate(&mut self) -> ExitStatus {
        self.signal(Signal::TERM);
        let status = self.wait_for_exit().await;
        self.child = None;
        status
    }

    /// Waits for the process to exit on its own.
    ///
    /// # Panics
    /// Panics if the process does not exit within a minute.
    pub async fn wait_for_exit(&mut self) -> ExitStatus {
        let id = self.spec.id;
        let child = self.child.as_mut().expect("the node was started");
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
        let start = tokio::time::Instant::now();
        loop {
            let reason = match http::get(self.spec.http, "/readyz").await {
                Ok((200, _)) => return,
                Ok((status, body)) => format!("/readyz returned {status}: {body}"),
                Err(reason) => reason,
            };
            let id = self.spec.id;
            assert!(self.is_running(), "node {id} exited:\n{}", self.log_tail());
            let waited = start.elapsed();
            assert!(waited < wait::TIMEOUT, "node {id} not ready: {reason}\n{}", self.log_tail());
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }

    /// Returns the last 4 KiB of the node's log.
    #[must_use]
    pub fn log_tail(&self) -> String {
        const BYTES_MAX: u64 = 4_096;
        let read = || -> io::Result<String> {
            let mut file = File::open(&self.spec.log)?;
            let length = file.metadata()?.len();
            file.seek(SeekFrom::Start(length.saturating_sub(BYTES_MAX)))?;
            let mut end = Vec::new();
            file.read_to_end(&mut end)?;
            Ok(String::from_utf8_lossy(&end).into_owned())
        };
        read().unwrap_or_else(|e| format!("{}: {e}", self.spec.log.display()))
    }

    /// Returns a path through which the test can access the data directory. A private tmpfs is only
    /// reachable through `/proc/<pid>/root`.
    #[must_use]
    pub fn visible_data(&self) -> PathBuf {
        match self.spec.disk_bytes {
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
    #[must_use]
    pub fn resident_bytes(&self) -> u64 {
        let path = format!("/proc/{}/status", self.pid().as_raw_nonzero());
        let status = fs::read_to_string(path).expect("the process is running");
        let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"));
        let kib = line.and_then(|line| line.trim().strip_suffix(" kB"));
        kib.and_then(|kib| kib.parse::<u64>().ok()).expect("VmRSS is in kB") * 1024
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        self.kill();
    }
}

/// Returns a command that runs `program` with a tmpfs of `bytes` mounted at `data`, in a private
/// mount namespace. It needs no privileges if user namespaces are enabled.
#[must_use]
pub fn on_small_disk(bytes: u64, data: &Path, program: &Path) -> Command {
    let mut command = Command::new("unshare");
    command.args(["--user", "--map-root-user", "--mount", "--propagation", "private"]);
    let script = "mount -t tmpfs -o size=\"$1\" kontiki \"$2\" && shift 2 && exec \"$@\"";
    command.args(["sh", "-c", script, "sh", &bytes.to_string()]).arg(data).arg(program);
    command
}

/// Whether this machine supports [`NodeSpec::disk_bytes`].
#[must_use]
pub fn supports_small_disks() -> bool {
    let mut command = on_small_disk(1 << 20, &std::env::temp_dir(), Path::new("true"));
    command.stdout(Stdio::null()).stderr(Stdio::null());
    command.status().is_ok_and(|status| status.success())
}

/// Raises the open file limit of this process, which its nodes inherit, to the hard limit. Returns
/// the new limit.
#[must_use]
pub fn raise_open_files() -> u64 {
    let limit = rustix::process::getrlimit(Resource::Nofile);
    let raised = Rlimit { current: limit.maximum, maximum: limit.maximum };
    let _ = rustix::process::setrlimit(Resource::Nofile, raised);
    rustix::process::getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX)
}
