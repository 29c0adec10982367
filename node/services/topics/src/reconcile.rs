//! Reconciles the shards that this node leads with the catalog: creates missing partitions, updates
//! their settings, removes the partitions of deleted topics, and raises each shard to the cluster's
//! feature level.
//!
//! The request that creates or changes a topic normally does this itself; the reconciler completes
//! interrupted changes. Memory: about 40 bytes per partition that this node leads.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;

use futures_util::stream::{self, StreamExt as _, TryStreamExt as _};
use kontiki_raft::Shard;
use kontiki_state::catalog::{self, Catalog, CatalogVersion, FeatureLevel, PartitionPlacement};
use kontiki_state::partition::{self, read};
use kontiki_state::queue::QueueSettings;
use kontiki_state::settings::Settings;
use kontiki_storage::id::{PartitionId, ShardId, TopicId};
use tokio::time::Instant;

use kontiki_base::{Error, Kind};
use kontiki_shards::{Node, boxed, check_corruption, is_ready_leader};

use crate::drain::{self, DrainStep, Drains};
use crate::{CONCURRENT_PROPOSALS, cleanup, has_settings};

/// Interval between full comparisons, which run even if no change was seen.
const FULL_SCAN_INTERVAL: Duration = Duration::from_secs(300);

pub(crate) async fn run(node: &Arc<Node>, drains: &Drains) {
    let mut reconciler = Reconciler::default();
    loop {
        tokio::time::sleep(Duration::from_millis(node.options.timers.topics_check_ms)).await;
        reconciler.check(node, drains).await;
    }
}

/// Sends the catalog's settings to each queue that may lack them, on all shards. Unlike the
/// reconciler, this raises no shard, and creates no partition, because that would raise its shard.
///
/// # Errors
/// A shard is unavailable.
#[boxed]
pub async fn update_queue_settings(node: &Arc<Node>) -> Result<(), Error> {
    let queues = node.catalog.read(|catalog| {
        let queues = catalog.active_topics().filter(|topic| topic.queue.is_some());
        Vec::from_iter(queues.flat_map(|queue| {
            queue.partitions.iter().map(move |at| (queue.topic, *at, queue.settings_version))
        }))
    });
    let updates = queues.into_iter().map(|(id, at, version)| update_queue(node, id, at, version));
    let mut updates = stream::iter(updates).buffer_unordered(CONCURRENT_PROPOSALS);
    while updates.try_next().await?.is_some() {}
    Ok(())
}

async fn update_queue(
    node: &Arc<Node>,
    topic: TopicId,
    at: PartitionPlacement,
    settings_version: u64,
) -> Result<(), Error> {
    if has_settings(node, at, settings_version) {
        return Ok(());
    }
    let Some((settings, queue)) = settings(node, topic, settings_version) else { return Ok(()) };
    let PartitionPlacement { partition, shard } = at;
    let command =
        partition::Command::UpdateSettings { partition, settings, settings_version, queue };
    match node.call_partitions_default(shard, command).await {
        // A missing partition has no messages, and a retry would not change the other refusals.
        Err(error) if matches!(error.kind, Kind::NotFound | Kind::Invalid) => Ok(()),
        Err(error) if !error.is_restoring() => Err(error.about(format_args!("shard {shard}"))),
        Ok(_) | Err(_) => Ok(()),
    }
}

/// Caches which partitions are known to match the catalog.
#[derive(Debug, Default)]
struct Reconciler {
    /// The catalog version up to which all changes have been applied to the shards. Only later
    /// changes need checking, until a shard's Raft term changes.
    settled: Option<CatalogVersion>,
    terms: BTreeMap<ShardId, u64>,
    /// The settings version that each partition is known to have applied, by shard.
    known: HashMap<ShardId, HashMap<PartitionId, u64>>,
    /// Shards that are known to have no leftover rows of deleted partitions.
    without_markers: BTreeSet<ShardId>,
    next_full_scan: Option<Instant>,
    /// The feature level of the last full scan. A new level can need more of the settings.
    level: Option<FeatureLevel>,
}

