//! Raft's log matching property: committed entries are identical on every replica's disk.

use std::collections::BTreeMap;

use super::{Check, Evidence, LogEntry, Replica, Violation};

/// Compares the stored logs of each shard's replicas.
pub const LOG_MATCHING: Check = Check {
    name: "log_matching",
    guarantee: "two replicas of a shard have the same entry at every index that both have applied, \
              and entries with the same index and term are identical on all replicas",
    run,
};

type ReplicaEntry<'a> = (&'a Replica, LogEntry);

fn run(evidence: &Evidence) -> Result<(), Violation> {
    let mut proposed: BTreeMap<(u32, u64, u64), ReplicaEntry<'_>> = BTreeMap::new();
    let mut committed: BTreeMap<(u32, u64), ReplicaEntry<'_>> = BTreeMap::new();
    for replica in &evidence.replicas {
        for entry in &replica.log {
            let current = (replica, *entry);
            let key = (replica.shard, entry.index, entry.term);
            let first = *proposed.entry(key).or_insert(current);
            if first.1.digest != entry.digest {
                return Err(violation("have the same term but differ", first, current));
            }
            if entry.index > replica.applied {
                continue;
            }
            let first = *committed.entry((replica.shard, entry.index)).or_insert(current);
            if first.1 != *entry {
                return Err(violation("are both applied but differ", first, current));
            }
        }
    }
    Ok(())
}

fn violation(problem: &str, first: ReplicaEntry<'_>, current: ReplicaEntry<'_>) -> Violation {
    let describe = |(replica, entry): ReplicaEntry<'_>| {
        let Replica { at, node, replica, applied, .. } = replica;
        let LogEntry { term, digest, .. } = entry;
        format!(
            "replica {replica} on node {node} (applied {applied}, at {at} ms) has term {term}, \
             digest {digest:016x}"
        )
    };
    Violation {
        check: LOG_MATCHING.name.to_owned(),
        text: format!(
            "shard {}: the entries at index {} {problem}: {}; {}",
            current.0.shard,
            current.1.index,
            describe(first),
            describe(current)
        ),
        at: Some(current.0.at),
        ops: Vec::new(),
        nodes: vec![first.0.node, current.0.node],
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn replica(node: u32, applied: u64, log: &[(u64, u64, u64)]) -> Replica {
        let entry = |(index, term, digest): &(u64, u64, u64)| LogEntry {
            index: *index,
            term: *term,
            digest: *digest,
        };
        let log = log.iter().map(entry).collect();
        Replica { at: 9, node, shard: 0, replica: node.into(), applied, state: 0, log }
    }

    fn evidence(replicas: Vec<Replica>) -> Evidence {
        Evidence { replicas, ..Evidence::default() }
    }

    #[test]
    fn unapplied_entries_may_differ() {
        let replicas = vec![
            replica(1, 2, &[(1, 1, 10), (2, 1, 20), (3, 1, 30)]),
            replica(2, 3, &[(2, 1, 20), (3, 2, 31)]),
        ];
        assert_eq!(run(&evidence(replicas)), Ok(()));
    }

    #[test]
    fn applied_entries_must_match() {
        let replicas = vec![replica(1, 3, &[(3, 1, 30)]), replica(2, 3, &[(3, 2, 30)])];
        let found = run(&evidence(replicas)).unwrap_err();
        assert_eq!(found.nodes, [1, 2]);
        assert!(found.text.contains("are both applied but differ"), "{}", found.text);
    }

    #[test]
    fn entries_with_the_same_index_and_term_must_match_before_commit() {
        let replicas = vec![replica(1, 0, &[(3, 1, 30)]), replica(2, 0, &[(3, 1, 31)])];
        assert!(run(&evidence(replicas)).is_err());
    }
}
