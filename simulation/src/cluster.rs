//! A single-threaded simulated cluster: its nodes, their network, and the operations that faults
//! apply between two steps of simulated time.
//!
//! Modules: `node` (one node), `net` (its connections), `clock` (its clock), `operator` (admin
//! requests), `links` (network partitions), `health` (health checks), `dump` (disk contents),
//! `logs` (log capture), `outages` (when nodes were down or cut off), `addresses` (peer address
//! resolution), `payloads` (unreadable payloads), `pause` (paused
//! processes), `clients` (their hosts), and `dialer`, `network` and `socket` (connections between
//! nodes, and their bandwidth). `upgrade` has their releases, and `majority` the shards' quorums.

mod addresses;
mod clients;
mod clock;
mod dialer;
mod dump;
mod health;
mod links;
mod logs;
mod majority;
mod net;
mod network;
mod node;
mod operator;
mod outages;
mod pause;
mod payloads;
mod socket;
mod upgrade;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, UNIX_EPOCH};

use kontiki_storage::memory::CrashRetention;
use turmoil::Sim;

pub use self::addresses::Addresses;
pub use self::clients::ClientHost;
pub use self::logs::capture as capture_logs;
pub use self::net::{Connector, TracedStream};
pub use self::network::{Blackhole, Direction, Network, Role, Scope};
pub use self::node::{AMQP_PORT, CLIENT_PORT, KAFKA_PORT, Node, PEER_PORT, Probes, host};
pub use self::operator::{AdminCommand, Operator};
pub use self::upgrade::Upgrade;
use crate::check::{Incident, Observation, Outage, ScenarioRecord};
use crate::entropy::{EPOCH_S, derive_seed};
use crate::history::Ms;
use crate::profile::SeedParams;
use crate::trace::{Event, Trace};

/// One step of simulated time.
pub const TICK: Duration = Duration::from_millis(1);

/// Maximum number of entries that a healthy replica may lag behind while clients are writing.
pub const LAG_MAX: u64 = 100;

/// The way in which a node's process is stopped.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StopMode {
    /// The process is killed: all its writes survive, and its connections are closed.
    Killed,
    /// The machine loses power: unsynced writes may be lost, and peers are not notified.
    PowerLoss {
        /// Seed for the random choice of which unsynced writes survive.
        seed: u64,
    },
    /// A power loss during the last write: that write is lost or torn, and all earlier ones
    /// survive.
    TornWrite,
    /// A power loss after which the disk is empty.
    DiskLost,
}

/// The simulated cluster, with its network, clients and fault state.
pub struct Cluster {
    /// Parameters derived from the seed.
    pub params: Arc<SeedParams>,
    /// The current number of data shards. `params` has the initial number.
    pub shards: u32,
    /// The trace of all events.
    pub trace: Trace,
    /// Collects events that Raft replicas report to the simulation, such as becoming leader or
    /// applying an entry.
    pub probes: Probes,
    /// All nodes by ID, including stopped and removed ones.
    pub nodes: BTreeMap<u32, Arc<Node>>,
    /// How often each kind of simulation event, such as a node start, has occurred.
    pub event_counts: BTreeMap<String, u64>,
    /// The simulated operator, which sends admin requests.
    pub operator: Operator,
    /// The releases of the nodes, and the feature level.
    pub upgrade: Upgrade,
    /// Nodes that have been permanently removed.
    pub removed: BTreeSet<u32>,
    /// For each node that is currently affected by injected faults, the numbers of those faults.
    impaired: BTreeMap<u32, BTreeSet<usize>>,
    /// Nodes that have lost data and must copy it from other nodes. Cleared once the cluster is
    /// healthy again.
    pub rebuilding: BTreeSet<u32>,
    /// Nodes with corrupted rows, which are excluded from replica comparisons.
    pub corrupted: BTreeSet<u32>,
    /// The checksums of the payloads that a fault has damaged, each on one node.
    pub damaged_payloads: BTreeSet<u32>,
    /// Stops of a node that blocked writes, although the cluster was reported as healthy.
    pub unsafe_stops: Vec<Incident>,
    /// Incorrect behavior observed on nodes with full disks.
    pub full_disk_incidents: Vec<Incident>,
    /// Facts for the check that only one cluster exists, such as the cluster id that each node
    /// reports. Each is listed once, with its time.
    pub observations: Vec<(Ms, Observation)>,
    /// The periods in which nodes were down or cut off.
    pub outages: Vec<Outage>,
    /// The peer addresses of the nodes.
    pub addresses: Addresses,
    /// The connections between the nodes.
    pub network: Network,
    /// The result of the run's scripted fault, if it has one. Set once that fault scenario has
    /// ended.
    pub scenario: Option<ScenarioRecord>,
    /// Nodes that were removed from the cluster but are deliberately left running. `None` if this
    /// run stops removed nodes immediately.
    lingering: Option<Vec<u32>>,
    links: links::Links,
    majorities: majority::Majorities,
    sim: Sim<'static>,
    down: BTreeMap<u32, Ms>,
    /// The paused nodes, each with the number of its fault.
    paused: BTreeMap<u32, (usize, pause::Pause)>,
    clients: clients::ClientHosts,
}

