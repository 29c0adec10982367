//! Batches commands into log entries. While earlier entries are in flight, the commands of many
//! callers share an entry; otherwise a command is proposed immediately.

use std::future::Future;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll};

use bytes::Bytes;
use kontiki_storage::id::{LogIndex, NodeId, ReplicaId, ShardId};
use openraft::errors::ClientWriteError;
use openraft::raft::ClientWriteResult;
use prometheus_client::metrics::histogram::Histogram;
use tokio::sync::{Notify, oneshot};
use tokio::time::Instant;

use super::{CallbackResponder, Progress, ShardClock};
use crate::error::ProposeError;
use crate::replica::Raft;
use crate::types::{Command, Payload, Proposal, Types};

/// The result of an applied command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Applied {
    /// The index of the entry that carried the command.
    pub index: LogIndex,
    /// The term of the entry that carried the command.
    pub term: u64,
    /// The state machine's reply.
    pub reply: Bytes,
}

type Outcome = Result<Applied, ProposeError>;

/// A submitted command: a future that resolves to its outcome.
#[derive(Debug)]
pub struct Pending {
    outcome: oneshot::Receiver<Outcome>,
    accepted: Option<oneshot::Receiver<()>>,
}

impl Pending {
    fn rejected(error: ProposeError) -> Self {
        let (sender, outcome) = oneshot::channel();
        // This send cannot fail: the channel's receiver is still in scope.
        let _ = sender.send(Err(error));
        Self { outcome, accepted: None }
    }

    /// Resolves when the leader has accepted the command for its log (not durable yet), or has
    /// rejected it.
    ///
    /// # Errors
    /// The same errors as [`Pending`] itself, if the command was rejected.
    pub async fn accepted(mut self) -> Result<(), ProposeError> {
        if let Some(accepted) = self.accepted.take()
            && accepted.await.is_ok()
        {
            return Ok(());
        }
        self.await.map(|_| ())
    }
}

impl Future for Pending {
    type Output = Outcome;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Outcome> {
        let outcome = std::task::ready!(Pin::new(&mut self.outcome).poll(context));
        // The sender was dropped: the shard stopped while the command was in flight.
        Poll::Ready(outcome.unwrap_or(Err(ProposeError::Unknown)))
    }
}

/// The node-wide limits on memory and disk space that decide whether a new command is accepted.
#[derive(Debug)]
pub(crate) struct Admission {
    node: NodeId,
    pending_bytes: AtomicUsize,
    pending_bytes_max: usize,
    command_bytes_max: usize,
    /// Free bytes on the disk at the last check.
    free_bytes: AtomicU64,
    /// Free bytes on the disk of the key-value store. Payload files may be on another disk.
    rows_free_bytes: AtomicU64,
    free_bytes_min: u64,
    /// Minimum free disk space, in bytes, for accepting a command without payloads, such as one
    /// that frees space.
    free_bytes_small_min: u64,
    stopping: AtomicBool,
}

impl Admission {
    pub(crate) fn new(node: NodeId, options: &crate::Options) -> Arc<Self> {
        Arc::new(Self {
            node,
            pending_bytes: AtomicUsize::new(0),
            pending_bytes_max: options.proposals_bytes_max,
            command_bytes_max: options.link_message_bytes_max.saturating_sub(1 << 20),
            free_bytes: AtomicU64::new(u64::MAX),
            rows_free_bytes: AtomicU64::new(u64::MAX),
            free_bytes_min: options.free_bytes_propose_min,
            free_bytes_small_min: options.free_bytes_rows_min(),
            stopping: AtomicBool::new(false),
        })
    }

    pub(crate) fn stop(&self) {
        self.stopping.store(true, Ordering::Release);
    }

    pub(crate) fn is_stopping(&self) -> bool {
        self.stopping.load(Ordering::Acquire)
    }

    pub(crate) fn set_free_bytes(&self, free: u64) {
        self.free_bytes.store(free, Ordering::Relaxed);
    }

    pub(crate) fn free_bytes(&self) -> u64 {
        self.free_bytes.load(Ordering::Relaxed)
    }

    pub(crate) fn set_rows_free_bytes(&self, free: u64) {
        self.rows_free_bytes.store(free, Ordering::Relaxed);
    }

