//! A page of events shows the store as it was at one moment during the read.

use super::log::{Finding, Log, verify};
use super::page::{compare, select};
use crate::check::{Check, Evidence, Violation};
use crate::history::events::{EventsCall, EventsResponse, Source};

/// Compares each page with the log up to its head.
pub const EVENTS_READS_LINEARIZABLE: Check = Check {
    name: "events_reads_linearizable",
    guarantee: "a read returns, in order, the selected events up to a head that includes every \
                write acknowledged before it began, and a stream read returns no hidden event",
    run,
};

fn run(evidence: &Evidence) -> Result<(), Violation> {
    verify(evidence, EVENTS_READS_LINEARIZABLE.name, check)
}

fn check<'a>(log: &Log<'a>) -> Result<(), Finding<'a>> {
    for done in &log.completed {
        let EventsCall::Read { source, start, is_backward } = done.call else { continue };
        let EventsResponse::Page { events, next, head } = done.response else { continue };
        let fail = |text: String| (done.op, format!("a read of {source:?} at head {head}: {text}"));
        let heads = log.head_min(done.op.invoked)..=log.head_max(done.returned);
        if !heads.contains(head) {
            return Err(fail(format!("the head was within {heads:?} during the call")));
        }
        let cursors = if *is_backward {
            next.map_or(0, |next| next + 1)..start.map_or(u64::MAX, |start| start + 1)
        } else {
            start.unwrap_or(0)..next.unwrap_or(u64::MAX)
        };
        let mut due = select(log, source, &cursors);
        due.retain(|event| event.position <= *head);
        if let Source::Stream(stream) = source {
            let first_visible = log.stream(stream, *head)[0].first_visible;
            due.retain(|event| event.revision >= first_visible);
        }
        if *is_backward {
            due.reverse();
        }
        compare(log, &due, events, *head).map_err(fail)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::super::sample::{Sample, ok, spec, tagged};
    use super::EVENTS_READS_LINEARIZABLE as CHECK;
    use crate::history::events::{EventsCall, EventsResponse, LIMITED_STREAM, Source};

    /// Reads six events. Positions 3 to 6 are in the limited stream, which hides position 3.
    fn read(source: Source, is_backward: bool, at: &[u64], next: Option<u64>, head: u64) -> Sample {
        let mut sample = Sample::default();
        let streams = ["b", LIMITED_STREAM, LIMITED_STREAM, LIMITED_STREAM, LIMITED_STREAM];
        sample.append(tagged(1, 0)).append(spec(2, &streams));
        let page = EventsResponse::Page { events: sample.events_at(at), next, head };
        sample.op(EventsCall::Read { source, start: None, is_backward }, ok(page));
        sample.append(spec(3, &["a"]));
        sample
    }

    fn limited() -> Source {
        Source::Stream(LIMITED_STREAM.to_owned())
    }

    #[test]
    fn correct_pages_are_accepted() {
        read(Source::Store, false, &[1, 2, 3], Some(4), 6).passes(&CHECK);
        read(Source::Store, true, &[6, 5, 4, 2], Some(1), 6).passes(&CHECK);
        read(Source::Tag("t".to_owned()), false, &[1], None, 6).passes(&CHECK);
        read(limited(), false, &[4, 5, 6], None, 6).passes(&CHECK);
    }

    #[test]
    fn a_head_from_before_or_after_the_call_is_a_violation() {
        for head in [1, 7] {
            read(Source::Store, false, &[1], Some(2), head).fails(&CHECK, "within 6..=6");
        }
    }

    #[test]
    fn a_missing_or_misplaced_event_is_a_violation() {
        read(limited(), false, &[4, 5], None, 6).fails(&CHECK, "was due");
        read(Source::Store, true, &[5, 6], Some(4), 6).fails(&CHECK, "was due");
    }

    #[test]
    fn a_hidden_event_in_a_stream_read_is_a_violation() {
        read(limited(), true, &[6, 5, 4, 3], None, 6).fails(&CHECK, "not due");
    }
}
