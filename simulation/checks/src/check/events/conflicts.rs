//! An append is refused only for a reason that was true during its call.

use super::log::{Finding, Log, verify};
use crate::check::{Check, Evidence, Violation};
use crate::history::events::{AppendSpec, Conflict, EventsCall, EventsResponse};

/// Searches the log for a position at which all conflicts of a response are true.
pub const EVENTS_CONFLICTS_TRUE: Check = Check {
    name: "events_conflicts_true",
    guarantee: "at some moment during a refused append, the store had the reported state, in \
                which the reported conditions do not hold",
    run,
};

fn run(evidence: &Evidence) -> Result<(), Violation> {
    verify(evidence, EVENTS_CONFLICTS_TRUE.name, check)
}

fn check<'a>(log: &Log<'a>) -> Result<(), Finding<'a>> {
    for done in &log.completed {
        let (EventsCall::Append(spec), EventsResponse::Conflicts { conflicts, .. }) =
            (done.call, done.response)
        else {
            continue;
        };
        let (from, to) = (log.head_min(done.op.invoked), log.head_max(done.returned));
        if !log
            .changes(from..=to)
            .any(|head| conflicts.iter().all(|it| is_true(log, spec, it, head)))
        {
            let text = format!(
                "append {} was refused with {conflicts:?}, which is no conflict at any position \
                 from {from} to {to}",
                spec.number
            );
            return Err((done.op, text));
        }
    }
    Ok(())
}

fn is_true(log: &Log<'_>, spec: &AppendSpec, conflict: &Conflict, head: u64) -> bool {
    match conflict {
        Conflict::Stream(stream, actual) => {
            spec.conditions.get(stream).is_some_and(|expected| !expected.holds(*actual))
                && log.stream(stream, head).iter().any(|view| view.state == *actual)
        }
        Conflict::Tag(position) => spec.tag_condition.as_ref().is_some_and(|(tag, after)| {
            (after + 1..=head).contains(position)
                && log.events.get(position).is_some_and(|event| event.tag.as_ref() == Some(tag))
        }),
    }
}

#[cfg(test)]
mod tests {
    use super::super::sample::{Sample, conflicts, expecting, spec, tagged};
    use super::EVENTS_CONFLICTS_TRUE as CHECK;
    use crate::history::events::{Conflict, Expected, StreamState};

    /// Stream `a` has two events, of which the first is tagged. A third follows the refused append.
    fn refused(expected: Expected, count: u64) -> Sample {
        let state = StreamState { exists: true, count, position: count };
        let response = conflicts(&[Conflict::Stream("a".to_owned(), state)], true);
        let mut sample = Sample::default();
        sample.append(tagged(1, 0)).append(spec(2, &["a"]));
        sample.attempt(expecting(3, "a", expected), response).append(spec(4, &["a"]));
        sample
    }

    #[test]
    fn true_conflicts_are_accepted() {
        let response = conflicts(&[Conflict::Tag(1)], true);
        refused(Expected::NoStream, 2).attempt(tagged(5, 0), response).passes(&CHECK);
    }

    #[test]
    fn a_state_from_before_or_after_the_call_is_a_violation() {
        for count in [1, 3] {
            refused(Expected::NoStream, count).fails(&CHECK, "from 2 to 2");
        }
    }

    #[test]
    fn a_refusal_of_a_condition_that_holds_is_a_violation() {
        refused(Expected::Revision(1), 2).fails(&CHECK, "append 3");
    }

    #[test]
    fn a_tag_conflict_with_an_earlier_or_untagged_event_is_a_violation() {
        for position in [1, 2] {
            let response = conflicts(&[Conflict::Tag(position)], true);
            refused(Expected::NoStream, 2)
                .attempt(tagged(5, 1), response)
                .fails(&CHECK, "append 5");
        }
    }
}
