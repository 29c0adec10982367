//! A description of the cluster, built from the catalog and each node's status report. Readiness,
//! metrics, the log and `kontiki cluster` all use it.

use kontiki_proto::node::status_response;
use kontiki_raft::ClockOffset;
use kontiki_state::catalog::{
    AutopilotMode, Catalog, MoveReason, Node, NodeEncryption, NodeState, Placement,
};
use kontiki_state::mutant::{self, Mutant};
use kontiki_storage::id::{NodeId, ReplicaId, ShardId};

use crate::autopilot::moves::{self, MoveDescription};
use crate::health::{ClusterView, DamagedBatch, Leaders, Leadership, Problem, ProblemKind};

/// The state of one node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NodeDescription {
    /// The node id.
    pub node: NodeId,
    /// The address for clients.
    pub client_address: String,
    /// The address for other nodes.
    pub peer_address: String,
    /// Whether the node is active, being removed, or removed.
    pub state: NodeState,
    /// The number of replicas that the catalog assigns to the node.
    pub replicas: u32,
    /// The number of shards that the node leads.
    pub leaders: u32,
    /// Whether the reporting node can reach this node.
    pub reachable: bool,
    /// The time at which the node became unreachable, in milliseconds since 1970.
    pub unreachable_since_ms: Option<i64>,
    /// How far the node's clock is ahead of the time that the cluster agrees on, in milliseconds,
    /// if known.
    pub clock_offset_ms: Option<i64>,
    /// The release that the node runs; empty if not reported.
    pub version: String,
    /// Space on the node's data disk, if reported.
    pub disk: Option<DiskSpace>,
    /// Whether the node's disk syncs take longer than `raft.sync_stall_ms`.
    pub disk_stalled: bool,
    /// The node's encryption at rest.
    pub encryption: NodeEncryption,
}

impl NodeDescription {
    /// Whether the node has been removed from the cluster.
    pub fn is_removed(&self) -> bool {
        self.state == NodeState::Removed
    }

    /// Whether the node is being removed.
    pub fn is_leaving(&self) -> bool {
        self.state == NodeState::Draining
    }
}

/// Space on a node's data disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DiskSpace {
    /// Free bytes.
    pub free_bytes: u64,
    /// Total size in bytes; 0 if unknown.
    pub total_bytes: u64,
    /// Whether free space is so low that the node rejects new records.
    pub low: bool,
}

/// The state of one shard.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ShardDescription {
    /// The shard id.
    pub shard: ShardId,
    /// The node that leads the shard, if there is a known leader with a quorum.
    pub leader: Option<NodeId>,
    /// Raft term.
    pub term: u64,
    /// Nodes with a voting replica.
    pub voters: Vec<NodeId>,
    /// Nodes whose replica is being added or removed.
    pub moving: Vec<NodeId>,
    /// Whether the autopilot has started the latest move.
    pub is_moved_automatically: bool,
    /// The number of partitions in the shard.
    pub partitions: u32,
    /// The approximate size of one replica on disk, if known.
    pub size_bytes: Option<u64>,
    /// Whether an operator [has chosen](Placement::is_pinned) the shard's nodes.
    pub is_pinned: bool,
    /// The state of each voting replica.
    pub replicas: Vec<ReplicaDescription>,
    /// The copies that the leader is sending, to voters and to replicas that are being added.
    pub copies: Vec<CopyDescription>,
    /// The target number of replicas: the replication factor, capped at the number of active nodes.
    pub replicas_wanted: u32,
    /// Whether enough voters are available to commit entries.
    pub has_quorum: bool,
    /// Whether one more node failure would cost the shard its quorum, although it is configured to
    /// survive one.
    pub at_risk: bool,
    /// Whether any replica is missing, unreachable, stalled, full or lagging.
    pub under_replicated: bool,
}

/// A voting replica of a shard.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ReplicaDescription {
    /// The node that hosts the replica.
    pub node: NodeId,
    /// The replication state.
    pub state: ReplicaState,
}

/// The progress of a copy to a replica that cannot catch up from the log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CopyDescription {
    /// The receiving node.
    pub node: NodeId,
    /// The bytes sent so far.
    pub sent_bytes: u64,
    /// The bytes still to send, if known.
    pub remaining_bytes: Option<u64>,
}

