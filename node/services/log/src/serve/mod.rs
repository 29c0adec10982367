//! What leaders answer when they are asked for records, and how they are asked.

mod offsets;
mod records;
mod select;

use bytes::Bytes;
use kontiki_shards::reading::{Answer, Reading};
use kontiki_shards::wire::{
    self, At, Attach, Fetch, OffsetQuery, Positions, Request, Response, Select,
};
use kontiki_shards::{Error, Node, Routing};
use kontiki_storage::id::{PartitionId, ShardId};
use tokio::time::Instant;

use crate::Log;

/// Batches of one partition, and what is known of it.
#[derive(Debug, Clone)]
pub(crate) struct Part {
    pub(crate) fetched: wire::Fetched,
    pub(crate) batches: Vec<Bytes>,
}

/// Questions that leaders answer.
impl Log {
    /// Records.
    ///
    /// # Errors
    /// This node doesn't lead, or is at a limit.
    pub async fn serve_fetch(reading: &Reading<'_>, fetch: &Fetch) -> Result<Answer, Error> {
        records::fetch(reading, fetch).await
    }

    /// Offsets.
    ///
    /// # Errors
    /// This node doesn't lead.
    pub async fn serve_offsets(
        reading: &Reading<'_>,
        queries: &[OffsetQuery],
    ) -> Result<Answer, Error> {
        offsets::find(reading, queries).await
    }

    /// Records that match a filter.
    ///
    /// # Errors
    /// This node doesn't lead, is at a limit, or the filter can't be compiled.
    pub async fn serve_select(
        &self,
        reading: &Reading<'_>,
        select: &Select,
    ) -> Result<Answer, Error> {
        select::select(self, reading, select).await
    }

    /// How far a durable subscription has come.
    ///
    /// # Errors
    /// This node doesn't lead.
    pub async fn serve_positions(
        reading: &Reading<'_>,
        positions: &Positions,
    ) -> Result<Answer, Error> {
        select::positions(reading, positions).await
    }

    /// Who is attached to a durable subscription.
    ///
    /// # Errors
    /// This node doesn't lead the catalog, or not for long enough to know.
    pub async fn serve_attach(
        &self,
        reading: &Reading<'_>,
        attach: Attach,
    ) -> Result<Answer, Error> {
        select::attach(self, reading, attach).await
    }

    /// Fetches from the leader of a shard; one part for each partition.
    pub(crate) async fn read_records(
        &self,
        shard: ShardId,
        fetch: Fetch,
        deadline: Instant,
        routing: Routing,
    ) -> Result<Vec<Result<Part, Error>>, Error> {
        let asked = fetch.partitions.len();
        let read = self.node.read(shard, Request::Fetch(fetch), deadline, routing);
        let (response, payloads) = read.await?;
        let (Response::Fetched(parts), mut payloads) = (response, payloads?) else {
            return Err(Node::misunderstood(shard));
        };
        let count = |part: &wire::FetchedPart| match part {
            wire::FetchedPart::Done(fetched) => fetched.batches as usize,
            wire::FetchedPart::Failed(_) => 0,
        };
        let batches: usize = parts.iter().map(count).sum();
        if parts.len() != asked || batches != payloads.len() {
            return Err(Node::misunderstood(shard));
        }
        payloads.reverse();
        let outcome = |part: wire::FetchedPart| {
            let fetched = Result::from(part)?;
            let at = payloads.len() - fetched.batches as usize;
            let batches = payloads.drain(at..).rev().collect();
            Ok(Part { fetched, batches })
        };
        Ok(parts.into_iter().map(outcome).collect())
    }

    /// Finds offsets on the leader of a shard; one answer for each query.
    pub(crate) async fn read_offsets(
        &self,
        shard: ShardId,
        queries: Vec<(PartitionId, At)>,
        deadline: Instant,
        routing: Routing,
    ) -> Result<Vec<Result<wire::Found, Error>>, Error> {
        let asked = queries.len();
        let query = |(partition, at): (PartitionId, At)| OffsetQuery { partition: partition.0, at };
        let request = Request::Offsets(queries.into_iter().map(query).collect());
        let (response, _) = self.node.read(shard, request, deadline, routing).await?;
        let Response::Offsets(parts) = response else { return Err(Node::misunderstood(shard)) };
        if parts.len() != asked {
            return Err(Node::misunderstood(shard));
        }
        Ok(parts.into_iter().map(Result::from).collect())
    }
}