impl Cluster {
    /// Creates a cluster and starts its nodes.
    pub fn new(params: SeedParams, trace: Trace) -> Self {
        let params = Arc::new(params);
        let sim = turmoil::Builder::new()
            .rng_seed(derive_seed(params.seed, "network"))
            .epoch(UNIX_EPOCH + Duration::from_secs(EPOCH_S))
            .simulation_duration(Duration::from_secs(100_000))
            .tick_duration(TICK)
            .tcp_capacity(65_536)
            .enable_random_order()
            .min_message_latency(params.latency_min)
            .max_message_latency(params.latency_max)
            .build();
        let mut cluster = Self {
            shards: params.cluster.shards,
            operator: Operator::default(),
            upgrade: Upgrade::new(params.upgrade.first),
            probes: Probes::default(),
            nodes: BTreeMap::new(),
            event_counts: BTreeMap::new(),
            removed: BTreeSet::new(),
            impaired: BTreeMap::new(),
            rebuilding: BTreeSet::new(),
            corrupted: BTreeSet::new(),
            damaged_payloads: BTreeSet::new(),
            unsafe_stops: Vec::new(),
            full_disk_incidents: Vec::new(),
            observations: Vec::new(),
            outages: Vec::new(),
            addresses: Addresses::default(),
            network: Network::default(),
            scenario: None,
            lingering: params.keeps_removed_nodes.then(Vec::new),
            links: links::Links::default(),
            majorities: majority::Majorities::default(),
            down: BTreeMap::new(),
            paused: BTreeMap::new(),
            clients: BTreeMap::new(),
            sim,
            trace,
            params,
        };
        for id in 1..=cluster.params.nodes {
            cluster.add_node(id, id <= cluster.params.bootstrap_nodes);
        }
        cluster.apply_round_trips();
        cluster
    }

    /// Adds a node that either bootstraps the cluster with the other initial nodes or joins it.
    pub fn add_node(&mut self, id: u32, bootstraps: bool) {
        let node = Arc::new(Node::new(id, bootstraps, self));
        self.nodes.insert(id, Arc::clone(&node));
        self.sim.host(host(id), move || Arc::clone(&node).run_process());
    }

