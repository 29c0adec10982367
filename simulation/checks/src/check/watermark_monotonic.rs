//! A client never sees a partition's high watermark or log start decrease.

use std::collections::BTreeMap;

use super::views::{ReportedBounds, RunningMax, bounds, name, violation};
use super::{Check, Evidence, Violation};
use crate::history::{ClientId, Op, PartitionName};

/// Checks that each client's view of a partition's bounds is monotonic.
pub const WATERMARK_MONOTONIC: Check = Check {
    name: "watermark_monotonic",
    guarantee: "within a client's session, neither the high watermark nor the log start of a \
              partition ever decreases",
    run,
};

fn run(evidence: &Evidence) -> Result<(), Violation> {
    let start = |bound: &ReportedBounds<'_>| bound.log_start;
    let end = |bound: &ReportedBounds<'_>| bound.high_watermark;
    check_monotonic(evidence, "log start", start)?;
    check_monotonic(evidence, "high watermark", end)
}

fn check_monotonic(
    evidence: &Evidence,
    bound_name: &str,
    value: impl Fn(&ReportedBounds<'_>) -> Option<u64>,
) -> Result<(), Violation> {
    type Reports<'e> = BTreeMap<(ClientId, &'e PartitionName), Vec<(u64, u64, &'e Op)>>;
    let mut known: Reports<'_> = BTreeMap::new();
    for bound in bounds(evidence) {
        if let Some(value) = value(&bound) {
            let session = known.entry((bound.op.client, bound.at)).or_default();
            session.push((bound.returned, value, bound.op));
        }
    }
    let known: BTreeMap<_, _> =
        known.into_iter().map(|(session, known)| (session, RunningMax::new(known))).collect();
    for bound in bounds(evidence) {
        let Some(value) = value(&bound) else { continue };
        let floor = known.get(&(bound.op.client, bound.at));
        if let Some((before, op)) = floor.and_then(|floor| floor.before(bound.op.invoked))
            && before > value
        {
            let text = format!(
                "client {} saw the {bound_name} of {} at {before}, and later at {value}",
                bound.op.client.0,
                name(bound.at)
            );
            let ops = [op, bound.op];
            return Err(violation(WATERMARK_MONOTONIC.name, text, bound.returned, &ops));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::super::sample::Sample;
    use super::run;

    #[test]
    fn the_high_watermark_never_decreases_within_a_session() {
        let mut sample = Sample::default();
        sample.latest(5);
        sample.fetch(5, 5, &[]);
        sample.latest(6);
        assert_eq!(run(&sample.evidence), Ok(()));
        sample.latest(5);
        assert!(run(&sample.evidence).unwrap_err().text.contains("at 6, and later at 5"));
    }
}
