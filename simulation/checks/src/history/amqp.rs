//! Operations of AMQP clients on their channels.

use serde::{Deserialize, Serialize};

use super::RecordName;

/// An operation on an AMQP channel. Its response is always
/// [`OpResponse::Done`](super::OpResponse::Done).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum AmqpCall {
    /// Publishes a message without retries. Completes when the broker confirms it.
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
}

impl AmqpCall {
    /// Returns the kind of operation, for reports.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Publish(_) => "amqp-publish",
            Self::Deliver { .. } => "amqp-deliver",
            Self::Ack(_) => "amqp-ack",
        }
    }
}
