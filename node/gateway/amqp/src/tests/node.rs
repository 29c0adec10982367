//! A node on tokio's clock, so that tests with a paused one wait for nothing.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use kontiki_broker::{Broker, Listener, Protocol, Session, Start, access, cluster};
use kontiki_domain::catalog::{DiskId, FeatureRange, NodeSpec};
use kontiki_gateway::line::Line;
use kontiki_raft::Dialer;
use kontiki_storage::id::NodeId;
use kontiki_storage::memory::{Disk, MemoryEngine, MemoryPayloads};
use tonic::transport::{Channel, Endpoint};

use super::client::Client;
use crate::{Gateway, Options, Registry, serve_connection};

/// No other node is there.
struct Nowhere;

impl Dialer for Nowhere {
    fn dial(&self, _: &str) -> Channel {
        Endpoint::from_static("http://127.0.0.1:1").connect_lazy()
    }
}

async fn broker(mut options: kontiki_broker::Options, access: access::Options) -> Broker {
    options.timers.topics_check_ms = 20;
    let (disk, numbers) = (Disk::new(), AtomicU64::new(1));
    let began = tokio::time::Instant::now();
    let peer = "127.0.0.1:1".to_owned();
    let start = Start {
        spec: NodeSpec {
            node: NodeId(1),
            disk: DiskId([0; 16]),
            peer_address: peer.clone(),
            client_address: "127.0.0.1:2".to_owned(),
            listeners: BTreeMap::new(),
            rack: Some("a".to_owned()),
            labels: BTreeMap::new(),
            features: FeatureRange::THIS_RELEASE,
        },
        engine: MemoryEngine::open(&disk),
        payloads: MemoryPayloads::open(&disk, kontiki_storage::memory::Options::default()),
        dialer: Arc::new(Nowhere),
        clock: Arc::new(move || 1_800_000_000_000 + began.elapsed().as_millis() as i64),
        random: Arc::new(move || u128::from(numbers.fetch_add(1, Ordering::SeqCst)).to_be_bytes()),
        fatal: Arc::new(|error| panic!("fatal: {error}")),
        probe: Arc::new(kontiki_raft::NoProbe),
        initial_members: BTreeMap::from([(NodeId(1), peer)]),
        join: Vec::new(),
        options,
        cluster: cluster::Options { shards: 2, check_ms: 50, ..cluster::Options::default() },
        raft: kontiki_raft::Options::default(),
        access,
    };
    let (broker, committer) = Broker::start(start).await.expect("it starts");
    tokio::spawn(committer.run());
    let running = broker.clone();
    tokio::spawn(async move { running.run().await.expect("it runs") });
    let ready = async {
        while broker.is_ready().is_err() {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(60), ready).await.expect("the node is ready");
    broker
}

pub(super) struct TestNode(pub(super) Arc<Gateway>);

impl TestNode {
    pub(super) async fn start() -> Self {
        Self::with(Options::default(), access::Options::default()).await
    }

    pub(super) async fn with(options: Options, access: access::Options) -> Self {
        let broker = broker(kontiki_broker::Options::default(), access).await;
        Self(Gateway::new(broker, &options, None, Registry::default()))
    }

    /// Somebody who speaks another protocol.
    pub(super) fn session(&self) -> Session {
        self.0.broker.session(Listener::own(Protocol::Grpc), kontiki_broker::Client::anonymous())
    }

    /// A connection on which nothing has been said.
    pub(super) fn dial(&self) -> Client {
        let (ours, theirs) = tokio::io::duplex(64 << 10);
        tokio::spawn(serve_connection(Arc::clone(&self.0), theirs, Line::default()));
        Client::new(ours)
    }

    /// A connection with channel 1 open, and the queue `q` declared.
    pub(super) async fn connect(&self) -> Client {
        let mut client = self.dial();
        client.log_in("PLAIN", b"\0guest\0guest").await;
        client.tune("/", 0).await;
        client.next().await;
        client.open(1).await;
        client.declare("q", &[]).await;
        client
    }
}
