//! A guard for a request/reply call that is waiting for its reply. Dropping it withdraws the
//! request's message from the queue, unless a worker has leased it.

use std::sync::Arc;

use futures_util::future::BoxFuture;
use kontiki_base::Error;
use kontiki_shards::{PartitionLocation, ShutdownGuard};
use kontiki_state::queue::{Action, Command, Settlement};
use tokio::runtime::Handle;

use crate::messages::message::SendOutcome;
use crate::messages::receipt::offset_of;
use crate::state::Queues;

type SendFuture = BoxFuture<'static, Result<Vec<SendOutcome>, Error>>;

pub(super) struct RequestGuard {
    queues: Arc<Queues>,
    location: PartitionLocation,
    /// The send of the request message to its queue; `None` once it has completed.
    sending: Option<SendFuture>,
    sent: Vec<SendOutcome>,
    /// Delays node shutdown until the request's message is withdrawn from the queue.
    shutdown: Option<ShutdownGuard>,
}

impl RequestGuard {
    pub(super) fn new(
        queues: &Arc<Queues>,
        location: PartitionLocation,
        sending: SendFuture,
    ) -> Self {
        let (sending, shutdown) = (Some(sending), Some(queues.node.shutdown_guard()));
        Self { queues: Arc::clone(queues), location, sending, sent: Vec::new(), shutdown }
    }

    /// Waits until the request message is stored in its queue. If called again after that, it waits
    /// forever.
    ///
    /// # Errors
    /// The send failed, or its outcome is unknown.
    pub(super) async fn sent(&mut self) -> Result<(), Error> {
        let Some(sending) = &mut self.sending else { return std::future::pending().await };
        let sent = sending.await;
        self.sending = None;
        self.sent = sent?;
        Ok(())
    }

    /// Drops this guard but leaves the request message in its queue, until a worker settles it or
    /// it expires.
    pub(super) fn disarm(mut self) {
        (self.sending, self.sent) = (None, Vec::new());
    }
}

impl Drop for RequestGuard {
    fn drop(&mut self) {
        let (sending, sent) = (self.sending.take(), std::mem::take(&mut self.sent));
        if sending.is_none() && sent.is_empty() {
            return;
        }
        // No runtime: the process is exiting.
        if Handle::try_current().is_err() {
            return;
        }
        let (queues, location, shutdown) =
            (Arc::clone(&self.queues), self.location, self.shutdown.take());
        kontiki_base::spawn_for_request(async move {
            let sent = match sending {
                Some(sending) => sending.await.unwrap_or_default(),
                None => sent,
            };
            if let Err(error) = withdraw(&queues, location, &sent).await {
                tracing::debug!(%error, "failed to withdraw an abandoned request; it will expire");
            }
            drop(shutdown);
        });
    }
}

async fn withdraw(
    queues: &Arc<Queues>,
    location: PartitionLocation,
    sent: &[SendOutcome],
) -> Result<(), Error> {
    let offsets = sent.iter().filter(|sent| !sent.duplicate);
    let offsets = offsets.filter_map(|sent| offset_of(&sent.message_id));
    let action = Action::Withdraw;
    let settlements: Vec<Settlement> =
        offsets.map(|offset| Settlement { offset, lease: 0, action }).collect();
    if settlements.is_empty() {
        return Ok(());
    }
    let command = Command::Settle { queue: location.partition, settlements, reasons: Vec::new() };
    let deadline = queues.node.default_deadline();
    queues.node.call_queue(location.shard, command, Vec::new(), deadline).await.map(drop)
}
