//! Descriptions of cluster problems, with advice for operators.

mod unreachable;

use std::fmt::{Display, Write as _};
use std::time::Duration;

use kontiki_state::catalog::{FeatureLevel, NodeState};
use kontiki_storage::id::{NodeId, ShardId};

use super::Resource;
use crate::describe::{ClusterDescription, NodeDescription, ReplicaState, ShardDescription};

/// The advice for shards whose quorum may never return.
const RECOVER: &str = "If a majority of the disks is permanently lost, empty nodes cannot replace \
                       them: do not delete the remaining data directories or bootstrap over them. \
                       Stop the remaining nodes, make a backup with `kontiki recover`, and restore \
                       it into a new cluster (docs/runbooks/lost-quorum.md)";

/// The advice for nodes that are connected, but do not respond in time.
const FIND_SHORTAGE: &str = "if this persists, check the CPU, network and disk of the nodes, and \
                             reduce their load (docs/runbooks/slow-writes.md)";

/// The severity of a problem.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Severity {
    /// Resolves by itself, or is not urgent.
    Notice,
    /// The cluster works, but with reduced fault tolerance or protection of its data.
    Warning,
    /// Part of the cluster is unavailable.
    Critical,
}

/// Kinds of problems, most severe first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum ProblemKind {
    /// The reporting node is empty, and has not joined a cluster.
    NotJoined,
    /// The data of an older release has not been raised to the oldest supported feature level.
    UpgradeWaiting,
    /// A shard has no quorum, because its replicas have halted after a panic.
    ShardHalted,
    /// The reporting node is cut off from the catalog's quorum, and sends clients to other nodes.
    Isolated,
    /// Shards have no quorum, and cannot commit.
    NoQuorum,
    /// Shards have a quorum but no leader.
    NoLeader,
    /// Shards cannot commit, because round trips take longer than their leaders' leases.
    LeaseTooShort,
    /// No replica has an intact copy of a record batch.
    BatchLost,
    /// A restore has begun, and is not finished.
    Restoring,
    /// A planned switch has stopped the writes of this cluster.
    Fenced,
    /// A node is unreachable.
    NodeUnreachable,
    /// Two running nodes cannot reach each other.
    LinkDown,
    /// A connected node has not responded to a request for its current status.
    NoResponse,
    /// A node's disk syncs take longer than `raft.sync_stall_ms`.
    DiskStalled,
    /// A minority of a shard's replicas has halted after a panic.
    ReplicaHalted,
    /// Shards lose their quorum if one more node fails.
    AtRisk,
    /// A node is low on disk space, and rejects new records.
    LowDisk,
    /// Low disk space has ended the grace period of restored or promoted data.
    GraceEnded,
    /// A node has lost the data of some replicas.
    Rebuilding,
    /// A node cannot read a record batch, and is repairing it from another replica.
    BatchDamaged,
    /// A node has not opened some of its replicas yet.
    Opening,
    /// A node's replicas lag far behind their leaders.
    Behind,
    /// The reporting node's copy of the catalog may lack shards and nodes.
    StaleCatalog,
    /// A node gives up its leaderships, because it is much slower than most nodes.
    SlowNode,
    /// The round-trip time to a node is too long for the configured timeouts.
    SlowLink,
    /// Shards have fewer replicas than the replication factor, although there are active nodes to
    /// host more.
    TooFewReplicas,
    /// Necessary replica moves may wait until an operator acts.
    MoveBlocked,
    /// A node's data is not encrypted, although its settings, another node, or the attributes of
    /// SQS queues or SNS topics suggest that it should be.
    NotEncrypted,
    /// Some nodes refuse the tokens of an issuer, because they have none of its signing keys.
    IssuerKeysMissing,
    /// The reporting node cannot fetch the signing keys of a token issuer.
    IssuerFailing,
    /// A backup did not tell whether some restored users are local.
    UsersInDoubt,
    /// A node is slow, because it is short of a resource.
    Overloaded(Resource),
    /// The `$acl` of event streams restricts reads, which is not enforced.
    UnenforcedAcl,
    /// The cluster is a standby.
    Standby,
    /// Added shards do not serve yet.
    Starting,
    /// Shards are being moved to other nodes.
    Moving,
    /// A node is being removed.
    Leaving,
    /// The cluster has more nodes than data shards, so some nodes lead no writes.
    TooFewShards,
    /// Virtual host permissions name users that do not exist.
    PermissionsWithoutUser,
    /// Restored or promoted data is in its grace period.
    GracePeriod,
    /// The cluster's feature level (the version number that enables new behavior) is lower than all
    /// nodes support.
    OldFeatureLevel,
}

