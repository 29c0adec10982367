//! Catch-up subscriptions: the events after a start, first stored ones and then new ones.

use std::time::Duration;

use kontiki_broker::events::request::{Poll, Polled, Source};
use tonic::Status;
use uuid::Uuid;

use super::output::{Output, PAGE_EVENTS};
use super::projected;
use super::read::{Origin, Selection};
use crate::error::{status, stream_deleted};
use crate::event::{position, timestamp};
use crate::wire::streams::read_response::Content;
use crate::wire::streams::{CaughtUp, Checkpoint, Confirmation};

/// The time that one poll waits for new events.
const WAIT: Duration = Duration::from_secs(10);

/// Serves a subscription until it fails.
pub(super) async fn serve(output: &Output, selection: Selection, id: Uuid) -> Result<(), Status> {
    if selection.is_backward {
        return Err(Status::invalid_argument("a subscription cannot read backward"));
    }
    output.session.open_event_subscription(output.store()).map_err(status)?;
    let start = match selection.origin {
        Origin::Start => Some(0),
        Origin::At(cursor) => Some(cursor + 1),
        Origin::End => None,
    };
    // Find the end before confirming, so that no event appended after the confirmation is missed.
    let mut polled = poll(output, &selection, start, None, Duration::ZERO).await?;
    output.send(Content::Confirmation(Confirmation { subscription_id: id.to_string() })).await?;
    let mut progress = Progress::new(start.unwrap_or(polled.next), selection.checkpoint_interval);
    loop {
        let (first, complete_from) = (progress.next, polled.complete_from);
        let step = progress.advance(&polled);
        if step.has_fallen_behind {
            output.send(Content::FellBehind(place_before(output, &selection, first))).await?;
        }
        let mut events = polled.events;
        if let Some(projection) = selection.projection() {
            let live_from = complete_from.unwrap_or(u64::MAX);
            events = Box::pin(projected::linked(output, projection, events, live_from)).await?;
        }
        output.send_through(selection.projection(), events).await?;
        let time = Some(timestamp(output.session.wall_ms()));
        if let Some(at) = step.checkpoint {
            output.send(Content::Checkpoint(Checkpoint { commit: at, prepare: at, time })).await?;
        }
        if step.has_caught_up {
            output.send(Content::CaughtUp(place_before(output, &selection, progress.next))).await?;
        }
        let wait = if progress.is_live { WAIT } else { Duration::ZERO };
        polled = poll(output, &selection, Some(progress.next), complete_from, wait).await?;
    }
}

/// Returns the current time and the cursor before `next`.
fn place_before(output: &Output, selection: &Selection, next: u64) -> CaughtUp {
    let (last, is_stream) = (next.checked_sub(1), selection.stream.is_some());
    let revision = last.filter(|_| is_stream).map(u64::cast_signed);
    let position = last.filter(|_| !is_stream).map(position);
    CaughtUp { time: Some(timestamp(output.session.wall_ms())), revision, position }
}

async fn poll(
    output: &Output,
    selection: &Selection,
    start: Option<u64>,
    complete_from: Option<u64>,
    wait: Duration,
) -> Result<Polled, Status> {
    let (source, filter) = (selection.source(), selection.filter.clone());
    let has_positions = source == Source::All;
    let poll = Poll { source, filter, start, limit: PAGE_EVENTS, wait, complete_from };
    let polled = output.session.poll_events(output.store(), poll).await.map_err(status)?;
    // The first poll that reads the store finds its end. A later position is from another database
    // or from before a restore, and would make the subscription skip new events.
    if let (None, Some(start), Some(end)) = (complete_from, start, polled.complete_from)
        && has_positions
        && start > end
    {
        let (requested, last) = (start - 1, end - 1);
        return Err(Status::invalid_argument(format!(
            "invalid position {requested}, because the store ends at {last}: reset the checkpoint \
             if it is from another database, or newer than a restored backup"
        )));
    }
    match &selection.stream {
        Some(stream) if polled.has_ended() => Err(stream_deleted(stream)),
        Some(_) | None => Ok(polled),
    }
}

