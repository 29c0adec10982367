//! Lease commands that are encoded in advance, so that one Raft commit can both store and lease a
//! message.
//!
//! While a queue is empty, the task that serves its receive requests (its dispatcher) stores its
//! next lease command here. The leader submits that command right after any command that may make
//! messages available, which saves one commit. If messages arrive before a command is stored, the
//! dispatcher submits its next one at once.
//!
//! Memory: one command per queue with pending receives, 10 bytes per receive.

use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};

use bytes::Bytes;
use kontiki_raft::{Pending, Shard};
use kontiki_state::queue::ConsumerWakeup;
use kontiki_storage::id::{PartitionId, ShardId};
use tokio::sync::oneshot;

/// The lease commands that wait to be submitted when messages arrive, by queue.
#[derive(Debug, Default)]
pub(crate) struct PreparedLeases {
    queues: Mutex<HashMap<PartitionId, QueueEntry>>,
    dispatchers: AtomicU64,
}

/// A queue's prepared lease command, and the id of the task that prepared it.
#[derive(Debug)]
struct QueueEntry {
    /// Id of the task that serves the queue's receive requests. A new task may start before the old
    /// one has exited.
    dispatcher: u64,
    /// The shard on which that task serves the queue.
    shard: ShardId,
    order: Option<LeaseCommand>,
    missed: MissedTriggers,
}

#[derive(Debug)]
struct LeaseCommand {
    command: Bytes,
    /// Whether to also submit this command when a message is settled, which may unblock other
    /// messages.
    turns: bool,
    submitted: oneshot::Sender<Pending>,
}

/// Whether messages arrived or were settled at a time when no lease command was prepared to react
/// to that.
#[derive(Debug, Default)]
struct MissedTriggers {
    messages: bool,
    turns: bool,
}

impl PreparedLeases {
    fn lock(&self) -> MutexGuard<'_, HashMap<PartitionId, QueueEntry>> {
        self.queues.lock().expect("nothing panics under this lock")
    }

    /// Registers the task that serves a queue's receive requests. Returns the slot in which that
    /// task stores its next lease command; dropping the slot unregisters the task.
    pub(crate) fn open(self: &Arc<Self>, shard: ShardId, queue: PartitionId) -> PreparedSlot {
        let dispatcher = self.dispatchers.fetch_add(1, Ordering::Relaxed);
        self.lock().insert(
            queue,
            QueueEntry { dispatcher, shard, order: None, missed: MissedTriggers::default() },
        );
        PreparedSlot(SlotKey { prepared: Arc::clone(self), queue, dispatcher })
    }

    /// Whether a queue has a lease command that waits to be submitted when messages arrive.
    pub(crate) fn is_prepared(&self, queue: PartitionId) -> bool {
        self.lock().get(&queue).is_some_and(|entry| entry.order.is_some())
    }

    /// Submits the queue's prepared lease command, if any. Call it right after submitting a command
    /// that may make messages available.
    pub(crate) fn submit_after(&self, replica: &Shard, brings: ConsumerWakeup) {
        let Some(order) = self.take(replica.id(), brings) else { return };
        let pending = replica.submit(order.command, Vec::new());
        // If the task that serves receive requests has exited, the leased messages stay undelivered
        // until their leases expire.
        let _ = order.submitted.send(pending);
    }

    /// Takes the queue's prepared lease command if the event `brings` should trigger it. Otherwise
    /// remembers the event, so that the next lease command is submitted at once.
    fn take(&self, shard: ShardId, brings: ConsumerWakeup) -> Option<LeaseCommand> {
        let (ConsumerWakeup::Messages(queue, _) | ConsumerWakeup::Unblocked(queue)) = brings;
        let mut queues = self.lock();
        let entry = queues.get_mut(&queue).filter(|entry| entry.shard == shard)?;
        let order = entry.order.take_if(|order| match brings {
            ConsumerWakeup::Messages(..) => true,
            ConsumerWakeup::Unblocked(_) => order.turns,
        });
        match (&order, brings) {
            (Some(_), _) => entry.missed = MissedTriggers::default(),
            (None, ConsumerWakeup::Messages(..)) => entry.missed.messages = true,
            (None, ConsumerWakeup::Unblocked(_)) => entry.missed.turns = true,
        }
        order
    }
}

