//! The cluster as it is: what the catalog says, and what every node says about itself. This is what
//! readiness, metrics, the log and `kontiki cluster` have in common.

use kontiki_raft::ClockOffset;
use kontiki_state::catalog::{Catalog, Node, NodeState, Placement};
use kontiki_storage::id::{NodeId, ReplicaId, ShardId};

use crate::health::{Around, Leaders, Led, Problem};
use crate::lead::CLOSE_ENTRIES;

/// One node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NodeDescription {
    /// Its number.
    pub node: NodeId,
    /// Where clients reach it.
    pub client_address: String,
    /// Where the other nodes reach it.
    pub peer_address: String,
    /// Whether it takes replicas.
    pub state: NodeState,
    /// Replicas that the catalog has given it.
    pub replicas: u32,
    /// Shards that it leads.
    pub leaders: u32,
    /// Whether the answering node can reach it.
    pub reachable: bool,
    /// Since when it can't, in milliseconds since 1970.
    pub unreachable_since_ms: Option<i64>,
    /// Milliseconds that its clock is ahead of the time of the cluster, where that is known.
    pub clock_offset_ms: Option<i64>,
    /// The release that it runs; empty where it hasn't said.
    pub version: String,
    /// The disk with its data, where it has said.
    pub disk: Option<DiskSpace>,
    /// Its syncs take longer than `raft.sync_stall_ms`.
    pub disk_stalled: bool,
}

impl NodeDescription {
    /// Whether it is no member any more.
    #[must_use]
    pub fn is_removed(&self) -> bool {
        self.state == NodeState::Removed
    }

    /// Whether it is being removed.
    #[must_use]
    pub fn is_leaving(&self) -> bool {
        self.state == NodeState::Draining
    }
}

/// A node's disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DiskSpace {
    /// Free bytes.
    pub free_bytes: u64,
    /// Bytes of the whole disk; 0 where that isn't known.
    pub total_bytes: u64,
    /// So little is free that the node accepts no new records.
    pub low: bool,
}

/// One shard.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ShardDescription {
    /// Its number.
    pub shard: ShardId,
    /// The node that leads it and hears of a quorum, where any node knows.
    pub leader: Option<NodeId>,
    /// Raft term.
    pub term: u64,
    /// Nodes with a voter.
    pub voters: Vec<NodeId>,
    /// Nodes whose replica is catching up or leaving.
    pub moving: Vec<NodeId>,
    /// Partitions in it.
    pub partitions: u32,
    /// Its voters, as they are.
    pub replicas: Vec<ReplicaDescription>,
    /// How many replicas it should have, with the nodes that there are.
    pub replicas_wanted: u32,
    /// Whether enough of its voters can decide something.
    pub has_quorum: bool,
    /// It has a quorum, and one more failure takes it away, though it is made to survive one.
    pub at_risk: bool,
    /// Replicas are missing, can't be reached, are stalled, or haven't caught up.
    pub under_replicated: bool,
}

/// A voter of a shard.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ReplicaDescription {
    /// Where it is.
    pub node: NodeId,
    /// How it is.
    pub state: ReplicaState,
}

/// How a replica is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReplicaState {
    /// It has its shard's log but for the last entries.
    CaughtUp,
    /// It lacks so many entries.
    Behind(u64),
    /// Its node can't be reached.
    Unreachable,
    /// Its data is gone or damaged: it is made anew from the others.
    Rebuilding,
}

/// The whole cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClusterDescription {
    /// Its id; empty before it is founded.
    pub cluster_id: String,
    /// The feature level in force.
    pub feature_level: u32,
    /// All nodes, removed ones included.
    pub nodes: Vec<NodeDescription>,
    /// All shards; 0 is the catalog.
    pub shards: Vec<ShardDescription>,
    /// The node that says so.
    pub answered_by: NodeId,
    /// What is wrong and what to do about it, the worst first.
    pub problems: Vec<Problem>,
    /// When that was so, in the time of the cluster: milliseconds since 1970.
    pub time_ms: i64,
}

impl ClusterDescription {
    /// Of a node that knows nothing yet.
    pub(crate) fn unknown(answered_by: NodeId) -> Self {
        let (cluster_id, feature_level) = (String::new(), 0);
        let (nodes, shards, problems) = (Vec::new(), Vec::new(), Vec::new());
        Self { cluster_id, feature_level, nodes, shards, answered_by, problems, time_ms: 0 }
    }

    /// Whether every shard has a leader and all its replicas, caught up, and none is on its way.
    #[must_use]
    pub fn is_whole(&self) -> bool {
        !self.shards.is_empty() && self.shards.iter().all(ShardDescription::is_whole)
    }
}

impl ShardDescription {
    /// Whether it has a leader and all its replicas, caught up, and none is on its way.
    #[must_use]
    pub fn is_whole(&self) -> bool {
        self.leader.is_some() && !self.under_replicated && self.moving.is_empty()
    }

    /// The nodes with voters that can't be reached.
    pub(crate) fn away(&self) -> impl Iterator<Item = NodeId> + '_ {
        let away = self.replicas.iter().filter(|one| one.state == ReplicaState::Unreachable);
        away.map(|replica| replica.node)
    }
}

