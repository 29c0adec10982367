//! Makes queues, changes them, looks at them, empties them.

use std::collections::BTreeMap;
use std::sync::Arc;

use kontiki_shards::wire::{QueueCounts, Request, Response};
use kontiki_shards::{Code, Error, Kind, Place};
use kontiki_state::catalog::{AlterTopic, Topic};
use kontiki_state::queue::{Command, QueueSettings, Reply};
use kontiki_storage::id::{Offset, PartitionId, ShardId};
use kontiki_topics::queue_settings as settings;

use crate::breaker::BreakerState;
use crate::lookup::of_queue;
use crate::lookup::{misunderstood, unknown};
use crate::state::Queues;

/// Messages that one command of a purge removes.
const PURGED_AT_ONCE: u32 = 4_096;

/// A queue to be created.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Create {
    /// Its name; empty: the node makes one.
    pub queue: String,
    /// Settings by name: those of queues, and `message_bytes_max` and `durability`.
    pub settings: BTreeMap<String, String>,
    /// Only check.
    pub validate_only: bool,
    /// Succeed where it exists with the same settings.
    pub if_not_exists: bool,
}

/// How many messages came and went since a queue was made.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Totals {
    /// Stored.
    pub sent: u64,
    /// Delivered.
    pub delivered: u64,
    /// Acknowledged.
    pub acknowledged: u64,
    /// Leases that ended by themselves.
    pub leases_ended: u64,
    /// Dropped.
    pub dropped: u64,
    /// Moved to another queue.
    pub moved: u64,
    /// Purged.
    pub purged: u64,
    /// Sends that were repetitions.
    pub duplicates: u64,
}

/// A queue, as it is.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Description {
    /// Its id.
    pub queue_id: u64,
    /// All settings by name.
    pub settings: BTreeMap<String, String>,
    /// How often they were changed, from 1.
    pub settings_version: u64,
    /// When it was created, in milliseconds since 1970.
    pub created_ms: i64,
    /// Messages that can be received now.
    pub available: u64,
    /// Messages that consumers have.
    pub leased: u64,
    /// Messages that wait for a time.
    pub scheduled: u64,
    /// Messages on their way to another queue.
    pub moving: u64,
    /// Bytes of the stored batches.
    pub bytes: u64,
    /// When the oldest message was stored, in milliseconds since 1970, if there is one.
    pub oldest_ms: Option<i64>,
    /// What came and went.
    pub totals: Totals,
    /// Consumers that are there, as the leader knows: those that wait, or did lately.
    pub consumers: u32,
    /// The one that gets messages, where the settings want only one.
    pub active_consumer: Option<String>,
    /// Whether the queue delivers.
    pub breaker: BreakerState,
}

/// What is in the catalog of a queue.
struct Known {
    topic: Topic,
    queue: Arc<QueueSettings>,
}

impl Queues {
    /// Creates a queue; when it returns, any node can be asked to send to it. Returns its id (0
    /// where it was only checked) and its name. `permit` may refuse its settings.
    ///
    /// # Errors
    /// It exists, a name or setting that can't be, a limit, or the catalog can't be asked.
    pub async fn create_queue(
        self: &Arc<Self>,
        create: Create,
        permit: impl FnOnce(&QueueSettings) -> Result<(), Error>,
    ) -> Result<(u64, String), Error> {
        let name = create.queue.clone();
        let defaults = QueueSettings::of_new(self.node.feature_level());
        let mut queue = defaults.clone();
        let mut others = BTreeMap::new();
        for (name, value) in create.settings {
            if settings::is_of_topic(&name) {
                others.insert(name, value);
            } else {
                settings::set(&mut queue, &name, Some(&value), &defaults)?;
            }
        }
        permit(&queue)?;
        check(&create.queue, &queue)?;
        if self.queue(&name).is_err() {
            self.takes_dead_letters(queue.dead_letter.as_deref())?;
        }
        let create = kontiki_topics::Create {
            topic: create.queue,
            partitions: 1,
            settings: others,
            validate_only: create.validate_only,
            if_not_exists: create.if_not_exists,
            queue: Some(queue),
        };
        let (again, checked) = (create.if_not_exists, create.validate_only);
        let (id, _) = self.topics.create_topic(create).await?;
        if again && !checked {
            self.declared(&name).await;
        }
        Ok((id, name))
    }