impl ProblemKind {
    /// Returns the stable, machine-readable name.
    pub fn name(self) -> &'static str {
        match self {
            Self::NotJoined => "not_joined",
            Self::UpgradeWaiting => "upgrade_waiting",
            Self::ShardHalted => "shard_halted",
            Self::Isolated => "isolated",
            Self::NoQuorum => "no_quorum",
            Self::NoLeader => "no_leader",
            Self::LeaseTooShort => "lease_too_short",
            Self::BatchLost => "batch_lost",
            Self::Restoring => "restoring",
            Self::Fenced => "fenced",
            Self::NodeUnreachable => "node_unreachable",
            Self::LinkDown => "link_down",
            Self::NoResponse => "no_response",
            Self::DiskStalled => "disk_stalled",
            Self::ReplicaHalted => "replica_halted",
            Self::AtRisk => "at_risk",
            Self::LowDisk => "low_disk",
            Self::GraceEnded => "grace_ended",
            Self::Rebuilding => "rebuilding",
            Self::BatchDamaged => "batch_damaged",
            Self::Opening => "opening",
            Self::Behind => "behind",
            Self::StaleCatalog => "stale_catalog",
            Self::SlowNode => "slow_node",
            Self::SlowLink => "slow_link",
            Self::TooFewReplicas => "too_few_replicas",
            Self::MoveBlocked => "move_blocked",
            Self::NotEncrypted => "not_encrypted",
            Self::IssuerKeysMissing => "issuer_keys_missing",
            Self::IssuerFailing => "issuer_failing",
            Self::UsersInDoubt => "users_in_doubt",
            Self::Overloaded(Resource::Cpu) => "short_of_cpu",
            Self::Overloaded(Resource::Network) => "short_of_network",
            Self::Overloaded(Resource::DiskSyncs) => "short_of_disk_syncs",
            Self::Overloaded(Resource::DiskReads) => "short_of_disk_reads",
            Self::UnenforcedAcl => "unenforced_acl",
            Self::Standby => "standby",
            Self::Starting => "starting",
            Self::Moving => "moving",
            Self::Leaving => "leaving",
            Self::TooFewShards => "too_few_shards",
            Self::PermissionsWithoutUser => "permissions_without_user",
            Self::GracePeriod => "grace_period",
            Self::OldFeatureLevel => "old_feature_level",
        }
    }

    /// Returns the severity of this kind of problem.
    pub fn severity(self) -> Severity {
        match self {
            Self::NotJoined
            | Self::UpgradeWaiting
            | Self::ShardHalted
            | Self::Isolated
            | Self::NoQuorum
            | Self::LeaseTooShort
            | Self::NoLeader
            | Self::BatchLost
            | Self::Restoring => Severity::Critical,
            Self::NodeUnreachable
            | Self::LinkDown
            | Self::NoResponse
            | Self::Fenced
            | Self::DiskStalled
            | Self::ReplicaHalted
            | Self::AtRisk
            | Self::LowDisk
            | Self::GraceEnded
            | Self::Rebuilding
            | Self::BatchDamaged
            | Self::Opening
            | Self::Behind
            | Self::StaleCatalog
            | Self::SlowNode
            | Self::SlowLink
            | Self::TooFewReplicas
            | Self::MoveBlocked
            | Self::IssuerKeysMissing
            | Self::IssuerFailing
            | Self::UsersInDoubt
            | Self::NotEncrypted => Severity::Warning,
            Self::Overloaded(_)
            | Self::UnenforcedAcl
            | Self::Standby
            | Self::Starting
            | Self::Moving
            | Self::Leaving
            | Self::TooFewShards
            | Self::PermissionsWithoutUser
            | Self::GracePeriod
            | Self::OldFeatureLevel => Severity::Notice,
        }
    }
}

