//! Decides which receives of a queue get its messages. It does no I/O and reads no clock: the
//! [dispatcher](super::dispatcher) reports events, and submits the lease commands that it returns.
//!
//! A receive has *credit*: the number of messages that it can still take. A standing receive keeps
//! its credit across deliveries. A poll ends with its first messages, but if it has reported more
//! credit, it stays as *absent* until its consumer polls again, and so keeps its turn.
//!
//! A command is limited to the messages that the queue has or is about to get. The remaining credit
//! is thus free for the next command, which need not wait for this one.
//!
//! Memory: about 300 bytes per receive.

mod command;
mod deal;
mod links;
mod receiver;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::task::{Poll, Waker};
use std::time::Duration;

use kontiki_base::Error;
use kontiki_shards::outbox::Reservation;
use kontiki_state::queue::Grant;
use tokio::sync::Notify;
use tokio::time::Instant;

use self::command::InFlightCommand;
pub(crate) use self::command::{LeaseCommand, LeaseOutcome};
use self::links::Links;
pub(crate) use self::receiver::{Identity, ReceiveKind, ReceiveParams};
use self::receiver::{Phase, Rank, Receiver, TURN_GRACE};
use crate::consumers::DeliveryPlan;
use crate::consumers::detached_error;
use crate::limits::{MESSAGES_MAX, WAIT_MS_MAX};

/// How long a queue still counts on a consumer after its last receive.
const ABSENCE_MAX: Duration = Duration::from_secs(1);
/// How long the rules for priorities apply after the arrival of a receive that has one.
const PRIORITY_VALIDITY: Duration = Duration::from_millis(2 * WAIT_MS_MAX as u64);

/// The state and the settings of a queue, as far as they determine its leases.
#[derive(Debug, Clone, Default)]
pub(crate) struct Observation {
    pub(crate) available: u64,
    /// Changes whenever the queue's state does.
    pub(crate) version: u64,
    pub(crate) cursor: u64,
    pub(crate) plan: DeliveryPlan,
    pub(crate) is_fifo: bool,
    pub(crate) is_single_active: bool,
    /// Whether the queue's limits exclude the messages that consumers have credit for.
    pub(crate) tracks_demand: bool,
    /// The most messages that may wait to be sent to one receive.
    pub(crate) unsent_max: u32,
    /// The average size of its messages.
    pub(crate) message_bytes: u64,
    /// If reading ahead is allowed: the available messages that it must leave, and the most that it
    /// may lease.
    pub(crate) read_ahead: Option<(u64, u64)>,
}

/// The events that a scheduler had seen before its queue was read.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Progress {
    /// The id of the last receive.
    admitted: u64,
    completed_commands: u64,
}

/// The receives of one queue, and its lease commands in flight.
#[derive(Debug, Default)]
pub(crate) struct Scheduler {
    receivers: BTreeMap<u64, Receiver>,
    /// The receivers that have credit, in the order in which they are served.
    order: BTreeSet<Rank>,
    /// The receivers that have timed out or only read ahead. They end unless they get messages.
    due: BTreeSet<u64>,
    absent: BTreeMap<Arc<str>, u64>,
    last_turn: u64,
    in_flight: VecDeque<InFlightCommand>,
    /// Leases whose receive has gone.
    orphans: Vec<Grant>,
    progress: Progress,
    queue: Observation,
    /// The last receive that arrived before `queue` was read. `None` while nothing may be leased.
    observed: Option<u64>,
    /// Submitted messages that no command is expected to take, whether or not they are applied.
    announced: u64,
    /// Whether a settlement was submitted after the last command. It may unblock other messages.
    is_unblocked: bool,
    /// The version of the queue in which a command found no message.
    exhausted_version: Option<u64>,
    /// Whether the last command left a receive without messages.
    was_short: bool,
    /// Set while consumers may have different priorities.
    priorities_until: Option<Instant>,
    /// A poll of this priority was served. Lower ones wait until then for it to be repeated.
    held_priority: Option<(i32, Instant)>,
    active_at: Option<Instant>,
    recheck_at: Option<Instant>,
    links: Links,
    /// Notified when a turn on a link comes.
    pub(crate) wake: Arc<Notify>,
}