/// The replication state of a replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReplicaState {
    /// The replica has the shard's log, except possibly the most recent entries.
    CaughtUp,
    /// The replica lags by this number of entries; `u64::MAX` if that is unknown.
    Behind(u64),
    /// The replica's node has just started, and has not opened the replica yet.
    Opening,
    /// The replica's node is unreachable.
    Unreachable,
    /// The replica's data is lost or corrupt, and is rebuilt from the other replicas.
    Rebuilding,
    /// The replica has stopped, because applying a log entry panicked. Its data is kept.
    Halted,
}

/// The state of the whole cluster, as seen by one node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClusterDescription {
    /// The cluster id; empty before bootstrap.
    pub cluster_id: String,
    /// The active feature level.
    pub feature_level: u32,
    /// All nodes, removed ones included.
    pub nodes: Vec<NodeDescription>,
    /// All shards; 0 is the catalog.
    pub shards: Vec<ShardDescription>,
    /// The autopilot's mode.
    pub autopilot: AutopilotMode,
    /// The running replica moves, followed by the most urgent waiting ones.
    pub moves: Vec<MoveDescription>,
    /// The node that produced this description.
    pub observer: NodeId,
    /// Current problems with advice for operators, most severe first.
    pub problems: Vec<Problem>,
    /// The record batches that nodes cannot read. Not every client may see their topics' names.
    pub damaged_batches: Vec<DamagedBatch>,
    /// The time at which this description was made, in milliseconds since 1970.
    pub time_ms: i64,
}

impl ClusterDescription {
    /// Returns an empty description, for a node that has no information yet.
    pub(crate) fn unknown(observer: NodeId) -> Self {
        let (cluster_id, feature_level) = (String::new(), 0);
        let (nodes, shards, problems) = (Vec::new(), Vec::new(), Vec::new());
        let (damaged_batches, time_ms) = (Vec::new(), 0);
        Self {
            cluster_id,
            feature_level,
            nodes,
            shards,
            autopilot: AutopilotMode::Off,
            moves: Vec::new(),
            observer,
            problems,
            damaged_batches,
            time_ms,
        }
    }

    /// Whether this shard [has halted](ShardDescription::is_halted).
    pub(crate) fn is_halted(&self, shard: ShardId) -> bool {
        self.shards.iter().any(|one| one.shard == shard && one.is_halted())
    }

    /// Whether every shard is known to commit writes and to be fully replicated, all links work,
    /// only routine moves are running, no record batch is lost, and all nodes accept the tokens of
    /// the same issuers.
    pub fn is_healthy(&self) -> bool {
        let mut kinds = self.problems.iter().map(|problem| problem.kind);
        let is_healthy = |shard: &ShardDescription| {
            shard.is_healthy() || shard.is_fully_replicated() && self.has_routine_move(shard)
        };
        !self.shards.is_empty()
            && self.shards.iter().all(is_healthy)
            && !kinds.any(|kind| {
                matches!(
                    kind,
                    ProblemKind::StaleCatalog
                        | ProblemKind::NoResponse
                        | ProblemKind::LinkDown
                        | ProblemKind::LeaseTooShort
                        | ProblemKind::BatchLost
                        | ProblemKind::IssuerKeysMissing
                )
            })
    }

    /// Whether the autopilot moves the shard unhindered, and keeps its number of replicas. A node
    /// can be stopped meanwhile, because the voters change only once the new ones have caught up.
    fn has_routine_move(&self, shard: &ShardDescription) -> bool {
        let moves = || self.moves.iter().filter(|it| it.shard == shard.shard);
        shard.is_moved_automatically
            && moves().any(|it| it.is_started && it.to.len() >= it.from.len())
            && !moves().any(|it| it.is_blocked)
    }
}

impl ShardDescription {
    /// Whether the shard has a leader, is fully replicated, and is not being moved.
    pub fn is_healthy(&self) -> bool {
        self.is_fully_replicated() && self.moving.is_empty()
    }

