//! Serves receive requests in batches. On the leader, one task per queue leases messages for all
//! waiting requests in a single Raft command. While the queue is empty, that command is kept in
//! [`prepared`](crate::delivery::prepared) and proposed together with the next send. Several commands can be
//! in flight; see `pipeline`.
//!
//! Receives are served by consumer priority, and in arrival order within a priority, or
//! round-robin (see `rotation`) if they report their consumer's credit. The `plan` module
//! decides which consumers the queue's settings allow to be served.
//!
//! Memory: about 300 bytes per waiting receive request. A node allows at most
//! `broker.fetch.waiting_max` long polls; requests without a wait time have only a per-queue limit.

mod batch;
mod demand;
mod idle;
mod pipeline;
mod plan;
mod rotation;
mod sweep;

use std::cmp::Reverse;
use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use kontiki_raft::Shard;
use kontiki_shards::{Code, Error, Kind, PartitionWatch, QuorumShortfall};
use kontiki_state::catalog::FeatureLevel;
use kontiki_state::partition::read as partitions;
use kontiki_state::queue::{Grant, QueueSettings, QueueState, read as rows};
use kontiki_storage::id::PartitionId;
use tokio::sync::mpsc;
use tokio::time::Instant;

use self::demand::Credits;
use self::idle::WakeEvent;
use self::pipeline::InFlight;
use self::rotation::Rotation;
use self::sweep::SweepSchedule;
use crate::consumers::ConsumerTracker;
use crate::consumers::change::detached_error;
use crate::delivery::leased::LeaseGuard;
use crate::delivery::prepared::PreparedSlot;
use crate::delivery::waiter::{DispatcherHandle, ReceiveWaiter};
use crate::state::Queues;
use crate::writing::pacing::Pace;

/// Capacity of the channel that carries receive requests to the task that serves them for one
/// queue.
const QUEUED_MAX: usize = 32_768;
/// Maximum number of receive requests that one lease command serves.
const RECEIVES_PER_COMMAND: usize = 256;
/// The task that serves a queue's receive requests exits after this long without one.
const IDLE_TIMEOUT: Duration = Duration::from_secs(1);
/// How long to wait for a queue that is in the catalog but not yet on its shard.
const CREATION_TIMEOUT: Duration = Duration::from_secs(2);
/// Polling interval while waiting for a queue's creation or for a quorum.
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// How long lower-priority consumers wait after a consumer was served, so that it has time to
/// request more messages. Not used between consumers that report their credit.
const PRIORITY_GRACE: Duration = Duration::from_millis(10);

impl Queues {
    /// Passes a receive request to the task that leases messages for a queue that this node leads.
    pub(crate) fn wait_for_messages(
        self: &Arc<Self>,
        replica: &Shard,
        queue: PartitionId,
        waiter: ReceiveWaiter,
    ) -> Result<(), Error> {
        let lock = || self.dispatchers.0.lock().expect("nothing panics under this lock");
        let mut dispatchers = lock();
        if dispatchers.get(&queue).is_none_or(|known| known.shard != replica.id()) {
            // All receives take this lock, so get the row below into the cache without it.
            drop(dispatchers);
            let (view, space) = replica.view();
            partitions::partition(view.as_ref(), space, queue)?;
            dispatchers = lock();
        }
        if dispatchers.get(&queue).is_none_or(|known| known.shard != replica.id()) {
            // This node may lead both shards of a move. The task of the other one then ends.
            let (view, space) = replica.view();
            if partitions::partition(view.as_ref(), space, queue)?.is_some_and(|it| it.is_moving())
            {
                return Err(Error::moved());
            }
            dispatchers.remove(&queue);
        }
        let dispatcher =
            dispatchers.entry(queue).or_insert_with(|| self.spawn_dispatcher(replica, queue));
        match dispatcher.waiters.try_send(waiter) {
            Ok(()) => Ok(()),
            Err(mpsc::error::TrySendError::Full(_)) => {
                let retry_ms = self.node.options.fetch.retry_after_ms;
                Err(Error::throttled("pending receives per queue", QUEUED_MAX, retry_ms))
            }
            // The dispatcher task panicked. A new one answers until the node has stopped.
            Err(mpsc::error::TrySendError::Closed(waiter)) => {
                *dispatcher = self.spawn_dispatcher(replica, queue);
                dispatcher
                    .waiters
                    .try_send(waiter)
                    .map_err(|_| Error::internal("queue dispatcher exited immediately"))
            }
        }
    }

