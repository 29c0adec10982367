//! Converts the broker's errors to gRPC statuses and error messages, for all methods.

use kontiki_broker::{Code as ErrorCode, Error, Kind, Session};
use kontiki_proto::{details, v1};
use kontiki_storage::id::NodeId;
use tonic::{Code, Status};

/// Maximum length of an error message, in bytes. The message appears three times in the gRPC
/// trailers, which many clients limit to 16 KiB.
const MESSAGE_BYTES_MAX: usize = 1_536;

/// Returns the gRPC status code and the API's error kind, as listed in `errors.proto`.
pub(super) fn codes(kind: Kind) -> (Code, v1::ErrorKind) {
    match kind {
        Kind::Invalid => (Code::InvalidArgument, v1::ErrorKind::Invalid),
        Kind::NotFound => (Code::NotFound, v1::ErrorKind::NotFound),
        Kind::Exists => (Code::AlreadyExists, v1::ErrorKind::Exists),
        Kind::Denied => (Code::PermissionDenied, v1::ErrorKind::Denied),
        Kind::Fenced => (Code::FailedPrecondition, v1::ErrorKind::Fenced),
        Kind::Conflict => (Code::FailedPrecondition, v1::ErrorKind::Conflict),
        Kind::NotLeader => (Code::Unavailable, v1::ErrorKind::NotLeader),
        Kind::Throttled => (Code::ResourceExhausted, v1::ErrorKind::Throttled),
        Kind::Unavailable => (Code::Unavailable, v1::ErrorKind::Unavailable),
        Kind::Unknown => (Code::DeadlineExceeded, v1::ErrorKind::Unknown),
        Kind::Internal => (Code::Internal, v1::ErrorKind::Internal),
    }
}

/// Converts an error to its protobuf message. `address` returns the client address of a node.
pub(super) fn to_wire(error: Error, address: impl FnOnce(NodeId) -> Option<String>) -> v1::Error {
    let Error { kind, code, detail, leader, retry_after_ms, resume_at: _ } = error;
    let leader = leader
        .map(|node| v1::LeaderHint { node_id: node.0, address: address(node).unwrap_or_default() });
    v1::Error {
        kind: codes(kind).1.into(),
        code: code.0,
        message: truncate_message(detail),
        leader,
        retry_after_ms,
    }
}

/// Converts an error to a gRPC status. The status details contain the error as a protobuf message.
pub(super) fn status(error: Error, address: impl FnOnce(NodeId) -> Option<String>) -> Status {
    let code = match error.code {
        // gRPC has a dedicated status code for failed authentication.
        ErrorCode::NOT_AUTHENTICATED => Code::Unauthenticated,
        _ => codes(error.kind).0,
    };
    details::status(code, &to_wire(error, address))
}

/// Like [`status`], for errors without a leader hint.
pub(super) fn plain_status(error: Error) -> Status {
    status(error, |_| None)
}

/// Waits until a client's streams must end, for example at shutdown, and returns the gRPC status to
/// end them with.
pub(super) async fn stopped(session: &Session) -> Status {
    plain_status(session.ended().await)
}

fn truncate_message(mut message: String) -> String {
    if message.len() > MESSAGE_BYTES_MAX {
        let end = message.floor_char_boundary(MESSAGE_BYTES_MAX);
        message.truncate(end);
        message.push_str(" [...]");
    }
    message
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The gRPC status code and name of each error kind, as documented in `errors.proto`.
    const TABLE: [(Kind, Code, &str); 11] = [
        (Kind::Invalid, Code::InvalidArgument, "ERROR_KIND_INVALID"),
        (Kind::NotFound, Code::NotFound, "ERROR_KIND_NOT_FOUND"),
        (Kind::Exists, Code::AlreadyExists, "ERROR_KIND_EXISTS"),
        (Kind::Denied, Code::PermissionDenied, "ERROR_KIND_DENIED"),
        (Kind::Fenced, Code::FailedPrecondition, "ERROR_KIND_FENCED"),
        (Kind::Conflict, Code::FailedPrecondition, "ERROR_KIND_CONFLICT"),
        (Kind::NotLeader, Code::Unavailable, "ERROR_KIND_NOT_LEADER"),
        (Kind::Throttled, Code::ResourceExhausted, "ERROR_KIND_THROTTLED"),
        (Kind::Unavailable, Code::Unavailable, "ERROR_KIND_UNAVAILABLE"),
        (Kind::Unknown, Code::DeadlineExceeded, "ERROR_KIND_UNKNOWN"),
        (Kind::Internal, Code::Internal, "ERROR_KIND_INTERNAL"),
    ];

    #[test]
    fn every_kind_maps_to_its_documented_codes() {
        assert_eq!(TABLE.map(|(kind, ..)| kind), Kind::ALL);
        for (kind, code, name) in TABLE {
            let (got, wire) = codes(kind);
            assert_eq!((got, wire.as_str_name()), (code, name));
            assert_eq!(i32::from(wire).cast_unsigned(), kind.number(), "same number between nodes");
        }
    }

    #[test]
    fn a_status_carries_the_error_with_the_leaders_address() {
        let error = Error::not_leader("shard 3", Some(NodeId(2)));
        let status = status(error, |node| (node == NodeId(2)).then(|| "b:7400".to_owned()));
        assert_eq!(status.code(), Code::Unavailable);
        let detail = details::error(&status).expect("the status has details");
        assert_eq!(detail.kind(), v1::ErrorKind::NotLeader);
        assert_eq!(detail.code, ErrorCode::NOT_LEADER.0);
        assert_eq!(detail.message, status.message());
        let hint = v1::LeaderHint { node_id: 2, address: "b:7400".to_owned() };
        assert_eq!(detail.leader, Some(hint));
    }

    #[test]
    fn a_throttling_error_carries_the_retry_delay() {
        let detail = to_wire(Error::throttled("x_max", 5, 250), |_| None);
        assert_eq!((detail.retry_after_ms, detail.leader), (250, None));
    }

    #[test]
    fn long_client_input_is_truncated_in_the_message() {
        let error = Error::unknown_topic(&"ü".repeat(100_000));
        let message = to_wire(error, |_| None).message;
        assert!(message.starts_with("topic üü") && message.ends_with(" [...]"));
        assert!(message.len() <= MESSAGE_BYTES_MAX + 6);
    }
}
