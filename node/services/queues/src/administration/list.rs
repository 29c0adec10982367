//! Lists queues page by page, with message counts requested in batches from each shard's leader.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::stream::{StreamExt as _, iter};
use kontiki_base::{Error, NameFilter};
use kontiki_proto::v1::ListQueuesRequest;
use kontiki_shards::boxed;
use kontiki_shards::wire::{QueueCounts, call};
use kontiki_state::catalog::{PartitionPlacement, Topic};
use kontiki_storage::id::{PartitionId, ShardId};
use tokio::time::Instant;

use crate::counts::{Counts, from_peer};
use crate::state::Queues;
use crate::statistics::trend::Trend;

/// Maximum number of queues in one counts request to a leader.
const QUEUES_PER_REQUEST: usize = 1_000;
/// Maximum number of concurrent requests for message counts while listing one page of queues.
const REQUESTS_MAX: usize = 8;
/// Timeout for counts. After it, the list is returned without the missing counts.
const COUNTS_TIMEOUT: Duration = Duration::from_secs(2);

/// A queue in a list.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct QueueListing {
    /// The queue's name.
    pub queue: String,
    /// The queue's id.
    pub queue_id: u64,
    /// Message counts, if they were requested and the queue's leader responded in time.
    pub counts: Option<Counts>,
    /// Recent values of the counters, for rates. Present if `counts` is.
    pub trend: Option<Trend>,
    /// The size of the messages. Present if `counts` is.
    pub message_bytes: Option<MessageBytes>,
}

/// The size of a queue's messages, as counted toward `bytes_max`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MessageBytes {
    /// Available, scheduled and leased messages.
    pub total: u64,
    /// Leased messages.
    pub leased: u64,
}

impl MessageBytes {
    pub(crate) fn of(counts: &QueueCounts) -> Self {
        let [total, leased] = counts.message_bytes;
        Self { total, leased }
    }
}

impl Queues {
    /// Returns a page of queues in name order, and whether more follow.
    #[boxed]
    pub async fn list_queues(
        self: &Arc<Self>,
        list: ListQueuesRequest,
        seen: &NameFilter,
    ) -> Result<(Vec<QueueListing>, bool), Error> {
        let ListQueuesRequest { prefix, after, limit, counts } = list;
        let (found, more) = self.topics.list(&prefix, &after, limit, |topic| {
            listed(topic).filter(|_| seen.allows(&topic.name))
        })?;
        if !counts {
            return Ok((found.into_iter().map(|(queue, _)| queue).collect(), more));
        }
        Ok((self.with_counts(found).await, more))
    }

    /// Returns those of the named queues that exist, with their message counts.
    #[boxed]
    pub async fn count_queues(self: &Arc<Self>, names: &[String]) -> Vec<QueueListing> {
        let found: Vec<_> = self.node.catalog.read(|catalog| {
            names.iter().filter_map(|name| listed(catalog.topic_named(name)?)).collect()
        });
        self.with_counts(found).await
    }

    async fn with_counts(
        self: &Arc<Self>,
        found: Vec<(QueueListing, Option<PartitionPlacement>)>,
    ) -> Vec<QueueListing> {
        let (mut queues, placements): (Vec<QueueListing>, Vec<_>) = found.into_iter().unzip();
        let placed = placements.iter().flatten().copied().collect();
        let mut known = self.count_all(placed).await;
        for (queue, placement) in queues.iter_mut().zip(placements) {
            let counts = placement.and_then(|placement| known.remove(&placement.partition));
            queue.trend = counts.as_ref().map(Trend::of);
            queue.message_bytes = counts.as_ref().map(MessageBytes::of);
            queue.counts = counts.as_ref().map(from_peer);
        }
        queues
    }

    /// Requests the counts of queues, omitting those whose leader does not respond in time.
    async fn count_all(
        self: &Arc<Self>,
        placements: Vec<PartitionPlacement>,
    ) -> BTreeMap<PartitionId, QueueCounts> {
        let mut by_shard: BTreeMap<ShardId, Vec<u64>> = BTreeMap::new();
        for PartitionPlacement { partition, shard } in placements {
            by_shard.entry(shard).or_default().push(partition.0);
        }
        let mut parts: Vec<(ShardId, Vec<u64>)> = Vec::new();
        for (shard, queues) in by_shard {
            parts.extend(queues.chunks(QUEUES_PER_REQUEST).map(|some| (shard, some.to_vec())));
        }
        let deadline = (Instant::now() + COUNTS_TIMEOUT).min(self.node.default_deadline());
        let requests = parts.into_iter().map(|(shard, queues)| async move {
            let response =
                self.node.read_shard(shard, call::Queues(queues.clone()), deadline).await;
            let failed =
                |error: &Error| tracing::debug!(%shard, %error, "failed to get queue counts");
            let (parts, _) = response.inspect_err(failed).unwrap_or_default();
            let mut known = Vec::with_capacity(parts.len());
            for (queue, part) in queues.into_iter().map(PartitionId).zip(parts) {
                let mut counts: Result<QueueCounts, Error> = part.into();
                if counts.as_ref().is_err_and(Error::is_moved) {
                    counts = Box::pin(self.follow_counts(queue, shard, deadline)).await;
                }
                known.extend(counts.ok().map(|counts| (queue, counts)));
            }
            known
        });
        iter(requests).buffer_unordered(REQUESTS_MAX).concat().await.into_iter().collect()
    }
}

/// Returns a queue's list entry, without message counts, and the location of its partition.
fn listed(topic: &Topic) -> Option<(QueueListing, Option<PartitionPlacement>)> {
    topic.queue.as_ref()?;
    let (queue, queue_id) = (topic.name.clone(), topic.topic.0);
    let listed = QueueListing { queue, queue_id, counts: None, trend: None, message_bytes: None };
    Some((listed, topic.partitions.first().copied()))
}