/// Identifies a queue's entry in [`PreparedLeases`], and the task that owns that entry.
#[derive(Debug, Clone)]
struct SlotKey {
    prepared: Arc<PreparedLeases>,
    queue: PartitionId,
    dispatcher: u64,
}

impl SlotKey {
    /// Calls `access` on the queue's entry, unless a newer task has taken over serving the queue.
    fn with<T>(&self, access: impl FnOnce(&mut QueueEntry) -> T) -> Option<T> {
        let mut queues = self.prepared.lock();
        queues.get_mut(&self.queue).filter(|entry| entry.dispatcher == self.dispatcher).map(access)
    }
}

/// Holds a queue's next lease command, which is submitted as soon as messages may be available.
#[derive(Debug)]
pub(crate) struct PreparedSlot(SlotKey);

impl PreparedSlot {
    /// Clears the record that messages arrived or were settled. Call it when submitting a lease
    /// command, which will see those changes.
    pub(crate) fn clear_missed(&self) {
        self.0.with(|entry| entry.missed = MissedTriggers::default());
    }

    /// Stores a lease command, to be submitted when messages arrive. If `turns` is set, settling a
    /// message also triggers it. Returns `None` if such an event has already happened; the caller
    /// must then submit the command itself.
    pub(crate) fn prepare(&self, command: Bytes, turns: bool) -> Option<PreparedHandle> {
        let (sender, submitted) = oneshot::channel();
        let stored = self.0.with(|entry| {
            let missed = entry.missed.messages || turns && entry.missed.turns;
            if !missed {
                entry.order = Some(LeaseCommand { command, turns, submitted: sender });
            }
            !missed
        });
        stored.unwrap_or(true).then(|| PreparedHandle { at: self.0.clone(), submitted })
    }
}

impl Drop for PreparedSlot {
    fn drop(&mut self) {
        let SlotKey { prepared, queue, dispatcher } = &self.0;
        let mut queues = prepared.lock();
        if queues.get(queue).is_some_and(|entry| entry.dispatcher == *dispatcher) {
            queues.remove(queue);
        }
    }
}

/// A handle to a lease command that waits for messages to arrive. Dropping it cancels the command.
#[derive(Debug)]
pub(crate) struct PreparedHandle {
    at: SlotKey,
    submitted: oneshot::Receiver<Pending>,
}

impl PreparedHandle {
    /// Resolves when the prepared lease command has been submitted to Raft.
    pub(crate) async fn submitted(&mut self) -> Pending {
        match (&mut self.submitted).await {
            Ok(pending) => pending,
            // The lease command was canceled or replaced, so it will never be submitted.
            Err(_) => std::future::pending().await,
        }
    }

    /// Cancels the prepared lease command. If it was already submitted, returns the future of its
    /// result instead.
    pub(crate) async fn cancel(&mut self) -> Option<Pending> {
        match self.at.with(|entry| entry.order.take()).flatten() {
            Some(_) => None,
            // Too late to cancel: the lease command has been submitted, or is being submitted right
            // now.
            None => (&mut self.submitted).await.ok(),
        }
    }
}

impl Drop for PreparedHandle {
    fn drop(&mut self) {
        self.at.with(|entry| entry.order = None);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_trigger_missed_by_a_busy_dispatcher_prevents_preparing() {
        let (prepared, queue) = (Arc::new(PreparedLeases::default()), PartitionId(1));
        let slot = prepared.open(ShardId(1), queue);
        let prepare = |turns| slot.prepare(Bytes::new(), turns).is_some();
        assert!(prepare(true));
        assert!(
            prepared.take(ShardId(1), ConsumerWakeup::Messages(queue, 1)).is_none(),
            "the command was canceled"
        );
        assert!(!prepare(false), "an enqueue is in flight with no lease command after it");
        slot.clear_missed();
        assert!(prepare(true));
        assert!(prepared.take(ShardId(1), ConsumerWakeup::Unblocked(queue)).is_none());
        assert!(prepare(false) && !prepare(true), "a missed settlement matters only with `turns`");
    }
}
