//! The broker's error type, for requests that failed or have an unknown outcome.
//!
//! Errors from other nodes and from storage are converted to this type here. Each protocol gateway
//! maps an error's [`Kind`] to its own protocol, and passes the error's code and message on
//! unchanged.

use std::time::Duration;

use kontiki_storage::id::NodeId;

mod code;
mod consensus;
mod quorum;
mod rejection;
mod restoring;
mod wire;

pub use code::Code;
pub use quorum::QuorumShortfall;

/// The category of an error, which determines what a caller may do next.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Kind {
    /// The request violates a rule or a limit; a retry cannot succeed.
    Invalid,
    /// The topic, partition, node, shard or offset does not exist.
    NotFound,
    /// The object to create already exists.
    Exists,
    /// The caller lacks permission.
    Denied,
    /// A newer producer epoch has taken over; this producer must stop.
    Fenced,
    /// The current state conflicts with the request.
    Conflict,
    /// Another node is the leader. The request was not applied.
    NotLeader,
    /// A limit is temporarily reached. The request was not applied.
    Throttled,
    /// The request was not applied, and may succeed later.
    Unavailable,
    /// The request may or may not have been applied.
    Unknown,
    /// A fault in this node; no incorrect data was stored or returned.
    Internal,
}

impl Kind {
    /// All kinds, in the order of their numbers.
    pub const ALL: [Self; 11] = [
        Self::Invalid,
        Self::NotFound,
        Self::Exists,
        Self::Denied,
        Self::Fenced,
        Self::Conflict,
        Self::NotLeader,
        Self::Throttled,
        Self::Unavailable,
        Self::Unknown,
        Self::Internal,
    ];

    /// Returns the kind's name in metrics and logs.
    pub fn name(self) -> &'static str {
        match self {
            Self::Invalid => "invalid",
            Self::NotFound => "not_found",
            Self::Exists => "exists",
            Self::Denied => "denied",
            Self::Fenced => "fenced",
            Self::Conflict => "conflict",
            Self::NotLeader => "not_leader",
            Self::Throttled => "throttled",
            Self::Unavailable => "unavailable",
            Self::Unknown => "unknown",
            Self::Internal => "internal",
        }
    }

    /// Returns the number that represents this error kind between nodes and in
    /// `kontiki.v1.ErrorKind`.
    pub fn number(self) -> u32 {
        match self {
            Self::Invalid => 1,
            Self::NotFound => 2,
            Self::Exists => 3,
            Self::Denied => 4,
            Self::Fenced => 5,
            Self::Conflict => 6,
            Self::NotLeader => 7,
            Self::Throttled => 8,
            Self::Unavailable => 9,
            Self::Unknown => 10,
            Self::Internal => 11,
        }
    }

    /// Returns the kind for a number. Unknown numbers, as from a newer release, map to
    /// [`Kind::Internal`].
    pub fn from_number(number: u32) -> Self {
        Self::ALL.into_iter().find(|kind| kind.number() == number).unwrap_or(Self::Internal)
    }
}

/// An error returned to a client or another node.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{detail}")]
pub struct Error {
    /// The category of the error.
    pub kind: Kind,
    /// The stable, machine-readable error code.
    pub code: Code,
    /// The human-readable message: what failed, for which object, and what to do.
    pub detail: String,
    /// With [`Kind::NotLeader`]: the current leader, if known.
    pub leader: Option<NodeId>,
    /// With [`Kind::Throttled`] and [`Kind::Unavailable`]: the suggested retry delay in
    /// milliseconds; 0 if there is none.
    pub retry_after_ms: u32,
    /// After a batch out of sequence: the sequence that its partition expects. With
    /// [`Code::OFFSET_OUT_OF_RANGE`]: the log start offset, if known.
    pub resume_at: Option<u64>,
}

impl Error {
    /// Creates an error without a leader hint or retry delay.
    pub fn new(kind: Kind, code: Code, detail: impl Into<String>) -> Self {
        Self { kind, code, detail: detail.into(), leader: None, retry_after_ms: 0, resume_at: None }
    }

    /// A request field has an invalid value.
    pub fn invalid(field: &str, value: impl std::fmt::Display, expected: &str) -> Self {
        let detail = format!("{field} is {value}, expected {expected}");
        Self::new(Kind::Invalid, Code::INVALID_FIELD, detail)
    }

    /// The topic does not exist.
    pub fn unknown_topic(name: &str) -> Self {
        let detail = format!("topic {name} does not exist: create it, or correct the name");
        Self::new(Kind::NotFound, Code::UNKNOWN_TOPIC, detail)
    }

    /// The partition number is out of range for the topic.
    pub fn unknown_partition(topic: &str, partition: u32, count: usize) -> Self {
        let detail = format!(
            "topic {topic} has no partition {partition}: it has {count}, numbered from 0; add \
             partitions, or correct the number"
        );
        Self::new(Kind::NotFound, Code::UNKNOWN_PARTITION, detail)
    }

