//! Checks names, queries and appends against their limits.

use std::collections::BTreeSet;

use kontiki_base::{Code, Error, Kind};

use crate::event::{
    ID_BYTES_MAX, METADATA_PREFIX, METADATA_TYPE, NAME_BYTES_MAX, NewEvent, STREAM_BYTES_MAX,
    TAGS_MAX, TOMBSTONE_TYPE,
};
use crate::metadata::Metadata;
use crate::request::{Append, IdCheck, TagQuery};

const EVENTS_MAX: usize = 10_000;
const CONDITIONS_MAX: usize = 1_000;
const QUERY_ITEMS_MAX: usize = 16;
const QUERY_TYPES_MAX: usize = 64;
/// The store's leader parses metadata between other appends.
const METADATA_BYTES_MAX: usize = 64 << 10;
/// Number of characters of an invalid text that an error shows.
const SHOWN_CHARS: usize = 64;

/// Checks the name of a stream to read, which may be reserved.
pub(crate) fn stream(name: &str) -> Result<(), Error> {
    let own = name.strip_prefix(METADATA_PREFIX).filter(|own| !own.is_empty());
    text("the stream name", own.unwrap_or(name), STREAM_BYTES_MAX)
}

/// Checks the name of a stream to delete or alter.
pub(crate) fn ordinary_stream(name: &str) -> Result<(), Error> {
    stream(name)?;
    unreserved("the stream name", name)
}

pub(crate) fn tag_query(query: &TagQuery) -> Result<(), Error> {
    count("the number of items of the tag query", query.len(), 1, QUERY_ITEMS_MAX)?;
    for item in query {
        count("the number of tags in a query item", item.tags.len(), 1, TAGS_MAX)?;
        count("the number of types in a query item", item.types.len(), 0, QUERY_TYPES_MAX)?;
        item.tags.iter().try_for_each(|tag| text("the tag", tag, NAME_BYTES_MAX))?;
        item.types.iter().try_for_each(|name| text("the event type", name, NAME_BYTES_MAX))?;
    }
    Ok(())
}

/// Checks an append whose events have their ids, and returns the size of its records.
pub(crate) fn append(append: &Append, bytes_max: usize) -> Result<usize, Error> {
    let Append { events, conditions, tag_condition, ids, allows_reserved, .. } = append;
    count("the number of events", events.len(), 0, EVENTS_MAX)?;
    count("the number of conditions", conditions.len(), 0, CONDITIONS_MAX)?;
    for (index, new) in events.iter().enumerate() {
        event(new, *allows_reserved).map_err(|error| error.about(format_args!("event {index}")))?;
    }
    conditions.iter().try_for_each(|(name, _)| stream(name))?;
    if let Some(name) = first_repeat(conditions.iter().map(|(name, _)| name)) {
        let expected = "one condition per stream";
        return Err(Error::invalid(&format!("the condition on {name:?}"), "repeated", expected));
    }
    let pairs = events.iter().map(|event| (&event.stream, &event.id));
    if let Some((name, id)) = first_repeat(pairs).filter(|_| *ids != IdCheck::None) {
        let detail = format!(
            "the append has two events with the id {id:?} for stream {name:?}: give each event its \
             own id"
        );
        return Err(Error::new(Kind::Invalid, Code::EVENT_ID_REUSED, detail));
    }
    tag_condition.iter().try_for_each(|(_, query)| tag_query(query))?;
    let bytes = events.iter().map(NewEvent::record_bytes).sum();
    if bytes > bytes_max {
        let detail = format!(
            "the events of the append need {bytes} bytes, but the store's limit is {bytes_max}: \
             append fewer or smaller events, or raise its message_bytes_max"
        );
        return Err(Error::new(Kind::Invalid, Code::APPEND_TOO_LARGE, detail));
    }
    Ok(bytes)
}

fn event(event: &NewEvent, allows_reserved: bool) -> Result<(), Error> {
    let NewEvent { stream: name, id, event_type, data, content_type, tags, .. } = event;
    stream(name)?;
    text("the event type", event_type, NAME_BYTES_MAX)?;
    text("the event id", id, ID_BYTES_MAX)?;
    if !content_type.is_empty() {
        text("the content type", content_type, ID_BYTES_MAX)?;
    }
    count("the number of tags", tags.len(), 0, TAGS_MAX)?;
    tags.iter().try_for_each(|tag| text("the tag", tag, NAME_BYTES_MAX))?;
    if !allows_reserved || event_type == TOMBSTONE_TYPE {
        unreserved("the stream name", name)?;
        return unreserved("the event type", event_type);
    }
    let Some(own) = name.strip_prefix(METADATA_PREFIX) else { return Ok(()) };
    if own.is_empty() || own.starts_with(METADATA_PREFIX) {
        let expected = "the metadata stream of an ordinary stream";
        return Err(Error::invalid("the stream name", shown(name), expected));
    }
    if event_type != METADATA_TYPE {
        let expected = format!("{METADATA_TYPE:?} in a metadata stream");
        return Err(Error::invalid("the event type", shown(event_type), &expected));
    }
    count("the size of the stream metadata in bytes", data.len(), 0, METADATA_BYTES_MAX)?;
    Metadata::parse(data).map(drop)
}

fn first_repeat<T: Ord + Copy>(mut items: impl ExactSizeIterator<Item = T>) -> Option<T> {
    // Most appends have one event and one condition, which need no set.
    if items.len() < 2 {
        return None;
    }
    let mut seen = BTreeSet::new();
    items.find(|item| !seen.insert(*item))
}

fn text(field: &str, text: &str, bytes_max: usize) -> Result<(), Error> {
    if (1..=bytes_max).contains(&text.len()) && !text.chars().any(char::is_control) {
        return Ok(());
    }
    let expected = format!("1 to {bytes_max} bytes without control characters");
    Err(Error::invalid(field, shown(text), &expected))
}

fn unreserved(field: &str, text: &str) -> Result<(), Error> {
    if text.starts_with('$') {
        let expected = "one that does not start with \"$\", which is reserved";
        return Err(Error::invalid(field, shown(text), expected));
    }
    Ok(())
}

fn count(field: &str, count: usize, min: usize, max: usize) -> Result<(), Error> {
    if (min..=max).contains(&count) {
        return Ok(());
    }
    Err(Error::invalid(field, count, &format!("{min} to {max}")))
}

fn shown(text: &str) -> String {
    match text.char_indices().nth(SHOWN_CHARS) {
        Some((end, _)) => format!("{:?}... ({} bytes)", &text[..end], text.len()),
        None => format!("{text:?}"),
    }
}
