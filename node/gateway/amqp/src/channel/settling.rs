//! Sends settlements (acknowledge, release, reject) to their queues. AMQP has no response to an
//! acknowledgement, so a failed one is retried here for up to one lease duration.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::stream::{FuturesUnordered, StreamExt as _};
use kontiki_broker::queues::{Action, MESSAGES_MAX, Settle};
use kontiki_broker::{Code, Kind};
use tokio::time::{Instant, sleep};

use crate::link::Link;

/// Receiving pauses while this many settlements are in flight.
const UNDER_WAY_MAX: usize = 8_192;
/// Backoff after a transient failure.
pub(super) const PAUSE: Duration = Duration::from_millis(250);
/// Maximum time that publishes wait for a requeue, whose shard may be down while theirs are up.
const REQUEUE_WAIT: Duration = Duration::from_secs(1);

/// Returns the action that requeues a message immediately, at its original position and marked as
/// redelivered.
pub(super) fn requeue(failed: bool) -> Action {
    Action::Release { delay_ms: Some(0), failed }
}

/// Sends settlements, retrying transient errors. Returns false if it gave up.
pub(super) async fn settle(link: &Link, queue: &str, settlements: &[Settle]) -> bool {
    let until = Instant::now() + Duration::from_millis(link.options.lease_ms.into());
    let gives_back = settlements.iter().all(|settlement| goes_back(&settlement));
    loop {
        let host = link.host();
        let settled = match gives_back {
            true => host.session().give_back(queue, settlements.to_vec()).await,
            false => host.session().settle(queue, settlements.to_vec()).await,
        };
        let Err(error) = settled else { return true };
        if !error.is_retryable() || error.code == Code::STOPPING || Instant::now() >= until {
            tracing::debug!(%error, "settlement failed, messages will be redelivered when their \
                                     leases expire");
            return error.kind == Kind::NotFound;
        }
        sleep(PAUSE).await;
    }
}

fn goes_back(settlement: &&Settle) -> bool {
    matches!(settlement.action, Action::Release { .. } | Action::Return)
}

/// Tracks buffered and in-flight settlements that return a message to its queue.
#[derive(Default)]
struct GoingBack {
    count: usize,
    until: Option<Instant>,
}

impl GoingBack {
    fn add(&mut self) {
        self.count += 1;
        self.until = Some(Instant::now() + REQUEUE_WAIT);
    }

    fn awaited_until(&self) -> Option<Instant> {
        self.until.filter(|until| self.count > 0 && Instant::now() < *until)
    }
}

/// The buffered and in-flight settlements of one channel.
pub(super) struct Settling {
    link: Arc<Link>,
    /// Settlements not sent yet, by native queue name.
    gathered: BTreeMap<Arc<str>, Vec<Settle>>,
    calls: FuturesUnordered<BoxFuture<'static, (Vec<Settle>, bool)>>,
    under_way: usize,
    going_back: GoingBack,
    /// Whether a request has failed permanently since this flag was last reset.
    pub(super) has_failed: bool,
}

impl Settling {
    pub(super) fn new(link: &Arc<Link>) -> Self {
        let (link, gathered, calls) = (Arc::clone(link), BTreeMap::new(), FuturesUnordered::new());
        Self {
            link,
            gathered,
            calls,
            under_way: 0,
            going_back: GoingBack::default(),
            has_failed: false,
        }
    }

    /// Buffers a settlement. Stream messages and replies have no receipt and are ignored.
    pub(super) fn add(&mut self, queue: &Arc<str>, receipt: Option<String>, action: Action) {
        if let Some(receipt) = receipt {
            let settlements = self.gathered.entry(Arc::clone(queue)).or_default();
            let settlement = Settle { receipt, action, said: None };
            if goes_back(&&settlement) {
                self.going_back.add();
            }
            settlements.push(settlement);
        }
    }

    pub(super) fn is_idle(&self) -> bool {
        self.gathered.is_empty() && self.calls.is_empty()
    }

    /// Returns the deadline until which publishes wait for pending requeues; `None` if they need
    /// not wait.
    pub(super) fn requeue_deadline(&self) -> Option<Instant> {
        self.going_back.awaited_until()
    }

    pub(super) fn permits_receiving(&self) -> bool {
        self.going_back.count == 0 && self.under_way < UNDER_WAY_MAX
    }

    /// Sends the buffered settlements.
    pub(super) fn start(&mut self) {
        for (queue, all) in std::mem::take(&mut self.gathered) {
            self.under_way += all.len();
            let mut all = all.into_iter();
            while all.len() > 0 {
                let some: Vec<Settle> = all.by_ref().take(MESSAGES_MAX).collect();
                let (link, queue) = (Arc::clone(&self.link), Arc::clone(&queue));
                self.calls.push(Box::pin(async move {
                    let done = settle(&link, &queue, &some).await;
                    (some, done)
                }));
            }
        }
    }

    /// Waits for one in-flight request to complete. Cancel safe.
    pub(super) async fn progress(&mut self) {
        let Some((some, done)) = self.calls.next().await else {
            return std::future::pending().await;
        };
        self.under_way -= some.len();
        self.going_back.count -= some.iter().filter(goes_back).count();
        self.has_failed |= !done;
    }

    pub(super) async fn finish(&mut self) {
        self.start();
        while !self.is_idle() {
            self.progress().await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn publishes_wait_only_briefly_for_a_requeue_that_is_stuck() {
        let mut going_back = GoingBack::default();
        going_back.add();
        assert_eq!(going_back.awaited_until(), Some(Instant::now() + REQUEUE_WAIT));
        sleep(REQUEUE_WAIT).await;
        assert_eq!(going_back.awaited_until(), None);
        going_back.add();
        assert!(going_back.awaited_until().is_some());
        going_back.count -= 2;
        assert_eq!(going_back.awaited_until(), None);
    }
}