    /// Whether a receive request waits for a queue's messages, or did so within [`IDLE_TIMEOUT`].
    pub(crate) fn has_dispatcher(&self, queue: PartitionId) -> bool {
        self.dispatchers.0.lock().expect("nothing panics under this lock").contains_key(&queue)
    }

    fn spawn_dispatcher(self: &Arc<Self>, replica: &Shard, queue: PartitionId) -> DispatcherHandle {
        let pace = Pace::new();
        let (sender, waiters) = mpsc::channel(QUEUED_MAX);
        let term = replica.role().term;
        let dispatcher = Dispatcher {
            queues: Arc::clone(self),
            replica: replica.clone(),
            queue,
            waiters,
            waiting: VecDeque::new(),
            in_flight: InFlight::default(),
            response_max: usize::MAX,
            has_refills: false,
            is_serial: false,
            schedule: SweepSchedule::default(),
            empty_at: None,
            blocked: false,
            prioritized: false,
            served: None,
            rotation: Rotation::default(),
            is_fifo: false,
            is_single_active: false,
            checked_revision: None,
            credits: Credits::default(),
            consumers: self.consumers.get_or_create(queue, replica.id(), term),
            slot: self.prepared.open(replica.id(), queue),
            pace: Arc::clone(&pace),
            term,
            opened: Instant::now(),
        };
        self.node.spawn("queue dispatcher", dispatcher.run());
        DispatcherHandle { waiters: sender, pace, shard: replica.id() }
    }
}

struct Dispatcher {
    queues: Arc<Queues>,
    replica: Shard,
    queue: PartitionId,
    waiters: mpsc::Receiver<ReceiveWaiter>,
    /// Ordered by priority and turn. Includes the receives that commands in flight serve.
    waiting: VecDeque<ReceiveWaiter>,
    in_flight: InFlight,
    /// The number of messages that safely fit in the response to a pipelined receive.
    response_max: usize,
    /// Whether a receive that only reads ahead has arrived since the last command was built.
    has_refills: bool,
    /// Whether the last receive with a credit was not pipelined. Its consumer would miss its turns
    /// while its command is in flight.
    is_serial: bool,
    schedule: SweepSchedule,
    /// The queue's state when it was last found to have no message to lease. Leasing is tried again
    /// only after the state changes.
    empty_at: Option<QueueState>,
    /// Whether all pending receive requests must wait, because none of their consumers may be
    /// served now.
    blocked: bool,
    /// Whether any receive request so far has set a consumer priority other than 0.
    prioritized: bool,
    /// The highest priority among the consumers that were served last, whether those all
    /// reported their credit, and the time until which consumers with a lower priority must wait.
    served: Option<(i32, bool, Instant)>,
    rotation: Rotation,
    is_fifo: bool,
    is_single_active: bool,
    /// The revision of the queue's stored consumers in which all waiting ones were attached.
    checked_revision: Option<u64>,
    credits: Credits,
    consumers: Arc<ConsumerTracker>,
    /// While the queue is empty, holds a ready-made lease command. It is proposed together with the
    /// next command that makes messages available.
    slot: PreparedSlot,
    pace: Arc<Pace>,
    term: u64,
    opened: Instant,
}

/// A queue's state as read from storage.
struct QueueSnapshot {
    settings: Option<Arc<QueueSettings>>,
    state: QueueState,
    /// Bytes of the queue's stored batches, which may include settled messages.
    bytes: u64,
}

