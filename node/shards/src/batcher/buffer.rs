//! The calls that wait for their partitions' next commands.
//!
//! Memory: about 100 bytes per message, plus its record, which counts against the node's memory
//! limit for client requests.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use kontiki_storage::id::PartitionId;

use super::task::WindowTask;

/// A call that can wait in a buffer.
pub trait BatchItem: Sized + Send + 'static {
    /// Returns the call's size.
    fn size(&self) -> Size;
}

/// The size of a call, or the size limit of a command that merges calls.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Size {
    /// The number of messages.
    pub messages: usize,
    /// An upper bound on their encoded size.
    pub bytes: usize,
}

pub(super) struct CallBuffer<T> {
    /// A partition is in this map exactly while it has a [window](super::Window).
    partitions: BTreeMap<PartitionId, PartitionCalls<T>>,
    /// Buffered messages over all partitions.
    messages: usize,
    messages_max: usize,
}

struct PartitionCalls<T> {
    calls: VecDeque<T>,
    size: Size,
    /// The partition's task, and the size at which to wake it.
    waiter: Option<(Size, Waker)>,
    task: Arc<WindowTask>,
}

impl<T: BatchItem> PartitionCalls<T> {
    fn reaches(&self, wanted: Size) -> bool {
        let Size { messages, bytes } = self.size;
        !self.calls.is_empty() && (messages >= wanted.messages || bytes >= wanted.bytes)
    }

    /// Accounts for a call that is buffered, and returns the number of its messages.
    fn add(&mut self, Size { messages, bytes }: Size) -> usize {
        self.size.messages += messages;
        self.size.bytes += bytes;
        messages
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

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Admission {
    /// The partition was idle, so the caller must propose the call. No limit applies to it.
    First,
    Buffered,
    Full,
}

impl<T: BatchItem> CallBuffer<T> {
    pub(super) fn new(messages_max: usize) -> Self {
        Self { partitions: BTreeMap::new(), messages: 0, messages_max }
    }

    pub(super) fn admit(&mut self, partition: PartitionId, call: T) -> Admission {
        let size = call.size();
        let Some(waiting) = self.partitions.get_mut(&partition) else {
            self.messages += size.messages;
            let first =
                PartitionCalls { calls: [call].into(), size, waiter: None, task: Arc::default() };
            self.partitions.insert(partition, first);
            return Admission::First;
        };
        if self.messages + size.messages > self.messages_max {
            return Admission::Full;
        }
        self.messages += waiting.add(size);
        waiting.calls.push_back(call);
        let is_due = waiting.waiter.as_ref().is_some_and(|(wanted, _)| waiting.reaches(*wanted));
        if let Some((_, task)) = waiting.waiter.take_if(|_| is_due) {
            task.wake();
        }
        Admission::Buffered
    }

    /// Returns the task of a partition for which [`admit`](Self::admit) was just called.
    pub(super) fn task(&self, partition: PartitionId) -> Arc<WindowTask> {
        Arc::clone(&self.partitions[&partition].task)
    }

    /// Ready if a partition has buffered calls with the `wanted` number of messages or of bytes.
    pub(super) fn poll_size(
        &mut self,
        partition: PartitionId,
        wanted: Size,
        context: &Context<'_>,
    ) -> Poll<()> {
        let Some(waiting) = self.partitions.get_mut(&partition) else { return Poll::Pending };
        if waiting.reaches(wanted) {
            return Poll::Ready(());
        }
        waiting.waiter = Some((wanted, context.waker().clone()));
        Poll::Pending
    }

    pub(super) fn take(&mut self, partition: PartitionId, limit: Size) -> Vec<T> {
        let Some(waiting) = self.partitions.get_mut(&partition) else { return Vec::new() };
        let count = fitting(waiting.calls.iter().map(BatchItem::size), limit);
        let all: Vec<T> = waiting.calls.drain(..count).collect();
        self.messages -= waiting.subtract(&all);
        all
    }

    pub(super) fn put_back(&mut self, partition: PartitionId, calls: Vec<T>) {
        let Some(waiting) = self.partitions.get_mut(&partition) else { return };
        for call in calls.into_iter().rev() {
            self.messages += waiting.add(call.size());
            waiting.calls.push_front(call);
        }
    }

    pub(super) fn take_if(
        &mut self,
        partition: PartitionId,
        condition: impl Fn(&T) -> bool,
    ) -> VecDeque<T> {
        let Some(waiting) = self.partitions.get_mut(&partition) else { return VecDeque::new() };
        let (taken, kept): (VecDeque<T>, _) = waiting.calls.drain(..).partition(condition);
        waiting.calls = kept;
        self.messages -= waiting.subtract(&taken);
        taken
    }

    pub(super) fn messages(&self) -> usize {
        self.messages
    }

    pub(super) fn size(&self, partition: PartitionId) -> Size {
        self.partitions.get(&partition).map(|waiting| waiting.size).unwrap_or_default()
    }

    /// Marks a partition as idle if it has no buffered call. Returns whether it did.
    pub(super) fn end_if_empty(&mut self, partition: PartitionId) -> bool {
        let is_empty = self.partitions.get(&partition).is_none_or(|it| it.calls.is_empty());
        if is_empty {
            self.remove(partition);
        }
        is_empty
    }

    pub(super) fn remove(&mut self, partition: PartitionId) {
        self.messages -= self.partitions.remove(&partition).map_or(0, |it| it.size.messages);
    }
}

/// Returns how many of the first buffered calls fit in one command; at least one.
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
    fn buffered_calls_are_bounded_across_partitions_and_taken_in_order() {
        let (one, other) = (PartitionId(1), PartitionId(2));
        let mut waiting = CallBuffer::new(10);
        let limit = Size { messages: 5, bytes: 0 };
        for (partition, messages) in [(one, 100), (other, 1)] {
            assert_eq!(waiting.admit(partition, Call(messages)), Admission::First);
            assert_eq!(waiting.take(partition, limit), [Call(messages)]);
        }
        assert_eq!(waiting.admit(one, Call(4)), Admission::Buffered);
        assert_eq!(waiting.admit(other, Call(5)), Admission::Buffered);
        assert_eq!(waiting.admit(one, Call(2)), Admission::Full);
        assert_eq!(waiting.admit(one, Call(1)), Admission::Buffered);
        assert_eq!(waiting.take(one, limit), [Call(4), Call(1)]);
        assert_eq!(waiting.admit(one, Call(5)), Admission::Buffered, "capacity was freed");
        waiting.remove(other);
        assert_eq!(waiting.messages, 5);
        assert!(!waiting.end_if_empty(one));
        assert_eq!(waiting.take(one, limit), [Call(5)]);
        assert!(waiting.end_if_empty(one));
        assert_eq!(waiting.admit(one, Call(70)), Admission::First, "the partition is idle");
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
