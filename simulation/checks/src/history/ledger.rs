//! Operations of the clients that account for each of their messages. They use queues and topics of
//! their own, one client each, so the order of their operations is known.

use serde::{Deserialize, Serialize};

use super::RecordName;

/// The limit of a queue that removes its oldest messages to make room.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Limit {
    /// `length_max`.
    Length(u64),
    /// `bytes_max`.
    Bytes(u64),
}

/// An operation. Its answer is [`Done`](super::Answer::Done) unless stated otherwise.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum LedgerCall {
    /// Creates a queue. Names are never reused.
    Create {
        /// Its name.
        queue: String,
        /// Its limit.
        limit: Option<Limit>,
        /// Its dead-letter queue.
        dead_letter: Option<String>,
    },
    /// Sends a batch, once.
    Send {
        /// The queue.
        queue: String,
        /// The messages, with the sizes of their bodies.
        messages: Vec<(RecordName, u64)>,
    },
    /// Leases messages for longer than a run. The answer lists them.
    Receive {
        /// The queue.
        queue: String,
    },
    /// Acknowledges or rejects messages. The answer lists those that were settled.
    Settle {
        /// The queue.
        queue: String,
        /// The messages that the receipts were issued for.
        messages: Vec<RecordName>,
        /// True: they go to the dead-letter queue.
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
    /// Publishes to that exchange.
    Publish {
        /// The routing key.
        key: String,
        /// The message.
        message: RecordName,
        /// The only node that is asked.
        node: u32,
    },
    /// Writes a record as an idempotent producer. The answer is
    /// [`Produced`](super::Answer::Produced), without an offset if only the leader has the record.
    Append {
        /// The topic.
        topic: String,
        /// The record.
        message: RecordName,
    },
    /// Reads a queue or topic at the end of the run. The answer lists its messages.
    List {
        /// Its name.
        name: String,
    },
    /// Backs the cluster up.
    Backup,
    /// Restores that backup into a new cluster.
    Restore,
}

impl LedgerCall {
    /// The kind of operation, for reports.
    #[must_use]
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
