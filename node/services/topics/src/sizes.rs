//! Reads the offsets and sizes of partitions.

use std::collections::BTreeMap;

use kontiki_shards::reading::{Answer, Reading};
use kontiki_shards::wire::{Request, Response, Size};
use kontiki_shards::{Error, Node, Seen, sound};
use kontiki_state::catalog::{PartitionPlacement, Topic};
use kontiki_state::partition::{PartitionState, read};
use kontiki_storage::id::{PartitionId, ShardId};
use tokio::time::Instant;

use crate::{PartitionSize, Topics};

impl Topics {
    /// Reads the offset range and size of partitions of one shard. Returns one result per
    /// partition.
    ///
    /// # Errors
    /// The shard's leader is unavailable.
    pub async fn read_sizes(
        &self,
        shard: ShardId,
        partitions: &[PartitionId],
        deadline: Instant,
    ) -> Result<Vec<Result<Size, Error>>, Error> {
        let request = Request::Sizes(partitions.iter().map(|partition| partition.0).collect());
        let (response, _) = self.node.read_shard(shard, request, deadline).await?;
        let Response::Sizes(parts) = response else { return Err(Node::misunderstood(shard)) };
        if parts.len() != partitions.len() {
            return Err(Node::misunderstood(shard));
        }
        Ok(parts.into_iter().map(Result::from).collect())
    }

    /// Like [`Topics::read_sizes`], with `None` for a partition that does not exist.
    pub(crate) async fn known_sizes(
        &self,
        shard: ShardId,
        partitions: &[PartitionId],
        deadline: Instant,
    ) -> Result<Vec<Option<PartitionSize>>, Error> {
        let sizes = self.read_sizes(shard, partitions, deadline).await?;
        let size = |size: Size| PartitionSize {
            log_start_offset: size.log_start_offset,
            high_watermark: size.high_watermark,
            bytes: size.bytes,
        };
        Ok(sizes.into_iter().map(|part| part.ok().map(size)).collect())
    }
}

/// The sizes of a topic's partitions that have a replica on this node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Stored {
    /// The topic's name.
    pub topic: String,
    /// Index and stored bytes of each partition.
    pub partitions: Vec<(u32, u64)>,
}

impl Topics {
    /// Returns the local sizes of all topics that pass `filter`, sorted by name. Excludes queues.
    pub async fn stored_here(&self, seen: &Seen) -> Vec<Stored> {
        let is_wanted = |topic: &&Topic| topic.queue.is_none() && seen.has(&topic.name);
        let placed: Vec<(String, Vec<PartitionPlacement>)> = self.node.catalog.look(|catalog| {
            let topics = catalog.active_topics().filter(is_wanted);
            topics.map(|topic| (topic.name.clone(), topic.partitions.clone())).collect()
        });
        let mut replicas = BTreeMap::new();
        let mut all = Vec::with_capacity(placed.len());
        for (topic, placed) in placed {
            let mut partitions = Vec::with_capacity(placed.len());
            for (number, at) in (0..).zip(placed) {
                let replica = replicas.entry(at.shard);
                let replica = replica.or_insert_with(|| self.node.raft.shard(at.shard));
                let Some(replica) = replica else { continue };
                let (view, space) = replica.view();
                let found = read::partition(view.as_ref(), space, at.partition);
                drop(view);
                if let Some(Some(state)) = sound(replica, found).await {
                    partitions.push((number, state.bytes));
                }
            }
            if !partitions.is_empty() {
                all.push(Stored { topic, partitions });
            }
            // Yield between topics, because there may be many.
            tokio::task::yield_now().await;
        }
        all
    }
}

/// Serves a size request on the partitions' leader.
pub(crate) async fn serve(reading: &Reading<'_>, ids: &[u64]) -> Result<Answer, Error> {
    let states = reading.states(ids).await?;
    let size = |state: PartitionState| Size {
        log_start_offset: state.log_start_offset.0,
        high_watermark: state.log_end_offset.0,
        bytes: state.bytes,
    };
    let parts = states.into_iter().map(|state| state.map(size).into()).collect();
    Ok(Response::Sizes(parts).into())
}
