//! Settings that say what another one applies to.

use minicbor::{Decode, Encode};

/// Whether something holds for a whole queue, or for each of its groups.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Encode, Decode)]
#[cbor(index_only)]
pub enum Scope {
    /// For all messages together.
    #[default]
    #[n(0)]
    Queue,
    /// For each group by itself.
    #[n(1)]
    Group,
}

/// What a purge removes.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Encode, Decode)]
#[cbor(index_only)]
pub enum PurgeScope {
    /// Messages that no consumer has.
    #[default]
    #[n(0)]
    Waiting,
    /// Leased messages and deduplication ids too, as in SQS.
    #[n(1)]
    All,
}

/// Which messages make a queue full.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Encode, Decode)]
#[cbor(index_only)]
pub enum LengthCounted {
    /// Leased ones too.
    #[default]
    #[n(0)]
    All,
    /// Only those that no consumer has, as in RabbitMQ.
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
    /// As in RabbitMQ: the bodies of messages that no consumer has or is waiting for.
    #[n(1)]
    Ready,
}
