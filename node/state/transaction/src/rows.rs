//! The rows that services read: transactions, transactional ids and idempotency keys.

use kontiki_group::TopicPartition;
use minicbor::{Decode, Encode};

use crate::{Decision, Participant, ProducerIdentity, TransactionId};

/// The coordinator's row of a transaction.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct Transaction {
    /// The transaction's id.
    #[n(0)]
    pub id: TransactionId,
    /// The kind of transaction, and its name.
    #[n(1)]
    pub origin: Origin,
    /// The transaction's progress.
    #[n(2)]
    pub state: State,
    /// The time at which the transaction began, in milliseconds since 1970.
    #[n(3)]
    pub started_ms: i64,
    /// The time at which the state last changed.
    #[n(4)]
    pub changed_ms: i64,
    /// The original deadline. It no longer applies once the transaction is prepared or decided.
    #[n(5)]
    pub deadline_ms: i64,
    /// The shards that may have a part, in ascending order.
    #[n(6)]
    pub participants: Vec<Participant>,
    /// For a unit of work that was prepared, how long its outcome is kept.
    #[n(7)]
    pub retention_ms: Option<i64>,
}

/// The two forms of a transaction.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub enum Origin {
    /// A unit of work.
    #[n(0)]
    Unit {
        /// The unit's idempotency key, if it has one.
        #[n(0)]
        key: Option<String>,
    },
    /// A Kafka transaction.
    #[n(1)]
    Kafka {
        /// The transactional id.
        #[n(0)]
        name: String,
        /// The producer that began the transaction.
        #[n(1)]
        producer: ProducerIdentity,
        /// The partitions that the producer has added, in ascending order.
        #[n(2)]
        partitions: Vec<TopicPartition>,
    },
}

/// The progress of a transaction.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub enum State {
    /// Writes can be added. The transaction is aborted at its deadline.
    #[n(0)]
    Open,
    /// All writes are staged, and the unit of work waits for a decision without a deadline.
    #[n(1)]
    Prepared,
    /// The outcome is fixed, but some parts may not be finished.
    #[n(2)]
    Decided(#[n(0)] Decision),
    /// All parts are finished.
    #[n(3)]
    Complete(#[n(0)] Decision),
}

/// The row of a Kafka transactional id.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct ProducerRow {
    /// The current producer id and epoch.
    #[n(0)]
    pub producer: ProducerIdentity,
    /// The timeout of the producer's transactions.
    #[n(1)]
    pub timeout_ms: i64,
    /// The producer's latest transaction. Its row may have expired.
    #[n(2)]
    pub transaction: Option<TransactionId>,
    /// The outcome of that transaction; `None` while it is open, and after `InitProducerId`.
    #[n(3)]
    pub outcome: Option<Decision>,
}

/// The row of an idempotency key.
#[derive(Debug, Clone, PartialEq, Eq, Encode, Decode)]
pub struct KeyRow {
    /// The unit of work that claimed the key.
    #[n(0)]
    pub transaction: TransactionId,
    /// Whether that unit has committed.
    #[n(1)]
    pub state: KeyState,
    /// The digest of the request; may be empty.
    #[cbor(n(2), with = "minicbor::bytes")]
    pub fingerprint: Vec<u8>,
    /// The value that a repeat gets.
    #[cbor(n(3), with = "minicbor::bytes")]
    pub result: Vec<u8>,
}

/// The state of an idempotency key.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Encode, Decode)]
pub enum KeyState {
    /// An unfinished unit of work holds the key.
    #[n(0)]
    Claimed,
    /// The unit of work has committed.
    #[n(1)]
    Committed {
        /// The time after which the key may be removed, in milliseconds since 1970.
        #[n(0)]
        expires_ms: i64,
    },
}
