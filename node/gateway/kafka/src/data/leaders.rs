//! Leader hints for clients that sent a request to a non-leader (KIP-951). The hints save them a
//! metadata refresh.

use std::collections::{BTreeMap, BTreeSet};

use kafka_protocol::messages::BrokerId;
use kafka_protocol::protocol::StrBytes;
use kontiki_broker::Session;
use kontiki_broker::metadata::{NodeInfo, TopicSelector};

use super::metadata::{broker_id, epoch_of_leader, host_and_port};

/// The current leaders of a set of partitions.
#[derive(Debug, Default)]
pub(super) struct Leaders {
    by_partition: BTreeMap<(String, u32), (BrokerId, i32)>,
    nodes: Vec<NodeInfo>,
}

/// The address of a leader.
#[derive(Debug, Clone, PartialEq)]
pub(super) struct Endpoint {
    pub(super) node: BrokerId,
    pub(super) host: StrBytes,
    pub(super) port: i32,
    pub(super) rack: Option<StrBytes>,
}

impl Leaders {
    /// Looks up the leaders of all partitions of `topics` in this node's metadata.
    pub(super) fn of(session: &Session, topics: BTreeSet<String>) -> Self {
        if topics.is_empty() {
            return Self::default();
        }
        let Ok(found) = session.metadata(TopicSelector::ByName(topics.into_iter().collect()))
        else {
            return Self::default();
        };
        let mut by_partition = BTreeMap::new();
        for topic in found.topics {
            for partition in topic.outcome.map(|(_, partitions)| partitions).unwrap_or_default() {
                let Some(leader) = partition.leader else { continue };
                // Clients ignore a leader hint without an epoch.
                if partition.leader_epoch == 0 || !found.nodes.iter().any(|it| it.node == leader) {
                    continue;
                }
                let hint = (broker_id(leader), epoch_of_leader(partition.leader_epoch));
                by_partition.insert((topic.topic.clone(), partition.partition), hint);
            }
        }
        Self { by_partition, nodes: found.nodes }
    }

    /// Returns the leader and leader epoch of a partition.
    pub(super) fn get(&self, topic: &str, partition: u32) -> Option<(BrokerId, i32)> {
        self.by_partition.get(&(topic.to_owned(), partition)).copied()
    }

    /// Returns the addresses of `nodes`.
    pub(super) fn endpoints(&self, nodes: &BTreeSet<BrokerId>) -> Vec<Endpoint> {
        let requested = self.nodes.iter().filter(|node| nodes.contains(&broker_id(node.node)));
        let endpoint = |node: &NodeInfo| {
            let (host, port) = host_and_port(&node.client_address);
            let rack = node.rack.clone().map(StrBytes::from_string);
            Endpoint { node: broker_id(node.node), host, port, rack }
        };
        requested.map(endpoint).collect()
    }
}
