//! Raft's election safety: at most one leader per term.

use std::collections::BTreeMap;

use super::{Check, Evidence, Probe, ReplicaEvent, Violation};

/// Checks that no two replicas of a shard lead in the same term.
pub const ONE_LEADER_PER_TERM: Check = Check {
    name: "one_leader_per_term",
    guarantee: "a shard has at most one leader in each term",
    run,
};

fn run(evidence: &Evidence) -> Result<(), Violation> {
    let mut leaders: BTreeMap<(u32, u64), &Probe> = BTreeMap::new();
    for probe in &evidence.probes {
        let ReplicaEvent::Leads { term } = probe.deed else { continue };
        let first = *leaders.entry((probe.shard, term)).or_insert(probe);
        if first.replica != probe.replica || first.node != probe.node {
            return Err(Violation {
                check: ONE_LEADER_PER_TERM.name.to_owned(),
                text: format!(
                    "shard {} has two leaders in term {term}: replica {} on node {} since {} ms, \
                     and replica {} on node {} since {} ms",
                    probe.shard,
                    first.replica,
                    first.node,
                    first.at,
                    probe.replica,
                    probe.node,
                    probe.at
                ),
                at: Some(probe.at),
                ops: Vec::new(),
                nodes: vec![first.node, probe.node],
            });
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn leads(at: u64, shard: u32, replica: u64, term: u64) -> Probe {
        let node = u32::try_from(replica).unwrap();
        Probe { at, node, shard, replica, deed: ReplicaEvent::Leads { term } }
    }

    fn evidence(probes: Vec<Probe>) -> Evidence {
        Evidence { probes, ..Evidence::default() }
    }

    #[test]
    fn different_terms_and_shards_may_have_different_leaders() {
        let probes =
            vec![leads(1, 0, 1, 1), leads(2, 0, 2, 2), leads(3, 1, 2, 1), leads(4, 0, 1, 1)];
        assert_eq!(run(&evidence(probes)), Ok(()));
    }

    #[test]
    fn two_leaders_in_one_term_are_a_violation() {
        let probes = vec![leads(1, 0, 1, 1), leads(2, 0, 2, 2), leads(7, 0, 3, 2)];
        let found = run(&evidence(probes)).unwrap_err();
        assert_eq!((found.at, found.nodes), (Some(7), vec![2, 3]));
    }
}
