//! The `StreamsService` of version 2 of the API: atomic appends to several streams.

use std::collections::BTreeSet;
use std::sync::Arc;

use kontiki_broker::Session;
use kontiki_broker::events::event::{JSON, NewEvent};
use kontiki_broker::events::request::{Appended, Expected, StreamStatus};
use prost::Message;
use prost_types::value::Kind;
use serde_json::{Map, Value};
use tonic::{Code, Request, Response, Status, Streaming};

use crate::append::{self, Builder, Failure, Mismatch};
use crate::authentication::session;
use crate::error::{detail, missing, with_detail};
use crate::event::check_writable;
use crate::gateway::Gateway;
use crate::id;
use crate::wire::records::streams_service_server::StreamsService;
use crate::wire::records::{
    Record, RecordsRequest, RecordsResponse, SessionRequest, SessionResponse, SizeError,
    StateConflict, StreamError, StreamRevision, Violation, Violations,
};

/// The most conditions that a store accepts in one append.
const STREAMS_MAX: usize = 1_000;
/// Violations are listed up to this size, because clients limit the size of trailers.
const VIOLATIONS_BYTES_MAX: usize = 4 << 10;

pub(crate) struct Service {
    gateway: Arc<Gateway>,
}

impl Service {
    pub(crate) fn new(gateway: Arc<Gateway>) -> Self {
        Self { gateway }
    }

    async fn perform_session(
        &self,
        session: &Session,
        mut requests: Streaming<SessionRequest>,
    ) -> Result<Appended, Failure> {
        let mut builder = Builder::new(self.gateway.limits.message_bytes_max);
        let mut streams = BTreeSet::new();
        while let Some(SessionRequest { stream, records, expected }) = requests.message().await? {
            check_writable(&stream)?;
            if !streams.insert(stream.clone()) {
                let message = format!("stream {stream:?} appears twice: join its records");
                let name = "StreamAlreadyInAppendSession";
                return Err(rich(Code::Aborted, message, name, &StreamError { stream }).into());
            }
            if records.is_empty() || streams.len() > STREAMS_MAX {
                let message = format!("expected 1 to {STREAMS_MAX} streams, each with records");
                return Err(Status::invalid_argument(message).into());
            }
            for record in records {
                builder.push(new_event(stream.clone(), record)?)?;
            }
            builder.require(stream, expected.map_or(Ok(Expected::Any), expectation)?);
        }
        if streams.is_empty() {
            return Err(missing("records").into());
        }
        append::one(session, &self.gateway.store, builder.finish()).await
    }

    async fn perform_records(
        &self,
        session: &Session,
        records: Vec<Record>,
        checks: &[(String, Expected)],
    ) -> Result<Appended, Failure> {
        if records.is_empty() {
            return Err(missing("records").into());
        }
        let mut builder = Builder::new(self.gateway.limits.message_bytes_max);
        for mut record in records {
            check_writable(&record.stream)?;
            builder.push(new_event(std::mem::take(&mut record.stream), record)?)?;
        }
        for (stream, expected) in checks {
            builder.require(stream.clone(), *expected);
        }
        append::one(session, &self.gateway.store, builder.finish()).await
    }
}

impl StreamsService for Service {
    async fn append_session(
        &self,
        request: Request<Streaming<SessionRequest>>,
    ) -> Result<Response<SessionResponse>, Status> {
        let session = session(&request)?;
        let result = self.perform_session(&session, request.into_inner()).await;
        let (streams, position) = revisions(result.map_err(|failure| refusal(failure, &[]))?);
        Ok(Response::new(SessionResponse { streams, position }))
    }

    async fn append_records(
        &self,
        request: Request<RecordsRequest>,
    ) -> Result<Response<RecordsResponse>, Status> {
        let session = session(&request)?;
        let RecordsRequest { records, checks: requested } = request.into_inner();
        let mut checks = Vec::new();
        for check in requested {
            let state = check.stream_state.ok_or_else(|| missing("stream state in a check"))?;
            check_writable(&state.stream)?;
            checks.push((state.stream, expectation(state.expected)?));
        }
        let result = self.perform_records(&session, records, &checks).await;
        let (streams, position) = revisions(result.map_err(|failure| refusal(failure, &checks))?);
        Ok(Response::new(RecordsResponse { streams, position }))
    }
}

