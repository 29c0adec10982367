//! After the faults end, every consumer group reaches a stable assignment.

use super::views::{broken, name};
use super::{Check, Evidence, Violation};
use crate::history::{Answer, Call, GroupAnswer, GroupCall, Part};
use crate::names::{GATHER_MS, SHARED};

/// Checks that each partition ends up with exactly one owner.
pub const GROUP_SETTLES: Check = Check {
    name: "group_settles",
    promise: "after the faults end, each partition of a consumer group soon has exactly one owner, \
              even if earlier members failed, and no member waits forever",
    run,
};

fn run(evidence: &Evidence) -> Result<(), Violation> {
    for op in &evidence.history.ops {
        let Call::Group { group, call: GroupCall::Gather } = &op.call else { continue };
        let Some((when, Answer::Group(GroupAnswer::Readers(readers)))) = op.answer() else {
            let text = format!("no client could join group {group}: {:?}", op.returned);
            return Err(broken(GROUP_SETTLES.name, text, op.invoked, &[op]));
        };
        for topic in SHARED {
            for partition in evidence.logs.get(topic).into_iter().flat_map(|logs| logs.keys()) {
                let at = Part { topic: topic.to_owned(), partition: *partition };
                let of_it = readers.iter().find(|(of, _)| *of == at).map(|(_, members)| members);
                let members = of_it.map(Vec::as_slice).unwrap_or_default();
                if members.len() != 1 {
                    let text = format!(
                        "{} of group {group} is owned by {members:?} after {} ms (limit \
                         {GATHER_MS} ms), expected exactly one owner",
                        name(&at),
                        when - op.invoked
                    );
                    return Err(broken(GROUP_SETTLES.name, text, when, &[op]));
                }
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::super::group_sample::{Sample, part};
    use super::*;

    fn said(readers: &[&str]) -> Result<(), Violation> {
        let mut sample = Sample::default();
        sample.log(0, 1);
        let readers = vec![(part(0), readers.iter().map(|one| (*one).to_owned()).collect())];
        sample.op(1, GroupCall::Gather, Answer::Group(GroupAnswer::Readers(readers)));
        run(&sample.0)
    }

    #[test]
    fn a_partition_without_a_reader_or_with_two_is_found() {
        assert_eq!(said(&["m1"]), Ok(()));
        assert!(said(&[]).unwrap_err().text.contains("is owned by []"));
        assert!(said(&["m1", "m2"]).unwrap_err().text.contains("is owned by [\"m1\", \"m2\"]"));
    }

    #[test]
    fn a_group_that_nobody_can_join_is_found() {
        let mut sample = Sample::default();
        sample.op(1, GroupCall::Gather, Answer::Done);
        assert!(run(&sample.0).unwrap_err().text.contains("no client could join"));
    }
}
