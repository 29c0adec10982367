//! Load slows a cluster down, but neither changes its leaders nor stops a client.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::views::violation;
use super::{Check, Evidence, ReplicaEvent, Violation};
use crate::history::{ClientId, Ms, Outcome};

/// Checks the runs in which nodes, links and disks are only busy or late.
pub const STABLE_UNDER_LOAD: Check = Check {
    name: "stable_under_load",
    guarantee: "load alone causes no election, every client makes progress, and writes that wait \
                beyond their timeouts are dropped",
    run,
};

/// The work phase of a run in which nothing fails.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LoadRecord {
    /// The start of the phase. No shard may change its leader afterwards.
    pub from: Ms,
    /// The end of the phase.
    pub until: Ms,
    /// For each client, the number of operations that must succeed by `until`.
    pub successes_min: Vec<(ClientId, u64)>,
    /// The client whose timeouts are too short for the load.
    pub expiring: Option<ClientId>,
}

fn run(evidence: &Evidence) -> Result<(), Violation> {
    let Some(load) = &evidence.load else { return Ok(()) };
    let mut terms = BTreeMap::new();
    for probe in &evidence.probes {
        let ReplicaEvent::Leads { term } = probe.deed else { continue };
        let is_new = terms.insert(probe.shard, term).is_some_and(|before| before != term);
        if is_new && probe.at > load.from {
            let (shard, node) = (probe.shard, probe.node);
            let text = format!("shard {shard} elected n{node} in term {term}, but nothing failed");
            let found = violation(STABLE_UNDER_LOAD.name, text, probe.at, &[]);
            return Err(Violation { nodes: vec![node], ..found });
        }
    }
    for &(client, required) in &load.successes_min {
        let ops = evidence.history.ops.iter().filter(|op| op.client == client);
        let count = ops.filter(|op| op.response().is_some_and(|(at, _)| at <= load.until)).count();
        if (count as u64) < required {
            let text =
                format!("c{} had {count} successful operations, but needs {required}", client.0);
            return Err(violation(STABLE_UNDER_LOAD.name, text, load.until, &[]));
        }
    }
    let Some(client) = load.expiring else { return Ok(()) };
    let outcomes = evidence.history.ops.iter().filter(|op| op.client == client);
    let mut outcomes = outcomes.filter_map(|op| op.returned.as_ref());
    if outcomes.any(|(_, it)| matches!(it, Outcome::Rejected(it) if it.kind == "THROTTLED")) {
        return Ok(());
    }
    let text = format!("no write of c{} was dropped, despite its short timeouts", client.0);
    Err(violation(STABLE_UNDER_LOAD.name, text, load.until, &[]))
}

#[cfg(test)]
mod tests {
    use super::super::Probe;
    use super::super::sample::Sample;
    use super::*;
    use crate::history::OpRejection;

    #[test]
    fn only_a_shards_first_election_may_follow_the_start_of_the_load() {
        let leads = |at, shard, term| Probe {
            at,
            node: 1,
            shard,
            replica: 1,
            deed: ReplicaEvent::Leads { term },
        };
        let mut evidence = Evidence {
            probes: vec![leads(1, 0, 1), leads(2, 0, 2), leads(11, 1, 1)],
            load: Some(LoadRecord { from: 10, ..LoadRecord::default() }),
            ..Evidence::default()
        };
        assert_eq!(run(&evidence), Ok(()));
        evidence.probes.push(leads(12, 0, 3));
        assert_eq!(run(&evidence).unwrap_err().at, Some(12));
    }

    #[test]
    fn an_expired_write_must_fail_definitely() {
        let passes = |outcome| {
            let mut sample = Sample::default();
            sample.produce(0, 0);
            sample.evidence.history.ops[0].returned = Some((1, outcome));
            let expiring = Some(ClientId(0));
            sample.evidence.load = Some(LoadRecord { expiring, ..LoadRecord::default() });
            run(&sample.evidence).is_ok()
        };
        let dropped = OpRejection { kind: "THROTTLED".to_owned(), text: String::new() };
        assert!(passes(Outcome::Rejected(dropped)) && !passes(Outcome::Unknown(String::new())));
    }

    #[test]
    fn each_client_must_succeed_during_the_load() {
        let passes = |client, until| {
            let mut sample = Sample::default();
            (0..2).for_each(|n| sample.produce(n, n));
            let successes_min = vec![(ClientId(client), 2)];
            sample.evidence.load =
                Some(LoadRecord { from: 0, until, successes_min, expiring: None });
            run(&sample.evidence).is_ok()
        };
        assert!(passes(0, 15) && !passes(0, 14) && !passes(1, 15));
    }
}
