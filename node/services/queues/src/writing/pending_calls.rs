//! Buffers the requests to a queue while a Raft command is in flight, to combine them into the next
//! one.
//!
//! A request to an idle queue is proposed at once. `batcher` decides when the others follow.
//!
//! Memory: at most `broker.queues.waiting_max` buffered messages of each kind, each about 100 bytes
//! plus its record. Records count against the node's memory limit for client requests.

use std::collections::{HashMap, VecDeque};
use std::fmt;
use std::sync::{Mutex, MutexGuard};
use std::task::{Context, Poll, Waker};

use kontiki_storage::id::PartitionId;

/// A request to a queue that can share a Raft command with other requests of its kind.
pub(crate) trait BatchItem: Sized + Send + 'static {
    /// Returns the request's size in messages and bytes.
    fn size(&self) -> Size;
}

/// The size of a request, or the size limit of a Raft command that combines requests.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Size {
    pub(crate) messages: usize,
    pub(crate) bytes: usize,
}

/// Requests that wait to be combined into a queue's next Raft command, by queue.
pub(crate) struct PendingCalls<T>(Mutex<CallBuffer<T>>);

pub(crate) struct CallBuffer<T> {
    /// The buffered requests of each queue. A queue is in this map exactly while it has a Raft
    /// command in flight.
    queues: HashMap<PartitionId, QueueCalls<T>>,
    /// Buffered messages over all queues.
    messages: usize,
}

struct QueueCalls<T> {
    calls: VecDeque<T>,
    size: Size,
    /// The queue's task, and the size at which to wake it.
    waiter: Option<(Size, Waker)>,
}

impl<T: BatchItem> QueueCalls<T> {
    fn reaches(&self, wanted: Size) -> bool {
        let Size { messages, bytes } = self.size;
        !self.calls.is_empty() && (messages >= wanted.messages || bytes >= wanted.bytes)
    }

    /// Accounts for calls that were taken, and returns the number of their messages.
    fn subtract<'a>(&mut self, taken: impl IntoIterator<Item = &'a T>) -> usize {
        let before = self.size.messages;
        for Size { messages, bytes } in taken.into_iter().map(BatchItem::size) {
            self.size.messages -= messages;
            self.size.bytes -= bytes;
        }
        before - self.size.messages
    }
}

/// Whether a request to a queue is proposed now, buffered or rejected.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Admission<T> {
    /// The queue has no Raft command in flight, so propose this request now.
    Propose(T),
    Buffered,
    /// The buffer limit is reached.
    Full,
}

impl<T> Default for PendingCalls<T> {
    fn default() -> Self {
        Self(Mutex::new(CallBuffer { queues: HashMap::new(), messages: 0 }))
    }
}

impl<T: BatchItem> CallBuffer<T> {
    pub(crate) fn admit(&mut self, queue: PartitionId, request: T, limit: usize) -> Admission<T> {
        let Some(waiting) = self.queues.get_mut(&queue) else {
            let empty = QueueCalls { calls: VecDeque::new(), size: Size::default(), waiter: None };
            self.queues.insert(queue, empty);
            return Admission::Propose(request);
        };
        let Size { messages, bytes } = request.size();
        if self.messages + messages > limit {
            return Admission::Full;
        }
        self.messages += messages;
        waiting.size.messages += messages;
        waiting.size.bytes += bytes;
        waiting.calls.push_back(request);
        let is_due = waiting.waiter.as_ref().is_some_and(|(wanted, _)| waiting.reaches(*wanted));
        if let Some((_, task)) = waiting.waiter.take_if(|_| is_due) {
            task.wake();
        }
        Admission::Buffered
    }

    /// Ready if a queue has buffered requests with the `wanted` number of messages or of bytes.
    pub(crate) fn poll_size(
        &mut self,
        queue: PartitionId,
        wanted: Size,
        context: &Context<'_>,
    ) -> Poll<()> {
        let Some(waiting) = self.queues.get_mut(&queue) else { return Poll::Pending };
        if waiting.reaches(wanted) {
            return Poll::Ready(());
        }
        waiting.waiter = Some((wanted, context.waker().clone()));
        Poll::Pending
    }

    /// Takes as many buffered requests as fit in one Raft command. If there are none, marks the
    /// queue as idle.
    pub(crate) fn take(&mut self, queue: PartitionId, limit: Size) -> Vec<T> {
        let Some(waiting) = self.queues.get_mut(&queue) else { return Vec::new() };
        let count = fitting(waiting.calls.iter().map(BatchItem::size), limit);
        let all: Vec<T> = waiting.calls.drain(..count).collect();
        self.messages -= waiting.subtract(&all);
        if all.is_empty() {
            self.queues.remove(&queue);
        }
        all
    }

