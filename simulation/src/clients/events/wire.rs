//! Converts between the history and the client's types.

use std::str::FromStr;

use kontiki_checks::history::events::{
    AppendSpec, Conflict, EventId, Expected, JobWrite, Source, StoredEvent, StreamState,
};
use kontiki_client::events::{self, Append, Selection};
use kontiki_client::v1;

/// The types of the events of units of work. Their metadata is the job's number.
pub(crate) const JOB_SENT: &str = "JobSent";
pub(crate) const JOB_ACKNOWLEDGED: &str = "JobAcknowledged";

/// Parses a decimal number.
pub(crate) fn number<T: FromStr>(bytes: &[u8]) -> Option<T> {
    std::str::from_utf8(bytes).ok()?.parse().ok()
}

fn id_text(id: EventId) -> String {
    format!("{}.{}", id.append, id.index)
}

/// Returns an event's data. Some are long enough to be stored outside the Raft log.
fn data(id: EventId) -> String {
    let padding_bytes = if id.append.is_multiple_of(25) { 5_000 } else { id.index * 10 };
    format!("{} {}", id_text(id), "-".repeat(padding_bytes))
}

/// Returns the event that has exactly this data.
pub(crate) fn id_of_data(bytes: &[u8]) -> Option<EventId> {
    let mut parts = bytes.split(|byte| b". ".contains(byte));
    let id = EventId { append: number(parts.next()?)?, index: number(parts.next()?)? };
    (data(id).as_bytes() == bytes).then_some(id)
}

pub(crate) fn append(spec: &AppendSpec) -> Append {
    let (event_type, job) = match spec.job {
        None => ("Plain", String::new()),
        Some(JobWrite::Send) => (JOB_SENT, spec.number.to_string()),
        Some(JobWrite::Acknowledge(job)) => (JOB_ACKNOWLEDGED, job.to_string()),
    };
    let mut append = Append::new();
    for (index, (stream, tag)) in spec.events.iter().enumerate() {
        let id = EventId { append: spec.number, index };
        let mut event = events::new_event(stream.as_str(), event_type, data(id));
        (event.id, event.metadata) = (id_text(id), job.clone().into());
        event.tags.extend(tag.clone());
        append = append.event(event);
    }
    for (stream, expected) in &spec.conditions {
        let expected = match *expected {
            Expected::Any => events::Expected::Any,
            Expected::NoStream => events::Expected::NoStream,
            Expected::Exists => events::Expected::Exists,
            Expected::Revision(revision) => events::Expected::Revision(revision),
            Expected::Count(count) => events::Expected::Count(count),
        };
        append = append.expect(stream.as_str(), expected);
    }
    match &spec.tag_condition {
        Some((tag, after)) => append.expect_no_match(tag_query(tag), *after),
        None => append,
    }
}

fn tag_query(tag: &str) -> v1::TagQuery {
    let (mut query, mut item) = (v1::TagQuery::default(), v1::tag_query::Item::default());
    item.tags.push(tag.to_owned());
    query.items.push(item);
    query
}

pub(crate) fn selection(source: &Source) -> Selection {
    match source {
        Source::Store => Selection::all(),
        Source::Stream(stream) => Selection::stream(stream.as_str()),
        Source::Tag(tag) => Selection::tags(tag_query(tag)),
    }
}

pub(crate) fn stored(event: &v1::Event) -> StoredEvent {
    StoredEvent {
        id: id_of_data(&event.data).filter(|id| id_text(*id) == event.id),
        stream: event.stream.clone(),
        tag: event.tags.first().cloned(),
        revision: event.revision,
        position: event.position,
    }
}

pub(crate) fn conflict(conflict: v1::AppendConflict) -> Conflict {
    let Some(condition) = conflict.expected else { return Conflict::Tag(conflict.position) };
    let actual = conflict.actual.unwrap_or_default();
    let exists = actual.status() == v1::StreamStatus::Exists;
    let state = StreamState { exists, count: actual.count, position: actual.position };
    Conflict::Stream(condition.stream, state)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_intact_data_identifies_its_event() {
        for append in [7, 25] {
            let id = EventId { append, index: 2 };
            let data = data(id).into_bytes();
            assert_eq!(id_of_data(&data), Some(id));
            assert_eq!(id_of_data(&data[..data.len() - 1]), None);
        }
    }
}