/// A problem in the cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Problem {
    /// The kind of problem.
    pub kind: ProblemKind,
    /// A human-readable description.
    pub text: String,
    /// The recommended action for the operator.
    pub advice: String,
    /// The time at which this node first detected the problem, in milliseconds since 1970.
    pub since_ms: i64,
    /// The affected nodes.
    pub nodes: Vec<NodeId>,
    /// The affected shards.
    pub shards: Vec<ShardId>,
}

/// Returns all problems, most severe first. `newest` is the highest feature level that all nodes
/// support. The `late` nodes are connected, but have sent no recent status. The `heard` nodes
/// have a working link from a reachable node.
pub(super) fn find_problems(
    description: &ClusterDescription,
    newest: u32,
    late: &[NodeId],
    heard: &[NodeId],
) -> Vec<Problem> {
    let mut problems = Vec::new();
    unreachable::quorum_problems(description, late, heard, &mut problems);
    shard_problems(description, &mut problems);
    let members = description.nodes.iter().filter(|node| node.state != NodeState::Removed);
    members.for_each(|node| node_problems(node, description, late, heard, &mut problems));
    if newest > description.feature_level {
        let text = format!(
            "all nodes support feature level {newest}, but the cluster is at level {}",
            description.feature_level
        );
        problems.push(problem(ProblemKind::OldFeatureLevel, text, FeatureLevel::RAISE_ADVICE));
    }
    problems.sort_by_key(|problem| problem.kind);
    problems
}

/// Returns the notice about added shards that do not serve yet, if there are any.
pub(super) fn starting_shards(starting: &[ShardDescription]) -> Option<Problem> {
    let shards: Vec<ShardId> = starting.iter().map(|shard| shard.shard).collect();
    let group =
        (!shards.is_empty()).then_some(AffectedShards { shards, unreachable: Vec::new() })?;
    let text = format!("{} starting", group.text("was added and is", "were added and are"));
    let advice = "wait a few seconds; if this persists, start the unreachable nodes, with empty \
                  disks if theirs are lost. These shards store nothing yet, but backups wait \
                  for them";
    Some(group.problem(ProblemKind::Starting, text, advice))
}

/// Returns the warning for a reporting node whose copy of the catalog is not known to be current,
/// unless a catalog without a leader explains that.
pub(super) fn stale_catalog(description: &ClusterDescription) -> Option<Problem> {
    description.shards.iter().find(|shard| shard.shard == ShardId::CATALOG)?.leader?;
    let node = description.observer;
    let text = format!(
        "node {node} has not caught up with the catalog, so its report may omit shards and nodes"
    );
    let advice = "wait, or ask another node; if this persists, check the node's disk and network";
    Some(Problem { nodes: vec![node], ..problem(ProblemKind::StaleCatalog, text, advice) })
}

/// Returns the warning about connected nodes that have sent no current status, if there are any.
pub(super) fn no_response(nodes: Vec<NodeId>, since_ms: i64) -> Option<Problem> {
    nodes.first()?;
    let text = format!("{} did not respond in time", format_list("node", &nodes));
    Some(Problem { nodes, since_ms, ..problem(ProblemKind::NoResponse, text, FIND_SHORTAGE) })
}

