//! Operations of AMQP clients on their channels.

use serde::{Deserialize, Serialize};

use super::RecordName;

/// An operation on an AMQP channel. Its response is always
/// [`OpResponse::Done`](super::OpResponse::Done).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum AmqpCall {
    /// Opens a publisher's channel. The value is the first message that it may publish.
    Open(RecordName),
    /// Publishes a message without retries. Succeeds only if the broker confirms it.
    Publish(RecordName),
    /// Receives a delivery.
    Deliver {
        /// The identifier that the test publisher wrote into the body; `None` if the body has none.
        message: Option<RecordName>,
        /// The `redelivered` flag: the message may have been delivered before.
        redelivered: bool,
    },
    /// Sends an acknowledgement. AMQP does not confirm that it arrived.
    Ack(RecordName),
    /// Reads the next message of a queue that has no consumers, at the end of the run.
    Peek(RecordName),
}

impl AmqpCall {
    /// Returns the kind of operation, for reports.
    pub fn name(self) -> &'static str {
        match self {
            Self::Open(_) => "amqp-open",
            Self::Peek(_) => "amqp-peek",
            Self::Publish(_) => "amqp-publish",
            Self::Deliver { .. } => "amqp-deliver",
            Self::Ack(_) => "amqp-ack",
        }
    }
}
