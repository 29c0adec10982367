//! Resolves a subscription's start offset in each partition.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures_util::future::join_all;
use kontiki_base::options::bounds;
use kontiki_base::{Error, Kind};
use kontiki_shards::Routing;
use kontiki_shards::wire::{Found, OffsetSpec};
use kontiki_state::catalog::{Catalog, Start, Subscription};
use kontiki_storage::id::PartitionId;
use tokio::time::Instant;

use super::commit::{self, ByShard, Committer};
use super::compile_pattern;
use crate::Log;

/// Converts `start` to an offset for each partition. A partition that is missing from the result,
/// for example because it is being created, is read from its beginning.
pub(super) async fn resolve(
    log: &Arc<Log>,
    start: Start,
    partitions: &ByShard<()>,
    deadline: Instant,
) -> Result<BTreeMap<PartitionId, u64>, Error> {
    let at = match start {
        Start::Earliest => return Ok(BTreeMap::new()),
        Start::Latest => OffsetSpec::Latest,
        Start::Timestamp(time) => OffsetSpec::Timestamp(time),
    };
    let chunks = partitions.iter().flat_map(|(shard, partitions)| {
        partitions.chunks(bounds::PARTITIONS_MAX).map(move |chunk| (*shard, chunk))
    });
    let requests = chunks.map(|(shard, chunk)| {
        let read = move |at: OffsetSpec| {
            let queries = chunk.iter().map(|(id, ())| (*id, at)).collect();
            log.read_offsets(shard, queries, deadline, Routing::Forward)
        };
        async move {
            let starts = chunk.iter().zip(offsets_at(at, read).await?);
            let known = starts.filter_map(|((id, ()), start)| Some((*id, start?)));
            Ok::<_, Error>(known.collect::<Vec<_>>())
        }
    });
    let mut all = BTreeMap::new();
    for starts in join_all(requests).await {
        all.extend(starts?);
    }
    Ok(all)
}

/// Returns the offset that matches `at` in each partition, or the end offset if no record is that
/// recent. End offsets are read first, so that records arriving meanwhile are not skipped. No
/// result is above the last stable offset, so that an open transaction is later read whole.
async fn offsets_at<F>(
    at: OffsetSpec,
    read: impl Fn(OffsetSpec) -> F,
) -> Result<Vec<Option<u64>>, Error>
where
    F: Future<Output = Result<Vec<Result<Found, Error>>, Error>>,
{
    let ends = read(OffsetSpec::Latest).await?;
    let found = if at == OffsetSpec::Latest { ends.clone() } else { read(at).await? };
    let start = |(found, end): (Result<Found, Error>, Result<Found, Error>)| match found
        .and_then(|found| if found.offset.is_some() { Ok(found) } else { end })
    {
        Ok(found) => Ok(found.offset.map(|at| at.min(found.last_stable_offset.unwrap_or(at)))),
        Err(error) if error.kind == Kind::Internal || error.is_moved() => Err(error),
        Err(_) => Ok(None),
    };
    found.into_iter().zip(ends).map(start).collect()
}

/// Returns a durable subscription's committed offset in each partition. Where there is none, first
/// commits the start offset.
pub(super) async fn durable_positions(
    log: &Arc<Log>,
    subscription: &Subscription,
    generation: u64,
    partitions: &ByShard<()>,
    deadline: Instant,
) -> Result<BTreeMap<PartitionId, u64>, Error> {
    let mut positions = commit::read_committed(log, subscription.id, partitions, deadline).await?;
    // Partitions created after the subscription are read from their beginning.
    let needs_start =
        |id: &PartitionId| !positions.contains_key(id) && id.0 < subscription.next_partition.0;
    let uninitialized = filter_partitions(partitions, needs_start);
    if uninitialized.is_empty() {
        return Ok(positions);
    }
    let committer = Committer { subscription: subscription.id, generation, reset: false };
    let starts = resolve_for(log, subscription, &uninitialized, deadline).await?;
    commit_starts(log, committer, &starts, &uninitialized, deadline).await?;
    positions.extend(starts);
    Ok(positions)
}

