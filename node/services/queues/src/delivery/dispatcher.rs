//! Connects a queue's [`Scheduler`] to its leader: submits its lease commands, and hands their
//! results to the pending receives. A `task` tells it of changes of the queue.
//!
//! The scheduler's lock is taken under that of a proposal pipeline, so nothing may be routed while
//! it is held. A node allows at most `broker.fetch.waiting_max` long polls; receives without a wait
//! time have only a limit per queue.

mod snapshot;
mod task;

use std::collections::HashMap;
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;

use kontiki_base::Error;
use kontiki_lock::{Mutex, MutexGuard};
use kontiki_raft::{Applied, ProposeError, Sequence, Shard, Timing};
use kontiki_shards::Node;
use kontiki_shards::outbox::Flow;
use kontiki_shards::standing::Credit;
use kontiki_state::partition::read as partitions;
use kontiki_state::queue::{Command, ConsumerWakeup, Grant, Reply};
use kontiki_state::shard::{self, ShardMachine, decode_outcome};
use kontiki_storage::id::{PartitionId, ShardId};
use tokio::sync::Notify;
use tokio::time::{Instant, Sleep, sleep_until, timeout_at};

use self::snapshot::Snapshot;
use super::leased::LeaseGuard;
use super::scheduler::{LeaseCommand, LeaseOutcome, ReceiveParams, Scheduler};
use crate::consumers::ConsumerTracker;
use crate::state::Queues;

/// Maximum number of pending receives per queue.
const RECEIVES_MAX: usize = 65_536;

/// The dispatchers of the queues that this node leads, while they have receives.
#[derive(Default)]
pub(crate) struct Dispatchers(Mutex<DispatcherMap>);

type DispatcherMap = HashMap<PartitionId, Arc<Dispatcher>>;

impl Dispatchers {
    pub(crate) fn get(&self, queue: PartitionId) -> Option<Arc<Dispatcher>> {
        self.0.lock().get(&queue).cloned()
    }

    /// Gives a queue's state to its dispatcher, if any. `machine` must equal the stored rows.
    pub(crate) fn publish(&self, shard: ShardId, machine: &ShardMachine, queue: PartitionId) {
        let Some(dispatcher) = self.get(queue).filter(|it| it.replica.id() == shard) else {
            return;
        };
        let snapshot = Snapshot::of(machine, queue).map(Arc::new);
        let is_empty = snapshot.as_ref().is_some_and(|it| it.state.counts().available == 0);
        let mut state = dispatcher.lock();
        state.published = snapshot;
        // Without messages to lease, the step can wait for the result of a command in flight.
        let can_wait = is_empty && state.scheduler.is_leasing();
        drop(state);
        if !can_wait {
            dispatcher.wake.notify_one();
        }
    }

    /// Call it right after submitting a command that may make messages available.
    pub(crate) fn announce(&self, replica: &Shard, event: ConsumerWakeup) {
        let (ConsumerWakeup::Messages(queue, _) | ConsumerWakeup::Unblocked(queue)) = event;
        let Some(dispatcher) = self.get(queue).filter(|it| it.replica.id() == replica.id()) else {
            return;
        };
        let mut state = dispatcher.lock();
        if let Some(command) = state.scheduler.announce(event, Instant::now()) {
            dispatcher.submit(&mut state, command);
        }
    }
}

pub(crate) struct Dispatcher {
    replica: Shard,
    queue: PartitionId,
    term: u64,
    consumers: Arc<ConsumerTracker>,
    state: Mutex<State>,
    /// Wakes the task.
    wake: Arc<Notify>,
}

#[derive(Default)]
pub(crate) struct State {
    pub(crate) scheduler: Scheduler,
    /// The revision of the queue's stored consumers in which all receiving ones were attached.
    checked_revision: Option<u64>,
    /// The queue after its last stored change. Without it, the task reads the rows.
    published: Option<Arc<Snapshot>>,
}