    pub(crate) fn rows_free_bytes(&self) -> u64 {
        self.rows_free_bytes.load(Ordering::Relaxed)
    }

    pub(crate) fn pending_bytes(&self) -> usize {
        self.pending_bytes.load(Ordering::Relaxed)
    }

    fn admit(&self, size: usize, has_payloads: bool) -> Result<(), ProposeError> {
        if self.is_stopping() {
            return Err(ProposeError::Stopping);
        }
        if size > self.command_bytes_max {
            return Err(ProposeError::TooLarge { size, limit: self.command_bytes_max });
        }
        self.check_disk(has_payloads)?;
        let before = self.pending_bytes.fetch_add(size, Ordering::AcqRel);
        if before > 0 && before + size > self.pending_bytes_max {
            self.pending_bytes.fetch_sub(size, Ordering::AcqRel);
            let limit = self.pending_bytes_max;
            return Err(ProposeError::Overloaded { pending: before, limit });
        }
        Ok(())
    }

    /// Checks that the disk has enough free space for a command with or without payloads.
    fn check_disk(&self, has_payloads: bool) -> Result<(), ProposeError> {
        let (free, limit) = if has_payloads {
            (self.free_bytes(), self.free_bytes_min)
        } else {
            (self.rows_free_bytes(), self.free_bytes_small_min)
        };
        let node = self.node;
        if free < limit { Err(ProposeError::DiskFull { node, free, limit }) } else { Ok(()) }
    }

    fn release(&self, size: usize) {
        self.pending_bytes.fetch_sub(size, Ordering::AcqRel);
    }
}

/// The caller of a queued or in-flight command.
struct CommandWaiter {
    size: usize,
    outcome: Option<oneshot::Sender<Outcome>>,
    accepted: Option<oneshot::Sender<()>>,
    admission: Arc<Admission>,
}

impl CommandWaiter {
    fn finish(mut self, outcome: Outcome) {
        if let Some(sender) = self.outcome.take() {
            // The caller may have dropped its future.
            let _ = sender.send(outcome);
        }
    }
}

impl Drop for CommandWaiter {
    fn drop(&mut self) {
        self.admission.release(self.size);
    }
}

#[derive(Default)]
struct CommandQueue {
    commands: Vec<Command>,
    waiters: Vec<CommandWaiter>,
    bytes: usize,
    closed: bool,
    /// If proposing commands is paused, the id of the pause and the time at which it ends.
    held: Option<(u64, Instant)>,
    holds: u64,
    /// For each in-flight log entry, its [`InFlightEntry`] number and the callers that wait for it.
    entries: Vec<(u64, Vec<CommandWaiter>)>,
    next_entry_id: u64,
    /// Counts the calls of [`Self::refuse_all`].
    refusals: u64,
}

impl CommandQueue {
    /// Removes all queued commands, which their callers may retry.
    fn refuse_all(&mut self) -> Vec<CommandWaiter> {
        self.commands.clear();
        (self.bytes, self.refusals) = (0, self.refusals + 1);
        std::mem::take(&mut self.waiters)
    }
}

/// Commands that must not overtake each other. After the leader has refused any command, it refuses
/// the rest of a sequence too, because its caller may not have seen that refusal yet.
#[derive(Debug, Default)]
pub struct Sequence {
    refusals: Option<u64>,
}

/// Queues a shard's commands and proposes them in batches.
#[derive(Clone)]
pub(crate) struct Submitter(Arc<SubmitterInner>);

struct SubmitterInner {
    shard: ShardId,
    admission: Arc<Admission>,
    queue: Mutex<CommandQueue>,
    wake: Notify,
    /// Notified when the last in-flight entry completes.
    idle: Notify,
    in_flight: AtomicUsize,
    /// Number of followers that are low on disk space. Set to 0 if the other replicas form a
    /// quorum.
    full_followers: AtomicU32,
    limits: Limits,
}

#[derive(Clone, Copy)]
struct Limits {
    entry_bytes: usize,
    entry_commands: usize,
    in_flight: usize,
}

