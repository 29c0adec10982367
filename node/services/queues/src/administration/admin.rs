//! Queue administration: create, alter, describe, delete and purge.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use kontiki_base::{Code, Error, Kind};
use kontiki_shards::wire::{QueueCounts, call};
use kontiki_shards::{PartitionLocation, boxed};
use kontiki_state::catalog::{AlterTopic, Catalog, Topic, host};
use kontiki_state::queue::{Command, QueueSettings, Reply};
use kontiki_state::rejection::{Rejection, StoreOperation};
use kontiki_storage::id::{Offset, PartitionId, ShardId, TopicId};
use kontiki_topics::{adoption, queue_settings as settings};

use crate::administration::list::MessageBytes;
use crate::consumers::BreakerState;
use crate::counts::{Counts, from_peer};
use crate::lookup::{queue_error, unexpected_reply, unknown_queue};
use crate::state::Queues;
use crate::statistics::trend::Trend;

/// Maximum number of messages that one purge command removes.
const PURGE_BATCH_MAX: u32 = 4_096;
/// The time within which a gateway delivers or returns the messages that it has read ahead.
const READ_AHEAD_WAIT: Duration = Duration::from_millis(300);
/// A queue with fewer available messages than this has not been read ahead from recently.
const READ_AHEAD_BACKLOG_MIN: u64 = 32;

/// A request to create a queue.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Create {
    /// The queue's name; empty: the node generates one.
    pub queue: String,
    /// Settings by name: the queue settings, `message_bytes_max` and `durability`.
    pub settings: BTreeMap<String, String>,
    /// Whether to validate the request without creating the queue.
    pub validate_only: bool,
    /// Whether to succeed if the queue already exists with the same settings.
    pub if_not_exists: bool,
}

/// Cumulative counters of a queue since its creation.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Totals {
    /// Messages stored.
    pub sent: u64,
    /// Deliveries to consumers.
    pub delivered: u64,
    /// Messages acknowledged.
    pub acknowledged: u64,
    /// Leases that expired.
    pub leases_ended: u64,
    /// Messages dropped.
    pub dropped: u64,
    /// Messages moved to another queue.
    pub moved: u64,
    /// Messages removed by a purge.
    pub purged: u64,
    /// Messages discarded by deduplication.
    pub duplicates: u64,
    /// Deliveries that failed: rejected, released as failed, or with an expired lease.
    pub failed: u64,
    /// Sum of the times from a message's last delivery to its acknowledgement.
    pub processing_ms: u64,
    /// Number of acknowledgements in `processing_ms`.
    pub timed: u64,
}

/// The settings and current statistics of a queue.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Description {
    /// The queue's id.
    pub queue_id: u64,
    /// All settings by name.
    pub settings: BTreeMap<String, String>,
    /// Version of the settings: starts at 1 and increases with each change.
    pub settings_version: u64,
    /// Creation time, in milliseconds since 1970.
    pub created_ms: i64,
    /// The numbers of messages and consumers.
    pub counts: Counts,
    /// Bytes of the stored batches.
    pub bytes: u64,
    /// When the oldest message was stored, in milliseconds since 1970, if there is one.
    pub oldest_ms: Option<i64>,
    /// Message counters since the queue was created.
    pub totals: Totals,
    /// The only consumer that gets messages (`single_active_consumer` or `exclusive`).
    pub active_consumer: Option<String>,
    /// State of the circuit breaker.
    pub breaker: BreakerState,
    /// Recent values of the counters, for rates.
    pub trend: Trend,
    /// The size of the messages.
    pub message_bytes: MessageBytes,
    /// The messages that count toward `length_max`, if the leader reported them.
    pub counted_messages: Option<u64>,
    /// The bytes that count toward `bytes_max`, if the leader reported them.
    pub counted_bytes: Option<u64>,
}

/// A queue's entry in the catalog.
struct CatalogQueue {
    topic: Topic,
    queue: Arc<QueueSettings>,
}

