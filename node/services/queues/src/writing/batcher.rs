//! Merges the sends or settlements that wait for a queue into one Raft command.
//!
//! The caller proposes a queue's first command itself, so that its commands for many queues share
//! a [batch](kontiki_raft::batching). A task then handles the replies and the later calls.

use std::future::{pending, poll_fn};
use std::marker::PhantomData;
use std::sync::Arc;

use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use kontiki_shards::{Error, PartitionLocation};
use tokio::time::{Instant, timeout_at};

use crate::messages::message::BATCH_BYTES;
use crate::state::Queues;
use crate::writing::pending_calls::{Admission, BatchItem, PendingCalls, Size};

/// A type of client call that can be merged with others into one Raft command.
pub(crate) trait BatchedCall: BatchItem {
    /// Returns the buffer in which calls of this type wait to be proposed.
    fn pending(queues: &Queues) -> &PendingCalls<Self>;

    /// Proposes `first` and the task's further calls in order, and responds to each.
    fn serve(task: BatchTask<Self>, first: Self) -> BoxFuture<'static, ()>;
}

impl Queues {
    /// Submits a call after the queue's earlier calls. Fails as throttled if the buffer is full.
    pub(crate) fn submit_call<T: BatchedCall>(
        self: &Arc<Self>,
        location: PartitionLocation,
        request: T,
    ) -> Result<(), Error> {
        let queue = location.partition;
        let limit = self.node.options.queues.waiting_max;
        let admission = T::pending(self).lock().admit(queue, request, limit);
        match admission {
            Admission::Propose(request) => {
                let (queues, taken_at) = (Arc::clone(self), Instant::now());
                let task =
                    BatchTask { queues, location, taken_at, ended: false, kind: PhantomData };
                let mut serving = T::serve(task, request);
                if (&mut serving).now_or_never().is_none() {
                    self.node.spawn("queue batcher", serving);
                }
                Ok(())
            }
            Admission::Buffered => Ok(()),
            Admission::Full => {
                let retry_ms = self.node.options.produce.retry_after_ms;
                Err(Error::throttled("broker.queues.waiting_max", limit, retry_ms))
            }
        }
    }
}

/// The task that merges concurrent client calls to one queue into Raft commands. Dropping it fails
/// the calls that are still waiting.
pub(crate) struct BatchTask<T: BatchedCall> {
    pub(crate) queues: Arc<Queues>,
    pub(crate) location: PartitionLocation,
    /// When the calls of the last command were taken.
    taken_at: Instant,
    /// Whether this task has finished normally, with no client calls left. Another task may then
    /// already serve the same queue.
    ended: bool,
    kind: PhantomData<fn(T)>,
}

impl<T: BatchedCall> BatchTask<T> {
    /// Waits until a further command should join those in flight. [`Self::next`] then returns
    /// at least one call. Call it again whenever a command completes.
    pub(crate) async fn next_is_due(&self, is_spaced: bool) {
        let (node, location) = (&self.queues.node, self.location);
        let buffered = |size| {
            poll_fn(move |it| {
                T::pending(&self.queues).lock().poll_size(location.partition, size, it)
            })
        };
        buffered(Size::default()).await;
        let due = node.router.next_command_at(location.shard, self.taken_at, !is_spaced);
        match due.filter(|_| node.router.checks_order(location.shard)) {
            None => pending().await,
            Some(due) if due <= Instant::now() => {}
            // A batch that becomes full goes earlier.
            Some(due) => timeout_at(due, buffered(self.limit(location))).await.unwrap_or(()),
        }
    }

    /// Takes the waiting client calls that go into the next Raft command. If there are none, marks
    /// this task as ended.
    pub(crate) fn next(&mut self) -> Vec<T> {
        let (queue, limit) = (self.location.partition, self.limit(self.location));
        let all = T::pending(&self.queues).lock().take(queue, limit);
        self.location.shard = self.queues.node.shard_of(queue, self.location.shard);
        (self.ended, self.taken_at) = (all.is_empty(), Instant::now());
        all
    }

    fn limit(&self, location: PartitionLocation) -> Size {
        let options = &self.queues.node.options.queues;
        // Send requests are merged into one batch, which must not exceed the queue's
        // `message_bytes_max`.
        let batch = self.queues.node.catalog.settings_of(location.topic).message_bytes_max as usize;
        let bytes = options.gather_bytes_max.min(batch.saturating_sub(BATCH_BYTES));
        Size { messages: options.gather_messages_max, bytes }
    }
}

impl<T: BatchedCall> Drop for BatchTask<T> {
    fn drop(&mut self) {
        if !self.ended {
            T::pending(&self.queues).lock().drop_queue(self.location.partition);
        }
    }
}
