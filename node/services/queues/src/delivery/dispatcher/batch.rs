//! Decides how many messages the next lease command leases for each waiting receive.

use kontiki_state::queue::Acquire;

use super::rotation::may_interleave;
use super::{Dispatcher, QueueSnapshot, RECEIVES_PER_COMMAND};
use crate::consumers::DeliveryPlan;
use crate::delivery::prepared::{LeaseCommand, LeaseRequest};
use crate::limits::MESSAGES_MAX;

/// Maximum number of messages that one command leases.
const LEASES_PER_COMMAND: u32 = 4_096;
/// Number of available messages per consumer that are never read ahead, so that a consumer with
/// credit does not wait for messages that are buffered for another one.
const RESERVE_PER_CONSUMER: u64 = 64;
/// The limit of that reserve for all consumers together. Used if their number is unknown.
const RESERVE_MAX: u64 = 500;

impl Dispatcher {
    /// Returns how many messages beyond its credit each waiting consumer may get.
    fn read_ahead_max(&self, plan: &DeliveryPlan, snapshot: &QueueSnapshot) -> u32 {
        let Some(settings) = snapshot.settings.as_deref() else { return 0 };
        if !settings.allows_read_ahead() || self.prioritized || plan.at_most.is_some() {
            return 0;
        }
        let counts = snapshot.state.counts();
        let consumers = snapshot.state.consumers;
        let reserve = match consumers.count {
            count @ 1.. if consumers.is_stored => RESERVE_PER_CONSUMER * u64::from(count),
            _ => RESERVE_MAX,
        };
        // The reserve must remain after this command has also served the consumers' credit.
        let served = self.waiting.iter().take(RECEIVES_PER_COMMAND);
        let credit: u64 = served.map(|waiter| u64::from(waiter.room())).sum();
        let backlog = self.unclaimed(snapshot).saturating_sub(credit + reserve.min(RESERVE_MAX));
        let leased = counts.leased + self.in_flight.claimed();
        let leases = (u64::from(settings.in_flight_max) / 2).saturating_sub(leased);
        let share = backlog.min(leases) / self.waiting.len().max(1) as u64;
        u32::try_from(share).unwrap_or(u32::MAX)
    }

    /// Returns the maximum number of messages to lease for one receive request: twice as many as
    /// fit in a response, by average size. Messages that do not fit must be released again.
    pub(super) fn lease_limit(&self, snapshot: &QueueSnapshot) -> u32 {
        let average = snapshot.bytes / snapshot.state.unsettled.max(1);
        let most = self.queues.node.options.queues.receive_bytes_max as u64;
        u32::try_from(2 * most / average.max(1)).unwrap_or(u32::MAX).max(1)
    }

    /// Chooses the pending receive requests that the next lease command serves, within the limits
    /// of `plan`.
    pub(super) fn lease_batch(
        &self,
        plan: &DeliveryPlan,
        snapshot: &QueueSnapshot,
        is_limited: bool,
    ) -> LeaseCommand {
        let fitting = self.lease_limit(snapshot);
        let mut left = plan.at_most.map_or(LEASES_PER_COMMAND, |most| most.min(LEASES_PER_COMMAND));
        let servable = self.waiting.iter().filter(|waiter| self.may_serve(waiter, plan));
        let waiters: Vec<_> = servable.take(RECEIVES_PER_COMMAND).collect();
        let announced = if is_limited { self.slot.announced() } else { 0 };
        let shares = self.rotation.shares(&waiters, self.unclaimed(snapshot).max(announced), left);
        let read_ahead_max = self.read_ahead_max(plan, snapshot);
        let mut served = Vec::new();
        for (waiter, share) in waiters.into_iter().zip(shares) {
            // Messages that are read ahead must fit in the response, even if they are above
            // average size.
            let room = (fitting / 3).min(MESSAGES_MAX as u32).saturating_sub(waiter.wanted.max);
            let is_served = share.max == waiter.room();
            let ahead = if is_served { waiter.read_ahead.min(read_ahead_max).min(room) } else { 0 };
            let outstanding = waiter.progress.outstanding();
            let max = (share.max + ahead).min(left).min(fitting.saturating_sub(outstanding));
            // A continuation holds only messages that its consumer has credit for, so it must end
            // before the consumer reads ahead.
            if max > 0 && (ahead == 0 || outstanding == 0 && waiter.responder.is_some()) {
                left -= max;
                served.push((waiter, max, waiter.evenly && !share.is_covered));
            }
        }
        let is_stored = snapshot.state.consumers.is_stored;
        let interleaves = !self.is_fifo && may_interleave(served.iter().map(|it| it.0));
        let mut requests = Vec::with_capacity(served.len());
        for level in served.chunk_by(|one, other| one.0.priority == other.0.priority) {
            let mut behind = u32::try_from(level.len()).expect("at most RECEIVES_PER_COMMAND");
            for &(waiter, max, divides) in level {
                behind -= 1;
                let peers = if divides { behind } else { 0 };
                let mut wanted = Acquire { max, peers, ..waiter.wanted };
                if is_stored {
                    let (consumer, epoch) = (waiter.identity.key, waiter.identity.epoch);
                    wanted = Acquire { consumer, epoch, interleaves, ..wanted };
                }
                requests.push(LeaseRequest {
                    id: waiter.progress.id,
                    wanted,
                    recipient: waiter.recipient.clone(),
                    is_pipelined: waiter.is_pipelined,
                    expected: max,
                });
            }
        }
        LeaseCommand { requests, is_limited, needs_interleaving: interleaves && !is_stored }
    }
}
