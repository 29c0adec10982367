//! Decides which flow may prepare its next response, by start-time fair queuing. It does no I/O.
//!
//! The *backlog* is the bytes that are reserved or queued, but not sent yet. While it is at its
//! limit, flows wait, and the one that has used the fewest bytes goes next.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;

use tokio::sync::Notify;

/// The bytes that an idle flow may use ahead of all busy ones.
const HEAD_START_BYTES: u64 = 16 << 10;
/// The largest [`Class::Small`] response.
const SMALL_BYTES_MAX: u64 = 256 << 10;

/// The backlog of a later class does not count against an earlier one. A message of many megabytes
/// therefore delays smaller ones only by its fragments.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Class {
    /// Within its flow's head start.
    Urgent,
    Small,
    Large,
}

/// The bytes of a reservation or a response.
#[derive(Debug, Clone, Copy)]
pub(super) struct Charge {
    flow: u64,
    pub(super) bytes: u64,
    pub(super) class: Class,
}

/// A reservation's place in the order. Among equals the newest is first, so that an idle flow
/// overtakes those that became busy before it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Ticket {
    start: u64,
    number: Reverse<u64>,
}

#[derive(Default)]
pub(super) struct Turns {
    /// The start of the last reservation that was granted.
    virtual_time: u64,
    /// The virtual time up to which each recently active flow has used the link.
    flows: BTreeMap<u64, u64>,
    /// The reservations that wait: those below [`Class::Large`], and the large ones.
    waiting: [BTreeMap<Ticket, (Charge, Arc<Notify>)>; 2],
    /// The backlog of each class.
    backlog: [u64; 3],
    last_number: u64,
}

impl Turns {
    /// Returns the bytes by which the backlog is below `limit`; 0 while flows wait.
    pub(super) fn free(&self, limit: u64) -> u64 {
        let is_awaited = self.waiting.iter().any(|all| !all.is_empty());
        if is_awaited { 0 } else { limit.saturating_sub(self.backlog.iter().sum()) }
    }

    /// Adds a reservation. If it is not due at once, `wake` is notified when it is granted.
    pub(super) fn reserve(
        &mut self,
        flow: u64,
        bytes: u64,
        limit: u64,
        wake: &Arc<Notify>,
    ) -> (Ticket, Charge) {
        let (start, charge) = self.charge(flow, bytes);
        self.last_number += 1;
        let ticket = Ticket { start, number: Reverse(self.last_number) };
        if self.is_due(ticket, charge.class, limit) {
            self.admit(ticket, charge);
        } else {
            let waiting = &mut self.waiting[usize::from(charge.class == Class::Large)];
            waiting.insert(ticket, (charge, Arc::clone(wake)));
        }
        (ticket, charge)
    }

    pub(super) fn is_waiting(&self, ticket: Ticket) -> bool {
        self.waiting.iter().any(|all| all.contains_key(&ticket))
    }

    /// Ends a reservation, and refunds it. The response pays for its real size.
    pub(super) fn release(&mut self, ticket: Ticket, charge: Charge) {
        if self.waiting[usize::from(charge.class == Class::Large)].remove(&ticket).is_none() {
            self.backlog[charge.class as usize] -= charge.bytes;
        }
        if let Some(used) = self.flows.get_mut(&charge.flow) {
            *used = used.saturating_sub(charge.bytes);
        }
    }

    /// Adds a response to the backlog.
    pub(super) fn add(&mut self, flow: u64, bytes: u64) -> Charge {
        let (_, charge) = self.charge(flow, bytes);
        self.backlog[charge.class as usize] += bytes;
        charge
    }

    /// Removes `bytes` of a response from the backlog, because they were sent or discarded.
    pub(super) fn remove(&mut self, charge: &mut Charge, bytes: u64) {
        charge.bytes -= bytes;
        self.backlog[charge.class as usize] -= bytes;
    }

    /// Grants the waiting reservations that have room under `limit`.
    pub(super) fn grant(&mut self, limit: u64) {
        let is_first_due = |this: &Self, at: usize| {
            let first = this.waiting[at].first_key_value();
            first.is_some_and(|(ticket, (charge, _))| this.is_due(*ticket, charge.class, limit))
        };
        while let Some(at) = (0..2).find(|at| is_first_due(self, *at))
            && let Some((ticket, (charge, wake))) = self.waiting[at].pop_first()
        {
            self.admit(ticket, charge);
            wake.notify_one();
        }
        if self.backlog == [0; 3] {
            self.flows.clear();
        }
    }

    /// Forgets the flows that have their whole head start again.
    pub(super) fn forget_idle(&mut self) {
        self.flows.retain(|_, used| *used > self.virtual_time);
    }

    /// Whether a reservation has room, and no earlier one waits for the same room.
    fn is_due(&self, ticket: Ticket, class: Class, limit: u64) -> bool {
        let [is_behind_small, is_behind_large] =
            [0, 1].map(|at| self.waiting[at].first_key_value().is_some_and(|it| *it.0 < ticket));
        // A large one that waits for another large one gains nothing from delaying the others.
        let may_pass = class != Class::Large && self.backlog[Class::Large as usize] >= limit;
        let has_room = self.backlog[..=class as usize].iter().sum::<u64>() < limit;
        has_room && !is_behind_small && (may_pass || !is_behind_large)
    }

    fn admit(&mut self, ticket: Ticket, charge: Charge) {
        self.virtual_time = self.virtual_time.max(ticket.start);
        self.backlog[charge.class as usize] += charge.bytes;
    }

    /// Charges a flow, and returns the virtual time at which these bytes are due.
    fn charge(&mut self, flow: u64, bytes: u64) -> (u64, Charge) {
        let (now, used) = (self.virtual_time, self.flows.entry(flow).or_default());
        let start = used.saturating_sub(HEAD_START_BYTES).max(now);
        *used = now.max(*used) + bytes;
        let class = if *used <= now + HEAD_START_BYTES {
            Class::Urgent
        } else if bytes <= SMALL_BYTES_MAX {
            Class::Small
        } else {
            Class::Large
        };
        (start, Charge { flow, bytes, class })
    }
}
