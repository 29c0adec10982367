//! Operations of the simulated clients that track the fate of every message they send. Each client
//! has its own queues and topics, so the order of the operations on them is known.

use serde::{Deserialize, Serialize};

use super::RecordName;

/// The limit of a queue that drops its oldest messages on overflow.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Limit {
    /// Maximum number of messages (`length_max`).
    Length(u64),
    /// Maximum size in bytes (`bytes_max`).
    Bytes(u64),
}

/// An operation of a simulated client that tracks each of its messages. The response is
/// [`Done`](super::OpResponse::Done) unless stated otherwise.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum LedgerCall {
    /// Creates a queue. Names are never reused.
    Create {
        /// The queue name.
        queue: String,
        /// The queue's limit, if any.
        limit: Option<Limit>,
        /// The queue's dead-letter queue, if any.
        dead_letter: Option<String>,
    },
    /// Sends a batch without retries.
    Send {
        /// The queue.
        queue: String,
        /// The messages, with the sizes of their bodies.
        messages: Vec<(RecordName, u64)>,
    },
    /// Leases messages for longer than a run lasts. The response lists them.
    Receive {
        /// The queue.
        queue: String,
    },
    /// Acknowledges or rejects messages. The response lists those that were settled.
    Settle {
        /// The queue.
        queue: String,
        /// The messages that the receipts were issued for.
        messages: Vec<RecordName>,
        /// Whether to reject (dead-letter) the messages instead of acknowledging them.
        reject: bool,
    },
    /// Deletes a queue.
    Delete {
        /// The queue.
        queue: String,
    },
    /// Binds a queue to a key of a direct exchange, for the rest of the run.
    Bind {
        /// The routing key.
        key: String,
        /// The queue.
        queue: String,
    },
    /// Publishes a message to the direct exchange.
    Publish {
        /// The routing key.
        key: String,
        /// The message.
        message: RecordName,
        /// The only node that the request is sent to.
        node: u32,
    },
    /// Writes a record as an idempotent producer. The response is
    /// [`Produced`](super::OpResponse::Produced); its offset is `None` if only the leader has the
    /// record.
    Append {
        /// The topic.
        topic: String,
        /// The record.
        message: RecordName,
    },
    /// Reads a queue or topic at the end of the run. The response lists its messages.
    List {
        /// The queue or topic name.
        name: String,
    },
    /// Backs up the cluster.
    Backup,
    /// Restores the backup into a new cluster.
    Restore,
}

impl LedgerCall {
    /// Returns the kind of operation, for reports.
    pub fn name(&self) -> &'static str {
        match self {
            Self::Create { .. } => "ledger-create",
            Self::Send { .. } => "ledger-send",
            Self::Receive { .. } => "ledger-receive",
            Self::Settle { .. } => "ledger-settle",
            Self::Delete { .. } => "ledger-delete",
            Self::Bind { .. } => "ledger-bind",
            Self::Publish { .. } => "ledger-publish",
            Self::Append { .. } => "ledger-append",
            Self::List { .. } => "ledger-list",
            Self::Backup => "backup",
            Self::Restore => "restore",
        }
    }
}
