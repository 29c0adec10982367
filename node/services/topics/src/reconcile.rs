//! Reconciles the shards that this node leads with the catalog: creates missing partitions, updates
//! their settings, removes the partitions of deleted topics, and raises each shard to the cluster's
//! feature level.
//!
//! The request that creates or changes a topic normally does this itself; the reconciler completes
//! interrupted changes. Memory: about 40 bytes per partition that this node leads.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;

use futures_util::stream::{self, StreamExt as _};
use kontiki_raft::Shard;
use kontiki_state::catalog::{self, Catalog, CatalogVersion, FeatureLevel};
use kontiki_state::partition::{self, read};
use kontiki_state::queue::QueueSettings;
use kontiki_state::settings::Settings;
use kontiki_storage::id::{PartitionId, ShardId, TopicId};
use tokio::time::Instant;

use kontiki_shards::{Error, Node, leads, sound};

use crate::drain::{self, Drains, Next};
use crate::{AT_ONCE, forget};

/// Interval between full comparisons, which run even if no change was seen.
const ALL_AGAIN: Duration = Duration::from_secs(300);

pub(crate) async fn run(node: &Arc<Node>, drains: &Drains) {
    let mut reconciler = Reconciler::default();
    loop {
        tokio::time::sleep(Duration::from_millis(node.options.timers.topics_check_ms)).await;
        reconciler.check(node, drains).await;
    }
}

/// Caches which partitions are known to match the catalog.
#[derive(Debug, Default)]
struct Reconciler {
    /// The catalog version at the last comparison, if that left nothing to do except polling
    /// draining queues. While `terms` is unchanged, only topics changed since then are compared.
    settled: Option<CatalogVersion>,
    terms: BTreeMap<ShardId, u64>,
    /// The confirmed settings version of each partition, by shard.
    known: HashMap<ShardId, HashMap<PartitionId, u64>>,
    /// Shards that have no markers of deleted partitions to remove.
    unmarked: BTreeSet<ShardId>,
    all_again: Option<Instant>,
}

/// The state that a partition should have according to the catalog.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Wanted {
    /// The partition exists, with settings of this version.
    Live { settings_version: u64 },
    /// All rows of the partition are removed.
    Gone,
}

#[derive(Debug, Clone, Copy)]
struct Item {
    topic: TopicId,
    partition: PartitionId,
    wanted: Wanted,
}

impl Reconciler {
    async fn check(&mut self, node: &Arc<Node>, drains: &Drains) {
        let shards = node.led();
        let term = |shard: &Shard| (shard.id(), shard.role().term);
        let terms: BTreeMap<ShardId, u64> = shards.iter().map(term).collect();
        let now = Instant::now();
        if self.all_again.is_none_or(|at| at <= now) {
            self.all_again = Some(now + ALL_AGAIN);
            self.known.clear();
            self.unmarked.clear();
            self.settled = None;
        }
        // Drop the cached state of shards whose term changed: another leader may have modified
        // them.
        let is_same = |id: &ShardId| terms.get(id).is_some_and(|t| self.terms.get(id) == Some(t));
        self.known.retain(|id, _| is_same(id));
        self.unmarked.retain(is_same);
        drains.retain(is_same);
        let since = self.settled.take().filter(|_| self.terms == terms);
        self.terms = terms;
        for shard in &shards {
            self.known.entry(shard.id()).or_default();
        }
        let (version, next_partition, mut changed) = node.catalog.look(|catalog| {
            (catalog.version(), catalog.next_partition(), unsettled(catalog, since, &self.known))
        });
        let mut settled = true;
        for shard in &shards {
            let waiting = drains.poll(node, shard.id());
            let mut items = changed.remove(&shard.id()).unwrap_or_default();
            items.retain(|item| !drains.is_waiting(shard.id(), item.partition));
            items.extend(node.catalog.look(|catalog| draining(catalog, &waiting)));
            if since != Some(version) {
                settled &= follow(node, shard).await;
            }
            settled &= self.bring(node, shard, drains, &items).await;
            let floor = self.first_missing(shard.id(), &items).unwrap_or(next_partition);
            if node.is_at(FeatureLevel::FORGET_DELETED)
                && !self.unmarked.contains(&shard.id())
                && forget::markers(node, shard, floor).await
                && floor == next_partition
            {
                self.unmarked.insert(shard.id());
            }
        }
        self.settled = settled.then_some(version);
    }

