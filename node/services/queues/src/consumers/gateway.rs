//! The requests of connected consumers to their queues' leaders, and this node's heartbeats.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::Duration;

use kontiki_base::{Code, Error, Kind, Tasks};
use kontiki_shards::PartitionLocation;
use kontiki_shards::boxed;
use kontiki_shards::wire::{self, Consumer, ConsumerEvent, call};
use kontiki_state::queue::{self, DetachCause, QueueSettings};
use kontiki_storage::id::{PartitionId, ShardId};
use tokio::time::Instant;

use super::attachment::{Attachment, AttachmentState, CONFIRMED_FOR, Phase, random_key};
use super::change::detach_all;
use super::errors::detached_error;
use crate::consumers::millis;
use crate::delivery::leased::Leased;
use crate::limits::CONSUMER_BYTES_MAX;
use crate::lookup::{queue_error, unknown_queue};
use crate::messages::receipt::Receipt;
use crate::state::Queues;

/// Maximum heartbeat interval of a consumer that is not receiving.
const HEARTBEAT_INTERVAL_MAX: Duration = Duration::from_secs(5);
/// The interval of a node's heartbeats to each shard on which it has consumers.
const GATEWAY_HEARTBEAT_INTERVAL: Duration = Duration::from_millis(500);
/// The checks for stalled consumers in that interval. An idle node makes only one.
const STALL_CHECKS: u32 = 5;
/// How long a failed detach is repeated.
const DETACH_RETRY_MAX: Duration = Duration::from_secs(60);

/// How a connected consumer ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Departure {
    /// The action on its unsettled messages. `None`: they stay leased.
    pub release: Option<queue::Action>,
    /// Whether the node ended the connection, so that an `auto_delete` queue waits for the client.
    pub may_reconnect: bool,
}

impl Departure {
    /// The client takes no more messages, and will still settle those that it has.
    pub const CANCELED: Self = Self { release: None, may_reconnect: false };
    /// The node cannot continue. The deliveries do not count as attempts.
    pub const INTERRUPTED: Self =
        Self { release: Some(queue::Action::Return), may_reconnect: true };

    /// The connection has ended, and its messages are released.
    pub fn closed(delay_ms: Option<i64>, failed: bool) -> Self {
        Self { release: Some(queue::Action::Release { delay_ms, failed }), may_reconnect: false }
    }
}

impl Queues {
    /// Generates an id for a consumer that provides none.
    pub fn consumer_id(self: &Arc<Self>) -> String {
        format!("kontiki.consumer-{}", self.node.random_name())
    }

    /// Returns how often a consumer that is not receiving must call [`attach`](Self::attach):
    /// a third of the queue's consumer timeout, at most 5 s.
    pub fn heartbeat_interval(self: &Arc<Self>, queue: &str) -> Duration {
        let Ok((_, settings)) = self.queue(queue) else { return HEARTBEAT_INTERVAL_MAX };
        HEARTBEAT_INTERVAL_MAX.min(millis(settings.consumer_timeout_ms()) / 3)
    }

    /// Returns how long it takes to lease messages for a consumer of this node.
    pub fn lease_time(&self, consumer: &Attachment) -> Duration {
        let Some(location) = consumer.state().location else { return Duration::ZERO };
        self.node.router.command_time(self.node.shard_of(location.partition, location.shard))
    }

    /// Returns those of a consumer's `receipts` whose leases have ended.
    ///
    /// # Errors
    /// Unknown queue, invalid receipt, or no leader in time.
    #[boxed]
    pub async fn ended_leases(
        &self,
        queue: &str,
        receipts: Vec<String>,
    ) -> Result<Vec<String>, Error> {
        let ((location, _), deadline) = (self.queue(queue)?, self.node.default_deadline());
        let leases =
            receipts.iter().map(|it| Receipt::decode(it).map(|it| (it.offset.0, it.lease)));
        let request = call::CheckLeases(location.partition.0, leases.collect::<Result<_, _>>()?);
        let (ended, _) = self.node.read_partition(location, request, deadline).await?;
        Ok(receipts.into_iter().zip(ended).filter_map(|(it, ended)| ended.then_some(it)).collect())
    }