/// The state that a partition should have according to the catalog.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum DesiredState {
    /// The partition exists, with settings of this version.
    Live { settings_version: u64 },
    /// All rows of the partition are removed.
    Deleted,
}

#[derive(Debug, Clone, Copy)]
struct ReconcileItem {
    topic: TopicId,
    partition: PartitionId,
    desired: DesiredState,
}

impl Reconciler {
    async fn check(&mut self, node: &Arc<Node>, drains: &Drains) {
        let shards = node.led_shards();
        let term = |shard: &Shard| (shard.id(), shard.role().term);
        let terms: BTreeMap<ShardId, u64> = shards.iter().map(term).collect();
        let now = Instant::now();
        let level = Some(node.feature_level());
        if self.next_full_scan.is_none_or(|at| at <= now) || self.level != level {
            self.level = level;
            self.next_full_scan = Some(now + FULL_SCAN_INTERVAL);
            self.known.clear();
            self.without_markers.clear();
            self.settled = None;
        }
        // Drop the cached state of shards whose term changed: another leader may have modified
        // them.
        let is_same = |id: &ShardId| terms.get(id).is_some_and(|t| self.terms.get(id) == Some(t));
        self.known.retain(|id, _| is_same(id));
        self.without_markers.retain(is_same);
        drains.retain(is_same);
        let since = self.settled.take().filter(|_| self.terms == terms);
        self.terms = terms;
        for shard in &shards {
            self.known.entry(shard.id()).or_default();
        }
        let (version, next_partition, mut changed) = node.catalog.read(|catalog| {
            (
                catalog.version(),
                catalog.next_partition(),
                pending_items(catalog, since, &self.known),
            )
        });
        let mut settled = true;
        for shard in &shards {
            let waiting = drains.poll(node, shard, self.terms[&shard.id()]).await;
            let mut items = changed.remove(&shard.id()).unwrap_or_default();
            items.retain(|item| !drains.is_tracked(shard.id(), item.partition));
            items.extend(node.catalog.read(|catalog| draining(catalog, &waiting)));
            // A shard below the cluster's level would ignore a part of the settings.
            if since != Some(version) && !raise_feature_level(node, shard).await {
                (settled, self.level) = (false, None);
            }
            settled &= self.reconcile_shard(node, shard, drains, &items).await;
            let floor = self.first_missing(shard.id(), &items).unwrap_or(next_partition);
            if !self.without_markers.contains(&shard.id())
                && cleanup::remove_markers(node, shard, floor).await
                && floor == next_partition
            {
                self.without_markers.insert(shard.id());
            }
        }
        self.settled = settled.then_some(version);
    }

    /// Returns the lowest id of a partition in `items` that may still have to be created on
    /// `shard`.
    fn first_missing(&self, shard: ShardId, items: &[ReconcileItem]) -> Option<PartitionId> {
        let exists =
            |id: &PartitionId| self.known.get(&shard).is_some_and(|it| it.contains_key(id));
        let live = items.iter().filter(|item| item.desired != DesiredState::Deleted);
        live.map(|item| item.partition).filter(|id| !exists(id)).min()
    }