impl Dispatcher {
    pub(crate) fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock()
    }

    fn submit(self: &Arc<Self>, state: &mut State, command: LeaseCommand) {
        let LeaseCommand { number, requests, recipients } = command;
        let acquire = Command::Acquire { queue: self.queue, requests, recipients };
        let (command, dispatcher) = (shard::Command::from(acquire).encode(), Arc::clone(self));
        let done = move |result| dispatcher.complete(&mut dispatcher.lock(), number, result);
        let sequence = &mut Sequence::default();
        let queued = self.replica.submit_in(sequence, command, Vec::new(), Timing::default(), done);
        if let Err(error) = queued {
            self.complete(state, number, Err(error));
        }
    }

    fn complete(&self, state: &mut State, number: u64, result: Result<Applied, ProposeError>) {
        let failure = |error| Error::propose(self.replica.id(), &error);
        let outcome = match result {
            Ok(applied) => {
                decode(&applied).map_or_else(LeaseOutcome::Failed, LeaseOutcome::Applied)
            }
            Err(error @ ProposeError::Unknown) => LeaseOutcome::Failed(failure(error)),
            Err(error) => LeaseOutcome::Refused(failure(error)),
        };
        state.scheduler.complete(number, outcome, Instant::now());
        self.wake.notify_one();
    }

    /// Records the arrival of a receive in the registry of consumers.
    fn register(&self, params: &ReceiveParams) -> Result<(), Error> {
        let (mut registry, now) = (self.consumers.lock_term(self.term), Instant::now());
        if !params.is_registered {
            registry.record_unregistered(now);
            return Ok(());
        }
        if !registry.has_consumer() {
            self.consumers.wake();
        }
        registry.register(now, &params.consumer)
    }

    fn unregister(&self, params: &ReceiveParams) {
        if params.is_registered {
            let mut registry = self.consumers.lock_term(self.term);
            registry.complete_receive(Instant::now(), &params.consumer);
        }
    }
}

fn decode(applied: &Applied) -> Result<Vec<Vec<Grant>>, Error> {
    let reply = decode_outcome(&applied.reply)??;
    let shard::Reply::Queue(Reply::Acquired(granted)) = reply else {
        return Err(Error::internal(format!("unexpected reply to Acquire: {reply:?}")));
    };
    Ok(granted)
}

impl Queues {
    /// Adds a receive to a queue that this node leads. It times out at `until`, and then waits for
    /// a turn on the link to its node until it `gives_up_at` a time.
    pub(crate) fn admit_receive(
        self: &Arc<Self>,
        replica: &Shard,
        queue: PartitionId,
        params: ReceiveParams,
        until: Instant,
        gives_up_at: Option<Instant>,
    ) -> Result<PendingReceive, Error> {
        loop {
            let dispatcher = self.dispatcher(replica, queue)?;
            dispatcher.register(&params)?;
            // The task ends under this lock, so that it leaves no receive behind.
            let all = self.dispatchers.0.lock();
            let is_running = all.get(&queue).is_some_and(|it| Arc::ptr_eq(it, &dispatcher));
            let mut state = dispatcher.lock();
            drop(all);
            let is_full = state.scheduler.len() >= RECEIVES_MAX;
            if is_running && !is_full {
                if params.identity.key != 0 && params.identity.revision != state.checked_revision {
                    state.checked_revision = None;
                }
                let id = state.scheduler.admit(params.clone(), Instant::now());
                drop(state);
                dispatcher.wake.notify_one();
                let timeout = (!params.wanted.polls).then(|| Box::pin(sleep_until(until)));
                return Ok(PendingReceive {
                    node: Arc::clone(&self.node),
                    dispatcher,
                    id,
                    params,
                    timeout,
                    gives_up_at,
                    refills: 0,
                });
            }
            drop(state);
            dispatcher.unregister(&params);
            if is_running {
                let retry_ms = self.node.options.fetch.retry_after_ms;
                return Err(Error::throttled("pending receives per queue", RECEIVES_MAX, retry_ms));
            }
        }
    }

    fn dispatcher(
        self: &Arc<Self>,
        replica: &Shard,
        queue: PartitionId,
    ) -> Result<Arc<Dispatcher>, Error> {
        let is_here = |it: &Arc<Dispatcher>| it.replica.id() == replica.id();
        if let Some(known) = self.dispatchers.get(queue).filter(is_here) {
            return Ok(known);
        }
        // This node may lead both shards of a move. The task of the other one then ends.
        let (view, space) = replica.view();
        if partitions::partition(view.as_ref(), space, queue)?.is_some_and(|it| it.is_moving()) {
            return Err(Error::moved());
        }
        let term = replica.role().term;
        let consumers = self.consumers.get_or_create(queue, replica.id(), term);
        let mut all = self.dispatchers.0.lock();
        if let Some(known) = all.get(&queue).filter(|it| is_here(it)) {
            return Ok(Arc::clone(known));
        }
        let state = State::default();
        let (replica, wake) = (replica.clone(), Arc::clone(&state.scheduler.wake));
        let state = Mutex::new(state);
        let dispatcher = Arc::new(Dispatcher { replica, queue, term, consumers, state, wake });
        if let Some(replaced) = all.insert(queue, Arc::clone(&dispatcher)) {
            // It gets no further state from the machine, and must read the rows again.
            replaced.lock().published = None;
            replaced.wake.notify_one();
        }
        drop(all);
        self.node.spawn("queue dispatcher", task::run(Arc::clone(self), Arc::clone(&dispatcher)));
        Ok(dispatcher)
    }
}