/// Returns the warning about `count` untrue encryption attributes. It names no queue or topic,
/// because its reader may not be allowed to see them.
pub(super) fn not_encrypted(count: usize) -> Option<Problem> {
    (count > 0).then(|| {
        let subject =
            if count == 1 { "queue or SNS topic reports" } else { "queues or SNS topics report" };
        let text =
            format!("{count} SQS {subject} encryption, but messages are not encrypted on disk");
        let advice = "encrypt every node (storage.key_file, or storage.volume_encrypted for an \
                      encrypted volume), or turn off the attributes SqsManagedSseEnabled and \
                      KmsMasterKeyId";
        problem(ProblemKind::NotEncrypted, text, advice)
    })
}

/// Returns the warning about the nodes that a conversion to encryption has not reached yet.
pub(super) fn unencrypted_nodes(nodes: &[NodeDescription]) -> Option<Problem> {
    let members = || nodes.iter().filter(|node| node.state != NodeState::Removed);
    let is_key_used = members().any(|node| node.encryption.key_id.is_some());
    let is_left = |node: &&NodeDescription| {
        let own = &node.encryption;
        own.key_id.is_none() && (own.has_key_file || is_key_used && !own.has_encrypted_volume)
    };
    let nodes: Vec<NodeId> = members().filter(is_left).map(|node| node.node).collect();
    if nodes.is_empty() {
        return None;
    }
    let text = format!("the data of {} is not encrypted", format_list("node", &nodes));
    let advice = "set storage.key_file, and convert the nodes as in \
                  docs/operate/encryption.md: a key file encrypts only a new data directory";
    Some(Problem { nodes, ..problem(ProblemKind::NotEncrypted, text, advice) })
}

pub(super) fn problem(kind: ProblemKind, text: String, advice: impl Into<String>) -> Problem {
    let (nodes, shards) = (Vec::new(), Vec::new());
    Problem { kind, text, advice: advice.into(), since_ms: 0, nodes, shards }
}

/// Shards that have the same problem.
struct AffectedShards {
    shards: Vec<ShardId>,
    /// The unreachable nodes that host replicas of these shards.
    unreachable: Vec<NodeId>,
}

impl AffectedShards {
    fn matching(
        description: &ClusterDescription,
        is: impl Fn(&ShardDescription) -> bool,
    ) -> Option<Self> {
        let matches: Vec<&ShardDescription> =
            description.shards.iter().filter(|shard| is(shard)).collect();
        let shards: Vec<ShardId> = matches.iter().map(|shard| shard.shard).collect();
        let mut unreachable: Vec<NodeId> =
            matches.iter().flat_map(|shard| shard.unreachable_nodes()).collect();
        unreachable.sort_unstable();
        unreachable.dedup();
        (!shards.is_empty()).then_some(Self { shards, unreachable })
    }

    /// Returns the shard list with a singular or plural verb: "shard 1 has", "shards 1 and 2 have".
    fn text(&self, one: &str, many: &str) -> String {
        let verb = if self.shards.len() > 1 { many } else { one };
        format!("{} {verb}", format_list("shard", &self.shards))
    }

    fn problem(self, kind: ProblemKind, text: String, advice: impl Into<String>) -> Problem {
        Problem { nodes: self.unreachable, shards: self.shards, ..problem(kind, text, advice) }
    }
}

