//! A group's committed offset covers only records that were delivered to the group.

use super::memberships::{by_group, delivered, memberships, offsets_responses};
use super::views::{name, violation};
use super::{Check, Evidence, Violation};

/// Checks committed offsets against delivered records.
pub const GROUP_OFFSETS_DELIVERED: Check = Check {
    name: "group_offsets_delivered",
    guarantee: "the committed offset of a consumer group is never ahead of the records delivered \
                to the group",
    run,
};

fn run(evidence: &Evidence) -> Result<(), Violation> {
    let all = memberships(evidence);
    for (group, members) in by_group(&all) {
        let delivered = delivered(&members);
        let assigned =
            members.iter().flat_map(|membership| &membership.ownerships).filter_map(|ownership| {
                Some((ownership.at, ownership.offset?, ownership.assigned_at, ownership.op))
            });
        let responses = offsets_responses(evidence, group);
        let described = responses.iter().flat_map(|response| {
            response
                .offsets
                .iter()
                .map(|(at, offset)| (at, *offset, response.returned, response.op))
        });
        for (at, offset, when, op) in assigned.chain(described) {
            let delivered_end = delivered.get(at).and_then(|floor| floor.before(when + 1));
            let delivered_end = delivered_end.map_or(0, |(delivered_end, _)| delivered_end);
            if offset > delivered_end {
                let text = format!(
                    "group {group} has committed offset {offset} in {}, but only received records \
                     below {delivered_end}",
                    name(at)
                );
                return Err(violation(GROUP_OFFSETS_DELIVERED.name, text, when, &[op]));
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
    fn committing_past_the_delivered_records_is_a_violation() {
        let mut sample = Sample::default();
        sample.join(1, 1, &[(0, None)]);
        sample.fetch(1, 0, 0, 5);
        sample.describe(0, 5);
        sample.join(2, 2, &[(0, Some(5))]);
        assert_eq!(run(&sample.0), Ok(()));
        sample.describe(0, 6);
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
    fn fetches_of_other_clients_do_not_count_for_the_group() {
        let mut sample = Sample::default();
        sample.join(1, 1, &[(0, None)]);
        sample.fetch(7, 0, 0, 5);
        sample.describe(0, 5);
        assert!(run(&sample.0).is_err());
    }
}
