//! A partition is revoked from one group member before it is assigned to the next.

use std::collections::BTreeMap;

use super::memberships::{Commit, Membership, Ownership, memberships};
use super::views::{name, violation};
use super::{Check, Evidence, Violation};
use crate::history::PartitionName;

/// Checks the handover of partitions between group members.
pub const GROUP_HANDS_OVER: Check = Check {
    name: "group_hands_over",
    guarantee: "a partition is assigned to a consumer group member only after its previous owner \
                has released it or is no longer a member",
    run,
};

/// Checks that no partition was owned by two members of a consumer group at once. A member whose
/// offset commit was accepted counts as still being in the group.
fn run(evidence: &Evidence) -> Result<(), Violation> {
    let all = memberships(evidence);
    let mut ownerships: BTreeMap<(&str, &PartitionName), Vec<(&Membership<'_>, &Ownership<'_>)>> =
        BTreeMap::new();
    for membership in &all {
        for ownership in &membership.ownerships {
            let key = (membership.group, ownership.at);
            ownerships.entry(key).or_default().push((membership, ownership));
        }
    }
    for ((group, at), owners) in ownerships {
        for (owner, previous) in &owners {
            for (_, next) in owners.iter().filter(|(_, next)| overlaps(previous, next)) {
                let is_later = |commit: &&Commit<'_>| commit.op.invoked > next.assigned_at;
                let Some(commit) = owner.commits.iter().find(is_later) else { continue };
                let text = format!(
                    "{} of group {group} was assigned {} in epoch {}, which {} had owned since \
                     epoch {} and not released; that owner still committed offset {} of {} at {} \
                     ms",
                    next.member,
                    name(at),
                    next.epoch,
                    previous.member,
                    previous.epoch,
                    commit.offset,
                    name(commit.at),
                    commit.op.invoked
                );
                let ops = [previous.op, next.op, commit.op];
                return Err(violation(GROUP_HANDS_OVER.name, text, next.assigned_at, &ops));
            }
        }
    }
    Ok(())
}

/// Whether two members owned a partition at once: the `next` owner was assigned it before the
/// `previous` owner released it.
fn overlaps(previous: &Ownership<'_>, next: &Ownership<'_>) -> bool {
    next.member != previous.member
        && next.epoch > previous.epoch
        && next.assigned_at < previous.released_at
}

#[cfg(test)]
mod tests {
    use super::super::group_sample::Sample;
    use super::run;

    #[test]
    fn a_partition_with_two_owners_is_a_violation() {
        let mut sample = Sample::default();
        sample.join(1, 1, &[(0, None), (1, None)]);
        sample.join(2, 2, &[(0, None)]);
        assert_eq!(run(&sample.0), Ok(()), "the first owner may no longer be a member");
        sample.commit(1, 1, 5);
        assert!(
            run(&sample.0)
                .unwrap_err()
                .text
                .contains("m2 of group readers was assigned shared.a/0")
        );
    }

    #[test]
    fn a_released_partition_may_be_reassigned() {
        let mut sample = Sample::default();
        sample.join(1, 1, &[(0, None), (1, None)]);
        sample.reassign(1, 1, &[(1, None)]);
        sample.release(1, 0);
        sample.join(2, 2, &[(0, None)]);
        sample.commit(1, 1, 5);
        assert_eq!(run(&sample.0), Ok(()));
    }

    #[test]
    fn rejoining_releases_all_partitions() {
        let mut sample = Sample::default();
        sample.join(1, 1, &[(0, None)]);
        sample.join(2, 2, &[(0, None)]);
        sample.join(1, 3, &[(1, None)]);
        sample.commit(1, 1, 5);
        assert_eq!(run(&sample.0), Ok(()));
    }
}
