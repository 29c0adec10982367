//! A node in memory with its management API, and users.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use kontiki_amqp::Registry;
use kontiki_broker::access::{NewUser, Options as AccessOptions};
use kontiki_broker::{Broker, Client, Listener, Options, Protocol, Session, Start, cluster};
use kontiki_domain::catalog::{DiskId, FeatureRange, NodeSpec};
use kontiki_gateway::accept::{AcceptOptions, Acceptor};
use kontiki_gateway::connections::Connections;
use kontiki_raft::Dialer;
use kontiki_storage::id::NodeId;
use kontiki_storage::memory::{Disk, MemoryEngine, MemoryPayloads};
use serde_json::Value;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::sync::watch;
use tonic::transport::{Channel, Endpoint};

pub(super) const ROOT: &str = "root:correct horse";

/// No other node is there.
struct Nowhere;

impl Dialer for Nowhere {
    fn dial(&self, _: &str) -> Channel {
        Endpoint::from_static("http://127.0.0.1:1").connect_lazy()
    }
}

pub(super) struct TestNode {
    pub(super) address: SocketAddr,
    pub(super) broker: Broker,
    /// Of somebody who may do everything.
    pub(super) session: Session,
    _stop: watch::Sender<bool>,
}

/// A node that is ready.
pub(super) async fn node() -> TestNode {
    let (disk, numbers) = (Disk::new(), AtomicU64::new(1));
    let address = "127.0.0.1:1".to_owned();
    let spec = NodeSpec {
        node: NodeId(1),
        disk: DiskId([0; 16]),
        peer_address: address.clone(),
        client_address: "127.0.0.1:2".to_owned(),
        listeners: BTreeMap::new(),
        rack: None,
        labels: BTreeMap::new(),
        features: FeatureRange::THIS_RELEASE,
    };
    let (broker, committer) = Broker::start(Start {
        spec,
        engine: MemoryEngine::open(&disk),
        payloads: MemoryPayloads::open(&disk, kontiki_storage::memory::Options::default()),
        dialer: Arc::new(Nowhere),
        clock: Arc::new(|| 1_700_000_000_000),
        random: Arc::new(move || u128::from(numbers.fetch_add(1, Ordering::SeqCst)).to_be_bytes()),
        fatal: Arc::new(|error| panic!("fatal: {error}")),
        probe: Arc::new(kontiki_raft::NoProbe),
        initial_members: BTreeMap::from([(NodeId(1), address)]),
        join: Vec::new(),
        options: Options::default(),
        cluster: cluster::Options { shards: 2, check_ms: 50, ..cluster::Options::default() },
        raft: kontiki_raft::Options::default(),
        access: AccessOptions {
            enabled: true,
            password_iterations: 4_096,
            ..AccessOptions::default()
        },
    })
    .await
    .expect("it starts");
    tokio::spawn(committer.run());
    let running = broker.clone();
    tokio::spawn(async move { running.run().await.expect("it runs") });
    let ready = broker.clone();
    eventually("the node is ready", async || ready.is_ready().is_ok()).await;
    let session = broker.session(Listener::own(Protocol::Grpc), Client::anonymous());
    let (name, password) = ROOT.split_once(':').unwrap();
    let roles = vec!["administrator".to_owned()];
    session
        .create_user(NewUser { name: name.into(), password: password.into(), roles, quota: None })
        .await
        .unwrap();
    let limits = AcceptOptions::new(128, 60_000);
    let acceptor =
        Acceptor::bind("api", "127.0.0.1:0", limits, Connections::default()).await.unwrap();
    let (address, served) = (acceptor.address().unwrap(), broker.clone());
    let (stop, stopped) = watch::channel(false);
    let options = crate::Options { request_bytes_max: 64 << 10, ..crate::Options::default() };
    tokio::spawn(async move {
        crate::serve(served, &options, None, acceptor, Registry::default(), [].into(), stopped)
            .await;
    });
    TestNode { address, broker, session, _stop: stop }
}

impl TestNode {
    /// Status and body of the answer to a request such as `GET queues`.
    pub(super) async fn ask(
        &self,
        login: &str,
        request: &str,
        body: impl ToString,
    ) -> (u16, Value) {
        let header = format!("Authorization: Basic {}", STANDARD.encode(login));
        self.send(&header, request, &body.to_string()).await
    }

    pub(super) async fn send(&self, header: &str, request: &str, body: &str) -> (u16, Value) {
        let (request, length) = (request.replace(' ', " /api/"), body.len());
        let head = format!("{header}\r\nConnection: close\r\nContent-Length: {length}");
        let mut stream = TcpStream::connect(self.address).await.unwrap();
        stream
            .write_all(format!("{request} HTTP/1.1\r\n{head}\r\n\r\n{body}").as_bytes())
            .await
            .unwrap();
        let mut answer = String::new();
        stream.read_to_string(&mut answer).await.unwrap();
        let (_, body) = answer.split_once("\r\n\r\n").unwrap();
        (answer[9..12].parse().unwrap(), serde_json::from_str(body).unwrap_or_default())
    }

    pub(super) async fn setting(&self, queue: &str, name: &str) -> String {
        self.session.describe_queue(queue).await.unwrap().settings[name].clone()
    }
}

/// Looks until it is so.
pub(super) async fn eventually(what: &str, is_so: impl AsyncFn() -> bool) {
    let looked = async {
        while !is_so().await {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(60), looked).await.expect(what);
}
