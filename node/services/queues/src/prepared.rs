//! Prepared lease commands, which let one commit both store and lease a message.
//!
//! A dispatcher with pending receives and no messages stores its next lease command here. When the
//! leader submits a command that may make messages available, it submits the prepared command right
//! after it, saving one commit. If none is prepared because the dispatcher is busy, the miss is
//! recorded, and the dispatcher submits its next command at once instead of preparing it.
//!
//! Memory: one command per queue with pending receives, 10 bytes per receive.

use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};

use bytes::Bytes;
use kontiki_raft::{Pending, Shard};
use kontiki_state::queue::Brings;
use kontiki_storage::id::PartitionId;
use tokio::sync::oneshot;

/// The prepared commands, by queue.
#[derive(Debug, Default)]
pub(crate) struct Prepared {
    queues: Mutex<HashMap<PartitionId, OfQueue>>,
    dispatchers: AtomicU64,
}

/// A queue that has a dispatcher.
#[derive(Debug)]
struct OfQueue {
    /// The dispatcher's id: a new dispatcher may start before the old one has exited.
    dispatcher: u64,
    order: Option<Order>,
    missed: Missed,
}

#[derive(Debug)]
struct Order {
    command: Bytes,
    /// Whether messages are blocked until others are settled, so a settlement may unblock them.
    turns: bool,
    submitted: oneshot::Sender<Pending>,
}

/// Kinds of commands submitted since the last lease attempt with no lease command after them.
#[derive(Debug, Default)]
struct Missed {
    messages: bool,
    turns: bool,
}

impl Prepared {
    fn lock(&self) -> MutexGuard<'_, HashMap<PartitionId, OfQueue>> {
        self.queues.lock().expect("nothing panics under this lock")
    }

    /// Registers a queue's dispatcher until the returned slot is dropped.
    pub(crate) fn open(self: &Arc<Self>, queue: PartitionId) -> Place {
        let dispatcher = self.dispatchers.fetch_add(1, Ordering::Relaxed);
        self.lock().insert(queue, OfQueue { dispatcher, order: None, missed: Missed::default() });
        Place(At { prepared: Arc::clone(self), queue, dispatcher })
    }

    /// Whether a queue has a prepared command.
    pub(crate) fn is_left(&self, queue: PartitionId) -> bool {
        self.lock().get(&queue).is_some_and(|of_queue| of_queue.order.is_some())
    }

    /// Submits the queue's prepared command after a command that may make messages available.
    pub(crate) fn follow(&self, replica: &Shard, brings: Brings) {
        let Some(order) = self.take(brings) else { return };
        let pending = replica.submit(order.command, Vec::new());
        // If the dispatcher has exited, the messages stay undelivered until their leases expire.
        let _ = order.submitted.send(pending);
    }

    /// Takes the prepared command if this event triggers it; otherwise records a miss.
    fn take(&self, brings: Brings) -> Option<Order> {
        let (Brings::Messages(queue) | Brings::Turns(queue)) = brings;
        let mut queues = self.lock();
        let of_queue = queues.get_mut(&queue)?;
        let order = of_queue.order.take_if(|order| match brings {
            Brings::Messages(_) => true,
            Brings::Turns(_) => order.turns,
        });
        match (&order, brings) {
            (Some(_), _) => of_queue.missed = Missed::default(),
            (None, Brings::Messages(_)) => of_queue.missed.messages = true,
            (None, Brings::Turns(_)) => of_queue.missed.turns = true,
        }
        order
    }
}

/// Identifies one dispatcher's entry.
#[derive(Debug, Clone)]
struct At {
    prepared: Arc<Prepared>,
    queue: PartitionId,
    dispatcher: u64,
}

impl At {
    /// Calls a function on the dispatcher's entry, unless a newer dispatcher has replaced it.
    fn with<T>(&self, look: impl FnOnce(&mut OfQueue) -> T) -> Option<T> {
        let mut queues = self.prepared.lock();
        queues
            .get_mut(&self.queue)
            .filter(|of_queue| of_queue.dispatcher == self.dispatcher)
            .map(look)
    }
}

/// A dispatcher's slot for its prepared command.
#[derive(Debug)]
pub(crate) struct Place(At);

impl Place {
    /// Clears recorded misses, because the dispatcher is submitting a lease command now.
    pub(crate) fn ask(&self) {
        self.0.with(|of_queue| of_queue.missed = Missed::default());
    }

    /// Stores a command; at most one at a time. `turns`: a settlement also triggers it. Returns
    /// `None` if a trigger was missed, in which case the caller must submit the command itself.
    pub(crate) fn leave(&self, command: Bytes, turns: bool) -> Option<Left> {
        let (sender, submitted) = oneshot::channel();
        let left = self.0.with(|of_queue| {
            let missed = of_queue.missed.messages || turns && of_queue.missed.turns;
            if !missed {
                of_queue.order = Some(Order { command, turns, submitted: sender });
            }
            !missed
        });
        left.unwrap_or(true).then(|| Left { at: self.0.clone(), submitted })
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        let At { prepared, queue, dispatcher } = &self.0;
        let mut queues = prepared.lock();
        if queues.get(queue).is_some_and(|of_queue| of_queue.dispatcher == *dispatcher) {
            queues.remove(queue);
        }
    }
}

/// A handle to a prepared command. Dropping it cancels the command.
#[derive(Debug)]
pub(crate) struct Left {
    at: At,
    submitted: oneshot::Receiver<Pending>,
}

impl Left {
    /// Resolves when the command has been submitted.
    pub(crate) async fn submitted(&mut self) -> Pending {
        match (&mut self.submitted).await {
            Ok(pending) => pending,
            // The owner canceled the command, or a newer dispatcher replaced the entry.
            Err(_) => std::future::pending().await,
        }
    }

    /// Cancels the command, or returns its pending result if it was already submitted.
    pub(crate) async fn take_back(&mut self) -> Option<Pending> {
        match self.at.with(|of_queue| of_queue.order.take()).flatten() {
            Some(_) => None,
            // The command has been submitted, or is being submitted right now.
            None => (&mut self.submitted).await.ok(),
        }
    }
}

impl Drop for Left {
    fn drop(&mut self) {
        self.at.with(|of_queue| of_queue.order = None);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_came_while_a_desk_was_busy_is_asked_for_at_once() {
        let (prepared, queue) = (Arc::new(Prepared::default()), PartitionId(1));
        let place = prepared.open(queue);
        let leave = |turns| place.leave(Bytes::new(), turns).is_some();
        assert!(leave(true));
        assert!(prepared.take(Brings::Messages(queue)).is_none(), "the command was canceled");
        assert!(!leave(false), "an enqueue is in flight with no lease command after it");
        place.ask();
        assert!(leave(true));
        assert!(prepared.take(Brings::Turns(queue)).is_none());
        assert!(leave(false) && !leave(true), "a missed settlement matters only with `turns`");
    }
}
