//! Membership: how a cluster is founded, how nodes join and leave, and how every shard gets the
//! replicas that the catalog has decided on.
//!
//! The catalog decides and remembers; this module carries out, on every node, what the node's own
//! copy of the catalog says, and on a shard's leader what concerns its Raft group. Nothing here is
//! on the data path.
//!
//! `identity` is what a node knows of itself before it has a catalog; `bootstrap` founds or joins;
//! `admission` prevents a second cluster, and a second node of one number;
//! `replicas` makes the node's replicas what they should be; `lead` does so with the groups that
//! the node leads; `disks` reacts to low disk space; `admin` is what operators ask for; `standing`
//! lets a node that was removed join again; `health` says whether all is well, and `describe` what
//! there is.

mod admin;
mod admission;
mod bootstrap;
mod describe;
mod disks;
mod format;
mod health;
mod identity;
mod lead;
mod peers;
mod replicas;
mod standing;
mod suspended;

use std::collections::BTreeMap;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use kontiki_raft::{Dialer, RaftNode};
use kontiki_state::catalog::{Catalog, Command, DiskId, FeatureLevel, NodeSpec, Reply};
use kontiki_storage::Engine;
use kontiki_storage::id::{NodeId, ReplicaId, ShardId};
use serde::{Deserialize, Serialize};
use tokio::sync::Notify;
use tokio::time::Instant;

pub use self::admin::{Move, Rebalance, Transfer};
pub use self::describe::{
    ClusterDescription, DiskSpace, NodeDescription, ReplicaDescription, ReplicaState,
    ShardDescription,
};
pub use self::health::{Figures, Problem, ProblemKind, Severity};
pub use self::identity::{Identity, IdentityError};
pub(crate) use self::standing::Standing;
use kontiki_shards::{Code, Error, Kind, Node, ProposeOptions};

/// Settings of membership.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Options {
    /// Data shards of a new cluster; fixed when it is founded. 1 ..= 4,096; default 4.
    pub shards: u32,
    /// Replicas that each shard should have. 1 ..= 9; default 3.
    pub replication_factor: u32,
    /// How often a node compares what it has with what the catalog says. At least 50; default
    /// 1,000.
    pub check_ms: u64,
    /// How long a question to another node may take. At least 100; default 3,000.
    pub call_timeout_ms: u64,
    /// A node must have been reachable for this long before leaderships are given back to it.
    /// Default 10,000.
    pub leader_return_ms: u64,
    /// A leader keeps a shard for at least this long before it gives it back to the node that
    /// should lead it, so that a leadership handed over by hand stays for a while. Default 60,000.
    pub leader_keep_ms: u64,
    /// Leaderships handed over at a time, to spread them. At least 1; default 4.
    pub leader_moves_max: usize,
    /// A node that finds at its start that it was removed from the cluster forgets its data, which
    /// others have, and joins again. Without it, it stays out until it is invited with `kontiki
    /// cluster add-node`. For platforms that use the numbers and disks of removed nodes again.
    /// Default false.
    pub rejoin: bool,
    /// Before it founds a cluster, an empty node waits this long for nodes of an existing cluster
    /// to contact it, and then joins that one instead. At most 600,000; default 1,200.
    pub founding_wait_ms: u64,
}

impl Default for Options {
    fn default() -> Self {
        Self {
            shards: 4,
            replication_factor: 3,
            check_ms: 1_000,
            call_timeout_ms: 3_000,
            leader_return_ms: 10_000,
            leader_keep_ms: 60_000,
            leader_moves_max: 4,
            rejoin: false,
            founding_wait_ms: 1_200,
        }
    }
}

