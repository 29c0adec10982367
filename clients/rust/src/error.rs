//! The client's error type, with the error kinds and codes of the gRPC API.

use kontiki_proto::{codes, details, v1};
use tonic::{Code, Status};
use v1::ErrorKind;

/// An error returned by a node, or raised by the client itself.
///
/// A connection failure has the kind UNAVAILABLE if the request was certainly not sent, and UNKNOWN
/// if it may have been.
#[derive(Debug, Clone, PartialEq, thiserror::Error)]
#[error("{message}")]
#[non_exhaustive]
pub struct Error {
    /// The category of the error.
    pub kind: ErrorKind,
    /// A stable error code, or 0 if the error has only a kind.
    pub code: u32,
    /// A human-readable description.
    pub message: String,
    /// For NOT_LEADER, the current leader, if known.
    pub leader: Option<v1::LeaderHint>,
    /// The suggested delay before a retry, in milliseconds; 0 if the node suggested none.
    pub retry_after_ms: u32,
    /// Whether an earlier attempt of the same request had an unknown outcome.
    pub(crate) earlier_unknown: bool,
}

impl Error {
    pub(crate) fn new(kind: ErrorKind, message: impl Into<String>) -> Self {
        Self {
            kind,
            code: 0,
            message: message.into(),
            leader: None,
            retry_after_ms: 0,
            earlier_unknown: false,
        }
    }

    pub(crate) fn invalid(message: impl Into<String>) -> Self {
        Self::new(ErrorKind::Invalid, message)
    }

    pub(crate) fn closed() -> Self {
        Self::new(ErrorKind::Unavailable, "producer is closed: create a new producer")
    }

    /// Returns `true` if the same request may succeed later.
    ///
    /// This includes UNKNOWN. In that case the request may already have taken effect, so the caller
    /// must decide whether a retry is safe.
    #[must_use]
    pub fn is_retriable(&self) -> bool {
        match self.kind {
            ErrorKind::NotLeader
            | ErrorKind::Throttled
            | ErrorKind::Unavailable
            | ErrorKind::Unknown => true,
            ErrorKind::Conflict => self.code == codes::STATE_LEADER_EPOCH_CHANGED,
            ErrorKind::Unspecified
            | ErrorKind::Invalid
            | ErrorKind::NotFound
            | ErrorKind::Exists
            | ErrorKind::Denied
            | ErrorKind::Fenced
            | ErrorKind::Internal => false,
        }
    }

    /// Returns `true` if the request certainly had no effect, in this or any earlier attempt.
    #[must_use]
    pub fn surely_not_done(&self) -> bool {
        if self.earlier_unknown {
            return false;
        }
        match self.kind {
            ErrorKind::Unknown | ErrorKind::Unspecified => false,
            ErrorKind::Invalid
            | ErrorKind::NotFound
            | ErrorKind::Exists
            | ErrorKind::Denied
            | ErrorKind::Fenced
            | ErrorKind::Conflict
            | ErrorKind::NotLeader
            | ErrorKind::Throttled
            | ErrorKind::Unavailable
            | ErrorKind::Internal => true,
        }
    }

    /// Records that an earlier attempt of the same request may have taken effect.
    pub(crate) fn after_unknown(mut self) -> Self {
        self.earlier_unknown = true;
        self
    }

