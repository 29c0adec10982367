//! Profiles, and the parameters derived from a seed before a run starts: cluster size, settings,
//! network and disk speeds, clients and fault kinds.

mod consumers;
mod growth;
mod kinds;
mod leases;
mod mixed;
mod moves;
mod overload;
mod scenario;
mod script;
mod settings;
mod sizes;
mod upgrade;

use std::time::Duration;

use kontiki_state::catalog::FeatureLevel;
use rand::rngs::SmallRng;
use rand::seq::IndexedRandom as _;
use rand::{Rng as _, SeedableRng as _};

use self::kinds::{kinds, suits_compaction};
pub use self::script::Script;
pub use self::sizes::MessageSizes;
pub use self::upgrade::UpgradePlan;
use crate::entropy::derive_seed;
use crate::faults::Scenario;
use crate::scenario::ScenarioFile;
use crate::workload::{Suite, Workload};

/// A selection of fault kinds, fault rates and workloads.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Profile {
    /// No faults.
    Calm,
    /// Occasional faults of every kind, never more than the cluster can tolerate.
    Default,
    /// Constant network and process faults, more than the cluster can tolerate: it may become
    /// unavailable, but must not lose data.
    Nemesis,
    /// Disk faults: lost writes, and full, failing, corrupt or lost disks.
    Disk,
    /// Membership changes, shard moves and leadership transfers while nodes crash.
    Membership,
    /// Each seed chooses its own subset of the fault kinds, and its own fault rate.
    Swarm,
    /// Tests leader leases: they are long, and the faults try to get a new leader elected before
    /// the old leader's lease ends.
    Leases,
    /// Consumer groups only, with faults that affect their coordinators and members.
    Groups,
    /// AMQP clients only, with every kind of fault.
    Amqp,
    /// Connected queue consumers, while leaders change and nodes fail.
    Consumers,
    /// Checks what happens to every message under queue limits, queue deletions, new bindings and
    /// leader-only acknowledgments.
    Conservation,
    /// Nodes restart with an older copy of their disk, or with an empty disk.
    Identity,
    /// A backup is restored into a new cluster while a client keeps running.
    Restore,
    /// Injects one scripted fault under load, and checks that writes resume and the cluster
    /// recovers within set time limits.
    Liveness,
    /// Compacted topics only, with every kind of fault except wrong clocks.
    Compaction,
    /// Units of work only, with the faults of another profile that the seed selects.
    Transactions,
    /// Kafka transactions only, with the faults of another profile that the seed selects.
    KafkaTransactions,
    /// An event store only, with the faults of another profile that the seed selects.
    Events,
    /// Schemas and tracking only, with the faults of another profile that the seed selects.
    Schemas,
    /// Shards and nodes are added, with the faults of another profile that the seed selects.
    Growth,
    /// Partitions move between shards, with the faults of another profile that the seed selects.
    Moves,
    /// No faults, but full links and slow reads, with default settings.
    Overload,
    /// Pipelined writes, while followers are late or the leadership moves.
    Order,
}

/// The profiles that lend their faults and settings to a profile that runs only one suite.
const FAULT_PROFILES: [Profile; 8] = [
    Profile::Swarm,
    Profile::Default,
    Profile::Nemesis,
    Profile::Disk,
    Profile::Membership,
    Profile::Leases,
    Profile::Identity,
    Profile::Calm,
];

/// The clients that check what happens to each message they send.
const LEDGER_CLIENTS: [Workload; 4] = [
    Workload::Overfiller,
    Workload::QueueDeleter,
    Workload::BindingPublisher,
    Workload::LeaderOnlyProducer,
];

