//! Cluster membership: bootstrap, adding and removing nodes, and giving every shard the replicas
//! that the catalog assigns to it.
//!
//! The catalog decides which nodes hold each shard, and this crate carries that out. Every node
//! creates and drops its own replicas, and each shard's leader changes the members of its Raft
//! group. Client requests do not pass through this crate.
//!
//! * `identity`: the node's identity on disk
//! * `bootstrap`: bootstraps or joins a cluster
//! * `admission`: prevents a second cluster, and duplicate node ids
//! * `upgrade`: raises the data of older releases to the oldest level that services support
//! * `replicas`: creates and drops the node's replicas
//! * `leader`: changes the Raft groups that the node leads
//! * `fitness`: judges how well the node can lead and serve
//! * `leadership`: moves leaderships
//! * `autopilot`: starts replica moves, on the catalog's leader
//! * `lag`: decides whether a follower has caught up
//! * `disks`: reports low disk space and stalls
//! * `admin`: operator commands
//! * `add_shards`: adds shards to a running cluster
//! * [`backup`]: copies of all shards, and their restore
//! * `member_state`: lets a removed node join again
//! * `health`, `describe`: the cluster's health and state

// The compiler needs a higher limit for the deeply nested futures of this crate.
#![recursion_limit = "256"]

mod add_shards;
mod admin;
mod admission;
mod autopilot;
pub mod backup;
mod bootstrap;
mod describe;
mod disks;
mod fitness;
mod format;
mod health;
mod identity;
mod lag;
mod leader;
mod leadership;
mod member_state;
mod peers;
mod replicas;
mod suspended;
mod upgrade;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use futures_util::future::BoxFuture;
use kontiki_lock::Mutex;
use kontiki_raft::{Dialer, RaftNode};
use kontiki_state::catalog::{Catalog, Command, DiskId, NodeSpec, Reply};
use kontiki_storage::Engine;
use kontiki_storage::id::{NodeId, ReplicaId, ShardId};
use tokio::sync::{Notify, watch};
use tokio::time::Instant;

pub use self::add_shards::{AddShards, AddedShards};
pub use self::autopilot::moves::MoveDescription;
pub use self::describe::{
    ClusterDescription, CopyDescription, DiskSpace, NodeDescription, ReplicaDescription,
    ReplicaState, ShardDescription,
};
pub use self::health::{
    DamagedBatch, HealthMetrics, Problem, ProblemKind, Resource, Severity, permissions_without_user,
};
pub use self::identity::{Identity, IdentityError};
pub(crate) use self::member_state::MemberState;
use kontiki_base::{Code, Error, Kind};
use kontiki_shards::{Node, ProposeOptions};

