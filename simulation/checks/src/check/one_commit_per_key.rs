//! An idempotency key lets only one unit of work commit.

use std::collections::{BTreeMap, BTreeSet};

use super::units::{Units, response, violation};
use super::{Check, Evidence, Violation};
use crate::history::{UnitResponse, UnitSpec};

/// Checks the units that share an idempotency key.
pub const ONE_COMMIT_PER_KEY: Check = Check {
    name: "one_commit_per_key",
    guarantee: "at most one unit of work with the same idempotency key commits, and a duplicate \
                has the destinations of this unit and gets its result",
    run,
};

fn run(evidence: &Evidence) -> Result<(), Violation> {
    let units = Units::of(evidence);
    let mut owners = BTreeMap::new();
    for unit in &units.all {
        if let Some(key) = &unit.spec.key
            && (unit.acknowledged.is_some() || units.is_visible(unit))
            && let Some(first) = owners.insert(key, unit)
        {
            let text = format!("two units committed with key {key:?}");
            return Err(violation(&ONE_COMMIT_PER_KEY, text, &[first.op, unit.op]));
        }
    }
    for unit in &units.all {
        let Some((_, UnitResponse::Duplicate(result))) = response(unit.op) else { continue };
        let owner = unit.spec.key.as_ref().and_then(|key| owners.get(key));
        if owner.is_none_or(|owner| Some(owner.spec.name) != *result) {
            let text = format!("a duplicate got the result {result:?}, which its key never had");
            return Err(violation(&ONE_COMMIT_PER_KEY, text, &[unit.op]));
        }
        if let Some(owner) = owner
            && owner.op.invoked.min(unit.op.invoked) >= evidence.key_scopes_from
            && destinations(owner.spec) != destinations(unit.spec)
        {
            let text = "a unit with other destinations was dropped as a duplicate".to_owned();
            return Err(violation(&ONE_COMMIT_PER_KEY, text, &[owner.op, unit.op]));
        }
    }
    Ok(())
}

fn destinations(unit: &UnitSpec) -> BTreeSet<&str> {
    unit.writes.iter().map(|(at, _)| at.topic.as_str()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::check::unit_sample::{Sample, committed, duplicate, ok, unit, unknown};
    use crate::history::Outcome;

    fn attempts(first: Outcome, second: Outcome) -> Sample {
        let sample = Sample::default().commit(unit(Some("k"), &[("a", 1)]), first);
        sample.commit(unit(Some("k"), &[("a", 2)]), second)
    }

    #[test]
    fn one_commit_for_each_key_passes() {
        let histories = [
            attempts(committed(), duplicate(1)).final_read("a", &[1]),
            attempts(unknown(), committed()).final_read("a", &[2]),
            attempts(unknown(), duplicate(2)).final_read("a", &[2]),
            attempts(committed(), unknown()).commit(unit(Some("l"), &[("a", 3)]), committed()),
        ];
        for history in histories {
            history.assert_passes(&ONE_COMMIT_PER_KEY);
        }
    }

    #[test]
    fn a_second_commit_is_found_in_responses_and_in_reads() {
        let histories = [
            attempts(committed(), committed()),
            attempts(unknown(), unknown()).final_read("a", &[1, 2]),
            attempts(committed(), duplicate(1)).final_read("a", &[1, 2]),
        ];
        for history in histories {
            history.assert_fails(&ONE_COMMIT_PER_KEY, "two units committed with key \"k\"");
        }
    }

    #[test]
    fn a_unit_with_other_destinations_is_no_duplicate() {
        let history = |target| {
            let sample = Sample::default().commit(unit(Some("k"), &[("a", 1)]), committed());
            sample.commit(unit(Some("k"), &[(target, 2)]), duplicate(1))
        };
        history("a/1").assert_passes(&ONE_COMMIT_PER_KEY);
        history("b").assert_fails(&ONE_COMMIT_PER_KEY, "other destinations");
    }

    #[test]
    fn a_duplicate_must_get_the_result_of_its_key() {
        let histories = [
            attempts(committed(), ok(UnitResponse::Duplicate(None))),
            attempts(unknown(), duplicate(3)).commit(unit(Some("l"), &[("a", 3)]), committed()),
        ];
        for history in histories {
            history.assert_fails(&ONE_COMMIT_PER_KEY, "which its key never had");
        }
    }
}