impl Profile {
    /// Returns the profile's name on the command line.
    pub fn name(self) -> &'static str {
        match self {
            Self::Calm => "calm",
            Self::Default => "default",
            Self::Nemesis => "nemesis",
            Self::Disk => "disk",
            Self::Membership => "membership",
            Self::Swarm => "swarm",
            Self::Leases => "leases",
            Self::Groups => "groups",
            Self::Amqp => "amqp",
            Self::Consumers => "consumers",
            Self::Conservation => "conservation",
            Self::Identity => "identity",
            Self::Restore => "restore",
            Self::Liveness => "liveness",
            Self::Compaction => "compaction",
            Self::Transactions => "transactions",
            Self::KafkaTransactions => "kafka-transactions",
            Self::Events => "events",
            Self::Schemas => "schemas",
            Self::Growth => "growth",
            Self::Moves => "moves",
            Self::Overload => "overload",
            Self::Order => "order",
        }
    }

    /// Returns a one-line description of the profile.
    pub fn description(self) -> &'static str {
        match self {
            Self::Calm => "no faults",
            Self::Default => "every kind of fault, never more than the cluster can tolerate",
            Self::Nemesis => "more network and process faults than the cluster can tolerate",
            Self::Disk => "disks that lose or corrupt data, fill up or fail",
            Self::Membership => "membership changes and shard moves while nodes crash",
            Self::Swarm => "fault kinds and rates chosen by the seed",
            Self::Leases => "election attempts while a leader's lease is valid",
            Self::Groups => "consumer groups only, with node failures and partitions",
            Self::Amqp => "AMQP clients only, with every kind of fault",
            Self::Consumers => "connected queue consumers, while leaders change and nodes fail",
            Self::Conservation => {
                "queue limits, deletions and new bindings, with every message accounted for"
            }
            Self::Identity => "nodes start with older or empty disks",
            Self::Restore => "a backup is restored into a new cluster while a client keeps running",
            Self::Liveness => "writes and rebuilds finish in time during one scripted fault",
            Self::Compaction => "compacted topics only, with every kind of fault but wrong clocks",
            Self::Transactions => "units of work only, with the faults of each profile in turn",
            Self::KafkaTransactions => "Kafka transactions only, with the faults of each profile",
            Self::Events => "an event store only, with the faults of each profile in turn",
            Self::Schemas => "schemas and tracking only, with the faults of each profile in turn",
            Self::Growth => "shards and nodes are added, with the faults of each profile in turn",
            Self::Moves => "partitions move between shards, with the faults of each profile",
            Self::Overload => "no faults, but full links and slow reads, with default settings",
            Self::Order => "pipelined writes, with late followers or leadership transfers",
        }
    }

    /// All profiles.
    pub const ALL: [Self; 23] = [
        Self::Calm,
        Self::Default,
        Self::Nemesis,
        Self::Disk,
        Self::Membership,
        Self::Swarm,
        Self::Leases,
        Self::Groups,
        Self::Amqp,
        Self::Consumers,
        Self::Conservation,
        Self::Identity,
        Self::Restore,
        Self::Liveness,
        Self::Compaction,
        Self::Transactions,
        Self::KafkaTransactions,
        Self::Events,
        Self::Schemas,
        Self::Growth,
        Self::Moves,
        Self::Overload,
        Self::Order,
    ];

    /// Returns the profile to run for a seed. This is `self`, except that `swarm` runs a
    /// specialized profile for about a third of its seeds, and that `growth`, `moves` and the
    /// profiles with [only one suite](Self::only_suite) run each of the fault profiles in turn.
    fn for_seed(self, seed: u64) -> Self {
        match (self, seed % 20) {
            (Self::Swarm, 3 | 13) => Self::Conservation,
            (Self::Swarm, 7 | 17) => Self::Identity,
            (Self::Swarm, 8) => Self::Restore,
            (Self::Swarm, 5 | 15) => Self::Liveness,
            (
                Self::Transactions
                | Self::KafkaTransactions
                | Self::Events
                | Self::Schemas
                | Self::Growth,
                _,
            ) => FAULT_PROFILES[seed as usize % FAULT_PROFILES.len()],
            (Self::Moves, _) => moves::fault_profile(seed),
            _ => self,
        }
    }

    /// Returns the suite that replaces all clients of the profile that the seed selects.
    fn only_suite(self) -> Option<Suite> {
        [
            (Self::Transactions, Suite::Units),
            (Self::KafkaTransactions, Suite::KafkaTransactions),
            (Self::Events, Suite::Events),
            (Self::Schemas, Suite::Schemas),
        ]
        .into_iter()
        .find_map(|(profile, suite)| (profile == self).then_some(suite))
    }

    /// Whether some seeds draw their clients from all features.
    fn is_general(self) -> bool {
        FAULT_PROFILES.contains(&self)
            || matches!(self, Self::Conservation | Self::Restore | Self::Liveness)
    }

    /// Whether the profile runs the base workload instead of clients of its own.
    fn has_base_workload(self) -> bool {
        matches!(
            self,
            Self::Calm
                | Self::Default
                | Self::Nemesis
                | Self::Disk
                | Self::Membership
                | Self::Swarm
        )
    }
}

