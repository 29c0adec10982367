//! A feed copies each event to its queue exactly once.

use std::collections::BTreeMap;

use super::log::{Finding, Log, verify};
use crate::check::{Check, Evidence, Violation};

/// Compares the feed's queue with the log.
pub const EVENTS_FEED_EXACT: Check = Check {
    name: "events_feed_exact",
    guarantee: "a feed's queue gets every event once, or at most once if it is hidden, and nothing \
                else",
    run,
};

fn run(evidence: &Evidence) -> Result<(), Violation> {
    verify(evidence, EVENTS_FEED_EXACT.name, check)
}

fn check<'a>(log: &Log<'a>) -> Result<(), Finding<'a>> {
    let mut copies = BTreeMap::new();
    for id in &log.last.feed {
        *copies.entry(*id).or_insert(0_usize) += 1;
    }
    for event in log.events.values() {
        let count = copies.remove(&event.id).unwrap_or(0);
        if count > 1 || (count == 0 && !log.may_hide(event, log.last.head)) {
            return Err((log.finish, format!("the feed's queue has {count} copies of {event:?}")));
        }
    }
    let Some(id) = copies.keys().next() else { return Ok(()) };
    Err((log.finish, format!("the feed's queue has {id:?}, which is not stored")))
}

#[cfg(test)]
mod tests {
    use super::super::sample::{Sample, spec};
    use super::EVENTS_FEED_EXACT as CHECK;
    use crate::history::events::{EventId, LIMITED_STREAM};

    fn with_feed(indexes: &[usize]) -> Sample {
        let mut sample = Sample::default();
        sample.append(spec(1, &["a", LIMITED_STREAM])).delete();
        sample.last.feed =
            indexes.iter().map(|&index| Some(EventId { append: 1, index })).collect();
        sample
    }

    #[test]
    fn a_deleted_event_may_be_copied_or_not() {
        with_feed(&[0, 1]).passes(&CHECK);
        with_feed(&[0]).passes(&CHECK);
    }

    #[test]
    fn a_missing_repeated_or_unknown_event_is_a_violation() {
        with_feed(&[1]).fails(&CHECK, "0 copies");
        with_feed(&[0, 1, 1]).fails(&CHECK, "2 copies");
        with_feed(&[0, 2]).fails(&CHECK, "not stored");
    }
}
