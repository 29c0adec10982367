//! A subscriber that resumes at `next` receives every event once, in order.

use super::log::{Finding, Log, verify};
use super::page::{compare, select};
use crate::check::{Check, Evidence, Violation};
use crate::history::events::{EventsCall, EventsResponse};

/// Compares each response of a subscription with the log.
pub const EVENTS_SUBSCRIPTIONS_EXACT: Check = Check {
    name: "events_subscriptions_exact",
    guarantee: "each response of a subscription has, in order, exactly the selected events from \
                the previous `next` to its own, except hidden ones",
    run,
};

fn run(evidence: &Evidence) -> Result<(), Violation> {
    verify(evidence, EVENTS_SUBSCRIPTIONS_EXACT.name, check)
}

fn check<'a>(log: &Log<'a>) -> Result<(), Finding<'a>> {
    for done in &log.completed {
        let EventsCall::Follow { source, start } = done.call else { continue };
        let EventsResponse::Followed { events, next } = done.response else { continue };
        let fail = |text: String| {
            (done.op, format!("a subscription to {source:?} went from {start} to {next}: {text}"))
        };
        if next < start {
            return Err(fail("it moved backward".to_owned()));
        }
        let due = select(log, source, &(*start..*next));
        compare(log, &due, events, log.head_max(done.returned)).map_err(fail)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::super::sample::{Sample, ok, spec};
    use super::EVENTS_SUBSCRIPTIONS_EXACT as CHECK;
    use crate::history::events::{EventsCall, EventsResponse, LIMITED_STREAM, Source};

    /// Position 2 is deleted before the response, and position 6 after it.
    fn follow(start: u64, at: &[u64], next: u64) -> Sample {
        let mut sample = Sample::default();
        sample.append(spec(1, &["a", LIMITED_STREAM])).delete();
        sample.append(spec(2, &["a", "b", LIMITED_STREAM]));
        let response = EventsResponse::Followed { events: sample.events_at(at), next };
        sample.op(EventsCall::Follow { source: Source::Store, start }, ok(response));
        sample.append(spec(3, &["a"])).delete();
        sample
    }

    #[test]
    fn deleted_events_may_be_delivered_or_skipped() {
        follow(0, &[1, 2, 4], 5).passes(&CHECK);
        follow(0, &[1, 4, 5, 6], 7).passes(&CHECK);
    }

    #[test]
    fn a_skipped_event_is_a_violation() {
        follow(4, &[5], 6).fails(&CHECK, "was due");
        follow(4, &[4, 5], 7).fails(&CHECK, "was due");
        follow(4, &[4, 5, 6], 8).fails(&CHECK, "was due");
    }

    #[test]
    fn a_repeated_event_is_a_violation() {
        follow(4, &[4, 4], 5).fails(&CHECK, "not due");
        follow(5, &[], 4).fails(&CHECK, "backward");
    }

    #[test]
    fn reordered_events_are_a_violation() {
        follow(4, &[5, 4], 6).fails(&CHECK, "was due");
    }
}