/// The parameters of a run that are derived from its seed and profile.
#[derive(Debug, Clone)]
pub struct SeedParams {
    /// The seed from which all random choices of the run are derived.
    pub seed: u64,
    /// The profile that selects the run's faults and workloads.
    pub profile: Profile,
    /// Number of nodes in the cluster when fault injection starts.
    pub nodes: u32,
    /// Number of nodes that bootstrap the cluster; the others join it.
    pub bootstrap_nodes: u32,
    /// Number of further nodes that join while faults are injected.
    pub joining_nodes: u32,
    /// Whether nodes that were removed from the cluster keep running until fault injection ends.
    pub keeps_removed_nodes: bool,
    /// The workload of each client.
    pub clients: Vec<Workload>,
    /// Names of the kinds of faults that this run may inject.
    pub kinds: Vec<&'static str>,
    /// The only fault in a run of the `liveness` profile.
    pub scenario: Option<Scenario>,
    /// Whether nodes pass on the calls of peers whose own link is cut.
    pub has_relays: bool,
    /// The scenario file that describes the cluster and its faults.
    pub file: Option<ScenarioFile>,
    /// The first feature level, and how the nodes are upgraded.
    pub upgrade: UpgradePlan,
    /// Whether faults follow each other at fixed times, and prefer the first data shard's leader.
    pub is_scripted: bool,
    /// Whether nothing fails in the run, so that no shard may change its leader.
    pub keeps_leaders: bool,
    /// Average time between two injected faults.
    pub fault_interval_ms: u64,
    /// Duration of the part of a run in which clients send requests and faults are injected.
    pub work_ms: u64,
    /// Minimum latency of the simulated network.
    pub latency_min: Duration,
    /// Maximum latency of the simulated network.
    pub latency_max: Duration,
    /// HTTP/2 stream window between peers, which limits the bytes per round trip.
    pub peer_window_bytes: u32,
    /// The bandwidth between a node and all its peers, in each direction.
    pub link_bytes_per_ms: usize,
    /// The keepalive interval and timeout of control connections.
    pub keepalive_ms: (u64, u64),
    /// Timeout of a connection attempt to another node.
    pub connect_timeout_ms: u64,
    /// Duration of a disk read that misses the cache.
    pub read_ms: u64,
    /// Duration of a disk sync.
    pub sync_ms: u64,
    /// Size of a payload segment.
    pub segment_bytes: u32,
    /// The mix of message sizes.
    pub message_sizes: MessageSizes,
    /// The mean space for records on a disk; `None`: unlimited.
    pub spare_disk_bytes: Option<u64>,
    /// Lease duration of AMQP deliveries.
    pub amqp_lease_ms: u32,
    /// Raft settings.
    pub raft: kontiki_raft::Options,
    /// Broker settings.
    pub broker: kontiki_broker::Options,
    /// Cluster membership settings.
    pub cluster: kontiki_broker::cluster::Options,
}

impl SeedParams {
    /// Derives the parameters from a seed. The node count and the duration can be overridden.
    pub fn new(
        seed: u64,
        profile: Profile,
        node_count: Option<u32>,
        duration_ms: Option<u64>,
    ) -> Self {
        let params = Self::unmixed(seed, profile, node_count, duration_ms);
        if profile.is_general() { params.with_drawn_features(duration_ms) } else { params }
    }

    /// Like [`Self::new`], but every seed runs only the clients of its profile.
    pub fn unmixed(
        seed: u64,
        profile: Profile,
        node_count: Option<u32>,
        duration_ms: Option<u64>,
    ) -> Self {
        let params = Self::of_profile(seed, profile.for_seed(seed), node_count, duration_ms);
        let params = params.with_sizes();
        match profile.only_suite() {
            Some(suite) => Self { clients: suite.clients().to_vec(), ..params },
            None if profile == Profile::Growth => params.with_growth(duration_ms),
            None if profile == Profile::Moves => params.with_moves(duration_ms),
            None => params,
        }
    }

