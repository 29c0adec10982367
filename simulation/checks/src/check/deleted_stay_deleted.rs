//! Deleted records never reappear.

use super::views::{bounds, name, reads, running_maxima, violation};
use super::{Check, Evidence, Violation};

/// Checks that no fetch returns records below an earlier reported log start.
pub const DELETED_STAY_DELETED: Check = Check {
    name: "deleted_stay_deleted",
    guarantee: "once a log start offset has been reported, no record below it is read again",
    run,
};

fn run(evidence: &Evidence) -> Result<(), Violation> {
    let log_starts = bounds(evidence)
        .filter_map(|bound| Some((bound.at, bound.returned, bound.log_start?, bound.op)));
    let log_starts = running_maxima(log_starts);
    for read in reads(evidence) {
        let (Some(first), Some(floor)) = (read.records.first(), log_starts.get(read.at)) else {
            continue;
        };
        if let Some((start, op)) = floor.before(read.op.invoked)
            && (first.offset < start || read.log_start < start)
        {
            let text = format!(
                "offset {} of {} was read, although the log start was {start} earlier",
                first.offset,
                name(read.at)
            );
            let ops = [op, read.op];
            return Err(violation(DELETED_STAY_DELETED.name, text, read.returned, &ops));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::super::sample::Sample;
    use super::run;

    #[test]
    fn reading_below_a_reported_log_start_is_a_violation() {
        let mut sample = Sample::default();
        sample.fetch(0, 3, &[0, 1, 2]);
        sample.delete(2);
        assert_eq!(run(&sample.evidence), Ok(()));
        sample.fetch(1, 3, &[1, 2]);
        assert!(run(&sample.evidence).unwrap_err().text.contains("log start was 2"));
    }
}
