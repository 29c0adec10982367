//! Gives a queue's deliveries priority over its sends. Sends are only delayed, and only briefly.
//!
//! While consumers work through a backlog and mostly wait for the broker, a node that has proposed
//! a large batch proposes its next one after they have leased somewhat more than that.
//!
//! The state is in the leader's memory, and lasts as long as the queue's dispatcher.

use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use futures_util::future::BoxFuture;
use kontiki_shards::wire::call;
use kontiki_shards::{PartitionLocation, Routing};
use kontiki_state::catalog::FeatureLevel;
use kontiki_storage::id::PartitionId;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout, timeout_at};

use crate::state::Queues;
use crate::writing::calls::SendCall;

/// The longest delay of a send, in milliseconds.
const DELAY_MS_MAX: u32 = 200;
/// The longest delay of a send, as a multiple of the duration of a lease command. Consumers that
/// need longer for a batch are slow, and delay nothing.
const DELAY_LEASES_MAX: u32 = 8;
/// The least duration that is assumed for a lease command.
const LEASE_TIME_MIN: Duration = Duration::from_micros(100);
/// A batch with fewer messages and fewer bytes than these shows that sends are not queuing up.
const BATCH_MESSAGES_MIN: usize = 64;
const BATCH_BYTES_MIN: usize = 256 << 10;
/// A send with less than this time until its deadline is not delayed.
const TIME_LEFT_MIN: Duration = Duration::from_secs(1);
/// How often a delay is checked against the deadlines and limits of the waiting sends.
const CHECK_INTERVAL: Duration = Duration::from_millis(10);

/// The activity of a queue's dispatcher.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Phase {
    /// A lease command is in flight.
    Leasing,
    /// A lease command has completed, and no consumer has asked again yet.
    Served,
    /// Consumers are waiting, but nothing can be leased to them.
    Idle,
}

#[derive(Debug)]
struct State {
    phase: Phase,
    since: Instant,
    /// Moving average of the duration of a lease command.
    lease_time: Duration,
    /// Moving average of the time from the end of a lease command to the next receive.
    gap: Duration,
    /// Moving average of the messages per lease command.
    lease_size: u32,
    /// Whether the last lease command left messages available.
    has_backlog: bool,
    /// The number of messages to lease before the delayed sends continue.
    debt: u32,
}

impl State {
    fn lease_time(&self) -> Duration {
        self.lease_time.max(LEASE_TIME_MIN)
    }

    fn enter(&mut self, phase: Phase) {
        let now = Instant::now();
        let elapsed = now - std::mem::replace(&mut self.since, now);
        match std::mem::replace(&mut self.phase, phase) {
            Phase::Leasing => self.lease_time = (self.lease_time * 3 + elapsed) / 4,
            // Limit the sample, so that a single pause is soon forgotten.
            Phase::Served => self.gap = (self.gap * 3 + elapsed.min(self.lease_time() * 8)) / 4,
            Phase::Idle => {}
        }
    }

    /// Adds a batch to the debt, and returns how long later sends may wait for it.
    fn charge(&mut self, messages: u32) -> Duration {
        // Charge a quarter more than was sent, so that the backlog shrinks.
        let debt = self.debt.saturating_add(messages).saturating_add(messages.div_ceil(4));
        let (lease_time, commands) = (self.lease_time(), debt.div_ceil(self.lease_size.max(1)));
        let limit = lease_time * DELAY_LEASES_MAX;
        // A consumer that acknowledges before it receives again is away for one commit.
        let are_waiting = self.has_backlog && self.gap <= lease_time * 2;
        let can_keep_up = (lease_time + self.gap).saturating_mul(commands) <= limit;
        self.debt = if are_waiting && can_keep_up { debt } else { 0 };
        limit
    }

    /// Returns until when to wait for the debt to be paid, if nothing else happens.
    fn debt_deadline(&self) -> Option<Instant> {
        match self.phase {
            _ if self.debt == 0 => None,
            Phase::Leasing => Some(self.since + delay_max()),
            Phase::Served => Some(self.since + self.lease_time() * 2),
            Phase::Idle => None,
        }
    }
}

fn delay_max() -> Duration {
    Duration::from_millis(DELAY_MS_MAX.into())
}

/// The progress of one queue's deliveries. Its dispatcher reports it, and sends wait for it.
#[derive(Debug)]
pub(crate) struct Pace {
    state: Mutex<State>,
    changed: Notify,
}

impl Pace {
    pub(crate) fn new() -> Arc<Self> {
        let state = State {
            phase: Phase::Idle,
            since: Instant::now(),
            lease_time: Duration::ZERO,
            // Consumers count as slow until they have asked again promptly a few times.
            gap: Duration::from_millis(1),
            lease_size: 0,
            has_backlog: false,
            debt: 0,
        };
        Arc::new(Self { state: Mutex::new(state), changed: Notify::new() })
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("nothing panics under this lock")
    }

    /// Records that a lease command was submitted.
    pub(crate) fn start_lease(&self) {
        self.lock().enter(Phase::Leasing);
    }

