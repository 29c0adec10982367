//! A read sees every write that was acknowledged before it started, on any node.

use super::views::{ReportedBounds, bounds, name, running_maxima, sent, violation};
use super::{Check, Evidence, Violation};

/// Checks the high watermark and log start of each read against earlier operations.
pub const READS_ARE_LINEARIZABLE: Check = Check {
    name: "reads_are_linearizable",
    guarantee: "a read that starts after a write was acknowledged, or after another read \
                completed, sees a state that is at least as recent",
    run,
};

fn run(evidence: &Evidence) -> Result<(), Violation> {
    let written = sent(evidence).filter_map(|sent| {
        let (when, offset) = sent.acknowledged()?;
        Some((sent.at, when, offset + 1, sent.op))
    });
    let read = bounds(evidence)
        .filter_map(|bound| Some((bound.at, bound.returned, bound.high_watermark?, bound.op)));
    let ends = running_maxima(written.chain(read));
    let started = bounds(evidence)
        .filter_map(|bound| Some((bound.at, bound.returned, bound.log_start?, bound.op)));
    let starts = running_maxima(started);
    let all = || bounds(evidence);
    let stale_read = |bound: ReportedBounds<'_>, bound_name: &str, value: u64, known: u64, op| {
        let text = format!(
            "a read of {} that started at {} ms saw {bound_name} {value}, but an earlier operation \
             had already shown {known}",
            name(bound.at),
            bound.op.invoked
        );
        Err(violation(READS_ARE_LINEARIZABLE.name, text, bound.returned, &[op, bound.op]))
    };
    for bound in all() {
        let end = ends.get(bound.at).and_then(|floor| floor.before(bound.op.invoked));
        if let (Some(value), Some((known, op))) = (bound.high_watermark, end)
            && value < known
        {
            return stale_read(bound, "high watermark", value, known, op);
        }
        let start = starts.get(bound.at).and_then(|floor| floor.before(bound.op.invoked));
        if let (Some(value), Some((known, op))) = (bound.log_start, start)
            && value < known
        {
            return stale_read(bound, "log start", value, known, op);
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::super::sample::Sample;
    use super::run;

    #[test]
    fn reads_see_earlier_acknowledged_writes() {
        let mut sample = Sample::default();
        sample.produce(0, 0);
        sample.latest(1);
        sample.produce(1, 1);
        sample.fetch(0, 2, &[0, 1]);
        assert_eq!(run(&sample.evidence), Ok(()));
        sample.produce(2, 2);
        sample.other_client();
        sample.latest(2);
        assert!(
            run(&sample.evidence)
                .unwrap_err()
                .text
                .contains("watermark 2, but an earlier operation had already shown 3")
        );
    }
}
