//! Pending send and settle calls. Calls of one kind are coalesced into commands by `batcher`.

use std::sync::Arc;

use kontiki_shards::batch::Record;
use kontiki_shards::{Claim, Error, Share};
use kontiki_state::queue::tracking::Aliases;
use kontiki_state::queue::{self, Attributes, FailureReport, Settlement};
use tokio::sync::oneshot;
use tokio::time::Instant;

use crate::messages::message::SendOutcome;
use crate::writing::attempt::AttemptPosition;
use crate::writing::pending_calls::{BatchItem, Size};

/// Delivers the result of a send to its caller.
pub(crate) type SendResponder = oneshot::Sender<Result<Vec<SendOutcome>, Error>>;

/// The parameters of a send, other than its messages and its destination.
pub(crate) struct SendOptions {
    pub(crate) deadline: Instant,
    pub(crate) share: Option<Arc<Share>>,
    /// Set if a gateway retries the send. Once proposed, it then waits for its outcome even after
    /// the deadline.
    pub(crate) position: Option<AttemptPosition>,
}

/// The messages of one send call.
pub(crate) struct SendCall {
    pub(crate) records: Vec<Record>,
    /// Delivery attributes, ordered by record number.
    pub(crate) attributes: Vec<Attributes>,
    pub(crate) aliases: Option<Box<Aliases>>,
    pub(crate) bytes: usize,
    pub(crate) submitted: Instant,
    pub(crate) deadline: Instant,
    pub(crate) responder: SendResponder,
    /// Taken either to propose this send or to cancel it on timeout, so that only one of the two
    /// happens.
    pub(crate) claim: Claim,
    /// The memory reserved for the messages. It stays reserved while they exist, even if the caller
    /// stops waiting.
    pub(crate) share: Option<Arc<Share>>,
    pub(crate) position: Option<AttemptPosition>,
    /// Whether the destination is a topic instead of a queue.
    pub(crate) is_stream: bool,
}

impl SendCall {
    /// Whether the caller waits until the outcome is known, regardless of the deadline.
    pub(crate) fn awaits_outcome(&self) -> bool {
        self.position.is_some() && !self.responder.is_closed()
    }
}

impl BatchItem for SendCall {
    fn size(&self) -> Size {
        Size { messages: self.records.len(), bytes: self.bytes }
    }
}

/// One client request to settle (acknowledge, release or reject) leased messages.
pub(crate) struct SettleCall {
    pub(crate) settlements: Vec<Settlement>,
    pub(crate) reasons: Vec<FailureReport>,
    /// If set, the leader may keep the command until then for its next entry.
    pub(crate) deferred_until: Option<Instant>,
    pub(crate) deadline: Instant,
    pub(crate) responder: oneshot::Sender<Result<Vec<queue::SettleOutcome>, Error>>,
}

impl BatchItem for SettleCall {
    fn size(&self) -> Size {
        let bytes = self.reasons.iter().map(|reason| reason.class.len() + reason.error.len()).sum();
        Size { messages: self.settlements.len(), bytes }
    }
}
