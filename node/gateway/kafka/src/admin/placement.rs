//! Validates the replica counts and assignments in Kafka requests. The cluster places replicas
//! itself, so it accepts only requests that its own placement satisfies.

use std::collections::BTreeSet;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::BrokerId;
use kontiki_broker::Session;
use kontiki_broker::metadata::TopicSelector;

use super::AdminError;
use crate::topic_id::ClusterId;

/// The replication factor that means "use the default".
const DEFAULT_FACTOR: i16 = -1;

/// The cluster's replica placement parameters.
pub(super) struct Placement {
    pub(super) cluster: ClusterId,
    /// The replication factor of every partition.
    pub(super) replicas: u32,
    nodes: BTreeSet<u32>,
}

impl Placement {
    pub(super) fn of(session: &Session) -> Result<Self, AdminError> {
        let found =
            session.metadata(TopicSelector::ByName(Vec::new())).map_err(AdminError::of_cluster)?;
        let cluster = ClusterId::new(&found.cluster_id).current(session);
        let nodes = found.nodes.iter().map(|node| node.node).collect();
        Ok(Self { cluster, replicas: found.replicas, nodes })
    }

    /// Returns the number of replicas that must store every write before it is acknowledged.
    pub(super) fn quorum(&self) -> u32 {
        self.replicas / 2 + 1
    }

    /// Checks that partitions have at least the requested number of replicas.
    pub(super) fn check_replicas(&self, requested: i16) -> Result<(), AdminError> {
        let replicas = self.replicas;
        if requested == DEFAULT_FACTOR
            || (1..=replicas).contains(&u32::try_from(requested).unwrap_or(0))
        {
            return Ok(());
        }
        let reason = format!(
            "invalid replication factor {requested}: all partitions in this cluster have \
             {replicas} replicas; use 1 to {replicas}, or -1 for the default"
        );
        Err(AdminError::new(ResponseError::InvalidReplicationFactor, reason))
    }

    /// Checks that every partition is certain to have a replica on each requested node.
    pub(super) fn check_nodes(&self, requested: &[BrokerId]) -> Result<(), AdminError> {
        let distinct: BTreeSet<u32> = requested.iter().map(|node| node.0.cast_unsigned()).collect();
        let everywhere = self.replicas as usize >= self.nodes.len();
        let is_satisfied = everywhere
            && !requested.is_empty()
            && distinct.len() == requested.len()
            && distinct.is_subset(&self.nodes);
        if is_satisfied {
            return Ok(());
        }
        let reason = "manual replica assignment is not supported: omit it, and the cluster chooses \
                   the nodes";
        Err(AdminError::new(ResponseError::InvalidReplicaAssignment, reason))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn placement(replicas: u32, nodes: u32) -> Placement {
        let nodes = (1..=nodes).collect();
        Placement { cluster: ClusterId::new("1"), replicas, nodes }
    }

    #[test]
    fn only_placements_that_the_cluster_satisfies_anyway_are_accepted() {
        let codes = [-2, -1, 0, 1, 3, 4].map(|requested| {
            let checked = placement(3, 5).check_replicas(requested);
            checked.map_or_else(|rejection| rejection.code.code(), |()| 0)
        });
        assert_eq!(codes, [38, 0, 38, 0, 0, 38]);
        let accepts = |placement: Placement, nodes: &[i32]| {
            let nodes: Vec<BrokerId> = nodes.iter().copied().map(BrokerId).collect();
            placement.check_nodes(&nodes).is_ok()
        };
        assert!(accepts(placement(3, 3), &[3, 1]));
        assert!(!accepts(placement(3, 3), &[3, 3]) && !accepts(placement(3, 3), &[4]));
        assert!(!accepts(placement(3, 3), &[]));
        assert!(!accepts(placement(3, 5), &[1]), "the partition may be placed on other nodes");
    }
}