impl Queues {
    /// Creates a queue and returns its id (0 with `validate_only`) and name. Once this returns,
    /// every node accepts sends to the queue. `permit` is called to authorize the settings.
    ///
    /// # Errors
    /// Fails if the queue exists, its name or a setting is invalid, a limit is reached, or the
    /// catalog is unavailable.
    pub async fn create_queue(
        self: &Arc<Self>,
        create: Create,
        locator: kontiki_topics::Locator,
        permit: impl FnOnce(&QueueSettings) -> Result<(), Error>,
    ) -> Result<(u64, String), Error> {
        let name = create.queue.clone();
        let defaults = QueueSettings::defaults_at(self.node.feature_level());
        let mut queue = defaults.clone();
        let mut others = BTreeMap::new();
        for (name, value) in &create.settings {
            if settings::is_topic_setting(name) {
                others.insert(name.clone(), value.clone());
            } else {
                settings::set(&mut queue, name, Some(value), &defaults)?;
            }
        }
        if let Ok((_, stored)) = self.queue(&name) {
            let own = adoption::own_settings(&stored);
            let stored = own.as_ref().unwrap_or(&stored);
            settings::keep_implied_backoff(&mut queue, &create.settings, stored);
        } else {
            settings::check_growth(&queue, &create.settings)?;
            queue.backoff.check_floor(self.node.feature_level())?;
        }
        permit(&queue)?;
        check(&create.queue, &queue)?;
        if self.queue(&name).is_err() {
            self.node.catalog.read(|catalog| check_event_store(catalog, &queue))?;
            self.check_dead_letter(queue.dead_letter.as_deref())?;
        }
        let create = kontiki_topics::NewTopic {
            topic: create.queue,
            partitions: 1,
            settings: others,
            validate_only: create.validate_only,
            if_not_exists: create.if_not_exists,
            queue: Some(queue),
        };
        if !create.validate_only && (create.if_not_exists || self.is_closed(&name).await) {
            self.redeclare(&name).await;
        }
        let (id, _) = self.topics.create_located(create, locator).await?;
        Ok((id, name))
    }

    /// Whether a transient queue is in the catalog, although its leader reports it as deleted.
    async fn is_closed(self: &Arc<Self>, name: &str) -> bool {
        self.queue(name).is_ok_and(|(_, settings)| settings.is_transient())
            && self.describe_queue(name).await.is_err_and(|it| it.kind == Kind::NotFound)
    }

    /// Changes a queue's settings and returns all its settings. If a name is in both `set` and
    /// `reset`, `set` wins. `permit` is called with the old and new settings to authorize the
    /// change.
    ///
    /// # Errors
    /// Fails if the queue is unknown, a setting is invalid, the settings were changed concurrently,
    /// or the catalog is unavailable.
    pub async fn alter_queue(
        self: &Arc<Self>,
        name: &str,
        set: BTreeMap<String, String>,
        reset: Vec<String>,
        validate_only: bool,
        permit: impl FnOnce(&QueueSettings, &QueueSettings) -> Result<(), Error>,
    ) -> Result<BTreeMap<String, String>, Error> {
        let deadline = self.node.default_deadline();
        let CatalogQueue { topic, queue } = self.catalog_queue(name).await?;
        let defaults = QueueSettings::defaults_at(self.node.feature_level());
        let mut changed = QueueSettings::clone(&queue);
        let (mut others, mut reset_others) = (BTreeMap::new(), Vec::new());
        for name in reset {
            if settings::is_topic_setting(&name) {
                reset_others.push(name);
            } else {
                settings::set(&mut changed, &name, None, &defaults)?;
            }
        }
        for (name, value) in &set {
            if settings::is_topic_setting(name) {
                others.insert(name.clone(), value.clone());
            } else {
                settings::set(&mut changed, name, Some(value), &defaults)?;
            }
        }
        // A queue that was adopted at an earlier level has nothing to spare at its next change.
        changed.is_adopted = adoption::own_settings(&changed).is_some()
            && (queue.is_adopted || adoption::own_settings(&queue).is_none());
        permit(&queue, &changed)?;
        check(name, &changed)?;
        if changed.backoff != queue.backoff {
            settings::check_growth(&changed, &set)?;
            changed.backoff.check_floor(self.node.feature_level())?;
        }
        if dead_letter_target(&changed) != dead_letter_target(&queue) {
            self.node.catalog.read(|catalog| check_event_store(catalog, &changed))?;
        }
        if changed.dead_letter != queue.dead_letter {
            self.check_dead_letter(changed.dead_letter.as_deref())?;
        }
        let alter = AlterTopic {
            topic: topic.topic,
            set: kontiki_topics::settings::parse(&others)?,
            reset: kontiki_topics::settings::parse_names(&reset_others)?,
            // The command overwrites all queue settings, so make it fail if they have changed since
            // they were read.
            settings_version: Some(topic.settings_version),
            validate_only,
            queue: Some(changed.clone()),
        };
        let done = self.topics.apply_alter(name, alter, deadline).await?;
        Ok(settings::show_all(&done.unwrap_or_else(|| topic.settings()), &changed))
    }

