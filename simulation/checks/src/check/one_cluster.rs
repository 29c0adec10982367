//! A node with an empty disk neither bootstraps a second cluster nor votes in the existing one.

use serde::{Deserialize, Serialize};

use super::{Check, Evidence, Violation};
use crate::history::Ms;

/// Checks that all nodes report one cluster id and that empty nodes elect no leader.
pub const ONE_CLUSTER: Check = Check {
    name: "one_cluster",
    guarantee: "a node with an empty disk does not bootstrap a second cluster and does not vote: \
                no leader is elected while a majority of disks is empty",
    run,
};

/// An observation about the identity of the cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Observation {
    /// A node reports the id of its cluster.
    Member {
        /// The reporting node.
        node: u32,
        /// The cluster id.
        cluster: String,
    },
    /// A node leads a shard although a majority of the shard's voters have lost their disks.
    LeaderWithoutQuorum {
        /// The node that leads the shard.
        node: u32,
        /// The shard that the node leads.
        shard: u32,
    },
}

fn run(evidence: &Evidence) -> Result<(), Violation> {
    let mut first = None;
    for (at, observation) in &evidence.observations {
        match observation {
            Observation::Member { node, cluster } => {
                let (first_node, id) = *first.get_or_insert((*node, cluster));
                if id != cluster {
                    let text = format!(
                        "n{node} reports cluster {cluster}, but n{first_node} reported {id}"
                    );
                    return Err(violation(text, *at, *node));
                }
            }
            Observation::LeaderWithoutQuorum { node, shard } => {
                let text = format!(
                    "n{node} was elected leader of shard {shard} by nodes with empty disks"
                );
                return Err(violation(text, *at, *node));
            }
        }
    }
    Ok(())
}

fn violation(text: String, at: Ms, node: u32) -> Violation {
    let check = ONE_CLUSTER.name.to_owned();
    Violation { check, text, at: Some(at), ops: Vec::new(), nodes: vec![node] }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn member(node: u32, cluster: &str) -> (Ms, Observation) {
        (node.into(), Observation::Member { node, cluster: cluster.to_owned() })
    }

    fn check(observations: Vec<(Ms, Observation)>) -> Result<(), Violation> {
        run(&Evidence { observations, ..Evidence::default() })
    }

    #[test]
    fn a_second_cluster_is_a_violation() {
        assert_eq!(check(vec![member(1, "a"), member(2, "a")]), Ok(()));
        let found = check(vec![member(1, "a"), member(2, "a"), member(1, "b")]).unwrap_err();
        assert_eq!(found.text, "n1 reports cluster b, but n1 reported a");
    }

    #[test]
    fn a_leader_elected_by_empty_nodes_is_a_violation() {
        let leader = (9, Observation::LeaderWithoutQuorum { node: 3, shard: 0 });
        let found = check(vec![member(1, "a"), leader]).unwrap_err();
        assert_eq!((found.at, found.nodes), (Some(9), vec![3]));
    }
}
