//! Serves the requests of consumers on their queue's leader.

use std::sync::Arc;
use std::time::Duration;

use kontiki_base::{Backoff, Code, Error, Kind};
use kontiki_raft::Shard;
use kontiki_shards::leader_read::{ReadContext, deleted_error};
use kontiki_shards::wire::{Attachment, Consumer, ConsumerEvent, Receive, Response};
use kontiki_state::Rejection;
use kontiki_state::queue::{
    ConsumerChange, ConsumerRow, ConsumerSummary, Detach, DetachCause, QueueSettings, read as rows,
};
use kontiki_storage::id::PartitionId;
use tokio::time::{Instant, timeout};

use super::change::submit;
use super::errors::detached_error;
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
    /// Reads a queue. With `adopts`, an old queue that stores no consumers begins to store them.
    /// Set it only for an attach, because [`crate::CONSUMED_LABEL`] no longer applies afterwards.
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
        {
            let mut registry = tracker.lock_term(term);
            tracker.apply_settings(&mut registry, &settings);
            registry.observe(now, &state);
        }
        let queue = Self { reading, id, term, settings, summary: state.consumers, tracker };
        if adopts && !queue.summary.is_stored {
            queue.submit(ConsumerChange::Adopt { consumers: Vec::new(), active: None }).await?;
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
    let (key, epoch, _) = receive.attachment.unwrap_or_else(|| (polling_key(id), 0, 0));
    let find = || {
        queues.index.with(shard, |all| {
            let (row, revision) = all.find((queue, key), epoch)?;
            let is_current = row.gateway.is_some() || row.priority == priority;
            Some((revision, is_current))
        })
    };
    let identity =
        |found: Option<(u64, bool)>| Identity { key, epoch, revision: found.map(|it| it.0) };
    let found = find();
    // Only the choice of the single active consumer uses the stored priority.
    if found
        .is_some_and(|(_, is_current)| is_current || !has_setting(|it| it.single_active_consumer))
    {
        return Ok(identity(found));
    }
    let queue = Box::pin(LedQueue::open(queues, reading, queue, true)).await?;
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
    queues: &Queues,
    reading: &ReadContext<'_>,
    request: Consumer,
) -> Result<Response, Error> {
    let Consumer { queue, consumer: id, event, attachment } = request;
    let attaches = matches!(event, ConsumerEvent::Alive | ConsumerEvent::Sole);
    let queue = LedQueue::open(queues, reading, PartitionId(queue), attaches).await?;
    let Some(attachment) = attachment else {
        return declare(queues, &queue).await.map(|()| Response::Recorded);
    };
    let released = if attaches {
        attach(queues, &queue, id, event == ConsumerEvent::Sole, attachment).await?;
        0
    } else {
        detach(queues, &queue, &id, attachment).await?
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
        // A leader of 0.3.0 adopts the consumers in its memory as polling consumers.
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

/// Restarts the expiry timer of a queue that a client has declared.
async fn declare(queues: &Queues, queue: &LedQueue<'_>) -> Result<(), Error> {
    if queue.summary.is_closed {
        // Complete the deletion, so that the client's declaration creates a new queue.
        Box::pin(queues.delete_unused(queue.id, "no longer used")).await;
        return Err(deleted_error());
    }
    let mut registry = queue.tracker.lock_term(queue.term);
    if !registry.has_consumer() {
        queue.tracker.wake();
    }
    registry.record_declare(Instant::now());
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
pub(crate) fn stats(
    queues: &Queues,
    leader: &Shard,
    queue: PartitionId,
    summary: ConsumerSummary,
) -> ConsumerStats {
    let known = queues.consumers.tracker_on(leader.id(), queue).map(|tracker| {
        let registry = tracker.lock_term(leader.role().term);
        (registry.breaker_state(Instant::now()), registry.contains(""))
    });
    let (breaker, has_anonymous) = known.unwrap_or_default();
    let (view, space) = leader.view();
    let is_owned = summary.count > 0 && queues.queue_settings(queue).is_some_and(|it| it.exclusive);
    let active =
        summary.active.and_then(|key| rows::consumer(view.as_ref(), space, queue, key).ok()?);
    queues.index.with(leader.id(), |all| {
        let is_uncounted = has_anonymous && all.find((queue, polling_key("")), 0).is_none();
        let consumers = summary.count + u32::from(is_uncounted);
        let active = active.as_ref().or(all.any(queue).filter(|_| is_owned));
        ConsumerStats { consumers, active: active.map(|row| row.id.as_str().into()), breaker }
    })
}