fn shard_problems(description: &ClusterDescription, problems: &mut Vec<Problem>) {
    if let Some(group) =
        AffectedShards::matching(description, |shard| shard.has_quorum && shard.leader.is_none())
    {
        let text = format!("{} no leader", group.text("has", "have"));
        let is_affected = |shard: &&ShardDescription| group.shards.contains(&shard.shard);
        let advice = if description.shards.iter().filter(is_affected).all(can_rebuild) {
            "wait a few seconds for the leader election; if this persists, check the node logs for \
             errors"
        } else {
            "too few replicas have their data to elect a leader: see the problems of their nodes"
        };
        problems.push(group.problem(ProblemKind::NoLeader, text, advice));
    }
    if let Some(group) = AffectedShards::matching(description, |shard| shard.at_risk) {
        let text = format!("{} quorum if one more node fails", group.text("loses", "lose"));
        let advice = "do not stop another node until the other problems in this list are resolved";
        problems.push(group.problem(ProblemKind::AtRisk, text, advice));
    }
    let few = |shard: &ShardDescription| shard.replicas.len() < shard.replicas_wanted as usize;
    if let Some(group) = AffectedShards::matching(description, few) {
        let text =
            format!("{} fewer replicas than the replication factor", group.text("has", "have"));
        let advice = "run `kontiki cluster rebalance`";
        problems.push(group.problem(ProblemKind::TooFewReplicas, text, advice));
    }
    if let Some(group) = AffectedShards::matching(description, |shard| !shard.moving.is_empty()) {
        let text = format!("{} moving to other nodes", group.text("is", "are"));
        let advice = "wait: new replicas catch up before the old ones are removed";
        problems.push(group.problem(ProblemKind::Moving, text, advice));
    }
}

fn node_problems(
    node: &NodeDescription,
    description: &ClusterDescription,
    late: &[NodeId],
    heard: &[NodeId],
    problems: &mut Vec<Problem>,
) {
    let id = node.node;
    let mut add = |kind, text: String, advice: String| {
        problems.push(Problem { nodes: vec![id], ..problem(kind, text, advice) });
    };
    if late.contains(&id) {
        let text = format!("node {id} is connected, but did not respond in time");
        add(ProblemKind::NoResponse, text, FIND_SHORTAGE.to_owned());
    } else if !node.reachable {
        let text = format!("node {id} ({}) is unreachable", node.peer_address);
        let advice = unreachable::node_advice(id, description, heard.contains(&id));
        add(ProblemKind::NodeUnreachable, text, advice);
    }
    if node.disk_stalled {
        let text =
            format!("the disk of node {id} is stalled: syncs take longer than raft.sync_stall_ms");
        let advice = "check the disk and the kernel log, and repair or replace the disk; \
                      meanwhile, nodes with responsive disks take over if they form a majority";
        add(ProblemKind::DiskStalled, text, advice.to_owned());
    }
    if let Some(disk) = node.disk.filter(|disk| disk.low) {
        let text = format!(
            "low disk space on node {id}: {} MiB free, new records are rejected",
            disk.free_bytes >> 20
        );
        let advice = "delete records or topics, remove other files, or enlarge the disk";
        add(ProblemKind::LowDisk, text, advice.to_owned());
    }
    if node.state == NodeState::Draining {
        let text = format!("node {id} is being removed: {} replicas left to move", node.replicas);
        let advice =
            format!("wait, or cancel the removal: `kontiki cluster remove-node {id} --cancel`");
        add(ProblemKind::Leaving, text, advice);
    }
    replica_problems(id, description, problems);
}

