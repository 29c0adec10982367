//! Runs an indexer for each partition with lookups that this node leads.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use kontiki_base::Tasks;
use kontiki_raft::Shard;
use kontiki_shards::{LedPartitions, Node};
use kontiki_storage::id::{PartitionId, ShardId};
use parking_lot::Mutex;
use tokio::sync::Semaphore;
use tokio::task::AbortHandle;

use crate::indexer::{Indexer, Permits};
use crate::metrics::Metrics;

/// Maximum number of indexers that work at the same time. Each holds one page of a log.
const ACTIVE_MAX: usize = 32;
/// Maximum number of indexers that prune at the same time.
const PRUNING_MAX: usize = 2;

pub(crate) struct Indexers {
    node: Arc<Node>,
    metrics: Metrics,
    permits: Arc<Permits>,
    /// An indexer's panic is resumed under this lock, and leaves the state valid.
    running: Mutex<Running>,
}

#[derive(Default)]
struct Running {
    tasks: Tasks,
    /// One node can lead both shards of a move.
    by_partition: BTreeMap<(ShardId, PartitionId), AbortHandle>,
}

impl Indexers {
    pub(crate) fn new(node: &Arc<Node>, metrics: &Metrics) -> Self {
        Self {
            node: Arc::clone(node),
            metrics: metrics.clone(),
            permits: Arc::new(Permits {
                indexing: Semaphore::new(ACTIVE_MAX),
                pruning: Semaphore::new(PRUNING_MAX),
            }),
            running: Mutex::default(),
        }
    }

    /// Starts a partition's indexer, unless it is running.
    pub(crate) fn ensure(&self, shard: &Shard, partition: PartitionId) {
        let (mut running, key) = (self.running.lock(), (shard.id(), partition));
        if running.by_partition.get(&key).is_none_or(AbortHandle::is_finished) {
            let indexer = Indexer::new(&self.node, shard, partition, &self.metrics);
            let task =
                running.tasks.spawn("indexer", Box::pin(indexer.run(Arc::clone(&self.permits))));
            running.by_partition.insert(key, task);
        }
    }

    /// Starts the missing indexers periodically. Never returns.
    pub(crate) async fn run(&self) {
        let interval = Duration::from_millis(self.node.options.compaction.check_ms);
        let mut indexed = LedPartitions::new(|topic| topic.settings().lookups);
        loop {
            match self.remove_finished() {
                0 => indexed.wait(&self.node, interval).await,
                // Indexers outlive their topics for a moment, and must still be joined.
                _ => tokio::time::sleep(interval).await,
            }
            for (shard, partition) in indexed.list(&self.node) {
                self.ensure(&shard, partition);
            }
        }
    }

    /// Returns the number of remaining indexers.
    fn remove_finished(&self) -> usize {
        let mut running = self.running.lock();
        running.by_partition.retain(|_, task| !task.is_finished());
        running.tasks.take_finished();
        running.by_partition.len()
    }
}
