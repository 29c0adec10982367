//! One node: the production components on a simulated disk, network and clock.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use futures_util::{Stream, StreamExt as _};
use kontiki_amqp::{Gateway, Registry, serve_connection};
use kontiki_broker::{Broker, Start};
use kontiki_gateway::line::Line;
use kontiki_raft::Dialer;
use kontiki_state::catalog::{DiskId, FeatureRange, NodeSpec};
use kontiki_storage::id::{NodeId, ReplicaId, ShardId};
use kontiki_storage::memory::{Device, Disk, MemoryEngine, MemoryPayloads};
use tonic::transport::{Channel, Endpoint, Server};

use super::Addresses;
use super::clock::NodeClock;
use super::net::{Connector, Traced, listen};
use crate::check::{Deed, Probe};
use crate::entropy::fork;
use crate::profile::Shape;
use crate::trace::{Event, Trace};

/// Port for gRPC clients.
pub const CLIENT_PORT: u16 = 9640;
/// Port for AMQP clients.
pub const AMQP_PORT: u16 = 5672;
/// Port for other nodes.
pub const PEER_PORT: u16 = 9641;

/// Returns the name of a node's host.
pub fn host(node: u32) -> String {
    format!("n{node}")
}

/// Events reported by the replicas of all nodes.
pub type Probes = Arc<Mutex<Vec<Probe>>>;

