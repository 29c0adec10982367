//! Decides when the next lease command is submitted and what it requests, and handles its result.

use std::time::Duration;

use kontiki_base::Error;
use kontiki_shards::outbox::{Reservation, full_link_error};
use kontiki_state::queue::{Acquire, ConsumerWakeup, Grant};
use tokio::time::Instant;

use super::Scheduler;
use super::deal::{Bounds, RECEIVES_MAX, Share, deal, may_interleave};
use super::links::Links;
use super::receiver::{Phase, ReceiveKind, Receiver};
use crate::limits::MESSAGES_MAX;

/// Maximum number of messages that one command leases.
const LEASES_MAX: u32 = 4_096;
/// No command is added while those in flight have this many requests, of about 1 kB each at most.
const REQUESTS_MAX: usize = 1_024;
/// How long lower priorities wait for a poll without credit to be repeated.
const PRIORITY_GRACE: Duration = Duration::from_millis(10);
/// How long a command keeps its turns on links. A shard with stalled commits must not block others.
const TURN_HOLD_MAX: Duration = Duration::from_millis(750);
/// A command that skips this many messages may have stopped at its limit on skipped messages.
const LONG_SEARCH_MESSAGES: u64 = 1_024;

/// A command to submit.
#[derive(Debug)]
pub(crate) struct LeaseCommand {
    pub(crate) number: u64,
    pub(crate) requests: Vec<Acquire>,
    /// Empty unless the queue is tracked.
    pub(crate) recipients: Vec<String>,
}

#[derive(Debug)]
pub(crate) enum LeaseOutcome {
    /// The leases of each request.
    Applied(Vec<Vec<Grant>>),
    /// The command was definitely not applied.
    Refused(Error),
    Failed(Error),
}

#[derive(Debug)]
struct Request {
    id: u64,
    max: u32,
    expected: u64,
    /// The receiver's turns before and after the command.
    turns: (u64, u64),
    link_turn: Option<Reservation>,
}

#[derive(Debug)]
pub(super) struct InFlightCommand {
    number: u64,
    requests: Vec<Request>,
    expected: u64,
    /// Whether it follows another command, whose entry it shares.
    is_appended: bool,
    /// The available messages that it is expected to take. Those that share its entry never count
    /// as available.
    claimed: u64,
    version: u64,
    cursor: u64,
    submitted_at: Instant,
}

impl InFlightCommand {
    /// Returns the time at which it loses its turns on links, if it has any.
    pub(super) fn turns_end_at(&self) -> Option<Instant> {
        let has_turns = self.requests.iter().any(|request| request.link_turn.is_some());
        has_turns.then(|| self.submitted_at + TURN_HOLD_MAX)
    }

    pub(super) fn release_turns(&mut self) {
        self.requests.iter_mut().for_each(|request| request.link_turn = None);
    }
}

impl Scheduler {
    /// Records a command that was just submitted. Returns the lease command to append to it, so
    /// that one commit can both store and lease a message.
    pub(crate) fn announce(&mut self, event: ConsumerWakeup, now: Instant) -> Option<LeaseCommand> {
        let has_backlog = self.leasable() > 0;
        match event {
            ConsumerWakeup::Messages(_, count) => self.announced += u64::from(count),
            ConsumerWakeup::Unblocked(_) => self.is_unblocked = true,
        }
        // A restriction must be checked again before messages are leased.
        let is_free = self.is_observed() && self.queue.plan.at_most.is_none();
        if has_backlog || !is_free || self.must_wait() {
            return None;
        }
        self.build(now, true).0
    }

