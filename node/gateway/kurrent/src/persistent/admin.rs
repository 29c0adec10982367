//! Creates, updates and deletes persistent subscriptions, and replays their parked events.
//!
//! Creating or deleting the feed is the step that takes effect. Queues are created before it and
//! deleted after it. Their names are random, so those that an interrupted call leaves behind block
//! nothing; a later call for the same subscription deletes them.

use std::collections::BTreeMap;

use kontiki_broker::access::{Kind as Resource, Right};
use kontiki_broker::events::request::EventFilter;
use kontiki_broker::feeds::BY_CORRELATION_LABEL;
use kontiki_broker::queues::Create;
use kontiki_broker::{Error, Kind, Session};
use tonic::Status;

use super::key::Key;
use super::settings::{Settings, Start, Strategy};
use super::subscription::{self, Definition, Subscription, VERSION_LABEL};
use super::{offsets, parked, replay};
use crate::error::{status, unsupported};

/// The settings of every subscription's queue.
const QUEUE_SETTINGS: [(&str, &str); 6] = [
    // The feed pauses at these limits, so a subscription from the start does not copy the store.
    ("length_max", "20000"),
    ("bytes_max", "268435456"),
    // The largest limit that a store can have.
    ("message_bytes_max", "67108864"),
    // An event that returns because its consumer has disconnected uses up no retry.
    ("attempts_counted", "failures"),
    // A retried event is delivered before the later ones.
    ("backoff_base_ms", "0"),
    // The consumers of a failed node count toward the maximum for this long.
    ("consumer_timeout_ms", "15000"),
];
/// The age from which a queue without a feed cannot belong to a call that is still running.
const ORPHAN_AGE_MS: i64 = 600_000;

/// One client's changes to the subscriptions of a store.
pub(super) struct Admin {
    pub(super) session: Session,
    pub(super) store: String,
}

impl Admin {
    pub(super) async fn create(
        self,
        key: Key,
        settings: Settings,
        events: EventFilter,
    ) -> Result<(), Status> {
        if parked::is_parked(key.source_name()) {
            let feature = "persistent subscriptions to a parked stream";
            return Err(unsupported(feature, "use a catch-up subscription"));
        }
        if !self.generations(&key).await.map_err(status)?.is_empty() {
            return Err(key.exists());
        }
        let start_offset = self.first_offset(&key, settings.start).await?;
        let queue = self.queue_name(&key);
        let (parked, revision_min) = (format!("{queue}.parked"), revision_min(&key, &settings));
        let queues = vec![new_queue(&parked, BTreeMap::new())];
        let definition =
            Definition { key, settings, version: 0, parked, revision_min, has_checkpoint: false };
        let new = Subscription { definition, generation: 0, queue, events, start_offset };
        Box::pin(self.install(&new, queues)).await.map_err(|error| {
            if error.kind == Kind::Exists { new.key().exists() } else { status(error) }
        })?;
        // The subscription exists, even if this client may not delete leftover queues.
        let _ = Box::pin(self.remove(new.key(), &[], Some(&new))).await;
        Ok(())
    }

    /// Changes the settings. As in KurrentDB, a new start has no effect once there is a checkpoint.
    /// Before that, an earlier start adds events, and a later one skips none.
    pub(super) async fn update(self, key: Key, settings: Settings) -> Result<(), Status> {
        let mut obsolete = self.generations(&key).await.map_err(status)?;
        let mut old = obsolete.pop().ok_or_else(|| key.not_found())?;
        old.definition.has_checkpoint =
            Box::pin(self.has_checkpoint(&old)).await.map_err(status)?;
        let restart = Box::pin(self.restart_offset(&old, &settings)).await?;
        let mut new = old.clone();
        new.definition.version = old.definition.version.saturating_add(1);
        let ignores_start =
            old.definition.has_checkpoint && settings.start != old.definition.settings.start;
        if !old.definition.has_checkpoint {
            new.definition.revision_min =
                old.definition.revision_min.min(revision_min(&key, &settings));
        }
        new.definition.settings = settings;
        if let Some(offset) = restart {
            Box::pin(self.restart(&mut new, offset)).await?;
            obsolete.push(old);
        } else {
            Box::pin(self.alter(&new)).await.map_err(status)?;
        }
        if ignores_start {
            tracing::warn!(
                subscription = ?key.description(),
                "the new start of a persistent subscription has no effect, because it has a \
                 checkpoint; to rewind it, delete it and create it again"
            );
        }
        // A replay that started during the update moves its events into a replaced queue.
        loop {
            let offset = Box::pin(self.oldest_replaced(&obsolete)).await.map_err(status)?;
            if offset >= new.start_offset {
                break;
            }
            obsolete.push(new.clone());
            Box::pin(self.restart(&mut new, offset)).await?;
        }
        Box::pin(self.remove(&key, &obsolete, Some(&new))).await.map_err(status)
    }

