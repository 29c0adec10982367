//! Reads the offsets and sizes of partitions.

use std::collections::{BTreeMap, BTreeSet};

use kontiki_base::{Error, NameFilter};
use kontiki_shards::leader_read::{ReadContext, ReadOutput};
use kontiki_shards::wire::{Response, Size, call};
use kontiki_shards::{Node, boxed, check_corruption};
use kontiki_state::catalog::{PartitionPlacement, Topic};
use kontiki_state::partition::{PartitionState, read};
use kontiki_storage::id::{PartitionId, ShardId};
use tokio::time::Instant;

use crate::{PartitionSize, Topics};

impl Topics {
    /// Reads the offset range and size of partitions of one shard. Returns one result per
    /// partition, which it follows if it moves.
    #[boxed]
    pub async fn read_sizes(
        &self,
        shard: ShardId,
        partitions: &[PartitionId],
        deadline: Instant,
    ) -> Result<Vec<Result<Size, Error>>, Error> {
        let mut sizes = self.request_sizes(shard, partitions, deadline).await?;
        for (size, partition) in sizes.iter_mut().zip(partitions) {
            while size.as_ref().is_err_and(Error::is_moved) && self.node.await_move(deadline).await
            {
                let shard = self.node.shard_of(*partition, shard);
                let again =
                    self.request_sizes(shard, std::slice::from_ref(partition), deadline).await;
                *size = again.and_then(|mut sizes| sizes.remove(0));
            }
        }
        Ok(sizes)
    }

    async fn request_sizes(
        &self,
        shard: ShardId,
        partitions: &[PartitionId],
        deadline: Instant,
    ) -> Result<Vec<Result<Size, Error>>, Error> {
        let request = call::Sizes(partitions.iter().map(|partition| partition.0).collect());
        let (parts, _) = self.node.read_shard(shard, request, deadline).await?;
        if parts.len() != partitions.len() {
            return Err(Node::wrong_part_count(shard));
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
            last_stable_offset: size.last_stable_offset.unwrap_or(size.high_watermark),
            records: size.jumps.count_used(size.log_start_offset..size.high_watermark),
            bytes: size.bytes,
        };
        Ok(sizes.into_iter().map(|part| part.ok().map(size)).collect())
    }
}

/// The sizes of a topic's partitions that have a replica on this node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LocalTopicSize {
    /// The topic's name.
    pub topic: String,
    /// Index and stored bytes of each partition.
    pub partitions: Vec<(u32, u64)>,
}

impl Topics {
    /// Returns the local sizes of the named topics, or else of all, if they pass `filter`. They are
    /// sorted by name, and exclude queues.
    #[boxed]
    pub async fn local_sizes(
        &self,
        names: Option<BTreeSet<String>>,
        filter: &NameFilter,
    ) -> Vec<LocalTopicSize> {
        let is_selected = |topic: &&Topic| topic.queue.is_none() && filter.allows(&topic.name);
        let placements: Vec<(String, Vec<PartitionPlacement>)> =
            self.node.catalog.read(|catalog| {
                let topics = names.iter().flatten().filter_map(|name| catalog.topic_named(name));
                let all = names.is_none().then(|| catalog.active_topics());
                let topics = topics.chain(all.into_iter().flatten()).filter(is_selected);
                topics.map(|topic| (topic.name.clone(), topic.partitions.clone())).collect()
            });
        let mut replicas = BTreeMap::new();
        let mut all = Vec::with_capacity(placements.len());
        for (topic, placements) in placements {
            let mut partitions = Vec::with_capacity(placements.len());
            for (number, at) in (0..).zip(placements) {
                let replica = replicas.entry(at.shard);
                let replica = replica.or_insert_with(|| self.node.raft.shard(at.shard));
                let Some(replica) = replica else { continue };
                let (view, space) = replica.view();
                let found = read::partition(view.as_ref(), space, at.partition);
                drop(view);
                if let Some(Some(state)) = check_corruption(replica, found).await {
                    partitions.push((number, state.bytes));
                }
            }
            if !partitions.is_empty() {
                all.push(LocalTopicSize { topic, partitions });
            }
            // Yield between topics, because there may be many.
            tokio::task::yield_now().await;
        }
        all
    }
}

/// Serves a size request on the partitions' leader.
pub(crate) async fn serve(reading: &ReadContext<'_>, ids: &[u64]) -> Result<ReadOutput, Error> {
    let states = reading.states(ids).await?;
    let size = |state: PartitionState| Size {
        log_start_offset: state.log_start_offset.0,
        high_watermark: state.log_end_offset.0,
        bytes: state.bytes,
        last_stable_offset: Some(state.last_stable_offset().0)
            .filter(|stable| *stable < state.log_end_offset.0),
        jumps: state.jumps,
    };
    let parts = states.into_iter().map(|state| state.map(size).into()).collect();
    Ok(Response::Sizes(parts).into())
}
