//! Serves receive requests in batches. On the leader, one task per queue leases messages for all
//! waiting requests in a single Raft command. While the queue is empty, that command is kept in
//! [`prepared`](super::prepared) and proposed together with the next send.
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
mod plan;
mod rotation;
mod sweep;

use std::cmp::Reverse;
use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kontiki_raft::{Applied, ProposeError, Shard};
use kontiki_shards::{Code, Error, Kind, PartitionWatch, QuorumShortfall};
use kontiki_state::partition::read as partitions;
use kontiki_state::queue::{
    Acquire, Command, Grant, QueueSettings, QueueState, Reply, read as rows,
};
use kontiki_state::shard::{self, decode_outcome};
use kontiki_storage::id::PartitionId;
use tokio::sync::mpsc;
use tokio::time::Instant;

use self::demand::Credits;
use self::idle::WakeEvent;
use self::rotation::{Rotation, interleave};
use self::sweep::SweepSchedule;
use crate::consumers::{ConsumerTracker, DeliveryPlan};
use crate::leased::LeaseGuard;
use crate::pacing::Pace;
use crate::prepared::PreparedSlot;
use crate::state::Queues;
use crate::waiter::{DispatcherHandle, ReceiveWaiter};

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
    waiting: VecDeque<ReceiveWaiter>,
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