    /// Returns a queue's settings and statistics.
    #[boxed]
    pub async fn describe_queue(self: &Arc<Self>, name: &str) -> Result<Description, Error> {
        let CatalogQueue { topic, queue } = self.catalog_queue(name).await?;
        let at = topic.partitions.first().ok_or_else(|| unknown_queue(name))?;
        let counts = self.queue_counts(name, at.partition, at.shard).await?;
        let [sent, delivered, acknowledged, leases_ended, dropped, moved, purged, duplicates] =
            counts.totals;
        let [failed, processing_ms, timed] = counts.processing;
        let (trend, message_bytes) = (Trend::of(&counts), MessageBytes::of(&counts));
        let mut breaker = BreakerState::from_number(counts.consumers.breaker);
        if breaker == BreakerState::Off && queue.breaker().is_some() {
            // A new leader creates the circuit breaker at the first receive. Until then, report it
            // as closed.
            breaker = BreakerState::Closed;
        }
        Ok(Description {
            counts: from_peer(&counts),
            active_consumer: counts.consumers.active,
            breaker,
            trend,
            message_bytes,
            counted_messages: counts.limit_usage.map(|[messages, _]| messages),
            counted_bytes: counts.limit_usage.map(|[_, bytes]| bytes),
            queue_id: topic.topic.0,
            settings: settings::show_all(&topic.settings(), &queue),
            settings_version: topic.settings_version,
            created_ms: topic.created_ms,
            bytes: counts.bytes,
            oldest_ms: (counts.oldest_ms > 0).then_some(counts.oldest_ms),
            totals: Totals {
                sent,
                delivered,
                acknowledged,
                leases_ended,
                dropped,
                moved,
                purged,
                duplicates,
                failed,
                processing_ms,
                timed,
            },
        })
    }

    /// Deletes a queue and its messages; on return, the name can be reused. Messages that are
    /// already being moved to another queue still arrive there.
    #[boxed]
    pub async fn delete_queue(self: &Arc<Self>, name: &str) -> Result<(), Error> {
        self.delete_queue_by_id(self.catalog_queue(name).await?.topic.topic, name).await
    }

    /// Like [`delete_queue`](Self::delete_queue), but spares a later queue of the same name.
    #[boxed]
    pub async fn delete_queue_by_id(&self, id: TopicId, name: &str) -> Result<(), Error> {
        let deleted = self.topics.delete_by_id(id, name, self.node.default_deadline()).await;
        deleted
            .map_err(|error| if error.kind == Kind::NotFound { unknown_queue(name) } else { error })
    }

    /// Removes the available, scheduled and kept messages, and the dead letters whose target is
    /// missing or refuses them. Leased messages stay, unless `purge_scope` includes them. Returns
    /// the number removed. With `includes_read_ahead`, it also waits for the leased messages that
    /// gateways have buffered, and removes those they return.
    ///
    /// # Errors
    /// Unknown queue, or timeout; after a timeout, some messages may have been removed.
    #[boxed]
    pub async fn purge_queue(
        self: &Arc<Self>,
        name: &str,
        includes_read_ahead: bool,
    ) -> Result<u64, Error> {
        let (location, settings) = self.queue(name)?;
        if settings.purge_interval_ms > 0 {
            self.begin_purge(location).await.map_err(|error| queue_error(name, error))?;
        }
        let counts = self.queue_counts(name, location.partition, location.shard).await?;
        let before = Offset(counts.end_offset);
        let mut awaits_buffers = includes_read_ahead
            && settings.allows_read_ahead()
            && counts.leased > 0
            && counts.available >= READ_AHEAD_BACKLOG_MIN;
        let mut all = 0;
        loop {
            let (queue, started) = (location.partition, tokio::time::Instant::now());
            let command = Command::Purge { queue, before, limit: PURGE_BATCH_MAX };
            let deadline = self.node.default_deadline();
            let reply = self.node.call_queue(location.shard, command, Vec::new(), deadline).await;
            let reply = reply.map_err(|error| queue_error(name, error))?;
            let Reply::Purged { removed, more } = reply else {
                return Err(unexpected_reply(&reply));
            };
            all += removed;
            if !more {
                if !std::mem::take(&mut awaits_buffers) {
                    break;
                }
                // The messages also travel to their gateway and back.
                tokio::time::sleep(READ_AHEAD_WAIT + started.elapsed()).await;
            }
        }
        let mut has_more = counts.moving > 0;
        while has_more {
            let request = call::PurgeRefused(location.partition.0, before.0);
            let result = self.node.read_partition(location, request, self.node.default_deadline());
            let ((removed, more), _) = result.await.map_err(|error| queue_error(name, error))?;
            (all, has_more) = (all + removed, more);
        }
        Ok(all)
    }

