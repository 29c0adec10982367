//! What clients of AMQP do on their channels.

use serde::{Deserialize, Serialize};

use super::RecordName;

/// An operation on a channel. Each is answered with [`Answer::Done`](super::Answer::Done).
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum AmqpCall {
    /// Publishes a message, once. It is done when the broker confirms it.
    Publish(RecordName),
    /// Takes a delivery.
    Deliver {
        /// Its name; `None`: it isn't one of ours.
        message: Option<RecordName>,
        /// The broker says that somebody may have had it before.
        redelivered: bool,
    },
    /// Sends an acknowledgement. Nothing tells whether it arrives.
    Ack(RecordName),
}

impl AmqpCall {
    /// What kind of operation it is.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Publish(_) => "amqp-publish",
            Self::Deliver { .. } => "amqp-deliver",
            Self::Ack(_) => "amqp-ack",
        }
    }
}
