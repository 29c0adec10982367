//! Reads of `$ce-` and `$et-` streams, and the pages of their catch-up subscriptions.

use kontiki_broker::events::event::Event;
use kontiki_broker::events::request::Read;
use kontiki_broker::events::visibility::{EventKey, Visibility};
use tonic::Status;

use super::output::{Output, PAGE_EVENTS};
use super::read::Selection;
use crate::error::status;
use crate::event::wire_name;
use crate::projection::Projection;
use crate::wire::streams::StreamReference;
use crate::wire::streams::read_response::Content;

/// Sends at most `count` links.
pub(super) async fn read(
    output: &Output,
    projection: Projection<'_>,
    selection: &Selection,
    count: u64,
) -> Result<(), Status> {
    let (mut start, is_backward) = (selection.first_cursor(), selection.is_backward);
    // Only a read of the whole store can tell that the stream does not exist.
    let mut may_be_missing = start.is_none_or(|first| !is_backward && first <= 1);
    let (mut left, mut omitted) = (count, 0_u64);
    loop {
        // Otherwise a read of one link would need a request for each omitted event.
        let wanted = left.saturating_add(omitted);
        let limit = u32::try_from(wanted).unwrap_or(u32::MAX).clamp(1, PAGE_EVENTS);
        let read =
            Read { filter: projection.filter(), is_backward, start, limit, ..Read::default() };
        let page = output.session.read_events(output.store(), read).await.map_err(status)?;
        may_be_missing &= !page.events.iter().any(|event| projection.includes(&event.content));
        let selected = page.events.len();
        let mut events = linked(output, projection, page.events, u64::MAX).await?;
        omitted += (selected - events.len()) as u64;
        events.truncate(usize::try_from(left).unwrap_or(usize::MAX));
        left -= events.len() as u64;
        output.send_through(Some(projection), events).await?;
        if page.next.is_none() && may_be_missing {
            let reference = StreamReference { stream: Some(wire_name(projection.stream)) };
            return output.send(Content::StreamNotFound(reference)).await;
        }
        if left == 0 || page.next.is_none() {
            return Ok(());
        }
        start = page.next;
    }
}

/// Returns the events that the stream links to. The store's pages have hidden events too, which are
/// omitted below the position `live_from`.
pub(super) async fn linked(
    output: &Output,
    projection: Projection<'_>,
    mut events: Vec<Event>,
    live_from: u64,
) -> Result<Vec<Event>, Status> {
    events.retain(|event| projection.includes(&event.content));
    let is_old = |event: &Event| event.position < live_from;
    let keys: Vec<_> = events.iter().filter(|event| is_old(event)).map(EventKey::of).collect();
    if keys.is_empty() {
        return Ok(events);
    }
    let bytes = events.iter().map(|event| event.content.record_bytes()).sum();
    let _share = output.session.memory().force_reserve(bytes);
    let found = output.session.event_visibility(output.store(), &keys).await.map_err(status)?;
    let mut states = found.events.into_iter();
    events.retain(|event| !is_old(event) || matches!(states.next(), Some(Visibility::Visible(_))));
    Ok(events)
}