kontiki_storage::settings! {
    /// Cluster membership settings.
    pub struct Options;

    /// Number of data shards in a new cluster. After bootstrap it has no effect: use `kontiki
    /// cluster add-shards`. {min} ..= {max}; default {default}.
    shards: u32 = 4, range 1..=4_096;
    /// Number of replicas of each shard. {min} ..= {max}; default {default}.
    replication_factor: u32 = 3, range 1..=9;
    /// Interval at which a node reconciles its replicas with the catalog. At least {min};
    /// default {default}.
    check_ms: u64 = 1_000, range 50..=u64::MAX;
    /// Timeout of a control request to another node. At least {min}; default {default}.
    call_timeout_ms: u64 = 3_000, range 100..=u64::MAX;
    /// Time for which a node must have been reachable and fit before leaderships are transferred
    /// back to it. A slow node is fit again after the same time without delays. Default {default}.
    leader_return_ms: u64 = 10_000;
    /// Minimum time for which a node leads a shard before it transfers the leadership back to the
    /// preferred node, so that a manual transfer is not undone at once. Default {default}.
    leader_keep_ms: u64 = 60_000;
    /// Maximum number of leadership transfers that a node starts in one balancing round.
    /// At least {min}; default {default}.
    leader_moves_max: usize = 4, range 1..=u64::MAX;
    /// Time for which a replica must be unreachable, unable to write or stuck before the autopilot
    /// replaces it. Keep it above the duration of a restart. At least {min}; default {default}.
    node_down_ms: u64 = 900_000, range 1_000..=u64::MAX;
    /// Time for which every running node must have been reachable before the autopilot balances
    /// replicas. Default {default}.
    node_up_ms: u64 = 60_000;
    /// Whether a node that was removed from the cluster deletes its data at startup and joins
    /// again. For platforms that reuse the ids and disks of removed nodes. If false, the node stays
    /// out until `kontiki cluster add-node` adds it. Default {default}.
    rejoin: bool = false;
    /// Time that an empty node waits before it bootstraps a cluster. If a node of an existing
    /// cluster contacts it meanwhile, it joins that cluster instead. At most {max};
    /// default {default}.
    founding_wait_ms: u64 = 1_200, range 0..=600_000;
    /// Age of the last backup above which the alert `KontikiBackupOld` fires. Set it if backups are
    /// scheduled, to more than their interval plus their duration. Default {default}: no alert.
    backup_age_ms_max: u64 = 0;
}

impl Options {
    fn check_interval(&self) -> Duration {
        Duration::from_millis(self.check_ms)
    }

    /// Returns the time that a move waits for its new node, and that a node gets to free the space
    /// of a replica, before the autopilot plans again.
    fn replanning_delay(&self) -> Duration {
        Duration::from_millis(self.node_down_ms / 3)
    }

    fn call_timeout(&self) -> Duration {
        Duration::from_millis(self.call_timeout_ms)
    }
}

/// The parameters of [`Cluster::new`].
pub struct Start {
    /// This node's details, to be registered in the catalog. The data directory id in them is
    /// replaced by the one in `identity`.
    pub spec: NodeSpec,
    /// The node's identity, read from its data directory.
    pub identity: Identity,
    /// Peer addresses of the nodes that bootstrap the cluster together, including this one; empty
    /// on a node that only joins.
    pub initial_members: BTreeMap<NodeId, String>,
    /// Peer addresses of members of a cluster to join.
    pub join: Vec<String>,
    /// Membership settings.
    pub options: Options,
    /// The setting `raft.free_bytes_append_min`.
    pub free_bytes_append_min: u64,
    /// The setting `access.enabled`.
    pub has_logins: bool,
    /// The node's replicas, and its copy of the catalog.
    pub shards: Arc<Node>,
    /// The storage engine that holds the node's identity.
    pub engine: Arc<dyn Engine>,
    /// Opens connections to other nodes.
    pub dialer: Arc<dyn Dialer>,
    /// Random bytes, for the id of a new cluster.
    pub random: Arc<dyn Fn() -> [u8; 16] + Send + Sync>,
}

/// A handle to this node's cluster membership. Cheap to clone.
#[derive(Clone)]
pub struct Cluster(Arc<Inner>);

struct Inner {
    node: NodeId,
    /// This node's details for the catalog. Use [`Cluster::spec`] to get them with the current data
    /// directory id.
    spec: NodeSpec,
    initial_members: BTreeMap<NodeId, String>,
    options: Options,
    free_bytes_append_min: u64,
    has_logins: bool,
    raft: RaftNode,
    engine: Arc<dyn Engine>,
    dialer: Arc<dyn Dialer>,
    random: Arc<dyn Fn() -> [u8; 16] + Send + Sync>,
    identity: Mutex<Identity>,
    join: Mutex<Vec<String>>,
    /// The id of the cluster that an operator has invited this node to join, if any.
    invited_to: Mutex<Option<String>>,
    shards: Arc<Node>,
    /// Wakes the loop that compares the node's replicas with the catalog, before its next interval.
    wake: Notify,
    /// Raft groups with a running membership change task.
    busy: Mutex<std::collections::BTreeSet<ShardId>>,
    /// Shards whose local replica has failed and is being restarted.
    resuming: Mutex<std::collections::BTreeSet<ShardId>>,
    /// Since when the catalog's leader has not listed this node's catalog replica as a member.
    unlisted_since: Mutex<Option<Instant>>,
    disks: disks::Disks,
    judgment: fitness::Judgment,
    applied: lag::AppliedHistory,
    autopilot: autopilot::Autopilot,
    health: health::Health,
    member_state: watch::Sender<MemberState>,
    /// The reason why the node has not joined a cluster yet, or that has not reached the floor.
    wait_reason: Mutex<String>,
    /// Whether the replicas on disk have been opened, or are being opened.
    opened: AtomicBool,
    /// Whether all of them are open, so that a missing replica has lost its data.
    started: AtomicBool,
}