impl Scheduler {
    /// Adds a receive, and returns its id. It takes the turn of its consumer's previous one.
    pub(crate) fn admit(&mut self, params: ReceiveParams, now: Instant) -> u64 {
        let previous = self.absent.remove(&params.consumer).and_then(|id| self.take(id));
        let is_slow = previous.as_ref().is_some_and(|it| !it.is_absent_for_less(TURN_GRACE, now));
        let turn = match previous.filter(Receiver::reports_credit) {
            Some(previous) => previous.turn,
            None => self.next_turn(),
        };
        if params.priority != 0 {
            self.priorities_until = Some(now + PRIORITY_VALIDITY);
        }
        // The last command may have leased nothing only because of whose receives it served.
        self.exhausted_version.take_if(|_| self.queue.is_single_active);
        self.progress.admitted += 1;
        self.active_at = Some(now);
        self.put(Receiver { is_slow, ..Receiver::new(self.progress.admitted, params, turn) });
        self.progress.admitted
    }

    /// Lets a standing receive have `limit` messages in all, of which `sent` have left the leader.
    pub(crate) fn grant(&mut self, id: u64, limit: u64, sent: u64, read_ahead: u32) {
        let turn = self.next_turn();
        self.update(id, |receiver| {
            // As in RabbitMQ, a consumer that was busy joins the end of the rotation.
            if receiver.limit <= receiver.leased && receiver.requested == 0 {
                receiver.turn = turn;
            }
            (receiver.limit, receiver.sent, receiver.params.read_ahead) = (limit, sent, read_ahead);
        });
    }

    /// Records whether the caller of a standing receive is unable to send.
    pub(crate) fn set_stalled(&mut self, id: u64, is_stalled: bool) {
        if let Some(receiver) = self.receivers.get_mut(&id) {
            receiver.is_stalled = is_stalled;
            receiver.link_turns.retain(|_| !is_stalled);
        }
    }

    /// Ends a poll's wait for a turn on the link to its node.
    pub(crate) fn give_up(&mut self, id: u64) {
        self.update(id, |receiver| receiver.has_given_up = true);
    }

    /// Takes the turns for the leases that [`poll_leases`](Self::poll_leases) has just returned.
    pub(crate) fn take_link_turns(&mut self, id: u64) -> Vec<Reservation> {
        let receiver = self.receivers.get_mut(&id);
        receiver.map(|it| std::mem::take(&mut it.link_turns)).unwrap_or_default()
    }

    /// Records the average size of the messages that were just sent to another node.
    pub(crate) fn record_size(&mut self, bytes: u64) {
        self.links.recent_bytes = bytes;
    }

    /// Asks for one delivery that only reads ahead, which may be empty.
    pub(crate) fn refill(&mut self, id: u64) {
        self.update(id, |receiver| receiver.is_refill = true);
    }

    /// Ends a receive, once it has had its chance to get the available messages.
    pub(crate) fn expire(&mut self, id: u64) {
        self.update(id, |receiver| receiver.is_expired = true);
    }

    /// Takes the next leases of a receive. `None`: it has ended.
    pub(crate) fn poll_leases(
        &mut self,
        id: u64,
        waker: &Waker,
    ) -> Poll<Result<Option<Vec<Grant>>, Error>> {
        let receiver = self.receivers.get_mut(&id).expect("only its caller removes a receive");
        receiver.poll_leases(waker)
    }

    /// Whether a receive has leases that its caller has not taken, or may still get some.
    pub(crate) fn has_outstanding(&self, id: u64) -> bool {
        self.receivers.get(&id).is_some_and(|it| it.requested > 0 || !it.granted.is_empty())
    }

