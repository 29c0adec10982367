//! A cluster of one node in memory, for the tests of the broker and of the gateways.

pub mod orders;
pub mod tokens;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use kontiki_raft::Dialer;
use kontiki_state::catalog::{DiskId, FeatureRange, NodeSpec};
use kontiki_storage::id::NodeId;
use kontiki_storage::memory::MemoryEngine;
pub use kontiki_storage::memory::{Device, Disk};
use tokio::time::{Instant, sleep, timeout};
use tonic::transport::{Channel, Endpoint};

use crate::cluster::ProblemKind;
use crate::{Broker, BrokerConfig, Client, Listener, Options, Protocol, Session, access, cluster};

/// A dialer for a single-node cluster, which has no peers to connect to.
struct NoPeers;

impl Dialer for NoPeers {
    fn dial(&self, _: &str) -> Channel {
        Endpoint::from_static("http://127.0.0.1:1").connect_lazy()
    }
}

/// Returns the configuration of a test node. Its clock starts at `begin_ms` and follows tokio's.
pub fn start(disk: &Disk, begin_ms: i64) -> BrokerConfig {
    // A restarted node must not draw the same random numbers again.
    static STARTS: AtomicU64 = AtomicU64::new(0);
    crate::accounting::make_fatal();
    let first = (STARTS.fetch_add(1, Ordering::Relaxed) << 32) + 1;
    let mut options = Options::default();
    options.timers.topics_check_ms = 20;
    let (started, numbers, peer) = (Instant::now(), AtomicU64::new(first), "127.0.0.1:1");
    BrokerConfig {
        spec: NodeSpec {
            node: NodeId(1),
            disk: DiskId([0; 16]),
            peer_address: peer.to_owned(),
            client_address: "127.0.0.1:2".to_owned(),
            listeners: BTreeMap::new(),
            rack: None,
            labels: BTreeMap::new(),
            features: FeatureRange::THIS_RELEASE,
        },
        engine: MemoryEngine::open(disk),
        payloads: disk.open_payloads(),
        dialer: Arc::new(NoPeers),
        clock: Arc::new(move || begin_ms + started.elapsed().as_millis() as i64),
        random: Arc::new(move || u128::from(numbers.fetch_add(1, Ordering::SeqCst)).to_be_bytes()),
        fatal: Arc::new(|error| panic!("fatal: {error}")),
        probe: Arc::new(kontiki_raft::NoProbe),
        initial_members: BTreeMap::from([(NodeId(1), peer.to_owned())]),
        join: Vec::new(),
        options,
        cluster: cluster::Options {
            shards: 2,
            check_ms: 50,
            founding_wait_ms: 0,
            ..cluster::Options::default()
        },
        raft: kontiki_raft::Options::default(),
        access: access::Options::default(),
        sqs_account: access::policy::ACCOUNT_DEFAULT.to_owned(),
    }
}

/// Starts a node, and waits until it is ready.
///
/// # Panics
/// The node fails to start.
pub async fn run(start: BrokerConfig) -> Broker {
    TestNode::start(start).await.broker
}

/// A node under test. Each gateway's tests wrap it and add their protocol.
pub struct TestNode {
    /// The node's broker.
    pub broker: Broker,
}

impl TestNode {
    /// Starts a node and waits until it is ready.
    pub async fn start(start: BrokerConfig) -> Self {
        let node = Self::prepare(start).await;
        node.spawn();
        node.wait_until_ready().await;
        node
    }

    /// Opens a node's storage. The node joins no cluster before [`spawn`](Self::spawn).
    ///
    /// # Panics
    /// The broker fails to start.
    pub async fn prepare(start: BrokerConfig) -> Self {
        let started = Box::pin(Broker::start(start)).await;
        let (broker, committer) = started.expect("the test's options and disk are valid");
        tokio::spawn(committer.run());
        Self { broker }
    }

    /// Runs the broker in a background task.
    pub fn spawn(&self) {
        let broker = self.broker.clone();
        tokio::spawn(async move { broker.run().await.expect("the node can join its cluster") });
    }

    /// Waits until the node is ready, for at most a minute. Its health report is cached, and may
    /// predate the readiness, so this waits for a later one.
    pub async fn wait_until_ready(&self) {
        let is_stale = |problem: &cluster::Problem| problem.kind == ProblemKind::StaleCatalog;
        let is_reported = || !self.broker.overview().problems.iter().any(is_stale);
        let is_ready = async || self.broker.is_ready().is_ok() && is_reported();
        eventually("the node is ready", is_ready).await;
    }

