//! The steps of the scenarios in which replicas move.

use super::{ActiveScenario, SHARD, status};
use crate::cluster::{AdminCommand, Cluster};
use crate::faults::partition::cut_all_but;

/// Returns the nodes of the shard's voters, as known to `node`.
pub(super) fn voters(cluster: &Cluster, node: u32) -> Vec<u32> {
    status(cluster, node).iter().flat_map(|it| &it.voters).map(|it| it.node().0).collect()
}

/// Returns a problem for each shard whose leader still has a voter on the stopped node.
pub(super) fn unreplaced(cluster: &Cluster, stopped: u32) -> Vec<String> {
    let brokers = cluster.running_nodes().filter_map(|node| cluster.nodes[&node].broker());
    let leaders = brokers.flat_map(|broker| broker.shard_statuses()).filter(|it| it.ready);
    let affected = leaders.filter(|it| it.voters.iter().any(|voter| voter.node().0 == stopped));
    affected.map(|it| format!("shard {} kept its voter on n{stopped}", it.shard)).collect()
}

impl ActiveScenario {
    /// Moves the shard to a running and a stopped node, so that the former stays a learner. Once it
    /// receives entries, cuts the leader off from all other nodes.
    pub(super) fn isolate_with_learner(&mut self, cluster: &mut Cluster, number: usize) {
        let (leader, stopped) = (self.victims[0], self.victims[1]);
        let voters = voters(cluster, leader);
        let learner = cluster.running_nodes().find(|node| !voters.contains(node));
        let (Some(learner), Some(status)) = (learner, status(cluster, leader)) else { return };
        let mut matched = status.matched.iter();
        if status.learners.len() == 2
            && matched.any(|(it, index)| it.node().0 == learner && index.0 + 5 >= status.applied.0)
        {
            cut_all_but(cluster, leader, learner, number);
            self.is_isolated = true;
        } else if status.learners.is_empty() && !cluster.operator.is_busy() {
            let nodes = vec![leader, learner, stopped];
            cluster.operator.command(AdminCommand::MoveShard { shard: SHARD, nodes });
        }
    }
}
