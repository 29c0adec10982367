//! Tells a queue how many messages its consumers can accept immediately (its [`Demand`]). Only
//! queues that exclude those messages from their length and size limits need this.
//!
//! Memory: about 100 bytes per consumer that was served within the last second.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use kontiki_state::queue::{Command, Demand};
use kontiki_state::shard;
use tokio::time::Instant;

use super::{Dispatcher, IDLE_TIMEOUT, QueueSnapshot};
use crate::consumers::DeliveryPlan;
use crate::delivery::waiter::ReceiveWaiter;

/// How long a consumer's unused credit is remembered after a receive request. It ends when the
/// queue's delivery task would exit for being idle.
const GRACE: Duration = IDLE_TIMEOUT;

/// How many more messages each consumer can accept, remembered between its receive requests.
#[derive(Debug, Default)]
pub(super) struct Credits {
    /// Whether the queue needs this tracking. It does if its length and size limits exclude
    /// messages that consumers can accept immediately.
    is_needed: bool,
    /// Unused credit in messages and its expiry time, by consumer.
    unused: BTreeMap<Arc<str>, (u64, Instant)>,
}

impl Credits {
    /// Remembers a consumer's unused credit: the number of messages that it asked for, minus the
    /// `granted` ones.
    pub(super) fn record(&mut self, waiter: &ReceiveWaiter, granted: usize) {
        let unused = u64::from(waiter.wanted.max).saturating_sub(granted as u64);
        let will_receive_again =
            !waiter.wanted.polls && !waiter.unregistered && !waiter.consumer.is_empty();
        if self.is_needed && will_receive_again && unused > 0 && !waiter.is_abandoned() {
            self.unused.insert(Arc::clone(&waiter.consumer), (unused, Instant::now() + GRACE));
        }
    }

    /// Forgets a consumer's unused credit. Called when the consumer sends a new receive request.
    pub(super) fn remove(&mut self, consumer: &str) {
        self.unused.remove(consumer);
    }
}

impl Dispatcher {
    /// Records in the queue's state how many messages its consumers can accept now. Schedules
    /// another update for when their unused credit expires.
    pub(super) async fn report_demand(
        &mut self,
        plan: &mut DeliveryPlan,
        snapshot: &QueueSnapshot,
    ) {
        self.credits.is_needed = snapshot.settings.as_ref().is_some_and(|it| it.exempts_demand());
        if !self.credits.is_needed && snapshot.state.demand.is_none() {
            return;
        }
        let messages = if self.credits.is_needed { self.demand(plan) } else { 0 };
        let ends = self.credits.unused.values().map(|(_, until)| *until);
        plan.recheck_at = ends.filter(|_| self.credits.is_needed).chain(plan.recheck_at).min();
        // Report the consumers' capacity again when half of the last report's validity has passed.
        // That is early enough, because a receive waits at most one minute.
        let soon_ms = self.replica.time_ms().saturating_add(Demand::VALID_MS / 2);
        let available = snapshot.state.counts().available;
        let is_current = match snapshot.state.demand {
            Some(known) => known.messages == messages && known.is_valid(self.term, soon_ms),
            // Do not record how many messages the consumers want if the queue can already supply
            // them all.
            None => messages <= available,
        };
        if is_current {
            return;
        }
        let command = shard::Command::from(Command::SetDemand { queue: self.queue, messages });
        let pending = self.replica.submit(command.encode(), Vec::new());
        // Wait for this update only if no messages are about to be leased; otherwise both commands
        // can share one Raft commit. A failed update is retried on the next call.
        if (available == 0 || self.waiting.is_empty())
            && let Err(error) = pending.await
        {
            tracing::debug!(queue = %self.queue, %error, "failed to record consumer demand for a \
                 queue");
        }
    }

    /// Updates the queue's demand while no receive is pending.
    pub(super) async fn report_idle(&mut self) {
        if self.credits.is_needed
            && self.replica.role().leads
            && let Ok(Some(snapshot)) = self.read_queue()
        {
            self.report_demand(&mut DeliveryPlan::default(), &snapshot).await;
        }
    }

    /// Returns how many messages the consumers can accept now, within the restrictions of `plan`.
    fn demand(&mut self, plan: &DeliveryPlan) -> u64 {
        let (now, registry) = (Instant::now(), self.consumers.lock_term(self.term));
        self.credits.unused.retain(|id, (_, until)| *until > now && registry.contains(id));
        drop(registry);
        let waiting = self.waiting.iter().filter(|waiter| !waiter.wanted.polls);
        let waiting = waiting.map(|waiter| (&waiter.consumer, u64::from(waiter.wanted.max)));
        let unused = self.credits.unused.iter().map(|(id, (messages, _))| (id, *messages));
        let served = waiting
            .chain(unused)
            .filter(|(id, _)| plan.only.as_ref().is_none_or(|only| only == *id));
        let messages: u64 = served.map(|(_, messages)| messages).sum();
        plan.at_most.map_or(messages, |most| messages.min(most.into()))
    }
}