    /// Attaches a consumer, unless it is known to be attached.
    ///
    /// # Errors
    /// Unknown queue, another consumer excludes this one, or no leader in time. After
    /// [`Code::CONSUMER_DETACHED`], the consumer has lost its leases and its role, and the next
    /// call attaches it as a new one.
    #[boxed]
    pub async fn attach(&self, consumer: &Arc<Attachment>) -> Result<(), Error> {
        // A pending receive does the same.
        let Ok(_turn) = consumer.turn.try_lock() else { return Ok(()) };
        let (location, settings) = self.queue(&consumer.queue)?;
        check_id(&consumer.id, &settings)?;
        let has_unseen = consumer.doubt_unseen();
        if self.assign_key(consumer, location)?.is_confirmed() {
            return Ok(());
        }
        let confirmed = self.confirm(consumer, location).await;
        if has_unseen && confirmed.as_ref().is_err_and(Error::is_retryable) {
            // `return_stalled` tries again sooner than the consumer's next heartbeat.
            consumer.credit().has_unseen = true;
        }
        confirmed.map(drop).map_err(|error| queue_error(&consumer.queue, error))
    }

    /// Gives a consumer its key, and includes it in this node's heartbeats.
    fn assign_key(
        &self,
        consumer: &Arc<Attachment>,
        location: PartitionLocation,
    ) -> Result<AttachmentState, Error> {
        let mut state = consumer.state();
        if state.location.get_or_insert(location).partition != location.partition {
            return Err(unknown_queue(&consumer.queue));
        } else if state.phase == Phase::Detached {
            return Err(detached_error());
        } else if state.key == 0 {
            state.key = random_key(self.node.random());
            let mut all = self.attachments.lock();
            all.entry(location.shard).or_default().insert(state.key, Arc::downgrade(consumer));
        }
        Ok(*state)
    }

    fn to_wire(&self, consumer: &Attachment, state: &AttachmentState) -> wire::Attachment {
        wire::Attachment {
            key: state.key,
            gateway: self.attachments.gateway,
            priority: consumer.priority,
            epoch: state.epoch,
            unseen_from: state.unseen_from,
            is_stored: state.is_stored(),
            was_in_memory: state.was_in_memory,
            release: None,
            may_reconnect: false,
        }
    }

    /// Like [`Self::resume`]. A consumer that was detached becomes a new one.
    async fn confirm(
        &self,
        consumer: &Attachment,
        location: PartitionLocation,
    ) -> Result<AttachmentState, Error> {
        let result = self.resume(consumer, location).await;
        let mut state = consumer.state();
        let is_refused = result.as_ref().is_err_and(|it| it.code == Code::CONSUMER_DETACHED);
        if is_refused && state.phase != Phase::Detached {
            self.attachments.remove(state.key);
            let (location, was_in_memory) = (state.location, state.was_in_memory);
            *state = AttachmentState { location, was_in_memory, ..Default::default() };
            drop(state);
            consumer.credit().reset();
        }
        result
    }

    /// Attaches or resumes a consumer at the leader. The caller holds the consumer's turn.
    async fn resume(
        &self,
        consumer: &Attachment,
        location: PartitionLocation,
    ) -> Result<AttachmentState, Error> {
        let (sent_at, (attachment, is_in_doubt)) = (Instant::now(), {
            let mut state = consumer.state();
            state.epoch += u32::from(state.is_in_doubt && state.is_stored());
            (self.to_wire(consumer, &state), state.is_in_doubt)
        });
        if is_in_doubt {
            // The new epoch ends the leases that its standing receive has not passed on.
            consumer.discard_unseen();
            consumer.doubt_unseen();
        }
        let event = if consumer.is_exclusive { ConsumerEvent::Sole } else { ConsumerEvent::Alive };
        let response = self.send_event(location, &consumer.id, event, Some(attachment)).await;
        let mut state = consumer.state();
        match response {
            _ if state.phase == Phase::Detached => return Err(detached_error()),
            Ok(Some(_)) => state.phase = Phase::Stored(sent_at),
            Ok(None) => state.was_in_memory = true,
            Err(error) => return Err(error),
        }
        state.is_in_doubt = false;
        Ok(*state)
    }

