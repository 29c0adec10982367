//! State machine safety: replicas apply the same entries in the same order, with the same results.

use std::collections::BTreeMap;

use super::{Check, Evidence, Probe, ReplicaEvent, Violation};

/// Compares the entries that each shard's replicas applied.
pub const SAME_ENTRIES_APPLIED: Check = Check {
    name: "same_entries_applied",
    guarantee: "every replica of a shard applies the same entry at each index, with the same \
                replies even when it reapplies the entry, and skips none",
    run,
};

/// Term, digest of the entry, and digest of the replies.
type AppliedEntry = (u64, u64, u64);

fn run(evidence: &Evidence) -> Result<(), Violation> {
    let mut applied: BTreeMap<(u32, u64), (&Probe, AppliedEntry)> = BTreeMap::new();
    let mut expected: BTreeMap<(u32, u64), u64> = BTreeMap::new();
    for probe in &evidence.probes {
        match probe.deed {
            ReplicaEvent::Leads { .. } => {}
            ReplicaEvent::Installed { next } | ReplicaEvent::Opened { next } => {
                expected.insert((probe.shard, probe.replica), next);
            }
            ReplicaEvent::Applied { index, term, entry, replies } => {
                let next = expected.insert((probe.shard, probe.replica), index + 1);
                if let Some(next) = next.filter(|next| *next != index) {
                    return Err(out_of_order(probe, next, index));
                }
                let current = (probe, (term, entry, replies));
                let first = *applied.entry((probe.shard, index)).or_insert(current);
                if first.1 != current.1 {
                    return Err(mismatch(index, first, current));
                }
            }
        }
    }
    Ok(())
}

fn out_of_order(probe: &Probe, next: u64, index: u64) -> Violation {
    let Probe { at, node, shard, replica, .. } = probe;
    let text = format!(
        "shard {shard}: replica {replica} on node {node} should have applied entry {next}, but \
         applied entry {index} at {at} ms"
    );
    violation(text, *at, vec![*node])
}

fn mismatch(
    index: u64,
    first: (&Probe, AppliedEntry),
    current: (&Probe, AppliedEntry),
) -> Violation {
    let describe = |(probe, (term, entry, replies)): (&Probe, AppliedEntry)| {
        let Probe { at, node, replica, .. } = probe;
        format!(
            "replica {replica} on node {node} at {at} ms: term {term}, entry {entry:016x}, \
             replies {replies:016x}"
        )
    };
    let text = format!(
        "shard {}: applied entry {index} differs: {}; {}",
        current.0.shard,
        describe(first),
        describe(current)
    );
    violation(text, current.0.at, vec![first.0.node, current.0.node])
}

fn violation(text: String, at: u64, nodes: Vec<u32>) -> Violation {
    let check = SAME_ENTRIES_APPLIED.name.to_owned();
    Violation { check, text, at: Some(at), ops: Vec::new(), nodes }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn probe(node: u32, deed: ReplicaEvent) -> Probe {
        Probe { at: 7, node, shard: 2, replica: node.into(), deed }
    }

    fn applied(node: u32, index: u64, replies: u64) -> Probe {
        probe(node, ReplicaEvent::Applied { index, term: 1, entry: index, replies })
    }

    fn evidence(probes: Vec<Probe>) -> Evidence {
        Evidence { probes, ..Evidence::default() }
    }

    #[test]
    fn after_a_crash_entries_are_applied_again() {
        let probes = vec![
            probe(1, ReplicaEvent::Opened { next: 1 }),
            applied(1, 1, 10),
            applied(1, 2, 20),
            probe(1, ReplicaEvent::Opened { next: 2 }),
            applied(1, 2, 20),
            applied(1, 3, 30),
            probe(2, ReplicaEvent::Opened { next: 1 }),
            probe(2, ReplicaEvent::Installed { next: 3 }),
            applied(2, 3, 30),
        ];
        assert_eq!(run(&evidence(probes)), Ok(()));
    }

    #[test]
    fn different_replies_are_a_violation_even_on_one_replica() {
        let probes =
            vec![applied(1, 1, 10), probe(1, ReplicaEvent::Opened { next: 1 }), applied(1, 1, 11)];
        assert!(run(&evidence(probes)).unwrap_err().text.contains("differs"));
    }

    #[test]
    fn a_skipped_or_repeated_entry_is_a_violation() {
        for index in [1, 3] {
            let probes = vec![applied(1, 1, 1), applied(1, index, index)];
            let found = run(&evidence(probes)).unwrap_err();
            assert!(
                found.text.contains("should have applied entry 2, but applied"),
                "{}",
                found.text
            );
        }
    }
}