    /// Removes a receive, and returns the leases that it has not taken. If it has ended normally,
    /// its remaining credit is kept for its consumer's next one.
    pub(crate) fn remove(&mut self, id: u64, now: Instant) -> Vec<Grant> {
        let Some(receiver) = self.take(id) else { return Vec::new() };
        let ReceiveParams { consumer, wanted, is_registered, .. } = &receiver.params;
        let is_needed = receiver.reports_credit() || self.queue.tracks_demand && !wanted.polls;
        let will_return = *is_registered && !consumer.is_empty() && receiver.credit() > 0;
        self.active_at = Some(now);
        if !(is_needed && will_return && receiver.has_finished()) {
            return receiver.granted;
        }
        if let Some(earlier) = self.absent.insert(Arc::clone(consumer), id) {
            self.take(earlier);
        }
        self.put(Receiver { phase: Phase::Absent(now), ..receiver });
        Vec::new()
    }

    /// Forgets the absent consumers that have not returned in time, or are no longer attached.
    pub(crate) fn prune_absent(&mut self, now: Instant, is_attached: impl Fn(&str) -> bool) {
        let is_gone = |consumer: &Arc<str>, id: &mut u64| {
            !is_attached(consumer) || !self.receivers[id].is_absent_for_less(ABSENCE_MAX, now)
        };
        for (_, id) in Vec::from_iter(self.absent.extract_if(.., is_gone)) {
            self.take(id);
        }
    }

    /// Ends the receives of consumers that have left, together with their commands in flight.
    pub(crate) fn dismiss(&mut self, has_left: impl Fn(&str) -> bool) {
        let left = self.receivers.values().filter(|it| has_left(&it.params.consumer));
        for id in Vec::from_iter(left.map(|receiver| receiver.id)) {
            self.update(id, |it| (it.is_dismissed, it.is_expired) = (true, true));
        }
    }

    /// Fails the pending receives for which `error` returns one.
    pub(crate) fn fail_if(&mut self, mut error: impl FnMut(&ReceiveParams) -> Option<Error>) {
        let pending = self.receivers.values().filter(|it| it.phase == Phase::Pending);
        for (id, error) in
            Vec::from_iter(pending.filter_map(|it| Some((it.id, error(&it.params)?))))
        {
            // They may be the reason why a command has leased nothing.
            self.exhausted_version = None;
            self.fail(id, error);
        }
    }

    /// Leases nothing until the next [`observe`](Self::observe). With an `error`, the receives that
    /// time out meanwhile fail instead of waiting for that.
    pub(crate) fn pause(&mut self, error: Option<&Error>) {
        (self.observed, self.exhausted_version) = (None, None);
        self.links.clear();
        self.in_flight.iter_mut().for_each(InFlightCommand::release_turns);
        let Some(error) = error else { return };
        let idle = self.due.iter().map(|id| &self.receivers[id]).filter(|it| it.requested == 0);
        for (id, is_expired) in Vec::from_iter(idle.map(|it| (it.id, it.is_expired))) {
            if is_expired {
                self.fail(id, error.clone())
            } else {
                self.update(id, Receiver::finish)
            }
        }
    }

    /// Call this before reading the queue, and pass the result to [`observe`](Self::observe).
    pub(crate) fn progress(&self) -> Progress {
        self.progress
    }

    /// Records the queue's state. Returns false if a command has completed since `before`, whose
    /// messages may still be shown as available.
    pub(crate) fn observe(&mut self, queue: Observation, before: Progress) -> bool {
        let is_current = before.completed_commands == self.progress.completed_commands;
        if is_current {
            (self.queue, self.observed) = (queue, Some(before.admitted));
        }
        is_current
    }

    /// Tries to lease the available messages again, although the queue has not changed.
    pub(crate) fn retry(&mut self) {
        self.exhausted_version = None;
    }

    /// Returns the number of messages that consumers can accept now.
    pub(crate) fn demand(&self, plan: &DeliveryPlan) -> u64 {
        let is_served = |it: &&Receiver| {
            !it.params.wanted.polls && plan.only.as_ref().is_none_or(|id| *id == it.params.consumer)
        };
        let credits = self.receivers.values().filter(is_served).map(Receiver::credit);
        let messages: u64 = credits.map(|credit| credit.min(MESSAGES_MAX as u64)).sum();
        plan.at_most.map_or(messages, |most| messages.min(most.into()))
    }

