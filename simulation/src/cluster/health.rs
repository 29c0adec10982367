//! Cluster health: readiness of nodes, shard leadership and replication progress.

use kontiki_raft::Status;
use kontiki_storage::id::{NodeId, ReplicaId, ShardId};

use super::Cluster;
use crate::check::Observation;

impl Cluster {
    /// Whether any running node knows that `node` has permanently left the cluster.
    #[must_use]
    pub fn has_left(&self, node: u32) -> bool {
        let knows = |other: u32| {
            let broker = self.nodes[&other].broker();
            broker.is_some_and(|broker| broker.has_left(NodeId(node)))
        };
        self.up().any(knows)
    }

    /// Records the cluster ID of each running node.
    pub fn observe_members(&mut self) {
        for node in self.up().collect::<Vec<_>>() {
            let Some(broker) = self.nodes[&node].broker() else { continue };
            let cluster = broker.overview().cluster_id.clone();
            if !cluster.is_empty() {
                self.observe(Observation::Member { node, cluster });
            }
        }
    }

    /// Whether every shard has a leader that has replicated its entire log to all voters except the
    /// one on the node `stopped`.
    #[must_use]
    pub fn is_replicated_without(&self, stopped: u32) -> bool {
        let brokers = self.up().filter_map(|node| self.nodes[&node].broker());
        let statuses: Vec<Status> = brokers.flat_map(|broker| broker.shard_statuses()).collect();
        let is_replicated = |status: &Status| {
            let mut others = status.matched.iter().filter(|(it, _)| it.node().0 != stopped);
            status.ready && others.all(|(_, matched)| *matched == status.last)
        };
        (0..=self.shape.cluster.shards)
            .all(|shard| statuses.iter().any(|it| it.shard.0 == shard && is_replicated(it)))
    }

    /// Returns the reasons why the cluster is unhealthy: a node that is not ready, a shard without
    /// a leader, or a replica that is missing, failed or more than `lag` entries behind. Empty if
    /// the cluster is healthy.
    #[must_use]
    pub fn ailments(&self, lag: u64) -> Vec<String> {
        let mut ailments = Vec::new();
        let mut leaders: Vec<(u32, Status)> = Vec::new();
        let mut shards = std::collections::BTreeSet::new();
        for id in self.members() {
            let Some(broker) = self.nodes[&id].broker() else {
                ailments.push(format!("n{id} is not running"));
                continue;
            };
            if let Err(why) = broker.is_ready() {
                ailments.push(format!("n{id} is not ready: {why}"));
            }
            for status in broker.shard_statuses() {
                shards.insert(status.shard);
                if status.failed {
                    ailments.push(format!("n{id}: replica of shard {} failed", status.shard));
                }
                if status.ready {
                    leaders.push((id, status));
                }
            }
        }
        for shard in shards {
            let leading: Vec<_> =
                leaders.iter().filter(|(_, status)| status.shard == shard).collect();
            match leading.as_slice() {
                [(node, status)] => self.look_at(*node, status, lag, &mut ailments),
                [] => ailments.push(format!("shard {shard} has no leader")),
                several => {
                    let nodes: Vec<u32> = several.iter().map(|(node, _)| *node).collect();
                    ailments.push(format!("shard {shard} has leaders on {nodes:?}"));
                }
            }
        }
        ailments
    }

    fn holds(&self, node: u32, replica: ReplicaId, of: &Status) -> bool {
        let broker = self.nodes.get(&node).and_then(|node| node.broker());
        let is_it = |status: &Status| status.shard == of.shard && status.replica == replica;
        broker.is_some_and(|broker| broker.shard_statuses().iter().any(is_it))
    }

    fn look_at(&self, node: u32, status: &Status, lag: u64, ailments: &mut Vec<String>) {
        let shard = status.shard;
        let wanted = self.members().count().min(self.shape.cluster.replication_factor as usize);
        // The catalog may have more voters: one on each bootstrap node, up to five.
        let voters = &status.voters;
        if voters.len() < wanted || (voters.len() > wanted && shard != ShardId::CATALOG) {
            ailments.push(format!("shard {shard} has voters {voters:?}, expected {wanted}"));
        }
        for voter in &status.voters {
            let holder = voter.node().0;
            if self.removed.contains(&holder) {
                ailments.push(format!("shard {shard} still has {voter} on removed node n{holder}"));
            } else if !self.holds(holder, *voter, status) {
                // The leader's replication progress for this voter may predate a lost disk.
                ailments.push(format!("shard {shard}: {voter} is not on n{holder}"));
            }
        }
        for (replica, matched) in &status.matched {
            let holder = replica.node().0;
            if matched.0 + lag < status.last.0 && status.voters.contains(replica) {
                ailments.push(format!(
                    "shard {shard}, led by n{node}: {replica} on n{holder} is at index {matched} \
                     of {}",
                    status.last
                ));
            }
        }
    }
}
