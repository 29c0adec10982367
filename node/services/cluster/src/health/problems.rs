//! What is wrong, and what to do about it, in words.

use std::fmt::{Display, Write as _};
use std::time::Duration;

use kontiki_state::catalog::NodeState;
use kontiki_storage::id::{NodeId, ShardId};

use crate::describe::{ClusterDescription, NodeDescription, ReplicaState, ShardDescription};

/// How bad something is.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Severity {
    /// It ends by itself, or can wait.
    Notice,
    /// Everything works, with less safety than it should have.
    Warning,
    /// Something doesn't work.
    Critical,
}

/// Kinds of problems, the worst first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum ProblemKind {
    /// Shards can decide nothing.
    NoQuorum,
    /// Shards could have a leader, and have none.
    NoLeader,
    /// A node can't be reached.
    NodeUnreachable,
    /// A node's syncs take longer than `raft.sync_stall_ms`.
    DiskStalled,
    /// Shards stop when one more of their nodes fails.
    AtRisk,
    /// A node accepts no new records.
    LowDisk,
    /// A node has lost the data of shards.
    Rebuilding,
    /// A node lacks much of what the leaders of its shards have.
    Behind,
    /// The round trip to a node is too long for the timeouts.
    SlowLink,
    /// Shards have fewer replicas than they could have.
    TooFewReplicas,
    /// Shards are on their way to other nodes.
    Moving,
    /// A node is being removed.
    Leaving,
    /// All nodes can do more than they may.
    OldFeatureLevel,
}

impl ProblemKind {
    /// Its name for programs.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::NoQuorum => "no_quorum",
            Self::NoLeader => "no_leader",
            Self::NodeUnreachable => "node_unreachable",
            Self::DiskStalled => "disk_stalled",
            Self::AtRisk => "at_risk",
            Self::LowDisk => "low_disk",
            Self::Rebuilding => "rebuilding",
            Self::Behind => "behind",
            Self::SlowLink => "slow_link",
            Self::TooFewReplicas => "too_few_replicas",
            Self::Moving => "moving",
            Self::Leaving => "leaving",
            Self::OldFeatureLevel => "old_feature_level",
        }
    }

    /// How bad it is.
    #[must_use]
    pub fn severity(self) -> Severity {
        match self {
            Self::NoQuorum | Self::NoLeader => Severity::Critical,
            Self::NodeUnreachable
            | Self::DiskStalled
            | Self::AtRisk
            | Self::LowDisk
            | Self::Rebuilding
            | Self::Behind
            | Self::SlowLink
            | Self::TooFewReplicas => Severity::Warning,
            Self::Moving | Self::Leaving | Self::OldFeatureLevel => Severity::Notice,
        }
    }
}

/// Something that is wrong.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Problem {
    /// Its kind.
    pub kind: ProblemKind,
    /// What is wrong.
    pub text: String,
    /// What to do about it.
    pub advice: String,
    /// Since when this node knows of it, in milliseconds since 1970.
    pub since_ms: i64,
    /// The nodes that it is about.
    pub nodes: Vec<NodeId>,
    /// The shards that it is about.
    pub shards: Vec<ShardId>,
}

/// All that is wrong, the worst first; `newest` is the feature level that all nodes speak.
pub(super) fn of(seen: &ClusterDescription, newest: u32) -> Vec<Problem> {
    let mut problems = Vec::new();
    of_shards(seen, &mut problems);
    let members = seen.nodes.iter().filter(|node| node.state != NodeState::Removed);
    members.for_each(|node| of_node(node, seen, &mut problems));
    if newest > seen.feature_level {
        let text = format!(
            "all nodes run releases that speak feature level {newest}, and level {} is in force",
            seen.feature_level
        );
        let advice = "after the upgrade of all nodes, run `kontiki cluster raise-feature-level`";
        problems.push(problem(ProblemKind::OldFeatureLevel, text, advice));
    }
    problems.sort_by_key(|problem| problem.kind);
    problems
}

fn problem(kind: ProblemKind, text: String, advice: impl Into<String>) -> Problem {
    let (nodes, shards) = (Vec::new(), Vec::new());
    Problem { kind, text, advice: advice.into(), since_ms: 0, nodes, shards }
}

