//! Decides which of the waiting receives may be served.

use kontiki_state::queue::{QueueSettings, QueueState, read as rows};
use tokio::time::Instant;

use super::Dispatcher;
use crate::consumers::DeliveryPlan;
use crate::consumers::change::detached_error;
use crate::delivery::waiter::ReceiveWaiter;

impl Dispatcher {
    /// Decides which consumers may receive messages next, based on the queue's settings and on
    /// consumer priorities.
    pub(super) fn plan(
        &mut self,
        settings: Option<&QueueSettings>,
        state: &QueueState,
    ) -> DeliveryPlan {
        if state.consumers.is_stored && self.checked_revision != Some(state.consumers.revision) {
            self.fail_detached(state.consumers.revision);
        }
        let now = Instant::now();
        let (view, space) = self.replica.view();
        // If a lease cannot be read, assume that it is still held, so that a storage error does not
        // evict its consumer.
        let is_live = |offset, lease| {
            rows::lease(view.as_ref(), space, self.queue, offset, self.replica.time_ms())
                .map_or(true, |held| held == Some(lease))
        };
        let mut registry = self.consumers.lock_term(self.term);
        registry.observe(now, state);
        if let Some(settings) = settings {
            self.consumers.apply_settings(&mut registry, settings);
            self.is_fifo = settings.fifo;
            self.is_single_active = settings.single_active_consumer;
            if settings.exclusive {
                // An exclusive queue has only one consumer. Reject waiting receive requests of
                // other consumers, which may have arrived before this setting was known.
                for mut waiter in std::mem::take(&mut self.waiting) {
                    match registry.claim_ownership(&waiter.consumer) {
                        Ok(()) => self.waiting.push_back(waiter),
                        Err(error) => waiter.respond(Err(error)),
                    }
                }
            }
        }
        // The registry does not know the leases in flight yet, so no consumer may take over.
        let first = self.waiting.front().filter(|_| self.in_flight.is_empty());
        let first = first.map(|waiter| (&waiter.consumer, waiter.priority));
        let mut plan = registry.plan(now, &state.totals, first, &is_live);
        // This only avoids useless commands: `apply` decides which consumer is active.
        if let Some(key) = state.consumers.active.filter(|_| self.is_single_active)
            && let Ok(Some(active)) = rows::consumer(view.as_ref(), space, self.queue, key)
        {
            (plan.only, plan.or_above) = (Some(active.id.into()), Some(active.priority));
        }
        self.rotation.prune(now, |id| plan.only.is_none() && registry.contains(id));
        drop(registry);
        self.served = self.served.filter(|(.., until)| *until > now);
        let ends =
            [plan.recheck_at, self.served.map(|(.., until)| until), self.rotation.deadline()];
        plan.recheck_at = ends.into_iter().flatten().min();
        plan
    }

    pub(super) fn may_serve(&self, waiter: &ReceiveWaiter, plan: &DeliveryPlan) -> bool {
        waiter.is_open()
            && plan.at_most != Some(0)
            && (plan.only.as_ref().is_none_or(|only| *only == waiter.consumer)
                || plan.or_above.is_some_and(|priority| waiter.priority > priority))
            && self.served.is_none_or(|(priority, has_credit, _)| {
                waiter.priority >= priority || has_credit && waiter.credit.is_some()
            })
    }

    /// Fails the receives of consumers that are no longer attached. They would get no message, but
    /// take the share of others.
    fn fail_detached(&mut self, revision: u64) {
        let mut checked = revision;
        let (attached, detached) = self.queues.index.with(self.replica.id(), |all| {
            std::mem::take(&mut self.waiting).into_iter().partition(|waiter| {
                let found = all.find((self.queue, waiter.identity.key), waiter.identity.epoch);
                // The index is updated just after the rows, and a notification follows.
                checked = found.map_or(checked, |(_, revision)| checked.min(revision));
                waiter.identity.key == 0 || found.is_some()
            })
        });
        (self.waiting, self.checked_revision) = (attached, Some(checked));
        for waiter in detached {
            self.empty_at = None;
            self.result(waiter, Err(detached_error()));
        }
    }
}
