//! Three in-memory nodes, connected through TCP proxies that can stall or cut connections.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};

use kontiki_raft::Dialer;
use kontiki_state::catalog::FeatureRange;
use kontiki_storage::id::{NodeId, ShardId};
use kontiki_storage::memory::{Disk, MemoryEngine, MemoryPayloads};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio_stream::wrappers::TcpListenerStream;
use tonic::transport::{Channel, Endpoint, Server};

use super::node::{BEGIN_MS, TestNode, eventually, spec};
use crate::{Options, Start, cluster, testing};

/// The network state of a node, as its peers see it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum There {
    Yes,
    /// Like a paused process: connections are accepted and stay open, but carry no data.
    Silent,
    /// Open connections break, and new ones are closed immediately.
    No,
}

type Gate = watch::Receiver<There>;

pub(super) struct TestCluster {
    pub(super) nodes: BTreeMap<u32, TestNode>,
    gates: BTreeMap<u32, watch::Sender<There>>,
}

/// Dials each peer through the proxy for that pair of nodes. Maps peer to proxy address.
struct Through(HashMap<String, String>);

impl Dialer for Through {
    fn dial(&self, address: &str) -> Channel {
        let through = self.0.get(address).map_or(address, String::as_str);
        let through = format!("http://{through}");
        Endpoint::from_shared(through).expect("an address").connect_lazy()
    }
}

/// Starts three nodes, and waits until they are ready.
pub(super) async fn three(options: Options) -> TestCluster {
    let mut gates = BTreeMap::new();
    let mut listeners = BTreeMap::new();
    for node in 1..=3 {
        gates.insert(node, watch::channel(There::Yes).0);
        listeners.insert(node, TcpListener::bind("127.0.0.1:0").await.expect("a port"));
    }
    let address = |of: &TcpListener| of.local_addr().expect("the listener is bound").to_string();
    let members: BTreeMap<u32, String> =
        listeners.iter().map(|(node, listener)| (*node, address(listener))).collect();
    let mut nodes = BTreeMap::new();
    for (node, listener) in listeners {
        let mut through = HashMap::new();
        for (other, target) in members.iter().filter(|(other, _)| **other != node) {
            let between = TcpListener::bind("127.0.0.1:0").await.expect("a port");
            through.insert(target.clone(), address(&between));
            let ends = [gates[&node].subscribe(), gates[other].subscribe()];
            tokio::spawn(pass_on(between, target.clone(), ends));
        }
        nodes
            .insert(node, begin(node, &members, listener, Through(through), options.clone()).await);
    }
    for node in nodes.values() {
        eventually("the cluster is ready", || node.server.is_ready().is_ok()).await;
    }
    TestCluster { nodes, gates }
}

async fn begin(
    node: u32,
    members: &BTreeMap<u32, String>,
    listener: TcpListener,
    dialer: Through,
    mut options: Options,
) -> TestNode {
    options.timers.topics_check_ms = 20;
    let disk = Disk::new();
    let time_ms = Arc::new(AtomicI64::new(BEGIN_MS));
    let clock = Arc::clone(&time_ms);
    let numbers = AtomicU64::new(u64::from(node) << 32);
    let start = Start {
        spec: spec(node, &members[&node], FeatureRange::THIS_RELEASE),
        engine: MemoryEngine::open(&disk),
        payloads: MemoryPayloads::open(&disk, kontiki_storage::memory::Options::default()),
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
        raft: kontiki_raft::Options::default(),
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
async fn pass_on(listener: TcpListener, target: String, ends: [Gate; 2]) {
    while let Ok((from, _)) = listener.accept().await {
        if ends.iter().any(|end| *end.borrow() == There::No) {
            continue;
        }
        let Ok(to) = TcpStream::connect(&target).await else { continue };
        let ((from_in, from_out), (to_in, to_out)) = (from.into_split(), to.into_split());
        tokio::spawn(carry(from_in, to_out, ends.clone()));
        tokio::spawn(carry(to_in, from_out, ends.clone()));
    }
}

async fn carry(
    mut from: impl AsyncRead + Unpin,
    mut to: impl AsyncWrite + Unpin,
    [mut one, mut other]: [Gate; 2],
) {
    let mut bytes = vec![0; 64 << 10];
    let (mut first, mut second) = (one.clone(), other.clone());
    let carried = async {
        while let Ok(count @ 1..) = from.read(&mut bytes).await {
            for end in [&mut first, &mut second] {
                // The sender is dropped when the test ends.
                let _ = end.wait_for(|there| *there != There::Silent).await;
            }
            if to.write_all(&bytes[..count]).await.is_err() {
                return;
            }
        }
    };
    tokio::select! {
        () = carried => {}
        _ = one.wait_for(|there| *there == There::No) => {}
        _ = other.wait_for(|there| *there == There::No) => {}
    }
}

impl TestCluster {
    /// Stalls all traffic to and from a node, without closing its connections.
    pub(super) fn silence(&self, node: u32) {
        self.gates[&node].send_replace(There::Silent);
    }

    /// Makes a node unreachable.
    pub(super) fn cut(&self, node: u32) {
        self.gates[&node].send_replace(There::No);
    }

    /// Makes a node reachable again.
    pub(super) fn reach(&self, node: u32) {
        self.gates[&node].send_replace(There::Yes);
    }

    /// Returns the node that leads the shard of a topic's first partition, or of a queue.
    pub(super) fn leader(&self, topic: &str) -> u32 {
        let core = self.nodes[&1].server.node();
        let place = core.catalog.place(topic, 0).expect("the topic exists");
        core.router.leader(place.shard).expect("the shard has a leader").0
    }

    /// Returns a node that leads neither the topic nor the catalog.
    pub(super) fn follower(&self, topic: &str) -> &TestNode {
        let catalog = self.nodes[&1].server.node().router.leader(ShardId::CATALOG);
        let leaders = [Some(self.leader(topic)), catalog.map(|node| node.0)];
        let (_, node) = self
            .nodes
            .iter()
            .find(|(node, _)| !leaders.contains(&Some(**node)))
            .expect("at most two of three nodes lead");
        node
    }
}
