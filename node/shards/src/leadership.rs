//! Background work on the shards and partitions that this node leads.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::task::Poll;
use std::time::Duration;

use futures_util::future::BoxFuture;
use kontiki_raft::Shard;
use kontiki_state::catalog::{Catalog, CatalogVersion, PartitionPlacement, Topic};
use kontiki_storage::id::{PartitionId, ShardId, TopicId};

use crate::node::{Node, is_ready_leader};

impl Node {
    /// Whether a shard's restore has finished, but not yet in this node's copy of the catalog.
    /// Background work would then take restored partitions for deleted ones with the same ids.
    pub(crate) fn lacks_restored_catalog(&self, shard: &Shard) -> bool {
        let is_restored = |it: &Catalog| it.restore_progress().is_some_and(|it| it.done.finished);
        if self.catalog.require_current().is_ok() || self.catalog.read(is_restored) {
            return false;
        }
        let (view, space) = shard.view();
        let progress = kontiki_state::shard::restore_progress(view.as_ref(), space);
        progress.is_ok_and(|progress| progress.is_some_and(|it| it.done.finished))
    }

    /// Returns the data shards that this node leads, except those that are being restored. Their
    /// rows are incomplete, and on a standby they stay so for months. A fenced cluster has none.
    pub fn maintained_shards(&self) -> Vec<Shard> {
        if self.catalog.read(|catalog| catalog.fence().is_some()) {
            return Vec::new();
        }
        let mut shards = self.led_shards();
        shards.retain(|shard| {
            let (view, space) = shard.view();
            // The caller's own reads handle a storage error.
            !kontiki_state::shard::is_restoring(view.as_ref(), space).unwrap_or(false)
        });
        shards
    }

    /// Runs `work` for each of the [`Node::maintained_shards`] in turn, under [`while_leader`].
    /// Returns the outputs of the work that was not canceled.
    pub async fn for_each_led_shard<T, F: Future<Output = T> + Send>(
        &self,
        work: impl Fn(Shard) -> F,
    ) -> BTreeMap<ShardId, T> {
        let mut outputs = BTreeMap::new();
        for shard in self.maintained_shards() {
            let output = while_leader(&shard, Box::pin(work(shard.clone()))).await;
            outputs.extend(output.map(|output| (shard.id(), output)));
        }
        outputs
    }
}

/// Runs `work` while a replica leads its shard in the current term. Otherwise drops it, and returns
/// `None`. A command that it has proposed may still be applied.
pub async fn while_leader<T>(shard: &Shard, mut work: BoxFuture<'_, T>) -> Option<T> {
    let (mut roles, term) = (shard.watch(), shard.role().term);
    let guarded = poll_fn(|context| match is_ready_leader(shard) && shard.role().term == term {
        true => work.as_mut().poll(context).map(Some),
        false => Poll::Ready(None),
    });
    tokio::select! {
        biased;
        output = guarded => output,
        // Each change of the role wakes the task, which repeats the check above.
        () = async { while roles.changed().await.is_ok() {} } => None,
    }
}

/// The partitions that this node leads among the topics of one kind, such as compacted topics.
pub struct LedPartitions {
    selects: fn(&Topic) -> bool,
    /// The catalog version that `topics` reflects.
    version: Option<CatalogVersion>,
    topics: BTreeMap<TopicId, Vec<PartitionPlacement>>,
}

impl LedPartitions {
    /// Tracks the active topics that `selects` accepts.
    pub fn new(selects: fn(&Topic) -> bool) -> Self {
        Self { selects, version: None, topics: BTreeMap::new() }
    }

    /// Waits for `interval`. If no such topic exists, it first waits for a change of the catalog,
    /// so an unused feature needs no timer.
    pub async fn wait(&mut self, node: &Node, interval: Duration) {
        let mut changes = node.catalog.watch();
        node.catalog.read(|catalog| self.refresh(catalog));
        if self.topics.is_empty() {
            // This cannot fail, because the node owns the sender.
            let _ = changes.changed().await;
        }
        tokio::time::sleep(interval).await;
    }

    /// Returns the partitions with their replicas, ordered by topic id.
    pub fn list(&mut self, node: &Node) -> Vec<(Shard, PartitionId)> {
        node.catalog.read(|catalog| self.refresh(catalog));
        let led: BTreeMap<_, _> =
            node.maintained_shards().into_iter().map(|it| (it.id(), it)).collect();
        let all = self.topics.values().flatten();
        all.filter_map(|at| Some((led.get(&at.shard)?.clone(), at.partition))).collect()
    }

    /// Applies the catalog's changes since the last call.
    fn refresh(&mut self, catalog: &Catalog) {
        let (known, selects) = (self.version.replace(catalog.version()), self.selects);
        if known == self.version {
            return;
        }
        let entry = |topic: &Topic| {
            (topic.is_active() && selects(topic)).then(|| (topic.topic, topic.partitions.clone()))
        };
        match known.and_then(|version| catalog.topic_ids_changed_since(version)) {
            Some(changed) => {
                for id in changed {
                    self.topics.remove(&id);
                    self.topics.extend(catalog.topic(id).and_then(entry));
                }
            }
            None => self.topics = catalog.topics().filter_map(entry).collect(),
        }
    }
}
