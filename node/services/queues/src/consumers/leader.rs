//! Serves the requests of consumers on their queue's leader.

use std::sync::Arc;
use std::time::Duration;

use kontiki_raft::Shard;
use kontiki_shards::leader_read::{ReadContext, deleted_error};
use kontiki_shards::wire::{Attachment, Consumer, ConsumerEvent, Receive, Response};
use kontiki_shards::{Backoff, Code, Error, Kind};
use kontiki_state::Rejection;
use kontiki_state::catalog::FeatureLevel;
use kontiki_state::queue::{
    ConsumerChange, ConsumerRow, ConsumerSummary, Detach, DetachCause, QueueSettings, read as rows,
};
use kontiki_storage::id::PartitionId;
use tokio::time::{Instant, timeout};

use super::change::submit;
use super::errors::detached_error;
use crate::administration::cleanup;
use crate::consumers::{
    CONSUMERS_MAX, ConsumerStats, ConsumerTracker, DeleteReason, exclusive_consumer_error,
    in_use_error,
};
use crate::delivery::scheduler::Identity;
use crate::messages::message::group_hash;
use crate::state::Queues;

/// The longest wait for the consumers that exclude a new one to send a heartbeat or be detached.
const DOUBT_TIMEOUT: Duration = Duration::from_secs(10);
const DOUBT_BACKOFF: Backoff = Backoff::from_millis(10, 100);
/// The longest time by which other declarations delay the response to a queue's last consumer.
const TURN_TIMEOUT: Duration = Duration::from_secs(1);

/// Returns the key of the polling consumer with this id. It is even, and not 0.
#[must_use]
pub fn polling_key(id: &str) -> u64 {
    (group_hash(id) & !1).max(2)
}

/// One queue, as its confirmed leader sees it.
struct LedQueue<'a> {
    reading: &'a ReadContext<'a>,
    id: PartitionId,
    term: u64,
    settings: Arc<QueueSettings>,
    summary: ConsumerSummary,
    tracker: Arc<ConsumerTracker>,
}

impl<'a> LedQueue<'a> {
    /// Reads a queue. If it is from an earlier feature level and `adopts` is set, first stores the
    /// consumers that this leader has in memory.
    async fn open(
        queues: &Queues,
        reading: &'a ReadContext<'a>,
        id: PartitionId,
        adopts: bool,
    ) -> Result<Self, Error> {
        let partition = reading.states(&[id.0]).await?.pop().ok_or_else(deleted_error)??;
        let settings = partition.kind.queue().cloned().ok_or(Rejection::NotAQueue(id))?;
        let state = reading.read_rows(|view, space| rows::queue(view, space, id));
        let Some(state) = reading.check_corruption(state).await? else {
            reading.check_hosted([id]).await?;
            return Err(deleted_error());
        };
        let (term, now) = (reading.replica.role().term, Instant::now());
        let tracker = queues.consumers.get_or_create(id, reading.replica.id(), term);
        let may_store = adopts && queues.node.supports(FeatureLevel::STORED_CONSUMERS);
        let adoption = {
            let mut registry = tracker.lock_term(term);
            tracker.apply_settings(&mut registry, &settings);
            registry.observe(now, &state);
            may_store.then(|| registry.adoption(now, polling_key)).flatten()
        };
        let mut queue = Self { reading, id, term, settings, summary: state.consumers, tracker };
        if let Some(adoption) = adoption {
            queue.submit(adoption).await?;
            queue.summary.is_stored = true;
        }
        Ok(queue)
    }

    async fn submit(&self, change: ConsumerChange) -> Result<(u64, bool), Error> {
        submit(self.reading.replica, self.id, change, self.reading.deadline).await
    }

    /// Whether the settings need every consumer to be attached.
    fn is_watched(&self) -> bool {
        self.settings.single_active_consumer || self.settings.is_transient()
    }

    fn is_full(&self) -> bool {
        self.summary.count as usize >= CONSUMERS_MAX
    }
}

fn full_error() -> Error {
    Error::throttled("consumers per queue", CONSUMERS_MAX, 1_000)
}

fn expiring_error() -> Error {
    let detail = "the consumers of this node are being detached after a timeout: retry";
    Error::new(Kind::Unavailable, Code::NOT_READY, detail)
}

