//! Pending send and settle calls. Calls of one kind for a queue are merged into commands.

use std::sync::Arc;

use kontiki_base::batch::Record;
use kontiki_base::{Claim, Error, Options, Share};
use kontiki_shards::PartitionLocation;
use kontiki_shards::batcher::{BatchItem, BatchedCall, Batcher, Response, Size};
use kontiki_state::queue::tracking::Aliases;
use kontiki_state::queue::{self, Attributes, FailureReport, Settlement};
use tokio::sync::oneshot;
use tokio::time::Instant;

use crate::messages::message::SendOutcome;
use crate::state::Queues;
use crate::writing::attempt::AttemptPosition;

impl Queues {
    /// Submits a call after the queue's earlier calls. Fails as throttled if the buffer is full.
    pub(crate) fn submit_call<T: BatchedCall<Service = Self>, R>(
        self: &Arc<Self>,
        location: PartitionLocation,
        call: T,
        receiver: oneshot::Receiver<R>,
    ) -> Result<Response<R>, Error> {
        if let Some(response) = Batcher::submit(self, location, call, receiver) {
            return Ok(response);
        }
        let Options { queues, produce, .. } = &self.node.options;
        let (limit, retry_ms) = (queues.waiting_max, produce.retry_after_ms);
        Err(Error::throttled("broker.queues.waiting_max", limit, retry_ms))
    }
}

/// Returns the size limit of a command that merges sends or settlements.
pub(crate) fn size_max(options: &Options) -> Size {
    Size { messages: options.queues.gather_messages_max, bytes: options.queues.gather_bytes_max }
}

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
