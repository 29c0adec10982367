//! The operations of the workload of the schema registry, validation and tracking.

use serde::{Deserialize, Serialize};

/// The subject that the tracked queue requires. Its compatibility level is NONE.
pub const QUEUE_SUBJECT: &str = "messages";
/// The subject in the mode IMPORT. All remaining subjects have the level BACKWARD.
pub const IMPORT_SUBJECT: &str = "imported";

/// A JSON Schema of an object with optional integer fields, and no others.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Schema {
    /// Distinguishes schemas with the same fields.
    pub title: u64,
    /// One bit for each field.
    pub fields: u32,
}

/// A version of a subject.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Version {
    /// Its number in the subject.
    pub number: u32,
    /// The id of its schema.
    pub id: u32,
}

/// An operation on the registry, or on the tracked queue and its dead-letter queue.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum SchemasCall {
    /// Registers or imports a schema.
    Register {
        /// The subject.
        subject: String,
        /// The schema.
        schema: Schema,
        /// The id of an import; otherwise 0.
        id: u32,
    },
    /// Deletes versions.
    Delete {
        /// The subject.
        subject: String,
        /// The version's number; `None` for all.
        version: Option<u32>,
        /// Whether it removes soft-deleted versions.
        is_permanent: bool,
    },
    /// Reads the schema with this id.
    Get(u32),
    /// Reads the live versions of this subject.
    Describe(String),
    /// Sends a message, once.
    Send {
        /// Its header `message-id`.
        message: u64,
        /// Whether it matches the version that it declares, whose registration was acknowledged.
        is_valid: bool,
    },
    /// Receives at most one message, with a consumer name that no other operation has.
    Receive(u64),
    /// Settles the message that this consumer received, which must leave this step.
    Settle(u64, Step),
    /// Looks up a message by its header `message-id`, after all other operations have ended.
    Find(u64),
}

impl SchemasCall {
    /// Returns the operation's name in reports.
    pub fn name(&self) -> &'static str {
        match self {
            Self::Register { .. } => "schemas-register",
            Self::Delete { .. } => "schemas-delete",
            Self::Get(_) => "schemas-get",
            Self::Describe(_) => "schemas-describe",
            Self::Send { .. } => "schemas-send",
            Self::Receive(_) => "schemas-receive",
            Self::Settle(..) => "schemas-settle",
            Self::Find(_) => "schemas-find",
        }
    }
}

/// The response to a [`SchemasCall`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum SchemasResponse {
    /// The version that has the schema.
    Registered(Version),
    /// The deletion or settlement took effect.
    Done,
    /// The schema that has the id.
    Schema(Schema),
    /// The live versions, oldest first.
    Versions(Vec<Version>),
    /// There is no such schema, available message or lease.
    Missing,
    /// The message's id in the queue.
    Sent(String),
    /// The message was refused as a schema violation.
    Refused,
    /// A delivery.
    Received {
        /// The header `message-id`; 0 if it is missing.
        message: u64,
        /// The message's id in its queue.
        id: String,
        /// The number of its deliveries from that queue, including this one.
        deliveries: u32,
    },
    /// The message in each queue that it has been in.
    Found(Vec<Track>),
}

/// The history of a message in one queue.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Track {
    /// The message's id in the queue.
    pub id: String,
    /// Whether the queue is the dead-letter queue.
    pub is_dead_letter: bool,
    /// Whether the message has left the queue.
    pub is_removed: bool,
    /// Whether the queue keeps the message as a dead letter without a target.
    pub is_kept: bool,
    /// Whether steps are omitted, because there are too many.
    pub is_shortened: bool,
    /// Oldest first.
    pub steps: Vec<Step>,
}

/// A step in the history of a message.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum Step {
    /// It entered the queue.
    Stored,
    /// It was delivered to this consumer; 0 if the step names none of the workload.
    Delivered(u64),
    /// Its lease expired, or a node returned it.
    Returned,
    /// The consumer returned it as failed.
    Failed,
    /// The consumer rejected it.
    Rejected,
    /// The consumer acknowledged it.
    Acknowledged,
    /// Its move to the dead-letter queue began.
    DeadLettered,
    /// It was removed without being processed or moved.
    Dropped,
    /// A step that the workload cannot cause.
    Other,
}