fn expectation(state: i64) -> Result<Expected, Status> {
    match state {
        0.. => Ok(Expected::Revision(state.cast_unsigned())),
        -1 => Ok(Expected::NoStream),
        -2 => Ok(Expected::Any),
        -4 => Ok(Expected::Exists),
        _ => Err(Status::invalid_argument(format!(
            "expected state {state}: must be a revision, -1 (no stream), -2 (any) or -4 (exists)"
        ))),
    }
}

/// Converts a record. Readers find its properties and schema in the event's metadata.
fn new_event(stream: String, record: Record) -> Result<NewEvent, Status> {
    let schema = record.schema.ok_or_else(|| missing("schema in a record"))?;
    let (format, content_type) = match schema.format {
        1 => ("Json", JSON),
        2 => ("Protobuf", "application/octet-stream"),
        3 => ("Avro", "application/octet-stream"),
        4 => ("Bytes", "application/octet-stream"),
        _ => return Err(missing("known schema format in a record")),
    };
    let properties = record.properties.into_iter();
    let mut metadata: Map<String, Value> =
        properties.map(|it| (it.key, it.value.map_or(Value::Null, json))).collect();
    metadata.insert("$schema.format".to_owned(), format.into());
    metadata.insert("$schema.name".to_owned(), schema.name.as_str().into());
    if !schema.id.is_empty() {
        metadata.insert("$schema.id".to_owned(), schema.id.into());
    }
    let id = if record.id.is_empty() { String::new() } else { id::parse(&record.id)?.to_string() };
    Ok(NewEvent {
        stream,
        id,
        event_type: schema.name,
        data: record.data,
        metadata: Value::Object(metadata).to_string().into(),
        content_type: content_type.to_owned(),
        tags: Vec::new(),
    })
}

/// Converts a property. The decoder has limited its depth.
fn json(value: prost_types::Value) -> Value {
    match value.kind {
        Some(Kind::NullValue(_)) | None => Value::Null,
        // Protobuf has only doubles, but readers expect an integer to have no fraction.
        Some(Kind::NumberValue(number)) => {
            number.to_string().parse::<i64>().map_or_else(|_| number.into(), Value::from)
        }
        Some(Kind::StringValue(text)) => text.into(),
        Some(Kind::BoolValue(truth)) => truth.into(),
        Some(Kind::StructValue(object)) => {
            Value::Object(object.fields.into_iter().map(|(key, it)| (key, json(it))).collect())
        }
        Some(Kind::ListValue(list)) => Value::Array(list.values.into_iter().map(json).collect()),
    }
}

fn revisions(appended: Appended) -> (Vec<StreamRevision>, i64) {
    let convert =
        |(stream, last): (String, u64)| StreamRevision { stream, revision: last.cast_signed() };
    (appended.streams.into_iter().map(convert).collect(), appended.position.cast_signed())
}

/// Converts a failure. Conflicts with `checks` are reported together.
fn refusal(failure: Failure, checks: &[(String, Expected)]) -> Status {
    let failed = match failure {
        Failure::Conflict(failed) => failed,
        Failure::TooLarge { message, bytes, bytes_max } => {
            let [bytes, bytes_max] = [bytes, bytes_max].map(|it| it.try_into().unwrap_or(i32::MAX));
            let name = "AppendTransactionSizeExceeded";
            return rich(Code::Aborted, message, name, &SizeError { bytes, bytes_max });
        }
        Failure::Other(status) => return status,
    };
    let Some(first) = failed.first() else { return Status::internal("a conflict names no stream") };
    let stream = first.stream.clone();
    let is_tombstoned = first.actual.status == StreamStatus::Tombstoned;
    let (expected, actual) = (first.expected_number(), first.actual_number());
    let message = if is_tombstoned {
        format!("stream {stream:?} is deleted permanently: use another name")
    } else {
        format!("stream {stream:?} has the actual revision {actual}, but {expected} was expected")
    };
    let (code, violations) = (Code::FailedPrecondition, violations(&failed, checks));
    if !violations.is_empty() {
        rich(code, message, "AppendConsistencyViolation", &Violations { violations })
    } else if is_tombstoned {
        rich(code, message, "StreamTombstoned", &StreamError { stream })
    } else {
        rich(code, message, "StreamRevisionConflict", &StateConflict { stream, expected, actual })
    }
}

