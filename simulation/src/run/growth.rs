//! The harness's part of the `growth` profile: starts further nodes, and tracks the shard count.

use super::Run;
use crate::cluster::{AdminCommand, host};
use crate::history::Ms;
use crate::workload::Suite;

/// Interval at which a node joins or, once all have joined, the shards are rebalanced.
const JOIN_MS: Ms = 5_000;

impl Run {
    /// Starts the next joining node, or rebalances, if it is time to.
    pub(super) fn add_nodes(&mut self) {
        let cluster = &mut self.cluster;
        if cluster.params.joining_nodes == 0 || !cluster.now().is_multiple_of(JOIN_MS) {
            return;
        }
        let node = cluster.nodes.keys().last().map_or(1, |last| last + 1);
        if node <= cluster.params.nodes + cluster.params.joining_nodes {
            cluster.add_node(node, false);
            cluster.record_event(None, "node-joins", &host(node));
        } else if !cluster.operator.is_busy() {
            cluster.operator.command(AdminCommand::Rebalance);
        }
    }

    /// Makes added shards known to the faults and the health check, once any node lists them.
    pub(super) fn poll_shards(&mut self) {
        if !self.topics.suites.contains(&Suite::Growth) {
            return;
        }
        let cluster = &mut self.cluster;
        let listed = |node: u32| {
            let overview = cluster.nodes[&node].broker()?.overview();
            overview.shards.iter().map(|shard| shard.shard.0).max()
        };
        let shards = cluster.running_nodes().filter_map(listed).max().unwrap_or(0);
        if shards > cluster.shards {
            cluster.shards = shards;
            cluster.record_event(None, "shards-added", &format!("{shards} in total"));
        }
    }
}
