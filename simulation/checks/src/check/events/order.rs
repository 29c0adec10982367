//! Positions respect real time: a write is stored after everything that was observed before it.

use super::log::{Finding, Log, verify};
use crate::check::{Check, Evidence, Violation};
use crate::history::events::EventsResponse;

/// Compares the positions of appends and deletions with the times of their calls.
pub const EVENTS_IN_REAL_TIME_ORDER: Check = Check {
    name: "events_in_real_time_order",
    guarantee: "an append or a deletion gets a higher position than every event that was \
                acknowledged or read before it began, even one that a restore has lost",
    run,
};

fn run(evidence: &Evidence) -> Result<(), Violation> {
    verify(evidence, EVENTS_IN_REAL_TIME_ORDER.name, check)
}

fn check<'a>(log: &Log<'a>) -> Result<(), Finding<'a>> {
    let mut writes: Vec<_> = log.stored().map(|(append, first)| (append.op, first)).collect();
    for done in &log.completed {
        let EventsResponse::Deleted(position) = done.response else { continue };
        if !log.is_gap(*position) {
            return Err((done.op, format!("no deletion is stored at position {position}")));
        }
        writes.push((done.op, *position));
    }
    for (op, position) in writes {
        let observed = log.observed(op.invoked);
        if position <= observed {
            let text = format!("a write got position {position} after {observed} was observed");
            return Err((op, text));
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::super::sample::{Sample, UNKNOWN, ok, spec};
    use super::EVENTS_IN_REAL_TIME_ORDER as CHECK;
    use crate::check::RestoreRecord;
    use crate::history::events::{EventsCall, EventsResponse};

    #[test]
    fn an_append_with_an_unknown_outcome_may_be_stored_late() {
        let mut sample = Sample::default();
        sample.attempt(spec(1, &["a"]), UNKNOWN).append(spec(2, &["a"])).delete();
        sample.store(&spec(1, &["a"])).passes(&CHECK);
    }

    #[test]
    fn an_append_before_an_earlier_one_is_a_violation() {
        let mut sample = Sample::default();
        sample.store(&spec(1, &["a"])).append(spec(2, &["b"])).attempt(spec(1, &["a"]), UNKNOWN);
        sample.fails(&CHECK, "position 1 after 2");
    }

    /// Loses the events at positions 2 and 3 in a restore, and continues after `head`.
    fn restored(head: u64, positions_jump: bool) -> Sample {
        let mut sample = Sample::default();
        let kept = sample.append(spec(1, &["a"])).last.clone();
        sample.append(spec(2, &["b", "b"])).last = kept;
        sample.last.head = head;
        sample.delete().append(spec(3, &["a"]));
        let restore = RestoreRecord { backup_from: 7, backup_until: 7, replaced_at: 17 };
        (sample.evidence.restore, sample.evidence.positions_jump) = (Some(restore), positions_jump);
        sample.evidence = crate::check::restore::restored_cluster(&sample.evidence, restore);
        sample
    }

    #[test]
    fn the_position_of_a_lost_event_is_not_used_again() {
        restored(1 << 50, true).passes(&CHECK);
        restored(1, true).fails(&CHECK, "position 3 after 3");
        restored(1, false).passes(&CHECK);
    }

    #[test]
    fn a_lost_or_early_deletion_is_a_violation() {
        for (position, text) in [(1, "position 1 after 2"), (2, "no deletion"), (3, "no deletion")]
        {
            let mut sample = Sample::default();
            sample.delete().append(spec(1, &["a"]));
            sample.op(EventsCall::Delete, ok(EventsResponse::Deleted(position)));
            sample.fails(&CHECK, text);
        }
    }
}