    fn is_fully_replicated(&self) -> bool {
        let is_replicated = !self.under_replicated || mutant::is(Mutant::HealthIgnoresReplicas);
        self.leader.is_some() && is_replicated
    }

    /// Whether Kafka's tools see a reassignment. They refuse to start one while another is running,
    /// so the autopilot's moves do not count.
    pub fn is_reassigning(&self) -> bool {
        !self.moving.is_empty() && !self.is_moved_automatically
    }

    /// Whether so many replicas have halted that the others cannot form a quorum.
    pub fn is_halted(&self) -> bool {
        let halted = self.replicas.iter().filter(|one| one.state == ReplicaState::Halted).count();
        halted > 0 && halted * 2 >= self.replicas.len()
    }

    /// Returns the unreachable nodes among the shard's voters.
    pub(crate) fn unreachable_nodes(&self) -> impl Iterator<Item = NodeId> + '_ {
        let unreachable_nodes =
            self.replicas.iter().filter(|one| one.state == ReplicaState::Unreachable);
        unreachable_nodes.map(|replica| replica.node)
    }
}

/// Builds the description from the catalog and the status reports. The caller adds the problems.
pub(crate) fn describe(
    catalog: &Catalog,
    view: &ClusterView,
    leaders: &Leaders<'_>,
    clocks: &[ClockOffset],
) -> ClusterDescription {
    let active = catalog.nodes().filter(|node| node.state == NodeState::Active).count();
    let factor = catalog.cluster().map_or(0, |cluster| cluster.replication_factor);
    let wanted = factor.min(count(active));
    let shard = |placement: &Placement| {
        let leadership = leaders.get(&placement.shard).copied().unwrap_or_default();
        let partitions = catalog.partitions_on(placement.shard);
        ShardDescription { partitions, ..describe_shard(placement, leadership, view, wanted) }
    };
    let shards: Vec<ShardDescription> = catalog.placements().map(shard).collect();
    let nodes = catalog.nodes().map(|node| {
        let id = node.spec.node;
        let holds = |placement: &&Placement| placement.replica_on(id).is_some();
        let replicas = count(catalog.placements().filter(holds).count());
        let leaders = count(shards.iter().filter(|shard| shard.leader == Some(id)).count());
        let clock = clocks.iter().find(|clock| clock.node == id);
        let clock_offset_ms = clock.map(|clock| clock.offset_ms);
        NodeDescription { replicas, leaders, clock_offset_ms, ..describe_node(node, view) }
    });
    ClusterDescription {
        cluster_id: catalog.cluster().map_or_else(String::new, |c| c.cluster_id.clone()),
        feature_level: catalog.cluster().map_or(0, |c| c.feature_level.0),
        nodes: nodes.collect(),
        autopilot: catalog.autopilot(),
        moves: moves::describe(catalog, &shards, view),
        shards,
        observer: view.observer,
        problems: Vec::new(),
        damaged_batches: Vec::new(),
        time_ms: 0,
    }
}

fn describe_node(node: &Node, view: &ClusterView) -> NodeDescription {
    let id = node.spec.node;
    let report = view.reports.get(&id);
    let unreachable_since_ms = view.unreachable.get(&id).copied();
    NodeDescription {
        node: id,
        client_address: node.spec.client_address.clone(),
        peer_address: node.spec.peer_address.clone(),
        state: node.state,
        replicas: 0,
        leaders: 0,
        reachable: report.is_some(),
        unreachable_since_ms,
        clock_offset_ms: None,
        version: report.map_or_else(String::new, |report| report.version.clone()),
        encryption: NodeEncryption::from_labels(&node.spec.labels),
        disk_stalled: report.is_some_and(|report| report.disk_stalled),
        disk: report.filter(|report| report.total_bytes > 0 || report.low_disk).map(|report| {
            let (free_bytes, total_bytes) = (report.free_bytes, report.total_bytes);
            DiskSpace { free_bytes, total_bytes, low: report.low_disk }
        }),
    }
}

