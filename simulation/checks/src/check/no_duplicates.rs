//! Idempotence: a record that is retried after a lost response is stored only once.

use std::collections::{BTreeMap, BTreeSet};

use super::views::{logs, name, reads, record, sent, violation};
use super::{Check, Evidence, Violation};
use crate::history::{PartitionName, RecordName};

/// Checks that each record of an idempotent producer has only one offset.
pub const NO_DUPLICATES: Check = Check {
    name: "no_duplicates",
    guarantee: "a record of an idempotent producer is stored once, however often it is retried",
    run,
};

fn run(evidence: &Evidence) -> Result<(), Violation> {
    let idempotent: BTreeSet<RecordName> =
        sent(evidence).filter(|sent| sent.producer.idempotent).map(|sent| sent.record).collect();
    let mut positions: BTreeMap<RecordName, (PartitionName, u64)> = BTreeMap::new();
    let mut check_record =
        |part: &PartitionName, offset: u64, found: Option<RecordName>, at, ops: &[_]| {
            let Some(found) = found.filter(|found| idempotent.contains(found)) else {
                return Ok(());
            };
            let position = (part.clone(), offset);
            let first = positions.entry(found).or_insert_with(|| position.clone());
            if *first == position {
                return Ok(());
            }
            let (name, first_name) = (name(part), name(&first.0));
            let text = format!(
                "{} is both at offset {offset} of {name} and at offset {} of {first_name}",
                record(found),
                first.1
            );
            Err(violation(NO_DUPLICATES.name, text, at, ops))
        };
    for (part, log) in logs(evidence) {
        for seen in &log.records {
            check_record(&part, seen.offset, seen.record, evidence.end.calm_since, &[])?;
        }
    }
    for read in reads(evidence) {
        for seen in read.records {
            check_record(read.at, seen.offset, seen.record, read.returned, &[read.op])?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::super::sample::Sample;
    use super::run;

    #[test]
    fn a_record_has_only_one_offset() {
        let mut sample = Sample::default();
        (0..3).for_each(|n| sample.produce(n, n));
        sample.fetch(0, 3, &[0, 1, 2]);
        sample.log(0, 3, &[0, 1, 2]);
        assert_eq!(run(&sample.evidence), Ok(()));
        sample.log(0, 4, &[0, 1, 2, 1]);
        assert!(run(&sample.evidence).unwrap_err().text.contains("offset 3 of t/0"));
        sample.log(0, 3, &[0, 1, 2]);
        sample.fetch(0, 3, &[1, 0, 2]);
        assert!(run(&sample.evidence).is_err());
    }
}
