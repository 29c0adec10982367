//! Three in-memory nodes, connected through TCP proxies that can stall or cut connections.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};

use kontiki_raft::Dialer;
use kontiki_state::catalog::FeatureRange;
use kontiki_storage::id::{NodeId, ShardId};
use kontiki_storage::memory::{Disk, MemoryEngine};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio_stream::wrappers::TcpListenerStream;
use tonic::transport::{Channel, Endpoint, Server};

use super::node::{BEGIN_MS, TestNode, eventually, spec};
use crate::{BrokerConfig, FeatureLevel, Options, cluster, testing};

/// The network state of a node, as its peers see it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum LinkState {
    Up,
    /// Like a paused process: connections are accepted and stay open, but carry no data.
    Stalled,
    /// The node's requests arrive, but the responses to them do not.
    ResponsesStalled,
    /// Open connections break, and new ones are closed immediately.
    Down,
}

type LinkWatch = watch::Receiver<LinkState>;

pub(super) struct TestCluster {
    pub(super) nodes: BTreeMap<u32, TestNode>,
    links: BTreeMap<u32, watch::Sender<LinkState>>,
}

/// Connects to other nodes through test proxies. Maps each node's address to its proxy's address.
struct ProxyDialer(HashMap<String, String>);

impl Dialer for ProxyDialer {
    fn dial(&self, address: &str) -> Channel {
        let proxy = self.0.get(address).map_or(address, String::as_str);
        let proxy = format!("http://{proxy}");
        Endpoint::from_shared(proxy).expect("an address").connect_lazy()
    }
}

/// Starts three nodes, and waits until they are ready.
pub(super) async fn three_nodes(options: Options) -> TestCluster {
    three_nodes_at(FeatureLevel::NEWEST, options).await
}

/// Like [`three_nodes`], for a release whose newest feature level is `level`.
pub(super) async fn three_nodes_at(level: FeatureLevel, options: Options) -> TestCluster {
    three_nodes_with(level, options, &kontiki_raft::Options::default()).await
}

/// Like [`three_nodes_at`], with Raft settings.
pub(super) async fn three_nodes_with(
    level: FeatureLevel,
    options: Options,
    raft: &kontiki_raft::Options,
) -> TestCluster {
    let mut links = BTreeMap::new();
    let mut listeners = BTreeMap::new();
    for node in 1..=3 {
        links.insert(node, watch::channel(LinkState::Up).0);
        listeners.insert(node, TcpListener::bind("127.0.0.1:0").await.expect("a port"));
    }
    let address = |of: &TcpListener| of.local_addr().expect("the listener is bound").to_string();
    let members: BTreeMap<u32, String> =
        listeners.iter().map(|(node, listener)| (*node, address(listener))).collect();
    let mut nodes = BTreeMap::new();
    for (node, listener) in listeners {
        let mut proxy = HashMap::new();
        for (other, target) in members.iter().filter(|(other, _)| **other != node) {
            let proxy_listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
            proxy.insert(target.clone(), address(&proxy_listener));
            let ends = [links[&node].subscribe(), links[other].subscribe()];
            tokio::spawn(run_proxy(proxy_listener, target.clone(), ends));
        }
        let (dialer, options) = (ProxyDialer(proxy), options.clone());
        let started = start_node(node, &members, listener, dialer, options, raft.clone(), level);
        nodes.insert(node, started.await);
    }
    for node in nodes.values() {
        eventually("the cluster is ready", || node.broker.is_ready().is_ok()).await;
        // A shard serves before its leader has reported its voters, but it cannot move yet.
        let catalog = &node.broker.node().catalog;
        let is_reported = || catalog.read(|it| it.placements().all(|shard| shard.initialized));
        eventually("all shards have reported their voters", is_reported).await;
    }
    TestCluster { nodes, links }
}

