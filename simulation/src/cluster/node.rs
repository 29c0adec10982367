//! One simulated node: the production code, running on a simulated disk, network and clock.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures_util::{Stream, StreamExt as _};
use kontiki_amqp::{Gateway, Registry, serve_connection};
use kontiki_broker::{Broker, BrokerConfig};
use kontiki_gateway::peer_info::PeerInfo;
use kontiki_state::catalog::{DiskId, KAFKA_LISTENER, NodeSpec};
use kontiki_storage::files::Files;
use kontiki_storage::id::{NodeId, ReplicaId, ShardId};
use kontiki_storage::memory::{Device, Disk, MemoryEngine, ReadLatency};
use kontiki_storage::payload::PayloadLocation;
use parking_lot::Mutex;
use tokio::runtime::Handle;
use tonic::service::Routes;
use tonic::transport::Server;

use super::clock::NodeClock;
use super::dialer::{DATA_KEEPALIVE_FACTOR, PeerDialer};
use super::net::{Connector, TracedStream, listen};
use super::{Addresses, Cluster, Network, Upgrade};
use crate::check::{Probe, ReplicaEvent};
use crate::entropy::derive_seed;
use crate::profile::SeedParams;
use crate::trace::{Event, Trace};

/// Port for gRPC clients.
pub const CLIENT_PORT: u16 = 9640;
/// Port for AMQP clients.
pub const AMQP_PORT: u16 = 5672;
/// Port for Kafka clients.
pub const KAFKA_PORT: u16 = 9092;
/// Port for other nodes.
pub const PEER_PORT: u16 = 9641;

/// The share of payloads that a node with slow reads does not have in its cache.
const COLD_PERCENT: u8 = 50;

/// Returns the name of a node's host.
pub fn host(node: u32) -> String {
    format!("n{node}")
}

/// A shared log of the Raft events that the replicas of all simulated nodes report.
pub type Probes = Arc<Mutex<Vec<Probe>>>;

/// The harness's state for one node, which persists across restarts of the node's process.
pub struct Node {
    /// The node ID.
    pub id: u32,
    /// The node's clock.
    pub clock: NodeClock,
    /// The fatal error that this node has reported, if any. The simulator then stops the node's
    /// process.
    exit_reason: Mutex<Option<String>>,
    /// The runtime of the running process.
    runtime: Mutex<Option<Handle>>,
    /// The broker of the running process.
    broker: Mutex<Option<Broker>>,
    /// The payload store of the running process.
    payloads: Mutex<Option<Arc<Files>>>,
    disk: Mutex<Disk>,
    /// The size of the disk in bytes; `u64::MAX` if it is unlimited.
    capacity: AtomicU64,
    /// The payloads that the disk has lacked at a start.
    lost_payloads: Mutex<Vec<PayloadLocation>>,
    /// The bytes that compaction has moved in earlier processes.
    compacted_bytes: AtomicU64,
    starts: AtomicU64,
    /// Delay, at the node's next start, between accepting peer connections and opening its Raft
    /// replicas.
    opening_ms: AtomicU64,
    params: Arc<SeedParams>,
    addresses: Addresses,
    network: Network,
    upgrade: Upgrade,
    bootstrap_nodes: Vec<u32>,
    join: Vec<String>,
    trace: Trace,
    probes: Probes,
}

impl Node {
    /// Creates a node that either bootstraps a cluster with the other initial nodes or joins one.
    pub fn new(id: u32, bootstraps: bool, cluster: &Cluster) -> Self {
        let Cluster { params, trace, probes, addresses, network, .. } = cluster;
        let (bootstrap_nodes, join) = if bootstraps {
            ((1..=params.bootstrap_nodes).collect(), Vec::new())
        } else {
            let others = (1..=params.nodes).filter(|other| *other != id);
            (Vec::new(), others.map(|other| addresses.advertised(other)).collect())
        };
        let node = Self {
            id,
            clock: NodeClock::new(trace.clone()),
            exit_reason: Mutex::default(),
            runtime: Mutex::default(),
            broker: Mutex::default(),
            payloads: Mutex::default(),
            disk: Mutex::default(),
            capacity: AtomicU64::new(params.disk_bytes(id)),
            lost_payloads: Mutex::default(),
            compacted_bytes: AtomicU64::new(0),
            starts: AtomicU64::new(0),
            opening_ms: AtomicU64::new(0),
            params: Arc::clone(params),
            addresses: addresses.clone(),
            network: network.clone(),
            upgrade: cluster.upgrade.clone(),
            bootstrap_nodes,
            join,
            trace: trace.clone(),
            probes: Arc::clone(probes),
        };
        node.replace_disk();
        node
    }

