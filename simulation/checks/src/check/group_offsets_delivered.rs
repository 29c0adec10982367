//! A group's committed offset covers only records that were delivered to the group.

use super::memberships::{by_group, delivered, looked, memberships};
use super::views::{broken, name};
use super::{Check, Evidence, Violation};

/// Checks committed offsets against delivered records.
pub const GROUP_OFFSETS_DELIVERED: Check = Check {
    name: "group_offsets_delivered",
    promise: "the committed offset of a consumer group is never ahead of the records delivered to \
              the group",
    run,
};

fn run(evidence: &Evidence) -> Result<(), Violation> {
    let all = memberships(evidence);
    for (group, members) in by_group(&all) {
        let delivered = delivered(&members);
        let begun = members
            .iter()
            .flat_map(|membership| &membership.tenures)
            .filter_map(|tenure| Some((tenure.at, tenure.offset?, tenure.begun, tenure.op)));
        let answers = looked(evidence, group);
        let asked = answers.iter().flat_map(|looked| {
            looked.offsets.iter().map(|(at, offset)| (at, *offset, looked.returned, looked.op))
        });
        for (at, offset, when, op) in begun.chain(asked) {
            let most = delivered.get(at).and_then(|floor| floor.before(when + 1));
            let most = most.map_or(0, |(most, _)| most);
            if offset > most {
                let text = format!(
                    "group {group} has committed offset {offset} in {}, but only received records \
                     below {most}",
                    name(at)
                );
                return Err(broken(GROUP_OFFSETS_DELIVERED.name, text, when, &[op]));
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
    fn what_was_not_delivered_is_not_read() {
        let mut sample = Sample::default();
        sample.join(1, 1, &[(0, None)]);
        sample.fetch(1, 0, 0, 5);
        sample.look(0, 5);
        sample.join(2, 2, &[(0, Some(5))]);
        assert_eq!(run(&sample.0), Ok(()));
        sample.look(0, 6);
        let found = run(&sample.0).unwrap_err().text;
        assert_eq!(
            found,
            "group readers has committed offset 6 in shared.a/0, but only received records below 5"
        );
        sample.0.history.ops.pop();
        sample.join(3, 3, &[(1, Some(1))]);
        assert!(run(&sample.0).unwrap_err().text.contains("offset 1 in shared.a/1"));
    }

    #[test]
    fn what_others_read_is_not_delivered_to_the_group() {
        let mut sample = Sample::default();
        sample.join(1, 1, &[(0, None)]);
        sample.fetch(7, 0, 0, 5);
        sample.look(0, 5);
        assert!(run(&sample.0).is_err());
    }
}
