//! This node's view of the live brokers and in-sync replicas, as reported to clients.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::BrokerId;
use kontiki_broker::metadata::{Metadata, PartitionInfo};
use kontiki_broker::{ReplicaOrders, Session};
use kontiki_storage::id::{NodeId, ShardId, TopicId};

use crate::data::metadata::broker_id;

/// Broker liveness and replica lag, as seen by this node.
pub(crate) struct Brokers {
    /// The ID of this node.
    local_node: u32,
    listed: BTreeSet<u32>,
    down: BTreeSet<u32>,
    /// The shard and node of each replica that is catching up.
    lagging: BTreeSet<(u32, u32)>,
    orders: Arc<ReplicaOrders>,
}

/// The leader and replica sets of a partition.
#[derive(Debug)]
pub(crate) struct PartitionReplicas {
    pub(crate) error: i16,
    pub(crate) leader: BrokerId,
    pub(crate) replicas: Vec<BrokerId>,
    pub(crate) in_sync: Vec<BrokerId>,
    pub(crate) offline: Vec<BrokerId>,
}

impl Brokers {
    pub(crate) fn of(session: &Session, found: &Metadata) -> Self {
        Self::with_grace(session, found, Duration::ZERO)
    }

    /// Like [`of`](Self::of), but a node stays listed for `grace` after its connection is lost.
    pub(crate) fn with_grace(session: &Session, found: &Metadata, grace: Duration) -> Self {
        let topics = found.topics.iter().filter_map(|topic| topic.outcome.as_ref().ok());
        let partitions = topics.flat_map(|(_, partitions)| partitions);
        let nodes = found.nodes.iter().map(|node| node.node).collect();
        let is_reachable = |node| session.is_reachable(node);
        let is_recent = |node| session.since_connection_lost(node).is_some_and(|it| it < grace);
        let brokers = Self::new(session.node().0, nodes, partitions, is_reachable, is_recent);
        Self { lagging: session.lagging_replicas(), orders: session.replica_orders(), ..brokers }
    }

    fn new<'a>(
        local_node: u32,
        mut listed: BTreeSet<u32>,
        partitions: impl Iterator<Item = &'a PartitionInfo>,
        is_reachable: impl Fn(u32) -> bool,
        is_recent: impl Fn(u32) -> bool,
    ) -> Self {
        let (mut down, mut leaders) = (listed.clone(), BTreeSet::new());
        for partition in partitions {
            down.extend(&partition.replicas);
            leaders.extend(partition.leader);
        }
        down.retain(|node| !is_reachable(*node));
        let is_isolated = listed.intersection(&down).count() * 2 >= listed.len();
        // Never report a leader as down: other nodes may still reach it, and if it really is down,
        // it is soon replaced.
        down.retain(|node| !leaders.contains(node));
        // Omit unreachable brokers, unless this node is the one that is cut off. Its clients need
        // the full broker list to switch to another node.
        if !is_isolated {
            listed.retain(|node| !down.contains(node) || is_recent(*node));
        }
        Self { local_node, listed, down, lagging: BTreeSet::new(), orders: Arc::default() }
    }

    /// Whether `node` is included in the broker list.
    pub(crate) fn is_listed(&self, node: u32) -> bool {
        self.listed.contains(&node)
    }

    /// Describes a partition of the topic with the id `topic`.
    pub(crate) fn replicas_of(&self, topic: u64, partition: &PartitionInfo) -> PartitionReplicas {
        let nodes = ordered_replicas(&self.orders, topic, partition);
        let replicas_where = |is: &dyn Fn(u32) -> bool| {
            nodes.iter().map(|node| node.0).filter(|node| is(*node)).map(broker_id).collect()
        };
        let is_lagging = |node: u32| {
            partition.leader != Some(node) && self.lagging.contains(&(partition.shard, node))
        };
        // If the leader is missing from the client's broker list, name this node as the leader. It
        // forwards requests to the real one.
        let leader =
            partition.leader.map(|node| if self.is_listed(node) { node } else { self.local_node });
        PartitionReplicas {
            error: if leader.is_some() { 0 } else { ResponseError::LeaderNotAvailable.code() },
            leader: leader.map_or(BrokerId(-1), broker_id),
            replicas: replicas_where(&|_| true),
            in_sync: replicas_where(&|node| !self.down.contains(&node) && !is_lagging(node)),
            offline: replicas_where(&|node| self.down.contains(&node)),
        }
    }
}

/// Returns this node, because any node can handle a controller's requests; -1 if it has no quorum.
pub(crate) fn controller(session: &Session) -> BrokerId {
    if session.is_cut_off_from_catalog() { BrokerId(-1) } else { broker_id(session.node().0) }
}

/// Returns the nodes that host a partition, with its preferred leader first.
pub(crate) fn ordered_replicas(
    orders: &ReplicaOrders,
    topic: u64,
    partition: &PartitionInfo,
) -> Vec<NodeId> {
    let mut nodes: Vec<NodeId> = partition.replicas.iter().copied().map(NodeId).collect();
    orders.sort(ShardId(partition.shard), TopicId(topic), partition.partition, &mut nodes);
    nodes
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the brokers, in-sync replicas and offline replicas that node 1 of 3 reports.
    fn reported(leader: Option<u32>, reachable: &[u32], lagging: &[(u32, u32)]) -> [Vec<u32>; 3] {
        let replicas = vec![1, 2, 3];
        let partition = PartitionInfo { partition: 0, shard: 7, leader, leader_epoch: 1, replicas };
        let is_reachable = |node| reachable.contains(&node);
        let mut brokers =
            Brokers::new(1, [1, 2, 3].into(), [&partition].into_iter(), is_reachable, |_| false);
        brokers.lagging.extend(lagging);
        let result = brokers.replicas_of(1, &partition);
        let numbers = |ids: Vec<BrokerId>| ids.iter().map(|id| id.0.cast_unsigned()).collect();
        [Vec::from_iter(brokers.listed), numbers(result.in_sync), numbers(result.offline)]
    }

    #[test]
    fn a_dead_node_is_not_listed_and_its_replicas_are_offline() {
        assert_eq!(reported(Some(1), &[1, 2], &[]), [vec![1, 2], vec![1, 2], vec![3]]);
    }

    #[test]
    fn a_node_stays_listed_only_during_the_grace_period() {
        let is_listed = |is_recent: bool| {
            let brokers =
                Brokers::new(1, [1, 2, 3].into(), [].iter(), |node| node != 3, |_| is_recent);
            assert_eq!(brokers.down, BTreeSet::from([3]));
            brokers.is_listed(3)
        };
        assert_eq!([true, false].map(is_listed), [true, false]);
    }

    #[test]
    fn a_lagging_replica_is_not_in_sync() {
        let reported = reported(Some(1), &[1, 2, 3], &[(7, 2), (8, 3)]);
        assert_eq!(reported, [vec![1, 2, 3], vec![1, 3], vec![]]);
    }

    #[test]
    fn an_isolated_node_still_lists_the_other_brokers() {
        assert_eq!(reported(None, &[1], &[]), [vec![1, 2, 3], vec![1], vec![2, 3]]);
        assert_eq!(reported(Some(3), &[1], &[])[0], [1, 2, 3]);
        assert_eq!(reported(Some(3), &[1, 2], &[])[0], [1, 2, 3], "a leader is always listed");
    }
}
