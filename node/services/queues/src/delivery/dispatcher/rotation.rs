//! Round-robin dispatch and strict priorities among consumers that report their credit.
//!
//! A consumer has no pending receive between a response and its next request. If it has credit
//! left, it is remembered as absent meanwhile and keeps its turn. Others wait for it briefly
//! instead of taking its messages, unless the queue holds enough messages for all of them.
//!
//! Receives without a credit are never delayed or limited here.
//!
//! Memory: about 100 bytes per absent consumer.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use kontiki_state::queue::{Acquire, Grant};
use tokio::time::Instant;

use crate::delivery::waiter::{ReceiveWaiter, Turn};
use crate::limits::MESSAGES_MAX;

/// How long other consumers wait for an absent one. Shorter than the time for which a message with
/// a time to live of 0 is kept.
const GRACE: Duration = Duration::from_millis(50);
/// How long after [`GRACE`] an absent consumer is still remembered.
const RETENTION: Duration = Duration::from_secs(10);

/// A consumer that has credit but no pending receive.
#[derive(Debug)]
struct AbsentConsumer {
    turn: Turn,
    priority: i32,
    credit: u32,
    /// The end of its grace period.
    until: Instant,
    /// Whether its grace period was still running at the last [`Rotation::prune`].
    is_awaited: bool,
}

/// The part of a lease command that one receive gets.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Share {
    /// Maximum number of messages; 0: the receive is left out of the command.
    pub(super) max: u32,
    /// Whether the queue is known to hold enough messages, so that they need not be divided.
    pub(super) is_covered: bool,
}

/// The order in which a queue's consumers are served.
#[derive(Debug, Default)]
pub(super) struct Rotation {
    last_turn: u64,
    absent: BTreeMap<Arc<str>, AbsentConsumer>,
}

impl Rotation {
    pub(super) fn next_turn(&mut self) -> u64 {
        self.last_turn += 1;
        self.last_turn
    }

    pub(super) fn is_absent(&self, consumer: &str) -> bool {
        self.absent.contains_key(consumer)
    }

    /// Returns the turn of a new receive: the one that its consumer kept, or else the last.
    pub(super) fn admit(&mut self, consumer: &str, now: Instant) -> Turn {
        match self.absent.remove(consumer) {
            Some(absent) => {
                Turn { number: absent.turn.number, is_slow: now > absent.until, is_advanced: false }
            }
            None => Turn { number: self.next_turn(), ..Turn::default() },
        }
    }

    /// Records that a receive has completed with `granted` messages.
    pub(super) fn record(&mut self, waiter: &ReceiveWaiter, granted: usize, now: Instant) {
        let used = u32::try_from(granted).unwrap_or(u32::MAX);
        let credit = waiter.credit.unwrap_or(0).saturating_sub(used);
        if credit == 0 || waiter.is_abandoned() {
            return;
        }
        let advances = granted > 0 && !waiter.turn.is_advanced;
        let number = if advances { self.next_turn() } else { waiter.turn.number };
        let (turn, priority) = (Turn { number, ..waiter.turn }, waiter.priority);
        let absent =
            AbsentConsumer { turn, priority, credit, until: now + GRACE, is_awaited: true };
        self.absent.insert(Arc::clone(&waiter.consumer), absent);
    }

    /// Ends the grace periods that have passed, and forgets consumers that cannot be served.
    pub(super) fn prune(&mut self, now: Instant, is_eligible: impl Fn(&str) -> bool) {
        self.absent.retain(|id, absent| {
            absent.is_awaited = now < absent.until;
            now < absent.until + RETENTION && is_eligible(id)
        });
    }

    fn awaited(&self) -> impl Iterator<Item = &AbsentConsumer> + Clone {
        self.absent.values().filter(|absent| absent.is_awaited)
    }

    /// Returns when the next grace period ends, or `None` if no consumer is awaited.
    pub(super) fn deadline(&self) -> Option<Instant> {
        self.awaited().map(|absent| absent.until).min()
    }

