//! Keeps several lease commands of a queue in flight.
//!
//! A command is limited to the messages that the queue has or is about to get, so the next write
//! finds the remaining receives free. A connected consumer has only one receive at a time. If that
//! is pipelined, several commands share its credit, and the first to complete sends the response.
//! The receive then remains as a *continuation*, until the consumer's next one takes over its turn,
//! commands and leases.
//!
//! A receive that expects a continuation and finds none is refused. The consumer's node then
//! returns all leases that it has not seen, as after a lost response. That keeps the order after a
//! leader change, a timeout or a truncated response.

use std::collections::VecDeque;
use std::pin::Pin;
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::{self, MaybeDone};
use kontiki_raft::{Applied, Pending, ProposeError, SHORT_COMMIT};
use kontiki_shards::{Error, Router};
use kontiki_state::queue::{Grant, QueueState, Reply};
use kontiki_state::shard::{self, decode_outcome};
use tokio::time::Instant;

use super::rotation::interleave;
use super::{Dispatcher, PRIORITY_GRACE, QueueSnapshot};
use crate::consumers::change::detached_error;
use crate::delivery::prepared::{LeaseCommand, Submitted};
use crate::delivery::waiter::{ReceiveWaiter, Turn};

/// No command is added while those in flight have this many requests, of about 1 kB each at most.
const REQUESTS_MAX: usize = 1_024;
/// A continuation lasts this long, plus two commits for the round trip to its consumer's node.
const CONTINUATION_MIN: Duration = Duration::from_millis(100);

struct Lease {
    command: LeaseCommand,
    outcome: MaybeDone<Pending>,
    /// For each request, the turn that the receive had and the number that it got, if any.
    turns: Vec<Option<(Turn, u64)>>,
    before: QueueState,
    /// Whether it was submitted together with another command.
    was_prepared: bool,
    submitted_at: Instant,
}

impl Lease {
    /// The messages that share an entry with their lease never count as available.
    fn claimed(&self) -> u64 {
        if self.was_prepared && self.command.is_limited { 0 } else { self.command.expected() }
    }
}

/// A queue's lease commands in flight, in log order.
#[derive(Default)]
pub(super) struct InFlight {
    leases: VecDeque<Lease>,
    requests: usize,
    claimed: u64,
    /// The duration of the last command.
    commit_time: Duration,
    /// The commands that remain until the next report to the queue's `Pace`, which takes about one
    /// report per commit time, and the messages leased since the last.
    round: (usize, usize),
    /// Whether the last command left a receive without messages.
    pub(super) was_short: bool,
}

impl InFlight {
    pub(super) fn is_empty(&self) -> bool {
        self.leases.is_empty()
    }

    pub(super) fn is_full(&self) -> bool {
        self.requests >= REQUESTS_MAX
    }

    /// Returns the number of available messages that the commands are expected to take.
    pub(super) fn claimed(&self) -> u64 {
        self.claimed
    }

    /// Returns until when receives from a backlog are collected for the next command.
    pub(super) fn gathers_until(&self) -> Option<Instant> {
        // A short commit is mostly CPU time, which a further command would only add to.
        let least = if self.commit_time < SHORT_COMMIT { SHORT_COMMIT } else { Duration::ZERO };
        let interval = Router::command_interval(self.leases.len()).max(least);
        let until = self.leases.back()?.submitted_at + interval;
        (until > Instant::now()).then_some(until)
    }

    /// Waits until the oldest command has completed; forever if there is none. Cancel safe.
    pub(super) async fn completion(&mut self) {
        match self.leases.front_mut() {
            Some(lease) => (&mut lease.outcome).await,
            None => future::pending().await,
        }
    }

    fn pop_completed(&mut self) -> Option<(Lease, Result<Applied, ProposeError>)> {
        self.completion().now_or_never()?;
        let mut lease = self.leases.pop_front()?;
        self.requests -= lease.command.requests.len();
        self.claimed -= lease.claimed();
        self.commit_time = lease.submitted_at.elapsed();
        let outcome = Pin::new(&mut lease.outcome).take_output().expect("it has completed");
        Some((lease, outcome))
    }
}