impl Submitter {
    pub(crate) fn new(shard: ShardId, admission: Arc<Admission>, options: &crate::Options) -> Self {
        let limits = Limits {
            entry_bytes: options.entry_bytes_max,
            entry_commands: options.entry_commands_max,
            in_flight: options.entries_in_flight_max,
        };
        let (queue, wake, idle) = (Mutex::default(), Notify::new(), Notify::new());
        let in_flight = AtomicUsize::new(0);
        let full_followers = AtomicU32::new(0);
        Self(Arc::new(SubmitterInner {
            shard,
            admission,
            queue,
            wake,
            idle,
            in_flight,
            full_followers,
            limits,
        }))
    }

    fn lock(&self) -> std::sync::MutexGuard<'_, CommandQueue> {
        self.0.queue.lock().expect("no code panics while it holds the submit queue")
    }

    /// Queues a command. Commands are proposed in call order.
    pub(crate) fn submit(
        &self,
        progress: &Progress,
        command: Bytes,
        payloads: Vec<Bytes>,
        sequence: &mut Sequence,
    ) -> Pending {
        if progress.has_failed() {
            return Pending::rejected(ProposeError::Failed { shard: self.0.shard });
        }
        let role = *progress.role.borrow();
        if !role.leads {
            return Pending::rejected(ProposeError::NotLeader { leader: role.leader });
        }
        let payloads = payloads.into_iter().map(Payload::in_memory).collect();
        let command = Command { bytes: command, payloads };
        let size = command.size();
        let has_payloads = !command.payloads.is_empty();
        let nodes = self.0.full_followers.load(Ordering::Relaxed);
        if has_payloads && nodes > 0 {
            return Pending::rejected(ProposeError::FollowersFull { nodes });
        }
        if let Err(error) = self.0.admission.admit(size, has_payloads) {
            return Pending::rejected(error);
        }
        let (outcome, receiver) = oneshot::channel();
        let (accepted, accepted_receiver) = oneshot::channel();
        let pending = CommandWaiter {
            size,
            outcome: Some(outcome),
            accepted: Some(accepted),
            admission: self.0.admission.clone(),
        };
        let mut queue = self.lock();
        if queue.closed {
            drop(queue);
            pending.finish(Err(ProposeError::Stopping));
        } else if *sequence.refusals.get_or_insert(queue.refusals) != queue.refusals {
            drop(queue);
            pending.finish(Err(ProposeError::NotLeader { leader: None }));
        } else {
            queue.commands.push(command);
            queue.waiters.push(pending);
            queue.bytes += size;
            drop(queue);
            self.0.wake.notify_one();
        }
        Pending { outcome: receiver, accepted: Some(accepted_receiver) }
    }

    /// Closes the queue and rejects all queued commands.
    pub(crate) fn close(&self) {
        let pending = {
            let mut queue = self.lock();
            queue.closed = true;
            queue.commands.clear();
            std::mem::take(&mut queue.waiters)
        };
        pending.into_iter().for_each(|pending| pending.finish(Err(ProposeError::Stopping)));
        self.0.wake.notify_one();
    }

    /// Fails all queued and in-flight commands immediately, so that their callers do not wait for a
    /// stalled disk.
    pub(crate) fn abandon(&self) {
        let (queued, entries) = {
            let mut queue = self.lock();
            (queue.refuse_all(), std::mem::take(&mut queue.entries))
        };
        for pending in entries.into_iter().flat_map(|(_, pending)| pending) {
            pending.finish(Err(ProposeError::Unknown));
        }
        for pending in queued {
            pending.finish(Err(ProposeError::NotLeader { leader: None }));
        }
    }

    /// Stops proposing commands, until the time `until` at the latest, and waits for the in-flight
    /// entries. Returns an id for this pause; `None` if the wait times out or a pause is already in
    /// effect.
    pub(crate) async fn hold(&self, until: Instant) -> Option<u64> {
        let hold = {
            let mut queue = self.lock();
            if queue.closed || queue.held.is_some_and(|(_, end)| Instant::now() < end) {
                return None;
            }
            queue.holds += 1;
            queue.held = Some((queue.holds, until));
            queue.holds
        };
        // Wake the task that proposes commands, so that it sets a timer for the end of the pause.
        self.0.wake.notify_one();
        loop {
            let idle = self.0.idle.notified();
            if self.0.in_flight.load(Ordering::Acquire) == 0 {
                return Some(hold);
            }
            if tokio::time::timeout_at(until, idle).await.is_err() {
                self.end_hold(hold);
                return None;
            }
        }
    }

    /// Resumes proposing commands after the pause with id `hold`. Returns false if that pause had
    /// already ended, in which case commands may have been proposed.
    pub(crate) fn end_hold(&self, hold: u64) -> bool {
        let mut queue = self.lock();
        if queue.held.is_none_or(|(number, _)| number != hold) {
            return false;
        }
        queue.held = None;
        drop(queue);
        self.0.wake.notify_one();
        true
    }

    /// Returns the time until which proposals are paused, if they are. Clears an expired pause.
    fn hold_deadline(&self) -> Option<Instant> {
        let mut queue = self.lock();
        queue.held = queue.held.filter(|(_, until)| Instant::now() < *until);
        queue.held.map(|(_, until)| until)
    }

    /// Takes as many queued commands as fit in one log entry, and marks them as in flight.
    fn take(&self) -> Option<(Vec<Command>, InFlightEntry)> {
        let mut queue = self.lock();
        if queue.commands.is_empty() || queue.held.is_some() {
            return None;
        }
        let (commands, mut pending) = self.next_entry(&mut queue);
        let accepted = pending.iter_mut().filter_map(|pending| pending.accepted.take()).collect();
        let number = queue.next_entry_id;
        queue.next_entry_id += 1;
        queue.entries.push((number, pending));
        // Count the entry as in flight while still locked, so that a concurrent pause of proposals
        // (`hold`) waits for it.
        self.0.in_flight.fetch_add(1, Ordering::AcqRel);
        Some((commands, InFlightEntry { submitter: self.clone(), number, accepted }))
    }

    fn next_entry(&self, queue: &mut CommandQueue) -> (Vec<Command>, Vec<CommandWaiter>) {
        let limits = self.0.limits;
        if queue.bytes <= limits.entry_bytes && queue.commands.len() <= limits.entry_commands {
            queue.bytes = 0;
            return (std::mem::take(&mut queue.commands), std::mem::take(&mut queue.waiters));
        }
        let mut bytes = 0;
        let count = queue
            .commands
            .iter()
            .take(limits.entry_commands)
            .take_while(|command| {
                let first = bytes == 0;
                bytes += command.size();
                first || bytes <= limits.entry_bytes
            })
            .count();
        let commands: Vec<Command> = queue.commands.drain(..count).collect();
        let pending: Vec<CommandWaiter> = queue.waiters.drain(..count).collect();
        queue.bytes -= commands.iter().map(Command::size).sum::<usize>();
        (commands, pending)
    }

    /// Proposes queued commands until the queue is closed. `free_bytes` returns the free disk
    /// space; `replicated` records the latency of each entry.
    pub(crate) async fn run(
        self,
        raft: Raft,
        clock: Arc<ShardClock>,
        free_bytes: impl Fn() -> u64,
        replicated: Histogram,
    ) {
        loop {
            let held = self.hold_deadline();
            if self.0.in_flight.load(Ordering::Acquire) < self.0.limits.in_flight
                && let Some((commands, entry)) = self.take()
            {
                // Check the free disk space again, because the last check may be a second old.
                // Rejecting the commands here gives a definite error; a rejection by followers
                // would leave their outcome unknown.
                self.0.admission.set_free_bytes(free_bytes());
                let has_payloads = commands.iter().any(|command| !command.payloads.is_empty());
                if let Err(error) = self.0.admission.check_disk(has_payloads) {
                    entry.reject(&error);
                    continue;
                }
                let time_ms = clock.now_ms();
                propose(&raft, Proposal { time_ms, commands }, entry, &replicated).await;
                continue;
            }
            if self.lock().closed {
                return;
            }
            let woken = self.0.wake.notified();
            match held {
                None => woken.await,
                // Proposals are paused, so also wake up when the pause ends.
                Some(until) => drop(tokio::time::timeout_at(until, woken).await),
            }
        }
    }
}