    /// Returns the messages that a consumer does not take to their queue, so that others get them.
    /// Its own next request reports any error.
    async fn return_unseen(self: Arc<Self>, consumer: Arc<Attachment>, is_stalled: bool) {
        // A stalled consumer's receive may hold the turn, but takes nothing more.
        let (turn, state) = (consumer.turn.try_lock(), *consumer.state());
        if let Some(location) = state.location.filter(|_| state.is_stored())
            && (turn.is_ok() || is_stalled)
            && consumer.doubt_unseen()
            && self.resume(&consumer, location).await.is_err_and(|error| error.is_retryable())
        {
            consumer.credit().has_unseen = true;
        }
    }

    /// Runs a connected consumer's receive. `receive` takes its identity, and whether it is stored.
    pub(crate) async fn receive_as<F>(
        &self,
        consumer: &Arc<Attachment>,
        location: PartitionLocation,
        receive: impl FnOnce(Option<(u64, u32, u64)>, bool) -> F,
    ) -> Result<Option<Leased>, Error>
    where
        F: Future<Output = Result<Leased, Error>>,
    {
        let _turn = consumer.turn.lock().await;
        consumer.doubt_unseen();
        let mut state = self.assign_key(consumer, location)?;
        let is_new = !state.is_stored() && !state.was_in_memory;
        if state.is_in_doubt || is_new {
            state = Box::pin(self.confirm(consumer, location)).await?;
        }
        let checked = async {
            let identity = Some((state.key, state.epoch, state.unseen_from));
            let received = receive(identity, state.is_stored()).await?;
            let last = received.delivered.iter().map(|message| message.lease).max();
            let Some(last) = last else { return Ok(received) };
            // If this node was paused or cut off, another consumer may have these messages by now.
            let is_unconfirmed = state.is_stored() && !consumer.state().is_confirmed();
            if is_unconfirmed
                && Box::pin(self.confirm(consumer, location)).await?.epoch != state.epoch
            {
                return Err(detached_error());
            }
            consumer.state().unseen_from = last + 1;
            if !self.attachments.is_delivering.swap(true, Ordering::Relaxed) {
                self.attachments.first_delivery.notify_one();
            }
            Ok(received)
        };
        let error = match checked.await {
            Ok(received) => return Ok(Some(received)),
            Err(error) => error,
        };
        // Messages that were just returned must not be overtaken by those in the inbox.
        consumer.discard_unseen();
        let (mut state, is_refused) = (consumer.state(), error.code == Code::CONSUMER_DETACHED);
        state.is_in_doubt |= is_refused || state.is_stored() && error.kind != Kind::Throttled;
        // The next receive finds out whether the consumer was detached or only lacks a row so far.
        if is_refused && state.key != 0 { Ok(None) } else { Err(error) }
    }