/// Decides when a subscription reports its progress.
struct Progress {
    /// The first cursor that has not been examined.
    next: u64,
    /// The position of the last checkpoint, or else the one before the start.
    checkpoint: u64,
    checkpoint_interval: Option<u64>,
    is_live: bool,
}

/// The responses that accompany the events of a poll.
#[derive(Debug, PartialEq, Eq)]
struct Step {
    /// Whether a live subscription has missed events.
    has_fallen_behind: bool,
    checkpoint: Option<u64>,
    has_caught_up: bool,
}

impl Progress {
    fn new(next: u64, checkpoint_interval: Option<u64>) -> Self {
        Self { next, checkpoint: next.saturating_sub(1), checkpoint_interval, is_live: false }
    }

    fn advance(&mut self, polled: &Polled) -> Step {
        let is_idle = polled.next == self.next;
        let has_fallen_behind = self.is_live && !polled.removed.is_empty();
        self.is_live &= !has_fallen_behind;
        let has_caught_up = !self.is_live && polled.is_caught_up;
        (self.next, self.is_live) = (polled.next, self.is_live || has_caught_up);
        // A client resumes after its checkpoint, so it must be the position of an examined event.
        let examined = self.next.saturating_sub(1);
        let unreported = examined.saturating_sub(self.checkpoint);
        let is_due = self.checkpoint_interval.is_some_and(|interval| {
            // Multiples of the interval keep the rate independent of the sizes of the pages.
            examined / interval > self.checkpoint / interval
                || (unreported > 0 && (is_idle || has_caught_up))
        });
        if is_due {
            self.checkpoint = examined;
        }
        Step { has_fallen_behind, checkpoint: is_due.then_some(examined), has_caught_up }
    }
}

#[cfg(test)]
mod tests {
    use kontiki_broker::events::request::Removed;

    use super::*;

    fn advance(progress: &mut Progress, next: u64, is_caught_up: bool) -> (Option<u64>, bool) {
        let step = progress.advance(&Polled { next, is_caught_up, ..Polled::default() });
        (step.checkpoint, step.has_caught_up)
    }

    #[test]
    fn checkpoints_name_examined_events_although_none_matches() {
        let mut progress = Progress::new(0, Some(10));
        assert_eq!(advance(&mut progress, 10, false), (None, false));
        assert_eq!(advance(&mut progress, 11, false), (Some(10), false));
        assert_eq!(advance(&mut progress, 13, true), (Some(12), true));
        assert_eq!(advance(&mut progress, 14, true), (None, false));
        assert_eq!(advance(&mut progress, 14, true), (Some(13), false), "the store is idle");
        assert_eq!(advance(&mut progress, 14, true), (None, false));
    }

    #[test]
    fn there_is_a_checkpoint_for_each_interval_whatever_the_pages() {
        let mut progress = Progress::new(1, Some(10));
        let checkpoints: Vec<_> =
            (1..=5).filter_map(|page| advance(&mut progress, 1 + 7 * page, false).0).collect();
        assert_eq!(checkpoints, [14, 21, 35]);
    }

    #[test]
    fn a_live_subscription_that_misses_events_falls_behind_and_catches_up_again() {
        let mut progress = Progress::new(0, None);
        assert_eq!(advance(&mut progress, 1, true), (None, true));
        let missed = Polled { next: 5, removed: vec![Removed::default()], ..Polled::default() };
        assert!(progress.advance(&missed).has_fallen_behind);
        assert!(!progress.advance(&Polled { next: 7, ..missed }).has_fallen_behind);
        assert_eq!(advance(&mut progress, 9, true), (None, true));
    }

    #[test]
    fn there_is_no_checkpoint_without_a_filter_or_before_the_first_event() {
        assert_eq!(advance(&mut Progress::new(0, None), 1_000, true), (None, true));
        assert_eq!(advance(&mut Progress::new(0, Some(1)), 1, true), (None, true));
        assert_eq!(advance(&mut Progress::new(500, Some(1)), 500, true), (None, true));
    }
}
