//! The ways in which a delivery ends without an acknowledgement.

use crate::queue::{FailureKind, FailureReport, QueueState};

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
    pub(super) fn or_interrupted(self, state: &QueueState, lease: u64) -> Self {
        let is_reported = matches!(self, Self::Failed(Failure { reason: Some(_), .. }));
        if lease < state.interrupted_below && !is_reported { Self::Interrupted } else { self }
    }
}
