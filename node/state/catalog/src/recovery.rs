//! Changes that make a stopped cluster's catalog describe data shards that are newer than it. They
//! are not commands: `kontiki recover` makes them in its private copy of the rows.

use kontiki_storage::WriteBatch;

use crate::{Catalog, Cluster, FeatureLevel, Limits, Topic};

impl Catalog {
    /// Raises the number of data shards to `shard_count`. Creates the cluster row if it is missing.
    pub fn recover_cluster(&mut self, cluster_id: &str, shard_count: u32, batch: &mut WriteBatch) {
        // A restore keeps the new cluster's creation time, replication factor and feature level.
        let mut cluster = self.cluster().cloned().unwrap_or_else(|| Cluster {
            cluster_id: cluster_id.to_owned(),
            created_ms: 0,
            shard_count,
            replication_factor: 1,
            feature_level: FeatureLevel::OLDEST,
            limits: Limits::default(),
            lineage: None,
        });
        cluster.shard_count = cluster.shard_count.max(shard_count);
        self.put_cluster(cluster, batch);
        self.put_counters(batch);
    }

    /// Inserts or replaces a topic, and raises the id counters above its ids.
    ///
    /// # Panics
    /// If one of its partitions belongs to another topic.
    pub fn recover_topic(&mut self, topic: Topic, batch: &mut WriteBatch) {
        let counters = &mut self.counters;
        counters.next_topic.0 = counters.next_topic.0.max(topic.topic.0 + 1);
        for placement in &topic.partitions {
            counters.next_partition.0 = counters.next_partition.0.max(placement.partition.0 + 1);
        }
        self.put_topic(topic, batch);
        self.put_counters(batch);
    }
}