/// Finds the consumer of a receive, and attaches it if it is a new polling consumer.
pub(crate) async fn identify(
    queues: &Queues,
    reading: &ReadContext<'_>,
    receive: &Receive,
) -> Result<Identity, Error> {
    let (shard, queue) = (reading.replica.id(), PartitionId(receive.queue));
    let (id, priority) = (receive.consumer.as_deref().unwrap_or(""), receive.priority.unwrap_or(0));
    if receive.unregistered == Some(true) {
        return Ok(Identity::default());
    }
    let plain = || match queues.index.with(shard, |all| all.any(queue).map(|it| it.is_exclusive)) {
        Some(true) => Err(exclusive_consumer_error()),
        Some(false) | None => Ok(Identity::default()),
    };
    let has_setting = |is_set: fn(&QueueSettings) -> bool| {
        queues.queue_settings(queue).is_none_or(|settings| is_set(&settings))
    };
    if id.is_empty() && !has_setting(QueueSettings::is_transient) {
        return plain();
    }
    let (key, epoch, unseen_from) = receive.attachment.unwrap_or_else(|| (polling_key(id), 0, 0));
    let find = || {
        queues.index.with(shard, |all| {
            let (row, revision) = all.find((queue, key), epoch)?;
            let is_current = row.gateway.is_some() || row.priority == priority;
            Some((revision, is_current))
        })
    };
    let identity = |found: Option<(u64, bool)>| Identity {
        key,
        epoch,
        unseen_from,
        revision: found.map(|it| it.0),
    };
    let found = find();
    // Only the choice of the single active consumer uses the stored priority.
    if found
        .is_some_and(|(_, is_current)| is_current || !has_setting(|it| it.single_active_consumer))
        || !queues.node.supports(FeatureLevel::STORED_CONSUMERS)
    {
        return Ok(identity(found));
    }
    let queue = Box::pin(LedQueue::open(queues, reading, queue, true)).await?;
    if !queue.summary.is_stored {
        return Ok(identity(None));
    }
    if receive.attachment.is_none() {
        if queue.is_full() && found.is_none() {
            return if queue.is_watched() { Err(full_error()) } else { plain() };
        }
        let (id, is_exclusive) = (id.to_owned(), receive.sole == Some(true));
        let row = ConsumerRow { id, priority, is_exclusive, ..ConsumerRow::default() };
        Box::pin(queue.submit(ConsumerChange::Attach { key, row, replaces: None })).await?;
    }
    find().map(Some).map(identity).ok_or_else(detached_error)
}

/// Serves an event of a connected consumer, or the declaration of a queue.
pub(crate) async fn serve_event(
    queues: &Arc<Queues>,
    reading: &ReadContext<'_>,
    request: Consumer,
) -> Result<Response, Error> {
    let Consumer { queue, consumer: id, event, attachment } = request;
    let adopts = matches!(event, ConsumerEvent::Alive | ConsumerEvent::Sole);
    let queue = LedQueue::open(queues, reading, PartitionId(queue), adopts).await?;
    if event == ConsumerEvent::Declared && queue.summary.is_closed {
        // Complete the deletion, so that the client's declaration creates a new queue.
        Box::pin(queues.delete_unused(queue.id, "no longer used")).await;
        return Err(deleted_error());
    }
    let released = match (event, attachment.filter(|_| queue.summary.is_stored)) {
        (ConsumerEvent::Alive | ConsumerEvent::Sole, Some(attachment)) => {
            attach(queues, &queue, id, event == ConsumerEvent::Sole, attachment)
                .await
                .map(|()| 0)?
        }
        (ConsumerEvent::Disconnected | ConsumerEvent::Cancelled, Some(attachment)) => {
            detach(queues, &queue, &id, attachment).await?
        }
        (ConsumerEvent::Declared, _) | (_, None) => {
            return record_in_memory(queues, queue, &id, event).await.map(|()| Response::Recorded);
        }
    };
    Ok(Response::ConsumerStored { released })
}

async fn attach(
    queues: &Queues,
    queue: &LedQueue<'_>,
    id: String,
    is_exclusive: bool,
    attachment: Attachment,
) -> Result<(), Error> {
    let Attachment { key, gateway, priority, epoch, unseen_from, .. } = attachment;
    let (replica, since) = (queue.reading.replica, Instant::now());
    let (is_alive, is_current) = queues.index.with(replica.id(), |all| {
        (all.heartbeat(gateway), all.find((queue.id, key), epoch).is_some())
    });
    let change = if !is_alive {
        return Err(expiring_error());
    } else if is_current {
        return Ok(());
    } else if attachment.is_stored {
        ConsumerChange::Resume { key, epoch, unseen_from }
    } else if queue.is_full() && queue.is_watched() && !attachment.was_in_memory {
        return Err(full_error());
    } else if is_exclusive && queue.tracker.lock_term(queue.term).contains("") {
        // Receives without an id have no row.
        return Err(in_use_error());
    } else {
        let (replaces, gateway) =
            (attachment.was_in_memory.then(|| polling_key(&id)), Some(gateway));
        let row = ConsumerRow { id, priority, is_exclusive, gateway, ..ConsumerRow::default() };
        ConsumerChange::Attach { key, row, replaces }
    };
    match queue.submit(change.clone()).await {
        Err(error) if error.code == Code::QUEUE_EXCLUSIVE => {}
        done => return done.map(drop),
    }
    // The client may have returned from a failed node, and be excluded by its own old consumer.
    let (mut backoff, deadline) =
        (DOUBT_BACKOFF, queue.reading.deadline.min(since + DOUBT_TIMEOUT));
    while replica.role().leads
        && queues.index.with(replica.id(), |all| all.are_in_doubt(queue.id, since))
        && backoff.wait_before(deadline).await
    {}
    queue.submit(change).await.map(drop)
}

