//! Tracks whether the faults leave each shard a majority, regardless of how the nodes react.

use std::collections::BTreeMap;

use kontiki_storage::id::ReplicaId;

use super::Cluster;

#[derive(Default)]
pub(super) struct Majorities {
    /// The voters of each shard, as its last leader reported them.
    voters: BTreeMap<u32, Vec<ReplicaId>>,
    /// The shards that had no majority at the last observation.
    lost: Vec<u32>,
}

impl Cluster {
    /// Adds an event to the trace if the set of shards without a majority has changed.
    pub fn observe_majorities(&mut self) {
        let brokers = self.running_nodes().filter_map(|node| self.nodes[&node].broker());
        let mut statuses = Vec::from_iter(brokers.flat_map(|broker| broker.shard_statuses()));
        statuses.sort_by_key(|status| status.term);
        let leaders = statuses.into_iter().filter(|status| status.ready);
        self.majorities.voters.extend(leaders.map(|status| (status.shard.0, status.voters)));
        let mut lost = Vec::new();
        for (&shard, voters) in &self.majorities.voters {
            let mut nodes = Vec::from_iter(voters.iter().map(|voter| voter.node().0));
            nodes.retain(|node| self.is_up(*node) && !self.impaired.contains_key(node));
            let reach = |of: u32| nodes.iter().filter(|to| !self.links.is_cut(of, **to)).count();
            if nodes.iter().all(|node| reach(*node) <= voters.len() / 2) {
                lost.push(shard);
            }
        }
        if lost.is_empty() && !self.majorities.lost.is_empty() {
            self.record_event(None, "majority-restored", "");
        } else if lost != self.majorities.lost {
            self.record_event(None, "majority-lost", &format!("shards {lost:?}"));
        }
        self.majorities.lost = lost;
    }
}