/// The harness's state for one node, which persists across restarts of the node's process.
pub struct Node {
    /// The node ID.
    pub id: u32,
    /// The node's clock.
    pub clock: NodeClock,
    /// The fatal error that the node has reported; the harness then stops the process.
    fate: Mutex<Option<String>>,
    /// The broker of the running process.
    broker: Mutex<Option<Broker>>,
    disk: Mutex<Disk>,
    lives: AtomicU64,
    /// Time for which the node serves peers at its next start before it opens its replicas.
    opening_ms: AtomicU64,
    shape: Arc<Shape>,
    addresses: Addresses,
    founders: Vec<u32>,
    join: Vec<String>,
    trace: Trace,
    probes: Probes,
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl Node {
    /// Creates a node that either bootstraps a cluster with the other initial nodes or joins one.
    pub fn new(
        id: u32,
        shape: &Arc<Shape>,
        founds: bool,
        trace: &Trace,
        probes: &Probes,
        addresses: &Addresses,
    ) -> Self {
        let (founders, join) = if founds {
            ((1..=shape.founders).collect(), Vec::new())
        } else {
            let others = (1..=shape.nodes).filter(|other| *other != id);
            (Vec::new(), others.map(|other| addresses.advertised(other)).collect())
        };
        let node = Self {
            id,
            clock: NodeClock::new(trace.clone()),
            fate: Mutex::default(),
            broker: Mutex::default(),
            disk: Mutex::default(),
            lives: AtomicU64::new(0),
            opening_ms: AtomicU64::new(0),
            shape: Arc::clone(shape),
            addresses: addresses.clone(),
            founders,
            join,
            trace: trace.clone(),
            probes: Arc::clone(probes),
        };
        node.replace_disk();
        node
    }

    /// Returns the node's disk.
    pub fn disk(&self) -> Disk {
        lock(&self.disk).clone()
    }

    /// Replaces the disk with an empty one. The node must be stopped.
    pub fn replace_disk(&self) {
        self.set_disk(Disk::new());
    }

    /// Replaces the disk. The node must be stopped.
    pub fn set_disk(&self, disk: Disk) {
        *lock(&self.disk) = disk;
        self.set_sync_ms(self.shape.sync_ms);
    }

    /// Sets the duration of disk syncs.
    pub fn set_sync_ms(&self, ms: u64) {
        let faults = self.disk().faults();
        for device in [Device::Rows, Device::Payloads] {
            faults.set_sync_delay(device, Duration::from_millis(ms));
        }
    }

    /// Makes disk syncs hang, or lets the hanging ones complete.
    pub fn set_stalled(&self, stalled: bool) {
        let faults = self.disk().faults();
        for device in [Device::Rows, Device::Payloads] {
            faults.set_stalled(device, stalled);
        }
    }

    /// Delays opening the replicas at the node's next start. Without this, opening takes no
    /// simulated time.
    pub fn delay_next_opening(&self, ms: u64) {
        self.opening_ms.store(ms, Ordering::Relaxed);
    }

    /// Returns the broker if the node is running.
    pub fn broker(&self) -> Option<Broker> {
        lock(&self.broker).clone()
    }

    /// Takes the fatal error that the node has reported, if any.
    pub fn take_fate(&self) -> Option<String> {
        lock(&self.fate).take()
    }

    /// Drops the broker and the fatal error of a stopped process.
    pub fn forget(&self) {
        lock(&self.broker).take();
        lock(&self.fate).take();
    }

    /// Runs the node's process. After a fatal error, records it and waits for the harness to stop
    /// the process.
    pub async fn live(self: Arc<Self>) -> turmoil::Result {
        if let Err(why) = Box::pin(self.run()).await {
            lock(&self.fate).get_or_insert(why);
        }
        std::future::pending().await
    }

    async fn run(self: &Arc<Self>) -> Result<(), String> {
        let life = self.lives.fetch_add(1, Ordering::Relaxed);
        let (broker, committer) =
            Broker::start(self.start(life)).await.map_err(|e| e.to_string())?;
        tokio::spawn(committer.run());
        let peers = kontiki_grpc::peer_routes(&broker);
        let grpc = kontiki_grpc::Options {
            keepalive_interval_ms: 2_000,
            keepalive_timeout_ms: 1_000,
            ..kontiki_grpc::Options::default()
        };
        let clients = kontiki_grpc::routes(broker.clone(), &grpc, None);
        let mut for_peers = Server::builder()
            .initial_stream_window_size(self.shape.peer_window_bytes)
            .initial_connection_window_size(16 << 20)
            .http2_keepalive_interval(Some(KEEPALIVE))
            .http2_keepalive_timeout(Some(KEEPALIVE));
        let mut for_clients = kontiki_grpc::configure(Server::builder(), &grpc);
        let name = host(self.id);
        let incoming = |port| listen(&name, port, self.trace.clone());
        let peers_in = incoming(PEER_PORT).await.map_err(|error| error.to_string())?;
        let clients_in = incoming(CLIENT_PORT).await.map_err(|error| error.to_string())?;
        let amqp_in = incoming(AMQP_PORT).await.map_err(|error| error.to_string())?;
        *lock(&self.broker) = Some(broker.clone());
        let text = |error: tonic::transport::Error| error.to_string();
        let opening_ms = self.opening_ms.swap(0, Ordering::Relaxed);
        let run = async {
            if opening_ms > 0 {
                tokio::time::sleep(Duration::from_millis(opening_ms)).await;
            }
            broker.run().await
        };
        tokio::select! {
            biased;
            ended = run => match ended {
                Ok(()) => Err("the broker exited unexpectedly".to_owned()),
                Err(error) => Err(error.to_string()),
            },
            ended = for_peers.add_routes(peers).serve_with_incoming(peers_in) => {
                ended.map_err(text)
            }
            ended = for_clients.add_routes(clients).serve_with_incoming(clients_in) => {
                ended.map_err(text)
            }
            () = serve_amqp(broker.clone(), amqp_in) => Err("the AMQP listener exited \
                 unexpectedly".to_owned()),
        }
    }

    fn start(self: &Arc<Self>, life: u64) -> Start {
        let disk = self.disk();
        let (clock, doomed) = (self.clock.clone(), Arc::clone(self));
        let stream = fork(self.shape.seed, &format!("node {} life {life}", self.id));
        let drawn = AtomicU64::new(0);
        let random = move || {
            let draw = drawn.fetch_add(1, Ordering::Relaxed);
            let half = |which: &str| fork(stream ^ draw, which);
            (u128::from(half("high")) << 64 | u128::from(half("low"))).to_be_bytes()
        };
        let options = kontiki_storage::memory::Options { segment_bytes: self.shape.segment_bytes };
        let connector = Connector::new(&host(self.id), self.trace.clone());
        let founders = self.founders.iter().map(|id| (NodeId(*id), self.addresses.advertised(*id)));
        Start {
            spec: self.spec(),
            engine: MemoryEngine::open(&disk),
            payloads: MemoryPayloads::open(&disk, options),
            dialer: Arc::new(Peers::new(connector.with_addresses(self.addresses.clone()))),
            clock: Arc::new(move || clock.now_ms()),
            random: Arc::new(random),
            fatal: Arc::new(move |error| {
                lock(&doomed.fate).get_or_insert_with(|| error.to_string());
            }),
            probe: Arc::new(NodeProbe(Arc::clone(self))),
            initial_members: founders.collect(),
            join: self.join.clone(),
            options: self.shape.broker.clone(),
            cluster: self.shape.cluster.clone(),
            raft: self.shape.raft.clone(),
            access: kontiki_broker::access::Options::default(),
        }
    }

    fn spec(&self) -> NodeSpec {
        NodeSpec {
            node: NodeId(self.id),
            disk: DiskId([0; 16]),
            peer_address: self.addresses.advertised(self.id),
            client_address: format!("{}:{CLIENT_PORT}", host(self.id)),
            listeners: BTreeMap::new(),
            rack: None,
            labels: BTreeMap::new(),
            features: FeatureRange::THIS_RELEASE,
        }
    }
}

async fn serve_amqp(broker: Broker, incoming: impl Stream<Item = std::io::Result<Traced>>) {
    // Use the shortest leases, so that they are renewed and expire many times in a run.
    let options = kontiki_amqp::Options { lease_ms: 3_000, ..kontiki_amqp::Options::default() };
    let gateway = Gateway::new(broker, &options, None, Registry::default());
    let mut incoming = std::pin::pin!(incoming);
    while let Some(accepted) = incoming.next().await {
        if let Ok(stream) = accepted {
            tokio::spawn(serve_connection(Arc::clone(&gateway), stream, Line::default()));
        }
    }
}

const KEEPALIVE: Duration = Duration::from_millis(500);

/// Dials other nodes with one channel per address, as in production.
struct Peers {
    connector: Connector,
    channels: Mutex<BTreeMap<String, Channel>>,
}

impl Peers {
    fn new(connector: Connector) -> Self {
        Self { connector, channels: Mutex::default() }
    }