    /// Makes partitions of one shard match the catalog. Returns whether all now do, ignoring
    /// deleted queues that are still moving messages to other queues.
    async fn reconcile_shard(
        &mut self,
        node: &Arc<Node>,
        shard: &Shard,
        drains: &Drains,
        items: &[ReconcileItem],
    ) -> bool {
        let known = self.known.entry(shard.id()).or_default();
        let mut settled = true;
        let mut purged: BTreeMap<TopicId, Vec<PartitionId>> = BTreeMap::new();
        for chunk in items.chunks(node.options.timers.partitions_at_once) {
            let done = stream::iter(chunk.to_vec()).map(|item| async move {
                (item, reconcile_partition(node, shard, drains, item).await)
            });
            let mut done = done.buffer_unordered(CONCURRENT_PROPOSALS);
            while let Some((item, done)) = done.next().await {
                match (done, item.desired) {
                    (true, DesiredState::Live { settings_version }) => {
                        known.insert(item.partition, settings_version);
                    }
                    (true, DesiredState::Deleted) if is_moving(node, item.partition) => {
                        settled = false
                    }
                    (true, DesiredState::Deleted) => {
                        known.remove(&item.partition);
                        purged.entry(item.topic).or_default().push(item.partition);
                    }
                    (false, _) => settled &= drains.is_tracked(shard.id(), item.partition),
                }
            }
        }
        if !purged.is_empty() {
            self.without_markers.remove(&shard.id());
        }
        let reports = stream::iter(purged).map(|(topic, partitions)| async move {
            let command = catalog::Command::PartitionsPurged { topic, partitions };
            (topic, node.call_catalog(command, node.default_deadline()).await)
        });
        let mut reports = reports.buffer_unordered(CONCURRENT_PROPOSALS);
        while let Some((topic, reported)) = reports.next().await {
            if let Err(error) = reported {
                tracing::debug!(%topic, %error, "failed to report purged partitions; retrying");
                settled = false;
            }
        }
        settled
    }
}

/// Whether a partition has an unfinished move, so that the catalog would refuse to forget it.
fn is_moving(node: &Node, partition: PartitionId) -> bool {
    node.catalog.read(|it| it.partition_move(partition).is_some_and(|last| !last.is_finished()))
}

/// Raises a shard to the cluster's feature level. Returns whether the shard is at that level.
async fn raise_feature_level(node: &Arc<Node>, shard: &Shard) -> bool {
    let level = node.feature_level();
    let (view, space) = shard.view();
    let known = read::level(view.as_ref(), space);
    drop(view);
    match check_corruption(shard, known).await {
        None => false,
        Some(known) if known >= level => true,
        Some(_) => {
            let done = node
                .call_partitions_default(shard.id(), partition::Command::RaiseLevel { level })
                .await;
            if let Err(error) = &done {
                tracing::debug!(shard = %shard.id(), %error, "failed to raise the feature level; \
                     retrying");
            }
            done.is_ok()
        }
    }
}

/// Returns the partitions whose topics changed after catalog version `since`, by shard. Only the
/// shards in `known` are included.
fn pending_items(
    catalog: &Catalog,
    since: Option<CatalogVersion>,
    known: &HashMap<ShardId, HashMap<PartitionId, u64>>,
) -> BTreeMap<ShardId, Vec<ReconcileItem>> {
    let mut items: BTreeMap<ShardId, Vec<ReconcileItem>> = BTreeMap::new();
    for topic in catalog.topics_changed_since(since) {
        let desired = if topic.is_active() {
            DesiredState::Live { settings_version: topic.settings_version }
        } else {
            DesiredState::Deleted
        };
        for placement in &topic.partitions {
            let Some(known) = known.get(&placement.shard) else { continue };
            let is_current = match desired {
                DesiredState::Live { settings_version } => {
                    known.get(&placement.partition).is_some_and(|known| *known >= settings_version)
                }
                DesiredState::Deleted => false,
            };
            if !is_current {
                let item =
                    ReconcileItem { topic: topic.topic, partition: placement.partition, desired };
                items.entry(placement.shard).or_default().push(item);
            }
        }
    }
    items
}

/// Returns the work items that delete `queues`. These queues were deleted while still moving
/// messages to other queues.
fn draining(catalog: &Catalog, queues: &[PartitionId]) -> Vec<ReconcileItem> {
    let item = |&partition: &PartitionId| {
        Some(ReconcileItem {
            topic: catalog.partition(partition)?.topic,
            partition,
            desired: DesiredState::Deleted,
        })
    };
    queues.iter().filter_map(item).collect()
}

