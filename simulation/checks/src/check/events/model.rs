//! A read model that competing projectors maintain equals a replay of the events.

use super::log::{Finding, Log, verify};
use crate::check::{Check, Evidence, Violation};
use crate::history::events::{COUNTED_STREAMS, EventsCall, EventsResponse};

/// Compares the counts in the read model with the log.
pub const EVENTS_MODEL_EXACT: Check = Check {
    name: "events_model_exact",
    guarantee: "a lookup with `after` reflects all events up to that position and none that were \
                appended later than the lookup, and the final read model equals a replay",
    run,
};

fn run(evidence: &Evidence) -> Result<(), Violation> {
    verify(evidence, EVENTS_MODEL_EXACT.name, check)
}

fn check<'a>(log: &Log<'a>) -> Result<(), Finding<'a>> {
    let replay = |stream: &str, head: u64| log.stream(stream, head)[0].state.count;
    for done in &log.completed {
        let EventsCall::Get { stream, after } = done.call else { continue };
        let EventsResponse::Count(count) = done.response else { continue };
        let counts = replay(stream, *after)..=replay(stream, log.head_max(done.returned));
        if !counts.contains(count) {
            let text = format!("{stream} has count {count} after {after}, instead of {counts:?}");
            return Err((done.op, text));
        }
    }
    for stream in COUNTED_STREAMS {
        let count = log.last.counts.get(stream).copied().unwrap_or(0);
        let due = replay(stream, log.last.head);
        if count != due {
            let text = format!("{stream} has the final count {count}, but {due} events");
            return Err((log.finish, text));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::super::sample::{Sample, ok, spec};
    use super::EVENTS_MODEL_EXACT as CHECK;
    use crate::history::events::{EventsCall, EventsResponse};

    fn sample(count: u64, final_count: u64) -> Sample {
        let mut sample = Sample::default();
        sample.append(spec(1, &["a"])).append(spec(2, &["a"]));
        let call = EventsCall::Get { stream: "a".to_owned(), after: 1 };
        sample.op(call, ok(EventsResponse::Count(count))).append(spec(3, &["a"]));
        sample.last.counts.insert("a".to_owned(), final_count);
        sample
    }

    #[test]
    fn a_lookup_may_include_later_events() {
        sample(1, 3).passes(&CHECK);
        sample(2, 3).passes(&CHECK);
    }

    #[test]
    fn a_stale_or_excessive_count_is_a_violation() {
        sample(0, 3).fails(&CHECK, "instead of 1..=2");
        sample(3, 3).fails(&CHECK, "instead of 1..=2");
    }

    #[test]
    fn a_model_that_differs_from_a_replay_is_a_violation() {
        sample(1, 2).fails(&CHECK, "final count 2");
        sample(1, 4).fails(&CHECK, "final count 4");
    }
}
