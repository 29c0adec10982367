//! Offsets are consecutive: no gaps and no reordering.

use super::views::{logs, name, reads, violation};
use super::{Check, Evidence, Violation};
use crate::history::FetchedRecord;

/// Checks the offsets in final logs and fetch responses for gaps.
pub const OFFSETS_DENSE: Check = Check {
    name: "offsets_dense",
    guarantee: "a partition has each offset from its log start to its high watermark exactly once; \
                a read starts at the requested offset and has no gaps",
    run,
};

/// Returns the offset after the last record, or an error unless the offsets are consecutive and
/// start at `from`.
fn end_offset(from: u64, records: &[FetchedRecord]) -> Result<u64, String> {
    let mut expected = from;
    for seen in records {
        if seen.offset != expected {
            return Err(format!("found offset {}, expected {expected}", seen.offset));
        }
        expected += 1;
    }
    Ok(expected)
}

fn run(evidence: &Evidence) -> Result<(), Violation> {
    for (part, log) in logs(evidence) {
        let found = end_offset(log.log_start, &log.records);
        if found != Ok(log.high_watermark) {
            let text = format!(
                "{} should span offsets {} to {}, but the end of its records is {found:?}",
                name(&part),
                log.log_start,
                log.high_watermark
            );
            return Err(violation(OFFSETS_DENSE.name, text, evidence.end.calm_since, &[]));
        }
    }
    for read in reads(evidence) {
        let found = end_offset(read.from, read.records);
        if found != Ok(read.next) {
            let text = format!(
                "a read of {} from offset {} reported next offset {}, but the end of its records \
                 is {found:?}",
                name(read.at),
                read.from,
                read.next
            );
            return Err(violation(OFFSETS_DENSE.name, text, read.returned, &[read.op]));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::super::sample::Sample;
    use super::run;

    #[test]
    fn gaps_are_detected() {
        let mut sample = Sample::default();
        sample.log(5, 8, &[0, 1, 2]);
        sample.fetch(6, 8, &[1, 2]);
        sample.fetch(8, 8, &[]);
        assert_eq!(run(&sample.evidence), Ok(()));
        sample.log(5, 9, &[0, 1, 2]);
        assert!(run(&sample.evidence).is_err());
        sample.log(5, 8, &[0, 1, 2]);
        sample.evidence.logs.get_mut("t").unwrap().get_mut(&0).unwrap().records[1].offset = 7;
        assert!(run(&sample.evidence).unwrap_err().text.contains("found offset 7"));
    }
}