/// Shards that have something in common.
struct Group {
    shards: Vec<ShardId>,
    /// Their nodes that can't be reached.
    away: Vec<NodeId>,
}

impl Group {
    fn of(seen: &ClusterDescription, is: impl Fn(&ShardDescription) -> bool) -> Option<Self> {
        let those: Vec<&ShardDescription> = seen.shards.iter().filter(|shard| is(shard)).collect();
        let shards: Vec<ShardId> = those.iter().map(|shard| shard.shard).collect();
        let mut away: Vec<NodeId> = those.iter().flat_map(|shard| shard.away()).collect();
        away.sort_unstable();
        away.dedup();
        (!shards.is_empty()).then_some(Self { shards, away })
    }

    /// "shard 1 has" or "shards 1 and 2 have".
    fn text(&self, one: &str, many: &str) -> String {
        let verb = if self.shards.len() > 1 { many } else { one };
        format!("{} {verb}", listed("shard", &self.shards))
    }

    fn problem(self, kind: ProblemKind, text: String, advice: impl Into<String>) -> Problem {
        Problem { nodes: self.away, shards: self.shards, ..problem(kind, text, advice) }
    }
}

fn of_shards(seen: &ClusterDescription, problems: &mut Vec<Problem>) {
    if let Some(group) = Group::of(seen, |shard| !shard.has_quorum) {
        let has = group.text("has", "have");
        let text = format!("{has} no quorum: too many of the nodes can't be reached");
        let advice = format!(
            "start {} again, or repair the network; until enough nodes are back, nothing can be \
             written to these shards or read from them",
            listed("node", &group.away)
        );
        problems.push(group.problem(ProblemKind::NoQuorum, text, advice));
    }
    if let Some(group) = Group::of(seen, |shard| shard.has_quorum && shard.leader.is_none()) {
        let text = format!("{} no leader", group.text("has", "have"));
        let advice = "wait for some seconds: the nodes elect one. If it lasts, look for errors in \
                      their logs";
        problems.push(group.problem(ProblemKind::NoLeader, text, advice));
    }
    if let Some(group) = Group::of(seen, |shard| shard.at_risk) {
        let text = format!("{} if one more node fails", group.text("stops", "stop"));
        let advice = "stop no other node before the rest of this list is solved";
        problems.push(group.problem(ProblemKind::AtRisk, text, advice));
    }
    let few = |shard: &ShardDescription| shard.replicas.len() < shard.replicas_wanted as usize;
    if let Some(group) = Group::of(seen, few) {
        let text = format!("{} fewer replicas than there could be", group.text("has", "have"));
        let advice = "run `kontiki cluster rebalance`";
        problems.push(group.problem(ProblemKind::TooFewReplicas, text, advice));
    }
    if let Some(group) = Group::of(seen, |shard| !shard.moving.is_empty()) {
        let text = format!("{} moving to other nodes", group.text("is", "are"));
        let advice = "wait: new replicas are copied before old ones go";
        problems.push(group.problem(ProblemKind::Moving, text, advice));
    }
}

fn of_node(node: &NodeDescription, seen: &ClusterDescription, problems: &mut Vec<Problem>) {
    let id = node.node;
    let mut add = |kind, text: String, advice: String| {
        problems.push(Problem { nodes: vec![id], ..problem(kind, text, advice) });
    };
    if !node.reachable {
        let text = format!("node {id} ({}) can't be reached", node.peer_address);
        let advice = format!(
            "start it again, or repair the network to it; if it is gone for good, run `kontiki \
             cluster remove-node {id}`, after a new node has joined where there are only three"
        );
        add(ProblemKind::NodeUnreachable, text, advice);
    }
    if node.disk_stalled {
        let text =
            format!("the disk of node {id} is stalled: syncs take longer than raft.sync_stall_ms");
        let advice = "check the disk and the kernel's log, and repair or replace the disk; nodes \
                      with responsive disks take over meanwhile, where they are a majority";
        add(ProblemKind::DiskStalled, text, advice.to_owned());
    }
    if let Some(disk) = node.disk.filter(|disk| disk.low) {
        let text = format!(
            "low disk space on node {id}: {} MiB are free, and it accepts no new records",
            disk.free_bytes >> 20
        );
        let advice = "delete records or topics, remove other files, or enlarge the disk";
        add(ProblemKind::LowDisk, text, advice.to_owned());
    }
    if node.state == NodeState::Draining {
        let text =
            format!("node {id} is being removed: {} replicas are still there", node.replicas);
        let advice = format!("wait, or keep it: `kontiki cluster remove-node {id} --cancel`");
        add(ProblemKind::Leaving, text, advice);
    }
    of_replicas(id, seen, problems);
}

