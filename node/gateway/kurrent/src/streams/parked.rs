//! Reads and catch-up subscriptions of a persistent subscription's parked stream.

use std::time::Duration;

use kontiki_broker::events::event::Event;
use kontiki_broker::events::request::StreamStatus;
use kontiki_broker::{Error, Kind};
use tonic::Status;
use uuid::Uuid;

use super::output::Output;
use super::read::{self, Origin, Selection};
use crate::error::status;
use crate::event::{timestamp, wire_name};
use crate::persistent::parked::{PAGE_MESSAGES, Parked};
use crate::wire::streams::read_response::Content;
use crate::wire::streams::{CaughtUp, Confirmation, StreamReference};

/// The interval at which a subscription checks for new links. A peek at a queue cannot wait.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

/// Sends at most `count` links. Without its subscription, `stream` is read as an ordinary stream.
pub(super) async fn read(
    output: &Output,
    stream: &str,
    selection: Selection,
    count: u64,
) -> Result<(), Status> {
    let found = Parked::find(&output.session, output.store(), stream).await.map_err(status)?;
    let Some(parked) = found else { return Box::pin(read::serve(output, selection, count)).await };
    let row = parked.row().await.map_err(status)?;
    if row.status != StreamStatus::Exists {
        let reference = StreamReference { stream: Some(wire_name(stream)) };
        return output.send(Content::StreamNotFound(reference)).await;
    }
    let first = match selection.origin {
        Origin::Start => 0,
        Origin::At(revision) => revision.min(row.count),
        Origin::End => row.count,
    };
    if selection.is_backward {
        return read_backward(output, &parked, row.count.min(first + 1), count).await;
    }
    let (mut next, mut left) = (Some(first), count);
    while let Some(from) = next.filter(|_| left > 0) {
        let (links, rest) = parked.page(from..u64::MAX, left).await.map_err(status)?;
        (next, left) = (rest, left - links.len() as u64);
        output.send_events(links).await?;
    }
    Ok(())
}

/// Sends at most `left` links below the revision `end`. A queue is read only forward, so this
/// reverses windows of revisions, which grow in case many are removed.
async fn read_backward(
    output: &Output,
    parked: &Parked<'_>,
    mut end: u64,
    mut left: u64,
) -> Result<(), Status> {
    let (oldest, rest) = parked.page(0..end, 1).await.map_err(status)?;
    let oldest = oldest.first().map(|link| link.revision).or(rest).unwrap_or(end);
    let mut width = left.min(PAGE_MESSAGES);
    while left > 0 && end > oldest {
        let start = end - width.min(end - oldest);
        let (mut window, mut next) = (Vec::new(), Some(start));
        while let Some(from) = next {
            let (links, rest) = parked.page(from..end, width).await.map_err(status)?;
            window.extend(links);
            next = rest;
        }
        window.reverse();
        window.truncate(usize::try_from(left).unwrap_or(usize::MAX));
        left -= window.len() as u64;
        output.send_events(window).await?;
        (end, width) = (start, PAGE_MESSAGES.min(width * 2));
    }
    Ok(())
}

/// Serves a subscription until it fails. The persistent subscription may be created later.
pub(super) async fn subscribe(
    output: &Output,
    stream: &str,
    origin: Origin,
    id: Uuid,
) -> Result<(), Status> {
    let found = Parked::find(&output.session, output.store(), stream).await.map_err(status)?;
    let next = match (origin, &found) {
        (Origin::At(revision), _) => revision + 1,
        (Origin::End, Some(parked)) => parked.row().await.map_err(status)?.count,
        (Origin::Start, _) | (Origin::End, None) => 0,
    };
    output.send(Content::Confirmation(Confirmation { subscription_id: id.to_string() })).await?;
    let (mut cursor, mut is_live) = (Cursor { queue: found.map(|it| it.queue), next }, false);
    loop {
        match cursor.poll(output, stream).await {
            Ok((links, has_more)) => {
                output.send_events(links).await?;
                if has_more {
                    continue;
                }
                if !std::mem::replace(&mut is_live, true) {
                    let time = Some(timestamp(output.session.wall_ms()));
                    let revision = cursor.next.checked_sub(1).map(u64::cast_signed);
                    let caught_up = CaughtUp { time, revision, position: None };
                    output.send(Content::CaughtUp(caught_up)).await?;
                }
            }
            // Neither the request quota nor the deletion of the queue ends the subscription.
            Err(error) if matches!(error.kind, Kind::Throttled | Kind::NotFound) => {}
            Err(error) => return Err(status(error)),
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// The place of a subscription in a parked stream.
struct Cursor {
    /// A persistent subscription that is created again has a new queue, whose revisions start at 0.
    queue: Option<String>,
    next: u64,
}

impl Cursor {
    /// Returns the next links, and whether more follow.
    async fn poll(&mut self, output: &Output, stream: &str) -> Result<(Vec<Event>, bool), Error> {
        let found = Parked::find(&output.session, output.store(), stream).await?;
        let Some(parked) = found else { return Ok((Vec::new(), false)) };
        if self.queue.replace(parked.queue.clone()).is_some_and(|old| old != parked.queue) {
            self.next = 0;
        }
        let (links, rest) = parked.page(self.next..u64::MAX, PAGE_MESSAGES).await?;
        self.next = rest.or(links.last().map(|link| link.revision + 1)).unwrap_or(self.next);
        Ok((links, rest.is_some()))
    }
}