    fn channel(&self, address: &str) -> Channel {
        let endpoint = Endpoint::from_shared(format!("http://{address}"))
            .expect("node addresses are valid host:port pairs")
            .connect_timeout(KEEPALIVE)
            .http2_keep_alive_interval(KEEPALIVE)
            .keep_alive_timeout(KEEPALIVE)
            .keep_alive_while_idle(true)
            .initial_stream_window_size(4 << 20)
            .initial_connection_window_size(16 << 20);
        self.connector.lazily(&endpoint)
    }
}

impl Dialer for Peers {
    fn dial_dedicated(&self, address: &str) -> Channel {
        self.channel(address)
    }

    fn dial(&self, address: &str) -> Channel {
        let mut channels = lock(&self.channels);
        channels.entry(address.to_owned()).or_insert_with(|| self.channel(address)).clone()
    }

    fn forget(&self, address: &str) {
        lock(&self.channels).remove(address);
    }
}

/// Records the events of a node's replicas.
struct NodeProbe(Arc<Node>);

impl NodeProbe {
    fn add(&self, shard: ShardId, replica: ReplicaId, deed: Deed) {
        let at = self.0.trace.now();
        let probe = Probe { at, node: self.0.id, shard: shard.0, replica: replica.0, deed };
        self.0.trace.add(Event::Probe(probe.clone()));
        lock(&self.0.probes).push(probe);
    }
}

impl kontiki_raft::Probe for NodeProbe {
    fn wants_applied(&self) -> bool {
        true
    }

    fn leads(&self, shard: ShardId, replica: ReplicaId, term: u64) {
        self.add(shard, replica, Deed::Leads { term });
    }

    fn applied(&self, shard: ShardId, replica: ReplicaId, applied: kontiki_raft::AppliedEntry) {
        let kontiki_raft::AppliedEntry { index, term, entry, replies } = applied;
        self.add(shard, replica, Deed::Applied { index, term, entry, replies });
    }

    fn installed(&self, shard: ShardId, replica: ReplicaId, next: u64) {
        self.add(shard, replica, Deed::Installed { next });
    }

    fn opened(&self, shard: ShardId, replica: ReplicaId, next: u64) {
        self.add(shard, replica, Deed::Opened { next });
    }
}