/// The contents of one command that leases messages for several receive requests. `indexes` are the
/// positions of those requests in the waiting list.
struct LeaseBatch {
    indexes: Vec<usize>,
    wanted: Vec<Acquire>,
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
            if self.queues.node.is_stopping() {
                self.fail_all(&Error::stopping());
                continue;
            }
            let role = self.replica.role();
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
            if let Some(missing) = self.queues.node.router.shortfall(self.replica.id()) {
                self.wait_for_quorum(&watch, &missing).await;
                continue;
            }
            match self.read_queue() {
                Ok(Some(snapshot)) => {
                    let mut plan = self.plan(snapshot.settings.as_deref(), &snapshot.state);
                    self.report_demand(&mut plan, &snapshot).await;
                    let same = self.empty_at.as_ref() == Some(&snapshot.state);
                    self.blocked = !self.waiting.iter().any(|waiter| self.may_serve(waiter, &plan))
                        || self.rotation.deadline().is_some()
                            && self.lease_batch(&plan, &snapshot).indexes.is_empty();
                    if self.waiting.is_empty() {
                        continue;
                    }
                    if snapshot.state.counts().available == 0 || same || self.blocked {
                        if !self.blocked {
                            // Remember that the queue is empty, and try to lease again only once it
                            // changes.
                            self.empty_at = Some(snapshot.state.clone());
                        } else if !same {
                            self.empty_at = None;
                        }
                        self.idle(&watch, &plan, snapshot).await;
                    } else {
                        self.acquire(&plan, snapshot).await;
                    }
                }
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

    /// Accepts new receives and completes expired ones. Returns true once a receive is pending, or
    /// false after the idle timeout.
    async fn wait_for_receives(&mut self) -> bool {
        loop {
            while let Ok(waiter) = self.waiters.try_recv() {
                self.admit(waiter);
            }
            self.sweep();
            if !self.waiting.is_empty() {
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
            // The caller may have gone.
            let _ = waiter.responder.send(Err(error));
            return;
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
        // A receive without a wait time must not time out because earlier ones had to wait.
        self.blocked &= !waiter.wanted.polls;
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

    /// Responds to a receive request. If the caller has stopped waiting, the leased messages are
    /// released.
    fn result(&mut self, waiter: ReceiveWaiter, result: Result<Vec<Grant>, Error>) {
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
        let shard = self.replica.id();
        let leased =
            result.map(|grants| LeaseGuard::new(&self.queues.node, shard, self.queue, grants));
        // If the caller has gone, the `LeaseGuard` is dropped here, which releases the messages.
        drop(waiter.responder.send(leased));
    }

    /// Handles a change of the Raft term. The known consumers are forgotten in a new term, so the
    /// waiting receive requests are registered again.
    fn set_term(&mut self, term: u64) {
        if self.term != term {
            self.term = term;
            for waiter in std::mem::take(&mut self.waiting) {
                self.admit(waiter);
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

    /// Removes and returns the receive requests that a lease command serves; the others keep their
    /// order.
    fn take_batched(&mut self, order: &LeaseBatch) -> Vec<ReceiveWaiter> {
        // Remove the highest index first, so that the other indexes stay valid.
        let indexes = order.indexes.iter().rev();
        let mut batched: Vec<_> = indexes.filter_map(|index| self.waiting.remove(*index)).collect();
        batched.reverse();
        batched
    }

    /// Encodes the lease command. The receive requests must still be in the waiting list.
    fn command(&self, order: &mut LeaseBatch) -> Bytes {
        let named = order.indexes.iter().map(|index| &self.waiting[*index].recipient);
        let recipients = if named.clone().any(Option::is_some) {
            named.map(|recipient| recipient.clone().unwrap_or_default()).collect()
        } else {
            Vec::new()
        };
        let requests = std::mem::take(&mut order.wanted);
        shard::Command::from(Command::Acquire { queue: self.queue, requests, recipients }).encode()
    }

    async fn acquire(&mut self, plan: &DeliveryPlan, snapshot: QueueSnapshot) {
        let mut order = self.lease_batch(plan, &snapshot);
        let command = self.command(&mut order);
        let batched = self.take_batched(&order);
        self.slot.clear_missed();
        self.pace.start_lease();
        let outcome = self.replica.submit(command, Vec::new()).await;
        self.finish_acquire(batched, outcome, snapshot.state);
    }

    fn finish_acquire(
        &mut self,
        batched: Vec<ReceiveWaiter>,
        outcome: Result<Applied, ProposeError>,
        before: QueueState,
    ) {
        let shard = self.replica.id();
        let outcome = match outcome {
            Ok(applied) => decode_outcome(&applied.reply).map_err(Error::from),
            Err(error) => Err(Error::propose(shard, &error)),
        };
        let granted = outcome.and_then(|outcome| {
            let reply = outcome.map_err(Error::from)?;
            let shard::Reply::Queue(Reply::Acquired(granted)) = reply else {
                return Err(Error::internal(format!("unexpected reply to Acquire: {reply:?}")));
            };
            Ok(granted)
        });
        let leased = granted.iter().flatten().map(Vec::len).sum();
        self.pace.finish_lease(leased, before.counts().available);
        match granted {
            Ok(granted) => self.distribute(batched, granted, before),
            Err(error) => {
                self.waiting.extend(batched);
                self.fail_all(&error);
            }
        }
    }

    /// Puts receive requests back at the front of the waiting list.
    fn requeue(&mut self, batched: Vec<ReceiveWaiter>) {
        for waiter in batched.into_iter().rev() {
            if waiter.credit.is_some() {
                self.insert(waiter);
            } else {
                self.waiting.push_front(waiter);
            }
        }
        if self.prioritized {
            // Requests that stayed in the list may have a higher priority than the requeued ones.
            self.waiting.make_contiguous().sort_by_key(|waiter| Reverse(waiter.priority));
        }
    }

    /// Hands the newly leased messages to the waiting receive requests. If nothing was leased, the
    /// next attempt waits until the queue's state differs from `before`.
    fn distribute(
        &mut self,
        batched: Vec<ReceiveWaiter>,
        mut granted: Vec<Vec<Grant>>,
        before: QueueState,
    ) {
        if !self.is_fifo && !before.consumers.is_stored {
            interleave(&batched, &mut granted);
        }
        let (mut done, again): (Vec<_>, Vec<_>) =
            batched.into_iter().zip(granted).partition(|(_, grants)| !grants.is_empty());
        let served = done.iter().map(|(waiter, _)| waiter.priority).max();
        let has_credit = done.iter().all(|(waiter, _)| waiter.credit.is_some());
        // Consumers that got fewer messages have the earlier turns in the next round.
        done.sort_by_key(|(waiter, grants)| waiter.credit.map(|_| grants.len()));
        for (waiter, grants) in done {
            self.result(waiter, Ok(grants));
        }
        self.requeue(again.into_iter().map(|(waiter, _)| waiter).collect());
        if self.prioritized
            && let Some(priority) = served
        {
            self.served = Some((priority, has_credit, Instant::now() + PRIORITY_GRACE));
        }
        self.empty_at = served.is_none().then_some(before);
    }
}

fn queue_deleted() -> Error {
    let detail = "queue was deleted: check the name, or stop receiving from it";
    Error::new(Kind::NotFound, Code::UNKNOWN_QUEUE, detail)
}