    /// Returns the next command, if one is due, and ends the receives that have had their chance.
    pub(crate) fn next_command(&mut self, now: Instant) -> Option<LeaseCommand> {
        let late =
            self.in_flight.iter_mut().take_while(|it| it.submitted_at + TURN_HOLD_MAX <= now);
        late.for_each(InFlightCommand::release_turns);
        self.links.collect();
        let Some(observed) = self.observed else {
            self.links.release_unused();
            return None;
        };
        self.held_priority.take_if(|(_, until)| *until <= now);
        self.priorities_until.take_if(|until| *until <= now);
        self.finish_due(observed, |this, it| {
            it.is_dismissed || it.has_had_attempt(this.queue.cursor)
        });
        let (is_waiting, claimed) = (self.must_wait(), self.claimed());
        let (command, is_partial) = if is_waiting { (None, true) } else { self.build(now, false) };
        // A turn that has come waits for the command in flight, unless that is late.
        let turns_end_at = self.in_flight.front().map(|it| it.submitted_at + TURN_HOLD_MAX);
        let turns_end_at = turns_end_at.filter(|at| is_waiting && now < *at);
        if turns_end_at.is_none() {
            self.links.release_unused();
        }
        // The messages that earlier commands have claimed may turn out to be left over.
        let is_empty = self.queue.available == 0 || self.is_exhausted();
        let is_dealt = !is_partial && claimed == 0 || is_empty;
        self.finish_due(observed, |this, it| {
            if this.links.blocks(it) {
                return is_empty || it.has_given_up || it.is_refill || !this.may_serve(it);
            }
            is_dealt || !is_waiting && (it.is_refill || !this.may_serve(it))
        });
        let may_be_awaited = self.held_priority.is_some() || !self.absent.is_empty();
        let is_held = !is_waiting && may_be_awaited && self.leasable() > 0;
        self.recheck_at = is_held
            .then(|| now + PRIORITY_GRACE)
            .or(turns_end_at.filter(|_| self.links.has_unused()));
        command
    }

    fn finish_due(&mut self, observed: u64, is_over: impl Fn(&Self, &Receiver) -> bool) {
        let due = self.due.range(..=observed).map(|id| &self.receivers[id]);
        let over = due.filter(|it| it.requested == 0 && is_over(self, it));
        // Without a wait time, an empty response would mean that the queue is empty.
        let is_refused = |it: &Receiver| {
            let is_late = it.has_given_up && it.params.wanted.polls;
            is_late && self.links.blocks(it) && self.leasable() > 0
        };
        for (id, is_refused) in Vec::from_iter(over.map(|it| (it.id, is_refused(it)))) {
            if is_refused {
                self.fail(id, full_link_error());
            } else {
                self.update(id, Receiver::finish);
            }
        }
    }

    fn is_exhausted(&self) -> bool {
        self.exhausted_version == Some(self.queue.version) && !self.is_unblocked
    }

    /// Returns the number of available messages that are left for the next command.
    fn leasable(&self) -> u64 {
        if self.is_exhausted() { 0 } else { self.queue.available.saturating_sub(self.claimed()) }
    }

    fn claimed(&self) -> u64 {
        self.in_flight.iter().map(|command| command.claimed).sum()
    }

    /// Whether a command must complete before the next one.
    fn must_wait(&self) -> bool {
        let queue = &self.queue;
        // Each of these rules depends on the result of the previous command.
        let is_serial = self.has_priorities()
            || queue.tracks_demand
            || queue.plan.at_most.is_some()
            || queue.is_single_active && queue.plan.only.is_none();
        let requests: usize = self.in_flight.iter().map(|command| command.requests.len()).sum();
        let is_futile = self.was_short && self.leasable() > 0;
        self.is_leasing() && (is_serial || is_futile || requests >= REQUESTS_MAX)
    }

    fn may_serve(&self, receiver: &Receiver) -> bool {
        let (plan, params) = (&self.queue.plan, &receiver.params);
        let is_allowed = plan.only.as_ref().is_none_or(|only| *only == params.consumer)
            || plan.or_above.is_some_and(|priority| params.priority > priority);
        is_allowed && self.held_priority.is_none_or(|(priority, _)| params.priority >= priority)
    }

    /// Returns the shares of the next command, and whether they leave messages for a later one.
    fn fitting_shares(
        &self,
        links: &mut Links,
        bounds: Bounds,
        now: Instant,
    ) -> (Vec<Share<'_>>, bool) {
        loop {
            let (mut shares, is_waiting) = self.shares(links, bounds, now);
            self.add_read_ahead(links, &mut shares, bounds);
            let is_cut = links.cut(&mut shares, self.queue.message_bytes, &self.wake);
            // If their links have just turned out to be full, other receives get the messages.
            if !(is_cut && shares.is_empty()) {
                return (shares, is_waiting || is_cut);
            }
        }
    }

    fn shares(&self, links: &Links, bounds: Bounds, now: Instant) -> (Vec<Share<'_>>, bool) {
        let all = self.order.iter().map(|rank| &self.receivers[&rank.id]);
        let servable = all.filter(|receiver| self.may_serve(receiver));
        if !self.queue.is_single_active {
            return deal(servable, links, bounds, now);
        }
        let servable = servable.filter(|receiver| !links.blocks(receiver));
        // Only `apply` knows which of them is active, so each asks for all messages.
        let share = |receiver| {
            let room = Receiver::room(receiver, bounds.unsent_max);
            Share::new(receiver, room, room.min(bounds.supply).min(bounds.leases_max))
        };
        (servable.map(share).filter(|share| share.count > 0).take(RECEIVES_MAX).collect(), false)
    }

