//! The final log has each acknowledged append once, and no append that was refused.

use std::collections::BTreeMap;

use super::log::{Finding, Log, verify};
use crate::check::{Check, Evidence, Violation};
use crate::history::events::{EventsCall, EventsResponse, StoredEvent};

/// Compares the final log with the appends and their responses.
pub const EVENTS_STORED_ONCE: Check = Check {
    name: "events_stored_once",
    guarantee: "an acknowledged append is stored once, at consecutive positions that end at the \
                reported one, and a refused append is never stored",
    run,
};

fn run(evidence: &Evidence) -> Result<(), Violation> {
    verify(evidence, EVENTS_STORED_ONCE.name, check)
}

fn check<'a>(log: &Log<'a>) -> Result<(), Finding<'a>> {
    check_events(log).map_err(|text| (log.finish, text))?;
    let found: BTreeMap<_, _> = log.last.events.iter().map(|it| (it.position, it)).collect();
    for (append, first) in log.stored() {
        let number = append.spec.number;
        for position in (first..).take(append.spec.events.len()) {
            let event = &log.events[&position];
            let is_own = event.id.is_some_and(|id| id.append == number);
            if !is_own || !(found.contains_key(&position) || log.may_hide(event, log.last.head)) {
                return Err((append.op, format!("append {number} has no event at {position}")));
            }
        }
    }
    for done in &log.completed {
        let EventsCall::Append(spec) = done.call else { continue };
        if matches!(done.response, EventsResponse::Conflicts { .. }) {
            continue;
        }
        let number = spec.number;
        let Some(first) = log.appends.get(&number).and_then(|append| append.first) else {
            return Err((done.op, format!("append {number} was acknowledged, but is not stored")));
        };
        let end = first + spec.events.len() as u64 - 1;
        if let EventsResponse::Appended { position, .. } = done.response
            && *position != end
        {
            let text = format!("append {number} reported position {position}, but ends at {end}");
            return Err((done.op, text));
        }
    }
    Ok(())
}

/// Checks that each event of the final read is where its append has put it.
fn check_events(log: &Log<'_>) -> Result<(), String> {
    let (mut positions, mut previous) = (BTreeMap::new(), 0);
    for event in &log.last.events {
        let position = event.position;
        if position <= previous || position > log.last.head {
            return Err(format!("position {position} is out of order"));
        }
        previous = position;
        let Some(id) = event.id.filter(|id| log.appends.contains_key(&id.append)) else {
            return Err(format!("{event:?} was refused or never sent"));
        };
        if let Some(earlier) = positions.insert(id, position) {
            return Err(format!("{id:?} is stored twice, at positions {earlier} and {position}"));
        }
        // `events_revisions_dense` checks the revision.
        let is_same =
            |it: &StoredEvent| *it == StoredEvent { revision: it.revision, ..event.clone() };
        if !log.events.get(&position).is_some_and(is_same) {
            return Err(format!("{event:?} does not match its append"));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::super::sample::{REJECTED, Sample, UNKNOWN, appended, conflicts, spec};
    use super::EVENTS_STORED_ONCE as CHECK;
    use crate::history::events::LIMITED_STREAM;

    #[test]
    fn repeats_unknown_outcomes_and_cleanups_are_accepted() {
        let mut sample = Sample::default();
        sample
            .attempt(spec(1, &["a", LIMITED_STREAM]), UNKNOWN)
            .store(&spec(1, &["a", LIMITED_STREAM]));
        sample.attempt(spec(2, &["b"]), UNKNOWN).delete();
        sample.attempt(spec(1, &["a", LIMITED_STREAM]), appended(2, &[]));
        sample.attempt(spec(3, &["a"]), conflicts(&[], false)).store(&spec(3, &["a"]));
        sample.last.events.remove(1);
        sample.passes(&CHECK);
    }

    #[test]
    fn a_lost_append_is_a_violation() {
        let mut sample = Sample::default();
        sample.attempt(spec(1, &["a"]), appended(1, &[])).fails(&CHECK, "is not stored");
    }

    #[test]
    fn a_lost_event_that_is_not_hidden_is_a_violation() {
        for stream in ["b", LIMITED_STREAM] {
            let mut sample = Sample::default();
            sample.append(spec(1, &["a", stream])).last.events.pop();
            sample.fails(&CHECK, "has no event at 2");
        }
    }

    #[test]
    fn a_second_copy_is_a_violation() {
        Sample::default().append(spec(1, &["a"])).store(&spec(1, &["a"])).fails(&CHECK, "twice");
    }

    #[test]
    fn a_stored_append_that_was_refused_is_a_violation() {
        for outcome in [REJECTED, conflicts(&[], true)] {
            let mut sample = Sample::default();
            sample.attempt(spec(1, &["a"]), outcome).store(&spec(1, &["a"]));
            sample.fails(&CHECK, "was refused");
        }
    }

    #[test]
    fn another_position_than_the_reported_one_is_a_violation() {
        let mut sample = Sample::default();
        sample.append(spec(1, &["a"])).attempt(spec(1, &["a"]), appended(2, &[]));
        sample.fails(&CHECK, "reported position 2");
    }

    #[test]
    fn interleaved_or_unordered_appends_are_violations() {
        let mut sample = Sample::default();
        sample.append(spec(1, &["a", "b"])).append(spec(2, &["c"]));
        sample.last.events.swap(1, 2);
        (sample.last.events[1].position, sample.last.events[2].position) = (2, 3);
        sample.fails(&CHECK, "does not match its append");
        sample.last.events[2].position = 2;
        sample.fails(&CHECK, "out of order");
    }
}
