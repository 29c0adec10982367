//! Lease commands that are built in advance, so that one Raft commit can both store and lease a
//! message.
//!
//! While a queue is empty, the task that serves its receive requests (its dispatcher) stores its
//! next lease command here. The leader submits that command right after any command that may make
//! messages available, which saves one commit. If messages arrive before a command is stored, the
//! dispatcher submits its next one at once.
//!
//! Memory: one command per queue with pending receives, about 100 bytes per receive.

use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};

use kontiki_raft::{Pending, Shard};
use kontiki_state::queue::{Acquire, Command, ConsumerWakeup};
use kontiki_state::shard;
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
    order: Option<PreparedCommand>,
    missed: MissedTriggers,
}

/// A lease command before its submission.
#[derive(Debug, Default)]
pub(crate) struct LeaseCommand {
    pub(crate) requests: Vec<LeaseRequest>,
    /// Whether the command is limited to the messages that are known when it is submitted. The
    /// remaining receives and credit are then free for the next command.
    pub(crate) is_limited: bool,
    /// Whether the dispatcher must interleave the leases, because `apply` does not.
    pub(crate) needs_interleaving: bool,
}

/// One receive's part of a lease command.
#[derive(Debug, Default)]
pub(crate) struct LeaseRequest {
    /// The id of the receive.
    pub(crate) id: u64,
    pub(crate) wanted: Acquire,
    pub(crate) recipient: Option<String>,
    pub(crate) is_pipelined: bool,
    /// The number of messages that it is expected to get.
    pub(crate) expected: u32,
}

/// A submitted lease command, and its outcome.
pub(crate) type Submitted = (LeaseCommand, Pending);

impl LeaseCommand {
    pub(crate) fn expected(&self) -> u64 {
        self.requests.iter().map(|request| u64::from(request.expected)).sum()
    }

    /// Divides `supply` messages as `apply` will, and omits the receives that get none.
    fn limit(&mut self, mut supply: u64) {
        self.requests.retain_mut(|request| {
            let share = supply.div_ceil(u64::from(request.wanted.peers) + 1);
            request.expected = request.wanted.max.min(share.try_into().unwrap_or(u32::MAX));
            supply -= u64::from(request.expected);
            request.expected > 0
        });
        for (behind, request) in (0..).zip(self.requests.iter_mut().rev()) {
            request.wanted.peers = request.wanted.peers.min(behind);
            if request.is_pipelined {
                request.wanted.max = request.expected;
            }
        }
        self.requests.shrink_to_fit();
    }

    fn submit(mut self, replica: &Shard, queue: PartitionId) -> Submitted {
        let is_tracked = self.requests.iter().any(|request| request.recipient.is_some());
        let named = self.requests.iter_mut().filter(|_| is_tracked);
        let recipients = named.map(|it| it.recipient.take().unwrap_or_default()).collect();
        let requests = self.requests.iter().map(|request| request.wanted).collect();
        let command = shard::Command::from(Command::Acquire { queue, requests, recipients });
        (self, replica.submit(command.encode(), Vec::new()))
    }
}

#[derive(Debug)]
struct PreparedCommand {
    command: LeaseCommand,
    /// Whether to also submit this command when a message is settled, which may unblock other
    /// messages.
    turns: bool,
    submitted: oneshot::Sender<Submitted>,
}

/// The submitted changes of a queue that no lease command follows yet.
#[derive(Debug, Default)]
struct MissedTriggers {
    /// The number of new messages, whether or not their commands are applied.
    messages: u64,
    /// Whether messages were settled.
    turns: bool,
}

