//! A unit of work does not overtake one that was visible before it was submitted.

use std::collections::BTreeMap;

use super::units::{Unit, Units, violation};
use super::{Check, Evidence, Violation};
use crate::history::Ms;

/// Compares the order of the final reads with the times at which the units became visible.
pub const UNITS_IN_ORDER: Check = Check {
    name: "units_in_order",
    guarantee: "if any write of a unit of work was visible before another unit was submitted, the \
                other's writes follow its own in every partition and queue",
    run,
};

fn run(evidence: &Evidence) -> Result<(), Violation> {
    let units = Units::of(evidence);
    let mut first_read = BTreeMap::new();
    for read in &units.reads {
        for record in read.records {
            let at: &mut Ms = first_read.entry((read.at, *record)).or_insert(read.returned);
            *at = read.returned.min(*at);
        }
    }
    let mut writers = BTreeMap::new();
    for unit in &units.all {
        let keys = unit.spec.writes.iter().map(|(at, record)| (at, *record));
        let reads = keys.clone().filter_map(|key| first_read.get(&key).copied());
        let visible = reads.chain(unit.acknowledged.map(|(at, _)| at)).min();
        writers.extend(keys.map(|key| (key, (unit, visible))));
    }
    for read in units.finals.values() {
        // Of the units with an earlier record, the one that was submitted last.
        let mut latest: Option<(Ms, &Unit<'_>)> = None;
        for record in read.records {
            let Some(&(unit, Some(visible))) = writers.get(&(read.at, *record)) else { continue };
            if let Some((_, other)) = latest.filter(|(submitted, _)| visible < *submitted) {
                let text = format!(
                    "in {}/{}, {record} follows a unit that was submitted after its own unit was \
                     visible",
                    read.at.topic, read.at.partition
                );
                return Err(violation(&UNITS_IN_ORDER, text, &[unit.op, other.op]));
            }
            if unit.may_commit_from > latest.map(|(submitted, _)| submitted) {
                latest = unit.may_commit_from.map(|submitted| (submitted, unit));
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::check::unit_sample::{Sample, committed, unit, unknown};

    /// A client reads `seen` between two units, which are stored in `b` as `order`.
    fn history(seen: &[u64], order: &[u64]) -> Sample {
        Sample::default()
            .commit(unit(None, &[("a", 1), ("b", 2)]), unknown())
            .read("a", seen)
            .commit(unit(None, &[("b", 3)]), committed())
            .final_read("a", &[1])
            .final_read("b", order)
    }

    #[test]
    fn a_unit_may_overtake_only_one_that_was_not_visible() {
        history(&[1], &[2, 3]).assert_passes(&UNITS_IN_ORDER);
        history(&[], &[3, 2]).assert_passes(&UNITS_IN_ORDER);
        history(&[1], &[3, 2]).assert_fails(&UNITS_IN_ORDER, "in b/0, record 2 of c1 follows");
    }
}
