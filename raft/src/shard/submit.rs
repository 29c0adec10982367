//! Batches commands into log entries. While earlier entries are in flight, the commands of many
//! callers share an entry; otherwise a command is proposed immediately. While the leader
//! lease has lapsed, commands stay in the queue, because openraft would refuse them.

mod admission;
mod entry;
mod expiry;
mod window;

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::task::{Context, Poll, Wake};
use std::time::Duration;

use bytes::Bytes;
use kontiki_lock::Mutex;
use kontiki_storage::id::{LogIndex, ShardId};
use openraft::async_runtime::watch::WatchReceiver as _;
use prometheus_client::metrics::histogram::Histogram;
use tokio::sync::{Notify, oneshot};
use tokio::time::Instant;

pub(crate) use self::admission::Admission;
use self::entry::{InFlightEntry, propose};
pub use self::expiry::{Expiry, OVERLOAD_BYTES_MIN};
pub use self::window::CommitTime;
use self::window::Window;
use super::read::QuorumContact;
use super::{Progress, Shard};
use crate::batching::wake_after_batch;
use crate::error::ProposeError;
use crate::types::{Command, Payload, Proposal};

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

/// The limits on the time that a command spends in the queue.
#[derive(Clone, Copy, Debug, Default)]
pub struct Timing {
    /// If set, the command waits until then for another one, whose entry it shares.
    pub deferred_until: Option<Instant>,
    /// If set, the command is dropped unless it is proposed in time.
    pub expiry: Option<Expiry>,
}

type Outcome = Result<Applied, ProposeError>;

/// A submitted command: a future that resolves to its outcome.
#[derive(Debug)]
pub struct Pending(Result<oneshot::Receiver<Outcome>, ProposeError>);

impl Future for Pending {
    type Output = Outcome;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Outcome> {
        let receiver = self.0.as_mut().map_err(|error| error.clone())?;
        Pin::new(receiver).poll(context).map(|it| it.unwrap_or(Err(ProposeError::Unknown)))
    }
}

/// Receives a command's outcome. It is never called under the lock of the queue.
type Callback = Box<dyn FnOnce(Outcome) + Send>;

/// The caller of a queued or in-flight command.
struct CommandWaiter {
    size: usize,
    expiry: Option<Expiry>,
    callback: Option<Callback>,
    admission: Arc<Admission>,
}

impl CommandWaiter {
    fn finish(mut self, outcome: Outcome) {
        if let Some(callback) = self.callback.take() {
            callback(outcome);
        }
    }
}

impl Drop for CommandWaiter {
    fn drop(&mut self) {
        self.admission.release(self.size);
        if let Some(callback) = self.callback.take() {
            // The shard has stopped while the command was in flight.
            callback(Err(ProposeError::Unknown));
        }
    }
}

#[derive(Default)]
struct CommandQueue {
    commands: Vec<Command>,
    waiters: Vec<CommandWaiter>,
    bytes: usize,
    closed: bool,
    /// No queued command expires before this time.
    expires_at: Option<Instant>,
    /// Set while all queued commands are deferred: the earliest end of their waits.
    deferred_until: Option<Instant>,
    /// If proposing commands is paused, the id of the pause and the time at which it ends.
    held: Option<(u64, Instant)>,
    holds: u64,
    /// For each in-flight log entry, its [`InFlightEntry`] number and the callers that wait for it.
    entries: Vec<(u64, Vec<CommandWaiter>)>,
    next_entry_id: u64,
    window: Window,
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
/// the rest of a sequence too, because its caller may not have seen that refusal yet. Commands
/// whose order the state machine checks need no sequence.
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
    /// Number of followers that are low on disk space. Set to 0 if the other replicas form a
    /// quorum.
    full_followers: AtomicU32,
    limits: Limits,
    lease: Duration,
}

