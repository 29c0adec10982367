//! Protobuf conversions of events, conditions and selections. They move strings and payloads, and
//! leave the limits of names and sizes to the event service.

use kontiki_broker::Error;
use kontiki_broker::events::conflict_error;
use kontiki_broker::events::event::{Event, LOST_TYPE, NewEvent};
use kontiki_broker::events::request::{
    Append, AppendOutcome, Appended, Conflict, EventFilter, Expected, IdCheck, Removed, Source,
    StreamRow, StreamStatus, TagItem, TagQuery, TextMatch,
};
use kontiki_proto::v1;
use v1::event_selection::Source as WireSource;
use v1::stream_condition::Expected as WireExpected;

/// Returns the store's name and the append.
pub(crate) fn append_from_wire(wire: v1::AppendRequest) -> Result<(String, Append), Error> {
    let v1::AppendRequest { store, events, conditions, tag_condition, .. } = wire;
    if events.is_empty() {
        return Err(Error::invalid("events", "empty", "at least one event"));
    }
    let condition = |(index, wire): (usize, v1::StreamCondition)| {
        condition_from_wire(wire).map_err(|error| error.about(format_args!("conditions[{index}]")))
    };
    let tags = |wire: v1::TagCondition| {
        (wire.after, wire.query.map(tag_query_from_wire).unwrap_or_default())
    };
    let append = Append {
        events: events.into_iter().map(new_event_from_wire).collect(),
        conditions: conditions.into_iter().enumerate().map(condition).collect::<Result<_, _>>()?,
        tag_condition: tag_condition.map(tags),
        ids: IdCheck::Content,
        ..Append::default()
    };
    Ok((store, append))
}