    /// Returns the share of each of the `waiters`, which are ordered by priority and turn, in a
    /// command that leases at most `leases_max` messages.
    pub(super) fn shares(
        &self,
        waiters: &[&ReceiveWaiter],
        available: u64,
        leases_max: u32,
    ) -> Vec<Share> {
        let (mut shares, mut credit_above) = (Vec::with_capacity(waiters.len()), 0);
        for level in waiters.chunk_by(|one, other| one.priority == other.priority) {
            let priority = level[0].priority;
            // Consumers of a higher priority are entitled to as many messages as they have credit.
            let higher = self.awaited().filter(|absent| absent.priority > priority);
            let reserved = credit_above + higher.map(|it| u64::from(it.credit)).sum::<u64>();
            let supply = available.saturating_sub(reserved);
            // Without a reservation, also lease messages that arrive before the command is applied.
            let limit = if reserved > 0 { supply } else { u64::MAX };
            let mut left = limit.min(leases_max.into());

            let peers = self.awaited().filter(|it| it.priority == priority && !it.turn.is_slow);
            let later = peers.clone().map(|it| u64::from(it.credit).min(MESSAGES_MAX as u64));
            let present = level.iter().map(|waiter| u64::from(waiter.room()));
            let is_covered = supply >= present.clone().chain(later).sum::<u64>();
            let first_absent = peers.map(|it| it.turn.number).min().filter(|_| !is_covered);
            let is_ahead = |turn: Turn| first_absent.is_none_or(|first| turn.number < first);
            let cap = if first_absent.is_none() {
                even_cap(present.collect(), left)
            } else {
                // If the messages go beyond the absent consumer's turn, wait for it. One command
                // then divides them all, instead of one command per round.
                u64::from(supply <= level.iter().filter(|it| is_ahead(it.turn)).count() as u64)
            };
            for waiter in level {
                let mut share = Share { max: waiter.room(), is_covered: false };
                if let Some(credit) = waiter.credit {
                    let cap = if is_ahead(waiter.turn) { cap.min(left) } else { 0 };
                    let max = share.max.min(u32::try_from(cap).unwrap_or(u32::MAX));
                    share = Share { max, is_covered };
                    left -= u64::from(max);
                    credit_above += u64::from(credit);
                }
                shares.push(share);
            }
        }
        shares
    }
}

/// Returns the limit per request that divides `total` evenly among requests for `wanted` messages.
fn even_cap(mut wanted: Vec<u64>, mut total: u64) -> u64 {
    wanted.sort_unstable();
    for (index, max) in wanted.iter().enumerate() {
        let share = total.div_ceil((wanted.len() - index) as u64);
        if *max > share {
            return share;
        }
        total -= max;
    }
    u64::MAX
}

/// Whether several receives may take turns message by message, so that their consumers work through
/// a burst in its order. Not for FIFO queues, whose leases belong to one consumer per group.
pub(super) fn may_interleave<'a>(
    mut waiters: impl ExactSizeIterator<Item = &'a ReceiveWaiter> + Clone,
) -> bool {
    let Some(first) = waiters.clone().next().filter(|_| waiters.len() > 1) else { return false };
    waiters.all(|waiter| {
        waiter.credit.is_some()
            && waiter.recipient.is_none()
            && waiter.wanted.attempt.is_none()
            && waiter.wanted.is_renewed == first.wanted.is_renewed
            && (waiter.priority, waiter.wanted.lease_ms) == (first.priority, first.wanted.lease_ms)
    })
}

/// Reassigns the consecutive runs that a command leased to its receives one message at a time. Each
/// keeps its number of messages. If leases name their consumers, `apply` does this instead.
pub(super) fn interleave(granted: &mut [Vec<Grant>]) {
    let counts: Vec<usize> = granted.iter().map(Vec::len).collect();
    let rounds = counts.iter().copied().max().unwrap_or(0);
    let is_small = counts.iter().sum::<usize>() as u64 <= Acquire::INTERLEAVED_MAX;
    if rounds < 2 || !is_small {
        return;
    }
    let all: Vec<Grant> = granted.iter_mut().flat_map(std::mem::take).collect();
    let mut all = all.into_iter();
    for round in 0..rounds {
        for (grants, _) in granted.iter_mut().zip(&counts).filter(|(_, count)| round < **count) {
            grants.extend(all.next());
        }
    }
}

#[cfg(test)]
mod tests;
