//! A group's committed offsets are never lost.

use std::collections::BTreeMap;

use super::memberships::{Membership, by_group, looked, memberships};
use super::views::{broken, floors, name};
use super::{Check, Evidence, Violation};
use crate::history::{Op, Part};

/// Checks that committed offsets never decrease.
pub const GROUP_OFFSETS_KEPT: Check = Check {
    name: "group_offsets_kept",
    promise: "the committed offset of a consumer group never decreases by itself: a partition's \
              new owner starts at the offset that earlier owners committed, and a query returns no \
              less than was committed or returned before",
    run,
};

fn run(evidence: &Evidence) -> Result<(), Violation> {
    let all = memberships(evidence);
    for (group, members) in by_group(&all) {
        begins_where_others_ended(group, &members)?;
        let commits = members.iter().flat_map(|membership| &membership.commits);
        let commits = commits.map(|commit| (commit.at, commit.returned, commit.offset, commit.op));
        let answers = looked(evidence, group);
        let told = answers.iter().flat_map(|looked| {
            looked.offsets.iter().map(|(at, offset)| (at, looked.returned, *offset, looked.op))
        });
        let known = floors(commits.chain(told));
        for looked in &answers {
            for (at, offset) in looked.offsets {
                let floor = known.get(at).and_then(|floor| floor.before(looked.op.invoked));
                let Some((least, before)) = floor.filter(|(least, _)| offset < least) else {
                    continue;
                };
                let text = format!(
                    "the offset of group {group} in {} went back from {least} to {offset}",
                    name(at)
                );
                let ops = [before, looked.op];
                return Err(broken(GROUP_OFFSETS_KEPT.name, text, looked.returned, &ops));
            }
        }
    }
    Ok(())
}

/// Checks that a new owner starts no earlier than the previous commits. Compares epochs, not times,
/// because a client may read a response long after it arrived.
fn begins_where_others_ended(group: &str, members: &[&Membership<'_>]) -> Result<(), Violation> {
    // The highest committed offset, by partition and epoch.
    let mut committed: BTreeMap<&Part, BTreeMap<i32, (u64, &Op)>> = BTreeMap::new();
    for commit in members.iter().flat_map(|membership| &membership.commits) {
        let by_epoch = committed.entry(commit.at).or_default();
        let most = by_epoch.entry(commit.epoch).or_insert((commit.offset, commit.op));
        if commit.offset > most.0 {
            *most = (commit.offset, commit.op);
        }
    }
    for tenure in members.iter().flat_map(|membership| &membership.tenures) {
        let Some(by_epoch) = committed.get(tenure.at) else { continue };
        let before = by_epoch.range(..tenure.epoch).map(|(_, most)| *most);
        let Some((most, op)) = before.max_by_key(|(offset, _)| *offset) else { continue };
        if tenure.offset.unwrap_or(0) < most {
            let text = format!(
                "{} of group {group} was assigned {} in epoch {} with start offset {:?}, but \
                 {most} was committed earlier",
                tenure.member,
                name(tenure.at),
                tenure.epoch,
                tenure.offset
            );
            let ops = [op, tenure.op];
            return Err(broken(GROUP_OFFSETS_KEPT.name, text, tenure.begun, &ops));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::super::group_sample::Sample;
    use super::run;

    #[test]
    fn who_follows_begins_where_the_one_before_ended() {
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
    fn an_answer_of_a_former_epoch_is_old() {
        let mut sample = Sample::default();
        sample.join(1, 5, &[(0, None)]);
        sample.commit(1, 0, 7);
        sample.join(2, 4, &[(0, Some(3))]);
        assert_eq!(run(&sample.0), Ok(()));
    }

    #[test]
    fn who_asks_hears_no_less_than_before() {
        let mut sample = Sample::default();
        sample.join(1, 1, &[(0, None)]);
        sample.commit(1, 0, 7);
        sample.look(0, 7);
        sample.look(0, 9);
        assert_eq!(run(&sample.0), Ok(()));
        sample.look(0, 8);
        assert!(run(&sample.0).unwrap_err().text.contains("in shared.a/0 went back from 9 to 8"));
        sample.0.history.ops.truncate(2);
        sample.look(1, 7);
        assert_eq!(run(&sample.0), Ok(()), "a new node may not have all topics yet");
    }
}
