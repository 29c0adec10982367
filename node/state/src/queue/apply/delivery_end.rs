//! The ways in which a delivery ends without an acknowledgement.

use crate::queue::{FailureKind, FailureReport};

/// A failed delivery.
#[derive(Clone, Copy)]
pub(super) struct Failure<'a> {
    pub kind: FailureKind,
    pub reason: Option<&'a FailureReport>,
}

/// How a delivery ended if the consumer did not acknowledge it.
#[derive(Clone, Copy)]
pub(super) enum DeliveryEnd<'a> {
    Failed(Failure<'a>),
    /// The consumer released the message without reporting a failure.
    Released,
    /// The message was leased, but never reached a consumer.
    Undelivered,
}
