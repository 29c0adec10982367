//! Merges the sends, settlements or small records that wait for a partition into one command.
//!
//! The caller proposes an idle partition's command itself, so that its commands for many partitions
//! share a [network write and a log entry](crate::batching). It also handles the reply, unless a
//! second call arrives first. A task then handles the replies, and proposes the later calls when
//! [`Router::next_command_at`] allows.

mod buffer;
mod task;

use std::collections::VecDeque;
use std::future::{pending, poll_fn};
use std::sync::Arc;
use std::time::Duration;

use kontiki_base::batch::BATCH_BYTES;
use kontiki_base::{Claim, Error, Options};
use kontiki_lock::Mutex;
use kontiki_storage::id::{PartitionId, ShardId};
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout, timeout_at};

use self::buffer::CallBuffer;
pub use self::buffer::{BatchItem, Size};
pub use self::task::Response;
use crate::{Admission, Node, PartitionLocation, Router};

/// Extra wait after a call's deadline, so that its command can still report a more specific error
/// than a timeout.
const RESULT_GRACE: Duration = Duration::from_millis(20);

/// A kind of call that can be merged with others into one command.
pub trait BatchedCall: BatchItem {
    /// The service that makes these calls.
    type Service: Send + Sync + 'static;
    /// A command in flight. Only a partition's oldest one is polled.
    type Command: Future<Output: Send> + Unpin + Send + 'static;

    /// Returns the service's batcher for these calls.
    fn batcher(service: &Self::Service) -> &Batcher<Self>;

    /// Returns the size limit of a command.
    fn size_max(options: &Options) -> Size;

    /// [Takes](Window::take) the next calls, and adds their command to the window.
    fn propose(window: &mut Window<Self>);

    /// Handles the reply to a command that has left the window.
    fn finish(
        _window: &mut Window<Self>,
        _command: Self::Command,
        _reply: <Self::Command as Future>::Output,
    ) -> impl Future<Output = ()> + Send {
        async {}
    }
}

/// The calls of one kind that wait for their partitions' next commands.
pub struct Batcher<T> {
    node: Arc<Node>,
    buffer: Mutex<CallBuffer<T>>,
}

impl<T: BatchedCall> Batcher<T> {
    /// Creates a batcher that buffers at most `messages_max` messages for all partitions.
    pub fn new(node: &Arc<Node>, messages_max: usize) -> Self {
        Self { node: Arc::clone(node), buffer: Mutex::new(CallBuffer::new(messages_max)) }
    }

    /// Submits a call, which responds to `receiver`, after the partition's earlier ones. Returns
    /// `None` if the buffer is full.
    #[must_use]
    pub fn submit<R>(
        service: &Arc<T::Service>,
        location: PartitionLocation,
        call: T,
        receiver: oneshot::Receiver<R>,
    ) -> Option<Response<R>> {
        let batcher = T::batcher(service);
        let (admission, task) = {
            let mut buffer = batcher.buffer.lock();
            (buffer.admit(location.partition, call), buffer.task(location.partition))
        };
        if admission != buffer::Admission::First {
            task.detach(&batcher.node);
            let response = Response { receiver, window: None };
            return (admission == buffer::Admission::Buffered).then_some(response);
        }
        let mut window = Window::<T>::new(Arc::clone(service), location);
        T::propose(&mut window);
        task.put(&batcher.node, Box::pin(window.run()));
        Some(Response { receiver, window: Some((Arc::clone(&batcher.node), task)) })
    }

    /// Returns the number of buffered messages for all partitions.
    pub fn messages(&self) -> usize {
        self.buffer.lock().messages()
    }

    /// Returns the size of a partition's buffered calls.
    pub fn buffered(&self, partition: PartitionId) -> Size {
        self.buffer.lock().size(partition)
    }

    /// Takes as many of a partition's buffered calls as fit in one command.
    pub fn take(&self, location: PartitionLocation) -> Vec<T> {
        let limit = self.size_max(location);
        self.buffer.lock().take(location.partition, limit)
    }

    /// Takes a partition's buffered calls that match `condition`, in order.
    pub fn take_if(&self, partition: PartitionId, condition: impl Fn(&T) -> bool) -> VecDeque<T> {
        self.buffer.lock().take_if(partition, condition)
    }