fn describe_shard(
    placement: &Placement,
    leadership: Leadership<'_>,
    view: &ClusterView,
    wanted: u32,
) -> ShardDescription {
    let nodes = |replicas: &[ReplicaId]| -> Vec<NodeId> {
        replicas.iter().map(|replica| replica.node()).collect()
    };
    let mut moving = placement.replicas();
    let stays =
        |r: &ReplicaId| placement.voters.contains(r) && placement.desired_voters().contains(r);
    moving.retain(|it| placement.target.is_some() && placement.is_assigned(*it) && !stays(it));
    let replicas: Vec<ReplicaDescription> = placement
        .voters
        .iter()
        .map(|voter| ReplicaDescription {
            node: voter.node(),
            state: replica_state(placement, *voter, leadership, view),
        })
        .collect();
    let count_where =
        |is: fn(ReplicaState) -> bool| replicas.iter().filter(|r| is(r.state)).count();
    let reachable =
        count_where(|state| !matches!(state, ReplicaState::Unreachable | ReplicaState::Halted));
    let is_blocked =
        |node: NodeId| view.reports.get(&node).is_some_and(|it| it.disk_stalled || it.disk_full);
    let is_in_sync =
        |r: &&ReplicaDescription| r.state == ReplicaState::CaughtUp && !is_blocked(r.node);
    let quorum = replicas.len() / 2 + 1;
    // A leader rejects records unless a quorum has space.
    let is_low = |r: &&ReplicaDescription| view.reports.get(&r.node).is_some_and(|it| it.low_disk);
    let lacks_space = replicas.len() - replicas.iter().filter(is_low).count() < quorum;
    let in_sync =
        replicas.iter().filter(is_in_sync).filter(|r| !(lacks_space && is_low(r))).count();
    // If another node leads the shard, trust its report on whether it has a quorum: it may reach
    // nodes that this one cannot.
    let leads_elsewhere = leadership.leader != Some(view.observer);
    let has_quorum = match leadership.has_quorum {
        Some(has_quorum) if leads_elsewhere || !has_quorum => has_quorum,
        Some(_) | None => reachable >= quorum,
    };
    ShardDescription {
        shard: placement.shard,
        leader: leadership.leader.filter(|_| has_quorum),
        term: leadership.term,
        voters: nodes(&placement.voters),
        moving: nodes(&moving),
        is_moved_automatically: placement.reason.is_some_and(MoveReason::is_automatic),
        partitions: 0,
        size_bytes: leadership.size_bytes,
        is_pinned: placement.is_pinned(),
        copies: leadership.status.iter().flat_map(|it| &it.copies).map(describe_copy).collect(),
        replicas_wanted: wanted,
        has_quorum,
        at_risk: has_quorum && wanted > 2 && in_sync <= quorum,
        under_replicated: in_sync < replicas.len() || count(replicas.len()) < wanted,
        replicas,
    }
}

fn describe_copy(copy: &status_response::CopyProgress) -> CopyDescription {
    let status_response::CopyProgress { to, sent_bytes, remaining_bytes } = *copy;
    CopyDescription { node: ReplicaId(to).node(), sent_bytes, remaining_bytes }
}

fn replica_state(
    placement: &Placement,
    voter: ReplicaId,
    leadership: Leadership<'_>,
    view: &ClusterView,
) -> ReplicaState {
    let Some(report) = view.reports.get(&voter.node()) else { return ReplicaState::Unreachable };
    let here = report.shards.iter().find(|shard| shard.shard == placement.shard.0);
    if here.is_some_and(|here| here.replica == voter.0 && here.halted_index.is_some()) {
        return ReplicaState::Halted;
    }
    // The first replicas of a shard are created after the catalog lists them.
    let is_expected = report.opening || !placement.initialized;
    if here.is_none() && is_expected && !placement.lost.contains(&voter) {
        return ReplicaState::Opening;
    }
    let here = here.filter(|here| here.replica == voter.0 && !here.failed);
    let Some(here) = here.filter(|_| !placement.lost.contains(&voter)) else {
        return ReplicaState::Rebuilding;
    };
    leadership.lag(here).map_or(ReplicaState::CaughtUp, ReplicaState::Behind)
}

fn count(number: usize) -> u32 {
    u32::try_from(number).unwrap_or(u32::MAX)
}