impl MissedTriggers {
    /// Assigns the new messages to `command`, or the `available` ones if they are more.
    fn assign(&mut self, command: &mut LeaseCommand, available: u64) {
        let announced = std::mem::take(self).messages;
        if command.is_limited {
            command.limit(announced.max(available).max(1));
            self.messages = announced.saturating_sub(command.expected());
        }
    }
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
        let (ConsumerWakeup::Messages(queue, _) | ConsumerWakeup::Unblocked(queue)) = brings;
        let submitted = order.command.submit(replica, queue);
        // If the task that serves receive requests has exited, the leased messages stay undelivered
        // until their leases expire.
        let _ = order.submitted.send(submitted);
    }

    /// Takes the queue's prepared lease command if the event `brings` should trigger it. Otherwise
    /// remembers the event, so that the next lease command is submitted at once.
    fn take(&self, shard: ShardId, brings: ConsumerWakeup) -> Option<PreparedCommand> {
        let (ConsumerWakeup::Messages(queue, _) | ConsumerWakeup::Unblocked(queue)) = brings;
        let mut queues = self.lock();
        let entry = queues.get_mut(&queue).filter(|entry| entry.shard == shard)?;
        match brings {
            ConsumerWakeup::Messages(_, count) => entry.missed.messages += u64::from(count),
            ConsumerWakeup::Unblocked(_) => entry.missed.turns = true,
        }
        let mut order = entry.order.take_if(|order| entry.missed.messages > 0 || order.turns)?;
        entry.missed.assign(&mut order.command, 0);
        Some(order)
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
    /// Returns the number of submitted messages that no lease command is expected to take.
    pub(crate) fn announced(&self) -> u64 {
        self.0.with(|entry| entry.missed.messages).unwrap_or(0)
    }

    /// Forgets those messages, because a command has leased fewer than expected.
    pub(crate) fn clear_announced(&self) {
        self.0.with(|entry| entry.missed.messages = 0);
    }

    /// Submits a lease command now, for at least `available` messages.
    pub(crate) fn submit(
        &self,
        replica: &Shard,
        mut command: LeaseCommand,
        available: u64,
    ) -> Submitted {
        self.0.with(|entry| entry.missed.assign(&mut command, available));
        command.submit(replica, self.0.queue)
    }

    /// Stores a lease command, to be submitted when messages arrive. If `turns` is set, settling a
    /// message also triggers it. Returns the command if such an event has already happened; the
    /// caller must then submit it.
    pub(crate) fn prepare(
        &self,
        command: LeaseCommand,
        turns: bool,
    ) -> Result<PreparedHandle, LeaseCommand> {
        let (sender, submitted) = oneshot::channel();
        let stored = self.0.with(|entry| {
            if entry.missed.messages > 0 || turns && entry.missed.turns {
                return Err(command);
            }
            entry.order = Some(PreparedCommand { command, turns, submitted: sender });
            Ok(())
        });
        stored.unwrap_or(Ok(())).map(|()| PreparedHandle { at: self.0.clone(), submitted })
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
    submitted: oneshot::Receiver<Submitted>,
}

impl PreparedHandle {
    /// Resolves when the prepared lease command has been submitted to Raft.
    pub(crate) async fn submitted(&mut self) -> Submitted {
        match (&mut self.submitted).await {
            Ok(submitted) => submitted,
            // The lease command was canceled or replaced, so it will never be submitted.
            Err(_) => std::future::pending().await,
        }
    }

    /// Cancels the prepared lease command. If it was already submitted, returns the future of its
    /// result instead.
    pub(crate) async fn cancel(&mut self) -> Option<Submitted> {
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
    fn a_limited_command_takes_only_the_announced_messages() {
        for (messages, expected, left) in
            [(1, &[1][..], 0), (2, &[1, 1], 0), (7, &[3, 2, 2], 0), (40, &[10, 10, 10], 10)]
        {
            let request = |peers| {
                let wanted = Acquire { max: 10, peers, ..Acquire::default() };
                LeaseRequest { wanted, is_pipelined: true, ..LeaseRequest::default() }
            };
            let mut command = LeaseCommand {
                requests: [2, 1, 0].map(request).into(),
                is_limited: true,
                needs_interleaving: false,
            };
            let mut missed = MissedTriggers { messages, turns: false };
            missed.assign(&mut command, 0);
            let limits: Vec<_> = command.requests.iter().map(|it| it.wanted.max).collect();
            assert_eq!((&limits[..], missed.messages), (expected, left));
        }
    }

    #[test]
    fn a_trigger_missed_by_a_busy_dispatcher_prevents_preparing() {
        let (prepared, queue) = (Arc::new(PreparedLeases::default()), PartitionId(1));
        let slot = prepared.open(ShardId(1), queue);
        let prepare = |turns| slot.prepare(LeaseCommand::default(), turns).is_ok();
        assert!(prepare(true));
        assert!(
            prepared.take(ShardId(1), ConsumerWakeup::Messages(queue, 1)).is_none(),
            "the command was canceled"
        );
        assert!(!prepare(false), "an enqueue is in flight with no lease command after it");
        slot.clear_announced();
        assert!(prepare(true));
        assert!(prepared.take(ShardId(1), ConsumerWakeup::Unblocked(queue)).is_none());
        assert!(prepare(false) && !prepare(true), "a missed settlement matters only with `turns`");
    }
}