    fn of_profile(
        seed: u64,
        profile: Profile,
        node_count: Option<u32>,
        duration_ms: Option<u64>,
    ) -> Self {
        let params = Self::common(seed, profile, node_count, duration_ms);
        let work_ms = |default_ms| duration_ms.unwrap_or(default_ms);
        match profile {
            Profile::Liveness => params.with_scenario(Scenario::for_seed(seed)),
            Profile::Leases => params.with_long_leases(node_count),
            Profile::Amqp => Self { clients: Suite::Amqp.clients().to_vec(), ..params },
            Profile::Consumers => params.with_connected_consumers(),
            Profile::Groups => Self { clients: Suite::Groups.clients().to_vec(), ..params },
            Profile::Compaction => Self { clients: vec![Workload::KeyedWriter; 3], ..params },
            Profile::Conservation => Self { work_ms: work_ms(15_000), ..params.with_ledgers() },
            Profile::Identity => {
                Self { work_ms: work_ms(15_000), ..params.with_replaced_disks(node_count) }
            }
            Profile::Overload => Self { work_ms: work_ms(24_000), ..params.with_overload() },
            Profile::Order => {
                let kind =
                    ["late-followers", "slow-handover", "returning-leader"][seed as usize % 3];
                Self { work_ms: work_ms(12_000), ..params.with_pipelines(kind) }
            }
            Profile::Restore => {
                Self { work_ms: work_ms(10_000), clients: vec![Workload::Restorer], ..params }
            }
            Profile::Calm
            | Profile::Default
            | Profile::Nemesis
            | Profile::Disk
            | Profile::Membership
            | Profile::Swarm
            | Profile::Transactions
            | Profile::KafkaTransactions
            | Profile::Events
            | Profile::Schemas
            | Profile::Growth
            | Profile::Moves => params,
        }
    }

    fn common(
        seed: u64,
        profile: Profile,
        node_count: Option<u32>,
        duration_ms: Option<u64>,
    ) -> Self {
        let mut rng = SmallRng::seed_from_u64(derive_seed(seed, "shape"));
        let drawn = *[3, 3, 3, 5].choose(&mut rng).expect("the list is not empty");
        let nodes = node_count.unwrap_or(drawn);
        let kinds = kinds(profile, &mut rng);
        let latency_max = *[2, 4, 10, 30].choose(&mut rng).expect("the list is not empty");
        let fault_interval_ms = match profile {
            Profile::Calm | Profile::Default | Profile::Overload => 4_000,
            Profile::Nemesis | Profile::Liveness | Profile::Order => 1_000,
            Profile::Disk | Profile::Membership | Profile::Leases | Profile::Restore => 3_000,
            Profile::Groups
            | Profile::Consumers
            | Profile::Amqp
            | Profile::Conservation
            | Profile::Identity
            | Profile::Compaction
            | Profile::Transactions
            | Profile::KafkaTransactions
            | Profile::Events
            | Profile::Schemas
            | Profile::Growth
            | Profile::Moves => 2_000,
            Profile::Swarm => rng.random_range(1_500..8_000),
        };
        let clients = clients(seed, &mut rng);
        let has_moves = kinds.contains(&"move-shard");
        let has_streams = clients.contains(&Workload::StreamWorker);
        Self {
            seed,
            profile,
            nodes,
            bootstrap_nodes: nodes,
            joining_nodes: 0,
            keeps_removed_nodes: false,
            clients,
            kinds,
            scenario: None,
            has_relays: true,
            file: None,
            upgrade: UpgradePlan::from_level(FeatureLevel::NEWEST),
            is_scripted: false,
            keeps_leaders: false,
            fault_interval_ms,
            work_ms: duration_ms.unwrap_or(30_000),
            latency_min: Duration::from_micros(500),
            latency_max: Duration::from_millis(latency_max),
            peer_window_bytes: kontiki_raft::PEER_WINDOW_BYTES,
            link_bytes_per_ms: 1 << 20,
            keepalive_ms: (500, 500),
            connect_timeout_ms: 500,
            read_ms: 0,
            sync_ms: rng.random_range(1..=8),
            segment_bytes: *[128 << 10, 256 << 10, 1 << 20]
                .choose(&mut rng)
                .expect("the list is not empty"),
            message_sizes: MessageSizes::Mixed,
            spare_disk_bytes: None,
            // The shortest allowed lease, so that leases are renewed and expire often.
            amqp_lease_ms: 3_000,
            raft: settings::raft(&mut rng),
            broker: settings::broker(seed, has_streams, &mut rng),
            cluster: settings::cluster(seed, has_moves, &mut rng),
        }
    }

