//! The idle state of the task that serves a queue's receive requests: it waits for messages
//! cheaply, even with many requests waiting.

use std::task::Poll;
use std::time::Duration;

use futures_util::future::poll_fn;
use kontiki_raft::{Pending, ProposeError};
use kontiki_shards::PartitionWatch;
use tokio::time::Instant;

use super::sweep::SWEEP_INTERVAL;
use super::{Dispatcher, QueueSnapshot, RECEIVES_PER_COMMAND};
use crate::consumers::DeliveryPlan;
use crate::prepared::PreparedHandle;
use crate::waiter::ReceiveWaiter;

/// Fallback polling interval, in case a change notification is missed.
const FALLBACK_POLL: Duration = Duration::from_secs(2);
/// The polling interval is extended by its base value for every this many queues that the node
/// serves receive requests for.
const DISPATCHERS_PER_STEP: usize = 50;

/// An event that wakes the idle task that serves a queue's receive requests.
pub(super) enum WakeEvent {
    /// The command that leases messages to waiting consumers was submitted, right after one that
    /// may make messages available.
    Submitted(Pending),
    /// The queue changed, a caller disconnected, or the timer fired.
    Changed,
    /// A new receive request arrived; `None`: the request channel is closed.
    Receiver(Option<ReceiveWaiter>),
    /// The replica's role changed, or the node is stopping.
    RoleChanged,
}

impl Dispatcher {
    /// Waits for a queue change or a timer while no waiting receive request can be served.
    /// Meanwhile, a command is kept ready that leases messages for those requests as soon as
    /// messages arrive.
    pub(super) async fn idle(
        &mut self,
        watch: &PartitionWatch,
        plan: &DeliveryPlan,
        snapshot: QueueSnapshot,
    ) {
        let recheck_at = Instant::now() + self.poll_interval();
        let recheck_at = plan.recheck_at.map_or(recheck_at, |sooner| sooner.min(recheck_at));
        // Do not prepare a lease command in advance while delivery is blocked or limited: those
        // conditions must be rechecked first.
        let may_prepare = !self.blocked && plan.at_most.is_none();
        let mut order = may_prepare.then(|| self.lease_batch(plan, &snapshot));
        let mut prepared = None;
        if let Some(order) = &mut order {
            let turns = snapshot.state.counts().available > 0;
            let command = self.command(std::mem::take(&mut order.wanted));
            prepared = self.slot.prepare(command, turns);
            if prepared.is_none() {
                self.acquire(plan, snapshot).await;
                return;
            }
        }
        let first = self.schedule.first_deadline();
        let until = first.map_or(recheck_at, |first| first.min(recheck_at));
        let event = if self.has_backlog() {
            self.wait_with_backlog(watch, prepared.as_mut(), until).await
        } else {
            self.wait(watch, prepared.as_mut(), until).await
        };
        let (submitted, event) = match (event, &mut prepared) {
            (WakeEvent::Submitted(pending), _) => (Some(pending), WakeEvent::Changed),
            (event, Some(prepared)) => (prepared.cancel().await, event),
            (event, None) => (None, event),
        };
        drop(prepared);
        // Do this before adding new receive requests: `order` refers to the waiting requests by
        // index.
        let batched = match (&submitted, order) {
            (Some(_), Some(order)) => self.take_batched(&order),
            _ => Vec::new(),
        };
        let role_changed = matches!(event, WakeEvent::RoleChanged);
        if let WakeEvent::Receiver(Some(waiter)) = event {
            self.admit(waiter);
        }
        if role_changed || recheck_at <= Instant::now() {
            self.empty_at = None;
        }
        if let Some(pending) = submitted {
            match pending.await {
                Err(error) if error != ProposeError::Unknown => {
                    // The command was not applied, so let its receive requests wait again. A
                    // persistent error is reported on the next attempt.
                    self.requeue(batched);
                    self.empty_at = None;
                }
                outcome => self.finish_acquire(batched, outcome, snapshot.state),
            }
        }
    }

    fn poll_interval(&self) -> Duration {
        let all = self.queues.dispatchers.0.lock().expect("nothing panics under this lock").len();
        FALLBACK_POLL
            * u32::try_from(1 + all / DISPATCHERS_PER_STEP)
                .expect("bounded by the number of receives")
    }

    /// Whether more receive requests are waiting than one Raft command can serve.
    pub(super) fn has_backlog(&self) -> bool {
        self.waiting.len() > RECEIVES_PER_COMMAND
    }

    /// Waits while many receive requests are queued. New ones are appended without recomputing the
    /// delivery plan, which takes time linear in their number.
    async fn wait_with_backlog(
        &mut self,
        watch: &PartitionWatch,
        mut prepared: Option<&mut PreparedHandle>,
        until: Instant,
    ) -> WakeEvent {
        let until = until.max(Instant::now() + SWEEP_INTERVAL);
        loop {
            let event = self.wait(watch, prepared.as_deref_mut(), until).await;
            let WakeEvent::Receiver(Some(waiter)) = event else { return event };
            let is_last = self.waiting.back().is_some_and(|last| last.priority >= waiter.priority);
            if !is_last || self.blocked || waiter.until < until || Instant::now() >= until {
                return WakeEvent::Receiver(Some(waiter));
            }
            self.admit(waiter);
        }
    }

    /// Waits until the queue changes, a receive request arrives, a caller disconnects, or the time
    /// `until` is reached.
    pub(super) async fn wait(
        &mut self,
        watch: &PartitionWatch,
        prepared: Option<&mut PreparedHandle>,
        until: Instant,
    ) -> WakeEvent {
        let mut role = self.replica.watch();
        role.mark_unchanged();
        let submitted = async {
            match prepared {
                Some(prepared) => WakeEvent::Submitted(prepared.submitted().await),
                None => std::future::pending().await,
            }
        };
        // With many waiting requests, do not watch for disconnects. Messages leased to a
        // disconnected caller are released without counting an attempt.
        let watched = if self.has_backlog() { 0 } else { self.waiting.len() };
        let waiting = &mut self.waiting;
        let disconnected = poll_fn(|context| {
            let gone = waiting
                .range_mut(..watched)
                .any(|waiter| waiter.responder.poll_closed(context).is_ready());
            if gone { Poll::Ready(()) } else { Poll::Pending }
        });
        tokio::select! {
            biased;
            event = submitted => event,
            () = watch.changed() => WakeEvent::Changed,
            _ = role.changed() => WakeEvent::RoleChanged,
            () = self.queues.node.stopped() => WakeEvent::RoleChanged,
            waiter = self.waiters.recv() => WakeEvent::Receiver(waiter),
            () = disconnected => WakeEvent::Changed,
            () = tokio::time::sleep_until(until) => WakeEvent::Changed,
        }
    }
}
