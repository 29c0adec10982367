//! A group whose members commit only processed records misses no record.

use std::collections::{BTreeMap, BTreeSet};

use super::memberships::{by_group, memberships};
use super::views::name;
use super::{Check, Evidence, Violation};
use crate::history::{OpResponse, PartitionName};
use crate::names::SHARED;

/// Checks at-least-once delivery to consumer groups.
pub const GROUP_READS_ALL: Check = Check {
    name: "group_reads_all",
    guarantee: "a consumer group receives every record of its topics at least once, even if \
                members fail, provided that they commit only records that they have read",
    run,
};

fn run(evidence: &Evidence) -> Result<(), Violation> {
    let all = memberships(evidence);
    for (group, members) in by_group(&all) {
        let mut delivered: BTreeMap<&PartitionName, BTreeSet<u64>> = BTreeMap::new();
        for (at, op) in members.iter().flat_map(|membership| membership.reads()) {
            if let Some((_, OpResponse::Fetched { records, .. })) = op.response() {
                delivered.entry(at).or_default().extend(records.iter().map(|record| record.offset));
            }
        }
        for topic in SHARED {
            for (partition, log) in evidence.logs.get(topic).into_iter().flatten() {
                let at = PartitionName { topic: topic.to_owned(), partition: *partition };
                let delivered = delivered.get(&at);
                let is_delivered =
                    |offset| delivered.is_some_and(|delivered| delivered.contains(&offset));
                if let Some(missed) = log.records.iter().find(|record| !is_delivered(record.offset))
                {
                    let text = format!("group {group} never received {missed:?} of {}", name(&at));
                    let check = GROUP_READS_ALL.name.to_owned();
                    let (ops, nodes) = (Vec::new(), Vec::new());
                    return Err(Violation { check, text, at: None, ops, nodes });
                }
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::super::group_sample::Sample;
    use super::run;

    #[test]
    fn a_record_that_no_member_received_is_a_violation() {
        let mut sample = Sample::default();
        sample.log(2, 9);
        assert_eq!(run(&sample.0), Ok(()), "no group exists yet");
        sample.join(1, 1, &[(0, None)]);
        sample.fetch(1, 0, 2, 5);
        sample.join(2, 2, &[(0, Some(4))]);
        sample.fetch(2, 0, 4, 8);
        assert!(run(&sample.0).unwrap_err().text.contains("offset: 8"));
        sample.fetch(2, 0, 8, 9);
        assert_eq!(run(&sample.0), Ok(()));
    }
}
