//! The ways in which a delivery ends without an acknowledgement.

use crate::queue::{FailureKind, FailureReport, Message, QueueState};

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
    /// A restore, a switch or the loss of a node has separated the message from its consumer, which
    /// may have seen it.
    Interrupted,
}

impl DeliveryEnd<'_> {
    /// Replaces the end of an [interrupted](QueueState::interrupted_below) lease. Gateways release
    /// the messages of lost consumers too, so only an error report shows that processing failed.
    /// Also replaces an end that the client of a [renewed](Message::is_renewed_delivery) lease has
    /// not caused.
    pub(super) fn or_interrupted(self, state: &QueueState, message: &Message, lease: u64) -> Self {
        let is_expiry = matches!(self, Self::Failed(it) if it.kind == FailureKind::LeaseExpired);
        if message.is_renewed_delivery && (is_expiry || matches!(self, Self::Released)) {
            return Self::Interrupted;
        }
        let is_reported = matches!(self, Self::Failed(Failure { reason: Some(_), .. }));
        if lease < state.interrupted_below && !is_reported { Self::Interrupted } else { self }
    }
}