    async fn begin_purge(&self, location: PartitionLocation) -> Result<(), Error> {
        let command = Command::BeginPurge { queue: location.partition };
        let deadline = self.node.default_deadline();
        let reply = self.node.call_queue(location.shard, command, Vec::new(), deadline).await?;
        let Reply::PurgeTurn { wait_ms } = reply else { return Err(unexpected_reply(&reply)) };
        if wait_ms == 0 {
            return Ok(());
        }
        let detail =
            format!("queue was purged less than purge_interval_ms ago: retry after {wait_ms} ms");
        let retry_after_ms = u32::try_from(wait_ms).unwrap_or(u32::MAX);
        Err(Error { retry_after_ms, ..Error::new(Kind::Conflict, Code::PURGE_TOO_SOON, detail) })
    }

    async fn catalog_queue(self: &Arc<Self>, name: &str) -> Result<CatalogQueue, Error> {
        let known =
            self.node.with_current_topic(name, self.node.default_deadline(), Topic::clone).await;
        let topic = known.map_err(|error| queue_error(name, error))?;
        match topic.queue.clone() {
            Some(queue) => Ok(CatalogQueue { topic, queue }),
            // The name belongs to a topic. Call `queue` to get the "not a queue" error for it.
            None => Err(self.queue(name).err().unwrap_or_else(|| unknown_queue(name))),
        }
    }
}

impl Queues {
    /// Fails if the dead-letter target is a topic rather than a queue. An unknown name is allowed,
    /// because the queue may be created later.
    fn check_dead_letter(&self, target: Option<&str>) -> Result<(), Error> {
        match target.map(|target| self.queue(target)) {
            Some(Err(error)) if error.code == Code::NOT_A_QUEUE => {
                Err(error.about("setting dead_letter"))
            }
            Some(_) | None => Ok(()),
        }
    }

    /// Requests a queue's message counts from its leader.
    pub(crate) async fn queue_counts(
        self: &Arc<Self>,
        name: &str,
        queue: PartitionId,
        shard: ShardId,
    ) -> Result<QueueCounts, Error> {
        let counts = self.follow_counts(queue, shard, self.node.default_deadline()).await;
        counts.map_err(|error| queue_error(name, error))
    }

    /// Reads a queue's counts from its current shard, and waits for the end of a move's pause.
    pub async fn follow_counts(
        &self,
        queue: PartitionId,
        shard: ShardId,
        deadline: tokio::time::Instant,
    ) -> Result<QueueCounts, Error> {
        loop {
            let (shard, request) = (self.node.shard_of(queue, shard), call::Queues(vec![queue.0]));
            let (mut parts, _) = self.node.read_shard(shard, request, deadline).await?;
            let part = parts.pop().ok_or_else(|| Error::internal("empty queue counts response"))?;
            let counts: Result<QueueCounts, Error> = part.into();
            if !counts.as_ref().is_err_and(Error::is_moved) || !self.node.await_move(deadline).await
            {
                return counts;
            }
        }
    }
}

/// Validates the settings of a queue against `catalog`, without changing anything.
///
/// # Errors
/// A setting is invalid, or the dead-letter target cannot accept dead letters.
pub fn check_settings(catalog: &Catalog, name: &str, queue: &QueueSettings) -> Result<(), Error> {
    check(name, queue)?;
    check_event_store(catalog, queue)?;
    match queue.dead_letter.as_deref().map(|target| crate::lookup::find(catalog, target)) {
        Some(Err(error)) if error.code == Code::NOT_A_QUEUE => {
            Err(error.about("setting dead_letter"))
        }
        Some(_) | None => Ok(()),
    }
}

fn check(name: &str, queue: &QueueSettings) -> Result<(), Error> {
    queue.validate()?;
    if queue.dead_letter.as_deref() == Some(name) && !queue.rejected_may_return {
        let expected = "another queue (dead letters would loop)";
        return Err(Error::invalid("setting dead_letter", name, expected));
    }
    Ok(())
}

/// Returns the name that all dead letters go to: directly, or through the default exchange of an
/// AMQP virtual host, which also reaches topics.
fn dead_letter_target(queue: &QueueSettings) -> Option<String> {
    queue.dead_letter.clone().or_else(|| {
        let virtual_host = host::of_default_exchange(queue.dead_letter_exchange.as_deref()?)?;
        Some(host::native(&virtual_host, queue.dead_letter_routing_key.as_deref()?).into_owned())
    })
}

/// Fails if a queue's dead letters would go to an event store.
fn check_event_store(catalog: &Catalog, queue: &QueueSettings) -> Result<(), Error> {
    let Some(target) = dead_letter_target(queue) else { return Ok(()) };
    if catalog.amqp_topic(&target).is_some_and(|topic| topic.settings().event_store) {
        let refusal = Error::from(Rejection::IsAnEventStore(StoreOperation::Route));
        return Err(refusal.about(format_args!("dead-letter target {target:?}")));
    }
    Ok(())
}
