//! The task of a dispatcher. After each event, it runs the scheduler with the queue's state.

use std::collections::BTreeSet;
use std::ops::ControlFlow::{self, Break, Continue};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use kontiki_base::{Code, Error, Kind};
use kontiki_state::partition::read as partitions;
use kontiki_state::queue::{Command, Demand, read as rows};
use kontiki_state::{Rejection, shard};
use tokio::time::{Instant, sleep_until};

use super::snapshot::Snapshot;
use super::{Dispatcher, State};
use crate::consumers::DeliveryPlan;
use crate::consumers::detached_error;
use crate::delivery::leased::LeaseGuard;
use crate::delivery::scheduler::Observation;
use crate::state::Queues;

/// How long to wait for a queue that is in the catalog but not yet on its shard.
const CREATION_TIMEOUT: Duration = Duration::from_secs(2);
/// Polling interval while waiting for a queue's creation or for a quorum.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// Fallback polling interval, in case a change notification is missed. It grows by as much for
/// every [`DISPATCHERS_PER_STEP`], to limit the total cost.
const FALLBACK_POLL: Duration = Duration::from_secs(2);
const DISPATCHERS_PER_STEP: usize = 50;
/// Number of available messages per consumer that are never read ahead, so that a consumer with
/// credit does not wait for messages that are buffered for another one.
const RESERVE_PER_CONSUMER: u64 = 64;
/// The limit of that reserve for all consumers together. Used if their number is unknown.
const RESERVE_MAX: u64 = 500;

struct Task {
    queues: Arc<Queues>,
    dispatcher: Arc<Dispatcher>,
    started_at: Instant,
    fallback_at: Instant,
    /// The queue's last state, and the number of its changes.
    last: Option<Arc<Snapshot>>,
    version: u64,
}

pub(super) async fn run(queues: Arc<Queues>, dispatcher: Arc<Dispatcher>) {
    let (node, shared, now) = (Arc::clone(&queues.node), Arc::clone(&dispatcher), Instant::now());
    let (watch, mut role) = (node.hub.watch(vec![shared.queue]), shared.replica.watch());
    let mut task =
        Task { queues, dispatcher, started_at: now, fallback_at: now, last: None, version: 0 };
    let (mut timer, mut stopped) = (pin!(sleep_until(now)), pin!(node.stopped()));
    let mut is_stopped = false;
    loop {
        let orphans = shared.lock().scheduler.take_orphans();
        drop(LeaseGuard::new(&node, shared.replica.id(), shared.queue, orphans));
        let Continue(wake_at) = task.step().await else { return };
        // Resetting a timer is costly, and an early step does no harm.
        if timer.is_elapsed() || wake_at < timer.deadline() {
            timer.as_mut().reset(wake_at);
        }
        // The creation of the queue and a restore publish no state.
        let reads_rows = shared.lock().published.is_none();
        tokio::select! {
            biased;
            () = shared.wake.notified() => {}
            () = watch.changed(), if reads_rows => {}
            Ok(()) = role.changed() => {}
            () = &mut stopped, if !is_stopped => is_stopped = true,
            () = &mut timer => {}
        }
    }
}

impl Drop for Task {
    /// Also runs after a panic, so that no receive is left waiting.
    fn drop(&mut self) {
        let mut all = self.queues.dispatchers.0.lock();
        self.unregister(&mut all);
        drop(all);
        self.dispatcher.lock().scheduler.fail_if(|_| Some(Error::stopping()));
    }
}

impl Task {
    fn unregister(&self, all: &mut super::DispatcherMap) {
        if all.get(&self.dispatcher.queue).is_some_and(|it| Arc::ptr_eq(it, &self.dispatcher)) {
            all.remove(&self.dispatcher.queue);
        }
    }

