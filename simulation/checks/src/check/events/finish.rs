//! After the faults end, everything that follows an event store catches up with it.

use super::log::violation;
use crate::check::{Check, Evidence, Violation};
use crate::history::events::{EventsCall, EventsResponse};
use crate::history::{Call, OpResponse, Outcome};

/// Checks the outcome of the final read, without which the other checks of events do nothing.
pub const EVENTS_FINISH: Check = Check {
    name: "events_finish",
    guarantee: "within a time limit after the faults end, an append succeeds, and subscribers, \
                feeds, projectors and units of work catch up with the store",
    run,
};

fn run(evidence: &Evidence) -> Result<(), Violation> {
    // The liveness check reports a cluster that has not recovered.
    if evidence.end.whole_at.is_none() {
        return Ok(());
    }
    for op in &evidence.history.ops {
        let (Call::Events(EventsCall::Finish), Some((_, outcome))) = (&op.call, &op.returned)
        else {
            continue;
        };
        let text = match outcome {
            Outcome::Ok(OpResponse::Events(EventsResponse::Finished(last)))
                if !last.unfinished.is_empty() =>
            {
                last.unfinished.join("; ")
            }
            Outcome::Ok(_) => continue,
            Outcome::Rejected(rejection) => format!("the final read failed: {}", rejection.text),
            Outcome::Unknown(error) => format!("the final read failed: {error}"),
        };
        return Err(violation(EVENTS_FINISH.name, (op, text)));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::super::sample::{REJECTED, Sample, UNKNOWN};
    use super::EVENTS_FINISH as CHECK;
    use crate::history::events::EventsCall;

    #[test]
    fn unfinished_work_is_a_violation_if_the_cluster_has_recovered() {
        let mut sample = Sample::default();
        sample.evidence.end.whole_at = Some(0);
        sample.passes(&CHECK);
        sample.last.unfinished.push("a subscriber is behind".to_owned());
        sample.fails(&CHECK, "is behind");
        sample.evidence.end.whole_at = None;
        sample.passes(&CHECK);
    }

    #[test]
    fn a_failed_final_read_is_a_violation() {
        for outcome in [REJECTED, UNKNOWN] {
            let mut sample = Sample::default();
            sample.evidence.end.whole_at = Some(0);
            sample.op(EventsCall::Finish, outcome).fails(&CHECK, "final read failed");
        }
    }
}
