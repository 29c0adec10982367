//! A consumer's credit, and the order of its retries.
//!
//! KurrentDB refills a slot of the consumer's buffer before it handles the next request. A retried
//! event thus follows the new events that take the slots freed before its nack, and precedes all
//! others. Here a refill takes time, so a retry is held until the earlier slots are refilled, and
//! the later slots give no credit until the retried event is back in the queue.

use std::collections::VecDeque;
use std::time::Duration;

use kontiki_broker::queues::Settle;
use tokio::time::Instant;

/// The longest delay of a retry. Other consumers can take the events that it waits for.
const HOLD_MAX: Duration = Duration::from_millis(500);

struct HeldRetry {
    settlements: Vec<Settle>,
    /// The number of messages to receive first.
    after: u64,
    deadline: Instant,
}

/// Counts slots since the consumer connected. Its buffer provides the first ones.
#[derive(Default)]
pub(super) struct Credit {
    /// Slots whose settlement has started.
    started: u64,
    /// Slots whose settlement has completed.
    completed: u64,
    granted: u64,
    received: u64,
    /// The value of `completed` at which all released retries are back in the queue.
    requeued_at: u64,
    /// At most one entry for each slot of the buffer.
    held: VecDeque<HeldRetry>,
    /// The `after` of the last settlement, if it was a retry. Consecutive retries share it.
    last_after: Option<u64>,
    /// The number of slots in `held`.
    held_slots: u64,
    /// The events that the queue is known to have for the held retries to wait for.
    pub(super) backlog: u64,
}

impl Credit {
    pub(super) fn new(buffer_size: u32) -> Self {
        let slots = u64::from(buffer_size);
        Self { started: slots, completed: slots, ..Self::default() }
    }

    pub(super) fn is_holding(&self) -> bool {
        !self.held.is_empty()
    }

    /// Records settlements that start without being held. Only a retry must complete before its
    /// slot is refilled.
    pub(super) fn on_started(&mut self, count: usize, is_retry: bool) {
        if count > 0 {
            self.started += count as u64;
            if is_retry {
                self.requeued_at = self.started;
            }
            self.last_after = None;
        }
    }

    pub(super) fn on_completed(&mut self, count: usize) {
        self.completed += count as u64;
    }

    pub(super) fn on_received(&mut self, count: usize) {
        self.received += count as u64;
        self.backlog = self.backlog.saturating_sub(count as u64);
    }

    pub(super) fn hold(&mut self, settlements: Vec<Settle>) {
        if settlements.is_empty() {
            return;
        }
        let after = *self.last_after.get_or_insert(self.started + self.held_slots);
        self.held_slots += settlements.len() as u64;
        self.held.push_back(HeldRetry { settlements, after, deadline: Instant::now() + HOLD_MAX });
    }

    /// Returns the retries that are due, or all of them. The caller must start their settlement.
    pub(super) fn release(&mut self, is_all: bool) -> Vec<Settle> {
        let mut released = Vec::new();
        while let Some(first) = self.held.front_mut()
            && (is_all || first.after <= self.received || first.deadline <= Instant::now())
        {
            released.append(&mut first.settlements);
            self.held.pop_front();
        }
        if !released.is_empty() {
            self.held_slots -= released.len() as u64;
            self.started += released.len() as u64;
            self.requeued_at = self.started;
        }
        if self.held.is_empty() {
            self.backlog = 0;
            // Consecutive retries have nothing left to wait for.
            self.last_after = self.last_after.map(|_| 0);
        }
        released
    }

    /// Returns the credit to add.
    pub(super) fn grant(&mut self) -> u32 {
        if self.completed < self.requeued_at {
            return 0;
        }
        let limit = self.held.front().map_or(u64::MAX, |first| first.after);
        let more = self.started.min(limit).saturating_sub(self.granted);
        self.granted += more;
        u32::try_from(more).unwrap_or(u32::MAX)
    }
}

#[cfg(test)]
mod tests {
    use kontiki_broker::queues::Action;

    use super::*;

    fn retry() -> Vec<Settle> {
        let action = Action::Release { delay_ms: None, failed: true };
        vec![Settle { receipt: String::new(), action, cause: None }]
    }

    #[test]
    fn only_a_retry_delays_the_refill_until_its_commit() {
        let mut credit = Credit::new(4);
        assert_eq!(credit.grant(), 4);
        credit.on_started(2, false);
        assert_eq!(credit.grant(), 2);
        credit.on_started(1, true);
        credit.on_completed(2);
        assert_eq!(credit.grant(), 0);
        credit.on_completed(1);
        assert_eq!(credit.grant(), 1);
    }

    #[tokio::test(start_paused = true)]
    async fn a_retry_follows_the_earlier_slots_and_precedes_the_later_ones() {
        let mut credit = Credit::new(4);
        assert_eq!(credit.grant(), 4);
        credit.on_received(4);
        credit.on_started(1, false);
        credit.hold(retry());
        credit.hold(retry());
        credit.on_started(1, false);
        credit.on_completed(2);
        assert_eq!((credit.release(false).len(), credit.grant()), (0, 1));
        credit.on_received(1);
        assert_eq!((credit.release(false).len(), credit.grant()), (2, 0));
        credit.on_completed(2);
        assert_eq!(credit.grant(), 3);
    }

    #[tokio::test(start_paused = true)]
    async fn a_retry_is_released_although_the_buffer_never_fills() {
        let mut credit = Credit::new(4);
        credit.on_received(1);
        credit.hold(retry());
        assert!(credit.release(false).is_empty());
        tokio::time::sleep(HOLD_MAX).await;
        assert_eq!(credit.release(false).len(), 1);
    }
}