    /// Detaches a consumer, so that another can take over at once. Returns whether its unsettled
    /// messages were released too. Otherwise, and after an error, the caller must release them.
    /// With `is_permanent`, a leader of 0.3.0 that has the consumer only in memory deletes an
    /// `auto_delete` queue before it responds.
    #[boxed]
    pub async fn detach(
        self: &Arc<Self>,
        consumer: &Arc<Attachment>,
        departure: Departure,
        is_permanent: bool,
    ) -> Result<bool, Error> {
        let state = *consumer.state();
        consumer.state().phase = Phase::Detached;
        consumer.discard_unseen();
        let Some(location) = state.location else { return Ok(false) };
        let auto_deletes =
            || self.queue_settings(location.partition).is_some_and(|it| it.auto_delete);
        if !state.is_stored() && auto_deletes() {
            // Such a leader would delete the queue, although the client may reconnect elsewhere.
            self.node.check_serving_amqp()?;
        }
        let may_reconnect = departure.may_reconnect || self.node.check_serving_amqp().is_err();
        let release = departure.release;
        let wire = wire::Attachment { release, may_reconnect, ..self.to_wire(consumer, &state) };
        let event =
            if is_permanent { ConsumerEvent::Cancelled } else { ConsumerEvent::Disconnected };
        let response = self.send_event(location, &consumer.id, event, Some(wire)).await;
        if state.is_stored() && response.as_ref().is_err_and(Error::is_retryable) {
            let retries = Arc::clone(self).retry_detach(Arc::clone(consumer), location, wire);
            self.node.spawn("consumer detach", retries);
        } else {
            self.attachments.remove(state.key);
        }
        let response = response.map_err(|error| queue_error(&consumer.queue, error))?;
        let (Some(released), Some(action)) = (response, release) else {
            return Ok(false);
        };
        if let queue::Action::Release { failed, .. } = action {
            let metrics = &self.metrics.queue;
            if failed { &metrics.failed } else { &metrics.released }.inc_by(released);
        }
        Ok(!state.was_in_memory)
    }

    /// Repeats a failed detach. The heartbeats keep the consumer meanwhile, because detaching it as
    /// unresponsive would release messages that a canceled consumer is still processing.
    async fn retry_detach(
        self: Arc<Self>,
        consumer: Arc<Attachment>,
        location: PartitionLocation,
        wire: wire::Attachment,
    ) {
        let deadline = Instant::now() + DETACH_RETRY_MAX;
        while Instant::now() < deadline && !self.node.is_stopping() {
            tokio::time::sleep(GATEWAY_HEARTBEAT_INTERVAL).await;
            let sent =
                self.send_event(location, &consumer.id, ConsumerEvent::Disconnected, Some(wire));
            if !sent.await.is_err_and(|error| error.is_retryable()) {
                break;
            }
        }
        self.attachments.remove(wire.key);
    }

    /// Resets the `expires_ms` timer of an existing queue that a client declares again, or
    /// completes its automatic deletion if that is already decided.
    #[boxed]
    pub async fn redeclare(self: &Arc<Self>, name: &str) {
        let Ok((location, settings)) = self.queue(name) else { return };
        if settings.is_transient()
            && let Err(error) = self.send_event(location, "", ConsumerEvent::Declared, None).await
        {
            tracing::debug!(queue = name, %error, "failed to reset the queue's expiry timer");
        }
    }

    /// Returns the number of released messages, or `None` if the consumer is only in memory.
    async fn send_event(
        &self,
        location: PartitionLocation,
        consumer: &str,
        event: ConsumerEvent,
        attachment: Option<wire::Attachment>,
    ) -> Result<Option<u64>, Error> {
        let (queue, consumer) = (location.partition.0, consumer.to_owned());
        let request = call::Consumer(Consumer { queue, consumer, event, attachment });
        Ok(self.node.read_partition(location, request, self.node.default_deadline()).await?.0)
    }
}