    /// Records that a command has leased `leased` of the `available` messages.
    pub(crate) fn finish_lease(&self, leased: usize, available: u64) {
        let leased = u32::try_from(leased).expect("a command leases a bounded number");
        let mut state = self.lock();
        state.enter(Phase::Served);
        state.lease_size = (state.lease_size * 3 + leased).div_ceil(4);
        state.has_backlog = leased > 0 && available > u64::from(leased);
        state.debt = if state.has_backlog { state.debt.saturating_sub(leased) } else { 0 };
        drop(state);
        self.changed.notify_waiters();
    }

    /// Records that consumers are waiting for new messages.
    pub(crate) fn idle(&self) {
        let mut state = self.lock();
        state.enter(Phase::Idle);
        (state.has_backlog, state.debt) = (false, 0);
        drop(state);
        self.changed.notify_waiters();
    }

    /// Waits, for at most `limit`, until the consumers have made up for a batch of `messages`.
    pub(crate) async fn await_deliveries(&self, messages: u32, limit: Duration) {
        let limit = self.lock().charge(messages).min(limit);
        let latest = Instant::now() + limit.min(delay_max());
        loop {
            let changed = self.changed.notified();
            let until = self.lock().debt_deadline().map(|until| until.min(latest));
            let Some(until) = until.filter(|until| *until > Instant::now()) else { return };
            // A timeout is not an error: the loop checks again.
            let _ = timeout_at(until, changed).await;
        }
    }
}

/// A node's request to the leader for when its sends to a queue may continue.
#[derive(Default)]
pub(crate) struct SendDelay {
    /// Any response or error ends the delay.
    response: Option<BoxFuture<'static, ()>>,
    /// The unfinished commands up to the batch that the request is about.
    commands: usize,
    /// Whether the leader is expected to delay its response. Otherwise sends continue until the
    /// batch is stored, so that a queue without a backlog loses no round trip.
    is_expected: bool,
    /// When the batch was proposed, and the number of its messages.
    batch: Option<(Instant, u32)>,
    /// The time that each of them took to store.
    per_message: Duration,
}

impl SendDelay {
    pub(crate) fn is_pending(&self) -> bool {
        self.response.is_some()
    }

    pub(crate) fn holds_sends(&self) -> bool {
        self.is_pending() && (self.is_expected || self.commands == 0)
    }

    /// Reports a large batch to the leader. It is the last of `commands` that are in flight.
    pub(crate) fn charge(
        &mut self,
        queues: &Queues,
        location: PartitionLocation,
        calls: &[SendCall],
        commands: usize,
    ) {
        let (queue, now) = (location.partition, Instant::now());
        let messages: usize = calls.iter().map(|call| call.records.len()).sum();
        let bytes: usize = calls.iter().map(|call| call.bytes).sum();
        if self.is_pending()
            || (messages < BATCH_MESSAGES_MIN && bytes < BATCH_BYTES_MIN)
            || calls.iter().any(|call| call.is_stream || call.deadline < now + TIME_LEFT_MIN)
            || !queues.node.supports(FeatureLevel::DELIVERY_PRIORITY)
            || queues.has_urgent_sends(queue, Duration::ZERO)
        {
            return;
        }
        let messages = u32::try_from(messages).unwrap_or(u32::MAX);
        let request = call::AwaitDeliveries(queue.0, messages, DELAY_MS_MAX);
        let node = Arc::clone(&queues.node);
        self.response = Some(Box::pin(async move {
            drop(node.read(location.shard, request, now + delay_max(), Routing::Forward).await);
        }));
        self.is_expected |= queues.pace(queue).is_some_and(|pace| pace.lock().has_backlog);
        (self.commands, self.batch) = (commands, Some((now, messages)));
    }

    pub(crate) fn command_finished(&mut self) {
        self.commands = self.commands.saturating_sub(1);
        if let Some((started, messages)) = self.batch.take_if(|_| self.commands == 0) {
            self.per_message = started.elapsed() / messages.max(1);
        }
    }

    /// Waits until the delay ends. Cancel safe.
    pub(crate) async fn end(&mut self, queues: &Queues, queue: PartitionId) {
        let Some(response) = &mut self.response else { return };
        while self.commands > 0 || !queues.has_urgent_sends(queue, self.per_message) {
            if timeout(CHECK_INTERVAL, &mut *response).await.is_ok() {
                break;
            }
        }
        (self.response, self.is_expected) = (None, self.commands == 0);
    }
}

impl Queues {
    /// Returns the progress of a queue's deliveries, if this node is serving its receives.
    pub(crate) fn pace(&self, queue: PartitionId) -> Option<Arc<Pace>> {
        let dispatchers = self.dispatchers.0.lock().expect("nothing panics under this lock");
        dispatchers.get(&queue).map(|dispatcher| Arc::clone(&dispatcher.pace))
    }

    /// Whether a delay could make a send to `queue` time out, or exceed a limit of this node.
    /// `per_message` is the expected time to store each waiting message.
    fn has_urgent_sends(&self, queue: PartitionId, per_message: Duration) -> bool {
        let (options, memory) = (&self.node.options.queues, &self.node.memory);
        let sends = self.sends.lock();
        let waiting = u32::try_from(sends.messages()).unwrap_or(u32::MAX);
        let soon = Instant::now() + TIME_LEFT_MIN + per_message * waiting;
        sends.messages() + options.gather_messages_max > options.waiting_max / 2
            || memory.is_under_pressure()
            || sends.any(queue, |call| call.deadline < soon)
    }
}

#[cfg(test)]
mod tests;
