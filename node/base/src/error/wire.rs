//! Errors as they are sent between nodes, and errors of requests to other nodes.

use kontiki_proto::node::Failure;
use kontiki_storage::id::NodeId;

use super::{Code, Error, Kind};

impl From<Failure> for Error {
    fn from(failure: Failure) -> Self {
        let leader = (failure.leader != 0).then_some(NodeId(failure.leader));
        let (retry_after_ms, resume_at) = (failure.retry_after_ms, failure.resume_at);
        let error = Self::new(Kind::from_number(failure.kind), Code(failure.code), failure.message);
        Self { leader, retry_after_ms, resume_at, ..error }
    }
}

impl From<&Error> for Failure {
    fn from(error: &Error) -> Self {
        Self {
            kind: error.kind.number(),
            code: error.code.0,
            message: error.detail.clone(),
            leader: error.leader.map_or(0, |leader| leader.0),
            retry_after_ms: error.retry_after_ms,
            resume_at: error.resume_at,
        }
    }
}

impl Error {
    /// Another node is unreachable; the request was not applied.
    pub fn unreachable(node: NodeId, reason: &str) -> Self {
        let detail =
            format!("node {node} is unreachable ({reason}); the request was not applied: retry");
        Self::new(Kind::Unavailable, Code::UNREACHABLE, detail)
    }

    /// The cluster is not bootstrapped yet, or this node has not joined it yet.
    pub fn not_ready() -> Self {
        let detail = "this node has not joined a cluster yet: wait until all initial members are \
                      up, or use another node";
        let error = Self::new(Kind::Unavailable, Code::NOT_READY, detail);
        Self { retry_after_ms: 500, ..error }
    }

    /// Returns the error for a node whose cluster has not reached the floor of feature levels.
    pub fn upgrade_waiting() -> Self {
        let detail = "the cluster is upgrading the data of an older release: wait, or run `kontiki \
                      cluster health` to see which nodes it waits for";
        Self { detail: detail.to_owned(), ..Self::not_ready() }
    }

    /// Returns the error for a node whose copy of the catalog may be out of date.
    pub fn not_caught_up() -> Self {
        let detail = "this node's copy of the catalog may be out of date, because the node has \
                      just started or cannot reach the leader: retry, or use another node";
        let error = Self::new(Kind::Unavailable, Code::NOT_READY, detail);
        Self { retry_after_ms: 100, ..error }
    }
}
