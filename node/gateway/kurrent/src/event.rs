//! Converts stored events, stream names, positions and times to and from their wire form.

use kontiki_broker::events::event::{Event, METADATA_PREFIX, NewEvent, STREAM_BYTES_MAX};
use tonic::Status;

use crate::error::{missing, unsupported};
use crate::id::{self, UuidForm};
use crate::projection::Projection;
use crate::wire;

/// The streams of KurrentDB's system projections that are not served, by prefix.
const UNSUPPORTED: [&str; 5] = ["$bc-", "$category-", "$streams", "$projections-", "$idx-"];

/// Converts a stored event.
pub(crate) fn recorded(event: Event, form: UuidForm) -> wire::RecordedEvent {
    let NewEvent { stream, id, event_type, data, metadata, content_type, tags: _ } = event.content;
    let property = |key: &str, value| wire::Property { key: key.to_owned(), value };
    wire::RecordedEvent {
        id: Some(form.encode(id::of_event(&stream, &id))),
        stream: Some(wire::StreamName { name: stream.into() }),
        revision: event.revision,
        prepare_position: event.position,
        commit_position: event.position,
        system_metadata: vec![
            property("type", event_type),
            property("content-type", content_type),
            property("created", ticks(event.time_ms).to_string()),
        ],
        metadata,
        data,
    }
}

/// Decodes and checks the name of a stream.
pub(crate) fn stream_name(name: Option<&wire::StreamName>) -> Result<String, Status> {
    let name = name.filter(|it| !it.name.is_empty()).ok_or_else(|| missing("stream name"))?;
    let name = str::from_utf8(&name.name)
        .map_err(|_| Status::invalid_argument("the stream name is not UTF-8"))?;
    check_stream_name(name)?;
    Ok(name.to_owned())
}

/// Checks the name of a stream that a write changes or has a condition on.
pub(crate) fn check_writable(name: &str) -> Result<(), Status> {
    check_stream_name(name)?;
    if Projection::of(name).is_some() {
        return Err(unsupported("writes to $ce- and $et- streams", "write to the linked streams"));
    }
    Ok(())
}

/// Refuses the streams of unsupported projections. A long name is refused here already, because it
/// would be copied into each event of an append.
fn check_stream_name(name: &str) -> Result<(), Status> {
    if name.strip_prefix(METADATA_PREFIX).unwrap_or(name).len() > STREAM_BYTES_MAX {
        let message = format!("the stream name is longer than {STREAM_BYTES_MAX} bytes");
        return Err(Status::invalid_argument(message));
    }
    if let Some(prefix) = UNSUPPORTED.iter().find(|prefix| name.starts_with(**prefix)) {
        let alternative = "read or subscribe to $all with a filter on the stream name or type";
        return Err(unsupported(&format!("{prefix} streams"), alternative));
    }
    Ok(())
}

pub(crate) fn wire_name(stream: &str) -> wire::StreamName {
    wire::StreamName { name: stream.to_owned().into() }
}

pub(crate) fn position(position: u64) -> wire::Position {
    wire::Position { commit: position, prepare: position }
}

pub(crate) fn timestamp(time_ms: i64) -> prost_types::Timestamp {
    let nanos = i32::try_from(time_ms.rem_euclid(1_000) * 1_000_000).unwrap_or(0);
    prost_types::Timestamp { seconds: time_ms.div_euclid(1_000), nanos }
}

/// Converts milliseconds to the API's unit of 100 ns.
pub(crate) fn ticks(time_ms: i64) -> i64 {
    time_ms.saturating_mul(10_000)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_event_has_its_type_and_time_as_system_metadata() {
        let content = NewEvent {
            event_type: "Paid".to_owned(),
            content_type: "application/json".to_owned(),
            ..NewEvent::default()
        };
        let event = Event { content, revision: 2, position: 7, time_ms: 1_500 };
        let got = recorded(event, UuidForm::Text);
        assert_eq!((got.revision, got.commit_position, got.prepare_position), (2, 7, 7));
        let pairs: Vec<_> = got.system_metadata.iter().map(|it| (&*it.key, &*it.value)).collect();
        let expected =
            [("type", "Paid"), ("content-type", "application/json"), ("created", "15000000")];
        assert_eq!(pairs, expected);
    }

    #[test]
    fn projected_streams_are_refused_by_name() {
        let error = stream_name(Some(&wire_name("$bc-order"))).expect_err("not supported");
        assert!(error.message().contains("$bc- streams"), "{error}");
        assert!(check_stream_name("$ce-order").is_ok() && check_writable("$ce-order").is_err());
        assert_eq!(stream_name(Some(&wire_name("$$order"))).expect("supported"), "$$order");
        assert!(stream_name(Some(&wire::StreamName { name: vec![0xff].into() })).is_err());
        assert!(stream_name(Some(&wire_name(""))).is_err());
        assert!(check_stream_name(&"a".repeat(STREAM_BYTES_MAX + 1)).is_err());
    }
}
