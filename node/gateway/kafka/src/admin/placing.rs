//! Replica placement. The cluster chooses the number and location of replicas; a client's choice is
//! accepted only if the cluster satisfies it anyway.

use std::collections::BTreeSet;

use kafka_protocol::ResponseError;
use kafka_protocol::messages::BrokerId;
use kontiki_broker::Session;
use kontiki_broker::metadata::Which;

use super::Refusal;
use crate::topic_id::ClusterId;

/// The replication factor that means "use the default".
const ANY: i16 = -1;

/// The cluster's replica placement parameters.
pub(super) struct Placing {
    pub(super) cluster: ClusterId,
    /// The replication factor of every partition.
    pub(super) replicas: u32,
    nodes: BTreeSet<u32>,
}

impl Placing {
    pub(super) fn of(session: &Session) -> Result<Self, Refusal> {
        let found = session.metadata(Which::Named(Vec::new())).map_err(Refusal::of_cluster)?;
        let cluster = ClusterId::new(&found.cluster_id);
        let nodes = found.nodes.iter().map(|node| node.node).collect();
        Ok(Self { cluster, replicas: found.replicas, nodes })
    }

    /// Returns the number of replicas that must store a write before it is acknowledged.
    pub(super) fn quorum(&self) -> u32 {
        self.replicas / 2 + 1
    }

    /// Checks that partitions have at least the requested number of replicas.
    pub(super) fn check_replicas(&self, asked: i16) -> Result<(), Refusal> {
        let replicas = self.replicas;
        if asked == ANY || (1..=replicas).contains(&u32::try_from(asked).unwrap_or(0)) {
            return Ok(());
        }
        let why = format!(
            "invalid replication factor {asked}: all partitions in this cluster have {replicas} \
             replicas; use 1 to {replicas}, or -1 for the default"
        );
        Err(Refusal::new(ResponseError::InvalidReplicationFactor, why))
    }

    /// Checks that every partition is certain to have a replica on each requested node.
    pub(super) fn check_nodes(&self, asked: &[BrokerId]) -> Result<(), Refusal> {
        let distinct: BTreeSet<u32> = asked.iter().map(|node| node.0.cast_unsigned()).collect();
        let everywhere = self.replicas as usize >= self.nodes.len();
        let is_so = everywhere
            && !asked.is_empty()
            && distinct.len() == asked.len()
            && distinct.is_subset(&self.nodes);
        if is_so {
            return Ok(());
        }
        let why = "manual replica assignment is not supported: omit it, and the cluster chooses \
                   the nodes";
        Err(Refusal::new(ResponseError::InvalidReplicaAssignment, why))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn placing(replicas: u32, nodes: u32) -> Placing {
        Placing { cluster: ClusterId::new("1"), replicas, nodes: (1..=nodes).collect() }
    }

    #[test]
    fn who_asks_for_what_is_so_anyway_gets_it() {
        let codes = [-2, -1, 0, 1, 3, 4].map(|asked| {
            let checked = placing(3, 5).check_replicas(asked);
            checked.map_or_else(|refusal| refusal.code.code(), |()| 0)
        });
        assert_eq!(codes, [38, 0, 38, 0, 0, 38]);
        let has = |placing: Placing, nodes: &[i32]| {
            let nodes: Vec<BrokerId> = nodes.iter().copied().map(BrokerId).collect();
            placing.check_nodes(&nodes).is_ok()
        };
        assert!(has(placing(3, 3), &[3, 1]));
        assert!(!has(placing(3, 3), &[3, 3]) && !has(placing(3, 3), &[4]));
        assert!(!has(placing(3, 3), &[]));
        assert!(!has(placing(3, 5), &[1]), "the partition may be placed on other nodes");
    }
}
