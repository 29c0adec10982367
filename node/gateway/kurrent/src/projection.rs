//! The streams of KurrentDB's system projections: `$ce-CATEGORY` and `$et-TYPE`.
//!
//! Their links are not stored. Such a stream is a filter on the store, and a link's revision is the
//! position of its event. Revisions therefore have gaps, but never change.

pub(crate) mod service;

use kontiki_broker::events::event::{
    Event, LINK_TYPE, METADATA_PREFIX, METADATA_TYPE, NewEvent, TOMBSTONE_TYPE,
};
use kontiki_broker::events::request::EventFilter;
use kontiki_broker::events::{SOFT_DELETED, limits_in};
use kontiki_broker::{Error, Session};
use uuid::Uuid;

use crate::id;
use crate::link::{self, Resolved};

/// The type under which deletions of streams are listed.
const DELETED_TYPE: &str = "$deleted";

/// A stream of links to the events of one category or type.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Projection<'a> {
    pub(crate) stream: &'a str,
    selector: Selector<'a>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Selector<'a> {
    Category(&'a str),
    Type(&'a str),
}

impl<'a> Projection<'a> {
    /// Returns `None` for the name of any other stream.
    pub(crate) fn of(stream: &'a str) -> Option<Self> {
        let category = stream.strip_prefix("$ce-").map(Selector::Category);
        let selector = category.or_else(|| stream.strip_prefix("$et-").map(Selector::Type))?;
        Some(Self { stream, selector })
    }

    /// Returns a filter that selects at least the events that the stream
    /// [includes](Self::includes).
    pub(crate) fn filter(self) -> EventFilter {
        let mut filter = EventFilter { include_system: true, ..EventFilter::default() };
        match self.selector {
            Selector::Category(name) => {
                filter.stream.prefixes =
                    vec![format!("{name}-"), format!("{METADATA_PREFIX}{name}-")];
            }
            Selector::Type(DELETED_TYPE) => {
                filter.event_type.values =
                    vec![METADATA_TYPE.to_owned(), TOMBSTONE_TYPE.to_owned()];
            }
            Selector::Type(name) => filter.event_type.values = vec![name.to_owned()],
        }
        filter
    }

    /// Whether the stream has a link for an event.
    pub(crate) fn includes(self, event: &NewEvent) -> bool {
        let deleted = deleted_stream(event);
        match self.selector {
            Selector::Category(name) => category(deleted.unwrap_or(&event.stream)) == Some(name),
            Selector::Type(name) if deleted.is_some() => name == DELETED_TYPE,
            Selector::Type(name) => name == event.event_type && name != LINK_TYPE,
        }
    }

    /// Returns the id of an event's link, which is the same in every read.
    pub(crate) fn link_id(self, event: &Event) -> Uuid {
        id::of_event(self.stream, &format!("{}/{}", event.position, event.content.id))
    }

    /// Returns an included event as a reader of the stream receives it.
    pub(crate) async fn resolve(
        self,
        session: &Session,
        store: &str,
        event: Event,
        resolves_links: bool,
    ) -> Result<Resolved, Error> {
        let link = self.link(&event);
        if !resolves_links {
            return Ok(Resolved { event: Some(link), link: None });
        }
        // A tombstoned stream cannot be read, not even through a link.
        if event.content.event_type == TOMBSTONE_TYPE {
            return Ok(Resolved { event: None, link: Some(link) });
        }
        let target = link::resolve(session, store, event, true).await?.event;
        Ok(Resolved { event: target, link: Some(link) })
    }

    fn link(self, event: &Event) -> Event {
        let Event { content, revision, position, time_ms } = event;
        let deleted = deleted_stream(content);
        let mut metadata = serde_json::json!({
            "$c": position,
            "$p": position,
            "$o": deleted.unwrap_or(&content.stream),
            "$causedBy": id::of_event(&content.stream, &content.id).to_string(),
        });
        if deleted.is_some() {
            metadata["$deleted"] = serde_json::Value::from(-1_i64);
        }
        // Readers resolve only one link, so the link for a link names its target.
        let data = if content.event_type == LINK_TYPE {
            content.data.clone()
        } else {
            format!("{revision}@{}", content.stream).into()
        };
        let content = NewEvent {
            stream: self.stream.to_owned(),
            id: self.link_id(event).to_string(),
            event_type: LINK_TYPE.to_owned(),
            data,
            metadata: metadata.to_string().into(),
            content_type: "application/octet-stream".to_owned(),
            tags: Vec::new(),
        };
        Event { content, revision: *position, position: *position, time_ms: *time_ms }
    }
}

/// Returns the name of a stream up to its first hyphen. System streams have no category.
fn category(stream: &str) -> Option<&str> {
    let (name, _) = stream.split_once('-')?;
    (!name.is_empty() && !name.starts_with('$')).then_some(name)
}

/// Returns the stream that an event soft-deletes or tombstones.
fn deleted_stream(event: &NewEvent) -> Option<&str> {
    let Some(described) = event.stream.strip_prefix(METADATA_PREFIX) else {
        return (event.event_type == TOMBSTONE_TYPE).then_some(event.stream.as_str());
    };
    let before = limits_in(&event.data).truncate_before?;
    (before >= SOFT_DELETED).then_some(described)
}

#[cfg(test)]
mod tests;