    /// Returns an anonymous gRPC session, which has all permissions.
    pub fn session(&self) -> Session {
        self.broker.session(Listener::unnamed(Protocol::Grpc), Client::anonymous())
    }

    /// Creates a queue without the checks of a session, as a release without them did.
    ///
    /// # Panics
    /// The queue exists or is invalid.
    pub async fn create_queue_unchecked(&self, create: kontiki_queues::Create) {
        let queues = &self.broker.services.queues;
        let created = queues.create_queue(create, kontiki_topics::Locator::Balanced, |_| Ok(()));
        Box::pin(created).await.expect("the queue is new and valid");
    }

    /// Creates a user, without an audit entry. An empty `password` means no password.
    ///
    /// # Panics
    /// The user exists or is invalid.
    pub async fn create_user(&self, name: &str, password: &str, roles: &[&str]) {
        let (name, password) = (name.to_owned(), password.to_owned());
        let roles = roles.iter().map(|role| (*role).to_owned()).collect();
        let user = access::NewUser { name, password, roles, quota: None };
        self.broker.authenticator().create_user(user).await.expect("the user is new and valid");
    }
}

/// Returns options that require authentication, with the administrator `root` and the password
/// `correct horse`. Writes the administrator file to `directory`.
///
/// # Panics
/// The file cannot be written.
pub fn root_access(directory: &Path) -> access::Options {
    let path = directory.join("administrator");
    std::fs::write(&path, "root:correct horse\n").expect("the directory is writable");
    access::Options {
        enabled: true,
        administrator_file: Some(path),
        password_iterations: 4_096,
        ..Default::default()
    }
}

/// An audit file for one node; it is deleted with this value.
#[derive(Debug)]
pub struct AuditFile {
    path: PathBuf,
    /// Number of lines of the audit file that were already read.
    read: usize,
}

impl Default for AuditFile {
    fn default() -> Self {
        static NUMBER: AtomicU64 = AtomicU64::new(0);
        let number = NUMBER.fetch_add(1, Ordering::Relaxed);
        let name = format!("kontiki-audit-{}-{number}", std::process::id());
        let path = std::env::temp_dir().join(name);
        let _ = std::fs::remove_file(&path);
        Self { path, read: 0 }
    }
}

impl AuditFile {
    /// Returns node options that enable authentication and write the audit log to this file.
    pub fn options(&self) -> access::Options {
        let audit_file = Some(self.path.clone());
        access::Options {
            enabled: true,
            audit_file,
            password_iterations: 4_096,
            ..Default::default()
        }
    }

    /// Returns the entries since the last call, as `who protocol verb kind name outcome: detail`.
    ///
    /// # Panics
    /// A line is not a complete entry.
    pub fn take(&mut self, broker: &Broker) -> Vec<String> {
        // Another thread writes the audit file. Log a marker and wait for it, so that all earlier
        // entries have been written.
        let session = broker.session(Listener::unnamed(Protocol::Http), Client::anonymous());
        session.audit_change("marker", "", "");
        loop {
            let text = std::fs::read_to_string(&self.path).expect("the audit file exists");
            let lines: Vec<&str> = text.lines().skip(self.read).collect();
            let is_marker = |line: &&str| line.contains(r#""verb":"marker""#);
            if let Some(end) = lines.iter().position(is_marker) {
                self.read += end + 1;
                return lines[..end].iter().copied().map(summary).collect();
            }
            #[allow(clippy::disallowed_methods, reason = "the writer is a thread, not a task")]
            std::thread::sleep(Duration::from_millis(1));
        }
    }
}

fn summary(line: &str) -> String {
    let entry: serde_json::Value = serde_json::from_str(line).expect("each line is JSON");
    let field = |name: &str| entry[name].as_str().expect("each entry has all fields");
    let fields = ["who", "protocol", "verb", "kind", "name", "outcome"].map(field);
    format!("{}: {}", fields.join(" "), field("detail"))
}

impl Drop for AuditFile {
    fn drop(&mut self) {
        let _ = std::fs::remove_file(&self.path);
    }
}

/// Waits until a condition holds.
///
/// # Panics
/// The condition does not hold within a minute.
pub async fn eventually(description: &str, condition: impl AsyncFn() -> bool) {
    let waited = async {
        while !condition().await {
            sleep(Duration::from_millis(5)).await;
        }
    };
    timeout(Duration::from_secs(60), waited).await.expect(description);
}