/// Sends this node's heartbeats. They overlap, so that a lost one does not delay the next.
pub(crate) async fn send_heartbeats(queues: &Arc<Queues>) {
    let (mut pending, mut catalog) = (Tasks::<()>::default(), queues.node.catalog.watch());
    loop {
        let is_delivering = &queues.attachments.is_delivering;
        let was_delivering = is_delivering.swap(false, Ordering::Relaxed);
        // The checks are not counted, because late wake-ups would add up and delay the heartbeat.
        let heartbeat_at = Instant::now() + GATEWAY_HEARTBEAT_INTERVAL;
        let mut is_due = false;
        while !is_due {
            let is_active = || was_delivering || is_delivering.load(Ordering::Relaxed);
            if !is_active() {
                tokio::select! {
                    biased;
                    () = tokio::time::sleep_until(heartbeat_at) => is_due = true,
                    () = queues.attachments.first_delivery.notified() => {}
                    Ok(()) = catalog.changed() => catalog.mark_changed(),
                }
            }
            if !is_due {
                tokio::time::sleep(GATEWAY_HEARTBEAT_INTERVAL / STALL_CHECKS).await;
                is_due = Instant::now() >= heartbeat_at;
            }
            if is_due || is_active() {
                return_stalled(queues);
            }
            // One scan for all recent changes costs less than waking every consumer for each.
            if catalog.borrow_and_update().has_changed() {
                queues.attachments.notify_deleted(&queues.node);
            }
        }
        pending.take_finished();
        queues.attachments.follow_moves(&queues.node);
        queues.attachments.lock().retain(|shard, all| {
            all.retain(|_, consumer| consumer.strong_count() > 0);
            let consumers = all.values().filter_map(Weak::upgrade).collect();
            let heartbeat = send_heartbeat(Arc::clone(queues), *shard, consumers);
            pending.spawn("heartbeat", Box::pin(heartbeat));
            !all.is_empty()
        });
    }
}

/// Returns the messages that consumers have not taken since the previous call.
fn return_stalled(queues: &Arc<Queues>) {
    for consumer in queues.attachments.consumers() {
        let mut credit = consumer.credit();
        let (is_stalled, has_unseen) = (credit.cancel_if_stalled(), credit.has_unseen);
        drop(credit);
        if has_unseen {
            let returning = Arc::clone(queues).return_unseen(consumer, is_stalled);
            queues.node.spawn("unseen leases", returning);
        }
    }
}

/// Sends one heartbeat, and resolves any difference between the leader's consumers and this node's.
async fn send_heartbeat(queues: Arc<Queues>, shard: ShardId, consumers: Vec<Arc<Attachment>>) {
    let stored = consumers.into_iter().filter_map(|consumer| {
        let state = *consumer.state();
        state.is_stored().then(|| (state.key, Arc::downgrade(&consumer)))
    });
    let (stored, sent_at): (Vec<_>, _) = (stored.collect(), Instant::now());
    let digest = stored.iter().fold(0, |digest, (key, _)| digest ^ key);
    let request = call::GatewayHeartbeat(queues.attachments.gateway, digest);
    let response = queues.node.read_shard(shard, request, sent_at + CONFIRMED_FOR).await;
    let Ok((listed, _)) = response else { return };
    let keys: Option<BTreeSet<u64>> =
        listed.as_ref().map(|listed| listed.iter().map(|(_, key)| *key).collect());
    for (key, consumer) in stored {
        let Some(consumer) = consumer.upgrade() else { continue };
        let mut state = consumer.state();
        if let (Phase::Stored(at), true) = (state.phase, state.key == key) {
            state.phase = Phase::Stored(at.max(sent_at));
            state.is_in_doubt |= keys.as_ref().is_some_and(|keys| !keys.contains(&key));
        }
    }
    let Some(listed) = listed else { return };
    let listed = listed.into_iter().map(|(queue, key)| (PartitionId(queue), key));
    let dropped = listed.filter(|(_, key)| !queues.attachments.contains(*key)).collect();
    detach_all(&queues, shard, None, dropped, DetachCause::Lost).await;
}

/// Validates a consumer id. It may be empty unless the queue's settings require one.
pub(crate) fn check_id(consumer: &str, settings: &QueueSettings) -> Result<(), Error> {
    if consumer.len() > CONSUMER_BYTES_MAX {
        let expected = format!("at most {CONSUMER_BYTES_MAX} bytes");
        let value = format!("{} bytes long", consumer.len());
        return Err(Error::invalid("consumer", value, &expected));
    }
    let setting = if settings.exclusive {
        "exclusive"
    } else if settings.single_active_consumer {
        "single_active_consumer"
    } else {
        return Ok(());
    };
    if consumer.is_empty() {
        let expected = format!("a consumer id (required by the queue setting {setting})");
        return Err(Error::invalid("consumer", "empty", &expected));
    }
    Ok(())
}
