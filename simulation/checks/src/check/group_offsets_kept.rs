//! A group's committed offsets are never lost.

use std::collections::BTreeMap;

use super::memberships::{Membership, by_group, memberships, offsets_responses};
use super::views::{name, running_maxima, violation};
use super::{Check, Evidence, Violation};
use crate::history::{Op, PartitionName};

/// Checks that committed offsets never decrease.
pub const GROUP_OFFSETS_KEPT: Check = Check {
    name: "group_offsets_kept",
    guarantee: "the committed offset of a consumer group never decreases by itself: a partition's \
              new owner starts at the offset that earlier owners committed, and a query returns no \
              less than was committed or returned before",
    run,
};

fn run(evidence: &Evidence) -> Result<(), Violation> {
    let all = memberships(evidence);
    for (group, members) in by_group(&all) {
        check_start_offsets(group, &members)?;
        let commits = members.iter().flat_map(|membership| &membership.commits);
        let commits = commits.map(|commit| (commit.at, commit.returned, commit.offset, commit.op));
        let responses = offsets_responses(evidence, group);
        let described = responses.iter().flat_map(|response| {
            response
                .offsets
                .iter()
                .map(|(at, offset)| (at, response.returned, *offset, response.op))
        });
        let known = running_maxima(commits.chain(described));
        for response in &responses {
            for (at, offset) in response.offsets {
                let floor = known.get(at).and_then(|floor| floor.before(response.op.invoked));
                let Some((minimum, before)) = floor.filter(|(minimum, _)| offset < minimum) else {
                    continue;
                };
                let text = format!(
                    "the offset of group {group} in {} went back from {minimum} to {offset}",
                    name(at)
                );
                let ops = [before, response.op];
                return Err(violation(GROUP_OFFSETS_KEPT.name, text, response.returned, &ops));
            }
        }
    }
    Ok(())
}

/// Checks that a partition's new owner starts at or after the offsets that earlier owners
/// committed. Owners are ordered by epoch, because a client may see a response long after it was
/// sent.
fn check_start_offsets(group: &str, members: &[&Membership<'_>]) -> Result<(), Violation> {
    // The highest committed offset, by partition and epoch.
    let mut committed: BTreeMap<&PartitionName, BTreeMap<i32, (u64, &Op)>> = BTreeMap::new();
    for commit in members.iter().flat_map(|membership| &membership.commits) {
        let by_epoch = committed.entry(commit.at).or_default();
        let highest = by_epoch.entry(commit.epoch).or_insert((commit.offset, commit.op));
        if commit.offset > highest.0 {
            *highest = (commit.offset, commit.op);
        }
    }
    for ownership in members.iter().flat_map(|membership| &membership.ownerships) {
        let Some(by_epoch) = committed.get(ownership.at) else { continue };
        let before = by_epoch.range(..ownership.epoch).map(|(_, highest)| *highest);
        let Some((highest, op)) = before.max_by_key(|(offset, _)| *offset) else { continue };
        if ownership.offset.unwrap_or(0) < highest {
            let text = format!(
                "{} of group {group} was assigned {} in epoch {} with start offset {:?}, but \
                 {highest} was committed earlier",
                ownership.member,
                name(ownership.at),
                ownership.epoch,
                ownership.offset
            );
            let ops = [op, ownership.op];
            return Err(violation(GROUP_OFFSETS_KEPT.name, text, ownership.assigned_at, &ops));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::super::group_sample::Sample;
    use super::run;

    #[test]
    fn a_new_owner_starts_at_the_committed_offset() {
        let mut sample = Sample::default();
        sample.join(1, 1, &[(0, None)]);
        sample.commit(1, 0, 7);
        sample.join(2, 2, &[(0, Some(7))]);
        assert_eq!(run(&sample.0), Ok(()));
        sample.join(3, 3, &[(0, Some(6))]);
        assert!(run(&sample.0).unwrap_err().text.contains("offset Some(6), but 7 was committed"));
        sample.0.history.ops.pop();
        sample.join(3, 3, &[(0, None)]);
        assert!(run(&sample.0).unwrap_err().text.contains("offset None, but 7 was committed"));
    }

    #[test]
    fn an_assignment_from_an_earlier_epoch_may_be_stale() {
        let mut sample = Sample::default();
        sample.join(1, 5, &[(0, None)]);
        sample.commit(1, 0, 7);
        sample.join(2, 4, &[(0, Some(3))]);
        assert_eq!(run(&sample.0), Ok(()));
    }

    #[test]
    fn described_offsets_never_decrease() {
        let mut sample = Sample::default();
        sample.join(1, 1, &[(0, None)]);
        sample.commit(1, 0, 7);
        sample.describe(0, 7);
        sample.describe(0, 9);
        assert_eq!(run(&sample.0), Ok(()));
        sample.describe(0, 8);
        assert!(run(&sample.0).unwrap_err().text.contains("in shared.a/0 went back from 9 to 8"));
        sample.0.history.ops.truncate(2);
        sample.describe(1, 7);
        assert_eq!(run(&sample.0), Ok(()), "a new node may not have all topics yet");
    }
}