impl Dispatcher {
    async fn run(mut self) {
        let watch = self.queues.node.hub.watch(vec![self.queue]);
        while self.wait_for_receives().await {
            let role = self.replica.role();
            let shortfall = self.queues.node.router.shortfall(self.replica.id());
            let is_stopping = self.queues.node.is_stopping();
            if !self.in_flight.is_empty() {
                let is_steady = role.leads && role.term == self.term && shortfall.is_none();
                if !is_steady || is_stopping || self.in_flight.is_full() {
                    self.in_flight.completion().await;
                    continue;
                }
                if !self.waiting.iter().any(ReceiveWaiter::is_open) {
                    tokio::select! {
                        biased;
                        () = self.in_flight.completion() => {}
                        Some(waiter) = self.waiters.recv() => self.admit(waiter),
                    }
                    continue;
                }
            }
            if is_stopping {
                self.fail_all(&Error::stopping());
                continue;
            }
            if !role.leads {
                let leader = role.leader.map(|replica| replica.node());
                let resource = format!("shard {}", self.replica.id());
                // This node is no longer the leader. Exit instead of waiting, because this task's
                // replica may be replaced before the node leads again.
                self.close();
                self.fail_all(&Error::not_leader(&resource, leader));
                return;
            }
            self.set_term(role.term);
            if let Some(missing) = shortfall {
                self.wait_for_quorum(&watch, &missing).await;
                continue;
            }
            match self.read_queue() {
                Ok(Some(snapshot)) => self.dispatch(&watch, snapshot).await,
                _ if !self.in_flight.is_empty() => self.in_flight.completion().await,
                Ok(None) => {
                    // The queue's creation has not been applied on its shard yet, so keep waiting.
                    let until = Instant::now() + POLL_INTERVAL;
                    if let WakeEvent::Receiver(Some(waiter)) = self.wait(&watch, None, until).await
                    {
                        self.admit(waiter);
                    }
                }
                Err(error) if error.is_moved() => {
                    self.close();
                    return self.fail_all(&error);
                }
                Err(error) => self.fail_all(&error),
            }
        }
    }

    /// Submits the next lease command, or waits until one may be useful.
    async fn dispatch(&mut self, watch: &PartitionWatch, snapshot: QueueSnapshot) {
        let mut plan = self.plan(snapshot.settings.as_deref(), &snapshot.state);
        let unclaimed = self.unclaimed(&snapshot);
        // Each of these rules depends on the result of the previous command.
        let is_serial = self.is_serial
            || self.prioritized
            || plan.at_most.is_some()
            || self.is_single_active
                && (plan.only.is_none() || !snapshot.state.consumers.is_stored)
            || snapshot.settings.as_ref().is_some_and(|settings| settings.exempts_demand());
        if !self.in_flight.is_empty() && (is_serial || unclaimed > 0 && self.in_flight.was_short) {
            return self.in_flight.completion().await;
        }
        self.report_demand(&mut plan, &snapshot).await;
        let is_empty = snapshot.state.counts().available == 0;
        self.empty_at.take_if(|state| *state != snapshot.state);
        self.blocked = false;
        let has_messages = unclaimed > 0 && self.empty_at.is_none();
        if self.waiting.is_empty() {
            return;
        }
        if has_messages && let Some(until) = self.in_flight.gathers_until() {
            // Either event ends the pause.
            let _ = tokio::time::timeout_at(until, self.in_flight.completion()).await;
            return;
        }
        // Only `apply` knows which receives can take the available messages of an ordered queue.
        let is_ordered = self.is_fifo || self.is_single_active;
        let is_limited = !is_serial
            && (unclaimed == 0 || has_messages && !is_ordered)
            && self.queues.node.supports(FeatureLevel::PIPELINED_LEASES);
        let response_max = self.lease_limit(&snapshot).div_ceil(3) as usize;
        self.response_max = if is_serial { usize::MAX } else { response_max };
        let command = self.lease_batch(&plan, &snapshot, is_limited);
        self.blocked = command.requests.is_empty();
        if has_messages && !self.blocked {
            self.acquire(command, snapshot);
            self.end_refills();
        } else if !self.end_refills() {
            if is_empty && !self.blocked {
                self.empty_at = Some(snapshot.state.clone());
            }
            self.idle(watch, &plan, snapshot, command).await;
        }
    }

