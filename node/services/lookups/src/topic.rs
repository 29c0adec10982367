//! Finds the partitions of a topic that has lookups.

use kontiki_base::{Code, Error, Kind};
use kontiki_state::catalog::{Catalog, PartitionPlacement};
use tokio::time::Instant;

use crate::Lookups;

impl Lookups {
    /// Returns a topic's partitions, by number.
    pub(crate) async fn partitions(&self, topic: &str) -> Result<Vec<PartitionPlacement>, Error> {
        // An outdated number of partitions would map a key to the wrong one.
        Box::pin(self.node.ensure_current_catalog(self.node.default_deadline())).await?;
        self.node.catalog.read(|catalog| find(catalog, topic))
    }

    /// Pauses after a read has met a moving partition, and updates the shards of `partitions`.
    /// Returns whether there is time to repeat the read.
    pub(crate) async fn follow_move(
        &self,
        partitions: &mut [PartitionPlacement],
        deadline: Instant,
    ) -> bool {
        let has_time = self.node.await_move(deadline).await;
        for at in partitions {
            at.shard = self.node.shard_of(at.partition, at.shard);
        }
        has_time
    }
}

fn find(catalog: &Catalog, name: &str) -> Result<Vec<PartitionPlacement>, Error> {
    catalog.cluster().ok_or_else(Error::not_ready)?;
    let topic = catalog.topic_named(name).ok_or_else(|| Error::unknown_topic(name))?;
    let settings = topic.settings();
    if settings.lookups {
        return Ok(topic.partitions.clone());
    }
    let remedy = if topic.queue.is_some() {
        "it is a queue; specify a compacted topic"
    } else if settings.event_store {
        "it is an event store; read a stream with the Events API (`kontiki event read`)"
    } else if settings.cleanup_policy.compacts() {
        "set lookups=true with `kontiki topic alter`"
    } else {
        "set lookups=true and cleanup_policy=compact with `kontiki topic alter`, after which the \
         topic keeps only the newest record of each key"
    };
    let detail = format!("topic {name:?} cannot be read by key: {remedy}");
    Err(Error::new(Kind::Invalid, Code::LOOKUPS_DISABLED, detail))
}