/// Gives durable subscriptions a position in the partitions that are newer than they are, from the
/// id `first` on. Without one, the lag and the losses of a stopped consumer would not be counted
/// there. Returns the id at which the next call begins.
pub(super) async fn commit_in_new_partitions(
    log: &Arc<Log>,
    first: PartitionId,
) -> Result<PartitionId, Error> {
    let read = |catalog: &Catalog| {
        // A feed's copier commits its own first position.
        let rows = catalog.subscriptions_after("").filter(|row| row.feed.is_none());
        let rows = rows.map(|row| (row.id, row.pattern.clone(), row.syntax, row.next_partition));
        let (rows, mut topics) = (Vec::from_iter(rows), Vec::new());
        for topic in catalog.active_topics().filter(|it| it.queue.is_none() && !rows.is_empty()) {
            let new = topic.partitions.iter().filter(|it| it.partition >= first);
            let new = Vec::from_iter(new.map(|it| (it.shard, it.partition)));
            topics.extend((!new.is_empty()).then(|| (topic.name.clone(), new)));
        }
        (rows, topics, catalog.next_partition())
    };
    let (rows, topics, mut next) = log.node.catalog.read(read);
    for (subscription, pattern, syntax, oldest) in rows.into_iter().filter(|_| !topics.is_empty()) {
        let Ok(pattern) = compile_pattern(&pattern, syntax) else { continue };
        let (prefix, _) = pattern.prefix();
        let sorted = topics[topics.partition_point(|(name, _)| *name < prefix)..].iter();
        let candidates = sorted.take_while(|(name, _)| name.starts_with(&prefix));
        let matching = candidates.filter(|(name, _)| pattern.matches(name));
        let mut partitions = ByShard::new();
        for (shard, id) in matching.flat_map(|(_, new)| new).filter(|(_, id)| *id >= oldest) {
            partitions.entry(*shard).or_default().push((*id, ()));
        }
        let deadline = log.node.default_deadline();
        let known = commit::read_committed(log, subscription, &partitions, deadline).await?;
        let missing = filter_partitions(&partitions, |id| !known.contains_key(id));
        let committer = Committer { subscription, generation: 0, reset: false };
        commit_starts(log, committer, &BTreeMap::new(), &missing, deadline).await?;
        // A partition that is still being created ignores the commit, so the next call checks.
        next = missing.values().flatten().map(|(id, ())| *id).fold(next, PartitionId::min);
        tokio::task::yield_now().await;
    }
    Ok(next)
}

/// Like [`resolve`], for a durable subscription in partitions that existed before it.
pub(super) async fn resolve_for(
    log: &Arc<Log>,
    subscription: &Subscription,
    partitions: &ByShard<()>,
    deadline: Instant,
) -> Result<BTreeMap<PartitionId, u64>, Error> {
    match subscription.feed.as_ref().and_then(|feed| feed.start_offset) {
        Some(offset) => Ok(partitions.values().flatten().map(|(id, ())| (*id, offset)).collect()),
        None => resolve(log, subscription.start, partitions, deadline).await,
    }
}

/// Determines where a durable subscription starts in each partition, and commits those offsets.
pub(super) async fn resolve_and_commit(
    log: &Arc<Log>,
    committer: Committer,
    start: Start,
    partitions: &ByShard<()>,
    deadline: Instant,
) -> Result<BTreeMap<PartitionId, u64>, Error> {
    let starts = resolve(log, start, partitions, deadline).await?;
    commit_starts(log, committer, &starts, partitions, deadline).await?;
    Ok(starts)
}

async fn commit_starts(
    log: &Arc<Log>,
    committer: Committer,
    starts: &BTreeMap<PartitionId, u64>,
    partitions: &ByShard<()>,
    deadline: Instant,
) -> Result<(), Error> {
    let mut positions = ByShard::new();
    for (shard, ids) in partitions {
        let of_shard =
            ids.iter().map(|(id, ())| (*id, (starts.get(id).copied().unwrap_or(0), None)));
        positions.insert(*shard, of_shard.collect());
    }
    commit::commit(log, committer, positions, deadline).await
}

fn filter_partitions(
    partitions: &ByShard<()>,
    wanted: impl Fn(&PartitionId) -> bool,
) -> ByShard<()> {
    let mut chunk = ByShard::new();
    for (shard, ids) in partitions {
        let ids: Vec<_> = ids.iter().copied().filter(|(id, ())| wanted(id)).collect();
        if !ids.is_empty() {
            chunk.insert(*shard, ids);
        }
    }
    chunk
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    #[tokio::test]
    async fn a_record_that_arrives_after_the_search_by_time_is_not_skipped() {
        let end = Cell::new(5);
        let read = |at: OffsetSpec| {
            let offset = (at == OffsetSpec::Latest).then(|| end.get());
            end.set(end.get() + u64::from(at != OffsetSpec::Latest));
            let found = Found {
                offset,
                timestamp_ms: None,
                leader_epoch: 1,
                last_stable_offset: None,
                counted: None,
            };
            std::future::ready(Ok(vec![Ok(found)]))
        };
        assert_eq!(offsets_at(OffsetSpec::Timestamp(1), read).await, Ok(vec![Some(5)]));
    }
}
