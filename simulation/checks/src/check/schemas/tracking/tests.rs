//! Tests the check of message histories.

use super::super::sample::Sample;
use super::{Call, Response, TRACKING_COMPLETE as CHECK};
use crate::history::schemas::Step::{
    self, Acknowledged, DeadLettered, Delivered, Dropped, Failed, Rejected, Returned, Stored,
};
use crate::history::schemas::Track;

fn track(id: &str, is_removed: bool, steps: &[Step]) -> Track {
    let (is_dead_letter, steps) = (id == "dead", steps.to_vec());
    Track {
        id: id.to_owned(),
        is_dead_letter,
        is_removed,
        is_kept: false,
        is_shortened: false,
        steps,
    }
}

/// Sends a message, lets the consumers from 1 on settle it, and looks it up.
fn found(settlements: &[Step], tracks: &[Track]) -> Sample {
    let send = Call::Send { message: 9, is_valid: true };
    let mut sample = Sample::default().ok(send, Response::Sent("a".to_owned()));
    for (deliveries, step) in (1_u32..).zip(settlements) {
        let received = Response::Received { message: 9, id: "a".to_owned(), deliveries };
        sample = sample.ok(Call::Receive(deliveries.into()), received);
        sample = sample.ok(Call::Settle(deliveries.into(), *step), Response::Done);
    }
    sample.ok(Call::Find(9), Response::Found(tracks.to_vec()))
}

#[test]
fn a_history_may_have_steps_that_no_client_saw() {
    let steps = [Stored, Delivered(1), Returned, Delivered(1), Failed, Delivered(7), Acknowledged];
    found(&[Failed], &[track("a", true, &steps)]).passes(&CHECK);
    found(&[Failed], &[Track { is_shortened: true, ..track("a", false, &[]) }]).passes(&CHECK);
}

#[test]
fn a_missing_or_misplaced_step_is_a_violation() {
    found(&[], &[]).fails(&CHECK, "no history");
    Sample::default().unknown(Call::Find(9)).fails(&CHECK, "lookup failed");
    for steps in [
        &[Stored, Delivered(1), Failed][..],
        &[Stored, Delivered(1), Returned, Delivered(2), Failed],
        &[Stored, Delivered(2), Failed, Delivered(1), Failed],
    ] {
        found(&[Failed, Failed], &[track("a", false, steps)]).fails(&CHECK, "missing or misplaced");
    }
}

#[test]
fn a_queue_without_a_target_keeps_a_rejected_message() {
    let source = || track("a", true, &[Stored, Delivered(1), Rejected, DeadLettered]);
    let kept = Track { is_kept: true, ..track("dead", false, &[Stored, Delivered(1), Rejected]) };
    found(&[Rejected], &[source(), kept]).passes(&CHECK);
    let dropped = track("dead", true, &[Stored, Delivered(1), Rejected, Dropped]);
    let mut sample = found(&[Rejected], &[source(), dropped]);
    sample.fails(&CHECK, "was not kept");
    sample.0.kept_messages_from = 1_000;
    sample.passes(&CHECK);
}

#[test]
fn an_impossible_order_is_a_violation() {
    for (is_removed, steps) in [
        (false, &[Delivered(1), Stored][..]),
        (false, &[Stored, Delivered(1), Delivered(2)]),
        (false, &[Stored, Delivered(1), Acknowledged, Delivered(2)]),
        (false, &[Stored, Delivered(1), Rejected]),
        (true, &[Stored, Delivered(1), Rejected, Dropped]),
        (true, &[Stored, Delivered(1)]),
    ] {
        found(&[], &[track("a", is_removed, steps)]).fails(&CHECK, "impossible");
    }
}

#[test]
fn a_history_continues_once_the_dead_letter_has_moved() {
    let source =
        |is_removed| track("a", is_removed, &[Stored, Delivered(1), Rejected, DeadLettered]);
    found(&[Rejected], &[source(false)]).passes(&CHECK);
    found(&[Rejected], &[source(true), track("dead", false, &[Stored])]).passes(&CHECK);
    found(&[Rejected], &[source(true)]).fails(&CHECK, "does not continue");
}