    /// Returns the latest time of the next step, or ends the task.
    async fn step(&mut self) -> ControlFlow<(), Instant> {
        let (dispatcher, now) = (Arc::clone(&self.dispatcher), Instant::now());
        let (node, role, shard) =
            (&self.queues.node, dispatcher.replica.role(), dispatcher.replica.id());
        if node.is_stopping() {
            return self.close(&Error::stopping());
        }
        // A new term forgets the consumers, and the replica may have been replaced meanwhile.
        if !role.leads || role.term != dispatcher.term {
            let leader = role.leader.map(|replica| replica.node());
            return self.close(&Error::not_leader(&format!("shard {shard}"), leader));
        }
        if let Some(missing) = node.router.shortfall(shard) {
            dispatcher.lock().scheduler.pause(Some(&Error::no_quorum(&missing)));
            return Continue(now + POLL_INTERVAL);
        }
        let is_fallback = self.fallback_at <= now;
        let (before, published) = {
            let mut state = dispatcher.lock();
            state.published.take_if(|_| is_fallback);
            (state.scheduler.progress(), state.published.clone())
        };
        let snapshot = match published.map_or_else(|| self.read_queue(), |it| Ok(Some(it))) {
            Ok(Some(snapshot)) => snapshot,
            Ok(None) => return Continue(now + POLL_INTERVAL),
            Err(error) => return self.close(&error),
        };
        let plan = self.plan(&snapshot);
        self.report_demand(&plan, &snapshot).await;
        let plan_recheck_at = plan.recheck_at;
        if is_fallback {
            let steps = 1 + self.queues.dispatchers.0.lock().len() / DISPATCHERS_PER_STEP;
            self.fallback_at = now + FALLBACK_POLL * u32::try_from(steps).unwrap_or(u32::MAX);
        }
        let (observation, now) = (self.observation(&snapshot, plan), Instant::now());
        let mut state = dispatcher.lock();
        if is_fallback {
            state.scheduler.retry();
        }
        if state.scheduler.observe(observation, before) {
            while let Some(command) = state.scheduler.next_command(now) {
                dispatcher.submit(&mut state, command);
            }
        }
        let is_unused = |it: &State| it.scheduler.is_unused(now);
        let (may_end, recheck_at) = (is_unused(&state), state.scheduler.recheck_at(now));
        drop(state);
        if may_end && self.started_at + POLL_INTERVAL <= now {
            let mut all = self.queues.dispatchers.0.lock();
            if is_unused(&dispatcher.lock()) {
                self.unregister(&mut all);
                return Break(());
            }
        }
        Continue(
            [recheck_at, plan_recheck_at].into_iter().flatten().fold(self.fallback_at, Ord::min),
        )
    }

    /// Fails all receives and ends the task, once they have the leases of the commands in flight.
    fn close(&self, error: &Error) -> ControlFlow<(), Instant> {
        let mut all = self.queues.dispatchers.0.lock();
        let scheduler = &mut self.dispatcher.lock().scheduler;
        scheduler.pause(None);
        if scheduler.is_leasing() || scheduler.has_orphans() {
            return Continue(Instant::now() + FALLBACK_POLL);
        }
        self.unregister(&mut all);
        scheduler.fail_if(|_| Some(error.clone()));
        Break(())
    }

    /// Reads the queue's state and settings. `None`: the shard has not created the queue yet.
    fn read_queue(&self) -> Result<Option<Arc<Snapshot>>, Error> {
        let (queue, (view, space)) = (self.dispatcher.queue, self.dispatcher.replica.view());
        match partitions::partition(view.as_ref(), space, queue)? {
            Some(partition) if partition.is_moving() => Err(Error::moved()),
            Some(partition) => {
                if !partition.kind.is_queue() {
                    return Err(Rejection::NotAQueue(queue).into());
                }
                if !partition.is_live() {
                    return Err(queue_deleted());
                }
                let state = rows::queue(view.as_ref(), space, queue)?;
                let consumer =
                    |key| rows::consumer(view.as_ref(), space, queue, key).ok().flatten();
                Ok(state.and_then(|it| Snapshot::new(&partition, it, consumer)).map(Arc::new))
            }
            None if self.queues.node.catalog.read(|it| it.partition(queue).is_none()) => {
                Err(queue_deleted())
            }
            None if self.started_at.elapsed() < CREATION_TIMEOUT => Ok(None),
            None => {
                let detail = "queue is being created: retry";
                let error = Error::new(Kind::Unavailable, Code::NOT_READY, detail);
                Err(Error { retry_after_ms: 200, ..error })
            }
        }
    }

    /// Ends the receives of consumers that have left, and decides which others may be served.
    fn plan(&self, Snapshot { settings, state: queue, active, .. }: &Snapshot) -> DeliveryPlan {
        let Dispatcher { consumers, term, .. } = &*self.dispatcher;
        self.fail_detached(queue.consumers.revision);
        let (mut registry, now) = (consumers.lock_term(*term), Instant::now());
        registry.observe(now, queue);
        consumers.apply_settings(&mut registry, settings);
        {
            let scheduler = &mut self.dispatcher.lock().scheduler;
            let left: BTreeSet<Arc<str>> = registry.take_detached().into_iter().collect();
            if !left.is_empty() {
                scheduler.dismiss(|consumer| left.contains(consumer));
            }
            scheduler.prune_absent(now, |consumer| registry.contains(consumer));
        }
        let mut plan = registry.plan(now, &queue.totals);
        drop(registry);
        // This only avoids useless commands: `apply` decides which consumer is active.
        if let Some((id, priority)) = active {
            (plan.only, plan.or_above) = (Some(Arc::clone(id)), Some(*priority));
        }
        plan
    }

