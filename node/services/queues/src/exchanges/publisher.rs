//! Pipelines one client's publishes while preserving their order.
//!
//! Each call routes its messages and enqueues them before the next call starts, and a queue stores
//! messages in that order (see `pending_calls`). No call waits for an earlier one to be stored, so
//! a stalled queue delays only its own messages.

use std::sync::Arc;

use futures_util::FutureExt as _;
use kontiki_shards::{Error, Share};
use tokio::sync::{Mutex, OwnedMutexGuard, watch};
use tokio::time::{Instant, timeout_at};

use crate::exchanges::publish::{Outcome, Publication, Publish};
use crate::state::Queues;

/// An ordered publisher: in each queue, a call's messages follow those of earlier calls, across all
/// exchanges. A message that fails or is rejected leaves a gap.
pub struct Publisher {
    queues: Arc<Queues>,
    /// FIFO lock that keeps publish calls in order.
    turn: Arc<Mutex<()>>,
    /// Number of this publisher's calls that currently hold a memory reservation.
    holders: Arc<watch::Sender<usize>>,
}

impl Queues {
    /// Creates an ordered publisher. The caller must bound its number of in-flight calls.
    #[must_use]
    pub fn publisher(self: &Arc<Self>) -> Publisher {
        let holders = Arc::new(watch::Sender::new(0));
        Publisher { queues: Arc::clone(self), turn: Arc::default(), holders }
    }
}

impl Publisher {
    /// Publishes like [`Broker::publish`]. The call's order is fixed when this function returns. If
    /// the node is out of memory, the call waits for earlier calls, and fails if there are none.
    ///
    /// Dropping the future does not cancel the publish: the messages may still be stored.
    pub fn publish(&self, publish: Publish) -> impl Future<Output = Outcome> + Send + use<> {
        let queues = Arc::clone(&self.queues);
        let deadline = publish.deadline();
        let holders = Arc::clone(&self.holders);
        let mut turn = Box::pin(Arc::clone(&self.turn).lock_owned());
        // Poll the lock now: the first poll fixes this call's position among the waiters.
        let acquired = tokio::task::unconstrained(&mut turn).now_or_never();
        async move {
            let turn = match acquired {
                Some(turn) => turn,
                None => timeout_at(deadline, turn).await.map_err(|_| {
                    Error::leader_timeout(&format!("exchange {:?}", publish.exchange))
                })?,
            };
            let line = PublishTicket { turn: Some(turn), holders: Some(holders), holds: false };
            queues.publish_ordered(publish, deadline, line).await
        }
    }
}

/// Keeps one publish call in order with the other calls of the same publisher.
pub(super) struct PublishTicket {
    /// Guard of the lock that later publish calls wait for.
    turn: Option<OwnedMutexGuard<()>>,
    holders: Option<Arc<watch::Sender<usize>>>,
    /// Whether this publish call holds a memory reservation and is counted in `holders`.
    holds: bool,
}

impl PublishTicket {
    /// Returns a value for a publish call that need not wait for other calls.
    pub(super) fn unordered() -> Self {
        Self { turn: None, holders: None, holds: false }
    }

    /// Lets the publisher's next call begin.
    pub(super) fn release(&mut self) {
        self.turn = None;
    }

    /// Calls [`Queues::reserve_publish`], waiting for earlier calls to free memory if necessary.
    ///
    /// # Errors
    /// THROTTLED, if no earlier call holds memory or none finishes in time.
    pub(super) async fn reserve(
        &mut self,
        queues: &Queues,
        messages: &[Publication],
        targets: usize,
        deadline: Instant,
    ) -> Result<(usize, Share), Error> {
        let Some(holders) = &self.holders else { return queues.reserve_publish(messages, targets) };
        let mut ends = holders.subscribe();
        loop {
            // Read the number of reservations first, so that a release during the attempt still
            // wakes this call.
            let others = *ends.borrow_and_update();
            match queues.reserve_publish(messages, targets) {
                Ok(reserve) => {
                    holders.send_modify(|holders| *holders += 1);
                    self.holds = true;
                    return Ok(reserve);
                }
                Err(full) if others == 0 => return Err(full),
                Err(full) => {
                    let ended = timeout_at(deadline, ends.changed()).await;
                    if ended.is_err() {
                        return Err(full);
                    }
                }
            }
        }
    }
}

impl Drop for PublishTicket {
    fn drop(&mut self) {
        if let Some(holders) = self.holders.as_ref().filter(|_| self.holds) {
            holders.send_modify(|holders| *holders -= 1);
        }
    }
}
