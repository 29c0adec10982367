//! The idle state of the task that serves a queue's receive requests: it waits for messages
//! cheaply, even with many requests waiting.

use std::task::Poll;
use std::time::Duration;

use futures_util::future::poll_fn;
use kontiki_shards::PartitionWatch;
use tokio::time::Instant;

use super::sweep::SWEEP_INTERVAL;
use super::{Dispatcher, QueueSnapshot, RECEIVES_PER_COMMAND};
use crate::consumers::DeliveryPlan;
use crate::delivery::prepared::{LeaseCommand, PreparedHandle, Submitted};
use crate::delivery::waiter::ReceiveWaiter;

/// Fallback polling interval, in case a change notification is missed.
const FALLBACK_POLL: Duration = Duration::from_secs(2);
/// The fallback polling interval grows by [`FALLBACK_POLL`] for every this many queues that the
/// node is serving, to limit the total cost.
const DISPATCHERS_PER_STEP: usize = 50;

/// An event that wakes the idle task that serves a queue's receive requests.
pub(super) enum WakeEvent {
    /// The lease command that was prepared for the waiting consumers has been submitted, because
    /// messages may have become available.
    Submitted(Submitted),
    /// The queue changed, a command completed, a caller disconnected, or the timer fired.
    Changed,
    /// A new receive request arrived; `None`: the request channel is closed.
    Receiver(Option<ReceiveWaiter>),
    /// The replica's role changed, or the node is stopping.
    RoleChanged,
}

impl Dispatcher {
    /// Waits for a queue change or a timer when there is nothing to deliver. Also prepares a lease
    /// command for the waiting receive requests, so that they get new messages at once.
    pub(super) async fn idle(
        &mut self,
        watch: &PartitionWatch,
        plan: &DeliveryPlan,
        snapshot: QueueSnapshot,
        command: LeaseCommand,
    ) {
        let recheck_at = Instant::now() + self.poll_interval();
        let recheck_at = plan.recheck_at.map_or(recheck_at, |sooner| sooner.min(recheck_at));
        // Prepare the next lease command in advance only if delivery is unrestricted. A restriction
        // must be rechecked before messages are leased.
        let mut prepared = None;
        if !self.blocked && plan.at_most.is_none() {
            match self.slot.prepare(command, self.unclaimed(&snapshot) > 0) {
                Ok(handle) => prepared = Some(handle),
                Err(command) => return self.acquire(command, snapshot),
            }
        }
        if self.in_flight.is_empty() {
            self.pace.idle();
        }
        let first = self.schedule.first_deadline().filter(|_| self.has_attempted());
        let until = first.map_or(recheck_at, |first| first.min(recheck_at));
        let event = if self.has_backlog() {
            self.wait_with_backlog(watch, prepared.as_mut(), until).await
        } else {
            self.wait(watch, prepared.as_mut(), until).await
        };
        let (submitted, event) = match (event, &mut prepared) {
            (WakeEvent::Submitted(submitted), _) => (Some(submitted), WakeEvent::Changed),
            (event, Some(prepared)) => (prepared.cancel().await, event),
            (event, None) => (None, event),
        };
        drop(prepared);
        if let Some(submitted) = submitted {
            self.start_lease(submitted, snapshot.state, true);
        }
        let role_changed = matches!(event, WakeEvent::RoleChanged);
        if let WakeEvent::Receiver(Some(waiter)) = event {
            self.admit(waiter);
        }
        if role_changed || recheck_at <= Instant::now() {
            self.empty_at = None;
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

    /// Like `wait`, for when many receive requests are waiting. New requests are queued without
    /// ending the wait, because replanning delivery for each would be slow.
    async fn wait_with_backlog(
        &mut self,
        watch: &PartitionWatch,
        mut prepared: Option<&mut PreparedHandle>,
        until: Instant,
    ) -> WakeEvent {
        let until = until.max(Instant::now() + SWEEP_INTERVAL);
        let until = self.rotation.deadline().map_or(until, |deadline| deadline.min(until));
        loop {
            let event = self.wait(watch, prepared.as_deref_mut(), until).await;
            let WakeEvent::Receiver(Some(waiter)) = event else { return event };
            let is_last = self.waiting.back().is_some_and(|last| last.priority >= waiter.priority)
                && !self.rotation.is_absent(&waiter.consumer)
                && !waiter.continues
                && waiter.wanted.max > 0;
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
        // Watching many requests for disconnects is costly, so skip it then. Messages leased to a
        // disconnected caller are released without counting as a delivery attempt.
        let watched = if self.has_backlog() { 0 } else { self.waiting.len() };
        let waiting = &mut self.waiting;
        let disconnected = poll_fn(|context| {
            let gone = waiting
                .range_mut(..watched)
                .filter_map(|waiter| waiter.responder.as_mut())
                .any(|responder| responder.poll_closed(context).is_ready());
            if gone { Poll::Ready(()) } else { Poll::Pending }
        });
        tokio::select! {
            biased;
            event = submitted => event,
            () = self.in_flight.completion() => WakeEvent::Changed,
            () = watch.changed() => WakeEvent::Changed,
            _ = role.changed() => WakeEvent::RoleChanged,
            () = self.queues.node.stopped() => WakeEvent::RoleChanged,
            waiter = self.waiters.recv() => WakeEvent::Receiver(waiter),
            () = disconnected => WakeEvent::Changed,
            () = tokio::time::sleep_until(until) => WakeEvent::Changed,
        }
    }
}
