//! An append is stored only where its conditions hold.

use super::log::{Finding, Log, verify};
use crate::check::{Check, Evidence, Violation};

/// Evaluates the conditions of each stored append at its position.
pub const EVENTS_CONDITIONS_HELD: Check = Check {
    name: "events_conditions_held",
    guarantee: "the stream conditions and the tag condition of a stored append hold for the events \
                before it",
    run,
};

fn run(evidence: &Evidence) -> Result<(), Violation> {
    verify(evidence, EVENTS_CONDITIONS_HELD.name, check)
}

fn check<'a>(log: &Log<'a>) -> Result<(), Finding<'a>> {
    for (append, first) in log.stored() {
        let fail = |reason: String| {
            let number = append.spec.number;
            Err((append.op, format!("append {number} is stored at position {first}, but {reason}")))
        };
        for (stream, expected) in &append.spec.conditions {
            let states = log.stream(stream, first.saturating_sub(1)).map(|view| view.state);
            if !states.iter().any(|state| expected.holds(*state)) {
                return fail(format!(
                    "expected {expected:?} of {stream}, which had {:?}",
                    states[0]
                ));
            }
        }
        let Some((tag, after)) = &append.spec.tag_condition else { continue };
        let mut earlier = log.events.range(..first).map(|(_, event)| event);
        if let Some(event) = earlier.rfind(|event| event.tag.as_ref() == Some(tag))
            && event.position > *after
        {
            return fail(format!("expected no tag {tag} after {after}, and {event:?} has it"));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::super::sample::{Sample, expecting, spec, tagged};
    use super::EVENTS_CONDITIONS_HELD as CHECK;
    use crate::history::events::{Expected, LIMITED_STREAM};

    #[test]
    fn conditions_that_hold_are_accepted() {
        let mut sample = Sample::default();
        sample.append(expecting(1, "a", Expected::NoStream));
        sample.append(expecting(2, "a", Expected::Revision(0)));
        sample.append(expecting(3, "a", Expected::Count(2)));
        sample.append(tagged(4, 0)).append(tagged(5, 4));
        sample.append(spec(6, &["b", LIMITED_STREAM])).delete();
        sample.append(expecting(7, LIMITED_STREAM, Expected::NoStream)).passes(&CHECK);
    }

    #[test]
    fn an_unexplained_gap_may_or_may_not_be_a_deletion() {
        for expected in [Expected::NoStream, Expected::Exists] {
            let mut sample = Sample::default();
            sample.append(spec(1, &["a", LIMITED_STREAM])).last.head += 1;
            sample.append(expecting(2, LIMITED_STREAM, expected)).passes(&CHECK);
        }
    }

    #[test]
    fn a_stream_condition_that_does_not_hold_is_a_violation() {
        for (stream, expected) in [
            ("a", Expected::NoStream),
            ("a", Expected::Revision(1)),
            ("a", Expected::Count(0)),
            (LIMITED_STREAM, Expected::Exists),
        ] {
            let mut sample = Sample::default();
            sample.append(spec(1, &["a", LIMITED_STREAM])).delete();
            sample.append(expecting(2, stream, expected)).fails(&CHECK, "which had");
        }
    }

    #[test]
    fn two_winners_of_one_tag_condition_are_a_violation() {
        Sample::default().append(tagged(1, 0)).append(tagged(2, 0)).fails(&CHECK, "no tag t");
    }
}