    /// Returns the lowest partition id that may still have to be created. Active partitions that
    /// are not in `items` are known to exist.
    fn first_missing(&self, shard: ShardId, items: &[Item]) -> Option<PartitionId> {
        let exists =
            |id: &PartitionId| self.known.get(&shard).is_some_and(|it| it.contains_key(id));
        let live = items.iter().filter(|item| item.wanted != Wanted::Gone);
        live.map(|item| item.partition).filter(|id| !exists(id)).min()
    }

    /// Reconciles partitions of one shard. Returns whether each is now up to date or draining.
    async fn bring(
        &mut self,
        node: &Arc<Node>,
        shard: &Shard,
        drains: &Drains,
        items: &[Item],
    ) -> bool {
        let known = self.known.entry(shard.id()).or_default();
        let mut settled = true;
        let mut purged: BTreeMap<TopicId, Vec<PartitionId>> = BTreeMap::new();
        for some in items.chunks(node.options.timers.partitions_at_once) {
            let done = stream::iter(some.to_vec())
                .map(|item| async move { (item, bring_one(node, shard, drains, item).await) });
            let mut done = done.buffer_unordered(AT_ONCE);
            while let Some((item, done)) = done.next().await {
                match (done, item.wanted) {
                    (true, Wanted::Live { settings_version }) => {
                        known.insert(item.partition, settings_version);
                    }
                    (true, Wanted::Gone) => {
                        known.remove(&item.partition);
                        purged.entry(item.topic).or_default().push(item.partition);
                    }
                    (false, _) => settled &= drains.is_waiting(shard.id(), item.partition),
                }
            }
        }
        if !purged.is_empty() {
            self.unmarked.remove(&shard.id());
        }
        let reports = stream::iter(purged).map(|(topic, partitions)| async move {
            let command = catalog::Command::PartitionsPurged { topic, partitions };
            (topic, node.ask_catalog(command, node.default_deadline()).await)
        });
        let mut reports = reports.buffer_unordered(AT_ONCE);
        while let Some((topic, reported)) = reports.next().await {
            if let Err(error) = reported {
                tracing::debug!(%topic, %error, "failed to report purged partitions; will retry");
                settled = false;
            }
        }
        settled
    }
}

/// Raises a shard to the cluster's feature level. Returns whether the shard is at that level.
async fn follow(node: &Arc<Node>, shard: &Shard) -> bool {
    let Some(level) = node.shard_level() else { return true };
    let (view, space) = shard.view();
    let known = read::level(view.as_ref(), space);
    drop(view);
    match sound(shard, known).await {
        None => false,
        Some(known) if known >= level => true,
        Some(_) => {
            let done = node.ask_in_time(shard.id(), partition::Command::Follow { level }).await;
            if let Err(error) = &done {
                tracing::debug!(shard = %shard.id(), %error, "failed to raise the feature level; \
                     will retry");
            }
            done.is_ok()
        }
    }
}