/// Puts together what is known; the problems come later.
pub(crate) fn describe(
    catalog: &Catalog,
    around: &Around,
    leaders: &Leaders<'_>,
    clocks: &[ClockOffset],
) -> ClusterDescription {
    let active = catalog.nodes().filter(|node| node.state == NodeState::Active).count();
    let factor = catalog.cluster().map_or(0, |cluster| cluster.replication_factor);
    let wanted = factor.min(count(active));
    let shard = |placement: &Placement| {
        let led = leaders.get(&placement.shard).copied().unwrap_or_default();
        let partitions = catalog.partitions_on(placement.shard);
        ShardDescription { partitions, ..of_shard(placement, led, around, wanted) }
    };
    let shards: Vec<ShardDescription> = catalog.placements().map(shard).collect();
    let nodes = catalog.nodes().map(|node| {
        let id = node.spec.node;
        let holds = |placement: &&Placement| placement.replica_on(id).is_some();
        let replicas = count(catalog.placements().filter(holds).count());
        let leaders = count(shards.iter().filter(|shard| shard.leader == Some(id)).count());
        let clock = clocks.iter().find(|clock| clock.node == id);
        let clock_offset_ms = clock.map(|clock| clock.offset_ms);
        NodeDescription { replicas, leaders, clock_offset_ms, ..of_node(node, around) }
    });
    ClusterDescription {
        cluster_id: catalog.cluster().map_or_else(String::new, |c| c.cluster_id.clone()),
        feature_level: catalog.cluster().map_or(0, |c| c.feature_level.0),
        nodes: nodes.collect(),
        shards,
        answered_by: around.by,
        problems: Vec::new(),
        time_ms: 0,
    }
}

fn of_node(node: &Node, around: &Around) -> NodeDescription {
    let id = node.spec.node;
    let report = around.reports.get(&id);
    let unreachable_since_ms = around.away.get(&id).copied();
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
        disk_stalled: report.is_some_and(|report| report.disk_stalled),
        disk: report.filter(|report| report.total_bytes > 0 || report.low_disk).map(|report| {
            let (free_bytes, total_bytes) = (report.free_bytes, report.total_bytes);
            DiskSpace { free_bytes, total_bytes, low: report.low_disk }
        }),
    }
}

fn of_shard(placement: &Placement, led: Led<'_>, around: &Around, wanted: u32) -> ShardDescription {
    let nodes = |replicas: &[ReplicaId]| -> Vec<NodeId> {
        replicas.iter().map(|replica| replica.node()).collect()
    };
    let mut moving = placement.replicas();
    let stays = |r: &ReplicaId| placement.voters.contains(r) && placement.goal().contains(r);
    moving.retain(|replica| placement.target.is_some() && !stays(replica));
    let replicas: Vec<ReplicaDescription> = placement
        .voters
        .iter()
        .map(|voter| ReplicaDescription {
            node: voter.node(),
            state: of_replica(placement, *voter, led, around),
        })
        .collect();
    let so_many = |is: fn(ReplicaState) -> bool| replicas.iter().filter(|r| is(r.state)).count();
    let there = so_many(|state| state != ReplicaState::Unreachable);
    let is_stalled =
        |node: NodeId| around.reports.get(&node).is_some_and(|report| report.disk_stalled);
    let is_well =
        |r: &&ReplicaDescription| r.state == ReplicaState::CaughtUp && !is_stalled(r.node);
    let well = replicas.iter().filter(is_well).count();
    let quorum = replicas.len() / 2 + 1;
    // A leader elsewhere may reach those that this node can't, and the other way round.
    let leads_elsewhere = led.leader != Some(around.by);
    let has_quorum = match led.has_quorum {
        Some(has_quorum) if leads_elsewhere || !has_quorum => has_quorum,
        Some(_) | None => there >= quorum,
    };
    ShardDescription {
        shard: placement.shard,
        leader: led.leader.filter(|_| has_quorum),
        term: led.term,
        voters: nodes(&placement.voters),
        moving: nodes(&moving),
        partitions: 0,
        replicas_wanted: wanted,
        has_quorum,
        at_risk: has_quorum && wanted > 2 && well <= quorum,
        under_replicated: well < replicas.len() || count(replicas.len()) < wanted,
        replicas,
    }
}

fn of_replica(
    placement: &Placement,
    voter: ReplicaId,
    led: Led<'_>,
    around: &Around,
) -> ReplicaState {
    let Some(report) = around.reports.get(&voter.node()) else { return ReplicaState::Unreachable };
    let here = report.shards.iter().find(|shard| shard.shard == placement.shard.0);
    let here = here.filter(|here| here.replica == voter.0 && !here.failed);
    let Some(here) = here.filter(|_| !placement.lost.contains(&voter)) else {
        return ReplicaState::Rebuilding;
    };
    match led.lag(voter, here) {
        Some(lag) if lag > CLOSE_ENTRIES => ReplicaState::Behind(lag),
        Some(_) | None => ReplicaState::CaughtUp,
    }
}

fn count(number: usize) -> u32 {
    u32::try_from(number).unwrap_or(u32::MAX)
}