    /// Fails the receives of consumers that are no longer attached. They would get no message, but
    /// take the share of others.
    fn fail_detached(&self, revision: u64) {
        let Dispatcher { replica, queue, .. } = &*self.dispatcher;
        if self.dispatcher.lock().checked_revision == Some(revision) {
            return;
        }
        self.queues.index.with(replica.id(), |all| {
            let (mut state, mut checked) = (self.dispatcher.lock(), revision);
            state.scheduler.fail_if(|receive| {
                let found = all.find((*queue, receive.identity.key), receive.identity.epoch);
                // The index is updated just after the rows, and a notification follows.
                checked = found.map_or(checked, |(_, revision)| checked.min(revision));
                (receive.identity.key != 0 && found.is_none()).then(detached_error)
            });
            state.checked_revision = Some(checked);
        });
    }

    /// Stores how many messages the consumers can accept now, if the queue's limits exclude those.
    async fn report_demand(&self, plan: &DeliveryPlan, snapshot: &Snapshot) {
        let Dispatcher { replica, queue, term, .. } = &*self.dispatcher;
        let is_needed = snapshot.settings.exempts_demand();
        if !is_needed && snapshot.state.demand.is_none() {
            return;
        }
        let (messages, has_receives) = {
            let scheduler = &self.dispatcher.lock().scheduler;
            if scheduler.is_leasing() {
                return;
            }
            (if is_needed { scheduler.demand(plan) } else { 0 }, scheduler.first().is_some())
        };
        // Report it again when half of the last report's validity has passed. That is early enough,
        // because a receive lasts at most one minute.
        let soon_ms = replica.time_ms().saturating_add(Demand::VALID_MS / 2);
        let available = snapshot.state.counts().available;
        let is_current = match snapshot.state.demand {
            Some(known) => known.messages == messages && known.is_valid(*term, soon_ms),
            None => messages <= available,
        };
        if is_current {
            return;
        }
        let command = shard::Command::from(Command::SetDemand { queue: *queue, messages });
        let pending = replica.submit(command.encode(), Vec::new());
        // If messages are about to be leased, both commands share a commit. The next step repeats a
        // failed update.
        if (available == 0 || !has_receives)
            && let Err(error) = pending.await
        {
            tracing::debug!(%queue, %error, "failed to record the demand of a queue's consumers");
        }
    }

    fn observation(&mut self, snapshot: &Arc<Snapshot>, plan: DeliveryPlan) -> Observation {
        let Snapshot { settings, state, bytes, .. } = &**snapshot;
        let (counts, consumers, cursor) = (state.counts(), state.consumers, state.cursor.0);
        // Twice as many messages as fit in a response, by their average size.
        let response_bytes = self.queues.node.options.queues.receive_bytes_max as u64;
        let fitting = 2 * response_bytes / (*bytes / state.unsettled.max(1)).max(1);
        let reserve = match consumers.count {
            count @ 1.. => RESERVE_PER_CONSUMER * u64::from(count),
            0 => RESERVE_MAX,
        };
        let leases = (u64::from(settings.in_flight_max) / 2).saturating_sub(counts.leased);
        let message_bytes = state.bytes / state.unsettled.max(1);
        self.version += u64::from(self.last.as_ref().is_none_or(|last| last.state != *state));
        self.last = Some(Arc::clone(snapshot));
        Observation {
            available: counts.available,
            version: self.version,
            cursor,
            plan,
            is_fifo: settings.fifo,
            is_single_active: settings.single_active_consumer,
            tracks_demand: settings.exempts_demand(),
            unsent_max: u32::try_from(fitting).unwrap_or(u32::MAX).max(1),
            message_bytes,
            read_ahead: settings.allows_read_ahead().then_some((reserve.min(RESERVE_MAX), leases)),
        }
    }
}

fn queue_deleted() -> Error {
    let detail = "queue was deleted: check the name, or stop receiving from it";
    Error::new(Kind::NotFound, Code::UNKNOWN_QUEUE, detail)
}
