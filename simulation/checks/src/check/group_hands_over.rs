//! A partition is revoked from one group member before it is assigned to the next.

use std::collections::BTreeMap;

use super::memberships::{Commit, Membership, Tenure, memberships};
use super::views::{broken, name};
use super::{Check, Evidence, Violation};
use crate::history::Part;

/// Checks the handover of partitions between group members.
pub const GROUP_HANDS_OVER: Check = Check {
    name: "group_hands_over",
    promise: "a partition is assigned to a consumer group member only after its previous owner has \
              released it or is no longer a member",
    run,
};

/// An accepted commit proves that its sender is still a member. If one of its partitions had
/// already been assigned to another member without being released, that partition had two owners.
fn run(evidence: &Evidence) -> Result<(), Violation> {
    let all = memberships(evidence);
    let mut tenures: BTreeMap<(&str, &Part), Vec<(&Membership<'_>, &Tenure<'_>)>> = BTreeMap::new();
    for membership in &all {
        for tenure in &membership.tenures {
            let place = (membership.group, tenure.at);
            tenures.entry(place).or_default().push((membership, tenure));
        }
    }
    for ((group, at), of_one) in tenures {
        for (holder, held) in &of_one {
            for (_, next) in of_one.iter().filter(|(_, next)| is_followed(held, next)) {
                let still = |commit: &&Commit<'_>| commit.op.invoked > next.begun;
                let Some(commit) = holder.commits.iter().find(still) else { continue };
                let text = format!(
                    "{} of group {group} was assigned {} in epoch {}, which {} had owned since \
                     epoch {} and not released; that owner still committed offset {} of {} at {} \
                     ms",
                    next.member,
                    name(at),
                    next.epoch,
                    held.member,
                    held.epoch,
                    commit.offset,
                    name(commit.at),
                    commit.op.invoked
                );
                let ops = [held.op, next.op, commit.op];
                return Err(broken(GROUP_HANDS_OVER.name, text, next.begun, &ops));
            }
        }
    }
    Ok(())
}

/// Whether `next` assigned the partition to another member in a later epoch, before `held` was
/// released.
fn is_followed(held: &Tenure<'_>, next: &Tenure<'_>) -> bool {
    next.member != held.member && next.epoch > held.epoch && next.begun < held.ended
}

#[cfg(test)]
mod tests {
    use super::super::group_sample::Sample;
    use super::run;

    #[test]
    fn a_partition_with_two_readers_is_found() {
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
    fn what_is_given_up_is_handed_over() {
        let mut sample = Sample::default();
        sample.join(1, 1, &[(0, None), (1, None)]);
        sample.hear(1, 1, &[(1, None)]);
        sample.give_up(1, 0);
        sample.join(2, 2, &[(0, None)]);
        sample.commit(1, 1, 5);
        assert_eq!(run(&sample.0), Ok(()));
    }

    #[test]
    fn who_joins_again_has_given_everything_up() {
        let mut sample = Sample::default();
        sample.join(1, 1, &[(0, None)]);
        sample.join(2, 2, &[(0, None)]);
        sample.join(1, 3, &[(1, None)]);
        sample.commit(1, 1, 5);
        assert_eq!(run(&sample.0), Ok(()));
    }
}