async fn detach(
    queues: &Queues,
    queue: &LedQueue<'_>,
    id: &str,
    attachment: Attachment,
) -> Result<u64, Error> {
    let Attachment { key, release, unseen_from, may_reconnect, .. } = attachment;
    let adopted = (attachment.was_in_memory && !attachment.is_stored).then(|| polling_key(id));
    let keys = [key].into_iter().chain(adopted).collect();
    let cause = if may_reconnect { DetachCause::Lost } else { DetachCause::Left };
    queue.tracker.lock_term(queue.term).detach(Instant::now(), id);
    let change = ConsumerChange::Detach(Detach { keys, cause, release, unseen_from });
    let (released, is_closed) = queue.submit(change).await?;
    queue.tracker.wake();
    // If there is no turn soon, the liveness rounds delete the queue.
    if is_closed && let Ok(_turn) = timeout(TURN_TIMEOUT, queues.node.declaration_turn()).await {
        Box::pin(queues.delete_unused(queue.id, DeleteReason::LastConsumerLeft.text())).await;
    }
    Ok(released)
}

/// Records a declaration, or an event of a consumer whose queue stores no consumers yet.
async fn record_in_memory(
    queues: &Arc<Queues>,
    queue: LedQueue<'_>,
    id: &str,
    event: ConsumerEvent,
) -> Result<(), Error> {
    let LedQueue { reading, id: queue, term, settings, tracker, .. } = queue;
    let leaves = matches!(event, ConsumerEvent::Disconnected | ConsumerEvent::Cancelled);
    {
        let (mut registry, now) = (tracker.lock_term(term), Instant::now());
        if leaves || !registry.has_consumer() {
            tracker.wake();
        }
        match event {
            ConsumerEvent::Alive => registry.register(now, &Arc::from(id), 0, false)?,
            ConsumerEvent::Sole => registry.register_sole(now, &Arc::from(id))?,
            ConsumerEvent::Disconnected | ConsumerEvent::Cancelled => registry.detach(now, id),
            ConsumerEvent::Declared => registry.record_declare(now),
        }
    }
    if leaves {
        // A standby consumer may now take over.
        queues.node.hub.changed(queue);
    }
    if event == ConsumerEvent::Cancelled
        && settings.auto_delete
        && let Some(unused) = cleanup::sweep(queues, reading.replica, queue, &tracker)
    {
        Box::pin(cleanup::delete(queues, unused)).await;
    }
    Ok(())
}

/// Records a node's heartbeat. Lists its consumers, unless their keys match `digest`.
pub(crate) async fn serve_heartbeat(
    queues: &Queues,
    reading: &ReadContext<'_>,
    gateway: u64,
    digest: u64,
) -> Result<Response, Error> {
    let shard = reading.replica.id();
    // Count the heartbeat first, because confirming the leadership can be slow.
    queues.index.with(shard, |all| all.heartbeat(gateway));
    reading.read_confirmed(|_, _| Ok(())).await?;
    queues.index.with(shard, |all| {
        all.heartbeat(gateway).then_some(()).ok_or_else(expiring_error)?;
        let differs = all.of_gateway(gateway).fold(0, |digest, (_, key)| digest ^ key) != digest;
        let listed = || all.of_gateway(gateway).map(|(queue, key)| (queue.0, key)).collect();
        Ok(Response::GatewayConsumers(differs.then(listed)))
    })
}

/// Returns the consumer statistics of a queue that this node leads.
pub(crate) fn stats(queues: &Queues, leader: &Shard, queue: PartitionId) -> ConsumerStats {
    let known = queues.consumers.tracker_on(leader.id(), queue).map(|tracker| {
        let registry = tracker.lock_term(leader.role().term);
        (registry.stats(Instant::now()), registry.contains(""))
    });
    let (mut stats, has_anonymous) = known.unwrap_or_default();
    let (view, space) = leader.view();
    let state = rows::queue(view.as_ref(), space, queue).ok().flatten();
    let Some(summary) = state.map(|it| it.consumers).filter(|it| it.is_stored) else {
        return stats;
    };
    let is_owned = summary.count > 0 && queues.queue_settings(queue).is_some_and(|it| it.exclusive);
    let active =
        summary.active.and_then(|key| rows::consumer(view.as_ref(), space, queue, key).ok()?);
    queues.index.with(leader.id(), |all| {
        let is_uncounted = has_anonymous && all.find((queue, polling_key("")), 0).is_none();
        stats.consumers = summary.count + u32::from(is_uncounted);
        let active = active.as_ref().or(all.any(queue).filter(|_| is_owned));
        stats.active = active.map(|row| row.id.as_str().into());
    });
    stats
}
