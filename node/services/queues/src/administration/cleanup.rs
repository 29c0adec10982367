//! Background task for the queues that this node leads: evicts timed-out consumers and deletes
//! unused queues (`exclusive`, `auto_delete`, `expires_ms`).
//!
//! Only queues with these settings are checked. To find them, the task scans the catalog after it
//! or a shard's leader changes, at most once per [`SCAN_INTERVAL`]. It checks a queue when a
//! timeout may have passed, or when the queue's consumers change.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::stream::{self, StreamExt as _};
use kontiki_raft::Shard;
use kontiki_shards::leader_read::ReadContext;
use kontiki_state::catalog::{Catalog, CatalogVersion};
use kontiki_state::grace::Limit;
use kontiki_state::queue::{ConsumerChange, read as rows};
use kontiki_storage::id::{PartitionId, ShardId};
use tokio::time::Instant;

use crate::consumers::change::submit;
use crate::consumers::{ConsumerTracker, DeleteReason};
use crate::limits::{CATALOG_TIMEOUT, PROPOSALS_MAX};
use crate::state::Queues;

/// Interval between two rounds of queue cleanup, unless a check is due sooner.
const ROUND_INTERVAL: Duration = Duration::from_millis(500);
/// Minimum interval between two rounds.
const ROUND_INTERVAL_MIN: Duration = Duration::from_millis(20);
/// Maximum time between two checks of whether a queue is unused. It also limits how long a deleted
/// queue stays in the schedule.
const SWEEP_MAX: Duration = Duration::from_secs(60);
/// Minimum interval between two catalog scans.
const SCAN_INTERVAL: Duration = Duration::from_secs(2);
/// Interval for freeing the in-memory state of queues that no longer need it.
const PRUNE_INTERVAL: Duration = Duration::from_secs(10);

/// Key of the queue metadata entry that records whether an `auto_delete` queue has had a consumer.
/// If the entry is missing, a queue that has delivered a message is assumed to have had one. It
/// applies only to an old queue that stores no consumers yet.
pub const CONSUMED_LABEL: &str = "kontiki.consumed";

/// The time at which each queue is next checked for timed-out consumers and for being unused.
#[derive(Default)]
struct Sweeps {
    by_queue: BTreeMap<PartitionId, Instant>,
    by_time: BTreeSet<(Instant, PartitionId)>,
}

impl Sweeps {
    fn set(&mut self, queue: PartitionId, at: Instant) {
        if let Some(before) = self.by_queue.insert(queue, at) {
            self.by_time.remove(&(before, queue));
        }
        self.by_time.insert((at, queue));
    }

    /// Waits until the next round is due.
    async fn wait(&self, queues: &Queues) {
        let latest = Instant::now() + ROUND_INTERVAL;
        let until = self.by_time.first().map_or(latest, |(at, _)| latest.min(*at));
        tokio::time::sleep(ROUND_INTERVAL_MIN).await;
        let _ = tokio::time::timeout_at(until, queues.consumers.expiring_woken()).await;
    }

    /// Removes from the schedule and returns the queues to check now: those that are due, plus
    /// those in `woken`, which asked for a check.
    fn take(&mut self, mut woken: BTreeSet<PartitionId>, now: Instant) -> BTreeSet<PartitionId> {
        let due = self.by_time.iter().take_while(|(at, _)| *at <= now);
        woken.extend(due.map(|(_, queue)| *queue));
        for queue in &woken {
            if let Some(at) = self.by_queue.remove(queue) {
                self.by_time.remove(&(at, *queue));
            }
        }
        woken
    }
}

