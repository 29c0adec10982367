//! Reads stored events of a stream or of the whole store.

use kontiki_broker::events::SOFT_DELETED;
use kontiki_broker::events::event::{Event, METADATA_PREFIX};
use kontiki_broker::events::request::{EventFilter, Read, Source, StreamRow, StreamStatus};
use serde_json::Value;
use tonic::Status;

use super::output::{Output, PAGE_EVENTS};
use super::projected;
use crate::error::{missing, status, stream_deleted};
use crate::event::{stream_name, wire_name};
use crate::filter;
use crate::projection::Projection;
use crate::wire::streams::read_response::Content;
use crate::wire::streams::{ReadOptions, StreamReference, read_options, store_start, stream_start};

/// Clients write the end as -1 or as the largest signed number. No event has such a cursor.
const END: u64 = i64::MAX.cast_unsigned();
/// The window of a filter that sets none.
const WINDOW: u32 = 32;

/// The place at which a read or subscription begins.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Origin {
    Start,
    /// A revision or a position, below [`END`].
    At(u64),
    End,
}

/// The events that a client asks for.
#[derive(Debug)]
pub(super) struct Selection {
    /// `None`: the whole store.
    pub(super) stream: Option<String>,
    pub(super) filter: EventFilter,
    pub(super) origin: Origin,
    pub(super) is_backward: bool,
    /// The number of events between checkpoints. Only a filtered subscription has them.
    pub(super) checkpoint_interval: Option<u64>,
}

impl Selection {
    pub(super) fn new(options: ReadOptions) -> Result<Self, Status> {
        let at = |cursor| if cursor < END { Origin::At(cursor) } else { Origin::End };
        let (stream, origin) = match options.source.ok_or_else(|| missing("stream"))? {
            read_options::Source::Stream(start) => {
                let origin = match start.origin {
                    Some(stream_start::Origin::Revision(revision)) => at(revision),
                    Some(stream_start::Origin::Start(_)) | None => Origin::Start,
                    Some(stream_start::Origin::End(_)) => Origin::End,
                };
                (Some(stream_name(start.stream.as_ref())?), origin)
            }
            read_options::Source::All(start) => match start.origin {
                Some(store_start::Origin::Position(position)) => (None, at(position.commit)),
                Some(store_start::Origin::Start(_)) | None => (None, Origin::Start),
                Some(store_start::Origin::End(_)) => (None, Origin::End),
            },
        };
        if stream.is_some() && options.filter.is_some() {
            return Err(Status::invalid_argument("only $all can be filtered"));
        }
        let checkpoint_interval = options.filter.as_ref().map(|filter| {
            let window = if filter.window == 0 { WINDOW } else { filter.window };
            u64::from(window) * u64::from(filter.checkpoint_windows.max(1))
        });
        let filter = match stream.as_deref().and_then(Projection::of) {
            Some(projection) => projection.filter(),
            None => filter::convert(options.filter)?,
        };
        let is_backward = options.backward;
        Ok(Self { stream, filter, origin, is_backward, checkpoint_interval })
    }

    pub(super) fn projection(&self) -> Option<Projection<'_>> {
        self.stream.as_deref().and_then(Projection::of)
    }

    pub(super) fn source(&self) -> Source {
        let stored = self.stream.clone().filter(|_| self.projection().is_none());
        stored.map_or(Source::All, Source::Stream)
    }

    /// Returns the first cursor of a read. In `$all`, a position is the place before its event, so
    /// a backward read does not include that event. No event has position 0.
    pub(super) fn first_cursor(&self) -> Option<u64> {
        match (self.origin, self.is_backward) {
            (Origin::Start, false) | (Origin::End, true) => None,
            (Origin::Start, true) => Some(0),
            (Origin::End, false) => Some(END),
            (Origin::At(at), true) if self.stream.is_none() => Some(at.saturating_sub(1)),
            (Origin::At(at), _) => Some(at),
        }
    }
}

