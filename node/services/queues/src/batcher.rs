//! A task per queue that merges concurrent client calls into shared Raft commands.

use std::marker::PhantomData;
use std::sync::Arc;

use futures_util::future::BoxFuture;
use kontiki_shards::{Error, PartitionLocation};
use kontiki_storage::id::PartitionId;

use crate::messages::message::BATCH_BYTES;
use crate::pending_calls::{Admission, BatchItem, PendingCalls, Size};
use crate::state::Queues;

/// A type of client call that can be merged with others into one Raft command.
pub(crate) trait BatchedCall: BatchItem {
    /// Returns the buffer in which calls of this type wait to be proposed.
    fn pending(queues: &Queues) -> &PendingCalls<Self>;

    /// Proposes one command for all the calls, and responds to each when it completes.
    fn propose(
        queues: Arc<Queues>,
        location: PartitionLocation,
        all: Vec<Self>,
    ) -> BoxFuture<'static, ()>;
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
                let queues = Arc::clone(self);
                let task = BatchTask { queues, queue, ended: false, kind: PhantomData::<T> };
                self.node.spawn("queue batcher", task.run(location, request));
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
struct BatchTask<T: BatchedCall> {
    queues: Arc<Queues>,
    queue: PartitionId,
    /// Whether this task has finished normally, with no client calls left. Another task may then
    /// already serve the same queue.
    ended: bool,
    kind: PhantomData<T>,
}

impl<T: BatchedCall> BatchTask<T> {
    async fn run(mut self, mut location: PartitionLocation, first: T) {
        let mut all = vec![first];
        while !all.is_empty() {
            T::propose(Arc::clone(&self.queues), location, all).await;
            all = self.next(location);
            location.shard = self.queues.node.shard_of(location.partition, location.shard);
        }
    }

    /// Takes the waiting client calls that go into the next Raft command. If there are none, marks
    /// this task as ended.
    fn next(&mut self, location: PartitionLocation) -> Vec<T> {
        let limit = self.limit(location);
        let all = T::pending(&self.queues).lock().take(self.queue, limit);
        self.ended = all.is_empty();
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
            T::pending(&self.queues).lock().drop_queue(self.queue);
        }
    }
}