pub(crate) async fn run(queues: &Arc<Queues>) {
    let mut sweeps = Sweeps::default();
    let mut found: Option<(CatalogVersion, BTreeMap<ShardId, u64>)> = None;
    let mut pruned: Option<CatalogVersion> = None;
    let (mut scan_at, mut prune_at) = (Instant::now(), Instant::now() + PRUNE_INTERVAL);
    loop {
        sweeps.wait(queues).await;
        let shards: BTreeMap<ShardId, Shard> =
            queues.node.led_shards().into_iter().map(|shard| (shard.id(), shard)).collect();
        let now = Instant::now();
        let terms: BTreeMap<ShardId, u64> =
            shards.iter().map(|(id, shard)| (*id, shard.role().term)).collect();
        found.take_if(|(_, known)| *known != terms);
        let version = queues.node.catalog.read(Catalog::version);
        let since = found.as_ref().map(|(version, _)| *version);
        if now >= scan_at && since != Some(version) {
            scan_catalog(queues, since, &terms);
            found = Some((version, terms));
            scan_at = now + SCAN_INTERVAL;
        }
        // Collect the needed catalog changes and make them after this loop, so that a slow catalog
        // does not delay checking the other queues.
        let mut expired = Vec::new();
        for queue in sweeps.take(queues.consumers.take_woken(), now) {
            let Some(known) = queues.consumers.tracker(queue).filter(|known| known.is_watched())
            else {
                continue;
            };
            let Some(shard) = shards.get(&known.shard()) else { continue };
            expired.extend(sweep(queues, shard, queue, &known));
            let at = known.lock().next_sweep(now).min(now + SWEEP_MAX);
            // A check that is due again at once waits for something other than a timeout.
            sweeps.set(queue, if at > now { at } else { now + ROUND_INTERVAL });
        }
        let deleted = stream::iter(expired).map(|unused| delete(queues, unused));
        deleted.buffer_unordered(PROPOSALS_MAX).collect::<()>().await;
        if now >= prune_at {
            queues.consumers.prune(|shard| shards.contains_key(&shard));
            if pruned.replace(version) != Some(version) {
                prune_deleted(queues);
            }
            prune_at = now + PRUNE_INTERVAL;
        }
    }
}

/// Frees the memory that this node has for deleted queues.
fn prune_deleted(queues: &Queues) {
    let mut gone = queues.consumers.queues();
    queues.node.catalog.read(|catalog| {
        gone.retain(|queue| catalog.is_purged(*queue));
        queues.traffic.retain(|queue| catalog.topic(queue).is_some());
        queues.metrics.queue.dead_letters.retain(|queue| !catalog.is_purged(queue));
    });
    for queue in gone {
        queues.consumers.remove(queue);
    }
}

/// Finds the queues that changed after catalog version `since`, applies their settings, and
/// schedules a check of whether each is unused.
fn scan_catalog(
    queues: &Arc<Queues>,
    since: Option<CatalogVersion>,
    terms: &BTreeMap<ShardId, u64>,
) {
    let changed: Vec<_> = queues.node.catalog.read(|catalog| {
        let topics = catalog.topics_changed_since(since).into_iter();
        let some = topics.filter(|topic| topic.is_active()).filter_map(|topic| {
            let settings = topic.queue.as_ref()?;
            let at = topic.partitions.first()?;
            terms.get(&at.shard).map(|term| (at.partition, at.shard, *term, settings.clone()))
        });
        some.collect()
    });
    for (queue, shard, term, settings) in changed {
        let is_watched = || queues.consumers.tracker(queue).is_some_and(|known| known.is_watched());
        if settings.is_transient() || is_watched() {
            let known = queues.consumers.get_or_create(queue, shard, term);
            known.apply_settings(&mut known.lock_term(term), &settings);
            known.wake();
        }
    }
}

/// Evicts a queue's timed-out consumers. Returns the queue if it is unused and must be deleted.
fn sweep(
    queues: &Queues,
    shard: &Shard,
    queue: PartitionId,
    known: &ConsumerTracker,
) -> Option<Unused> {
    let ((view, space), term, now) = (shard.view(), shard.role().term, Instant::now());
    let state = rows::queue(view.as_ref(), space, queue).ok()??;
    let (time_ms, label) = (shard.time_ms(), consumed_label(queues, queue));
    let reason = known.lock_term(term).sweep(now, time_ms, &state, label)?;
    let is_spared =
        matches!(reason, DeleteReason::Unused) && state.spared.is_some_and(|it| it.keeps_queue);
    if is_spared || is_in_grace(shard, queue, reason).unwrap_or(true) {
        return None;
    }
    Some(Unused { queue, reason, shard: shard.clone(), term, revision: state.consumers.revision })
}