/// Replicas on a node that can be reached, and don't have what they should.
fn of_replicas(node: NodeId, seen: &ClusterDescription, problems: &mut Vec<Problem>) {
    let (mut lost, mut late, mut most) = (Vec::new(), Vec::new(), 0);
    let mut stuck = Vec::new();
    for shard in &seen.shards {
        let here = shard.replicas.iter().find(|replica| replica.node == node);
        match here.map(|replica| replica.state) {
            Some(ReplicaState::Rebuilding) if !can_rebuild(shard) => stuck.push(shard.shard),
            Some(ReplicaState::Rebuilding) => lost.push(shard.shard),
            Some(ReplicaState::Behind(lag)) => {
                late.push(shard.shard);
                most = lag.max(most);
            }
            Some(ReplicaState::CaughtUp | ReplicaState::Unreachable) | None => {}
        }
    }
    let nodes = vec![node];
    if !stuck.is_empty() {
        let text = format!(
            "the data of {} on node {node} is damaged, unreadable or missing, and too few other \
             replicas are sound to rebuild it",
            listed("shard", &stuck)
        );
        let advice = "delete no data directory. Start nodes that are down, and check the disks: \
                      unreadable data is retried. If it is lost for good, restore a backup";
        let problem = problem(ProblemKind::Rebuilding, text, advice);
        problems.push(Problem { nodes: nodes.clone(), shards: stuck, ..problem });
    }
    if !lost.is_empty() {
        let text = format!("node {node} has no data of {} yet", listed("shard", &lost));
        let advice = "wait: it copies them from the other nodes. If that doesn't end, look for \
                      errors in its log and check its disk";
        let problem = problem(ProblemKind::Rebuilding, text, advice);
        problems.push(Problem { nodes: nodes.clone(), shards: lost, ..problem });
    }
    if !late.is_empty() {
        let mut text = format!("node {node} hasn't caught up in {}", listed("shard", &late));
        if most != u64::MAX {
            write!(text, ": it lacks up to {most} entries").expect("a string takes everything");
        }
        let advice = "wait. If the number doesn't fall, the node's disk or network is too slow";
        let problem = problem(ProblemKind::Behind, text, advice);
        problems.push(Problem { nodes, shards: late, ..problem });
    }
}

/// A rebuild changes the shard's members, which takes a majority of them.
fn can_rebuild(shard: &ShardDescription) -> bool {
    let states = shard.replicas.iter().map(|replica| replica.state);
    let sound = states.filter(|it| matches!(it, ReplicaState::CaughtUp | ReplicaState::Behind(_)));
    sound.count() * 2 > shard.replicas.len()
}

/// Peers whose round trip from node `own` is longer than the `limit` of its timeouts.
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

/// So many are named one by one.
const NAMED_MAX: usize = 8;

/// "node 1", "nodes 1, 2 and 3", "nodes 1, 2, 3, 4, 5, 6, 7, 8 and 12 more".
pub(super) fn listed(noun: &str, all: &[impl Display]) -> String {
    let named: Vec<String> = all.iter().take(NAMED_MAX).map(ToString::to_string).collect();
    let more = all.len() - named.len();
    match named.split_last() {
        None => format!("no {noun}"),
        Some((one, [])) => format!("{noun} {one}"),
        Some(_) if more > 0 => format!("{noun}s {} and {more} more", named.join(", ")),
        Some((last, others)) => format!("{noun}s {} and {last}", others.join(", ")),
    }
}

#[cfg(test)]
#[path = "problems_test.rs"]
mod tests;
