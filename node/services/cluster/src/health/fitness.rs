//! Describes the nodes and links that cannot do their work.

use std::collections::BTreeSet;
use std::time::Duration;

use kontiki_proto::node::Fitness;
use kontiki_proto::node::fitness::Slowness;
use kontiki_shards::Isolation;
use kontiki_storage::id::NodeId;

use super::overload::delays_link;
use super::problems::{Problem, ProblemKind, format_list, problem};
use super::survey::Reports;
use crate::describe::{ClusterDescription, ShardDescription};
use crate::fitness::is_silent;

const RUNBOOK: &str = "docs/runbooks/unfit-node.md";

fn fitness_of(reports: &Reports, node: NodeId) -> Option<&Fitness> {
    reports.get(&node)?.fitness.as_ref()
}

/// Returns the nodes to which any reporting node has a working link.
pub(super) fn heard_nodes(reports: &Reports) -> Vec<NodeId> {
    let mut heard = BTreeSet::new();
    for report in reports.values() {
        for link in report.fitness.iter().flat_map(|fitness| &fitness.links) {
            // The link to a node that has just exited is closed, but not silent yet.
            if !is_silent(link) && !report.unreachable_nodes.contains(&link.node) {
                heard.insert(NodeId(link.node));
            }
        }
    }
    heard.into_iter().collect()
}

/// Adds the problems of the `slow` nodes, of cut links, and of an isolated reporting node.
pub(super) fn add_problems(
    description: &mut ClusterDescription,
    reports: &Reports,
    (slow, isolation): (Vec<NodeId>, Isolation),
) {
    let (own, problems) = (description.observer, &mut description.problems);
    let mut links = BTreeSet::new();
    for node in reports.keys().copied() {
        let Some(fitness) = fitness_of(reports, node) else { continue };
        let relayed = fitness.links.iter().filter(|link| link.relayed).map(|link| &link.node);
        let cut = fitness.cut_nodes.iter().chain(relayed);
        links.extend(cut.map(|other| [node.min(NodeId(*other)), node.max(NodeId(*other))]));
    }
    // The node at the other end is running, so the link is the problem.
    problems.retain(|it| {
        let is_running = |node: &NodeId| links.contains(&[own.min(*node), own.max(*node)]);
        it.kind != ProblemKind::NodeUnreachable || !it.nodes.iter().any(is_running)
    });
    problems.extend(links.into_iter().map(|ends| {
        let text = format!("the link between {} does not work", format_list("node", &ends));
        let advice = format!(
            "repair the network or the firewall between them, and stop no other node; meanwhile, \
             nodes that reach both relay their traffic, or lead their shards ({RUNBOOK})"
        );
        Problem { nodes: ends.to_vec(), ..problem(ProblemKind::LinkDown, text, advice) }
    }));
    let slowness = |node: NodeId| Some(slow_node(node, fitness_of(reports, node)?.slowness?));
    problems.extend(slow.into_iter().filter_map(slowness));
    problems.extend(isolated(own, isolation));
}

fn isolated(node: NodeId, isolation: Isolation) -> Option<Problem> {
    let text = match isolation {
        Isolation::None => return None,
        Isolation::Partial => format!(
            "node {node} is cut off from the catalog's quorum, and sends its AMQP clients to other \
             nodes; it serves only the shards that have a quorum on its side"
        ),
        Isolation::Full => format!("node {node} is isolated, and sends its clients to other nodes"),
    };
    let advice = format!(
        "repair the network, or start the nodes that have lost power. If the other nodes have a \
         quorum, they serve its clients: ask one of them before you follow other advice ({RUNBOOK})"
    );
    Some(Problem { nodes: vec![node], ..problem(ProblemKind::Isolated, text, advice) })
}

fn slow_node(node: NodeId, slowness: Slowness) -> Problem {
    let Slowness { disk, delay_ms, usual_ms, .. } = slowness;
    let (waits, remedy) = if disk {
        ("syncs", "check its disk and the volume's limits")
    } else {
        (
            "round trips",
            "check its network for packet loss; if it is distant, set raft.round_trip_ms_max",
        )
    };
    let text = format!(
        "node {node} is slow, and gives up its leaderships: its {waits} take {delay_ms} ms, and \
         those of most nodes {usual_ms} ms"
    );
    let advice = format!("{remedy} ({RUNBOOK})");
    Problem { nodes: vec![node], ..problem(ProblemKind::SlowNode, text, advice) }
}

/// Returns the failure of the shards whose leaders accept no writes, because every response of a
/// quorum arrives after the `lease` that it would renew.
pub(super) fn lease_too_short(
    description: &ClusterDescription,
    reports: &Reports,
    lease: Duration,
) -> Option<Problem> {
    let quorum_ms = |shard: &ShardDescription| {
        let leader = shard.leader?;
        let links = fitness_of(reports, leader)?.links.iter().filter(|link| {
            let node = NodeId(link.node);
            shard.voters.contains(&node) && !delays_link(reports, [leader, node])
        });
        let mut times = Vec::from_iter(links.filter_map(|link| link.round_trip_ms));
        times.sort_unstable();
        // A link without a recent measurement may be fast.
        let unknown = (shard.voters.len() - 1).checked_sub(times.len())?;
        let needed = (shard.voters.len() / 2).checked_sub(unknown + 1)?;
        times.get(needed).copied().filter(|ms| u128::from(*ms) >= lease.as_millis())
    };
    let blocked = description.shards.iter().filter_map(|it| Some((it.shard, quorum_ms(it)?)));
    let (shards, times): (Vec<_>, Vec<_>) = blocked.unzip();
    let (time, lease) = (times.into_iter().max()?, lease.as_millis());
    let text = format!(
        "{} cannot commit writes: round trips between nodes take {time} ms, and a leader's lease \
         lasts {lease} ms (raft.election_timeout_ms_max)",
        format_list("shard", &shards)
    );
    let advice = format!(
        "repair the network, or set raft.round_trip_ms_max to {time} or more (at most 800) on all \
         nodes and restart them, which lengthens the lease"
    );
    let affected = description.shards.iter().filter(|it| shards.contains(&it.shard));
    let nodes = Vec::from_iter(BTreeSet::from_iter(affected.filter_map(|it| it.leader)));
    Some(Problem { nodes, shards, ..problem(ProblemKind::LeaseTooShort, text, advice) })
}