/// Sends at most `count` events.
pub(super) async fn serve(output: &Output, selection: Selection, count: u64) -> Result<(), Status> {
    if let Some(projection) = selection.projection() {
        return Box::pin(projected::read(output, projection, &selection, count)).await;
    }
    let (mut start, mut left, mut is_first) = (selection.first_cursor(), count, true);
    loop {
        let limit = u32::try_from(left).unwrap_or(u32::MAX).clamp(1, PAGE_EVENTS);
        let (source, filter) = (selection.source(), selection.filter.clone());
        let is_backward = selection.is_backward;
        let read = Read { source, filter, is_backward, start, limit, ..Read::default() };
        let mut page = output.session.read_events(output.store(), read).await.map_err(status)?;
        page.events.truncate(usize::try_from(left).unwrap_or(usize::MAX));
        if let (Some(stream), Some(row)) = (&selection.stream, page.stream) {
            if let Some(described) = stream.strip_prefix(METADATA_PREFIX) {
                update_metadata(output, described, &mut page.events).await?;
            }
            match row.status {
                StreamStatus::Tombstoned => return Err(stream_deleted(stream)),
                StreamStatus::NotFound | StreamStatus::Deleted if is_first => {
                    let reference = StreamReference { stream: Some(wire_name(stream)) };
                    return output.send(Content::StreamNotFound(reference)).await;
                }
                StreamStatus::NotFound | StreamStatus::Deleted | StreamStatus::Exists => {}
            }
        }
        left -= page.events.len() as u64;
        output.send_events(page.events).await?;
        if left == 0 || page.next.is_none() {
            return Ok(());
        }
        (start, is_first) = (page.next, false);
    }
}

/// Makes the metadata events of `stream` agree with its current state.
async fn update_metadata(
    output: &Output,
    stream: &str,
    events: &mut [Event],
) -> Result<(), Status> {
    let row = output.session.describe_stream(output.store(), stream).await.map_err(status)?;
    if row.status == StreamStatus::Tombstoned {
        return Err(stream_deleted(stream));
    }
    for event in events {
        if let Some(data) = effective_metadata(&event.content.data, &row) {
            event.content.data = data.into();
        }
    }
    Ok(())
}

/// Replaces the marker of a soft delete once the stream has new events. Otherwise a client that
/// changes the metadata and writes it back would delete those too.
fn effective_metadata(data: &[u8], row: &StreamRow) -> Option<String> {
    let mut metadata: Value = serde_json::from_slice(data).ok()?;
    let truncate_before = metadata.get_mut("$tb")?;
    if row.status != StreamStatus::Exists || truncate_before.as_u64()? < SOFT_DELETED {
        return None;
    }
    *truncate_before = row.truncate_before.into();
    Some(metadata.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_backward_read_of_the_whole_store_excludes_its_start() {
        let first = |stream: Option<&str>, origin, is_backward| {
            let (stream, filter) = (stream.map(str::to_owned), EventFilter::default());
            Selection { stream, filter, origin, is_backward, checkpoint_interval: None }
                .first_cursor()
        };
        assert_eq!(first(None, Origin::At(5), false), Some(5));
        assert_eq!(first(None, Origin::At(5), true), Some(4));
        assert_eq!(first(None, Origin::At(0), true), Some(0));
        assert_eq!(first(Some("a"), Origin::At(5), true), Some(5));
        assert_eq!(first(Some("a"), Origin::End, true), None);
        assert_eq!(first(Some("a"), Origin::End, false), Some(END));
    }

    #[test]
    fn a_soft_delete_becomes_a_truncation_after_an_append() {
        let deleted = format!(r#"{{"$tb":{SOFT_DELETED},"owner":"a"}}"#);
        let row = |status| StreamRow { status, truncate_before: 2, ..StreamRow::default() };
        let shown = |data: &str, status| effective_metadata(data.as_bytes(), &row(status));
        assert_eq!(shown(&deleted, StreamStatus::Deleted), None);
        let expected = r#"{"$tb":2,"owner":"a"}"#;
        assert_eq!(shown(&deleted, StreamStatus::Exists).as_deref(), Some(expected));
        assert_eq!(shown(r#"{"$tb":1}"#, StreamStatus::Exists), None);
    }
}