    /// Converts a gRPC status, from the node at `address` or from the transport, to an error.
    pub(crate) fn from_status(status: &Status, address: &str) -> Self {
        if let Some(error) = details::error(status) {
            return error.into();
        }
        // Tonic reconnects after a node has closed the connection. If that fails, nothing was sent.
        let mut causes = std::iter::successors(std::error::Error::source(status), |it| it.source());
        if let Some(refusal) = causes.find(|it| it.is::<tonic::ConnectError>()) {
            let message = format!("{address} is unreachable: {refusal}");
            return Self::new(ErrorKind::Unavailable, message);
        }
        let message = match (status.code(), status.message()) {
            (Code::Unimplemented, "") => {
                format!("{address} does not support this call: upgrade the node")
            }
            (_, message) => format!("{address}: {message}"),
        };
        let kind = match status.code() {
            Code::InvalidArgument | Code::Unimplemented | Code::OutOfRange => ErrorKind::Invalid,
            Code::NotFound => ErrorKind::NotFound,
            Code::AlreadyExists => ErrorKind::Exists,
            Code::PermissionDenied | Code::Unauthenticated => ErrorKind::Denied,
            Code::FailedPrecondition => ErrorKind::Conflict,
            Code::ResourceExhausted => ErrorKind::Throttled,
            // The connection broke, or the status is not from a node: the outcome is unknown.
            Code::Ok
            | Code::Cancelled
            | Code::Unknown
            | Code::DeadlineExceeded
            | Code::Aborted
            | Code::Internal
            | Code::Unavailable
            | Code::DataLoss => ErrorKind::Unknown,
        };
        let code = if status.code() == Code::Unimplemented { codes::UNSUPPORTED } else { 0 };
        Self { code, ..Self::new(kind, message) }
    }

    /// Whether the connection has failed, so that the next call should open a new one.
    pub(crate) fn is_transport_failure(&self) -> bool {
        self.code == 0 && matches!(self.kind, ErrorKind::Unknown | ErrorKind::Unavailable)
    }
}

impl From<v1::Error> for Error {
    fn from(error: v1::Error) -> Self {
        // An error kind that this release does not recognize leaves the outcome unknown.
        let kind =
            if error.kind() == ErrorKind::Unspecified { ErrorKind::Unknown } else { error.kind() };
        Self {
            kind,
            code: error.code,
            message: error.message,
            leader: error.leader,
            retry_after_ms: error.retry_after_ms,
            earlier_unknown: false,
        }
    }
}

impl From<kontiki_records::Error> for Error {
    fn from(error: kontiki_records::Error) -> Self {
        Self::invalid(error.to_string())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn status_details_are_decoded_into_the_error() {
        let sent = v1::Error {
            kind: ErrorKind::NotLeader.into(),
            code: 1030,
            message: "node 2 leads".to_owned(),
            leader: Some(v1::LeaderHint { node_id: 2, address: "b:1".to_owned() }),
            retry_after_ms: 7,
        };
        let error = Error::from_status(&details::status(Code::Unavailable, &sent), "a:1");
        assert_eq!((error.kind, error.code, error.retry_after_ms), (ErrorKind::NotLeader, 1030, 7));
        assert_eq!(error.leader.as_ref().map(|leader| leader.node_id), Some(2));
        assert!(error.surely_not_done() && error.is_retriable());
        assert!(!error.after_unknown().surely_not_done());
    }

    #[test]
    fn a_call_that_an_older_node_lacks_says_to_upgrade() {
        let error = Error::from_status(&Status::unimplemented(""), "a:1");
        assert_eq!(error.to_string(), "a:1 does not support this call: upgrade the node");
        assert_eq!(error.code, codes::UNSUPPORTED);
    }

    #[tokio::test]
    async fn a_call_that_could_not_reconnect_was_not_sent() {
        let closed = tokio::net::TcpSocket::new_v4().unwrap();
        closed.bind(([127, 0, 0, 1], 0).into()).unwrap();
        let uri = format!("http://{}", closed.local_addr().unwrap());
        let channel = tonic::transport::Endpoint::from_shared(uri).unwrap().connect_lazy();
        let mut queues = v1::queue_client::QueueClient::new(channel);
        let status = queues.send(v1::SendRequest::default()).await.unwrap_err();
        let error = Error::from_status(&status, "a:1");
        assert!(error.surely_not_done() && error.is_retriable(), "{error}");
    }

    #[test]
    fn a_broken_connection_has_an_unknown_outcome() {
        let error = Error::from_status(&Status::unavailable("reset by peer"), "a:1");
        assert_eq!(error.kind, ErrorKind::Unknown);
        assert!(!error.surely_not_done());
        assert_eq!(error.to_string(), "a:1: reset by peer");
        let unrecognized = Error::from(v1::Error { kind: 99, ..v1::Error::default() });
        assert_eq!(unrecognized.kind, ErrorKind::Unknown);
    }
}