/// Whether a grace period, or the restore that will begin one, postpones a queue's deletion.
fn is_in_grace(
    shard: &Shard,
    queue: PartitionId,
    reason: DeleteReason,
) -> Result<bool, kontiki_storage::Error> {
    let ((view, space), now_ms) = (shard.view(), shard.time_ms());
    if kontiki_state::shard::is_restoring(view.as_ref(), space)? {
        return Ok(true);
    }
    let state = kontiki_state::partition::read::partition(view.as_ref(), space, queue)?;
    Ok(state.is_some_and(|it| match reason {
        DeleteReason::Unused => it.grace(Limit::Unused, now_ms).is_some(),
        DeleteReason::LastConsumerLeft => it.spares(Limit::Unused, it.first_base_offset, now_ms),
        DeleteReason::OwnerLeft => false,
    }))
}

/// Returns whether the queue has had a consumer, according to its [`CONSUMED_LABEL`] metadata
/// entry.
fn consumed_label(queues: &Queues, queue: PartitionId) -> Option<bool> {
    queues.queue_settings(queue)?.labels.get(CONSUMED_LABEL)?.parse().ok()
}

/// A queue that this node found unused while it led `shard` in `term`.
struct Unused {
    queue: PartitionId,
    reason: DeleteReason,
    shard: Shard,
    term: u64,
    /// The revision of the queue's stored consumers.
    revision: u64,
}

async fn delete(queues: &Queues, unused: Unused) {
    let Unused { queue, reason, shard, term, revision } = unused;
    // The queue's settings may have just changed.
    if queues.queue_settings(queue).is_some_and(|settings| !settings.is_transient()) {
        return;
    }
    let started = Instant::now();
    let deadline = started + CATALOG_TIMEOUT;
    let decided = async {
        // The catalog accepts the deletion from any node, and a deposed leader does not know the
        // requests that its successor has served.
        let reading = ReadContext { node: &queues.node, replica: &shard, deadline, started };
        reading.confirm_term(term).await?;
        let close =
            ConsumerChange::Close { if_unused: true, if_empty: false, revision: Some(revision) };
        submit(&shard, queue, close, deadline).await.map(drop)
    };
    match decided.await {
        Ok(()) => _ = queues.delete_unused(queue, reason.text()).await,
        Err(error) => tracing::debug!(%queue, %error, "did not delete an unused queue"),
    }
}

#[cfg(test)]
mod tests {
    use kontiki_state::queue::QueueSettings;

    use super::*;
    use crate::consumers::Consumers;

    #[test]
    fn an_idle_queue_is_swept_once_per_consumer_timeout() {
        let (consumers, mut sweeps) = (Consumers::default(), Sweeps::default());
        let settings = QueueSettings {
            auto_delete: true,
            consumer_timeout_ms: Some(10_000),
            ..QueueSettings::default()
        };
        let (start, mut swept) = (Instant::now(), 0);
        for queue in 0..100 {
            let known = consumers.get_or_create(PartitionId(queue), ShardId(1), 1);
            let mut registry = known.lock();
            known.apply_settings(&mut registry, &settings);
            registry.register(start, &Arc::from("idle")).unwrap();
        }
        for round in 0..40 {
            let now = start + ROUND_INTERVAL * round;
            for queue in sweeps.take(consumers.take_woken(), now) {
                swept += 1;
                sweeps.set(queue, consumers.tracker(queue).unwrap().lock().next_sweep(now));
            }
        }
        assert_eq!(swept, 200);
        consumers.tracker(PartitionId(7)).unwrap().wake();
        assert_eq!(sweeps.take(consumers.take_woken(), start), [PartitionId(7)].into());
        assert_eq!((sweeps.by_queue.len(), sweeps.by_time.len()), (99, 99));
    }
}
