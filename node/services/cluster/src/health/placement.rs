//! The problems of replica placement: blocked moves, and too few shards for the nodes.

use kontiki_state::catalog::NodeState;

use super::problems::{Problem, ProblemKind, format_list, problem};
use crate::ClusterDescription;

/// Returns the warning about necessary moves that wait for an operator, if there are any.
pub(super) fn blocked_moves(description: &ClusterDescription) -> Option<Problem> {
    let blocked = || description.moves.iter().filter(|it| it.is_blocked);
    let first = blocked().next()?;
    let mut shards = Vec::from_iter(blocked().map(|it| it.shard));
    shards.sort_unstable();
    shards.dedup();
    let text = format!("replicas of {} cannot move", format_list("shard", &shards));
    let advice = format!(
        "shard {} waits for {}. `kontiki cluster describe` lists all moves",
        first.shard,
        first.waits_for.as_deref()?
    );
    Some(Problem { shards, ..problem(ProblemKind::MoveBlocked, text, advice) })
}

/// Returns a notice if some nodes cannot lead a data shard. Nodes that the replication factor
/// requires are no reason for more shards.
pub(super) fn too_few_shards(description: &ClusterDescription) -> Option<Problem> {
    let nodes = description.nodes.iter();
    let nodes = nodes.filter(|it| it.state == NodeState::Active && it.reachable).count();
    let replicas = description.shards.first()?.replicas_wanted;
    let shards = description.shards.len() - 1;
    (nodes > shards.max(replicas as usize)).then(|| {
        let text = format!("only {shards} of {nodes} nodes can lead writes, one for each shard");
        let advice = "for more throughput, run `kontiki cluster add-shards --per-node 2`, then \
                      `kontiki cluster rebalance --partitions`; shards cannot be removed";
        Problem {
            since_ms: description.time_ms,
            ..problem(ProblemKind::TooFewShards, text, advice)
        }
    })
}
