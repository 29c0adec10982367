//! The messages that appends and deletions of one stream share.

use kontiki_broker::Session;
use kontiki_broker::events::event::NewEvent;
use kontiki_broker::events::request::{Appended, Expected};
use tonic::{Code, Status};

use crate::error::{exception, missing, status};
use crate::event::{check_writable, position, stream_name};
use crate::id;
use crate::wire::Empty;
use crate::wire::streams::{ProposedEvent, Success, Target, success, target};

/// Returns the stream of a write, and the state that it must have.
pub(super) fn decode(target: Option<&Target>) -> Result<(String, Expected), Status> {
    let target = target.ok_or_else(|| missing("stream"))?;
    let expected = match target.expected.ok_or_else(|| missing("expected revision"))? {
        // Some clients write "no stream" as revision -1.
        target::Expected::NoStream(_) | target::Expected::Revision(u64::MAX) => Expected::NoStream,
        target::Expected::Revision(revision) => Expected::Revision(revision),
        target::Expected::Any(_) => Expected::Any,
        target::Expected::Exists(_) => Expected::Exists,
    };
    let stream = stream_name(target.stream.as_ref())?;
    check_writable(&stream)?;
    Ok((stream, expected))
}

pub(super) fn new_event(stream: &str, event: ProposedEvent) -> Result<NewEvent, Status> {
    let ProposedEvent { id, mut system_metadata, metadata, data } = event;
    let mut take = |key: &str| {
        let property = system_metadata.iter_mut().rfind(|property| property.key == key);
        property.map(|property| std::mem::take(&mut property.value)).ok_or_else(|| {
            let message = format!("the event has no {key:?} in its system metadata");
            let trailers = [("required-metadata-properties", "type,content-type")];
            let name = "missing-required-metadata-property";
            exception(Code::InvalidArgument, name, message, &trailers)
        })
    };
    Ok(NewEvent {
        stream: stream.to_owned(),
        id: id::decode(id.as_ref())?.to_string(),
        event_type: take("type")?,
        content_type: take("content-type")?,
        data,
        metadata,
        tags: Vec::new(),
    })
}

/// Converts the result of an append to `stream`.
pub(super) async fn succeeded(
    session: &Session,
    store: &str,
    stream: &str,
    appended: &Appended,
) -> Result<Success, Status> {
    let revision = match appended.streams.first() {
        Some((_, revision)) => Some(*revision),
        // An append without events reports the stream's current revision.
        None => session.describe_stream(store, stream).await.map_err(status)?.count.checked_sub(1),
    };
    let last = revision.map_or(success::Last::NoStream(Empty {}), success::Last::Revision);
    Ok(Success { last: Some(last), position: Some(position(appended.position)) })
}