impl Wake for SubmitterInner {
    fn wake(self: Arc<Self>) {
        self.wake.notify_one();
    }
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
        let full_followers = AtomicU32::new(0);
        Self(Arc::new(SubmitterInner {
            shard,
            admission,
            queue,
            wake,
            idle,
            full_followers,
            limits,
            lease: Duration::from_millis(options.election_timeout_ms_max),
        }))
    }

    /// Returns the time after a quorum's last response for which openraft accepts writes.
    pub(crate) fn lease(&self) -> Duration {
        self.0.lease
    }

    /// Queues a command. Commands are proposed in call order.
    fn submit(
        &self,
        progress: &Progress,
        command: Bytes,
        payloads: Vec<Bytes>,
        sequence: &mut Sequence,
        Timing { deferred_until, expiry }: Timing,
        callback: Callback,
    ) -> Result<(), ProposeError> {
        if progress.has_failed() {
            return Err(ProposeError::Failed { shard: self.0.shard });
        }
        let role = *progress.role.borrow();
        if !role.leads {
            return Err(ProposeError::NotLeader { leader: role.leader });
        }
        let payloads = payloads.into_iter().map(Payload::in_memory).collect();
        let command = Command { bytes: command, payloads };
        let size = command.size();
        let has_payloads = !command.payloads.is_empty();
        let nodes = self.0.full_followers.load(Ordering::Relaxed);
        if has_payloads && nodes > 0 {
            return Err(ProposeError::FollowersFull { nodes });
        }
        let mut queue = self.0.queue.lock();
        if queue.closed {
            return Err(ProposeError::Stopping);
        }
        if *sequence.refusals.get_or_insert(queue.refusals) != queue.refusals {
            return Err(ProposeError::NotLeader { leader: None });
        }
        self.0.admission.admit(size, has_payloads)?;
        let admission = self.0.admission.clone();
        let before = (!queue.commands.is_empty()).then_some(queue.deferred_until);
        // `None`, for an immediate command, is less than any time.
        queue.deferred_until = before.unwrap_or(deferred_until).min(deferred_until);
        let keeps_waiting = queue.deferred_until.is_some() && before == Some(queue.deferred_until);
        queue.commands.push(command);
        queue.waiters.push(CommandWaiter { size, expiry, callback: Some(callback), admission });
        queue.note_expiry(expiry);
        queue.bytes += size;
        drop(queue);
        if !keeps_waiting {
            wake_after_batch(Arc::clone(&self.0).into());
        }
        Ok(())
    }

    /// Closes the queue and rejects all queued commands.
    pub(crate) fn close(&self) {
        let pending = {
            let mut queue = self.0.queue.lock();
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
            let mut queue = self.0.queue.lock();
            (queue.refuse_all(), std::mem::take(&mut queue.entries))
        };
        for pending in entries.into_iter().flat_map(|(_, pending)| pending) {
            pending.finish(Err(ProposeError::Unknown));
        }
        for pending in queued {
            pending.finish(Err(ProposeError::NotLeader { leader: None }));
        }
    }

    /// Stops proposing commands, until the time `until` at the latest. Returns an id for this
    /// pause; `None` if one is already in effect.
    pub(crate) fn pause(&self, until: Instant) -> Option<u64> {
        let mut queue = self.0.queue.lock();
        if queue.closed || queue.held.is_some_and(|(_, end)| Instant::now() < end) {
            return None;
        }
        queue.holds += 1;
        queue.held = Some((queue.holds, until));
        // Wake the task that proposes commands, so that it sets a timer for the end of the pause.
        self.0.wake.notify_one();
        Some(queue.holds)
    }

    /// Like [`Self::pause`], and waits for the in-flight entries. `None` if that times out.
    pub(crate) async fn hold(&self, until: Instant) -> Option<u64> {
        let hold = self.pause(until)?;
        loop {
            let idle = self.0.idle.notified();
            if self.0.queue.lock().window.entries() == 0 {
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
        let mut queue = self.0.queue.lock();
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
        let mut queue = self.0.queue.lock();
        queue.held = queue.held.filter(|(_, until)| Instant::now() < *until);
        queue.held.map(|(_, until)| until)
    }

    /// Returns the time from which the next entry may be proposed; `None` if one must complete
    /// first.
    fn entry_due(&self, now: Instant) -> Option<Instant> {
        let (queue, limits) = (self.0.queue.lock(), self.0.limits);
        let is_large =
            queue.bytes >= limits.entry_bytes / 2 || queue.commands.len() >= limits.entry_commands;
        let opens_at = queue.window.opens_at(is_large, now)?;
        let due = queue.deferred_until.map_or(opens_at, |until| until.max(opens_at));
        (queue.window.entries() < limits.in_flight).then_some(due)
    }

    /// Takes as many queued commands as fit in one log entry, and marks them as in flight.
    fn take(&self) -> Option<(Vec<Command>, InFlightEntry)> {
        let mut queue = self.0.queue.lock();
        if queue.commands.is_empty() || queue.held.is_some() {
            return None;
        }
        let queued_bytes = queue.bytes;
        queue.deferred_until = None;
        let (commands, pending) = self.next_entry(&mut queue);
        let number = queue.next_entry_id;
        queue.next_entry_id += 1;
        queue.entries.push((number, pending));
        let bytes = queued_bytes - queue.bytes;
        let slot = queue.window.insert(bytes, Instant::now());
        Some((commands, InFlightEntry { submitter: self.clone(), number, slot }))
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
        shard: Shard,
        free_bytes: impl Fn() -> u64,
        replicated: Histogram,
    ) {
        let (raft, clock, mut role) = (&shard.0.raft, &shard.0.clock, shard.watch());
        loop {
            let is_leased = self.wait_for_lease(&shard).await;
            let (held, now) = (self.hold_deadline(), Instant::now());
            let expires_at = self.drop_expired(now);
            let due = if is_leased && held.is_none() { self.entry_due(now) } else { None };
            if due.is_some_and(|due| due <= now)
                && let Some((mut commands, entry)) = self.take()
            {
                // Check the free disk space again, because the last check may be a second old.
                // Rejecting the commands here gives a definite error; a rejection by followers
                // would leave their outcome unknown.
                self.0.admission.set_free_bytes(free_bytes());
                let has_payloads = commands.iter().any(|command| !command.payloads.is_empty());
                if let Err(error) = self.0.admission.check_disk(has_payloads) {
                    // Settlements free space, so they must not fail with the writes beside them.
                    let has_room = self.0.admission.check_disk(false).is_ok();
                    entry.reject(&mut commands, |it| !has_room || !it.payloads.is_empty(), &error);
                }
                if commands.is_empty() {
                    continue;
                }
                let time_ms = clock.now_ms();
                propose(raft, Proposal { time_ms, commands }, entry, &replicated).await;
                continue;
            }
            if self.0.queue.lock().closed {
                return;
            }
            let wake_at = due.into_iter().chain(expires_at).fold(now + self.0.lease, Instant::min);
            let woken = async {
                tokio::select! {
                    biased;
                    () = self.0.wake.notified() => {}
                    // Queued commands are refused when the leadership or the quorum is lost, even
                    // if the entries in flight never complete.
                    _ = role.changed(), if is_leased => {}
                    () = tokio::time::sleep_until(wake_at), if is_leased => {}
                }
            };
            match held {
                None => woken.await,
                // Proposals are paused, so also wake up when the pause ends.
                Some(until) => drop(tokio::time::timeout_at(until, woken).await),
            }
        }
    }

    /// Returns true once commands are queued and this replica has a lease. Returns false if the
    /// queue is empty, possibly because no lease could be expected and its commands were refused.
    async fn wait_for_lease(&self, shard: &Shard) -> bool {
        let (mut metrics, started) = (shard.0.raft.metrics(), Instant::now());
        while !self.0.queue.lock().commands.is_empty() {
            match shard.quorum_contact() {
                QuorumContact::Recent => return true,
                // Responses that are always later than the lease never renew it.
                QuorumContact::Late if started.elapsed() < shard.silence_max() => {
                    let changed = tokio::time::timeout(self.0.lease / 4, metrics.changed()).await;
                    if matches!(changed, Ok(Err(_))) {
                        self.close();
                    }
                }
                QuorumContact::Late | QuorumContact::Lost => {
                    let leader = shard.role().leader.filter(|it| *it != shard.replica());
                    let refused = self.0.queue.lock().refuse_all();
                    for waiter in refused {
                        waiter.finish(Err(ProposeError::NotLeader { leader }));
                    }
                }
            }
        }
        false
    }
}

impl Shard {
    /// Queues a command with its payloads. Commands enter the log in call order.
    pub fn submit(&self, command: Bytes, payloads: Vec<Bytes>) -> Pending {
        self.submit_timed(command, payloads, Timing::default())
    }

    /// Like [`Self::submit`], for a command that may wait or expire.
    fn submit_timed(&self, command: Bytes, payloads: Vec<Bytes>, timing: Timing) -> Pending {
        let (sender, receiver) = oneshot::channel();
        // The caller may have dropped its future.
        let callback = move |outcome| drop(sender.send(outcome));
        let queued = self.submit_in(&mut Sequence::default(), command, payloads, timing, callback);
        Pending(queued.map(|()| receiver))
    }

    /// Queues the next command of a sequence, which may wait or expire. Another task passes the
    /// outcome to `callback`, which must not block.
    ///
    /// # Errors
    /// The command was not queued, and `callback` is not called.
    pub fn submit_in(
        &self,
        sequence: &mut Sequence,
        command: Bytes,
        payloads: Vec<Bytes>,
        timing: Timing,
        callback: impl FnOnce(Outcome) + Send + 'static,
    ) -> Result<(), ProposeError> {
        let callback = Box::new(callback);
        self.0.submitter.submit(&self.0.progress, command, payloads, sequence, timing, callback)
    }

    /// Returns this leader's commit time. Everything that spaces commands or reads ahead uses this
    /// estimate, on all nodes.
    pub fn commit_time(&self) -> CommitTime {
        self.0.submitter.0.queue.lock().window.commit_time(Instant::now())
    }

    /// Records how many followers are low on disk space; pass 0 if the other replicas form a
    /// quorum. While the number is not 0, commands with payloads are rejected.
    pub fn set_full_followers(&self, nodes: u32) {
        self.0.submitter.0.full_followers.store(nodes, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests;