    /// Returns the node's disk.
    pub fn disk(&self) -> Disk {
        self.disk.lock().clone()
    }

    /// Replaces the disk with an empty one. The node must be stopped.
    pub fn replace_disk(&self) {
        self.set_disk(if self.params.is_encrypted() { Disk::encrypted() } else { Disk::new() });
    }

    /// Replaces the disk. The node must be stopped.
    pub fn set_disk(&self, disk: Disk) {
        disk.faults().set_read_latency(ReadLatency {
            delay: Duration::from_millis(self.params.read_ms),
            miss_percent: if self.params.read_ms == 0 { 0 } else { COLD_PERCENT },
            seed: derive_seed(self.params.seed, &format!("cache {}", self.id)),
        });
        let capacity = self.capacity.load(Ordering::Relaxed);
        disk.faults().set_capacity((capacity < u64::MAX).then_some(capacity));
        *self.disk.lock() = disk;
        self.set_sync_ms(self.params.sync_ms);
    }

    /// Removes the limit on the disk's capacity.
    pub fn enlarge_disk(&self) {
        self.capacity.store(u64::MAX, Ordering::Relaxed);
        self.disk().faults().set_capacity(None);
    }

    /// Takes the payloads that a replica referred to at a start, but that were missing or corrupt.
    pub fn take_lost_payloads(&self) -> Vec<PayloadLocation> {
        std::mem::take(&mut self.lost_payloads.lock())
    }

    /// Returns the number of payload bytes that compaction has moved.
    pub fn compacted_bytes(&self) -> u64 {
        let running = self.broker().map_or(0, |broker| broker.raft().compacted_bytes());
        self.compacted_bytes.load(Ordering::Relaxed) + running
    }

