//! Builds the planner's observations from the cluster's description and from monotonic timers.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use kontiki_state::catalog::Catalog;
use kontiki_state::catalog::plan::{
    DiskUsage, Liveness, NodeObservation, Observations, ShardObservation,
};
use kontiki_storage::id::NodeId;
use tokio::time::Instant;

use crate::{
    Cluster, ClusterDescription, NodeDescription, Options, ReplicaState, ShardDescription,
};

/// The times of the latest changes of each node.
#[derive(Default)]
pub(crate) struct NodeTimers {
    nodes: BTreeMap<NodeId, NodeTimer>,
}

struct NodeTimer {
    is_reachable: bool,
    since: Instant,
    replicas: u32,
    /// When the node last lost a replica, or was first seen.
    shrunk_at: Instant,
}

impl NodeTimers {
    /// Records the state of the nodes. Their replicas are counted in the catalog, because a move
    /// can begin and end between two descriptions.
    pub(crate) fn update(&mut self, catalog: &Catalog, nodes: &[NodeDescription], now: Instant) {
        let mut voters: BTreeMap<NodeId, u32> = BTreeMap::new();
        for voter in catalog.placements().flat_map(|placement| &placement.voters) {
            *voters.entry(voter.node()).or_default() += 1;
        }
        for node in nodes {
            if node.is_removed() {
                self.nodes.remove(&node.node);
            } else {
                let replicas = voters.get(&node.node).copied().unwrap_or(0);
                self.record(node.node, node.reachable, replicas, now);
            }
        }
    }

    fn record(&mut self, node: NodeId, is_reachable: bool, replicas: u32, now: Instant) {
        let new = NodeTimer { is_reachable, since: now, replicas, shrunk_at: now };
        let timer = self.nodes.entry(node).or_insert(new);
        if timer.is_reachable != is_reachable {
            (timer.is_reachable, timer.since) = (is_reachable, now);
        }
        if replicas < timer.replicas {
            timer.shrunk_at = now;
        }
        timer.replicas = replicas;
    }

    fn liveness(
        &self,
        node: NodeId,
        is_reachable: bool,
        options: &Options,
        now: Instant,
    ) -> Liveness {
        let timer = self.nodes.get(&node).filter(|timer| timer.is_reachable == is_reachable);
        let elapsed = timer.map_or(Duration::ZERO, |timer| now.duration_since(timer.since));
        match is_reachable {
            true if elapsed >= Duration::from_millis(options.node_up_ms) => Liveness::Up,
            true => Liveness::RecentlyUp,
            false => options.down_for(elapsed),
        }
    }

    fn is_freeing_space(&self, node: NodeId, options: &Options, now: Instant) -> bool {
        let is_recent =
            |it: &NodeTimer| now.duration_since(it.shrunk_at) < options.replanning_delay();
        self.nodes.get(&node).is_none_or(is_recent)
    }
}

fn rejects_writes(node: &NodeDescription) -> bool {
    node.disk_stalled || node.disk.is_some_and(|disk| disk.low)
}

impl Cluster {
    /// Returns the planner's inputs, for the autopilot and for an operator's commands.
    pub(crate) fn observe(
        &self,
        catalog: &Catalog,
        described: &ClusterDescription,
    ) -> Observations {
        self.0.autopilot.lock().timers.update(catalog, &described.nodes, Instant::now());
        let members = || described.nodes.iter().filter(|node| !node.is_removed());
        let release = |node: &NodeDescription| {
            (node.version.clone(), catalog.node(node.node).map(|it| it.spec.features.newest))
        };
        let releases = BTreeSet::from_iter(members().filter(|it| it.reachable).map(release));
        let observe_shard = |shard: &ShardDescription| {
            shard.leader.filter(|_| !shard.is_halted())?;
            let outages = &self.0.autopilot.lock().outages;
            let abandoned = outages.abandoned(shard.shard);
            let down = outages.down(shard.shard, &self.0.options);
            let lagging = shard.replicas.iter().filter(|it| it.state != ReplicaState::CaughtUp);
            let lagging = lagging.map(|replica| replica.node).collect();
            Some((
                shard.shard,
                ShardObservation { bytes: shard.size_bytes, lagging, down, abandoned },
            ))
        };
        Observations {
            nodes: members().map(|node| (node.node, self.observe_node(node))).collect(),
            shards: described.shards.iter().filter_map(observe_shard).collect(),
            has_mixed_releases: releases.len() > 1,
        }
    }

    fn observe_node(&self, node: &NodeDescription) -> NodeObservation {
        let (id, options, now) = (node.node, &self.0.options, Instant::now());
        // The description can be seconds older than the link's state and the disk reports.
        let is_reachable = node.reachable && self.0.raft.reachable(id);
        let rejects_writes =
            rejects_writes(node) || self.is_known_low(id) || self.is_known_stalled(id);
        let disk = node.disk.filter(|disk| disk.total_bytes > 0).map(|disk| DiskUsage {
            used_bytes: disk.total_bytes.saturating_sub(disk.free_bytes),
            total_bytes: disk.total_bytes,
        });
        let timers = &self.0.autopilot.lock().timers;
        NodeObservation {
            liveness: timers.liveness(id, is_reachable, options, now),
            rejects_writes,
            disk,
            is_freeing_space: timers.is_freeing_space(id, options, now),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NODE: NodeId = NodeId(4);

    #[test]
    fn a_return_restarts_the_downtime_of_a_node() {
        let (start, mut timers) = (Instant::now(), NodeTimers::default());
        let at = |minutes: u64| start + Duration::from_secs(60 * minutes);
        let liveness = |timers: &NodeTimers, is_reachable, minutes| {
            timers.liveness(NODE, is_reachable, &Options::default(), at(minutes))
        };
        timers.record(NODE, false, 3, at(0));
        timers.record(NODE, false, 3, at(3));
        let expected = [Liveness::RecentlyDown, Liveness::Suspect, Liveness::Down];
        assert_eq!([4, 14, 15].map(|minutes| liveness(&timers, false, minutes)), expected);
        timers.record(NODE, true, 3, at(40));
        assert_eq!(liveness(&timers, true, 40), Liveness::RecentlyUp);
        assert_eq!(liveness(&timers, true, 41), Liveness::Up);
        assert_eq!(liveness(&timers, false, 90), Liveness::RecentlyDown, "the link just broke");
    }

    #[test]
    fn a_node_frees_space_for_a_time_after_it_loses_a_replica() {
        let (start, mut timers) = (Instant::now(), NodeTimers::default());
        let at = |minutes: u64| start + Duration::from_secs(60 * minutes);
        timers.record(NODE, true, 3, at(0));
        timers.record(NODE, true, 2, at(10));
        timers.record(NODE, true, 3, at(12));
        let is_freeing = |minutes| timers.is_freeing_space(NODE, &Options::default(), at(minutes));
        assert_eq!([14, 15].map(is_freeing), [true, false]);
    }
}
