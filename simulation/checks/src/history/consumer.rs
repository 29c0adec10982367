//! Operations of queue consumers that stay connected to one node.

use serde::{Deserialize, Serialize};

use super::RecordName;

/// An operation of a connected consumer, or on its queue. A client has one consumer at a time, to
/// which all its operations from [`Attach`](Self::Attach) to [`Close`](Self::Close) belong. The
/// response is [`Done`](super::OpResponse::Done) unless stated otherwise.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum ConsumerCall {
    /// Sends `basic.consume`. It is rejected only because of an exclusive consumer.
    Attach {
        /// The queue.
        queue: String,
        /// The node that the consumer is connected to.
        node: u32,
        /// Whether the consumer must be the queue's only one.
        exclusive: bool,
    },
    /// Makes a round trip on the channel. Success proves that it was open at the invocation.
    Ping,
    /// Receives a delivery.
    Deliver(RecordName),
    /// Sends an acknowledgement.
    Ack(RecordName),
    /// Sends `basic.cancel`, and keeps the unacknowledged messages.
    Cancel,
    /// Learns that the node has ended the consumer, because its queue is deleted or in exclusive
    /// use.
    Evicted,
    /// Closes the channel. The outcome is unknown if the connection was dropped instead.
    Close,
    /// Sends a message to the named queue. One client sends all messages, one at a time.
    Send(String, RecordName),
    /// Counts the consumers of the named queue. The response is
    /// [`Consumers`](super::OpResponse::Consumers), with 0 for a queue that does not exist.
    Count(String),
    /// Deletes the named queue with `if-unused`. It is rejected only if the queue is in use.
    DeleteUnused(String),
    /// Lasts as long as a gRPC receive stream, whose receives and settlements are separate
    /// operations of the same client.
    Stream {
        /// The node that serves the stream.
        node: u32,
    },
}

impl ConsumerCall {
    /// Returns the kind of operation, for reports.
    pub fn name(&self) -> &'static str {
        match self {
            Self::Attach { .. } => "consumer-attach",
            Self::Ping => "consumer-ping",
            Self::Deliver(_) => "consumer-deliver",
            Self::Ack(_) => "consumer-ack",
            Self::Cancel => "consumer-cancel",
            Self::Evicted => "consumer-evicted",
            Self::Close => "consumer-close",
            Self::Send(..) => "consumer-send",
            Self::Count(_) => "consumer-count",
            Self::DeleteUnused(_) => "consumer-delete-unused",
            Self::Stream { .. } => "consumer-stream",
        }
    }
}
