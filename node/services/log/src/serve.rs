//! Read requests to shard leaders: the leader's handlers, and the functions that send the requests.

mod follower;
mod offsets;
mod records;
pub(crate) mod select;

use bytes::Bytes;
use kontiki_base::Error;
use kontiki_shards::leader_read::{ReadContext, ReadOutput};
use kontiki_shards::wire::{self, Attach, Fetch, OffsetQuery, OffsetSpec, Positions, Select, call};
use kontiki_shards::{Node, Routing};
use kontiki_state::partition::ExpiredRange;
use kontiki_storage::id::{PartitionId, ShardId};
use tokio::time::Instant;

pub(crate) use self::follower::Followers;
use crate::{Log, moves};

/// The batches fetched from one partition, with the partition's offsets.
#[derive(Debug, Clone)]
pub(crate) struct PartitionBatches {
    pub(crate) fetched: wire::Fetched,
    pub(crate) batches: Vec<Bytes>,
}

/// Request handlers that run on a shard's leader.
impl Log {
    /// Handles a fetch request.
    ///
    /// # Errors
    /// Fails if this node does not lead the shard, or if a limit on reads is reached.
    pub async fn serve_fetch(
        reading: &ReadContext<'_>,
        fetch: &Fetch,
    ) -> Result<ReadOutput, Error> {
        records::fetch(reading, fetch, None).await
    }

    /// Handles offset lookups.
    pub async fn serve_offsets(
        &self,
        reading: &ReadContext<'_>,
        queries: &[OffsetQuery],
    ) -> Result<ReadOutput, Error> {
        offsets::find(&self.counted_pages, reading, queries).await
    }

    /// Handles a subscription's request for records that match a filter.
    ///
    /// # Errors
    /// Fails if this node does not lead the shard, a limit on reads is reached, or the filter is
    /// invalid.
    pub async fn serve_select(
        &self,
        reading: &ReadContext<'_>,
        select: &Select,
    ) -> Result<ReadOutput, Error> {
        select::select(self, reading, select).await
    }

    /// Handles a request for the committed positions of a durable subscription.
    pub async fn serve_positions(
        reading: &ReadContext<'_>,
        positions: &Positions,
    ) -> Result<ReadOutput, Error> {
        select::positions(reading, positions).await
    }

    /// Handles a request to become, or stop being, the consumer of a durable subscription.
    ///
    /// # Errors
    /// Fails if this node does not lead the catalog, or became its leader too recently to know the
    /// subscriptions' current consumers.
    pub async fn serve_attach(
        &self,
        reading: &ReadContext<'_>,
        attach: Attach,
    ) -> Result<ReadOutput, Error> {
        select::attach(self, reading, attach).await
    }

    /// Fetches from a shard. Returns one result per partition.
    pub(crate) async fn read_records(
        &self,
        shard: ShardId,
        fetch: Fetch,
        deadline: Instant,
        routing: Routing,
    ) -> Result<Vec<Result<PartitionBatches, Error>>, Error> {
        let requested = fetch.partitions.len();
        let leads = || self.node.raft.shard(shard).is_some_and(|replica| replica.role().leads);
        let (parts, payloads) = if routing == Routing::Replica && !leads() {
            Box::pin(follower::fetch(self, shard, fetch, deadline)).await?
        } else {
            let routing = if routing == Routing::Forward { routing } else { Routing::LeaderOnly };
            self.node.read(shard, call::Fetch(fetch), deadline, routing).await?
        };
        let mut payloads = payloads?;
        let count = |part: &wire::FetchedPart| match part {
            wire::FetchedPart::Done(fetched) => fetched.batches as usize,
            wire::FetchedPart::Failed(_) => 0,
        };
        let batches: usize = parts.iter().map(count).sum();
        if parts.len() != requested || batches != payloads.len() {
            return Err(Node::wrong_part_count(shard));
        }
        payloads.reverse();
        let outcome = |part: wire::FetchedPart| {
            let fetched = Result::from(part)?;
            let at = payloads.len() - fetched.batches as usize;
            let batches = payloads.drain(at..).rev().collect();
            Ok(PartitionBatches { fetched, batches })
        };
        Ok(parts.into_iter().map(outcome).collect())
    }

    /// Looks up offsets on the leader of a shard, or wherever their partitions have moved from
    /// there. Returns one result per query.
    pub(crate) async fn read_offsets(
        &self,
        shard: ShardId,
        queries: Vec<(PartitionId, OffsetSpec)>,
        deadline: Instant,
        routing: Routing,
    ) -> Result<Vec<Result<wire::Found, Error>>, Error> {
        let read = |shard, queries| self.read_offsets_on(shard, queries, deadline, routing);
        moves::follow(&self.node, shard, &queries, deadline, read).await
    }

    async fn read_offsets_on(
        &self,
        shard: ShardId,
        queries: Vec<(PartitionId, OffsetSpec)>,
        deadline: Instant,
        routing: Routing,
    ) -> Result<Vec<Result<wire::Found, Error>>, Error> {
        let requested = queries.len();
        let query =
            |(partition, at): (PartitionId, OffsetSpec)| OffsetQuery { partition: partition.0, at };
        let request = call::Offsets(queries.into_iter().map(query).collect());
        let (parts, _) = self.node.read(shard, request, deadline, routing).await?;
        if parts.len() != requested {
            return Err(Node::wrong_part_count(shard));
        }
        Ok(parts.into_iter().map(Result::from).collect())
    }
}

/// Returns the number of requested offsets that retention has deleted. Readers ask for offset 0 to
/// get the oldest record, so that misses nothing.
fn missed_in(expired: ExpiredRange) -> u64 {
    if expired.start == 0 { 0 } else { expired.end.saturating_sub(expired.start) }
}
