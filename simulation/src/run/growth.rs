//! The harness's part of the `growth` profile: starts further nodes, and tracks added shards.

use std::collections::{BTreeMap, BTreeSet};

use kontiki_state::catalog::Placement;
use kontiki_storage::id::ReplicaId;

use super::Run;
use crate::cluster::{AdminCommand, host};
use crate::history::Ms;
use crate::workload::Suite;

/// Interval at which a node joins or, once all have joined, the shards are rebalanced.
const JOIN_MS: Ms = 5_000;

/// The voters that each added shard had while it was starting, by shard and placement version.
pub(super) type InitialVoters = BTreeMap<u32, BTreeMap<u64, Vec<ReplicaId>>>;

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

    /// Records the starting shards, and makes them known to the faults and the health check. Runs
    /// in every step, so that it misses no Raft group.
    pub(super) fn observe_shards(&mut self) {
        if !self.topics.suites.contains(&Suite::Growth) {
            return;
        }
        let cluster = &mut self.cluster;
        let brokers = cluster.running_nodes().filter_map(|node| cluster.nodes[&node].broker());
        let starting: Vec<_> = brokers.flat_map(|broker| broker.starting_shards()).collect();
        for Placement { shard, version, voters, .. } in starting {
            self.initial_voters.entry(shard.0).or_default().insert(version.0, voters);
            if shard.0 > cluster.shards {
                cluster.shards = shard.0;
                cluster.record_event(None, "shard-added", &format!("shard {shard}"));
            }
        }
    }

    /// Removes the evidence of Raft groups that were replaced while their shard was starting. The
    /// new group uses the same terms and indexes again. The checks of clients' operations still
    /// detect a write that a replaced group has acknowledged.
    pub(super) fn forget_replaced_groups(&mut self) {
        for (shard, by_version) in &self.initial_voters {
            let Some(newest) = by_version.values().next_back() else { continue };
            let replaced = by_version.values().flatten().filter(|voter| !newest.contains(voter));
            let replaced: BTreeSet<(u32, u64)> = replaced.map(|voter| (*shard, voter.0)).collect();
            self.evidence.probes.retain(|it| !replaced.contains(&(it.shard, it.replica)));
            self.evidence.replicas.retain(|it| !replaced.contains(&(it.shard, it.replica)));
        }
    }
}