    /// Adds the messages beyond their credit that consumers may buffer from a deep backlog.
    fn add_read_ahead<'a>(&'a self, links: &Links, shares: &mut Vec<Share<'a>>, bounds: Bounds) {
        let is_free = !self.has_priorities() && self.queue.plan.at_most.is_none();
        let Some((reserve, leases)) = self.queue.read_ahead.filter(|_| is_free) else { return };
        let dealt: u64 = shares.iter().map(|share| share.count).sum();
        let spare = self.leasable().saturating_sub(dealt + reserve);
        let spare = spare.min(leases.saturating_sub(self.claimed())).min(bounds.leases_max - dealt);
        if spare == 0 {
            return;
        }
        let due = self.due.iter().map(|id| &self.receivers[id]);
        let refills = due.filter(|it| it.is_refill && it.is_open() && it.credit() == 0);
        let refills = refills.filter(|it| !links.blocks(it)).take(RECEIVES_MAX - shares.len());
        shares.extend(refills.map(|receiver| Share::new(receiver, 0, 0)));
        let each = spare / shares.len().max(1) as u64;
        // They must fit in the response, even if they are above average size.
        let fitting = u64::from(bounds.unsent_max / 3).min(MESSAGES_MAX as u64);
        for Share { receiver, count, .. } in shares.iter_mut() {
            // Credit remains only while nothing is being read ahead, but a refill has none.
            if *count == receiver.credit() && (*count > 0 || receiver.requested == 0) {
                let wanted = u64::from(receiver.params.read_ahead);
                *count += wanted.min(each).min(fitting.saturating_sub(*count));
            }
        }
        shares.retain(|share| share.count > 0);
    }

    /// Builds a command and records it as in flight. Also returns whether it leaves messages for
    /// a later one.
    fn build(&mut self, now: Instant, is_appended: bool) -> (Option<LeaseCommand>, bool) {
        // The shares borrow the scheduler while they take their turns.
        let mut links = std::mem::take(&mut self.links);
        let built = self.build_with(&mut links, now, is_appended);
        self.links = links;
        built
    }

    fn build_with(
        &mut self,
        links: &mut Links,
        now: Instant,
        is_appended: bool,
    ) -> (Option<LeaseCommand>, bool) {
        let (queue, leasable) = (&self.queue, self.leasable());
        let bounds = Bounds {
            supply: leasable.max(self.announced),
            leases_max: queue.plan.at_most.map_or(LEASES_MAX, |most| most.min(LEASES_MAX)).into(),
            unsent_max: queue.unsent_max,
        };
        if bounds.supply == 0 {
            return (None, false);
        }
        let (mut shares, is_waiting) = self.fitting_shares(links, bounds, now);
        if shares.is_empty() {
            return (None, is_waiting);
        }
        let expected = shares.iter().map(|share| share.count).sum::<u64>().min(bounds.supply);
        let is_full = shares.len() == RECEIVES_MAX || expected >= LEASES_MAX.into();
        // A FIFO queue's leases belong to one consumer per group.
        let interleaves = !queue.is_fifo && may_interleave(&shares);
        let (requests, acquires): (Vec<_>, Vec<_>) =
            shares.iter_mut().map(|share| self.request(share, interleaves)).unzip();
        let recipients = shares.iter().map(|share| share.receiver.params.recipient.clone());
        let recipients = match shares.iter().any(|it| it.receiver.params.recipient.is_some()) {
            true => recipients.map(Option::unwrap_or_default).collect(),
            false => Vec::new(),
        };
        let number = self.progress.completed_commands + self.in_flight.len() as u64;
        let mut command = InFlightCommand {
            number,
            requests,
            expected,
            is_appended,
            claimed: if is_appended { expected.min(leasable) } else { expected },
            version: queue.version,
            cursor: queue.cursor,
            submitted_at: now,
        };
        self.advance_turns(&mut command.requests);
        (self.announced, self.is_unblocked) = (self.announced.saturating_sub(expected), false);
        self.exhausted_version = None;
        self.in_flight.push_back(command);
        (Some(LeaseCommand { number, requests: acquires, recipients }), is_full || is_waiting)
    }

    fn request(&self, share: &mut Share<'_>, interleaves: bool) -> (Request, Acquire) {
        let Receiver { id, params, turn, .. } = share.receiver;
        // Such a poll also takes the messages that arrive before the command is applied.
        let is_greedy = params.kind == ReceiveKind::Greedy
            && self.queue.plan.at_most.is_none()
            && !self.has_priorities()
            && share.count < LEASES_MAX.into();
        let max = if is_greedy { share.count.max(share.room) } else { share.count };
        let max = u32::try_from(max).expect("a share is at most one response");
        let (consumer, epoch) = (params.identity.key, params.identity.epoch);
        let acquire = Acquire { max, consumer, epoch, interleaves, ..params.wanted };
        let (expected, link_turn) = (share.count, share.turn.take());
        (Request { id: *id, max, expected, turns: (*turn, 0), link_turn }, acquire)
    }

    /// Moves the receives to the end of the rotation, so that the next command continues the round.
    fn advance_turns(&mut self, requests: &mut [Request]) {
        let mut requests: Vec<_> = requests.iter_mut().collect();
        // Those that get fewer messages have the earlier turns in the next round.
        requests.sort_by_key(|request| request.expected);
        for request in requests {
            request.turns.1 = self.next_turn();
            self.update(request.id, |receiver| {
                receiver.turn = request.turns.1;
                receiver.requested += request.max;
            });
        }
    }

    /// Handles the result of a command.
    pub(crate) fn complete(&mut self, number: u64, outcome: LeaseOutcome, now: Instant) {
        let at = self.in_flight.iter().position(|command| command.number == number);
        let command = at.and_then(|at| self.in_flight.remove(at)).expect("it is in flight");
        self.progress.completed_commands += 1;
        // Otherwise steady sends could keep the demand from being stored.
        self.observed.take_if(|_| self.queue.tracks_demand);
        let (mut granted, is_applied, error) = match outcome {
            LeaseOutcome::Applied(granted) => (granted, true, None),
            // The cause may be the other command. If it persists, the next attempt reports it.
            LeaseOutcome::Refused(_) if command.is_appended => (Vec::new(), false, None),
            LeaseOutcome::Refused(error) | LeaseOutcome::Failed(error) => {
                (Vec::new(), false, Some(error))
            }
        };
        granted.resize(command.requests.len(), Vec::new());
        let leased: usize = granted.iter().map(Vec::len).sum();
        if (leased as u64) < command.expected {
            self.announced = 0;
        }
        self.queue.available =
            self.queue.available.saturating_sub(command.claimed.min(leased as u64));
        self.was_short = granted.iter().any(Vec::is_empty);
        self.exhausted_version = (is_applied && leased == 0).then_some(command.version);
        for (request, grants) in command.requests.into_iter().zip(granted) {
            let id = request.id;
            self.complete_request(request, grants, is_applied.then_some(command.cursor), now);
            error.iter().for_each(|error| self.fail(id, error.clone()));
        }
    }

    fn complete_request(
        &mut self,
        request: Request,
        mut grants: Vec<Grant>,
        cursor: Option<u64>,
        now: Instant,
    ) {
        let mut served_poll = None;
        self.update(request.id, |receiver| {
            receiver.requested -= request.max;
            if grants.is_empty() {
                receiver.missed_at = cursor;
                if receiver.turn == request.turns.1 {
                    receiver.turn = request.turns.0;
                }
            } else if receiver.phase == Phase::Pending {
                served_poll = (!receiver.reports_credit()).then_some(receiver.params.priority);
                receiver.link_turns.extend(request.link_turn.filter(|_| !receiver.is_stalled));
                receiver.accept(std::mem::take(&mut grants));
            }
        });
        self.orphans.append(&mut grants);
        self.active_at = Some(now);
        let held =
            served_poll.filter(|_| self.has_priorities()).map(|it| (it, now + PRIORITY_GRACE));
        self.held_priority = self.held_priority.max(held);
    }
}

impl Receiver {
    /// Whether it has timed out, and needs no further attempt to lease messages.
    fn has_had_attempt(&self, cursor: u64) -> bool {
        // SQS receives leave long runs of settled messages ahead of a FIFO queue's cursor, and a
        // client would take an empty response to mean that the queue is empty.
        let is_searching = |missed_at: u64| {
            self.params.wanted.is_sqs && cursor.saturating_sub(missed_at) >= LONG_SEARCH_MESSAGES
        };
        self.is_expired
            && (self.is_standing() || self.missed_at.is_some_and(|at| !is_searching(at)))
    }
}