    /// Returns the pending receive with credit that would be served first.
    pub(crate) fn first(&self) -> Option<&ReceiveParams> {
        let mut all = self.order.iter().map(|rank| &self.receivers[&rank.id]);
        all.find(|it| it.phase == Phase::Pending).map(|it| &it.params)
    }

    pub(crate) fn len(&self) -> usize {
        self.receivers.len()
    }

    pub(crate) fn is_leasing(&self) -> bool {
        !self.in_flight.is_empty()
    }

    /// Whether the next message would be leased by the entry that stores it.
    pub(crate) fn is_ready(&self) -> bool {
        self.is_observed() && !self.is_leasing() && self.first().is_some()
    }

    /// Whether a consumer has credit, or has recently received.
    pub(crate) fn is_attended(&self, now: Instant) -> bool {
        !self.order.is_empty() || self.active_at.is_some_and(|at| now < at + ABSENCE_MAX)
    }

    /// Whether a change of credit requires another call of [`next_command`](Self::next_command).
    pub(crate) fn has_work(&self) -> bool {
        let has_supply = self.queue.available > 0 || self.announced > 0;
        has_supply && !self.order.is_empty() || self.queue.tracks_demand || !self.due.is_empty()
    }

    /// Returns when to call [`next_command`](Self::next_command) again, even without an event.
    pub(crate) fn recheck_at(&self, now: Instant) -> Option<Instant> {
        let is_in_use = self.absent.is_empty() && !self.receivers.is_empty();
        let recheck_at = self.recheck_at.or((!is_in_use).then(|| now + ABSENCE_MAX / 4));
        let turns_end_at = self.in_flight.iter().find_map(InFlightCommand::turns_end_at);
        recheck_at.into_iter().chain(turns_end_at).min()
    }

    /// Whether nothing would be lost by dropping the scheduler.
    pub(crate) fn is_unused(&self, now: Instant) -> bool {
        let is_busy = self.is_leasing() || self.has_orphans() || self.is_attended(now);
        self.receivers.is_empty() && !is_busy
    }

    pub(crate) fn has_orphans(&self) -> bool {
        !self.orphans.is_empty()
    }

    pub(crate) fn take_orphans(&mut self) -> Vec<Grant> {
        std::mem::take(&mut self.orphans)
    }

    fn is_observed(&self) -> bool {
        self.observed == Some(self.progress.admitted)
    }

    fn has_priorities(&self) -> bool {
        self.priorities_until.is_some()
    }

    fn next_turn(&mut self) -> u64 {
        self.last_turn += 1;
        self.last_turn
    }

    fn fail(&mut self, id: u64, error: Error) {
        self.update(id, |receiver| {
            // After another error, the receive could be repeated and overtake its next leases.
            receiver.end(Err(if receiver.requested > 0 { detached_error() } else { error }));
        });
    }

    /// Changes a receiver, and keeps the indexes current.
    fn update(&mut self, id: u64, change: impl FnOnce(&mut Receiver)) {
        let Some(receiver) = self.receivers.get_mut(&id) else { return };
        let (rank, was_due) = (receiver.rank(), receiver.is_due());
        change(receiver);
        if rank != receiver.rank() {
            rank.map(|rank| self.order.remove(&rank));
            self.order.extend(receiver.rank());
        }
        if was_due != receiver.is_due() && !self.due.remove(&id) {
            self.due.insert(id);
        }
    }

    fn put(&mut self, receiver: Receiver) {
        self.order.extend(receiver.rank());
        self.due.extend(receiver.is_due().then_some(receiver.id));
        self.receivers.insert(receiver.id, receiver);
    }

    fn take(&mut self, id: u64) -> Option<Receiver> {
        let receiver = self.receivers.remove(&id)?;
        receiver.rank().map(|rank| self.order.remove(&rank));
        self.due.remove(&id);
        Some(receiver)
    }
}