impl Options {
    /// Checks every setting against its documented range.
    ///
    /// # Errors
    /// The first one that is out of it.
    pub fn validate(&self) -> Result<(), kontiki_shards::InvalidOption> {
        let rows: [(&'static str, u64, u64, u64); 6] = [
            ("cluster.shards", self.shards.into(), 1, 4_096),
            ("cluster.replication_factor", self.replication_factor.into(), 1, 9),
            ("cluster.check_ms", self.check_ms, 50, u64::MAX),
            ("cluster.call_timeout_ms", self.call_timeout_ms, 100, u64::MAX),
            ("cluster.founding_wait_ms", self.founding_wait_ms, 0, 600_000),
            ("cluster.leader_moves_max", self.leader_moves_max as u64, 1, u64::MAX),
        ];
        for (field, value, low, high) in rows {
            if !(low..=high).contains(&value) {
                return Err(kontiki_shards::InvalidOption { field, value, low, high });
            }
        }
        Ok(())
    }

    fn check(&self) -> Duration {
        Duration::from_millis(self.check_ms)
    }

    fn call_timeout(&self) -> Duration {
        Duration::from_millis(self.call_timeout_ms)
    }
}

/// What a node is told about itself and its cluster.
pub struct Start {
    /// The node, but for its disk, which is in its identity.
    pub spec: NodeSpec,
    /// Who it is, from its data directory.
    pub identity: Identity,
    /// Peer addresses of the nodes that found the cluster together, this one included; empty on
    /// a node that only joins.
    pub initial_members: BTreeMap<NodeId, String>,
    /// Peer addresses of members of a cluster to join.
    pub join: Vec<String>,
    /// Settings.
    pub options: Options,
    /// The node's replicas, and its copy of the catalog.
    pub shards: Arc<Node>,
    /// Where the identity is kept.
    pub engine: Arc<dyn Engine>,
    /// How other nodes are reached.
    pub dialer: Arc<dyn Dialer>,
    /// Random bytes, for the id of a new cluster.
    pub random: Arc<dyn Fn() -> [u8; 16] + Send + Sync>,
}

/// This node's membership. Cheap to clone.
#[derive(Clone)]
pub struct Cluster(Arc<Inner>);

struct Inner {
    node: NodeId,
    /// But for the disk, see [`Cluster::spec`].
    spec: NodeSpec,
    initial_members: BTreeMap<NodeId, String>,
    options: Options,
    raft: RaftNode,
    engine: Arc<dyn Engine>,
    dialer: Arc<dyn Dialer>,
    random: Arc<dyn Fn() -> [u8; 16] + Send + Sync>,
    identity: Mutex<Identity>,
    join: Mutex<Vec<String>>,
    /// The cluster to which an operator has added this node.
    invited_to: Mutex<Option<String>>,
    shards: Arc<Node>,
    /// Something has changed that can't wait for the next check.
    wake: Notify,
    /// Groups that are being changed by a task of their own.
    busy: Mutex<std::collections::BTreeSet<ShardId>>,
    /// Suspended replicas that are being resumed by a task of their own.
    resuming: Mutex<std::collections::BTreeSet<ShardId>>,
    disks: disks::Disks,
    health: health::Health,
    standing: Mutex<Standing>,
    /// Why the node isn't in a cluster yet.
    waits_for: Mutex<String>,
    /// What was on disk at the start has been opened.
    opened: AtomicBool,
}

impl Cluster {
    /// Prepares membership; nothing is done before [`run`](Self::run).
    ///
    /// # Errors
    /// Settings that can't work.
    pub fn new(start: Start) -> Result<Self, kontiki_shards::InvalidOption> {
        start.options.validate()?;
        let node = start.spec.node;
        Ok(Self(Arc::new(Inner {
            node,
            spec: start.spec,
            initial_members: start.initial_members,
            options: start.options,
            raft: start.shards.raft.clone(),
            engine: start.engine,
            dialer: start.dialer,
            random: start.random,
            identity: Mutex::new(start.identity),
            join: Mutex::new(start.join),
            invited_to: Mutex::default(),
            shards: start.shards,
            wake: Notify::new(),
            busy: Mutex::default(),
            resuming: Mutex::default(),
            disks: disks::Disks::default(),
            health: health::Health::new(node),
            standing: Mutex::new(Standing::Unknown),
            waits_for: Mutex::new("it has just started".to_owned()),
            opened: AtomicBool::new(false),
        })))
    }

