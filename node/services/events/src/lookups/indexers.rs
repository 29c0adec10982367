//! Runs an indexer for each partition with lookups that this node leads.

use std::collections::BTreeMap;
use std::panic::resume_unwind;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use kontiki_raft::Shard;
use kontiki_shards::Node;
use kontiki_state::catalog::{Catalog, CatalogVersion, PartitionPlacement, Topic};
use kontiki_storage::id::{PartitionId, TopicId};
use tokio::sync::Semaphore;
use tokio::task::{AbortHandle, JoinError, JoinSet};

use crate::lookups::indexer::Indexer;
use crate::lookups::metrics::Metrics;

/// Maximum number of indexers that work at the same time. Each holds one page of a log.
const ACTIVE_MAX: usize = 32;

pub(crate) struct Indexers {
    node: Arc<Node>,
    metrics: Metrics,
    permits: Arc<Semaphore>,
    running: Mutex<Running>,
}

#[derive(Default)]
struct Running {
    tasks: JoinSet<()>,
    by_partition: BTreeMap<PartitionId, AbortHandle>,
}

/// The partitions of all topics with lookups, cached per catalog version.
#[derive(Default)]
struct IndexedTopics {
    version: Option<CatalogVersion>,
    partitions: BTreeMap<TopicId, Vec<PartitionPlacement>>,
}

impl IndexedTopics {
    /// Applies the catalog's changes since the last call.
    fn refresh(&mut self, catalog: &Catalog) {
        let known = self.version.replace(catalog.version());
        if known == self.version {
            return;
        }
        let entry = |topic: &Topic| {
            let is_indexed = topic.is_active() && topic.settings().lookups;
            is_indexed.then(|| (topic.topic, topic.partitions.clone()))
        };
        match known.and_then(|version| catalog.topic_ids_changed_since(version)) {
            Some(changed) => {
                for id in changed {
                    self.partitions.remove(&id);
                    self.partitions.extend(catalog.topic(id).and_then(entry));
                }
            }
            None => self.partitions = catalog.topics().filter_map(entry).collect(),
        }
    }
}

fn propagate_panic(joined: Result<(), JoinError>) {
    if let Some(panic) = joined.err().and_then(|error| error.try_into_panic().ok()) {
        resume_unwind(panic);
    }
}

impl Indexers {
    pub(crate) fn new(node: &Arc<Node>, metrics: &Metrics) -> Self {
        Self {
            node: Arc::clone(node),
            metrics: metrics.clone(),
            permits: Arc::new(Semaphore::new(ACTIVE_MAX)),
            running: Mutex::default(),
        }
    }

    /// Starts a partition's indexer, unless it is running.
    pub(crate) fn ensure(&self, shard: &Shard, partition: PartitionId) {
        let mut running = self.running();
        if running.by_partition.get(&partition).is_none_or(AbortHandle::is_finished) {
            let indexer = Indexer::new(&self.node, shard, partition, &self.metrics);
            let task = running.tasks.spawn(indexer.run(Arc::clone(&self.permits)));
            running.by_partition.insert(partition, task);
        }
    }

    /// Starts the missing indexers periodically, until the node stops. The timer has its own task:
    /// waking the broker's task draws from tokio's random generator, on which simulation seeds
    /// depend.
    pub(crate) async fn run(self: &Arc<Self>) {
        let mut task = JoinSet::new();
        task.spawn(Arc::clone(self).supervise());
        if let Some(joined) = task.join_next().await {
            propagate_panic(joined);
        }
    }

    async fn supervise(self: Arc<Self>) {
        let interval = Duration::from_millis(self.node.options.compaction.check_ms);
        let mut topics = IndexedTopics::default();
        while !self.node.is_stopping() {
            tokio::time::sleep(interval).await;
            self.remove_finished();
            self.node.catalog.read(|catalog| topics.refresh(catalog));
            if !topics.partitions.is_empty() {
                self.start_missing(&topics);
            }
        }
    }

    fn start_missing(&self, topics: &IndexedTopics) {
        let shards = self.node.led_shards();
        let shards: BTreeMap<_, _> = shards.iter().map(|shard| (shard.id(), shard)).collect();
        for at in topics.partitions.values().flatten() {
            if let Some(shard) = shards.get(&at.shard) {
                self.ensure(shard, at.partition);
            }
        }
    }

    fn remove_finished(&self) {
        let mut running = self.running();
        running.by_partition.retain(|_, task| !task.is_finished());
        let joined: Vec<_> = std::iter::from_fn(|| running.tasks.try_join_next()).collect();
        drop(running);
        joined.into_iter().for_each(propagate_panic);
    }

    fn running(&self) -> MutexGuard<'_, Running> {
        self.running.lock().expect("nothing panics under this lock")
    }
}