    /// Returns the payload store if the node is running.
    pub fn payloads(&self) -> Option<Arc<Files>> {
        self.payloads.lock().clone()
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

    /// Delays opening the node's Raft replicas at its next start by `ms`. By default, opening takes
    /// no simulated time.
    pub fn delay_next_opening(&self, ms: u64) {
        self.opening_ms.store(ms, Ordering::Relaxed);
    }

    /// Returns the broker if the node is running.
    pub fn broker(&self) -> Option<Broker> {
        self.broker.lock().clone()
    }

    /// Returns the runtime of all of the node's tasks, if the node is running.
    pub(super) fn runtime(&self) -> Option<Handle> {
        self.runtime.lock().clone()
    }

    /// Takes the fatal error that the node has reported, if any.
    pub fn take_exit_reason(&self) -> Option<String> {
        self.exit_reason.lock().take()
    }

    /// Drops the broker and the fatal error of a stopped process.
    pub fn clear_process_state(&self) {
        self.runtime.lock().take();
        self.compacted_bytes.store(self.compacted_bytes(), Ordering::Relaxed);
        self.broker.lock().take();
        self.payloads.lock().take();
        self.exit_reason.lock().take();
    }

    /// Runs the node's process. After a fatal error, records it and waits for the harness to stop
    /// the process.
    pub async fn run_process(self: Arc<Self>) -> turmoil::Result {
        *self.runtime.lock() = Some(Handle::current());
        // A pause holds back only spawned tasks.
        tokio::spawn(async move {
            if let Err(reason) = Box::pin(self.run()).await {
                self.exit_reason.lock().get_or_insert(reason);
            }
        });
        std::future::pending().await
    }

    fn peer_routes(&self, broker: &Broker) -> Routes {
        if !self.params.has_relays {
            return Routes::new(broker.raft_service()).add_service(broker.peer_service());
        }
        kontiki_grpc::peer_routes(broker)
    }

    async fn run(self: &Arc<Self>) -> Result<(), String> {
        let start_count = self.starts.fetch_add(1, Ordering::Relaxed);
        let payloads = self.open_files().map_err(|error| error.to_string())?;
        let (broker, committer) = Broker::start(self.start_config(start_count, payloads))
            .await
            .map_err(|e| e.to_string())?;
        tokio::spawn(committer.run());
        let peers = self.peer_routes(&broker);
        let grpc = kontiki_grpc::Options {
            keepalive_interval_ms: 2_000,
            keepalive_timeout_ms: 1_000,
            ..kontiki_grpc::Options::default()
        };
        let clients =
            kontiki_grpc::routes(broker.clone(), &grpc, None, &kontiki_definitions::Handler);
        let (interval_ms, timeout_ms) = self.params.keepalive_ms;
        let mut peer_server = Server::builder()
            .initial_stream_window_size(self.params.peer_window_bytes)
            .initial_connection_window_size(2 * kontiki_raft::PEER_WINDOW_BYTES)
            .http2_keepalive_interval(Some(Duration::from_millis(interval_ms)))
            .http2_keepalive_timeout(Some(Duration::from_millis(
                timeout_ms * DATA_KEEPALIVE_FACTOR,
            )));
        let mut client_server = kontiki_grpc::configure(Server::builder(), &grpc);
        let name = host(self.id);
        let incoming = |port| listen(&name, port, self.trace.clone());
        let peers_in = incoming(PEER_PORT).await.map_err(|error| error.to_string())?;
        let peers_in =
            peers_in.map(|stream| stream.map(|it| it.accepted_on(&self.network, self.id)));
        let clients_in = incoming(CLIENT_PORT).await.map_err(|error| error.to_string())?;
        let amqp_in = incoming(AMQP_PORT).await.map_err(|error| error.to_string())?;
        if self.params.has_kafka_clients() {
            tokio::spawn(serve_kafka(name.clone(), broker.clone(), self.trace.clone()));
        }
        *self.broker.lock() = Some(broker.clone());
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
            result = run => match result {
                Ok(()) => Err("the broker exited unexpectedly".to_owned()),
                Err(error) => Err(error.to_string()),
            },
            result = peer_server.add_routes(peers).serve_with_incoming(peers_in) => {
                result.map_err(text)
            }
            result = client_server.add_routes(clients).serve_with_incoming(clients_in) => {
                result.map_err(text)
            }
            () = serve_amqp(broker.clone(), self.params.amqp_lease_ms, amqp_in) => {
                Err("the AMQP listener exited unexpectedly".to_owned())
            }
        }
    }

    fn open_files(&self) -> Result<Arc<Files>, kontiki_storage::Error> {
        let disk = self.disk();
        let files = disk.open_files(self.params.segments())?;
        self.lost_payloads.lock().extend(super::payloads::lost(&disk.view(), &files));
        *self.payloads.lock() = Some(Arc::clone(&files));
        Ok(files)
    }

    fn start_config(self: &Arc<Self>, start_count: u64, payloads: Arc<Files>) -> BrokerConfig {
        let disk = self.disk();
        let (clock, this_node) = (self.clock.clone(), Arc::clone(self));
        let stream = derive_seed(self.params.seed, &format!("node {} life {start_count}", self.id));
        let drawn = AtomicU64::new(0);
        let random = move || {
            let draw = drawn.fetch_add(1, Ordering::Relaxed);
            let half = |which: &str| derive_seed(stream ^ draw, which);
            (u128::from(half("high")) << 64 | u128::from(half("low"))).to_be_bytes()
        };
        let connector = Connector::new(&host(self.id), self.trace.clone())
            .with_addresses(self.addresses.clone());
        let bootstrap_nodes =
            self.bootstrap_nodes.iter().map(|id| (NodeId(*id), self.addresses.advertised(*id)));
        BrokerConfig {
            spec: self.spec(),
            engine: MemoryEngine::open(&disk),
            payloads,
            dialer: Arc::new(PeerDialer::new(connector, &self.network, &self.params)),
            clock: Arc::new(move || clock.now_ms()),
            random: Arc::new(random),
            fatal: Arc::new(move |error| {
                this_node.exit_reason.lock().get_or_insert_with(|| error.to_string());
            }),
            probe: Arc::new(NodeProbe(Arc::clone(self))),
            initial_members: bootstrap_nodes.collect(),
            join: self.join.clone(),
            options: self.params.broker.clone(),
            cluster: self.params.cluster.clone(),
            raft: self.params.raft.clone(),
            sqs_account: kontiki_broker::access::policy::ACCOUNT_DEFAULT.to_owned(),
            access: kontiki_broker::access::Options::default(),
        }
    }

