//! Lists and describes transactions and idempotency keys.

use bytes::Bytes;
use kontiki_state::transaction::{ProducerIdentity, State, TransactionId};

/// A transaction as operators see it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TransactionInfo {
    /// The transaction's id.
    pub id: TransactionId,
    /// The Kafka transactional id, or the idempotency key of a unit of work; may be empty.
    pub name: String,
    /// The producer of a Kafka transaction; `None` for a unit of work.
    pub producer: Option<ProducerIdentity>,
    /// The transaction's progress.
    pub state: State,
    /// The time at which the transaction began, in milliseconds since 1970.
    pub started_ms: i64,
    /// The time at which an open transaction is aborted; `None` in all other states.
    pub deadline_ms: Option<i64>,
    /// The shards that the transaction writes to.
    pub shards: Vec<u32>,
    /// The topics and partition numbers of a Kafka transaction.
    pub partitions: Vec<(String, u32)>,
}

/// A request for a page of unfinished transactions, in id order.
#[derive(Debug, Clone, Default)]
pub struct ListTransactions {
    /// Lists only transactions whose name starts with this.
    pub prefix: String,
    /// Lists only prepared units of work.
    pub only_prepared: bool,
    /// The id after which the page starts.
    pub after: Option<TransactionId>,
    /// Maximum number of transactions; 0 selects the default.
    pub limit: u32,
}

/// An idempotency key that is claimed or committed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeyInfo {
    /// The unit of work that holds the key.
    pub id: TransactionId,
    /// The time at which the key expires; `None` while its unit is unfinished.
    pub expires_ms: Option<i64>,
    /// The stored result; empty while the unit is unfinished.
    pub result: Bytes,
}

/// A Kafka transactional id and its latest transaction.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TransactionalIdInfo {
    /// The transactional id.
    pub name: String,
    /// The current producer id and epoch.
    pub producer: ProducerIdentity,
    /// The timeout of the producer's transactions.
    pub timeout_ms: i64,
    /// The state of the latest transaction; `None` if there was none since `InitProducerId`.
    pub state: Option<State>,
    /// The start of an unfinished transaction, in milliseconds since 1970.
    pub started_ms: Option<i64>,
    /// The topics and partition numbers of an unfinished transaction.
    pub partitions: Vec<(String, u32)>,
}
