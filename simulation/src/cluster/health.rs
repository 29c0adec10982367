//! Cluster health: readiness of nodes, shard leadership and replication progress.

use kontiki_raft::Status;
use kontiki_storage::id::{NodeId, ReplicaId, ShardId};
use kontiki_storage::payload::Payloads as _;

use super::Cluster;
use crate::check::Observation;

impl Cluster {
    /// Whether any running node knows that `node` has permanently left the cluster.
    pub fn has_left(&self, node: u32) -> bool {
        let knows = |other: u32| {
            let broker = self.nodes[&other].broker();
            broker.is_some_and(|broker| broker.has_left(NodeId(node)))
        };
        self.running_nodes().any(knows)
    }

    /// Records the cluster ID of each running node.
    pub fn observe_members(&mut self) {
        for node in self.running_nodes().collect::<Vec<_>>() {
            let Some(broker) = self.nodes[&node].broker() else { continue };
            let cluster = broker.overview().cluster_id.clone();
            if !cluster.is_empty() {
                self.observe(Observation::Member { node, cluster });
            }
        }
    }

    /// Whether every shard has a leader, and all its voters are fully caught up. Ignores replicas
    /// on the node `stopped`.
    pub fn is_replicated_without(&self, stopped: u32) -> bool {
        let brokers = self.running_nodes().filter_map(|node| self.nodes[&node].broker());
        let statuses: Vec<Status> = brokers.flat_map(|broker| broker.shard_statuses()).collect();
        let is_replicated = |status: &Status| {
            let mut others = status.matched.iter().filter(|(it, _)| it.node().0 != stopped);
            status.ready && others.all(|(_, matched)| *matched == status.last)
        };
        (0..=self.shards)
            .all(|shard| statuses.iter().any(|it| it.shard.0 == shard && is_replicated(it)))
    }

    /// Whether a running node other than `except` has low disk space.
    pub fn has_low_disk(&self, except: u32) -> bool {
        let others = self.running_nodes().filter(|node| *node != except);
        let mut brokers = others.filter_map(|node| self.nodes[&node].broker());
        brokers.any(|broker| broker.raft().watch_disk().borrow().low)
    }

    /// Returns the nodes whose small disks are filled, each with the name of its coverage event.
    pub fn filled_disks(&self) -> Vec<(&'static str, u32)> {
        let limits = &self.params.raft;
        let event = |node: u32| {
            let used = self.nodes[&node].payloads()?.stats().disk_bytes;
            match self.params.disk_bytes(node).saturating_sub(used) {
                free if free < limits.free_bytes_append_min => Some("small disk refused entries"),
                free if free < limits.free_bytes_propose_min => Some("small disk refused records"),
                _ => None,
            }
        };
        self.running_nodes().filter_map(|node| Some((event(node)?, node))).collect()
    }

    /// Returns a shard that is being copied to `node`, and the sending node.
    pub fn copy_to(&self, node: u32) -> Option<(u32, u32)> {
        self.running_nodes().find_map(|sender| {
            let mut shards = self.nodes[&sender].broker()?.raft().shards().into_iter();
            let shard =
                shards.find(|it| it.copies().iter().any(|copy| copy.to.node().0 == node))?;
            Some((shard.id().0, sender))
        })
    }

    /// Returns the reasons why the cluster is unhealthy: a node that is not ready, a shard without
    /// a leader, or a replica that is missing, failed, incomplete or more than `lag` entries
    /// behind. Empty if the cluster is healthy.
    pub fn health_problems(&self, lag: u64) -> Vec<String> {
        let mut health_problems = Vec::new();
        let mut leaders: Vec<(u32, Status)> = Vec::new();
        // An added shard needs a leader even if no node has started a replica of it.
        let added = self.params.cluster.shards + 1..=self.shards;
        let mut shards: std::collections::BTreeSet<ShardId> = added.map(ShardId).collect();
        for id in self.members() {
            let Some(broker) = self.nodes[&id].broker() else {
                health_problems.push(format!("n{id} is not running"));
                continue;
            };
            if let Err(reason) = broker.is_ready() {
                health_problems.push(format!("n{id} is not ready: {reason}"));
            }
            for shard in broker.raft().shards().iter().filter(|shard| shard.is_incomplete()) {
                health_problems
                    .push(format!("n{id}: replica of shard {} is incomplete", shard.id()));
            }
            for status in broker.shard_statuses() {
                shards.insert(status.shard);
                if status.failed {
                    health_problems
                        .push(format!("n{id}: replica of shard {} failed", status.shard));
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
                [(node, status)] => self.check_replicas(*node, status, lag, &mut health_problems),
                [] => health_problems.push(format!("shard {shard} has no leader")),
                several => {
                    let nodes: Vec<u32> = several.iter().map(|(node, _)| *node).collect();
                    health_problems.push(format!("shard {shard} has leaders on {nodes:?}"));
                }
            }
        }
        health_problems
    }

    fn hosts_replica(&self, node: u32, replica: ReplicaId, of: &Status) -> bool {
        let broker = self.nodes.get(&node).and_then(|node| node.broker());
        let is_match = |status: &Status| status.shard == of.shard && status.replica == replica;
        broker.is_some_and(|broker| broker.shard_statuses().iter().any(is_match))
    }

    fn check_replicas(
        &self,
        node: u32,
        status: &Status,
        lag: u64,
        health_problems: &mut Vec<String>,
    ) {
        let shard = status.shard;
        let expected = self.members().count().min(self.params.cluster.replication_factor as usize);
        // The catalog's shard may exceed the replication factor: it has a voter on each bootstrap
        // node, up to five.
        let voters = &status.voters;
        if voters.len() < expected || (voters.len() > expected && shard != ShardId::CATALOG) {
            health_problems
                .push(format!("shard {shard} has voters {voters:?}, expected {expected}"));
        }
        for voter in &status.voters {
            let voter_node = voter.node().0;
            if self.removed.contains(&voter_node) {
                health_problems
                    .push(format!("shard {shard} still has {voter} on removed node n{voter_node}"));
            } else if !self.hosts_replica(voter_node, *voter, status) {
                // The voter's node does not host the replica, for example after losing its disk,
                // although the leader may still report its old progress.
                health_problems.push(format!("shard {shard}: {voter} is not on n{voter_node}"));
            }
        }
        for (replica, matched) in &status.matched {
            let voter_node = replica.node().0;
            if matched.0 + lag < status.last.0 && status.voters.contains(replica) {
                health_problems.push(format!(
                    "shard {shard}, led by n{node}: {replica} on n{voter_node} is at index \
                     {matched} of {}",
                    status.last
                ));
            }
        }
    }
}
