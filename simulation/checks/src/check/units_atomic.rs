//! A unit of work takes effect completely and once, or not at all.

use std::collections::{BTreeMap, BTreeSet};

use super::units::{Read, Unit, Units, violation};
use super::{Check, Evidence, Violation};
use crate::history::{Op, PartitionName, UnitRecord};
use crate::names::{UNIT_AUDIT, UNIT_COPY, UNIT_RESULTS};

/// Checks every read against the outcomes of the units.
pub const UNITS_ATOMIC: Check = Check {
    name: "units_atomic",
    guarantee: "all writes of an acknowledged unit of work are stored once and visible to later \
                reads; no read returns a write of a refused, aborted or undecided unit; and a unit \
                with an unknown outcome stores all of its writes or none",
    run,
};

/// The unit that wrote each record.
type Writers<'u, 'e> = BTreeMap<(&'e PartitionName, UnitRecord), &'u Unit<'e>>;

fn run(evidence: &Evidence) -> Result<(), Violation> {
    let units = Units::of(evidence);
    let mut writers = Writers::new();
    for unit in &units.all {
        writers.extend(unit.spec.writes.iter().map(|(at, record)| ((at, *record), unit)));
    }
    for read in &units.reads {
        // The `pipelines_exact` check covers the contents of the pipelines' outputs.
        if ![UNIT_RESULTS, UNIT_AUDIT, UNIT_COPY.0].contains(&read.at.topic.as_str()) {
            check_records(read, &writers)?;
        }
        if let Some(last) = units.finals.get(read.at)
            && !last.records.starts_with(read.records)
        {
            let text = "returned records that are not the first ones of the final read";
            return Err(read_violation(read, text, &[last.op]));
        }
    }
    units.all.iter().try_for_each(|unit| check_complete(unit, &units))
}

/// Checks that a read returns only records of units that may have committed, each once.
fn check_records<'e>(read: &Read<'e>, writers: &Writers<'_, 'e>) -> Result<(), Violation> {
    let mut earlier = BTreeSet::new();
    for record in read.records {
        let Some(unit) = writers.get(&(read.at, *record)) else {
            let text = format!("returned {record}, which no unit wrote there with that value");
            return Err(read_violation(read, &text, &[]));
        };
        let problem = match unit.may_commit_from {
            None => "of a unit that must not commit",
            Some(from) if read.returned < from => "before its unit was committed",
            Some(_) if !earlier.insert(record) => "twice",
            Some(_) => continue,
        };
        return Err(read_violation(read, &format!("returned {record} {problem}"), &[unit.op]));
    }
    Ok(())
}

/// Checks that the reads that must return a unit's records do so.
fn check_complete<'e>(unit: &Unit<'e>, units: &Units<'e>) -> Result<(), Violation> {
    let is_visible = units.is_visible(unit);
    for (at, record) in &unit.spec.writes {
        let lacks_record = |read: &&Read<'_>| read.at == at && !read.records.contains(record);
        if let Some((acknowledged, by)) = unit.acknowledged {
            let mut later = units.reads.iter().filter(|read| read.op.invoked > acknowledged);
            if let Some(read) = later.find(lacks_record) {
                let text = format!("lacks {record}, whose unit was acknowledged before");
                return Err(read_violation(read, &text, &[unit.op, by]));
            }
        }
        if is_visible && let Some(read) = units.finals.get(at).filter(lacks_record) {
            let text = format!("lacks {record}, although other writes of its unit are stored");
            return Err(read_violation(read, &text, &[unit.op]));
        }
    }
    Ok(())
}

fn read_violation(read: &Read<'_>, text: &str, others: &[&Op]) -> Violation {
    let text = format!("a read of {}/{} {text}", read.at.topic, read.at.partition);
    let mut ops = others.to_vec();
    ops.push(read.op);
    ops.dedup_by_key(|op| op.id);
    // The other operations may be later than the read, such as the final read.
    Violation { at: Some(read.returned), ..violation(&UNITS_ATOMIC, text, &ops) }
}

#[cfg(test)]
mod tests;
