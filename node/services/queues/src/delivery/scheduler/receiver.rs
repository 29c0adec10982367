//! One receive: its parameters, its credit and its leases.

use std::cmp::Reverse;
use std::sync::Arc;
use std::task::{Poll, Waker};
use std::time::Duration;

use kontiki_base::Error;
use kontiki_shards::outbox::{Flow, Reservation};
use kontiki_state::queue::{Acquire, Grant};
use tokio::time::Instant;

/// How long others wait for an absent consumer. Shorter than the time for which a message with a
/// time to live of 0 is kept.
pub(super) const TURN_GRACE: Duration = Duration::from_millis(50);

/// The way in which a receive shares the available messages with others of its priority.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum ReceiveKind {
    /// A poll that takes as many as it can in its turn.
    #[default]
    Greedy,
    /// A poll that takes one in each turn.
    Even,
    /// Like `Even`, and its consumer can accept this many in all.
    Credited(u32),
    /// Like `Credited`, but it continues after a delivery.
    Standing(u64),
}

/// The stored consumer that a receive belongs to.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Identity {
    /// 0 if the receive needs no stored consumer.
    pub(crate) key: u64,
    pub(crate) epoch: u32,
    /// The revision of the queue's consumers in which the consumer was found attached.
    pub(crate) revision: Option<u64>,
}

#[derive(Debug, Clone, Default)]
pub(crate) struct ReceiveParams {
    pub(crate) kind: ReceiveKind,
    /// Its `max` is the most messages of one response; 0 for a poll that only reads ahead.
    pub(crate) wanted: Acquire,
    pub(crate) identity: Identity,
    /// The consumer id; empty: anonymous.
    pub(crate) consumer: Arc<str>,
    /// Whether the receive counts as a consumer of the queue.
    pub(crate) is_registered: bool,
    pub(crate) priority: i32,
    /// The number of further messages that the consumer's gateway can buffer.
    pub(crate) read_ahead: u32,
    /// Describes the client, if the queue is tracked.
    pub(crate) recipient: Option<String>,
    /// The queue's share of the link to the consumer's node, if that is another one.
    pub(crate) flow: Option<Flow>,
}

/// Lower ranks are served first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Rank {
    priority: Reverse<i32>,
    turn: u64,
    pub(super) id: u64,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Phase {
    Pending,
    /// The caller has not removed the receive yet.
    Ended(Result<(), Error>),
    /// The receive was removed at this time, and only its credit remains.
    Absent(Instant),
}

#[derive(Debug)]
pub(super) struct Receiver {
    pub(super) id: u64,
    pub(super) params: ReceiveParams,
    pub(super) turn: u64,
    pub(super) phase: Phase,
    /// The number of messages that it may get in all.
    pub(super) limit: u64,
    /// The number that it has got, and the number of those that were sent to its consumer.
    pub(super) leased: u64,
    pub(super) sent: u64,
    /// The most messages that the commands in flight can lease for it.
    pub(super) requested: u32,
    /// The leases that its caller has not taken.
    pub(super) granted: Vec<Grant>,
    /// The turns on the link for those leases.
    pub(super) link_turns: Vec<Reservation>,
    /// Whether its caller cannot send now. It then holds no turns, which would delay others.
    pub(super) is_stalled: bool,
    /// Whether it waits no longer for a turn on the link.
    pub(super) has_given_up: bool,
    /// Whether it came too late to be waited for. Its equals then do not wait for the next one.
    pub(super) is_slow: bool,
    pub(super) is_expired: bool,
    pub(super) is_dismissed: bool,
    /// Whether the consumer awaits a delivery that only reads ahead.
    pub(super) is_refill: bool,
    /// Whether that delivery is empty, and not taken yet.
    pub(super) has_empty_delivery: bool,
    /// The queue's cursor before the last command that leased nothing for it.
    pub(super) missed_at: Option<u64>,
    pub(super) waker: Option<Waker>,
}