    /// Waits while the shard has no quorum. Receive requests that time out meanwhile fail with an
    /// error instead of returning no messages.
    async fn wait_for_quorum(&mut self, watch: &PartitionWatch, missing: &QuorumShortfall) {
        self.empty_at = None;
        self.blocked = false;
        let now = Instant::now();
        let (late, others): (Vec<_>, _) =
            std::mem::take(&mut self.waiting).into_iter().partition(|waiter| waiter.until <= now);
        self.waiting = others.into();
        for waiter in late {
            self.result(waiter, Err(Error::no_quorum(missing)));
        }
        if let WakeEvent::Receiver(Some(waiter)) = self.wait(watch, None, now + POLL_INTERVAL).await
        {
            self.admit(waiter);
        }
    }

    /// Accepts new receives and completes expired ones. Returns true once a receive or a command is
    /// pending, or false after the idle timeout.
    async fn wait_for_receives(&mut self) -> bool {
        self.finish_leases();
        loop {
            while let Ok(waiter) = self.waiters.try_recv() {
                self.admit(waiter);
            }
            self.sweep();
            if !self.waiting.is_empty() || !self.in_flight.is_empty() {
                return true;
            }
            self.empty_at = None;
            self.report_idle().await;
            match tokio::time::timeout(IDLE_TIMEOUT, self.waiters.recv()).await {
                Ok(Some(waiter)) => self.admit(waiter),
                Ok(None) => return false,
                Err(_) => {
                    self.report_idle().await;
                    let mut dispatchers =
                        self.queues.dispatchers.0.lock().expect("nothing panics under this lock");
                    // Hold the lock until this task is unregistered. Senders need it too, so no
                    // receive request can slip in after this check.
                    if self.waiters.is_empty() {
                        self.unregister(&mut dispatchers);
                        return false;
                    }
                }
            }
        }
    }

    fn unregister(&self, dispatchers: &mut HashMap<PartitionId, DispatcherHandle>) {
        if dispatchers.get(&self.queue).is_some_and(|it| Arc::ptr_eq(&it.pace, &self.pace)) {
            dispatchers.remove(&self.queue);
        }
    }

    /// Stops accepting receive requests for this task, and moves those left in its channel to the
    /// waiting list.
    fn close(&mut self) {
        let mut dispatchers =
            self.queues.dispatchers.0.lock().expect("nothing panics under this lock");
        self.unregister(&mut dispatchers);
        drop(dispatchers);
        self.waiters.close();
        while let Ok(waiter) = self.waiters.try_recv() {
            self.admit(waiter);
        }
    }

    /// Registers a receive request's consumer, and adds the request to the waiting list.
    fn admit(&mut self, mut waiter: ReceiveWaiter) {
        let mut registry = self.consumers.lock_term(self.term);
        let now = Instant::now();
        registry.stored.is_stored |= waiter.identity.revision.is_some();
        if !waiter.unregistered && !registry.has_consumer() {
            self.consumers.wake();
        }
        let may = if waiter.unregistered {
            registry.record_unregistered(now);
            Ok(())
        } else {
            let alone =
                if waiter.sole { registry.register_sole(now, &waiter.consumer) } else { Ok(()) };
            alone.and_then(|()| registry.register(now, &waiter.consumer, waiter.priority, true))
        };
        registry.record_progress(&waiter.consumer, waiter.identity.unseen_from);
        drop(registry);
        if let Err(error) = may {
            return waiter.respond(Err(error));
        }
        if waiter.identity.key != 0 && waiter.identity.revision != self.checked_revision {
            self.checked_revision = None;
        }
        if self.is_single_active {
            // The last command may have leased nothing only because of whose receives it served.
            self.empty_at = None;
        }
        self.credits.remove(&waiter.consumer);
        self.schedule.add(waiter.until);
        self.prioritized |= waiter.priority != 0;
        // A receive with a short wait time must not time out because earlier ones had to wait.
        self.blocked &= !waiter.wanted.polls && self.in_flight.is_empty();
        self.has_refills |= waiter.wanted.max == 0;
        if waiter.credit.is_some() {
            self.is_serial = !waiter.is_pipelined;
        }
        if waiter.continues {
            return self.take_over(waiter);
        }
        waiter.progress.id = self.rotation.next_turn();
        waiter.turn = self.rotation.admit(&waiter.consumer, now);
        self.insert(waiter);
    }

