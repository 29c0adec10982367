//! Error statuses. Clients recognize an error by its code, its `exception` trailer, or parts of its
//! message, so those are fixed by the protocol.

use kontiki_broker::{Code as ErrorCode, Error, Kind};
use percent_encoding::{CONTROLS, utf8_percent_encode};
use prost::Message;
use prost_types::Any;
use tonic::{Code, Status};

use crate::wire::streams::BatchError;

/// Maximum length of an error message, in bytes. Many clients limit all trailers to 8 KiB.
const MESSAGE_BYTES_MAX: usize = 1_024;

/// Converts an error of the broker.
pub(crate) fn status(error: Error) -> Status {
    let code = match error.kind {
        Kind::Denied if error.code == ErrorCode::NOT_AUTHENTICATED => Code::Unauthenticated,
        Kind::Denied => {
            return exception(Code::PermissionDenied, "access-denied", error.detail, &[]);
        }
        Kind::Invalid => Code::InvalidArgument,
        Kind::Exists => Code::AlreadyExists,
        // Clients take NOT_FOUND for a missing stream, and discard its message.
        Kind::NotFound | Kind::Fenced | Kind::Conflict => Code::FailedPrecondition,
        Kind::NotLeader | Kind::Unavailable => Code::Unavailable,
        Kind::Throttled => Code::ResourceExhausted,
        Kind::Unknown => Code::DeadlineExceeded,
        Kind::Internal => Code::Internal,
    };
    Status::new(code, shorten(error.detail))
}

/// Returns a status with the trailer `exception: name`, and further trailers.
pub(crate) fn exception(
    code: Code,
    name: &str,
    message: impl Into<String>,
    trailers: &[(&'static str, &str)],
) -> Status {
    let mut status = Status::new(code, shorten(message.into()));
    for &(key, value) in [("exception", name)].iter().chain(trailers) {
        // A trailer must be printable ASCII.
        let value = shorten(utf8_percent_encode(value, CONTROLS).to_string());
        if let Ok(value) = value.parse() {
            status.metadata_mut().insert(key, value);
        }
    }
    status
}

/// Encodes an error detail under the name by which clients know its type.
pub(crate) fn detail(type_name: &str, content: &impl Message) -> Any {
    Any { type_url: format!("type.googleapis.com/{type_name}"), value: content.encode_to_vec() }
}

/// Returns a status with a `google.rpc.Status` in its trailers.
pub(crate) fn with_detail(code: Code, message: String, detail: Any) -> Status {
    let message = shorten(message);
    let details = BatchError { code: code.into(), message: message.clone(), detail: Some(detail) };
    Status::with_details(code, message, details.encode_to_vec().into())
}

/// Returns the error for any use of a tombstoned stream.
pub(crate) fn stream_deleted(stream: &str) -> Status {
    let message = format!("Event stream '{}' is deleted.", stream.escape_debug());
    exception(Code::FailedPrecondition, "stream-deleted", message, &[("stream-name", stream)])
}

/// Refuses a feature of KurrentDB, and names an alternative.
pub(crate) fn unsupported(feature: &str, alternative: &str) -> Status {
    Status::unimplemented(shorten(format!("Kontiki does not support {feature}: {alternative}")))
}

/// Refuses a request that lacks a field.
pub(crate) fn missing(field: &str) -> Status {
    Status::invalid_argument(format!("the request has no {field}"))
}

fn shorten(mut text: String) -> String {
    if text.len() > MESSAGE_BYTES_MAX {
        text.truncate(text.floor_char_boundary(MESSAGE_BYTES_MAX));
        text.push_str(" [...]");
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_deleted_stream_is_named_in_ascii_trailers() {
        let status = stream_deleted("grün 1");
        let trailer = |key| status.metadata().get(key).and_then(|value| value.to_str().ok());
        assert_eq!(trailer("exception"), Some("stream-deleted"));
        assert_eq!(trailer("stream-name"), Some("gr%C3%BCn 1"));
        assert_eq!(status.message(), "Event stream 'grün 1' is deleted.");
    }

    #[test]
    fn a_missing_store_is_not_reported_as_a_missing_stream() {
        let status = status(Error::unknown_topic(&"ü".repeat(10_000)));
        assert_eq!(status.code(), Code::FailedPrecondition);
        assert!(status.message().len() <= MESSAGE_BYTES_MAX + 6);
    }
}