    /// Merged records form one batch, which must also fit the topic's `message_bytes_max`.
    fn size_max(&self, location: PartitionLocation) -> Size {
        let batch = self.node.catalog.settings_of(location.topic).message_bytes_max as usize;
        let Size { messages, bytes } = T::size_max(&self.node.options);
        Size { messages, bytes: bytes.min(batch.saturating_sub(BATCH_BYTES)) }
    }

    /// Waits until a further command should join those in flight.
    async fn next_is_due(&self, location: PartitionLocation, last_sent: Instant, is_spaced: bool) {
        let router = &self.node.router;
        let buffered =
            |size| poll_fn(move |it| self.buffer.lock().poll_size(location.partition, size, it));
        buffered(Size::default()).await;
        let due = router.next_command_at(location.shard, last_sent, !is_spaced);
        match due.filter(|_| router.checks_order(location.shard)) {
            None => pending().await,
            Some(due) if due <= Instant::now() => {}
            // A batch that becomes full goes earlier.
            Some(due) => timeout_at(due, buffered(self.size_max(location))).await.unwrap_or(()),
        }
    }
}

/// The commands of one kind that are in flight to a partition. Dropping it fails the calls that are
/// still buffered.
pub struct Window<T: BatchedCall> {
    /// The service that makes the calls.
    pub service: Arc<T::Service>,
    /// The partition, with its shard at the last [`take`](Self::take).
    pub location: PartitionLocation,
    /// The commands, oldest first.
    pub in_flight: VecDeque<T::Command>,
    /// The limit on `in_flight`. At first, only those of the router apply.
    pub limit: usize,
    /// Whether a command that is not full waits for an interval after the last one.
    pub is_spaced: bool,
    taken_at: Instant,
    /// Whether no calls were left. Another window may then already serve the partition.
    has_ended: bool,
}

impl<T: BatchedCall> Window<T> {
    fn new(service: Arc<T::Service>, location: PartitionLocation) -> Self {
        let (in_flight, limit, taken_at) = (VecDeque::new(), usize::MAX, Instant::now());
        Self { service, location, in_flight, limit, is_spaced: true, taken_at, has_ended: false }
    }

    /// Takes the calls of the next command.
    pub fn take(&mut self) -> Vec<T> {
        let (batcher, location) = (T::batcher(&self.service), self.location);
        self.location.shard = batcher.node.shard_of(location.partition, location.shard);
        self.taken_at = Instant::now();
        batcher.take(location)
    }

    /// Returns taken calls to the front of the buffer, even if that exceeds its limit.
    pub fn put_back(&self, calls: Vec<T>) {
        T::batcher(&self.service).buffer.lock().put_back(self.location.partition, calls);
    }

    async fn run(mut self) {
        loop {
            let (batcher, has_room) =
                (T::batcher(&self.service), self.in_flight.len() < self.limit);
            if let Some(oldest) = self.in_flight.front_mut() {
                let due = batcher.next_is_due(self.location, self.taken_at, self.is_spaced);
                let reply = tokio::select! {
                    biased;
                    reply = oldest => Some(reply),
                    () = due, if has_room => None,
                };
                if let Some(reply) = reply {
                    let command = self.in_flight.pop_front().expect("the reply has a command");
                    T::finish(&mut self, command, reply).await;
                    continue;
                }
            } else if batcher.buffer.lock().end_if_empty(self.location.partition) {
                self.has_ended = true;
                return;
            }
            T::propose(&mut self);
        }
    }
}

impl<T: BatchedCall> Drop for Window<T> {
    fn drop(&mut self) {
        if !self.has_ended {
            T::batcher(&self.service).buffer.lock().remove(self.location.partition);
        }
    }
}

impl Router {
    /// Waits for the response to a batched call. At the deadline, it cancels the call unless the
    /// batcher has taken its `claim`. For a [queued](Admission::Queued) call, it then waits without
    /// a limit.
    pub async fn batched_response<R>(
        &self,
        shard: ShardId,
        mut response: Response<Result<R, Error>>,
        claim: Claim,
        deadline: Instant,
        admission: Admission,
    ) -> Result<R, Error> {
        let result = match timeout_at(deadline, &mut response).await {
            Err(_) if claim.take() => return Err(self.unsent_error(shard, admission)),
            Err(_) if admission == Admission::Queued => Ok(response.await),
            Err(_) => timeout(RESULT_GRACE, response).await,
            result => result,
        };
        result.ok().and_then(Result::ok).unwrap_or_else(|| Err(self.outcome_unknown(shard)))
    }
}