/// Adds the problems of lost and lagging replicas on a reachable node.
fn replica_problems(node: NodeId, description: &ClusterDescription, problems: &mut Vec<Problem>) {
    let (mut lost, mut lagging, mut max_lag) = (Vec::new(), Vec::new(), 0);
    let (mut stuck, mut opening) = (Vec::new(), Vec::new());
    for shard in &description.shards {
        let here = shard.replicas.iter().find(|replica| replica.node == node);
        match here.map(|replica| replica.state) {
            Some(ReplicaState::Rebuilding) if !can_rebuild(shard) => stuck.push(shard.shard),
            Some(ReplicaState::Rebuilding) => lost.push(shard.shard),
            Some(ReplicaState::Opening) => opening.push(shard.shard),
            Some(ReplicaState::Behind(lag)) => {
                lagging.push(shard.shard);
                max_lag = lag.max(max_lag);
            }
            Some(ReplicaState::CaughtUp | ReplicaState::Unreachable | ReplicaState::Halted)
            | None => {}
        }
    }
    let nodes = vec![node];
    if !stuck.is_empty() {
        let text = format!(
            "the data of {} on node {node} is corrupt, unreadable or missing, and too few other \
             replicas are healthy to rebuild it",
            format_list("shard", &stuck)
        );
        let advice = format!(
            "do not delete any data directory. Start the nodes that are down, and check the disks: \
             failed reads are retried. {RECOVER}"
        );
        let problem = problem(ProblemKind::Rebuilding, text, advice);
        problems.push(Problem { nodes: nodes.clone(), shards: stuck, ..problem });
    }
    if !lost.is_empty() {
        let text = format!("node {node} has no data for {} yet", format_list("shard", &lost));
        let advice = "wait while the node copies the data from other replicas; if this does not \
                      finish, check its log for errors and check its disk";
        let problem = problem(ProblemKind::Rebuilding, text, advice);
        problems.push(Problem { nodes: nodes.clone(), shards: lost, ..problem });
    }
    if !opening.is_empty() {
        let shards = format_list("shard", &opening);
        let text = format!("node {node} is opening its replicas of {shards}");
        let advice = "wait for the node to start; if this persists, check its log and its disk";
        let problem = problem(ProblemKind::Opening, text, advice);
        problems.push(Problem { nodes: nodes.clone(), shards: opening, ..problem });
    }
    if !lagging.is_empty() {
        let mut text = format!("node {node} is lagging on {}", format_list("shard", &lagging));
        if max_lag != u64::MAX {
            write!(text, ": up to {max_lag} entries behind")
                .expect("writing to a String cannot fail");
        }
        let advice = "wait; if the lag does not decrease, the node's disk or network is too slow";
        let problem = problem(ProblemKind::Behind, text, advice);
        problems.push(Problem { nodes, shards: lagging, ..problem });
    }
}

/// Whether a lost replica of the shard can be rebuilt. That changes the Raft membership, so a
/// majority of replicas must be healthy.
fn can_rebuild(shard: &ShardDescription) -> bool {
    let states = shard.replicas.iter().map(|replica| replica.state);
    let healthy = states.filter(|it| {
        matches!(it, ReplicaState::CaughtUp | ReplicaState::Behind(_) | ReplicaState::Opening)
    });
    healthy.count() * 2 > shard.replicas.len()
}

/// Returns a problem for each peer whose round-trip time from node `own` exceeds `limit`.
pub(super) fn slow_links(
    own: NodeId,
    round_trips: &[(NodeId, Duration)],
    limit: Duration,
) -> Vec<Problem> {
    let slow = round_trips.iter().filter(|(_, time)| *time > limit);
    let describe = |(node, time): &(NodeId, Duration)| {
        let (time, limit) = (time.as_millis(), limit.as_millis());
        let text = format!(
            "the round trip from node {own} to node {node} takes {time} ms, but the timeouts \
             allow {limit} ms (raft.round_trip_ms_max)"
        );
        let advice = format!(
            "repair the network or, for distant nodes, set raft.round_trip_ms_max to {time} or \
             more (at most 800) on all nodes and restart them one by one"
        );
        Problem { nodes: vec![*node], ..problem(ProblemKind::SlowLink, text, advice) }
    };
    slow.map(describe).collect()
}

/// The maximum number of ids that a list shows.
const LISTED_MAX: usize = 8;

/// Formats a list: "node 1", "nodes 1, 2 and 3", "nodes 1, 2, 3, 4, 5, 6, 7, 8 and 12 more".
pub(super) fn format_list(noun: &str, all: &[impl Display]) -> String {
    let named: Vec<String> = all.iter().take(LISTED_MAX).map(ToString::to_string).collect();
    let more = all.len() - named.len();
    match named.split_last() {
        None => format!("no {noun}"),
        Some((one, [])) => format!("{noun} {one}"),
        Some(_) if more > 0 => format!("{noun}s {} and {more} more", named.join(", ")),
        Some((last, others)) => format!("{noun}s {} and {last}", others.join(", ")),
    }
}

#[cfg(test)]
mod tests;