    /// Changes settings; returns all of them. One that is both reset and set is set. `permit` gets
    /// the old and new settings, so that no concurrent change evades it.
    ///
    /// # Errors
    /// No such queue, a setting that can't be, somebody else changed it meanwhile, or the catalog
    /// can't be asked.
    pub async fn alter_queue(
        self: &Arc<Self>,
        name: &str,
        set: BTreeMap<String, String>,
        reset: Vec<String>,
        validate_only: bool,
        permit: impl FnOnce(&QueueSettings, &QueueSettings) -> Result<(), Error>,
    ) -> Result<BTreeMap<String, String>, Error> {
        let deadline = self.node.default_deadline();
        let Known { topic, queue } = self.known_queue(name).await?;
        let defaults = QueueSettings::of_new(self.node.feature_level());
        let mut changed = QueueSettings::clone(&queue);
        let (mut others, mut reset_others) = (BTreeMap::new(), Vec::new());
        for name in reset {
            if settings::is_of_topic(&name) {
                reset_others.push(name);
            } else {
                settings::set(&mut changed, &name, None, &defaults)?;
            }
        }
        for (name, value) in set {
            if settings::is_of_topic(&name) {
                others.insert(name, value);
            } else {
                settings::set(&mut changed, &name, Some(&value), &defaults)?;
            }
        }
        permit(&queue, &changed)?;
        check(name, &changed)?;
        changed.check_level(self.node.feature_level())?;
        if changed.dead_letter != queue.dead_letter {
            self.takes_dead_letters(changed.dead_letter.as_deref())?;
        }
        let alter = AlterTopic {
            topic: topic.topic,
            set: kontiki_topics::settings::parse(&others)?,
            reset: kontiki_topics::settings::parse_names(&reset_others)?,
            // What is set is all of the queue's settings: those that this was computed from.
            settings_version: Some(topic.settings_version),
            validate_only,
            queue: Some(changed.clone()),
        };
        let done = self.topics.change(name, alter, deadline).await?;
        Ok(settings::show_all(&done.unwrap_or_else(|| topic.settings()), &changed))
    }