    pub(super) async fn delete(self, key: Key) -> Result<(), Status> {
        let all = self.generations(&key).await.map_err(status)?;
        if !all.is_empty() {
            return Box::pin(self.remove(&key, &all, None)).await.map_err(status);
        }
        // An interrupted deletion can leave queues. To a client without rights on the feed, those
        // of an existing subscription would look the same.
        let (client, feed) = (self.session.client(), format!("{}0", key.prefix(&self.store)));
        let allowed = |right| client.allowed(right, Resource::Subscription, &feed);
        if allowed(Right::Describe) && allowed(Right::Delete) {
            let _ = Box::pin(self.remove(&key, &[], None)).await;
        }
        Err(key.not_found())
    }

    /// Starts to move parked events back to the queue, unless a replay is running.
    pub(super) async fn replay(self, key: Key, limit: Option<i64>) -> Result<(), Status> {
        let found = subscription::find(&self.session, &self.store, &key).await?;
        let max = match limit {
            Some(..=0) => return Ok(()),
            Some(limit) => limit.unsigned_abs(),
            None => 0,
        };
        Box::pin(replay::start(&self.session, found, max)).await.map_err(status)
    }

    async fn generations(&self, key: &Key) -> Result<Vec<Subscription>, Error> {
        subscription::generations(&self.session, &self.store, key).await
    }

    async fn first_offset(&self, key: &Key, start: Start) -> Result<u64, Status> {
        Box::pin(offsets::first(&self.session, &self.store, key, start)).await.map_err(status)
    }

    fn queue_name(&self, key: &Key) -> String {
        let unique = self.session.unique_name();
        format!("{}q{}", key.prefix(&self.store), &unique[unique.len().saturating_sub(8)..])
    }

    /// Whether a consumer has acknowledged or parked an event.
    async fn has_checkpoint(&self, subscription: &Subscription) -> Result<bool, Error> {
        let Definition { key, revision_min, has_checkpoint, .. } = &subscription.definition;
        if *has_checkpoint {
            return Ok(true);
        }
        // The gateway itself acknowledges the events before a start that is not reached yet.
        if let Some(stream) = key.stored_stream()
            && self.session.describe_stream(&self.store, stream).await?.count <= *revision_min
        {
            return Ok(false);
        }
        let queue = self.session.describe_queue(&subscription.queue).await?;
        let has_parked = queue.totals.moved + queue.counts.moving > 0;
        // It also acknowledges the events that pass a projection's filter but have no link.
        if let Some(projection) = key.projection()
            && !has_parked
            && queue.totals.acknowledged > 0
        {
            let (session, store) = (&self.session, &self.store);
            return Box::pin(offsets::has_settled_link(session, store, subscription, projection))
                .await;
        }
        Ok(has_parked || queue.totals.acknowledged > 0)
    }

    /// Returns the start of the next generation, if the new settings need one.
    async fn restart_offset(
        &self,
        old: &Subscription,
        settings: &Settings,
    ) -> Result<Option<u64>, Status> {
        let Definition { key, settings: before, parked, has_checkpoint, .. } = &old.definition;
        let changes_order =
            settings.strategy != before.strategy && (settings.is_pinned() || before.is_pinned());
        let changes_start = !has_checkpoint && settings.start != before.start;
        let requested = if changes_start {
            self.first_offset(key, settings.start).await?
        } else if changes_order {
            u64::MAX
        } else {
            return Ok(None);
        };
        // An event that a replay moves into the old queue after it is examined would be lost.
        let replays = self.session.redrives(parked).await.map_err(status)?;
        let is_replaying = replays.iter().any(|replay| replay.status.is_active())
            || self.session.describe_queue(parked).await.map_err(status)?.counts.moving > 0;
        if is_replaying {
            return Err(Status::failed_precondition(
                "parked events are being replayed: consume them before changing the subscription's \
                 start, or its strategy to or from Pinned",
            ));
        }
        let unsettled = offsets::unsettled(&self.session, &self.store, old);
        let unsettled = Box::pin(unsettled).await.map_err(status)?;
        // Until they notice the update, the consumers of the old queue discard the events below
        // the old minimum.
        let lowers_minimum =
            changes_start && revision_min(key, settings) < old.definition.revision_min;
        let restarts = changes_order || lowers_minimum || requested < unsettled;
        Ok(restarts.then_some(requested.min(unsettled)))
    }

    /// Installs the generation after `current`, which starts at `offset`.
    async fn restart(&self, current: &mut Subscription, offset: u64) -> Result<(), Status> {
        current.generation = current.generation.saturating_add(1);
        (current.queue, current.start_offset) = (self.queue_name(current.key()), offset);
        Box::pin(self.install(current, Vec::new())).await.map_err(|error| {
            if error.kind == Kind::Exists {
                return Status::aborted("the subscription was updated concurrently: retry");
            }
            status(error)
        })
    }

