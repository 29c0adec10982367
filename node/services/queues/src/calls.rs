//! What single calls want of a queue. Those of one kind share commands: see `pool`.

use std::sync::Arc;

use kontiki_shards::batch::Record;
use kontiki_shards::{Claim, Error, Share};
use kontiki_state::queue::{self, Attributes, Reason, Settlement};
use tokio::sync::oneshot;
use tokio::time::Instant;

use crate::message::Sent;
use crate::pool::{Pooled, Size};

/// Tells who has sent messages what became of them.
pub(crate) type SentAnswer = oneshot::Sender<Result<Vec<Sent>, Error>>;

/// Messages of one call.
pub(crate) struct SendCall {
    pub(crate) records: Vec<Record>,
    /// By the numbers of the records.
    pub(crate) attributes: Vec<Attributes>,
    pub(crate) bytes: usize,
    pub(crate) deadline: Instant,
    pub(crate) answer: SentAnswer,
    /// Taken when it is proposed, or when whoever sent it has given up.
    pub(crate) claim: Claim,
    /// Kept for as long as the records are, whoever has given up on them.
    pub(crate) share: Arc<Share>,
}

impl Pooled for SendCall {
    fn size(&self) -> Size {
        Size { messages: self.records.len(), bytes: self.bytes }
    }
}

/// Leases that one call settles.
pub(crate) struct SettleCall {
    pub(crate) settlements: Vec<Settlement>,
    pub(crate) reasons: Vec<Reason>,
    pub(crate) deadline: Instant,
    pub(crate) answer: oneshot::Sender<Result<Vec<queue::Settled>, Error>>,
}

impl Pooled for SettleCall {
    fn size(&self) -> Size {
        let bytes = self.reasons.iter().map(|reason| reason.class.len() + reason.error.len()).sum();
        Size { messages: self.settlements.len(), bytes }
    }
}