    fn spec(&self) -> NodeSpec {
        let address = format!("{}:{KAFKA_PORT}", host(self.id));
        let kafka = self.params.has_kafka_clients().then(|| (KAFKA_LISTENER.to_owned(), address));
        let zone = self.params.file.as_ref().and_then(|file| file.zone(self.id)).cloned();
        NodeSpec {
            node: NodeId(self.id),
            disk: DiskId([0; 16]),
            peer_address: self.addresses.advertised(self.id),
            client_address: format!("{}:{CLIENT_PORT}", host(self.id)),
            listeners: kafka.into_iter().collect(),
            rack: zone.or_else(|| self.params.has_kafka_clients().then(|| host(self.id))),
            labels: BTreeMap::new(),
            features: self.upgrade.start(self.id),
        }
    }
}

async fn serve_amqp(
    broker: Broker,
    lease_ms: u32,
    incoming: impl Stream<Item = std::io::Result<TracedStream>>,
) {
    let options = kontiki_amqp::Options { lease_ms, ..kontiki_amqp::Options::default() };
    let gateway = Gateway::new(broker, &options, None, Registry::default());
    let mut incoming = std::pin::pin!(incoming);
    while let Some(accepted) = incoming.next().await {
        if let Ok(stream) = accepted {
            tokio::spawn(serve_connection(Arc::clone(&gateway), stream, PeerInfo::default()));
        }
    }
}

/// Serves Kafka clients until the node's process is stopped.
async fn serve_kafka(host: String, broker: Broker, trace: Trace) {
    let incoming = listen(&host, KAFKA_PORT, trace).await;
    let mut incoming = std::pin::pin!(incoming.expect("only this process listens on its host"));
    let options =
        kontiki_kafka::Options { fetch_from_followers: true, ..kontiki_kafka::Options::default() };
    let gateway = kontiki_kafka::Gateway::new(broker, &options, None);
    while let Some(accepted) = incoming.next().await {
        if let Ok(stream) = accepted {
            let (gateway, peer) = (Arc::clone(&gateway), PeerInfo::default());
            tokio::spawn(kontiki_kafka::serve_connection(gateway, Box::new(stream), peer));
        }
    }
}

/// Records the events of a node's replicas.
struct NodeProbe(Arc<Node>);

impl NodeProbe {
    fn add(&self, shard: ShardId, replica: ReplicaId, event: ReplicaEvent) {
        let at = self.0.trace.now();
        let probe = Probe { at, node: self.0.id, shard: shard.0, replica: replica.0, deed: event };
        self.0.trace.add(Event::Probe(probe.clone()));
        self.0.probes.lock().push(probe);
    }
}

impl kontiki_raft::Probe for NodeProbe {
    fn observes_applied(&self) -> bool {
        true
    }

    fn leads(&self, shard: ShardId, replica: ReplicaId, term: u64) {
        self.add(shard, replica, ReplicaEvent::Leads { term });
    }

    fn applied(&self, shard: ShardId, replica: ReplicaId, applied: kontiki_raft::AppliedEntry) {
        let kontiki_raft::AppliedEntry { index, term, entry, replies } = applied;
        self.add(shard, replica, ReplicaEvent::Applied { index, term, entry, replies });
    }

    fn installed(&self, shard: ShardId, replica: ReplicaId, next: u64) {
        self.add(shard, replica, ReplicaEvent::Installed { next });
    }

    fn opened(&self, shard: ShardId, replica: ReplicaId, next: u64) {
        self.add(shard, replica, ReplicaEvent::Opened { next });
    }
}