async fn start_node(
    node: u32,
    members: &BTreeMap<u32, String>,
    listener: TcpListener,
    dialer: ProxyDialer,
    mut options: Options,
    raft: kontiki_raft::Options,
    newest: FeatureLevel,
) -> TestNode {
    options.timers.topics_check_ms = 20;
    let disk = Disk::new();
    let time_ms = Arc::new(AtomicI64::new(BEGIN_MS));
    let clock = Arc::clone(&time_ms);
    // A restarted node must not draw the same random numbers again.
    static STARTS: AtomicU64 = AtomicU64::new(1);
    let numbers = AtomicU64::new(STARTS.fetch_add(1, Ordering::Relaxed) << 32);
    let start = BrokerConfig {
        spec: spec(node, &members[&node], FeatureRange { newest, ..FeatureRange::THIS_RELEASE }),
        engine: MemoryEngine::open(&disk),
        payloads: disk.open_payloads(),
        dialer: Arc::new(dialer),
        clock: Arc::new(move || clock.load(Ordering::SeqCst)),
        random: Arc::new(move || u128::from(numbers.fetch_add(1, Ordering::SeqCst)).to_be_bytes()),
        fatal: Arc::new(|error| panic!("fatal: {error}")),
        probe: Arc::new(kontiki_raft::NoProbe),
        initial_members: members.iter().map(|(id, at)| (NodeId(*id), at.clone())).collect(),
        join: Vec::new(),
        options,
        cluster: cluster::Options {
            shards: 3,
            check_ms: 50,
            founding_wait_ms: 0,
            ..cluster::Options::default()
        },
        raft,
        sqs_account: kontiki_access::policy::ACCOUNT_DEFAULT.to_owned(),
        access: kontiki_access::Options::default(),
    };
    let base = testing::TestNode::prepare(start).await;
    let server = Server::builder()
        .add_service(base.broker.raft_service())
        .add_service(base.broker.peer_service())
        .serve_with_incoming(TcpListenerStream::new(listener));
    tokio::spawn(server);
    base.spawn();
    TestNode::new(base, disk, time_ms)
}

/// Proxies connections to `target` while neither end is down.
async fn run_proxy(listener: TcpListener, target: String, ends: [LinkWatch; 2]) {
    while let Ok((from, _)) = listener.accept().await {
        if ends.iter().any(|end| *end.borrow() == LinkState::Down) {
            continue;
        }
        let Ok(to) = TcpStream::connect(&target).await else { continue };
        let ((from_in, from_out), (to_in, to_out)) = (from.into_split(), to.into_split());
        tokio::spawn(relay(from_in, to_out, ends.clone(), false));
        tokio::spawn(relay(to_in, from_out, ends.clone(), true));
    }
}

async fn relay(
    mut from: impl AsyncRead + Unpin,
    mut to: impl AsyncWrite + Unpin,
    [mut one, mut other]: [LinkWatch; 2],
    is_response: bool,
) {
    let mut bytes = vec![0; 64 << 10];
    let (mut first, mut second) = (one.clone(), other.clone());
    let relaying = async {
        while let Ok(count @ 1..) = from.read(&mut bytes).await {
            if is_response {
                let _ = first.wait_for(|state| *state != LinkState::ResponsesStalled).await;
            }
            for end in [&mut first, &mut second] {
                // Waiting fails only when the test ends and drops the watch channel's sender.
                let _ = end
                    .wait_for(|state| !matches!(state, LinkState::Stalled | LinkState::Down))
                    .await;
            }
            if to.write_all(&bytes[..count]).await.is_err() {
                return;
            }
        }
    };
    tokio::select! {
        () = relaying => {}
        _ = one.wait_for(|state| *state == LinkState::Down) => {}
        _ = other.wait_for(|state| *state == LinkState::Down) => {}
    }
}

impl TestCluster {
    /// Stalls all traffic to and from a node, without closing its connections.
    pub(super) fn stall(&self, node: u32) {
        self.links[&node].send_replace(LinkState::Stalled);
    }

    /// Stalls the responses to a node's requests. It still receives the requests of other nodes.
    pub(super) fn stall_responses(&self, node: u32) {
        self.links[&node].send_replace(LinkState::ResponsesStalled);
    }

    /// Makes a node unreachable.
    pub(super) fn cut(&self, node: u32) {
        self.links[&node].send_replace(LinkState::Down);
    }

    /// Makes a node reachable again.
    pub(super) fn heal(&self, node: u32) {
        self.links[&node].send_replace(LinkState::Up);
    }

    /// Returns the node that leads the shard of a topic's first partition, or of a queue.
    pub(super) fn leader(&self, topic: &str) -> u32 {
        let core = self.nodes[&1].broker.node();
        let location = core.catalog.locate(topic, 0).expect("the topic exists");
        core.router.leader(location.shard).expect("the shard has a leader").0
    }

    /// Returns a node that leads neither the topic nor the catalog.
    pub(super) fn follower(&self, topic: &str) -> &TestNode {
        let catalog = self.nodes[&1].broker.node().router.leader(ShardId::CATALOG);
        let leaders = [Some(self.leader(topic)), catalog.map(|node| node.0)];
        let (_, node) = self
            .nodes
            .iter()
            .find(|(node, _)| !leaders.contains(&Some(**node)))
            .expect("at most two of three nodes lead");
        node
    }
}