    /// Queues a receive request by consumer priority and turn.
    fn insert(&mut self, waiter: ReceiveWaiter) {
        let rank = |waiter: &ReceiveWaiter| (Reverse(waiter.priority), waiter.turn.number);
        let before = |other: &ReceiveWaiter| rank(other) <= rank(&waiter);
        if self.waiting.back().is_none_or(before) {
            self.waiting.push_back(waiter);
        } else {
            let at = self.waiting.partition_point(before);
            self.waiting.insert(at, waiter);
        }
    }

    /// Removes a receive from the waiting list. Those that commands serve are near its ends.
    fn remove(&mut self, matches: impl Fn(&ReceiveWaiter) -> bool) -> Option<ReceiveWaiter> {
        let len = self.waiting.len();
        let mut indexes = (0..len.div_ceil(2)).flat_map(|index| [index, len - 1 - index]);
        let index = indexes.find(|index| matches(&self.waiting[*index]))?;
        self.waiting.remove(index)
    }

    fn guard(&self, grants: Vec<Grant>) -> LeaseGuard {
        LeaseGuard::new(&self.queues.node, self.replica.id(), self.queue, grants)
    }

    /// Ends a receive request or a continuation. Leases that reach no caller are released.
    fn result(&mut self, mut waiter: ReceiveWaiter, mut result: Result<Vec<Grant>, Error>) {
        if waiter.progress.outstanding() > 0 {
            drop(self.guard(std::mem::take(&mut waiter.progress.granted)));
            // After another error, the receive could be repeated and overtake these leases.
            result = result.map_err(|_| detached_error());
        }
        if waiter.responder.is_none() {
            return;
        }
        let mut registry = self.consumers.lock_term(self.term);
        let grants = result.as_deref().unwrap_or(&[]);
        if !waiter.unregistered {
            registry.complete_receive(Instant::now(), &waiter.consumer, grants);
        }
        drop(registry);
        if result.is_ok() {
            self.credits.record(&waiter, grants.len());
            self.rotation.record(&waiter, grants.len(), Instant::now());
        }
        waiter.respond(result.map(|grants| self.guard(grants)));
    }

    /// Handles a change of the Raft term. The known consumers are forgotten in a new term, so the
    /// waiting receive requests are registered again.
    fn set_term(&mut self, term: u64) {
        if self.term != term {
            self.term = term;
            for waiter in std::mem::take(&mut self.waiting) {
                match waiter.responder {
                    Some(_) => self.admit(waiter),
                    None => self.result(waiter, Err(detached_error())),
                }
            }
        }
    }

    fn fail_all(&mut self, error: &Error) {
        for waiter in std::mem::take(&mut self.waiting) {
            self.result(waiter, Err(error.clone()));
        }
    }

    /// Reads the queue's state and settings. `None`: the shard has not created the queue yet.
    fn read_queue(&self) -> Result<Option<QueueSnapshot>, Error> {
        let (view, space) = self.replica.view();
        let partition = partitions::partition(view.as_ref(), space, self.queue)?;
        match partition {
            Some(state) if state.is_moving() => Err(Error::moved()),
            Some(state) if !state.kind.is_queue() => {
                Err(kontiki_state::Rejection::NotAQueue(self.queue).into())
            }
            Some(state) if state.is_live() => {
                let queue = rows::queue(view.as_ref(), space, self.queue)?;
                let (settings, bytes) = (state.kind.queue().cloned(), state.bytes);
                Ok(queue.map(|state| QueueSnapshot { settings, state, bytes }))
            }
            Some(_) => Err(queue_deleted()),
            None => {
                let known = |catalog: &kontiki_state::catalog::Catalog| {
                    catalog.partition(self.queue).is_some()
                };
                if !self.queues.node.catalog.read(known) {
                    return Err(queue_deleted());
                }
                if self.opened.elapsed() < CREATION_TIMEOUT {
                    return Ok(None);
                }
                let detail = "queue is being created: retry";
                let error = Error::new(Kind::Unavailable, Code::NOT_READY, detail);
                Err(Error { retry_after_ms: 200, ..error })
            }
        }
    }
}

fn queue_deleted() -> Error {
    let detail = "queue was deleted: check the name, or stop receiving from it";
    Error::new(Kind::NotFound, Code::UNKNOWN_QUEUE, detail)
}