    /// A limit of this node is reached; the request was not applied.
    pub fn throttled(limit_name: &str, limit: usize, retry_after_ms: u32) -> Self {
        let detail = format!(
            "this node has reached its limit {limit_name} = {limit}: retry after {retry_after_ms} \
             ms, and reduce the load if this happens often"
        );
        Self { retry_after_ms, ..Self::new(Kind::Throttled, Code::THROTTLED, detail) }
    }

    /// This node is not the leader; the request was not applied.
    pub fn not_leader(subject: &str, leader: Option<NodeId>) -> Self {
        let detail = match leader {
            Some(node) => {
                format!("this node is not the leader of {subject}: send the request to node {node}")
            }
            None => {
                format!("this node is not the leader of {subject}, and no leader is known: retry")
            }
        };
        Self { leader, ..Self::new(Kind::NotLeader, Code::NOT_LEADER, detail) }
    }

    /// The deadline passed before a leader accepted the request; it was not applied.
    pub fn leader_timeout(subject: &str) -> Self {
        let detail = format!(
            "no leader responded in time for {subject}; the request was not applied: retry, and \
             run `kontiki cluster health` if this persists"
        );
        Self::new(Kind::Unavailable, Code::NO_LEADER, detail)
    }

    /// The request timed out or its connection failed after it was sent; it may have been applied.
    pub fn outcome_unknown(subject: &str) -> Self {
        let detail = format!(
            "timed out waiting for {subject}; the request may have been applied, or may still be: \
             an idempotent producer can retry, other clients must check the result first"
        );
        Self::new(Kind::Unknown, Code::OUTCOME_UNKNOWN, detail)
    }

    /// The node is shutting down; the request was not applied.
    pub fn stopping() -> Self {
        let detail = "this node is shutting down; the request was not applied: use another node";
        Self::new(Kind::Unavailable, Code::STOPPING, detail)
    }

    /// The partition is moving to another shard; the request was not applied.
    pub fn moved() -> Self {
        let detail = "the partition is moving to another shard; the request was not applied: retry";
        Self::new(Kind::Unavailable, Code::PARTITION_MOVED, detail)
    }

    /// Whether a move has refused the request, which should be repeated on the current shard.
    pub fn is_moved(&self) -> bool {
        self.code == Code::PARTITION_MOVED && self.kind == Kind::Unavailable
    }

    /// Returns the error that ends a stream because the client's credentials or permissions have
    /// changed.
    pub fn permissions_changed() -> Self {
        let detail = "the credentials are no longer valid or the permissions have changed: retry \
                      the request";
        Self::new(Kind::Unavailable, Code::PERMISSIONS_CHANGED, detail)
    }

    /// An internal error, which indicates a bug.
    pub fn internal(detail: impl Into<String>) -> Self {
        Self::new(Kind::Internal, Code::INTERNAL, detail)
    }

    /// Prefixes the message with the object that it concerns.
    #[must_use]
    pub fn about(mut self, subject: impl std::fmt::Display) -> Self {
        self.detail = format!("{subject}: {}", self.detail);
        self
    }

    /// Whether the same request may succeed later or on another node.
    ///
    /// This does not mean that a retry is safe: after [`Kind::Unknown`] the request may have been
    /// applied, so only an idempotent request may be sent again. Callers set their own deadline and
    /// should wait for [`retry_after`](Self::retry_after).
    pub fn is_retryable(&self) -> bool {
        match self.kind {
            Kind::NotLeader | Kind::Throttled | Kind::Unavailable | Kind::Unknown => true,
            Kind::Invalid
            | Kind::NotFound
            | Kind::Exists
            | Kind::Denied
            | Kind::Fenced
            | Kind::Conflict
            | Kind::Internal => false,
        }
    }

    /// Whether the request was not applied because there was no working leader. The node retries
    /// such errors itself. It passes other retryable errors, such as a full disk, to the client as
    /// backpressure.
    pub fn is_failover(&self) -> bool {
        let codes = [
            Code::NO_LEADER,
            Code::NO_QUORUM,
            Code::UNREACHABLE,
            Code::SHARD_FAILED,
            Code::STOPPING,
        ];
        self.kind == Kind::NotLeader || self.kind == Kind::Unavailable && codes.contains(&self.code)
    }

    /// Whether the error concerns one damaged record batch, so that other batches can be read.
    pub fn is_damaged_batch(&self) -> bool {
        matches!(self.code, Code::BATCH_LOST | Code::BATCH_DAMAGED)
    }

    /// Returns the suggested retry delay, if any.
    pub fn retry_after(&self) -> Option<Duration> {
        (self.retry_after_ms > 0).then(|| Duration::from_millis(self.retry_after_ms.into()))
    }
}

#[cfg(test)]
mod tests;
