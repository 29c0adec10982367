//! The per-queue task that proposes the calls buffered in `pending_calls` as shared commands.

use std::marker::PhantomData;
use std::sync::Arc;

use futures_util::future::BoxFuture;
use kontiki_shards::{Error, Place};
use kontiki_storage::id::PartitionId;

use crate::message::BATCH_BYTES;
use crate::pool::{Entered, Pooled, Pools, Size};
use crate::state::Queues;

/// A kind of call that is coalesced into shared commands.
pub(crate) trait Batched: Pooled {
    /// Returns the buffer for this kind of call.
    fn pools(queues: &Queues) -> &Pools<Self>;

    /// Proposes one command for all the calls, and responds to each when it completes.
    fn propose(queues: Arc<Queues>, place: Place, all: Vec<Self>) -> BoxFuture<'static, ()>;
}

impl Queues {
    /// Submits a call after the queue's earlier calls. Fails as throttled if the buffer is full.
    pub(crate) fn pool<T: Batched>(
        self: &Arc<Self>,
        place: Place,
        request: T,
    ) -> Result<(), Error> {
        let queue = place.partition;
        let most = self.node.options.queues.waiting_max;
        let entered = T::pools(self).lock().enter(queue, request, most);
        match entered {
            Entered::Goes(request) => {
                let queues = Arc::clone(self);
                let open = Open { queues, queue, ended: false, kind: PhantomData::<T> };
                tokio::spawn(open.run(place, request));
                Ok(())
            }
            Entered::Waits => Ok(()),
            Entered::Full => {
                let retry_ms = self.node.options.produce.retry_after_ms;
                Err(Error::throttled("broker.queues.waiting_max", most, retry_ms))
            }
        }
    }
}

/// A queue's batching task. If it ends early, dropping it fails the buffered calls.
struct Open<T: Batched> {
    queues: Arc<Queues>,
    queue: PartitionId,
    /// Whether the task has marked the queue as idle, so another task may own it now.
    ended: bool,
    kind: PhantomData<T>,
}

impl<T: Batched> Open<T> {
    async fn run(mut self, place: Place, first: T) {
        let mut all = vec![first];
        while !all.is_empty() {
            T::propose(Arc::clone(&self.queues), place, all).await;
            all = self.next(place);
        }
    }

    /// Takes the calls for the next command; if there are none, the task ends.
    fn next(&mut self, place: Place) -> Vec<T> {
        let most = self.most(place);
        let all = T::pools(&self.queues).lock().take(self.queue, most);
        self.ended = all.is_empty();
        all
    }

    fn most(&self, place: Place) -> Size {
        let options = &self.queues.node.options.queues;
        // A coalesced batch must not exceed the size limit of a single send.
        let batch = self.queues.node.catalog.settings_of(place.topic).message_bytes_max as usize;
        let bytes = options.gather_bytes_max.min(batch.saturating_sub(BATCH_BYTES));
        Size { messages: options.gather_messages_max, bytes }
    }
}

impl<T: Batched> Drop for Open<T> {
    fn drop(&mut self) {
        if !self.ended {
            T::pools(&self.queues).lock().drop_queue(self.queue);
        }
    }
}