impl Cluster {
    /// Creates the handle. Nothing happens until [`run`](Self::run) is called.
    pub fn new(start: Start) -> Result<Self, kontiki_base::InvalidOption> {
        start.options.check_ranges("cluster")?;
        let node = start.spec.node;
        if start.identity.is_at_floor() {
            start.shards.catalog.set_at_floor();
        }
        Ok(Self(Arc::new(Inner {
            node,
            spec: start.spec,
            initial_members: start.initial_members,
            options: start.options,
            free_bytes_append_min: start.free_bytes_append_min,
            has_logins: start.has_logins,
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
            unlisted_since: Mutex::default(),
            disks: disks::Disks::default(),
            judgment: fitness::Judgment::default(),
            applied: lag::AppliedHistory::default(),
            autopilot: autopilot::Autopilot::default(),
            health: health::Health::new(node),
            member_state: watch::Sender::new(MemberState::Unknown),
            wait_reason: Mutex::new("the node has just started".to_owned()),
            opened: AtomicBool::new(false),
            started: AtomicBool::new(false),
        })))
    }

    /// Bootstraps or joins the cluster if necessary, then keeps this node's replicas and the Raft
    /// groups that it leads in line with the catalog. Runs until the process exits.
    ///
    /// # Errors
    /// Storage fails before the node has any replica, this node has bootstrapped a second cluster
    /// although it already belongs to one, or a running member's release is too old.
    pub fn run(&self) -> BoxFuture<'_, Result<(), Error>> {
        let membership = async move {
            self.refuse_older_peers().await?;
            while self.run_as_member().await? {
                self.reset_for_rejoin().await?;
            }
            Ok::<(), Error>(())
        };
        Box::pin(async move {
            tokio::select! {
                done = membership => done,
                Err(error) = self.reach_floor() => Err(error),
                () = self.watch_health() => Ok(()),
            }
        })
    }

    /// Bootstraps or joins the cluster, then keeps applying the catalog's decisions to this node.
    /// Returns `true` if the node must delete its data and join again.
    async fn run_as_member(&self) -> Result<bool, Error> {
        self.bootstrap_or_join().await?;
        self.0.started.store(true, Ordering::Release);
        self.await_sole_election().await;
        let mut version = self.0.shards.catalog.watch();
        let mut peers = peers::PeerTracker::default();
        let mut disk = self.0.raft.watch_disk();
        loop {
            self.check_second_cluster().await?;
            if self.check_member_state() {
                return Ok(true);
            }
            if self.member_state() != MemberState::Removed {
                self.check(&mut peers).await;
            }
            let wait = tokio::time::sleep(self.0.options.check_interval());
            tokio::select! {
                () = wait => {}
                () = self.0.wake.notified() => {}
                // The channel's sender lives as long as the node.
                _ = disk.changed() => {}
                changed = version.changed() => {
                    if changed.is_err() {
                        return Ok(false);
                    }
                }
            }
        }
    }

    /// Waits until the only node of a new cluster leads the catalog. That takes milliseconds, but a
    /// check that ran before it would delay the bootstrap by a whole interval.
    async fn await_sole_election(&self) {
        let is_new_and_alone =
            |it: identity::Membership| it.acted_at == 0 && it.bootstrap_nodes.len() == 1;
        if self.identity().membership.is_some_and(is_new_and_alone)
            && let Some(catalog) = self.0.raft.shard(ShardId::CATALOG)
        {
            let mut role = catalog.watch();
            let elected = role.wait_for(|role| role.ready);
            let _ = tokio::time::timeout(self.0.options.check_interval(), elected).await;
        }
    }

    /// Runs one reconciliation with the catalog: updates peers, local replicas, and the Raft groups
    /// that this node leads.
    async fn check(&self, peers: &mut peers::PeerTracker) {
        // Until then, the directory stays in a format that its old release can open.
        if self.0.shards.catalog.is_at_floor() && self.record_feature_level().await {
            self.0.engine.allow_journal();
            self.0.raft.allow_payload_journal();
            self.0.raft.allow_range_copy();
        }
        let mut up = self.known_nodes();
        up.retain(|node, _| self.0.raft.reachable(*node));
        let is_up = |node| node == self.0.node || up.contains_key(&node);
        self.0.raft.throttle_copies(self.with_catalog(|it| it.copy_throttle(self.0.node, is_up)));
        self.update_peers(peers);
        self.store_members().await;
        self.check_catalog_replica().await;
        Box::pin(self.check_suspended()).await;
        self.check_replicas().await;
        let nodes = self.known_nodes().into_keys();
        peers.update(&self.0.raft, nodes.filter(|node| self.rank(*node) == fitness::Rank::Fit));
        self.check_groups();
        self.check_disks().await;
        self.return_leaderships(peers).await;
        self.announce().await;
    }

    /// Makes the node compare its replicas with the catalog now, instead of at the next interval.
    pub fn wake(&self) {
        self.0.wake.notify_one();
    }

    /// The id of the cluster, once the node belongs to one.
    pub fn cluster_id(&self) -> Option<String> {
        self.0.identity.lock().membership.as_ref().map(|membership| membership.cluster_id.clone())
    }

    /// The id of the node's data directory.
    pub fn disk(&self) -> DiskId {
        self.0.identity.lock().disk
    }

    /// Returns this node's description for the catalog, with the current id of its data directory.
    fn spec(&self) -> NodeSpec {
        NodeSpec { disk: self.disk(), ..self.0.spec.clone() }
    }

    /// Returns the collector of the cluster health metrics.
    pub fn metrics(&self) -> HealthMetrics {
        HealthMetrics(self.clone())
    }

    fn with_catalog<T>(&self, read: impl FnOnce(&Catalog) -> T) -> T {
        self.0.shards.catalog.read(read)
    }

    fn identity(&self) -> Identity {
        self.0.identity.lock().clone()
    }

    async fn propose(&self, command: Command) -> Result<Reply, Error> {
        let options = ProposeOptions::applied_by(Instant::now() + self.0.options.call_timeout());
        Box::pin(self.0.shards.call_catalog_with(command, options)).await
    }
}

/// Returns a new, random id for a non-voting replica of the catalog. A flag bit keeps it distinct
/// from the ids of voters.
fn new_follower(node: NodeId, random: [u8; 16]) -> ReplicaId {
    let [a, b, c, d, ..] = random;
    ReplicaId::new(node, FOLLOWER_BIT | u32::from_be_bytes([a, b, c, d]))
}

/// Whether a catalog replica is a non-voting follower.
fn is_follower(replica: ReplicaId) -> bool {
    replica.incarnation() & FOLLOWER_BIT != 0
}

const FOLLOWER_BIT: u32 = 1 << 31;

fn not_ready(detail: &str) -> Error {
    Error::new(Kind::Unavailable, Code::NOT_READY, detail)
}
