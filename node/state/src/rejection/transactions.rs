//! Rejections for transactions. The variant numbers are the error codes.

use std::fmt;

use kontiki_storage::id::{Offset, PartitionId, ShardId};
use minicbor::{Decode, Encode};

use super::Rejection;
use crate::transaction_id::{Decision, ProducerIdentity, TransactionId};

/// The reason why a step or a write of a transaction was rejected.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error, Encode, Decode)]
pub enum TransactionRejection {
    /// The coordinator has no row for the transaction.
    #[error(
        "transaction {0} has no stored outcome, which does not mean that it was aborted: check the \
         id, or describe its idempotency key"
    )]
    #[n(300)]
    Unknown(#[n(0)] TransactionId),
    /// The transaction already has a decision, which the step contradicts or cannot follow.
    #[error("transaction {0} is already {1}, and its outcome cannot be changed")]
    #[n(301)]
    Decided(#[n(0)] TransactionId, #[n(1)] Decision),
    /// The transaction's deadline has passed, so it is aborted.
    #[error("transaction {0} timed out and is aborted: retry it, or raise its timeout")]
    #[n(302)]
    TimedOut(#[n(0)] TransactionId),
    /// Another unfinished transaction holds a lease, offset, key or partition that is needed.
    #[error("{0} is in use by an unfinished transaction: retry shortly")]
    #[n(303)]
    Contended(#[n(0)] String),
    /// A lease that the unit of work settles has expired or was already settled.
    #[error(
        "the lease of the message at offset {1} of queue {0} has expired or is already settled: \
         drop the unit of work; an unsettled message is delivered again"
    )]
    #[n(304)]
    LeaseEnded(
        #[cbor(n(0), with = "crate::codec::id")] PartitionId,
        #[cbor(n(1), with = "crate::codec::id")] Offset,
    ),
    /// A group's committed offset is not the expected one.
    #[error(
        "the committed offset of group {group:?} in partition {partition} is {}, expected {}: \
         resume from the committed offset", OffsetText(*.current), OffsetText(*.expected)
    )]
    #[n(305)]
    OffsetChanged {
        /// The group's name.
        #[n(0)]
        group: String,
        /// The partition's number within its topic.
        #[n(1)]
        partition: u32,
        /// The committed offset, if there is one.
        #[n(2)]
        current: Option<u64>,
        /// The offset that the write expected, if any.
        #[n(3)]
        expected: Option<u64>,
    },
    /// A group's membership changed after the committer was validated.
    #[error("the members of group {0:?} changed during the commit: retry")]
    #[n(306)]
    GroupChanged(#[n(0)] String),
    /// An earlier unit of work committed with the same idempotency key and fingerprint.
    #[error("idempotency key {0:?} is already committed")]
    #[n(307)]
    KeyCommitted(#[n(0)] String),
    /// An earlier unit of work committed with the same idempotency key and another fingerprint.
    #[error("idempotency key {0:?} was used with a different fingerprint: use a new key")]
    #[n(308)]
    FingerprintMismatch(#[n(0)] String),
    /// A limit of the shard is reached.
    #[error("{}", .0.describe(*.1))]
    #[n(309)]
    Limit(#[n(0)] TransactionLimit, #[n(1)] u64),
    /// A newer producer uses the transactional id, or the transaction timed out.
    #[error("{1} of transactional id {0:?} is fenced by a newer producer or a timeout: close it")]
    #[n(310)]
    Fenced(#[n(0)] String, #[n(1)] ProducerIdentity),
    /// The transactional id does not exist, or belongs to another producer id.
    #[error("transactional id {0:?} does not belong to {1}: initialize the producer again")]
    #[n(311)]
    ProducerMismatch(#[n(0)] String, #[n(1)] ProducerIdentity),
    /// The request needs an open transaction, or contradicts the last one's outcome.
    #[error("transactional id {0:?} has no open transaction for this request: begin one")]
    #[n(312)]
    NotOpen(#[n(0)] String),
    /// A batch is transactional, but its producer has no open transaction in the partition; or the
    /// producer has one, and the batch is not transactional.
    #[error(
        "the batch of {1} does not match an open transaction in partition {0}: abort the \
         transaction and begin a new one"
    )]
    #[n(313)]
    NotInTransaction(
        #[cbor(n(0), with = "crate::codec::id")] PartitionId,
        #[n(1)] ProducerIdentity,
    ),
    /// Only a prepared unit of work can be committed from outside.
    #[error("transaction {0} is not prepared: only its own client can commit it")]
    #[n(314)]
    NotPrepared(#[n(0)] TransactionId),
    /// The previous transaction of a transactional id is decided, but not yet finished.
    #[error("the previous transaction {0} is still finishing: retry shortly")]
    #[n(315)]
    PreviousUnfinished(#[n(0)] TransactionId),
    /// The shard has not adopted the feature level of transactions. Shards follow the cluster's
    /// level with a short delay.
    #[error("shard {0} has not yet reached the feature level of transactions: retry shortly")]
    #[n(316)]
    FeatureLevelTooLow(#[cbor(n(0), with = "crate::codec::id")] ShardId),
    /// A durable subscription's position is not the expected one.
    #[error(
        "the subscription's position is {}, expected {}: resume from the stored position",
        OffsetText(*.current), OffsetText(*.expected)
    )]
    #[n(317)]
    PositionChanged {
        /// The stored position, if there is one.
        #[n(0)]
        current: Option<u64>,
        /// The position that the write expected, if any.
        #[n(1)]
        expected: Option<u64>,
    },
}

/// A limit on the transactional state of one shard.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
#[cbor(index_only)]
pub enum TransactionLimit {
    /// Unfinished transactions.
    #[n(0)]
    Open,
    /// Prepared units of work.
    #[n(1)]
    Prepared,
    /// Idempotency keys.
    #[n(2)]
    Keys,
    /// Transactional ids.
    #[n(3)]
    TransactionalIds,
    /// Open Kafka transactions in one partition.
    #[n(4)]
    OpenInPartition,
    /// Bytes of the staged batches of units of work.
    #[n(5)]
    StagedBytes,
}

impl TransactionLimit {
    fn describe(self, limit: u64) -> String {
        let (subject, setting, remedy) = match self {
            Self::Open => ("unfinished transactions", "open_max", "retry shortly"),
            Self::Prepared => ("prepared units of work", "prepared_max", "commit or abort some"),
            Self::Keys => ("idempotency keys", "keys_max", "keep keys for a shorter time"),
            Self::TransactionalIds => ("transactional ids", "ids_max", "reuse transactional ids"),
            Self::StagedBytes => (
                "staged bytes",
                "staged_bytes_max",
                "commit or abort prepared units of work, retry",
            ),
            Self::OpenInPartition => {
                return format!("the partition has {limit} open transactions, its limit: retry");
            }
        };
        format!(
            "the shard has reached its limit of {limit} {subject} \
             (broker.transactions.{setting}): {remedy}, or raise the limit"
        )
    }
}

struct OffsetText(Option<u64>);

impl fmt::Display for OffsetText {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            Some(offset) => offset.fmt(f),
            None => f.write_str("none"),
        }
    }
}

impl TransactionRejection {
    /// Returns the stable error code, which equals the variant number.
    pub(super) fn code(&self) -> u16 {
        match self {
            Self::Unknown(_) => 300,
            Self::Decided(..) => 301,
            Self::TimedOut(_) => 302,
            Self::Contended(_) => 303,
            Self::LeaseEnded(..) => 304,
            Self::OffsetChanged { .. } => 305,
            Self::GroupChanged(_) => 306,
            Self::KeyCommitted(_) => 307,
            Self::FingerprintMismatch(_) => 308,
            Self::Limit(..) => 309,
            Self::Fenced(..) => 310,
            Self::ProducerMismatch(..) => 311,
            Self::NotOpen(_) => 312,
            Self::NotInTransaction(..) => 313,
            Self::NotPrepared(_) => 314,
            Self::PreviousUnfinished(_) => 315,
            Self::FeatureLevelTooLow(_) => 316,
            Self::PositionChanged { .. } => 317,
        }
    }
}

impl From<TransactionRejection> for Rejection {
    fn from(rejection: TransactionRejection) -> Self {
        Self::Transaction(rejection)
    }
}

impl From<TransactionRejection> for crate::apply::ApplyError {
    fn from(rejection: TransactionRejection) -> Self {
        Self::Rejected(rejection.into())
    }
}