    /// Returns taken requests to the front of the buffer, even if that exceeds its limit.
    pub(crate) fn put_back(&mut self, queue: PartitionId, requests: Vec<T>) {
        let Some(waiting) = self.queues.get_mut(&queue) else { return };
        for request in requests.into_iter().rev() {
            let Size { messages, bytes } = request.size();
            self.messages += messages;
            waiting.size.messages += messages;
            waiting.size.bytes += bytes;
            waiting.calls.push_front(request);
        }
    }

    /// Takes the buffered requests that match `condition`, in order.
    pub(crate) fn take_if(
        &mut self,
        queue: PartitionId,
        condition: impl Fn(&T) -> bool,
    ) -> VecDeque<T> {
        let Some(waiting) = self.queues.get_mut(&queue) else { return VecDeque::new() };
        let (taken, kept): (VecDeque<T>, _) = waiting.calls.drain(..).partition(condition);
        waiting.calls = kept;
        self.messages -= waiting.subtract(&taken);
        taken
    }

    /// Returns the number of buffered messages over all queues.
    pub(crate) fn messages(&self) -> usize {
        self.messages
    }

    pub(crate) fn drop_queue(&mut self, queue: PartitionId) {
        self.messages -= self.queues.remove(&queue).map_or(0, |dropped| dropped.size.messages);
    }
}

impl<T> fmt::Debug for PendingCalls<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Pools").finish_non_exhaustive()
    }
}

impl<T> PendingCalls<T> {
    pub(crate) fn lock(&self) -> MutexGuard<'_, CallBuffer<T>> {
        self.0.lock().expect("nothing panics under this lock")
    }
}

/// Returns how many of the first buffered requests fit in one Raft command; at least one.
fn fitting(sizes: impl Iterator<Item = Size>, limit: Size) -> usize {
    let mut sum = Size::default();
    sizes
        .enumerate()
        .take_while(|(number, size)| {
            sum.messages += size.messages;
            sum.bytes += size.bytes;
            *number == 0 || (sum.messages <= limit.messages && sum.bytes <= limit.bytes)
        })
        .count()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A call with this number of messages.
    #[derive(Debug, PartialEq, Eq)]
    struct Call(usize);

    impl BatchItem for Call {
        fn size(&self) -> Size {
            Size { messages: self.0, bytes: 0 }
        }
    }

    #[test]
    fn buffered_calls_are_bounded_across_queues_and_taken_in_order() {
        let (one, other) = (PartitionId(1), PartitionId(2));
        let pending = PendingCalls::default();
        let mut waiting = pending.lock();
        let limit = Size { messages: 5, bytes: 0 };
        assert_eq!(waiting.admit(one, Call(100), 10), Admission::Propose(Call(100)));
        assert_eq!(waiting.admit(one, Call(4), 10), Admission::Buffered);
        assert_eq!(waiting.admit(other, Call(1), 10), Admission::Propose(Call(1)));
        assert_eq!(waiting.admit(other, Call(5), 10), Admission::Buffered);
        assert_eq!(waiting.admit(one, Call(2), 10), Admission::Full);
        assert_eq!(waiting.admit(one, Call(1), 10), Admission::Buffered);
        assert_eq!(waiting.take(one, limit), [Call(4), Call(1)]);
        assert_eq!(waiting.admit(one, Call(5), 10), Admission::Buffered, "capacity was freed");
        waiting.drop_queue(other);
        assert_eq!(waiting.messages, 5);
        assert_eq!(waiting.take(one, limit), [Call(5)]);
        assert_eq!(waiting.take(one, limit), []);
        assert_eq!(
            waiting.admit(one, Call(7), 0),
            Admission::Propose(Call(7)),
            "the queue is idle"
        );
    }

    #[test]
    fn a_command_has_limits_and_the_first_always_fits() {
        let limit = Size { messages: 10, bytes: 100 };
        let fits = |sizes: &[(usize, usize)]| {
            let sizes =
                sizes.iter().map(|(messages, bytes)| Size { messages: *messages, bytes: *bytes });
            fitting(sizes, limit)
        };
        assert_eq!(fits(&[]), 0);
        assert_eq!(fits(&[(50, 1_000), (1, 1)]), 1);
        assert_eq!(fits(&[(5, 10), (5, 10), (1, 10)]), 2);
        assert_eq!(fits(&[(1, 60), (1, 40), (1, 0), (1, 1)]), 3);
    }
}