impl Dispatcher {
    /// Returns the number of available messages that are left for the next command.
    pub(super) fn unclaimed(&self, snapshot: &QueueSnapshot) -> u64 {
        snapshot.state.counts().available.saturating_sub(self.in_flight.claimed)
    }

    pub(super) fn acquire(&mut self, command: LeaseCommand, snapshot: QueueSnapshot) {
        let submitted = self.slot.submit(&self.replica, command, self.unclaimed(&snapshot));
        self.start_lease(submitted, snapshot.state, false);
    }

    /// Records a submitted command. If its result is predictable, its receives move to the end of
    /// the rotation now, so that the next command continues the round.
    pub(super) fn start_lease(
        &mut self,
        (command, pending): Submitted,
        before: QueueState,
        was_prepared: bool,
    ) {
        let mut requests: Vec<_> = command.requests.iter().enumerate().collect();
        // Consumers that get fewer messages have the earlier turns in the next round.
        requests.sort_by_key(|(_, request)| request.expected);
        let mut turns = vec![None; requests.len()];
        for (index, request) in requests {
            let Some(mut waiter) = self.remove(|it| it.progress.id == request.id) else { continue };
            waiter.progress.requested += request.wanted.max;
            if command.is_limited {
                let number = self.rotation.next_turn();
                turns[index] = Some((waiter.turn, number));
                waiter.turn = Turn { number, is_advanced: true, ..waiter.turn };
            }
            self.insert(waiter);
        }
        let (outcome, submitted_at) = (future::maybe_done(pending), Instant::now());
        let lease = Lease { command, outcome, turns, before, was_prepared, submitted_at };
        self.in_flight.requests += lease.command.requests.len();
        self.in_flight.claimed += lease.claimed();
        self.in_flight.leases.push_back(lease);
        if self.in_flight.round.0 == 0 {
            self.in_flight.round.0 = self.in_flight.leases.len();
            self.pace.start_lease();
        }
        (self.empty_at, self.blocked) = (None, false);
    }

    /// Handles all completed commands, and then responds once to each receive that they served.
    pub(super) fn finish_leases(&mut self) {
        let mut served = Vec::new();
        while let Some((lease, outcome)) = self.in_flight.pop_completed() {
            self.finish_lease(lease, outcome, &mut served);
        }
        let mut done: Vec<_> =
            served.iter().filter_map(|id| self.remove(|it| it.progress.id == *id)).collect();
        if self.prioritized
            && let Some(priority) = done.iter().map(|waiter| waiter.priority).max()
        {
            let has_credit = done.iter().all(|waiter| waiter.credit.is_some());
            self.served = Some((priority, has_credit, Instant::now() + PRIORITY_GRACE));
        }
        done.sort_by_key(|waiter| waiter.credit.map(|_| waiter.progress.granted.len()));
        for waiter in done {
            self.deliver(waiter);
        }
    }

