//! Tells a queue how many messages its consumers can accept immediately (its [`Demand`]). This is
//! done only for queues whose limits exempt those messages.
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
use crate::waiter::ReceiveWaiter;

/// How long a consumer's unused credit is remembered between two receives. Equal to the idle
/// timeout of the queue's delivery task, so that the credit has expired when that task exits.
const GRACE: Duration = IDLE_TIMEOUT;

/// The unused credit of consumers that are between two receives.
#[derive(Debug, Default)]
pub(super) struct Credits {
    /// Whether credit must be tracked: the queue's limits exempt the messages that consumers can
    /// accept immediately.
    is_needed: bool,
    /// Unused credit in messages and its expiry time, by consumer.
    unused: BTreeMap<Arc<str>, (u64, Instant)>,
}

impl Credits {
    /// Remembers how many more messages a consumer could accept after its receive request got
    /// `granted` messages.
    pub(super) fn record(&mut self, waiter: &ReceiveWaiter, granted: usize) {
        let unused = u64::from(waiter.wanted.max).saturating_sub(granted as u64);
        let will_receive_again =
            !waiter.wanted.polls && !waiter.unregistered && !waiter.consumer.is_empty();
        if self.is_needed && will_receive_again && unused > 0 && !waiter.responder.is_closed() {
            self.unused.insert(Arc::clone(&waiter.consumer), (unused, Instant::now() + GRACE));
        }
    }

    /// Forgets the credit left over from a consumer's last receive request, because it has sent a
    /// new one.
    pub(super) fn remove(&mut self, consumer: &str) {
        self.unused.remove(consumer);
    }
}

impl Dispatcher {
    /// Tells the queue how many messages its consumers can accept now, and schedules a recheck for
    /// when their unused credit expires.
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
        // Renew the reported demand halfway to its expiry. A receive waits at most one minute, so
        // this code runs again before it expires.
        let soon_ms = self.replica.time_ms().saturating_add(Demand::VALID_MS / 2);
        let available = snapshot.state.counts().available;
        let is_current = match snapshot.state.demand {
            Some(known) => known.messages == messages && known.is_valid(self.term, soon_ms),
            // Enough messages are available to satisfy the consumers at once, so their demand need
            // not be recorded.
            None => messages <= available,
        };
        if is_current {
            return;
        }
        let command = shard::Command::from(Command::SetDemand { queue: self.queue, messages });
        let pending = self.replica.submit(command.encode(), Vec::new());
        // If a command that leases messages follows, do not wait, so that both can share one
        // commit. If the update fails, the next iteration retries it.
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

    /// Returns how many messages the consumers can accept now, counting only those that `plan`
    /// allows to receive.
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