    /// Advances simulated time by one millisecond, stops nodes that have hit a fatal error, and
    /// starts nodes whose start time has come.
    pub fn step(&mut self) -> Result<(), String> {
        let now = self.sim.elapsed() + TICK;
        crate::entropy::set_now(now);
        self.trace.set_now(u64::try_from(now.as_millis()).expect("simulated time fits in u64"));
        self.skip_paused_nodes();
        self.transmit();
        self.sim.step().map_err(|error| error.to_string())?;
        self.observe_outages();
        let exiting: Vec<(u32, String)> = self
            .running_nodes()
            .filter_map(|node| Some((node, self.nodes[&node].take_exit_reason()?)))
            .collect();
        for (node, reason) in exiting {
            self.record_event(None, "node-ends", &format!("n{node}: {reason}"));
            // Recognize a `kontiki_storage::Error::DiskFull` by its message.
            if reason.contains("bytes are free on the disk") {
                self.add_full_disk_incident(
                    node,
                    &format!("n{node} exited because its disk is full: {reason}"),
                );
            }
            self.stop(node, StopMode::Killed);
            // Restart the node, as a process supervisor would.
            self.down.insert(node, self.now() + 300);
        }
        let now = self.now();
        let due: Vec<u32> =
            self.down.iter().filter(|(_, at)| **at <= now).map(|(node, _)| *node).collect();
        for node in due {
            self.start(node);
        }
        Ok(())
    }

    /// Returns the simulated milliseconds since the start of the run.
    pub fn now(&self) -> Ms {
        self.trace.now()
    }