    fn finish_lease(
        &mut self,
        lease: Lease,
        outcome: Result<Applied, ProposeError>,
        served: &mut Vec<u64>,
    ) {
        let Lease { command, turns, before, was_prepared, .. } = lease;
        let is_applied = outcome.is_ok();
        let granted = match outcome {
            Ok(applied) => decode(&applied),
            // The command was not applied. If the error persists, the next attempt reports it.
            Err(error) if was_prepared && error != ProposeError::Unknown => Ok(Vec::new()),
            Err(error) => Err(Error::propose(self.replica.id(), &error)),
        };
        let error = granted.as_ref().err().cloned();
        let mut granted = granted.unwrap_or_default();
        granted.resize(command.requests.len(), Vec::new());
        if command.needs_interleaving {
            interleave(&mut granted);
        }
        let leased: usize = granted.iter().map(Vec::len).sum();
        self.report_pace(leased, before.counts().available);
        if command.is_limited && (leased as u64) < command.expected() {
            self.slot.clear_announced();
        }
        self.in_flight.was_short = granted.iter().any(Vec::is_empty);
        // If nothing was leased, the next attempt waits until the queue has changed.
        self.empty_at = (is_applied && error.is_none() && leased == 0).then_some(before);
        self.blocked = false;
        for ((request, mut grants), turn) in command.requests.iter().zip(granted).zip(turns) {
            let Some(mut waiter) = self.remove(|it| it.progress.id == request.id) else {
                drop(self.guard(grants));
                continue;
            };
            waiter.progress.requested -= request.wanted.max;
            if let Some(error) = &error {
                self.result(waiter, Err(error.clone()));
                continue;
            }
            if grants.is_empty() {
                let unused = turn.filter(|(_, number)| *number == waiter.turn.number);
                waiter.turn = unused.map_or(waiter.turn, |(previous, _)| previous);
                // A receive that always had a command in flight would never time out.
                waiter.is_pipelined &= Instant::now() < waiter.until;
                self.has_refills |= waiter.wanted.max == 0;
                self.schedule.add(waiter.until);
            } else if waiter.responder.is_some() && waiter.progress.granted.is_empty() {
                served.push(request.id);
            }
            waiter.progress.granted.append(&mut grants);
            self.insert(waiter);
        }
    }

    fn report_pace(&mut self, leased: usize, available: u64) {
        let (remaining, total) = &mut self.in_flight.round;
        *total += leased;
        if *remaining == 1 {
            self.pace.finish_lease(std::mem::take(total), available);
        }
        *remaining = remaining.saturating_sub(1);
    }

    /// Responds with a receive's leases, and keeps it as a continuation if more may follow.
    pub(super) fn deliver(&mut self, mut waiter: ReceiveWaiter) {
        let may_split = waiter.is_pipelined && waiter.progress.outstanding() <= waiter.wanted.max;
        let mut grants = std::mem::take(&mut waiter.progress.granted);
        if may_split && grants.len() > self.response_max {
            waiter.progress.granted = grants.split_off(self.response_max);
        }
        if waiter.progress.outstanding() == 0 || waiter.is_abandoned() {
            return self.result(waiter, Ok(grants));
        }
        let (now, count) = (Instant::now(), u32::try_from(grants.len()).unwrap_or(u32::MAX));
        self.consumers.lock_term(self.term).complete_receive(now, &waiter.consumer, &grants);
        waiter.wanted.max = waiter.wanted.max.saturating_sub(count);
        waiter.credit = waiter.credit.map(|credit| credit.saturating_sub(count));
        waiter.identity.unseen_from = grants.last().map_or(0, |last| last.lease + 1);
        waiter.until = now + CONTINUATION_MIN + self.in_flight.commit_time * 2;
        let mut leased = self.guard(grants);
        leased.has_more = true;
        waiter.respond(Ok(leased));
        self.schedule.add(waiter.until);
        self.insert(waiter);
    }

    /// Admits a receive in place of its consumer's continuation.
    pub(super) fn take_over(&mut self, waiter: ReceiveWaiter) {
        let position =
            |it: &ReceiveWaiter| (it.identity.key, it.identity.epoch, it.identity.unseen_from);
        let continuation = self.remove(|it| {
            it.responder.is_none()
                && position(it) == position(&waiter)
                && it.progress.outstanding() <= waiter.wanted.max
        });
        let Some(ReceiveWaiter { progress, turn, .. }) = continuation else {
            return self.result(waiter, Err(detached_error()));
        };
        let waiter = ReceiveWaiter { progress, turn, continues: false, ..waiter };
        if waiter.progress.granted.is_empty() { self.insert(waiter) } else { self.deliver(waiter) }
    }
}

fn decode(applied: &Applied) -> Result<Vec<Vec<Grant>>, Error> {
    let reply = decode_outcome(&applied.reply)??;
    let shard::Reply::Queue(Reply::Acquired(granted)) = reply else {
        return Err(Error::internal(format!("unexpected reply to Acquire: {reply:?}")));
    };
    Ok(granted)
}