/// Returns, for each shard in `known`, the partitions to reconcile because of catalog changes after
/// `since`.
fn unsettled(
    catalog: &Catalog,
    since: Option<CatalogVersion>,
    known: &HashMap<ShardId, HashMap<PartitionId, u64>>,
) -> BTreeMap<ShardId, Vec<Item>> {
    let mut items: BTreeMap<ShardId, Vec<Item>> = BTreeMap::new();
    for topic in catalog.topics_changed_since(since) {
        let wanted = if topic.is_active() {
            Wanted::Live { settings_version: topic.settings_version }
        } else {
            Wanted::Gone
        };
        for place in &topic.partitions {
            let Some(known) = known.get(&place.shard) else { continue };
            let so = match wanted {
                Wanted::Live { settings_version } => {
                    known.get(&place.partition).is_some_and(|known| *known >= settings_version)
                }
                Wanted::Gone => false,
            };
            if !so {
                let item = Item { topic: topic.topic, partition: place.partition, wanted };
                items.entry(place.shard).or_default().push(item);
            }
        }
    }
    items
}

/// Returns the items for draining queues, without scanning all topics.
fn draining(catalog: &Catalog, queues: &[PartitionId]) -> Vec<Item> {
    let item = |&partition: &PartitionId| {
        Some(Item { topic: catalog.partition(partition)?.topic, partition, wanted: Wanted::Gone })
    };
    queues.iter().filter_map(item).collect()
}

/// Reconciles one partition. Returns whether it now matches the catalog.
async fn bring_one(node: &Arc<Node>, shard: &Shard, drains: &Drains, item: Item) -> bool {
    let done = match item.wanted {
        Wanted::Live { settings_version } => make(node, shard, item, settings_version).await,
        Wanted::Gone => purge(node, shard, drains, item.partition).await,
    };
    done.unwrap_or_else(|error| {
        let (shard, partition) = (shard.id(), item.partition);
        tracing::debug!(%shard, %partition, %error, "failed to reconcile a partition; will retry");
        false
    })
}

async fn make(
    node: &Arc<Node>,
    shard: &Shard,
    item: Item,
    settings_version: u64,
) -> Result<bool, Error> {
    let (view, space) = shard.view();
    let found = read::partition(view.as_ref(), space, item.partition);
    drop(view);
    let Some(found) = sound(shard, found).await else { return Ok(false) };
    let Some((settings, queue)) = settings(node, item.topic, settings_version) else {
        return Ok(false);
    };
    let partition = item.partition;
    let command = match found {
        Some(state) if !state.is_live() => {
            tracing::warn!(%partition, "partition is deleted, but its topic is still active");
            return Ok(true);
        }
        Some(state) if state.settings_version >= settings_version => return Ok(true),
        Some(_) => {
            partition::Command::UpdateSettings { partition, settings, settings_version, queue }
        }
        None => partition::Command::CreatePartition {
            partition,
            topic: item.topic,
            settings,
            settings_version,
            queue,
            level: node.shard_level(),
        },
    };
    node.ask_in_time(shard.id(), command).await.map(|_| true)
}

/// Returns the settings of a topic if they still have this version.
fn settings(
    node: &Arc<Node>,
    topic: TopicId,
    version: u64,
) -> Option<(Settings, Option<QueueSettings>)> {
    node.catalog.look(|catalog| {
        let topic = catalog.topic(topic).filter(|topic| topic.is_active());
        let topic = topic.filter(|topic| topic.settings_version == version);
        topic.map(|topic| {
            (topic.settings(), topic.queue.as_deref().cloned().map(QueueSettings::without_labels))
        })
    })
}

/// Removes a partition's rows in batches, once it has no messages in transit. Returns whether all
/// are removed.
async fn purge(
    node: &Arc<Node>,
    shard: &Shard,
    drains: &Drains,
    partition: PartitionId,
) -> Result<bool, Error> {
    match sound(shard, drains.next(node, shard, partition)).await {
        None | Some(Next::Wait) => return Ok(false),
        Some(Next::Discard(messages)) => drains.discard(node, shard, partition, messages).await?,
        Some(Next::Done) => return Ok(true),
        Some(Next::Delete) => {}
    }
    while leads(shard) {
        let reply = node.ask_in_time(shard.id(), drain::command(node, partition)).await?;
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