    /// Returns the offset of the oldest event that is in the queue of an `obsolete` generation, or
    /// that a replay may still move there; `u64::MAX` if there is none.
    async fn oldest_replaced(&self, obsolete: &[Subscription]) -> Result<u64, Error> {
        let (session, mut oldest) = (&self.session, u64::MAX);
        for old in obsolete {
            let parked = &old.definition.parked;
            let mut replays = session.redrives(parked).await?;
            replays.retain(|replay| replay.target.as_ref() == Some(&old.queue));
            let is_replaying = replays.iter().any(|replay| replay.status.is_active())
                || (!replays.is_empty() && session.describe_queue(parked).await?.counts.moving > 0);
            // The parked queue is first, so that an event that moves meanwhile is found in one.
            if is_replaying {
                oldest = oldest.min(offsets::oldest(session, &self.store, parked, true).await?);
            }
            match offsets::oldest(session, &self.store, &old.queue, false).await {
                Ok(offset) => oldest = oldest.min(offset),
                Err(error) => allow_missing(Err(error))?,
            }
        }
        Ok(oldest)
    }

    /// Creates `queues`, and then the queue and the feed of a new generation.
    async fn install(&self, new: &Subscription, mut queues: Vec<Create>) -> Result<(), Error> {
        queues.push(new_queue(&new.queue, queue_settings(&new.definition)));
        let created = Box::pin(async {
            for queue in &queues {
                self.session.create_queue(queue.clone()).await?;
            }
            self.session.create_topic_feed(new.feed(&self.store)).await
        });
        let Err(error) = created.await else { return Ok(()) };
        // After an unknown outcome, the feed may still appear.
        if error.kind != Kind::Unknown
            && let Ok(all) = self.generations(new.key()).await
            && !all.iter().any(|it| it.uses(&new.queue))
        {
            for queue in &queues {
                // The queue may not have been created.
                let _ = self.session.delete_queue(&queue.queue).await;
            }
        }
        Err(error)
    }

    /// Changes the current generation. The queue is last, because its change disconnects the
    /// consumers, which must then find the new label.
    async fn alter(&self, new: &Subscription) -> Result<(), Error> {
        let feed = new.feed(&self.store);
        self.session.set_feed_label(&feed.name, feed.label).await?;
        let settings = changeable_settings(&new.definition);
        self.session.alter_queue(&new.queue, settings, Vec::new(), false).await.map(drop)
    }

    /// Deletes the `obsolete` generations and any leftover queues, except the queues of `current`.
    /// The oldest feed is first, so that an interruption does not make it current again.
    async fn remove(
        &self,
        key: &Key,
        obsolete: &[Subscription],
        current: Option<&Subscription>,
    ) -> Result<(), Error> {
        for subscription in obsolete {
            let feed = subscription.feed_name(&self.store);
            allow_missing(self.session.delete_managed_subscription(&feed).await)?;
        }
        for queue in self.session.queue_infos(&key.prefix(&self.store), "", 0)? {
            let is_current = current.is_some_and(|it| it.uses(&queue.name));
            let is_old = self.session.time_ms().saturating_sub(queue.created_ms) >= ORPHAN_AGE_MS;
            if !is_current && (is_old || obsolete.iter().any(|it| it.uses(&queue.name))) {
                allow_missing(self.session.delete_queue(&queue.name).await)?;
            }
        }
        Ok(())
    }
}

fn allow_missing(deleted: Result<(), Error>) -> Result<(), Error> {
    deleted.or_else(|error| if error.kind == Kind::NotFound { Ok(()) } else { Err(error) })
}

fn revision_min(key: &Key, settings: &Settings) -> u64 {
    match settings.start {
        Start::At(revision) if key.stored_stream().is_some() => revision,
        Start::At(_) | Start::End => 0,
    }
}

fn new_queue(name: &str, settings: BTreeMap<String, String>) -> Create {
    Create { queue: name.to_owned(), settings, validate_only: false, if_not_exists: false }
}

fn changeable_settings(definition: &Definition) -> BTreeMap<String, String> {
    let mut settings = definition.settings.delivery();
    settings.insert(format!("label.{VERSION_LABEL}"), definition.version.to_string());
    settings
}

fn queue_settings(definition: &Definition) -> BTreeMap<String, String> {
    let mut settings = changeable_settings(definition);
    settings.extend(QUEUE_SETTINGS.map(|(name, value)| (name.to_owned(), value.to_owned())));
    settings.insert("fifo".to_owned(), definition.settings.is_pinned().to_string());
    if definition.settings.strategy == Strategy::PinnedByCorrelation {
        settings.insert(format!("label.{BY_CORRELATION_LABEL}"), "true".to_owned());
    }
    settings.insert("dead_letter".to_owned(), definition.parked.clone());
    settings
}

#[cfg(test)]
mod tests;