    /// Settings and counts.
    ///
    /// # Errors
    /// No such queue, or its leader doesn't answer in time.
    pub async fn describe_queue(self: &Arc<Self>, name: &str) -> Result<Description, Error> {
        let Known { topic, queue } = self.known_queue(name).await?;
        let at = topic.partitions.first().ok_or_else(|| unknown(name))?;
        let counts = self.queue_counts(name, at.partition, at.shard).await?;
        let [sent, delivered, acknowledged, leases_ended, dropped, moved, purged, duplicates] =
            counts.totals;
        let known = counts.consumers;
        let number = known.as_ref().map_or(0, |known| known.breaker);
        let mut breaker = BreakerState::from_number(number);
        if breaker == BreakerState::Off && queue.breaker().is_some() {
            // Nobody has received since the leader leads.
            breaker = BreakerState::Closed;
        }
        Ok(Description {
            consumers: known.as_ref().map_or(0, |known| known.count),
            active_consumer: known.and_then(|known| known.active),
            breaker,
            queue_id: topic.topic.0,
            settings: settings::show_all(&topic.settings(), &queue),
            settings_version: topic.settings_version,
            created_ms: topic.created_ms,
            available: counts.available,
            leased: counts.leased,
            scheduled: counts.scheduled,
            moving: counts.moving,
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
            },
        })
    }

    /// Deletes a queue with its messages; when it returns, its name is free. Messages that it
    /// has given up are still moved to their targets.
    ///
    /// # Errors
    /// No such queue, or the catalog can't be asked.
    pub async fn delete_queue(self: &Arc<Self>, name: &str) -> Result<(), Error> {
        let id = self.known_queue(name).await?.topic.topic;
        let deleted = self.topics.delete_of(id, name, self.node.default_deadline()).await;
        deleted.map_err(|error| if error.kind == Kind::NotFound { unknown(name) } else { error })
    }

    /// Removes the messages that wait in a queue now, scheduled ones included; those in flight
    /// stay, unless `purge_scope` says otherwise. Returns how many were removed.
    ///
    /// # Errors
    /// No such queue, or its leader doesn't answer in time: then some may have been removed.
    pub async fn purge_queue(self: &Arc<Self>, name: &str) -> Result<u64, Error> {
        let (place, settings) = self.queue(name)?;
        if settings.purge_interval_ms > 0 {
            self.begin_purge(place).await.map_err(|error| of_queue(name, error))?;
        }
        let counts = self.queue_counts(name, place.partition, place.shard).await?;
        let before = Offset(counts.end_offset);
        let mut all = 0;
        loop {
            let queue = place.partition;
            let command = Command::Purge { queue, before, limit: PURGED_AT_ONCE };
            let deadline = self.node.default_deadline();
            let reply = self.node.ask_queue(place.shard, command, Vec::new(), deadline).await;
            let reply = reply.map_err(|error| of_queue(name, error))?;
            let Reply::Purged { removed, more } = reply else { return Err(misunderstood(&reply)) };
            all += removed;
            if !more {
                return Ok(all);
            }
        }
    }

    async fn begin_purge(&self, place: Place) -> Result<(), Error> {
        let command = Command::BeginPurge { queue: place.partition };
        let deadline = self.node.default_deadline();
        let reply = self.node.ask_queue(place.shard, command, Vec::new(), deadline).await?;
        let Reply::PurgeTurn { wait_ms } = reply else { return Err(misunderstood(&reply)) };
        if wait_ms == 0 {
            return Ok(());
        }
        let detail =
            format!("it was purged less than purge_interval_ms ago: try again in {wait_ms} ms");
        let retry_after_ms = u32::try_from(wait_ms).unwrap_or(u32::MAX);
        Err(Error { retry_after_ms, ..Error::new(Kind::Conflict, Code::PURGE_TOO_SOON, detail) })
    }

    async fn known_queue(self: &Arc<Self>, name: &str) -> Result<Known, Error> {
        let known = self.node.known_topic(name, self.node.default_deadline(), Topic::clone).await;
        let topic = known.map_err(|error| of_queue(name, error))?;
        match topic.queue.clone() {
            Some(queue) => Ok(Known { topic, queue }),
            // Says that it is no queue.
            None => Err(self.queue(name).err().unwrap_or_else(|| unknown(name))),
        }
    }
}

impl Queues {
    /// Refuses a topic as a dead-letter queue: messages for it would wait for ever. What doesn't
    /// exist may be created later.
    fn takes_dead_letters(&self, target: Option<&str>) -> Result<(), Error> {
        match target.map(|target| self.queue(target)) {
            Some(Err(error)) if error.code == Code::NOT_A_QUEUE => {
                Err(error.about("setting dead_letter"))
            }
            Some(_) | None => Ok(()),
        }
    }

    /// How many messages of a queue are where, as its leader says.
    pub(super) async fn queue_counts(
        self: &Arc<Self>,
        name: &str,
        queue: PartitionId,
        shard: ShardId,
    ) -> Result<QueueCounts, Error> {
        let request = Request::Queues(vec![queue.0]);
        let answer = self.node.read_shard(shard, request, self.node.default_deadline()).await;
        let (response, _) = answer.map_err(|error| of_queue(name, error))?;
        let Response::Queues(mut parts) = response else {
            return Err(Error::internal("a count was answered with something else"));
        };
        let part = parts.pop().ok_or_else(|| Error::internal("a count is missing"))?;
        let counts: Result<QueueCounts, Error> = part.into();
        counts.map_err(|error| of_queue(name, error))
    }
}

fn check(name: &str, queue: &QueueSettings) -> Result<(), Error> {
    queue.validate()?;
    if queue.dead_letter.as_deref() == Some(name) && !queue.rejected_may_return {
        let expected = "the name of another queue: what can't be delivered would come back";
        return Err(Error::invalid("setting dead_letter", name, expected));
    }
    Ok(())
}
