//! Settings that define the scope of other settings.

use minicbor::{Decode, Encode};

/// Whether a setting applies to a whole queue or to each message group.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Encode, Decode)]
#[cbor(index_only)]
pub enum Scope {
    /// All messages of the queue together.
    #[default]
    #[n(0)]
    Queue,
    /// Each message group separately.
    #[n(1)]
    Group,
}

/// The messages that a purge removes.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Encode, Decode)]
#[cbor(index_only)]
pub enum PurgeScope {
    /// Messages that are not leased.
    #[default]
    #[n(0)]
    Waiting,
    /// All messages, including leased ones, and the deduplication ids, as in SQS.
    #[n(1)]
    All,
}

/// The messages that count toward `length_max`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Encode, Decode)]
#[cbor(index_only)]
pub enum LengthCounted {
    /// All messages, including leased ones.
    #[default]
    #[n(0)]
    All,
    /// Only messages that are not leased, as in RabbitMQ.
    #[n(1)]
    Waiting,
}

/// The messages and bytes that `length_max` and `bytes_max` apply to.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Encode, Decode)]
#[cbor(index_only)]
pub enum LimitScope {
    /// Unsettled messages, with their keys, headers and encoding.
    #[default]
    #[n(0)]
    Stored,
    /// Only the bodies of messages that wait for delivery count, as in RabbitMQ. Messages that a
    /// consumer can take at once are excluded.
    #[n(1)]
    Ready,
}
