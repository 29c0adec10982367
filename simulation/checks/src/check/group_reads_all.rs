//! A group whose members commit only processed records misses no record.

use std::collections::{BTreeMap, BTreeSet};

use super::memberships::{by_group, memberships};
use super::views::name;
use super::{Check, Evidence, Violation};
use crate::history::{Answer, Part};
use crate::names::SHARED;

/// Checks at-least-once delivery to consumer groups.
pub const GROUP_READS_ALL: Check = Check {
    name: "group_reads_all",
    promise: "a consumer group receives every record of its topics at least once, even if members \
              fail, provided that they commit only records that they have read",
    run,
};

fn run(evidence: &Evidence) -> Result<(), Violation> {
    let all = memberships(evidence);
    for (group, members) in by_group(&all) {
        let mut given: BTreeMap<&Part, BTreeSet<u64>> = BTreeMap::new();
        for (at, op) in members.iter().flat_map(|membership| membership.reads()) {
            if let Some((_, Answer::Fetched { records, .. })) = op.answer() {
                given.entry(at).or_default().extend(records.iter().map(|record| record.offset));
            }
        }
        for topic in SHARED {
            for (partition, log) in evidence.logs.get(topic).into_iter().flatten() {
                let at = Part { topic: topic.to_owned(), partition: *partition };
                let given = given.get(&at);
                let is_given = |offset| given.is_some_and(|given| given.contains(&offset));
                if let Some(missed) = log.records.iter().find(|record| !is_given(record.offset)) {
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
    fn what_no_member_was_given_is_found() {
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
