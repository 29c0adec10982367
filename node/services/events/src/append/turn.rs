//! Lets one caller have several requests in flight that take effect in order.
//!
//! On the store's leader, the requests of a chain go to one appender. Once that leaves an append
//! for a retry, it refuses the rest of the chain, and each request retries after its predecessor
//! has ended. On other nodes, a request has no successor.

use std::future::pending;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use kontiki_base::Error;
use kontiki_shards::Router;
use kontiki_storage::id::PartitionId;
use tokio::sync::{mpsc, oneshot};
use tokio::time::{Instant, sleep_until};

use super::appender::Job;
use super::errors::interrupted;

/// The state that consecutive requests share.
pub(super) struct Chain {
    pub(super) partition: PartitionId,
    pub(super) appender: mpsc::Sender<Job>,
    /// Whether the appender refuses further requests.
    pub(super) is_broken: Arc<AtomicBool>,
}

/// The place of a request among its caller's. The default one has no predecessor or successor.
#[derive(Default)]
pub struct Turn {
    pub(super) chain: Option<Chain>,
    has_failed: bool,
    /// Closed when the predecessor has ended. A message means that it has failed.
    previous: Option<oneshot::Receiver<()>>,
    running: Option<oneshot::Sender<()>>,
    successor: Option<oneshot::Sender<Self>>,
}

impl Turn {
    /// Returns the turn of the next request, once that may start beside `in_flight` others. If the
    /// future never resolves, begin with a default turn after all requests have ended.
    pub fn successor(&mut self, in_flight: usize) -> impl Future<Output = Self> + Send + use<> {
        let (sender, receiver) = oneshot::channel();
        let due = Instant::now() + Router::command_interval(in_flight);
        self.successor = Some(sender);
        async move {
            let Ok(turn) = receiver.await else { return pending().await };
            sleep_until(due).await;
            let is_broken = |chain: &Chain| chain.is_broken.load(Ordering::Relaxed);
            if turn.chain.as_ref().is_some_and(is_broken) { pending().await } else { turn }
        }
    }

    pub(super) fn has_predecessor(&self) -> bool {
        self.previous.is_some()
    }

    /// Waits until all earlier requests have ended.
    ///
    /// # Errors
    /// The client must repeat one of them, which a new attempt of this request would overtake.
    pub async fn wait_for_earlier(&mut self) -> Result<(), Error> {
        if let Some(previous) = self.previous.take()
            && previous.await.is_ok()
        {
            self.fail();
        }
        if self.has_failed { Err(interrupted()) } else { Ok(()) }
    }

    /// Keeps the later requests from making new attempts.
    pub fn fail(&mut self) {
        self.has_failed = true;
        if let Some(running) = self.running.take() {
            let _ = running.send(());
        }
    }

    /// Lets the next request start, because this one is queued for the chain's appender.
    pub(super) fn pass_on(&mut self, chain: Chain) {
        if let Some(successor) = self.successor.take() {
            let (running, previous) = oneshot::channel();
            self.running = Some(running);
            let next = Self { chain: Some(chain), previous: Some(previous), ..Self::default() };
            // The caller may have no further request.
            drop(successor.send(next));
        }
    }
}
