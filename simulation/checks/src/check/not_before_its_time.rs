//! Checks that one node's wrong clock does not affect retention, leases or delivery delays.

use super::queues::{received, violation};
use super::{Check, Evidence, Violation};
use crate::history::Call;

/// Checks that a node with a wrong clock does not make records, leases or delays expire early.
pub const NOT_BEFORE_ITS_TIME: Check = Check {
    name: "not_before_its_time",
    guarantee: "while a majority of clocks is correct, no record is deleted except by retention or \
                a client, and the clock that expires leases and delays is not ahead",
    run,
};

/// How far the cluster's clock may be ahead of the true time before this check fails.
const AHEAD_MS_MAX: i64 = 1_000;

fn run(evidence: &Evidence) -> Result<(), Violation> {
    check_retention(evidence)?;
    for ((queue, id), deliveries) in received(evidence) {
        for recv in deliveries {
            let Some((returned, _)) = recv.op.response() else { continue };
            let now_ms = evidence.begun_ms + i64::try_from(returned).unwrap_or(i64::MAX);
            let granted_ms = recv.delivery.granted_ms;
            if granted_ms > now_ms.saturating_add(AHEAD_MS_MAX) {
                let ahead = granted_ms - now_ms;
                let text = format!(
                    "{id} of {queue} was leased {ahead} ms after it was received: the shard's \
                     clock is ahead"
                );
                return Err(violation(NOT_BEFORE_ITS_TIME.name, text, &[recv.op.id]));
            }
        }
    }
    Ok(())
}

/// Checks that no records were deleted unless a client asked for it. A topic with default
/// settings keeps records of any age, and a run is too short for the others' initial retention.
fn check_retention(evidence: &Evidence) -> Result<(), Violation> {
    for (topic, partitions) in &evidence.logs {
        let shortened = evidence.history.ops.iter().any(|op| {
            matches!(&op.call, Call::AlterTopic { topic: altered, .. } if altered == topic)
                || matches!(&op.call, Call::DeleteRecords { at, .. } if at.topic == *topic)
        });
        for (partition, log) in partitions.iter().filter(|_| !shortened) {
            if log.log_start > 0 {
                let text = format!(
                    "{topic}/{partition} starts at offset {}, although no client deleted records \
                     or changed the retention",
                    log.log_start
                );
                return Err(violation(NOT_BEFORE_ITS_TIME.name, text, &[]));
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::super::queues::tests::Sample as Queues;
    use super::super::sample::Sample;
    use super::*;

    fn text(found: Result<(), Violation>) -> String {
        found.expect_err("the check reports a violation").text
    }

    #[test]
    fn a_log_starts_at_zero_unless_a_client_trims_it() {
        let mut sample = Sample::default();
        sample.log(0, 4, &[0, 1, 2, 3]);
        assert_eq!(run(&sample.evidence), Ok(()));
        sample.log(2, 4, &[2, 3]);
        assert!(text(run(&sample.evidence)).contains("t/0 starts at offset 2"));
        sample.delete(2);
        assert_eq!(run(&sample.evidence), Ok(()));
    }
    #[test]
    fn no_lease_starts_in_the_future() {
        let mut sample = Queues::new();
        sample.0.begun_ms = 1_000_000;
        // The simulated receive returns 5 ms after the start, so this lease starts as far in the
        // future as is allowed.
        sample.receive("jobs", &[(0, "1-0", 1, 1_000_005 + AHEAD_MS_MAX)]);
        assert_eq!(run(&sample.0), Ok(()));
        sample.receive("jobs", &[(1, "1-1", 1, 1_600_000)]);
        assert!(text(run(&sample.0)).contains("1-1 of jobs was leased 599985 ms after"));
    }
}
