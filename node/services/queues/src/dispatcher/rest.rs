//! A dispatcher whose queue has nothing for its receivers waits, at little cost however many they
//! are.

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

/// How often what should be announced is looked at nevertheless.
const LOOK_AGAIN: Duration = Duration::from_secs(2);
/// The pause between two such looks grows by as much with so many dispatchers on a node.
const LOOKING_MAX: usize = 50;

/// What a dispatcher at rest is woken by.
pub(super) enum Event {
    /// What it had left has gone behind what may bring something.
    Submitted(Pending),
    /// Something is different, or somebody has gone, or it is time.
    Changed,
    /// Somebody else wants something; or nobody ever will.
    Receiver(Option<ReceiveWaiter>),
    /// Another replica leads, or the node stops.
    Moved,
}

impl Dispatcher {
    /// Nothing is there for those who wait: until something has changed, or it is time to plan
    /// anew. What comes meanwhile brings them what they have asked for.
    pub(super) async fn rest(&mut self, watch: &Watch, plan: &Plan, looked: Looked) {
        let again = Instant::now() + self.look_again();
        let again = plan.again.map_or(again, |sooner| sooner.min(again));
        // A queue that delivers only so many, or to nobody now, is asked when it is known what is
        // there.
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
        // Before others are taken over: the order knows its receivers by their places.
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
                    // It was never done: they go on waiting, and whatever is wrong is found out
                    // when they are asked for again.
                    self.put_back(asking);
                    self.empty_at = None;
                }
                outcome => self.acquired(asking, outcome, looked.state),
            }
        }
    }

    fn look_again(&self) -> Duration {
        let all = self.queues.dispatchers.0.lock().expect("nothing panics under this lock").len();
        LOOK_AGAIN * u32::try_from(1 + all / LOOKING_MAX).expect("bounded by the receivers")
    }

    /// Whether more wait than one command serves.
    pub(super) fn is_crowded(&self) -> bool {
        self.waiting.len() > SERVED_AT_ONCE
    }

    /// Receivers join the end of a crowd without anything being planned anew, which would cost as
    /// much as there are of them.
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

    /// Until something has changed, one of those who wait has gone, or it is time.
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
        // What one of a crowd is granted after it has gone goes back, and counts for nothing.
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