    /// Founds, joins or comes back, and then keeps this node's replicas and the groups that it
    /// leads as the catalog wants them. Ends with the process.
    ///
    /// # Errors
    /// Storage that fails while there is no replica yet whose failure would be reported; a
    /// cluster that this node has founded beside the one that it belongs to.
    pub async fn run(&self) -> Result<(), Error> {
        let belongs = async {
            while self.belong().await? {
                self.leave_behind().await?;
            }
            Ok::<(), Error>(())
        };
        tokio::select! {
            done = belongs => done,
            () = self.watch_health() => Ok(()),
        }
    }

    /// Is a member, until the node ends or, as the result says, has to join anew.
    async fn belong(&self) -> Result<bool, Error> {
        self.begin().await?;
        let mut version = self.0.shards.catalog.watch();
        let mut peers = peers::Reachable::default();
        let mut disk = self.0.raft.watch_disk();
        loop {
            self.check_second_cluster().await?;
            if self.check_standing() {
                return Ok(true);
            }
            if *self.standing() != Standing::Removed {
                self.check(&mut peers).await;
            }
            let wait = tokio::time::sleep(self.0.options.check());
            tokio::select! {
                () = wait => {}
                () = self.0.wake.notified() => {}
                // Its sender lives as long as the node.
                _ = disk.changed() => {}
                changed = version.changed() => {
                    if changed.is_err() {
                        return Ok(false);
                    }
                }
            }
        }
    }

    /// One round: peers, own replicas, led groups.
    async fn check(&self, peers: &mut peers::Reachable) {
        if self.0.shards.is_at(FeatureLevel::JOURNAL) {
            self.0.engine.allow_journal();
        }
        self.record_feature_level().await;
        self.update_peers(peers);
        self.remember_members().await;
        self.check_catalog_replica().await;
        Box::pin(self.check_suspended()).await;
        self.check_replicas().await;
        // After a stall, a node waits for its leaderships as long as after a restart.
        let mut nodes = self.known_nodes();
        nodes.retain(|node, _| !self.is_known_stalled(*node));
        peers.look(&self.0.raft, &nodes);
        self.check_groups();
        self.check_disks().await;
        self.check_leaders(peers).await;
        self.announce().await;
    }

    /// A newer copy of something is wanted at once.
    pub fn wake(&self) {
        self.0.wake.notify_one();
    }

    /// The id of the cluster, once the node belongs to one.
    #[must_use]
    pub fn cluster_id(&self) -> Option<String> {
        self.identity().membership.as_ref().map(|membership| membership.cluster_id.clone())
    }

    /// The node's disk.
    #[must_use]
    pub fn disk(&self) -> DiskId {
        self.identity().disk
    }

    /// The node, as it is now.
    fn spec(&self) -> NodeSpec {
        NodeSpec { disk: self.disk(), ..self.0.spec.clone() }
    }

    /// The cluster's health, for `/metrics`.
    #[must_use]
    pub fn figures(&self) -> Figures {
        Figures(self.clone())
    }

    fn with_catalog<T>(&self, look: impl FnOnce(&Catalog) -> T) -> T {
        self.0.shards.catalog.look(look)
    }

    fn identity(&self) -> Identity {
        self.0.identity.lock().expect("nothing panics under this lock").clone()
    }

    async fn propose(&self, command: Command) -> Result<Reply, Error> {
        let options = ProposeOptions::applied_by(Instant::now() + self.0.options.call_timeout());
        Box::pin(self.0.shards.ask_catalog_so(command, options)).await
    }
}

/// A new id for the catalog replica of a node that is no voter of the catalog: it only follows.
/// Such ids can't meet those of voters, which count from 1, and are never used twice.
fn new_follower(node: NodeId, random: [u8; 16]) -> ReplicaId {
    let [a, b, c, d, ..] = random;
    ReplicaId::new(node, FOLLOWER_BIT | u32::from_be_bytes([a, b, c, d]))
}

/// Whether a catalog replica only follows.
fn is_follower(replica: ReplicaId) -> bool {
    replica.incarnation() & FOLLOWER_BIT != 0
}

const FOLLOWER_BIT: u32 = 1 << 31;

fn not_ready(detail: &str) -> Error {
    Error::new(Kind::Unavailable, Code::NOT_READY, detail)
}