async fn propose(
    raft: &Raft,
    proposal: Proposal,
    mut entry: InFlightEntry,
    replicated: &Histogram,
) {
    let accepted = std::mem::take(&mut entry.accepted);
    let (started, replicated) = (Instant::now(), replicated.clone());
    let responder = CallbackResponder::new(move |result: ClientWriteResult<Types>| {
        if result.is_ok() {
            replicated.observe(started.elapsed().as_secs_f64());
        }
        entry.complete(result);
    });
    if raft.client_write_ff(proposal, Some(responder)).await.is_ok() {
        for sender in accepted {
            // A send error is ignored: most callers wait only for the final result and have dropped
            // this receiver.
            let _ = sender.send(());
        }
    }
}

/// An in-flight entry. If it is dropped without a result, the outcome of its commands is unknown.
struct InFlightEntry {
    submitter: Submitter,
    number: u64,
    accepted: Vec<oneshot::Sender<()>>,
}

impl InFlightEntry {
    /// Takes the callers that wait for this log entry. `None` if they have already been given a
    /// result.
    fn take_waiters(&self) -> Option<Vec<CommandWaiter>> {
        let mut queue = self.submitter.lock();
        let at = queue.entries.iter().position(|(number, _)| *number == self.number)?;
        Some(queue.entries.remove(at).1)
    }

