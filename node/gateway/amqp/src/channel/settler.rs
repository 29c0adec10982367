//! Sends acks, rejects and requeues to their queues. AMQP cannot tell the client that one failed,
//! so failures are retried here for up to one lease duration.
//!
//! For the same reason, no client waits for an ack. Most of a commit's cost is independent of its
//! size, so a busy consumer's acks are sent together, once per `amqp.ack_interval_ms`. The leader
//! may use the rest of that time to wait for another write.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::stream::{FuturesUnordered, StreamExt as _};
use kontiki_broker::Code;
use kontiki_broker::batching::{batch, batched};
use kontiki_broker::queues::{Action, MESSAGES_MAX, Settle};
use tokio::time::{Instant, sleep};

use crate::context::ConnectionContext;

/// A channel stops fetching messages while this many acks, rejects and requeues are in flight.
const IN_FLIGHT_MAX: usize = 8_192;
/// Backoff after a transient failure.
pub(super) const RETRY_BACKOFF: Duration = Duration::from_millis(250);
/// Maximum time that a publish waits for an earlier requeue on its channel to be stored. Without a
/// limit, a shard that is down would block the channel.
const REQUEUE_TIMEOUT: Duration = Duration::from_secs(1);

/// Returns the action that requeues a message immediately, at its original position and marked as
/// redelivered.
pub(super) fn requeue(failed: bool) -> Action {
    Action::Release { delay_ms: Some(0), failed }
}

/// Sends settlements, retrying transient errors.
async fn settle(
    conn: &ConnectionContext,
    queue: &str,
    settlements: &[Settle],
    deferred_until: Option<Instant>,
) {
    let deadline = Instant::now() + Duration::from_millis(conn.options.lease_ms.into());
    let all_requeues = settlements.iter().all(|settlement| is_requeue(&settlement));
    loop {
        let host = conn.host();
        let settled = match all_requeues {
            true => host.session().release_held(queue, settlements.to_vec()).await,
            false => host.session().settle_by(queue, settlements.to_vec(), deferred_until).await,
        };
        let Err(error) = settled else { return };
        if !error.is_retryable() || error.code == Code::STOPPING || Instant::now() >= deadline {
            tracing::debug!(%error, "settlement failed; messages will be redelivered when their \
                                     leases expire");
            return;
        }
        sleep(RETRY_BACKOFF).await;
    }
}

fn is_requeue(settlement: &&Settle) -> bool {
    matches!(settlement.action, Action::Release { .. } | Action::Return)
}

/// Tracks buffered and in-flight settlements that return a message to its queue.
#[derive(Default)]
struct PendingRequeues {
    count: usize,
    deadline: Option<Instant>,
}

impl PendingRequeues {
    fn add(&mut self) {
        self.count += 1;
        self.deadline = Some(Instant::now() + REQUEUE_TIMEOUT);
    }

    fn active_deadline(&self) -> Option<Instant> {
        self.deadline.filter(|deadline| self.count > 0 && Instant::now() < *deadline)
    }
}

/// The buffered and in-flight settlements of one channel.
pub(super) struct Settler {
    conn: Arc<ConnectionContext>,
    /// Settlements not sent yet, by native queue name.
    buffered: BTreeMap<Arc<str>, Vec<Settle>>,
    /// Whether any of them must be sent at once.
    is_urgent: bool,
    /// The time until which the others are buffered.
    deferred_until: Instant,
    /// When the oldest of them was buffered.
    buffered_at: Instant,
    /// The queues whose leaders may be keeping settlements of this channel.
    deferring: BTreeSet<Arc<str>>,
    calls: FuturesUnordered<BoxFuture<'static, Vec<Settle>>>,
    in_flight: usize,
    requeues: PendingRequeues,
}

impl Settler {
    pub(super) fn new(conn: &Arc<ConnectionContext>) -> Self {
        let (conn, buffered, calls) = (Arc::clone(conn), BTreeMap::new(), FuturesUnordered::new());
        Self {
            conn,
            buffered,
            is_urgent: false,
            deferred_until: Instant::now(),
            buffered_at: Instant::now(),
            deferring: BTreeSet::new(),
            calls,
            in_flight: 0,
            requeues: PendingRequeues::default(),
        }
    }

