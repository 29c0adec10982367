//! Decides how many messages the next lease command leases for each waiting receive.

use kontiki_state::queue::Acquire;

use super::rotation::may_interleave;
use super::{Dispatcher, LeaseBatch, QueueSnapshot, RECEIVES_PER_COMMAND};
use crate::consumers::DeliveryPlan;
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
        let credit: u64 = served.map(|waiter| u64::from(waiter.wanted.max)).sum();
        let backlog = counts.available.saturating_sub(credit + reserve.min(RESERVE_MAX));
        let leases = (u64::from(settings.in_flight_max) / 2).saturating_sub(counts.leased);
        let share = backlog.min(leases) / self.waiting.len().max(1) as u64;
        u32::try_from(share).unwrap_or(u32::MAX)
    }

    /// Returns the maximum number of messages to lease for one receive request: twice as many as
    /// fit in a response, by average size. Messages that do not fit must be released again.
    fn lease_limit(&self, snapshot: &QueueSnapshot) -> u32 {
        let average = snapshot.bytes / snapshot.state.unsettled.max(1);
        let most = self.queues.node.options.queues.receive_bytes_max as u64;
        u32::try_from(2 * most / average.max(1)).unwrap_or(u32::MAX).max(1)
    }

    /// Chooses the pending receive requests that the next lease command serves, within the limits
    /// of `plan`.
    pub(super) fn lease_batch(&self, plan: &DeliveryPlan, snapshot: &QueueSnapshot) -> LeaseBatch {
        let fitting = self.lease_limit(snapshot);
        let mut left = plan.at_most.map_or(LEASES_PER_COMMAND, |most| most.min(LEASES_PER_COMMAND));
        let mut order = LeaseBatch { indexes: Vec::new(), wanted: Vec::new() };
        let servable = self.waiting.iter().enumerate().filter(|(_, it)| self.may_serve(it, plan));
        let (indexes, waiters): (Vec<_>, Vec<_>) = servable.take(RECEIVES_PER_COMMAND).unzip();
        let shares = self.rotation.shares(&waiters, snapshot.state.counts().available, left);
        let read_ahead_max = self.read_ahead_max(plan, snapshot);
        let mut divides = Vec::new();
        for ((index, waiter), share) in indexes.into_iter().zip(waiters).zip(shares) {
            // Messages that are read ahead must fit in the response, even if they are above
            // average size.
            let room = (fitting / 3).min(MESSAGES_MAX as u32).saturating_sub(share.max);
            let is_served = share.max == waiter.wanted.max;
            let ahead = if is_served { waiter.read_ahead.min(read_ahead_max).min(room) } else { 0 };
            let max = (share.max + ahead).min(left).min(fitting);
            if max > 0 {
                left -= max;
                order.indexes.push(index);
                order.wanted.push(Acquire { max, ..waiter.wanted });
                divides.push((waiter.priority, waiter.evenly && !share.is_covered));
            }
        }
        let mut behind: Option<(i32, u32)> = None;
        for ((priority, evenly), wanted) in divides.into_iter().zip(&mut order.wanted).rev() {
            let peers = behind.filter(|(of, _)| *of == priority).map_or(0, |(_, count)| count);
            wanted.peers = if evenly { peers } else { 0 };
            behind = Some((priority, peers + 1));
        }
        if snapshot.state.consumers.is_stored {
            let waiters = order.indexes.iter().map(|index| &self.waiting[*index]);
            let interleaves = !self.is_fifo && may_interleave(waiters.clone());
            for (wanted, waiter) in order.wanted.iter_mut().zip(waiters) {
                let (consumer, epoch) = (waiter.identity.key, waiter.identity.epoch);
                *wanted = Acquire { consumer, epoch, interleaves, ..*wanted };
            }
        }
        order
    }
}