fn new_event_from_wire(wire: v1::NewEvent) -> NewEvent {
    let v1::NewEvent { stream, id, r#type, data, metadata, content_type, tags, .. } = wire;
    NewEvent { stream, id, event_type: r#type, data, metadata, content_type, tags }
}

pub(super) fn condition_from_wire(wire: v1::StreamCondition) -> Result<(String, Expected), Error> {
    let not_true = |field: &str| Error::invalid(field, false, "true, or no value");
    let expected = match wire.expected {
        None => Expected::Any,
        Some(WireExpected::NoStream(true)) => Expected::NoStream,
        Some(WireExpected::Exists(true)) => Expected::Exists,
        Some(WireExpected::Revision(revision)) => Expected::Revision(revision),
        Some(WireExpected::Count(count)) => Expected::Count(count),
        Some(WireExpected::NoStream(false)) => return Err(not_true("no_stream")),
        Some(WireExpected::Exists(false)) => return Err(not_true("exists")),
    };
    Ok((wire.stream, expected))
}

fn tag_query_from_wire(wire: v1::TagQuery) -> TagQuery {
    wire.items.into_iter().map(|item| TagItem { tags: item.tags, types: item.types }).collect()
}

/// Returns the store's name, the source and the filter. An absent selection is the whole default
/// store.
pub(super) fn selection_from_wire(
    wire: Option<v1::EventSelection>,
) -> (String, Source, EventFilter) {
    let v1::EventSelection { store, source, filter, .. } = wire.unwrap_or_default();
    let source = match source {
        Some(WireSource::Stream(stream)) => Source::Stream(stream),
        Some(WireSource::Tags(query)) => Source::Tags(tag_query_from_wire(query)),
        None => Source::All,
    };
    (store, source, filter.map(filter_from_wire).unwrap_or_default())
}

pub(crate) fn filter_from_wire(wire: v1::EventFilter) -> EventFilter {
    let text = |wire: Option<v1::TextMatch>| {
        let v1::TextMatch { values, prefixes, regex, .. } = wire.unwrap_or_default();
        TextMatch { values, prefixes, regex }
    };
    let v1::EventFilter { stream, r#type, include_system, .. } = wire;
    EventFilter { stream: text(stream), event_type: text(r#type), include_system }
}

/// Converts the events of a page, and puts a placeholder in the place of each removed one. If the
/// selection `is_complete`, a lost event is a placeholder too.
pub(super) fn events_to_wire(
    events: Vec<Event>,
    removed: Vec<Removed>,
    is_complete: bool,
) -> Vec<v1::Event> {
    let mut wire: Vec<v1::Event> = events.into_iter().map(event_to_wire).collect();
    for lost in wire.iter_mut().filter(|event| is_complete && event.r#type == LOST_TYPE) {
        // The highest number, so that not even a projector that began later ignores it.
        lost.removal = u64::MAX;
    }
    if !removed.is_empty() {
        wire.extend(removed.into_iter().map(removed_to_wire));
        wire.sort_by_key(|event| event.position);
    }
    wire
}

fn removed_to_wire(removed: Removed) -> v1::Event {
    let Removed { stream, event_type, revision, position, time_ms, removal } = removed;
    let mut wire = v1::Event::default();
    (wire.stream, wire.r#type, wire.removal) = (stream, event_type, removal);
    (wire.revision, wire.position, wire.time_ms) = (revision, position, time_ms);
    wire
}

fn event_to_wire(event: Event) -> v1::Event {
    let Event { content, revision, position, time_ms } = event;
    let NewEvent { stream, id, event_type, data, metadata, content_type, tags } = content;
    let mut wire = v1::Event::default();
    (wire.stream, wire.id, wire.r#type) = (stream, id, event_type);
    (wire.data, wire.metadata, wire.content_type, wire.tags) = (data, metadata, content_type, tags);
    (wire.revision, wire.position, wire.time_ms) = (revision, position, time_ms);
    wire
}

/// Converts a conflict to an error, for calls whose response has no field for it.
pub(super) fn without_conflict(outcome: AppendOutcome) -> Result<Appended, Error> {
    match outcome {
        AppendOutcome::Appended(appended) => Ok(appended),
        AppendOutcome::Conflict(conflicts) => Err(conflict_error(&conflicts)),
    }
}

pub(crate) fn appended_to_wire(appended: Appended) -> v1::AppendResponse {
    let stream = |last: (String, u64)| {
        let mut wire = v1::StreamRevision::default();
        (wire.stream, wire.revision) = last;
        wire
    };
    let mut wire = v1::AppendResponse::default();
    (wire.position, wire.duplicate) = (appended.position, appended.is_duplicate);
    wire.streams = appended.streams.into_iter().map(stream).collect();
    wire
}

pub(super) fn conflict_to_wire(conflict: Conflict) -> v1::AppendConflict {
    let mut wire = v1::AppendConflict::default();
    match conflict {
        Conflict::Stream { stream, expected, actual } => {
            wire.expected = Some(condition_to_wire(stream, expected));
            wire.actual = Some(description_to_wire(actual));
        }
        Conflict::Tags { position, .. } => wire.position = position,
    }
    wire
}

fn condition_to_wire(stream: String, expected: Expected) -> v1::StreamCondition {
    v1::StreamCondition {
        stream,
        expected: match expected {
            Expected::Any => None,
            Expected::NoStream => Some(WireExpected::NoStream(true)),
            Expected::Exists => Some(WireExpected::Exists(true)),
            Expected::Revision(revision) => Some(WireExpected::Revision(revision)),
            Expected::Count(count) => Some(WireExpected::Count(count)),
        },
    }
}

pub(super) fn description_to_wire(row: StreamRow) -> v1::StreamDescription {
    let mut wire = v1::StreamDescription::default();
    wire.set_status(match row.status {
        StreamStatus::NotFound => v1::StreamStatus::NotFound,
        StreamStatus::Exists => v1::StreamStatus::Exists,
        StreamStatus::Deleted => v1::StreamStatus::Deleted,
        StreamStatus::Tombstoned => v1::StreamStatus::Tombstoned,
    });
    (wire.count, wire.position) = (row.count, row.position);
    (wire.count_max, wire.age_ms_max) = (row.count_max, row.age_ms_max);
    wire.truncate_before = row.truncate_before;
    wire
}
