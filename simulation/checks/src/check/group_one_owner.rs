//! Within a group epoch, a partition has at most one owner.

use std::collections::BTreeMap;

use super::memberships::memberships;
use super::views::{name, violation};
use super::{Check, Evidence, Violation};
use crate::history::{Op, PartitionName};

/// Checks that the assignments of one epoch do not overlap.
pub const GROUP_ONE_OWNER: Check = Check {
    name: "group_one_owner",
    guarantee: "within one epoch of a consumer group, no partition is assigned to two members",
    run,
};

fn run(evidence: &Evidence) -> Result<(), Violation> {
    let mut owners: BTreeMap<(&str, i32, &PartitionName), (&str, &Op)> = BTreeMap::new();
    let all = memberships(evidence);
    for membership in &all {
        for (op, assignment) in &membership.assignments {
            for (at, _) in &assignment.partitions {
                let key = (membership.group, assignment.epoch, at);
                let (other, before) = *owners.entry(key).or_insert((&assignment.member, op));
                if other != assignment.member {
                    let (group, epoch) = (membership.group, assignment.epoch);
                    let text = format!(
                        "{} is assigned to both {other} and {} in epoch {epoch} of group {group}",
                        name(at),
                        assignment.member
                    );
                    return Err(violation(GROUP_ONE_OWNER.name, text, op.invoked, &[before, op]));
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
    fn two_owners_in_one_epoch_are_a_violation() {
        let mut sample = Sample::default();
        sample.join(1, 1, &[(0, None), (1, None)]);
        sample.reassign(1, 2, &[(0, None)]);
        sample.join(2, 2, &[(1, None)]);
        assert_eq!(run(&sample.0), Ok(()));
        sample.reassign(2, 2, &[(0, None), (1, None)]);
        let found = run(&sample.0).unwrap_err().text;
        assert_eq!(found, "shared.a/0 is assigned to both m1 and m2 in epoch 2 of group readers");
    }
}
