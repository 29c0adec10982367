//! After the faults end, every consumer group reaches a stable assignment.

use super::views::{name, violation};
use super::{Check, Evidence, Violation};
use crate::history::{Call, GroupCall, GroupResponse, OpResponse, PartitionName};
use crate::names::{GROUP_SETTLE_MS, SHARED};

/// Checks that each partition ends up with exactly one owner.
pub const GROUP_SETTLES: Check = Check {
    name: "group_settles",
    guarantee: "after the faults end, each partition of a consumer group soon has exactly one \
                owner, even if earlier members failed, and no member waits forever",
    run,
};

fn run(evidence: &Evidence) -> Result<(), Violation> {
    for op in &evidence.history.ops {
        let Call::Group { group, call: GroupCall::Gather } = &op.call else { continue };
        let Some((when, OpResponse::Group(GroupResponse::Readers(readers)))) = op.response() else {
            let text = format!("no client could join group {group}: {:?}", op.returned);
            return Err(violation(GROUP_SETTLES.name, text, op.invoked, &[op]));
        };
        for topic in SHARED {
            for partition in evidence.logs.get(topic).into_iter().flat_map(|logs| logs.keys()) {
                let at = PartitionName { topic: topic.to_owned(), partition: *partition };
                let owners =
                    readers.iter().find(|(part, _)| *part == at).map(|(_, members)| members);
                let members = owners.map(Vec::as_slice).unwrap_or_default();
                if members.len() != 1 {
                    let text = format!(
                        "{} of group {group} is owned by {members:?} after {} ms (limit \
                         {GROUP_SETTLE_MS} ms), expected exactly one owner",
                        name(&at),
                        when - op.invoked
                    );
                    return Err(violation(GROUP_SETTLES.name, text, when, &[op]));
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

    fn check_owners(readers: &[&str]) -> Result<(), Violation> {
        let mut sample = Sample::default();
        sample.log(0, 1);
        let readers = vec![(part(0), readers.iter().map(|one| (*one).to_owned()).collect())];
        sample.op(1, GroupCall::Gather, OpResponse::Group(GroupResponse::Readers(readers)));
        run(&sample.0)
    }

    #[test]
    fn a_partition_with_no_owner_or_two_is_a_violation() {
        assert_eq!(check_owners(&["m1"]), Ok(()));
        assert!(check_owners(&[]).unwrap_err().text.contains("is owned by []"));
        assert!(
            check_owners(&["m1", "m2"]).unwrap_err().text.contains("is owned by [\"m1\", \"m2\"]")
        );
    }

    #[test]
    fn a_group_that_cannot_be_joined_is_a_violation() {
        let mut sample = Sample::default();
        sample.op(1, GroupCall::Gather, OpResponse::Done);
        assert!(run(&sample.0).unwrap_err().text.contains("no client could join"));
    }
}