    /// Returns the running nodes that have not been removed.
    pub fn running_nodes(&self) -> impl Iterator<Item = u32> + '_ {
        let is_running = |node: &u32| !self.down.contains_key(node) && !self.removed.contains(node);
        self.nodes.keys().copied().filter(is_running)
    }

    /// Whether a node is running.
    pub fn is_up(&self, node: u32) -> bool {
        self.running_nodes().any(|up| up == node)
    }

    /// Records a fact for the check that only one cluster exists, such as the cluster id that a
    /// node reports. Ignores duplicates.
    pub fn observe(&mut self, observation: Observation) {
        if self.observations.iter().all(|(_, known)| *known != observation) {
            self.observations.push((self.now(), observation));
        }
    }

    /// Wipes all disks at once and restarts the nodes, which then bootstrap a new cluster.
    pub fn wipe_all_disks(&mut self) {
        self.record_event(None, "cluster replaced", "all disks are empty");
        for node in self.members().collect::<Vec<_>>() {
            self.stop(node, StopMode::DiskLost);
            self.start_at(node, self.now() + 100);
        }
        self.observations.clear();
    }

    /// Returns the nodes that are members or are joining.
    pub fn members(&self) -> impl Iterator<Item = u32> + '_ {
        self.nodes.keys().copied().filter(|node| !self.removed.contains(node))
    }

    /// Records incorrect behavior of a node with a full disk.
    pub fn add_full_disk_incident(&mut self, node: u32, text: &str) {
        let (at, text) = (self.now(), text.to_owned());
        self.full_disk_incidents.push(Incident { at, node, text });
    }

    /// Whether all nodes are running, none is recovering lost data, and no node other than `node`
    /// is affected by a fault.
    pub fn others_are_healthy(&self, node: u32) -> bool {
        let all = self.members().count() == self.running_nodes().count();
        all && self.rebuilding.is_empty() && self.impaired.keys().all(|impaired| *impaired == node)
    }

    /// Adds a fault event to the trace and increments the counter for its name.
    pub fn record_event(&mut self, number: Option<usize>, name: &str, detail: &str) {
        *self.event_counts.entry(name.to_owned()).or_default() += 1;
        let (name, detail) = (name.to_owned(), detail.to_owned());
        self.trace.add(Event::Fault { number, name, detail });
    }

    /// Stops a node's process until it is [started](Self::start) again.
    pub fn stop(&mut self, id: u32, mode: StopMode) {
        let name = host(id);
        let others: Vec<String> = self.other_hosts(id);
        let is_kill = mode == StopMode::Killed;
        if !is_kill {
            self.set_isolated(&name, &others, true);
            self.network.power_off(id);
        }
        self.nodes[&id].clear_process_state();
        self.paused.remove(&id);
        self.sim.crash(name.as_str());
        let faults = self.nodes[&id].disk().faults();
        let unsynced = faults.unsynced();
        match mode {
            StopMode::Killed => faults.crash(CrashRetention::ALL),
            StopMode::PowerLoss { seed } => drop(faults.crash_seeded(seed)),
            StopMode::TornWrite => faults.crash_in_write(),
            StopMode::DiskLost => self.nodes[&id].replace_disk(),
        }
        if !is_kill && unsynced.writes > 0 {
            *self.event_counts.entry("unsynced writes lost".to_owned()).or_default() += 1;
        }
        if !is_kill {
            // Reconnect the node's host to the network. It was cut off only to drop the messages
            // that were in flight when it lost power.
            self.set_isolated(&name, &others, false);
        }
        self.down.insert(id, Ms::MAX);
        self.record_outage(id, true);
    }

    /// Schedules a stopped node to start at the given time.
    pub fn start_at(&mut self, id: u32, at: Ms) {
        if let Some(when) = self.down.get_mut(&id) {
            *when = at;
        }
    }

    /// Starts a stopped node's process with the data on its disk.
    pub fn start(&mut self, id: u32) {
        if self.down.remove(&id).is_some() && !self.removed.contains(&id) {
            self.sim.bounce(host(id).as_str());
            self.record_event(None, "node-starts", &host(id));
        }
    }

    /// Permanently stops a node that was removed from the cluster. If this run leaves removed nodes
    /// running, the node is stopped only when fault injection ends.
    pub fn retire(&mut self, id: u32) {
        if !self.down.contains_key(&id) {
            match &mut self.lingering {
                Some(lingering) => lingering.push(id),
                None => self.stop(id, StopMode::Killed),
            }
        }
        self.removed.insert(id);
        self.rebuilding.remove(&id);
    }

    /// Returns the names of all node and client hosts except this node's.
    pub fn other_hosts(&self, id: u32) -> Vec<String> {
        let nodes = self.nodes.keys().filter(|node| **node != id).map(|node| host(*node));
        nodes.chain(self.clients.keys().cloned()).collect()
    }

    /// Whether a fault may be injected into this node without exceeding the limit on nodes that are
    /// faulty at the same time.
    pub fn may_impair(&self, node: u32) -> bool {
        let impaired: BTreeSet<u32> =
            self.impaired.keys().copied().chain(self.rebuilding.iter().copied()).collect();
        impaired.contains(&node) || impaired.len() < self.params.fault_budget()
    }

    /// Records that the fault with this number affects the node.
    pub fn impair(&mut self, node: u32, fault: usize) {
        self.impaired.entry(node).or_default().insert(fault);
    }

    /// Records that the fault with this number has ended, on all nodes that it affected.
    pub fn recover(&mut self, fault: usize) {
        self.impaired.retain(|_, faults| {
            faults.remove(&fault);
            !faults.is_empty()
        });
    }

    /// Returns the node that reports itself as the shard's leader, if any. An isolated leader may
    /// not know yet that it was replaced, so the highest term wins.
    pub fn leader(&self, shard: u32) -> Option<u32> {
        let leading = self.running_nodes().filter_map(|node| {
            let statuses = self.nodes[&node].broker()?.shard_statuses();
            let status = statuses.iter().find(|s| s.shard.0 == shard && s.ready)?;
            Some((status.term, node))
        });
        leading.max().map(|(_, node)| node)
    }

    /// Repairs all links, addresses, disks and clocks, and starts the stopped nodes.
    pub fn repair(&mut self) {
        for node in self.lingering.take().unwrap_or_default() {
            self.stop(node, StopMode::Killed);
        }
        self.repair_links();
        self.paused.clear();
        for node in self.nodes.values() {
            node.clock.correct();
            node.set_stalled(false);
            node.enlarge_disk();
            self.addresses.restore(node.id);
            node.set_sync_ms(self.params.sync_ms);
            let faults = node.disk().faults();
            for device in
                [kontiki_storage::memory::Device::Rows, kontiki_storage::memory::Device::Payloads]
            {
                faults.set_full(device, false);
            }
        }
        self.impaired.clear();
        for node in self.down.keys().copied().collect::<Vec<_>>() {
            self.start(node);
        }
    }
}
