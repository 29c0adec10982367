//! Pipelines one client's publishes while preserving their order.
//!
//! Each publish call routes its messages and hands them to their queues before the next call
//! starts. A queue stores messages in that order (see `writing/calls`). No call waits for an
//! earlier one to be stored, so a stalled queue delays only its own messages.

use std::sync::Arc;

use futures_util::FutureExt as _;
use kontiki_base::{Error, Share};
use tokio::sync::{Mutex, OwnedMutexGuard, watch};
use tokio::time::{Instant, timeout_at};

use crate::exchanges::publish::{Outcome, Publication, Publish};
use crate::state::Queues;
use crate::writing::attempt::PublishAttempt;

/// A publisher whose messages reach each queue in the order of its calls, even through different
/// exchanges. If a message fails, later ones are still stored.
pub struct Publisher {
    queues: Arc<Queues>,
    /// FIFO lock that keeps publish calls in order.
    turn: Arc<Mutex<()>>,
    /// Number of this publisher's calls that currently hold a memory reservation.
    holders: Arc<watch::Sender<usize>>,
    attempt: Option<Arc<PublishAttempt>>,
}

impl Queues {
    /// Creates an ordered publisher. The caller must bound its number of in-flight calls.
    pub fn publisher(self: &Arc<Self>) -> Publisher {
        let holders = Arc::new(watch::Sender::new(0));
        Publisher { queues: Arc::clone(self), turn: Arc::default(), holders, attempt: None }
    }
}

impl Publisher {
    /// Makes all calls part of `attempt`. A message that fails temporarily then also fails the
    /// later ones, and a write with an unknown outcome is repeated even after the call's timeout.
    #[must_use]
    pub fn for_attempt(self, attempt: Arc<PublishAttempt>) -> Self {
        Self { attempt: Some(attempt), ..self }
    }

    /// Whether a gateway may add a call to those in flight. Half of the node's limits is left to
    /// other publishers.
    pub fn has_room(&self) -> bool {
        let node = &self.queues.node;
        node.has_spare_write_budget()
            && !self.attempt.as_ref().is_some_and(|attempt| attempt.has_failures())
            && self.queues.sends.messages() <= node.options.queues.waiting_max / 2
    }

    /// Records that a call was refused before it got its place in the order.
    pub fn record_refusal(&self, publish: &Publish, error: &Error) {
        if let (Some(attempt), Some(first)) = (&self.attempt, publish.messages.first()) {
            attempt.fail_all(first.number, error);
        }
    }

    /// Publishes like [`Queues::publish`], in the order in which this function is called. If the
    /// node is short of memory, waits for this publisher's earlier calls to free some, and fails if
    /// there are none.
    ///
    /// Dropping the future does not cancel the publish: the messages may still be stored.
    pub fn publish(&self, publish: Publish) -> impl Future<Output = Outcome> + Send + use<> {
        let queues = Arc::clone(&self.queues);
        let deadline = publish.deadline();
        let (holders, attempt) = (Arc::clone(&self.holders), self.attempt.clone());
        let mut turn = Box::pin(Arc::clone(&self.turn).lock_owned());
        // Poll the lock once now, so that this call gets its place in the lock's queue before any
        // later call.
        let acquired = tokio::task::unconstrained(&mut turn).now_or_never();
        async move {
            let turn = match acquired {
                Some(turn) => turn,
                None => timeout_at(deadline, turn).await.map_err(|_| {
                    Error::leader_timeout(&format!("exchange {:?}", publish.exchange))
                })?,
            };
            let line = PublishTicket { turn: Some(turn), holders: Some(holders), holds: false };
            queues.publish_ordered(publish, &[], deadline, line, attempt.as_ref()).await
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
    /// Creates the value for a standalone publish call, which is not ordered relative to other
    /// calls.
    pub(super) fn unordered() -> Self {
        Self { turn: None, holders: None, holds: false }
    }

    /// Lets the publisher's next call begin.
    pub(super) fn release(&mut self) {
        self.turn = None;
    }

    /// Reserves memory for a publish with [`Queues::reserve_publish`]. If there is not enough,
    /// waits for this publisher's earlier calls to free some.
    ///
    /// # Errors
    /// THROTTLED if memory is short and this publisher's earlier calls do not free enough in time.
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
            // Read the count before trying to reserve, so that memory freed during the attempt
            // still wakes this call.
            let others = *ends.borrow_and_update();
            match queues.reserve_publish(messages, targets) {
                Ok(reserve) => {
                    // No other call waits, because this one has the turn.
                    holders.send_if_modified(|count| {
                        *count += 1;
                        false
                    });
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
            holders.send_if_modified(|count| {
                *count -= 1;
                holders.receiver_count() > 0
            });
        }
    }
}
