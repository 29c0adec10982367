//! Tells a queue how many messages its consumers can take at once, if its limits exempt those:
//! see [`Demand`]. Other queues cost no command here.
//!
//! Memory: some 100 bytes for each consumer that was answered within the last second.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use kontiki_state::queue::{Command, Demand};
use kontiki_state::shard;
use tokio::time::Instant;

use super::{Dispatcher, IDLE, Looked};
use crate::consumers::Plan;
use crate::waiting::ReceiveWaiter;

/// How long a consumer has to ask again for the rest of what it wanted. It is over when an idle
/// dispatcher ends, which therefore leaves no demand behind.
const GRACE: Duration = IDLE;

/// The unused credit of consumers that are between two receives.
#[derive(Debug, Default)]
pub(super) struct Credits {
    /// The queue's limits exempt demand.
    is_needed: bool,
    /// Messages, and until when they count, by consumer.
    unused: BTreeMap<Arc<str>, (u64, Instant)>,
}

impl Credits {
    /// A receive is answered with this many messages.
    pub(super) fn keep(&mut self, waiter: &ReceiveWaiter, granted: usize) {
        let unused = u64::from(waiter.wanted.max).saturating_sub(granted as u64);
        let asks_again = !waiter.wanted.polls && !waiter.passing && !waiter.consumer.is_empty();
        if self.is_needed && asks_again && unused > 0 && !waiter.answer.is_closed() {
            self.unused.insert(Arc::clone(&waiter.consumer), (unused, Instant::now() + GRACE));
        }
    }

    /// A consumer has asked again.
    pub(super) fn forget(&mut self, consumer: &str) {
        self.unused.remove(consumer);
    }
}

impl Dispatcher {
    /// Brings the queue's demand up to date, and plans the next look for when credit runs out.
    pub(super) async fn report_demand(&mut self, plan: &mut Plan, looked: &Looked) {
        self.credits.is_needed = looked.settings.as_ref().is_some_and(|it| it.exempts_demand());
        if !self.credits.is_needed && looked.state.demand.is_none() {
            return;
        }
        let messages = if self.credits.is_needed { self.demand(plan) } else { 0 };
        let ends = self.credits.unused.values().map(|(_, until)| *until);
        plan.again = ends.filter(|_| self.credits.is_needed).chain(plan.again).min();
        // Renewed early: receives wait for a minute at most, so there is a look in time.
        let soon_ms = self.replica.time_ms().saturating_add(Demand::VALID_MS / 2);
        let available = looked.state.counts().available;
        let is_current = match looked.state.demand {
            Some(known) => known.messages == messages && known.is_valid(self.term, soon_ms),
            // The next lease would use it up.
            None => messages <= available,
        };
        if is_current {
            return;
        }
        let command = shard::Command::from(Command::SetDemand { queue: self.queue, messages });
        let pending = self.replica.submit(command.encode(), Vec::new());
        // Otherwise a lease follows at once, and can share the commit. After a failure, the next
        // look finds the same difference.
        if (available == 0 || self.waiting.is_empty())
            && let Err(error) = pending.await
        {
            tracing::debug!(queue = %self.queue, %error, "demand was not recorded");
        }
    }

    /// The same while no receive waits.
    pub(super) async fn report_idle(&mut self) {
        if self.credits.is_needed
            && self.replica.role().leads
            && let Ok(Some(looked)) = self.look()
        {
            self.report_demand(&mut Plan::default(), &looked).await;
        }
    }

    /// How many messages the consumers that may be served can take.
    fn demand(&mut self, plan: &Plan) -> u64 {
        let (now, attached) = (Instant::now(), self.consumers.of_term(self.term));
        self.credits.unused.retain(|id, (_, until)| *until > now && attached.contains(id));
        drop(attached);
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