impl Receiver {
    pub(super) fn new(id: u64, params: ReceiveParams, turn: u64) -> Self {
        let limit = match params.kind {
            ReceiveKind::Greedy | ReceiveKind::Even => params.wanted.max.into(),
            ReceiveKind::Credited(credit) => credit.into(),
            ReceiveKind::Standing(limit) => limit,
        };
        Self {
            id,
            turn,
            phase: Phase::Pending,
            limit,
            is_slow: false,
            leased: 0,
            sent: 0,
            requested: 0,
            granted: Vec::new(),
            link_turns: Vec::new(),
            is_stalled: false,
            has_given_up: false,
            is_expired: params.wanted.polls,
            is_dismissed: false,
            is_refill: params.wanted.max == 0,
            has_empty_delivery: false,
            missed_at: None,
            waker: None,
            params,
        }
    }

    pub(super) fn is_standing(&self) -> bool {
        matches!(self.params.kind, ReceiveKind::Standing(_))
    }

    pub(super) fn reports_credit(&self) -> bool {
        matches!(self.params.kind, ReceiveKind::Credited(_) | ReceiveKind::Standing(_))
    }

    pub(super) fn credit(&self) -> u64 {
        let is_gone = self.is_dismissed || matches!(self.phase, Phase::Ended(Err(_)));
        if is_gone { 0 } else { self.limit.saturating_sub(self.leased + u64::from(self.requested)) }
    }

    /// Whether the next command may include it.
    pub(super) fn is_open(&self) -> bool {
        let has_room = if self.is_standing() { !self.is_expired } else { self.requested == 0 };
        self.phase == Phase::Pending && !self.is_dismissed && has_room
    }

    /// Returns the part of its credit that the next command may use.
    pub(super) fn room(&self, unsent_max: u32) -> u64 {
        let unsent = self.leased + u64::from(self.requested) - self.sent;
        let room = u64::from(self.params.wanted.max.min(unsent_max)).saturating_sub(unsent);
        if self.is_open() { room.min(self.credit()) } else { 0 }
    }

    /// Whether it has credit that it cannot use until its consumer's next receive, which is
    /// expected soon.
    pub(super) fn is_awaited(&self, now: Instant) -> bool {
        let is_late =
            matches!(self.phase, Phase::Absent(_)) && !self.is_absent_for_less(TURN_GRACE, now);
        self.reports_credit() && !self.is_open() && !is_late
    }

    pub(super) fn is_absent_for_less(&self, time: Duration, now: Instant) -> bool {
        matches!(self.phase, Phase::Absent(since) if now < since + time)
    }

    pub(super) fn rank(&self) -> Option<Rank> {
        let rank = Rank { priority: Reverse(self.params.priority), turn: self.turn, id: self.id };
        (self.credit() > 0 && (self.is_open() || self.reports_credit())).then_some(rank)
    }

    pub(super) fn is_due(&self) -> bool {
        self.phase == Phase::Pending && (self.is_expired || self.is_refill)
    }

    /// Whether it has ended without an error, and its caller has all its leases.
    pub(super) fn has_finished(&self) -> bool {
        self.phase == Phase::Ended(Ok(())) && self.granted.is_empty()
    }

    /// Adds leases, which end a poll.
    pub(super) fn accept(&mut self, mut grants: Vec<Grant>) {
        self.leased += grants.len() as u64;
        self.granted.append(&mut grants);
        self.is_refill = false;
        if self.is_standing() { self.wake() } else { self.end(Ok(())) }
    }

    /// Responds without messages to a receive that [is due](Self::is_due).
    pub(super) fn finish(&mut self) {
        if self.is_expired || !self.is_standing() {
            return self.end(Ok(()));
        }
        (self.is_refill, self.has_empty_delivery) = (false, true);
        self.wake();
    }

    pub(super) fn end(&mut self, result: Result<(), Error>) {
        if self.phase == Phase::Pending {
            self.phase = Phase::Ended(result);
            self.wake();
        }
    }

    fn wake(&mut self) {
        self.waker.take().into_iter().for_each(Waker::wake);
    }

    pub(super) fn poll_leases(&mut self, waker: &Waker) -> Poll<Result<Option<Vec<Grant>>, Error>> {
        if std::mem::take(&mut self.has_empty_delivery) || !self.granted.is_empty() {
            return Poll::Ready(Ok(Some(std::mem::take(&mut self.granted))));
        }
        if let Phase::Ended(result) = &self.phase {
            return Poll::Ready(result.clone().map(|()| None));
        }
        self.waker = Some(waker.clone());
        Poll::Pending
    }
}