fn violations(failed: &[Mismatch], checks: &[(String, Expected)]) -> Vec<Violation> {
    let violation = |mismatch: &Mismatch| {
        let index = checks.iter().position(|(stream, _)| *stream == mismatch.stream)?;
        let actual = match mismatch.actual.status {
            StreamStatus::NotFound | StreamStatus::Exists => mismatch.actual_number(),
            StreamStatus::Deleted => -5,
            StreamStatus::Tombstoned => -6,
        };
        let (stream, expected) = (mismatch.stream.clone(), mismatch.expected_number());
        let stream_state = Some(StateConflict { stream, expected, actual });
        Some(Violation { check_index: index.try_into().ok()?, stream_state })
    };
    let mut bytes = 0;
    let fits = |violation: &Violation| {
        bytes += violation.encoded_len();
        bytes <= VIOLATIONS_BYTES_MAX
    };
    failed.iter().filter_map(violation).take_while(fits).collect()
}

fn rich(code: Code, message: String, name: &str, content: &impl Message) -> Status {
    let name = format!("kurrentdb.protocol.v2.streams.errors.{name}ErrorDetails");
    with_detail(code, message, detail(&name, content))
}

#[cfg(test)]
mod tests {
    use kontiki_broker::events::request::StreamRow;

    use super::*;
    use crate::wire::records::{RecordProperty, Schema};
    use crate::wire::streams::BatchError;

    #[test]
    fn properties_and_the_schema_become_json_metadata() {
        let property = |key: &str, number| RecordProperty {
            key: key.to_owned(),
            value: Some(prost_types::Value { kind: Some(Kind::NumberValue(number)) }),
        };
        let record = Record {
            properties: vec![property("count", 3.0), property("share", 0.5)],
            schema: Some(Schema { format: 4, name: "Paid".to_owned(), id: String::new() }),
            ..Record::default()
        };
        let event = new_event("a".to_owned(), record).expect("valid");
        assert_eq!(
            (&*event.event_type, &*event.content_type),
            ("Paid", "application/octet-stream")
        );
        let expected = r#"{"$schema.format":"Bytes","$schema.name":"Paid","count":3,"share":0.5}"#;
        let parse = |json: &[u8]| serde_json::from_slice::<Value>(json).expect("JSON");
        assert_eq!(parse(&event.metadata), parse(expected.as_bytes()));
    }

    #[test]
    fn a_violation_has_the_index_of_its_check() {
        let actual = StreamRow { status: StreamStatus::Exists, count: 3, ..StreamRow::default() };
        let failed = [Mismatch { stream: "b".to_owned(), expected: Expected::NoStream, actual }];
        let checks = [("a".to_owned(), Expected::Exists), ("b".to_owned(), Expected::NoStream)];
        let status = refusal(Failure::Conflict(failed.to_vec()), &checks);
        let detail = BatchError::decode(status.details()).expect("a status").detail.expect("set");
        assert!(detail.type_url.ends_with(".AppendConsistencyViolationErrorDetails"));
        let conflict = StateConflict { stream: "b".to_owned(), expected: -1, actual: 2 };
        let expected = [Violation { check_index: 1, stream_state: Some(conflict) }];
        assert_eq!(Violations::decode(&detail.value[..]).expect("valid").violations, expected);
    }
}
