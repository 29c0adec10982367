//! This node's view of the live brokers and in-sync replicas, as reported to clients.

use std::collections::BTreeSet;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::BrokerId;
use kontiki_broker::Session;
use kontiki_broker::metadata::{Metadata, PartitionInfo};

use crate::data::metadata::broker;

/// Broker liveness and replica lag, as seen by this node.
pub(crate) struct Brokers {
    /// The ID of this node.
    here: u32,
    listed: BTreeSet<u32>,
    down: BTreeSet<u32>,
    /// The shard and node of each replica that is catching up.
    behind: BTreeSet<(u32, u32)>,
}

/// The leader and replica sets of a partition.
#[derive(Debug)]
pub(crate) struct Placed {
    pub(crate) error: i16,
    pub(crate) leader: BrokerId,
    pub(crate) replicas: Vec<BrokerId>,
    pub(crate) in_sync: Vec<BrokerId>,
    pub(crate) offline: Vec<BrokerId>,
}

impl Brokers {
    pub(crate) fn of(session: &Session, found: &Metadata) -> Self {
        let topics = found.topics.iter().filter_map(|topic| topic.outcome.as_ref().ok());
        let partitions = topics.flat_map(|(_, partitions)| partitions);
        let nodes = found.nodes.iter().map(|node| node.node).collect();
        let brokers = Self::new(session.node().0, nodes, partitions, |node| session.reaches(node));
        Self { behind: session.replicas_behind(), ..brokers }
    }

    fn new<'a>(
        here: u32,
        mut listed: BTreeSet<u32>,
        partitions: impl Iterator<Item = &'a PartitionInfo>,
        reaches: impl Fn(u32) -> bool,
    ) -> Self {
        let (mut down, mut leaders) = (listed.clone(), BTreeSet::new());
        for partition in partitions {
            down.extend(&partition.replicas);
            leaders.extend(partition.leader);
        }
        down.retain(|node| !reaches(*node));
        let is_cut_off = listed.intersection(&down).count() * 2 >= listed.len();
        // A leader may be unreachable from this node only. If it is down, it is soon replaced.
        down.retain(|node| !leaders.contains(node));
        // Clients drop brokers that are not listed, so an isolated node must list them all, or its
        // clients could never leave it.
        if !is_cut_off {
            listed.retain(|node| !down.contains(node));
        }
        Self { here, listed, down, behind: BTreeSet::new() }
    }

    /// Whether `node` is included in the broker list.
    pub(crate) fn lists(&self, node: u32) -> bool {
        self.listed.contains(&node)
    }

    pub(crate) fn place(&self, partition: &PartitionInfo) -> Placed {
        let those = |is: &dyn Fn(u32) -> bool| {
            partition.replicas.iter().copied().filter(|node| is(*node)).map(broker).collect()
        };
        let is_behind = |node: u32| {
            partition.leader != Some(node) && self.behind.contains(&(partition.shard, node))
        };
        // If the leader is not listed for this client, this node stands in and forwards.
        let leader = partition.leader.map(|node| if self.lists(node) { node } else { self.here });
        Placed {
            error: if leader.is_some() { 0 } else { ResponseError::LeaderNotAvailable.code() },
            leader: leader.map_or(BrokerId(-1), broker),
            replicas: those(&|_| true),
            in_sync: those(&|node| !self.down.contains(&node) && !is_behind(node)),
            offline: those(&|node| self.down.contains(&node)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the brokers, in-sync replicas and offline replicas that node 1 of 3 reports.
    fn told(leader: Option<u32>, reached: &[u32], behind: &[(u32, u32)]) -> [Vec<u32>; 3] {
        let replicas = vec![1, 2, 3];
        let partition = PartitionInfo { partition: 0, shard: 7, leader, leader_epoch: 1, replicas };
        let reaches = |node| reached.contains(&node);
        let mut brokers = Brokers::new(1, [1, 2, 3].into(), [&partition].into_iter(), reaches);
        brokers.behind.extend(behind);
        let placed = brokers.place(&partition);
        let numbers = |ids: Vec<BrokerId>| ids.iter().map(|id| id.0.cast_unsigned()).collect();
        [Vec::from_iter(brokers.listed), numbers(placed.in_sync), numbers(placed.offline)]
    }

    #[test]
    fn a_dead_node_is_no_broker_and_its_replicas_are_offline() {
        assert_eq!(told(Some(1), &[1, 2], &[]), [vec![1, 2], vec![1, 2], vec![3]]);
    }

    #[test]
    fn a_replica_that_catches_up_is_not_in_sync() {
        let told = told(Some(1), &[1, 2, 3], &[(7, 2), (8, 3)]);
        assert_eq!(told, [vec![1, 2, 3], vec![1, 3], vec![]]);
    }

    #[test]
    fn a_node_that_is_cut_off_still_names_the_others() {
        assert_eq!(told(None, &[1], &[]), [vec![1, 2, 3], vec![1], vec![2, 3]]);
        assert_eq!(told(Some(3), &[1], &[])[0], [1, 2, 3]);
        assert_eq!(told(Some(3), &[1, 2], &[])[0], [1, 2, 3], "a leader is always listed");
    }
}