    /// Sets up the `conservation` profile with a random selection of clients that check what
    /// happens to each message they send. One seed in five runs without faults.
    fn with_ledgers(mut self) -> Self {
        let mut rng = SmallRng::seed_from_u64(derive_seed(self.seed, "conservation"));
        let count = rng.random_range(1..=LEDGER_CLIENTS.len());
        self.clients = LEDGER_CLIENTS.choose_multiple(&mut rng, count).copied().collect();
        self.keeps_removed_nodes = true;
        if rng.random_bool(0.2) {
            self.kinds.clear();
        }
        self
    }

    /// Sets up the `identity` profile: one kind of fault that restarts nodes with an older or empty
    /// disk, and a few clients that keep writing.
    fn with_replaced_disks(mut self, node_count: Option<u32>) -> Self {
        let mut rng = SmallRng::seed_from_u64(derive_seed(self.seed, "identity"));
        self.clients = vec![
            Workload::IdempotentProducer,
            Workload::QueueSender,
            Workload::QueueWorker,
            Workload::TopicChurn,
        ];
        match rng.random_range(0..3) {
            0 => self.kinds = vec!["older-disk"],
            1 => {
                (self.kinds, self.nodes) = (vec!["empty-disks"], node_count.unwrap_or(3));
                self.bootstrap_nodes = self.nodes;
            }
            _ => {
                (self.kinds, self.nodes) = (vec!["founder-disk-lost"], node_count.unwrap_or(3));
                self.bootstrap_nodes = 1;
            }
        }
        self
    }

    /// Whether the nodes must serve the Kafka protocol.
    pub fn has_kafka_clients(&self) -> bool {
        use Workload::{BulkProducer, KafkaTransactions, PipelinedKafkaProducer};
        [KafkaTransactions, PipelinedKafkaProducer, BulkProducer]
            .iter()
            .any(|it| self.clients.contains(it))
    }

    /// Returns how many nodes may be affected by faults at the same time. It is usually one, which
    /// is what a Raft group of three replicas tolerates.
    pub fn fault_budget(&self) -> usize {
        match self.profile {
            Profile::Nemesis => self.nodes as usize,
            Profile::Leases => 2,
            Profile::Calm
            | Profile::Default
            | Profile::Disk
            | Profile::Membership
            | Profile::Swarm
            | Profile::Groups
            | Profile::Consumers
            | Profile::Amqp
            | Profile::Conservation
            | Profile::Identity
            | Profile::Restore
            | Profile::Liveness
            | Profile::Compaction
            | Profile::Transactions
            | Profile::KafkaTransactions
            | Profile::Events
            | Profile::Schemas
            | Profile::Growth
            | Profile::Overload
            | Profile::Order
            | Profile::Moves => 1,
        }
    }
}

fn clients(seed: u64, rng: &mut SmallRng) -> Vec<Workload> {
    let mut clients = vec![
        Workload::IdempotentProducer,
        Workload::IdempotentProducer,
        Workload::TailingConsumer,
        Workload::RewindingConsumer,
        Workload::OffsetProber,
        Workload::QueueSender,
        Workload::QueueWorker,
        Workload::QueueWorker,
    ];
    let others = [
        Workload::PlainProducer,
        Workload::TopicChurn,
        Workload::TopicChurn,
        Workload::Retention,
        Workload::RecordDeleter,
    ];
    clients.extend(others.into_iter().filter(|_| rng.random_bool(0.6)));
    let mut rng = SmallRng::seed_from_u64(derive_seed(seed, "sides"));
    let suites = Suite::DRAWN.into_iter().filter(|_| rng.random_bool(0.25));
    clients.extend(suites.flat_map(|suite| suite.clients().iter().copied()));
    clients
}

#[cfg(test)]
mod tests;