/// A receive on its queue's leader. Dropping it releases the leases that were not taken.
pub(crate) struct PendingReceive {
    node: Arc<Node>,
    dispatcher: Arc<Dispatcher>,
    id: u64,
    params: ReceiveParams,
    /// One timer for all deliveries. `None` once it has timed out.
    timeout: Option<Pin<Box<Sleep>>>,
    gives_up_at: Option<Instant>,
    refills: u64,
}

impl PendingReceive {
    /// Waits for the next leases. `None`: the receive has ended. Cancel safe.
    pub(crate) async fn next(&mut self) -> Result<Option<LeaseGuard>, Error> {
        let (dispatcher, id) = (&self.dispatcher, self.id);
        let mut leases = poll_fn(|context| {
            let scheduler = &mut dispatcher.lock().scheduler;
            let leases = scheduler.poll_leases(id, context.waker());
            leases.map(|grants| (grants, scheduler.take_link_turns(id)))
        });
        let mut early = match &mut self.timeout {
            Some(timeout) if Instant::now() < timeout.deadline() => tokio::select! {
                biased;
                result = &mut leases => Some(result),
                () = timeout.as_mut() => None,
            },
            Some(_) | None => None,
        };
        if early.is_none() && self.timeout.take().is_some() {
            dispatcher.lock().scheduler.expire(id);
            dispatcher.wake.notify_one();
        }
        if let Some(at) = self.gives_up_at.filter(|_| early.is_none()) {
            early = timeout_at(at, &mut leases).await.ok();
            if early.is_none() {
                self.gives_up_at = None;
                dispatcher.lock().scheduler.give_up(id);
                dispatcher.wake.notify_one();
            }
        }
        let (grants, turns) = match early {
            Some(result) => result,
            None => leases.await,
        };
        let Some(mut guard) = grants?.map(|grants| self.guard(grants)) else { return Ok(None) };
        guard.turns = turns;
        Ok(Some(guard))
    }

    /// Returns the queue's share of the link to the consumer's node, if that is another one.
    pub(crate) fn flow(&self) -> Option<&Flow> {
        self.params.flow.as_ref()
    }

    /// Gives up the turns of its further leases, until the next [`grant`](Self::grant).
    pub(crate) fn stall(&self) {
        self.dispatcher.lock().scheduler.set_stalled(self.id, true);
    }

    /// Passes on the credit of a standing receive, of whose leases `sent` have left this node.
    pub(crate) fn grant(&mut self, credit: Credit, sent: u64, is_stalled: bool) {
        let scheduler = &mut self.dispatcher.lock().scheduler;
        scheduler.set_stalled(self.id, is_stalled);
        scheduler.grant(self.id, credit.limit, sent, credit.read_ahead);
        if std::mem::replace(&mut self.refills, credit.refills) != credit.refills {
            scheduler.refill(self.id);
        }
        if scheduler.has_work() {
            self.dispatcher.wake.notify_one();
        }
    }

    /// Whether it has leases that were not taken, or may still get some.
    pub(crate) fn has_outstanding(&self) -> bool {
        self.dispatcher.lock().scheduler.has_outstanding(self.id)
    }

    pub(crate) fn guard(&self, grants: Vec<Grant>) -> LeaseGuard {
        LeaseGuard::new(&self.node, self.dispatcher.replica.id(), self.dispatcher.queue, grants)
    }
}

impl Drop for PendingReceive {
    fn drop(&mut self) {
        self.dispatcher.unregister(&self.params);
        let grants = self.dispatcher.lock().scheduler.remove(self.id, Instant::now());
        self.dispatcher.wake.notify_one();
        drop(self.guard(grants));
    }
}
