//! Changes that make a stopped cluster's catalog describe data shards that are newer than it. They
//! are not commands: `kontiki recover` makes them in its private copy of the rows.

use kontiki_storage::WriteBatch;

use crate::catalog::{Catalog, Cluster, FeatureLevel, Limits, Topic};

impl Catalog {
    /// Raises the number of data shards to `shard_count`. If the cluster row is missing, creates
    /// one that hashes names to `hashed_shards` shards.
    pub fn recover_cluster(
        &mut self,
        cluster_id: &str,
        shard_count: u32,
        hashed_shards: u32,
        batch: &mut WriteBatch,
    ) {
        // A restore keeps the new cluster's creation time, replication factor and feature level.
        let mut cluster = self.cluster().cloned().unwrap_or_else(|| Cluster {
            cluster_id: cluster_id.to_owned(),
            created_ms: 0,
            shard_count: hashed_shards,
            replication_factor: 1,
            feature_level: FeatureLevel::OLDEST,
            limits: Limits::default(),
            lineage: None,
            last_backup_ms: None,
            outages: None,
            fence: None,
            switch: None,
            adopts_from: None,
            fenced_ms: None,
            grace: None,
            autopilot: None,
            bootstrap_shard_count: None,
            hashed_shard_count: None,
        });
        if shard_count > cluster.shard_count {
            cluster.hashed_shard_count = Some(cluster.hashed_shards());
            cluster.shard_count = shard_count;
        }
        // A recovery can lose writes, so its backup must not pass for the final one of a switch.
        cluster.fence = None;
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
