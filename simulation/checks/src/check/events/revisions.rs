//! The events of a stream are numbered from 0 without gaps, also across deletions.

use super::log::{Finding, Log, verify};
use crate::check::{Check, Evidence, Violation};
use crate::history::events::{EventsCall, EventsResponse};

/// Checks the stored and the reported revisions.
pub const EVENTS_REVISIONS_DENSE: Check = Check {
    name: "events_revisions_dense",
    guarantee: "the revisions of a stream count its events from 0 in the order of their positions, \
                and an append reports the revisions that it stored",
    run,
};

fn run(evidence: &Evidence) -> Result<(), Violation> {
    verify(evidence, EVENTS_REVISIONS_DENSE.name, check)
}

fn check<'a>(log: &Log<'a>) -> Result<(), Finding<'a>> {
    for event in &log.last.events {
        if let Some(due) = log.events.get(&event.position).map(|it| it.revision)
            && due != event.revision
        {
            return Err((log.finish, format!("{event:?} should have revision {due}")));
        }
    }
    for done in &log.completed {
        let (EventsCall::Append(spec), EventsResponse::Appended { position, revisions, .. }) =
            (done.call, done.response)
        else {
            continue;
        };
        for (stream, _) in &spec.events {
            let stored = log.stream(stream, *position)[0].state.count.checked_sub(1);
            let reported = revisions.get(stream).copied();
            if reported != stored {
                let text = format!(
                    "append {} reported revision {reported:?} of {stream}, but stored {stored:?}",
                    spec.number
                );
                return Err((done.op, text));
            }
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::super::sample::{Sample, appended, spec};
    use super::EVENTS_REVISIONS_DENSE as CHECK;
    use crate::history::events::LIMITED_STREAM;

    fn sample() -> Sample {
        let mut sample = Sample::default();
        sample.append(spec(1, &["a", LIMITED_STREAM, "a"])).delete();
        sample.append(spec(2, &["b", LIMITED_STREAM])).last.events.remove(1);
        sample
    }

    #[test]
    fn revisions_continue_after_a_deletion() {
        sample().passes(&CHECK);
    }

    #[test]
    fn a_repeated_or_skipped_revision_is_a_violation() {
        for revision in [0, 2] {
            let mut sample = sample();
            sample.last.events[3].revision = revision;
            sample.fails(&CHECK, "should have revision 1");
        }
    }

    #[test]
    fn a_wrong_reported_revision_is_a_violation() {
        let response = appended(6, &[("b", 0), (LIMITED_STREAM, 0)]);
        sample().attempt(spec(2, &["b", LIMITED_STREAM]), response).fails(&CHECK, "reported");
    }
}
