//! A guard for a request whose caller is waiting. Dropping it withdraws the request's message from
//! the queue, unless a worker has leased it.

use std::sync::Arc;

use futures_util::future::BoxFuture;
use kontiki_shards::{Error, Open, Place};
use kontiki_state::catalog::FeatureLevel;
use kontiki_state::queue::{Action, Command, Settlement};
use tokio::runtime::Handle;

use crate::message::Sent;
use crate::receipt::offset_of;
use crate::state::Queues;

type Sending = BoxFuture<'static, Result<Vec<Sent>, Error>>;

pub(super) struct Asked {
    queues: Arc<Queues>,
    place: Place,
    /// The send, while it is in flight.
    sending: Option<Sending>,
    sent: Vec<Sent>,
    /// Delays node shutdown until the message is withdrawn, since shutdown ends all callers.
    in_order: Option<Open>,
}

impl Asked {
    pub(super) fn new(queues: &Arc<Queues>, place: Place, sending: Sending) -> Self {
        let (sending, in_order) = (Some(sending), Some(queues.node.open()));
        Self { queues: Arc::clone(queues), place, sending, sent: Vec::new(), in_order }
    }

    /// Resolves once, when the message is stored.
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

    /// Disarms the guard: the replier settles the message, or the message expires.
    pub(super) fn leave(mut self) {
        (self.sending, self.sent) = (None, Vec::new());
    }
}

impl Drop for Asked {
    fn drop(&mut self) {
        let (sending, sent) = (self.sending.take(), std::mem::take(&mut self.sent));
        if sending.is_none() && sent.is_empty() {
            return;
        }
        // No runtime: the process is exiting.
        let Ok(runtime) = Handle::try_current() else { return };
        let (queues, place, in_order) =
            (Arc::clone(&self.queues), self.place, self.in_order.take());
        runtime.spawn(async move {
            let sent = match sending {
                Some(sending) => sending.await.unwrap_or_default(),
                None => sent,
            };
            if let Err(error) = withdraw(&queues, place, &sent).await {
                tracing::debug!(%error, "failed to withdraw an abandoned request; it will expire");
            }
            drop(in_order);
        });
    }
}

async fn withdraw(queues: &Arc<Queues>, place: Place, sent: &[Sent]) -> Result<(), Error> {
    let offsets = sent.iter().filter(|sent| !sent.duplicate);
    let offsets = offsets.filter_map(|sent| offset_of(&sent.message_id));
    let action = Action::Withdraw;
    let settlements: Vec<Settlement> =
        offsets.map(|offset| Settlement { offset, lease: 0, action }).collect();
    if settlements.is_empty() || !queues.node.is_at(FeatureLevel::PARKING) {
        return Ok(());
    }
    let command = Command::Settle { queue: place.partition, settlements, reasons: Vec::new() };
    let deadline = queues.node.default_deadline();
    queues.node.ask_queue(place.shard, command, Vec::new(), deadline).await.map(drop)
}