    /// Buffers an ack, reject or requeue. Does nothing without a `receipt`: stream messages and
    /// direct replies need no settling.
    pub(super) fn add(&mut self, queue: &Arc<str>, receipt: Option<String>, action: Action) {
        self.is_urgent |= receipt.is_some();
        self.add_deferred(queue, receipt, action);
    }

    /// Like [`add`](Self::add), for a settlement that may wait for later ones.
    pub(super) fn add_deferred(
        &mut self,
        queue: &Arc<str>,
        receipt: Option<String>,
        action: Action,
    ) {
        if let Some(receipt) = receipt {
            if self.buffered.is_empty() {
                self.buffered_at = Instant::now();
            }
            let settlements = self.buffered.entry(Arc::clone(queue)).or_default();
            let settlement = Settle { receipt, action, cause: None };
            if is_requeue(&&settlement) {
                self.requeues.add();
            }
            settlements.push(settlement);
            self.is_urgent |= settlements.len() >= MESSAGES_MAX;
        }
    }

    /// Returns when the buffered settlements must be sent at the latest, if there are any.
    pub(super) fn deadline(&self) -> Option<Instant> {
        (!self.buffered.is_empty()).then_some(self.deferred_until)
    }

    /// Whether the buffered settlements must be sent now.
    pub(super) fn is_due(&self) -> bool {
        self.is_urgent || self.deadline().is_some_and(|deadline| deadline <= Instant::now())
    }

    pub(super) fn has_requeues(&self) -> bool {
        self.requeues.count > 0
    }

    pub(super) fn is_idle(&self) -> bool {
        self.buffered.is_empty() && self.calls.is_empty()
    }

    /// Returns until when publishes must wait for the channel's pending requeues; `None` if they
    /// need not wait.
    pub(super) fn requeue_deadline(&self) -> Option<Instant> {
        self.requeues.active_deadline()
    }

    pub(super) fn permits_receiving(&self) -> bool {
        self.requeues.count == 0 && self.in_flight < IN_FLIGHT_MAX
    }

    /// Has all settlements stored without a further delay, because the client waits for them.
    pub(super) fn flush(&mut self) {
        let queues = std::mem::take(&mut self.deferring);
        batch(|| queues.iter().for_each(|it| self.conn.host().session().flush_settlements(it)));
        self.is_urgent |= !self.buffered.is_empty();
        self.start();
    }

    /// Sends the buffered settlements.
    pub(super) fn start(&mut self) {
        if self.buffered.is_empty() {
            return;
        }
        let (now, interval) =
            (Instant::now(), Duration::from_millis(self.conn.options.ack_interval_ms));
        let until = Some(self.buffered_at + interval).filter(|it| now < *it && !self.is_urgent);
        (self.is_urgent, self.deferred_until) = (false, now + interval);
        for (queue, all) in std::mem::take(&mut self.buffered) {
            self.deferring.extend(until.map(|_| Arc::clone(&queue)));
            self.in_flight += all.len();
            let mut all = all.into_iter();
            while all.len() > 0 {
                let chunk: Vec<Settle> = all.by_ref().take(MESSAGES_MAX).collect();
                let (conn, queue) = (Arc::clone(&self.conn), Arc::clone(&queue));
                self.calls.push(Box::pin(async move {
                    settle(&conn, &queue, &chunk, until).await;
                    chunk
                }));
            }
        }
    }

    /// Waits for one in-flight request to complete. Cancel safe.
    pub(super) async fn complete_next(&mut self) {
        // New requests are submitted by their first poll, so those for one shard share an entry.
        let Some(chunk) = batched(self.calls.next()).await else {
            return std::future::pending().await;
        };
        self.in_flight -= chunk.len();
        self.requeues.count -= chunk.iter().filter(is_requeue).count();
        if self.calls.is_empty() {
            self.deferring.clear();
        }
    }

    pub(super) async fn finish(&mut self) {
        self.flush();
        while !self.is_idle() {
            self.complete_next().await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn publishes_wait_only_briefly_for_a_requeue_that_is_stuck() {
        let mut requeues = PendingRequeues::default();
        requeues.add();
        assert_eq!(requeues.active_deadline(), Some(Instant::now() + REQUEUE_TIMEOUT));
        sleep(REQUEUE_TIMEOUT).await;
        assert_eq!(requeues.active_deadline(), None);
        requeues.add();
        assert!(requeues.active_deadline().is_some());
        requeues.count -= 2;
        assert_eq!(requeues.active_deadline(), None);
    }
}