/// Reconciles one partition. Returns whether it now matches the catalog.
async fn reconcile_partition(
    node: &Arc<Node>,
    shard: &Shard,
    drains: &Drains,
    item: ReconcileItem,
) -> bool {
    let done = match item.desired {
        DesiredState::Live { settings_version } => {
            create_or_update(node, shard, item, settings_version).await
        }
        DesiredState::Deleted => purge(node, shard, drains, item.partition).await,
    };
    done.unwrap_or_else(|error| {
        let (shard, partition) = (shard.id(), item.partition);
        tracing::debug!(%shard, %partition, %error, "failed to reconcile a partition; retrying");
        false
    })
}

async fn create_or_update(
    node: &Arc<Node>,
    shard: &Shard,
    item: ReconcileItem,
    settings_version: u64,
) -> Result<bool, Error> {
    let (view, space) = shard.view();
    let found = read::partition(view.as_ref(), space, item.partition);
    drop(view);
    let Some(found) = check_corruption(shard, found).await else { return Ok(false) };
    let Some((settings, queue)) = settings(node, item.topic, settings_version) else {
        return Ok(false);
    };
    let partition = item.partition;
    let stored = found.as_ref().and_then(|state| state.kind.queue());
    let lacks_labels = node.supports(FeatureLevel::KEPT_MESSAGES)
        && stored.zip(queue.as_ref()).is_some_and(|(stored, new)| stored.lacks_labels_of(new));
    let command = match found {
        Some(state) if state.is_moving() => return Ok(false),
        Some(state) if !state.is_live() => {
            tracing::warn!(%partition, "partition is deleted, but its topic is still active");
            return Ok(true);
        }
        Some(state) if state.settings_version >= settings_version && !lacks_labels => {
            return Ok(true);
        }
        Some(_) => {
            partition::Command::UpdateSettings { partition, settings, settings_version, queue }
        }
        None => partition::Command::CreatePartition {
            partition,
            topic: item.topic,
            settings,
            settings_version,
            queue,
            level: Some(node.feature_level()),
        },
    };
    node.call_partitions_default(shard.id(), command).await.map(|_| true)
}

/// Returns the settings of a topic if they still have this version.
fn settings(
    node: &Arc<Node>,
    topic: TopicId,
    version: u64,
) -> Option<(Settings, Option<QueueSettings>)> {
    node.catalog.read(|catalog| {
        let topic = catalog.topic(topic).filter(|topic| topic.is_active());
        let topic = topic.filter(|topic| topic.settings_version == version);
        topic.map(|topic| {
            (topic.settings(), topic.queue.as_deref().cloned().map(QueueSettings::for_shard))
        })
    })
}

/// Removes a deleted partition's rows in batches, once none of its messages is still moving to
/// another queue. Returns whether all rows are removed.
async fn purge(
    node: &Arc<Node>,
    shard: &Shard,
    drains: &Drains,
    partition: PartitionId,
) -> Result<bool, Error> {
    // This pass may have begun before a restore, which can bring a partition with the same id.
    let is_active = |it: &Catalog| Some(it.topic(it.partition(partition)?.topic)?.is_active());
    if node.catalog.read(|it| it.is_restoring() || is_active(it) == Some(true)) {
        return Ok(false);
    }
    match check_corruption(shard, drains.next_step(node, shard, partition)).await {
        None | Some(DrainStep::Wait) => return Ok(false),
        Some(DrainStep::Discard(messages)) => {
            drains.discard(node, shard, partition, messages).await?
        }
        Some(DrainStep::Done) => return Ok(true),
        Some(DrainStep::Delete) => {}
    }
    while is_ready_leader(shard) {
        let reply =
            node.call_partitions_default(shard.id(), drain::command(node, partition)).await?;
        if reply == partition::Reply::Draining {
            return Ok(false);
        }
        let partition::Reply::PartitionDeleted { remaining } = reply else {
            return Err(Error::internal(format!(
                "unexpected reply to a partition purge: {reply:?}"
            )));
        };
        if remaining == 0 {
            return Ok(true);
        }
    }
    Ok(false)
}
