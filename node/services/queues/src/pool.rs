//! What many callers want of one queue becomes one command while an earlier one is under way.
//!
//! A lone request goes at once; nothing here waits for time to pass. One command of a kind is under
//! way at a time for each queue, so a node proposes in the order of the calls, also where some of
//! them are refused.
//!
//! Memory: `broker.queues.waiting_max` messages of each kind wait at most, each of some 100 bytes
//! beside its record; records are bounded by what the node takes from clients at all.

use std::collections::{HashMap, VecDeque};
use std::fmt;
use std::sync::{Mutex, MutexGuard};

use kontiki_storage::id::PartitionId;

/// What can share a command with others of its kind.
pub(crate) trait Pooled: Sized + Send + 'static {
    /// Messages, and bytes.
    fn size(&self) -> Size;
}

/// How much of a command something takes.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Size {
    pub(crate) messages: usize,
    pub(crate) bytes: usize,
}

/// What waits, by queue.
pub(crate) struct Pools<T>(Mutex<Waiting<T>>);

pub(crate) struct Waiting<T> {
    /// A queue is here while something of it is under way.
    queues: HashMap<PartitionId, VecDeque<T>>,
    /// In all of them.
    messages: usize,
}

/// What is to be done with a request.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Entered<T> {
    /// Nothing of its queue is under way: it goes at once.
    Goes(T),
    Waits,
    /// Too many wait already.
    Full,
}

impl<T> Default for Pools<T> {
    fn default() -> Self {
        Self(Mutex::new(Waiting { queues: HashMap::new(), messages: 0 }))
    }
}

impl<T: Pooled> Waiting<T> {
    pub(crate) fn enter(&mut self, queue: PartitionId, request: T, most: usize) -> Entered<T> {
        let Some(waiting) = self.queues.get_mut(&queue) else {
            self.queues.insert(queue, VecDeque::new());
            return Entered::Goes(request);
        };
        let messages = request.size().messages;
        if self.messages + messages > most {
            return Entered::Full;
        }
        self.messages += messages;
        waiting.push_back(request);
        Entered::Waits
    }

    /// As many as fit into a command. None: the queue is nobody's any more.
    pub(crate) fn take(&mut self, queue: PartitionId, most: Size) -> Vec<T> {
        let Some(waiting) = self.queues.get_mut(&queue) else { return Vec::new() };
        let count = fitting(waiting.iter().map(Pooled::size), most);
        let all: Vec<T> = waiting.drain(..count).collect();
        self.messages -= all.iter().map(|request| request.size().messages).sum::<usize>();
        if all.is_empty() {
            self.queues.remove(&queue);
        }
        all
    }

    pub(crate) fn drop_queue(&mut self, queue: PartitionId) {
        let dropped = self.queues.remove(&queue).unwrap_or_default();
        self.messages -= dropped.iter().map(|request| request.size().messages).sum::<usize>();
    }
}

impl<T> fmt::Debug for Pools<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Pools").finish_non_exhaustive()
    }
}

impl<T> Pools<T> {
    pub(crate) fn lock(&self) -> MutexGuard<'_, Waiting<T>> {
        self.0.lock().expect("nothing panics under this lock")
    }
}

/// How many of them fit into a command, at least one.
fn fitting(sizes: impl Iterator<Item = Size>, most: Size) -> usize {
    let mut sum = Size::default();
    sizes
        .enumerate()
        .take_while(|(number, size)| {
            sum.messages += size.messages;
            sum.bytes += size.bytes;
            *number == 0 || (sum.messages <= most.messages && sum.bytes <= most.bytes)
        })
        .count()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// So many messages.
    #[derive(Debug, PartialEq, Eq)]
    struct Call(usize);

    impl Pooled for Call {
        fn size(&self) -> Size {
            Size { messages: self.0, bytes: 0 }
        }
    }

    #[test]
    fn what_waits_is_bounded_over_all_queues_and_taken_in_its_order() {
        let (one, other) = (PartitionId(1), PartitionId(2));
        let pools = Pools::default();
        let mut waiting = pools.lock();
        let most = Size { messages: 5, bytes: 0 };
        assert_eq!(waiting.enter(one, Call(100), 10), Entered::Goes(Call(100)));
        assert_eq!(waiting.enter(one, Call(4), 10), Entered::Waits);
        assert_eq!(waiting.enter(other, Call(1), 10), Entered::Goes(Call(1)));
        assert_eq!(waiting.enter(other, Call(5), 10), Entered::Waits);
        assert_eq!(waiting.enter(one, Call(2), 10), Entered::Full);
        assert_eq!(waiting.enter(one, Call(1), 10), Entered::Waits);
        assert_eq!(waiting.take(one, most), [Call(4), Call(1)]);
        assert_eq!(waiting.enter(one, Call(5), 10), Entered::Waits, "there is room again");
        waiting.drop_queue(other);
        assert_eq!(waiting.messages, 5);
        assert_eq!(waiting.take(one, most), [Call(5)]);
        assert_eq!(waiting.take(one, most), []);
        assert_eq!(waiting.enter(one, Call(7), 0), Entered::Goes(Call(7)), "it was let go");
    }

    #[test]
    fn a_command_has_limits_and_the_first_always_fits() {
        let most = Size { messages: 10, bytes: 100 };
        let fits = |sizes: &[(usize, usize)]| {
            let sizes =
                sizes.iter().map(|(messages, bytes)| Size { messages: *messages, bytes: *bytes });
            fitting(sizes, most)
        };
        assert_eq!(fits(&[]), 0);
        assert_eq!(fits(&[(50, 1_000), (1, 1)]), 1);
        assert_eq!(fits(&[(5, 10), (5, 10), (1, 10)]), 2);
        assert_eq!(fits(&[(1, 60), (1, 40), (1, 0), (1, 1)]), 3);
    }
}
