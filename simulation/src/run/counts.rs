//! Counts the events and operations of a run, for its report.

use std::collections::BTreeMap;

use super::Run;
use crate::check::{self, Evidence};
use crate::history::Outcome;

impl Run {
    pub(super) fn event_counts(&self) -> BTreeMap<String, u64> {
        let mut seen = self.cluster.event_counts.clone();
        let mut count = |event: &str| *seen.entry(event.to_owned()).or_default() += 1;
        for probe in &self.evidence.probes {
            match probe.deed {
                check::ReplicaEvent::Leads { .. } => count("replica became leader"),
                check::ReplicaEvent::Installed { .. } => count("snapshot installed"),
                check::ReplicaEvent::Opened { next } if next > 0 => {
                    count("replica opened with state")
                }
                check::ReplicaEvent::Opened { .. } | check::ReplicaEvent::Applied { .. } => {}
            }
        }
        let mut add = |event: &str, count| {
            if count > 0 {
                *seen.entry(event.to_owned()).or_default() += count;
            }
        };
        add("disks encrypted", self.cluster.params.is_encrypted().into());
        for node in self.cluster.nodes.values() {
            let faults = node.disk().faults();
            add("cold read", faults.cold_reads());
            add("segments compacted", node.compacted_bytes().min(1));
            faults.file_events().into_iter().for_each(|(event, count)| add(event, count));
        }
        seen
    }
}

pub(super) fn operations(evidence: &Evidence) -> BTreeMap<String, u64> {
    let mut counts = BTreeMap::new();
    for op in &evidence.history.ops {
        let outcome = match &op.returned {
            Some((_, Outcome::Ok(_))) => "ok",
            Some((_, Outcome::Rejected(_))) => "refused",
            Some((_, Outcome::Unknown(_))) => "unknown",
            None => "unfinished",
        };
        *counts.entry(format!("{} {outcome}", op.call.name())).or_default() += 1;
    }
    counts
}
