//! The dispatcher's idle state: waits for messages at low cost, even with many pending receives.

use std::task::Poll;
use std::time::Duration;

use futures_util::future::poll_fn;
use kontiki_raft::{Pending, ProposeError};
use kontiki_shards::Watch;
use tokio::time::Instant;

use super::sweep::CROWD_STEP;
use super::{Dispatcher, Looked, SERVED_AT_ONCE};
use crate::consumers::Plan;
use crate::prepared::Left;
use crate::waiting::ReceiveWaiter;

/// Fallback polling interval, in case a change notification is missed.
const LOOK_AGAIN: Duration = Duration::from_secs(2);
/// The polling interval grows by its base value for each this many dispatchers on the node.
const LOOKING_MAX: usize = 50;

/// An event that wakes an idle dispatcher.
pub(super) enum Event {
    /// The prepared lease command was submitted after a command that may make messages available.
    Submitted(Pending),
    /// The queue changed, a caller disconnected, or the timer fired.
    Changed,
    /// A new receive arrived; `None`: the channel is closed.
    Receiver(Option<ReceiveWaiter>),
    /// The replica's role changed, or the node is stopping.
    Moved,
}

impl Dispatcher {
    /// Waits for a change or a timer while no pending receive can be served. Meanwhile, a prepared
    /// command leases messages for the receives as soon as any arrive.
    pub(super) async fn rest(&mut self, watch: &Watch, plan: &Plan, looked: Looked) {
        let again = Instant::now() + self.look_again();
        let again = plan.again.map_or(again, |sooner| sooner.min(again));
        // Prepare no command while delivery is blocked or capped: the plan must be rechecked first.
        let may_be_left = !self.held_up && plan.at_most.is_none();
        let mut order = may_be_left.then(|| self.order(plan, &looked));
        let mut left = None;
        if let Some(order) = &mut order {
            let turns = looked.state.counts().available > 0;
            let command = self.command(std::mem::take(&mut order.wanted));
            left = self.place.leave(command, turns);
            if left.is_none() {
                self.acquire(plan, looked).await;
                return;
            }
        }
        let first = self.schedule.first_end();
        let until = first.map_or(again, |first| first.min(again));
        let event = if self.is_crowded() {
            self.wait_in_crowd(watch, left.as_mut(), until).await
        } else {
            self.wait(watch, left.as_mut(), until).await
        };
        let (submitted, event) = match (event, &mut left) {
            (Event::Submitted(pending), _) => (Some(pending), Event::Changed),
            (event, Some(left)) => (left.take_back().await, event),
            (event, None) => (None, event),
        };
        drop(left);
        // Do this before admitting new receives: the batch refers to receives by index.
        let asking = match (&submitted, order) {
            (Some(_), Some(order)) => self.split(&order),
            _ => Vec::new(),
        };
        let moved = matches!(event, Event::Moved);
        if let Event::Receiver(Some(waiter)) = event {
            self.take(waiter);
        }
        if moved || again <= Instant::now() {
            self.empty_at = None;
        }
        if let Some(pending) = submitted {
            match pending.await {
                Err(error) if error != ProposeError::Unknown => {
                    // The command was not applied. Requeue the receives; a persistent error
                    // surfaces on the next attempt.
                    self.put_back(asking);
                    self.empty_at = None;
                }
                outcome => self.acquired(asking, outcome, looked.state),
            }
        }
    }

    fn look_again(&self) -> Duration {
        let all = self.queues.dispatchers.0.lock().expect("nothing panics under this lock").len();
        LOOK_AGAIN
            * u32::try_from(1 + all / LOOKING_MAX).expect("bounded by the number of receives")
    }

    /// Whether more receives are pending than one command serves.
    pub(super) fn is_crowded(&self) -> bool {
        self.waiting.len() > SERVED_AT_ONCE
    }

    /// Waits while appending new receives to a large backlog without replanning, whose cost is
    /// linear in the size of the backlog.
    async fn wait_in_crowd(
        &mut self,
        watch: &Watch,
        mut left: Option<&mut Left>,
        until: Instant,
    ) -> Event {
        let until = until.max(Instant::now() + CROWD_STEP);
        loop {
            let event = self.wait(watch, left.as_deref_mut(), until).await;
            let Event::Receiver(Some(waiter)) = event else { return event };
            let is_last = self.waiting.back().is_some_and(|last| last.priority >= waiter.priority);
            if !is_last || self.held_up || waiter.until < until || Instant::now() >= until {
                return Event::Receiver(Some(waiter));
            }
            self.take(waiter);
        }
    }

    /// Waits until the queue changes, a receive arrives, a caller disconnects, or `until`.
    pub(super) async fn wait(
        &mut self,
        watch: &Watch,
        left: Option<&mut Left>,
        until: Instant,
    ) -> Event {
        let mut role = self.replica.watch();
        role.mark_unchanged();
        let submitted = async {
            match left {
                Some(left) => Event::Submitted(left.submitted().await),
                None => std::future::pending().await,
            }
        };
        // Skip disconnect detection for a large backlog: unclaimed leases are released uncounted.
        let watched = if self.is_crowded() { 0 } else { self.waiting.len() };
        let waiting = &mut self.waiting;
        let somebody_gone = poll_fn(|context| {
            let gone = waiting
                .range_mut(..watched)
                .any(|waiter| waiter.answer.poll_closed(context).is_ready());
            if gone { Poll::Ready(()) } else { Poll::Pending }
        });
        tokio::select! {
            biased;
            event = submitted => event,
            () = watch.changed() => Event::Changed,
            _ = role.changed() => Event::Moved,
            () = self.queues.node.stopped() => Event::Moved,
            waiter = self.waiters.recv() => Event::Receiver(waiter),
            () = somebody_gone => Event::Changed,
            () = tokio::time::sleep_until(until) => Event::Changed,
        }
    }
}