    /// Fails the commands of an entry that was not proposed.
    fn reject(self, error: &ProposeError) {
        let Some(pending) = self.take_waiters() else { return };
        pending.into_iter().for_each(|pending| pending.finish(Err(error.clone())));
    }

    fn complete(self, result: ClientWriteResult<Types>) {
        let Some(mut pending) = self.take_waiters() else { return };
        match result {
            Ok(response) => {
                let id = response.log_id;
                let replies = response.data.0;
                assert_eq!(replies.len(), pending.len(), "every command has a reply");
                for (pending, reply) in pending.into_iter().zip(replies) {
                    let (index, term) = (LogIndex(id.index), id.leader_id.term);
                    pending.finish(Ok(Applied { index, term, reply }));
                }
            }
            Err(error) => {
                let error = propose_error(&error);
                if matches!(error, ProposeError::NotLeader { .. }) {
                    // A leader without a lease refuses too. It may have one for the next entry,
                    // whose commands would then overtake the retries of these.
                    pending.extend(self.submitter.lock().refuse_all());
                }
                pending.into_iter().for_each(|pending| pending.finish(Err(error.clone())));
            }
        }
    }
}

impl Drop for InFlightEntry {
    fn drop(&mut self) {
        drop(self.take_waiters());
        if self.submitter.0.in_flight.fetch_sub(1, Ordering::AcqRel) == 1 {
            self.submitter.0.idle.notify_waiters();
        }
        self.submitter.0.wake.notify_one();
    }
}

/// Converts an openraft write error. The outcome is unknown unless the entry was rejected before it
/// was appended.
fn propose_error(error: &ClientWriteError<Types>) -> ProposeError {
    match error {
        ClientWriteError::ForwardToLeader(forward) => {
            ProposeError::NotLeader { leader: forward.leader_id.map(ReplicaId) }
        }
        ClientWriteError::LogEntryDiscarded(_)
        | ClientWriteError::ChangeMembershipError(_)
        | ClientWriteError::PreconditionFailed(_) => ProposeError::Unknown,
    }
}

impl super::Shard {
    /// Queues a command with its payloads. Commands enter the log in call order.
    pub fn submit(&self, command: Bytes, payloads: Vec<Bytes>) -> Pending {
        self.submit_in(&mut Sequence::default(), command, payloads)
    }

    /// Like [`Self::submit`], for the next command of a sequence.
    pub fn submit_in(
        &self,
        sequence: &mut Sequence,
        command: Bytes,
        payloads: Vec<Bytes>,
    ) -> Pending {
        self.0.submitter.submit(&self.0.progress, command, payloads, sequence)
    }

    /// Records how many followers are low on disk space; pass 0 if the other replicas form a
    /// quorum. While the number is not 0, commands with payloads are rejected.
    pub fn set_full_followers(&self, nodes: u32) {
        self.0.submitter.0.full_followers.store(nodes, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests;
