//! Commits and reads the positions of durable subscriptions, which are stored in the partitions'
//! shards.

use std::collections::BTreeMap;
use std::sync::Arc;

use futures_util::future::join_all;
use kontiki_base::Error;
use kontiki_shards::wire::{Positions, call};
use kontiki_state::partition::{Command, CommitPosition, ExpiredRange, POSITIONS_MAX};
use kontiki_storage::id::{Offset, PartitionId, ShardId, SubscriptionId};
use tokio::time::Instant;

use crate::{Log, moves};

/// Maximum number of partitions per request.
const REQUEST_PARTITIONS_MAX: usize = 1_024;

/// Partitions grouped by shard, each with a value.
pub(super) type ByShard<T> = BTreeMap<ShardId, Vec<(PartitionId, T)>>;

/// A position, and the offsets that its consumer has found deleted, if it has read the partition.
pub(super) type Progress = (u64, Option<ExpiredRange>);

/// Identifies the subscription, and its consumer, on whose behalf positions are committed.
#[derive(Debug, Clone, Copy)]
pub(super) struct Committer {
    pub(super) subscription: SubscriptionId,
    /// A number that is higher for each new consumer of the subscription. See
    /// [`CommitPosition::generation`].
    pub(super) generation: u64,
    /// Whether the commit may move positions backward.
    pub(super) reset: bool,
}

/// Commits a subscription's positions. Has no effect if a later consumer of the subscription has
/// reset them.
///
/// # Errors
/// The error of the first shard that failed. Commits on other shards stay in effect.
pub(super) async fn commit(
    log: &Arc<Log>,
    committer: Committer,
    positions: ByShard<Progress>,
    deadline: Instant,
) -> Result<(), Error> {
    let Committer { subscription, generation, reset } = committer;
    let first_new = log.node.catalog.read(|it| Some(it.subscription(subscription)?.next_partition));
    let request = |shard, chunk: Vec<(PartitionId, Progress)>| async move {
        let commits = chunk.iter().map(|(partition, (offset, skipped))| CommitPosition {
            partition: *partition,
            subscription,
            offset: Offset(*offset),
            reset,
            generation,
            is_newer: first_new.is_some_and(|first| *partition >= first),
            skipped: *skipped,
        });
        let command = Command::CommitPositions(commits.collect());
        log.node.propose_to_partition(shard, command, deadline).await?;
        Ok(vec![Ok(()); chunk.len()])
    };
    let mut requests = Vec::new();
    for (shard, all) in &positions {
        for chunk in all.chunks(POSITIONS_MAX) {
            requests.push(moves::follow(&log.node, *shard, chunk, deadline, request));
        }
    }
    for done in join_all(requests).await {
        done?.into_iter().collect::<Result<(), Error>>()?;
    }
    Ok(())
}

/// Returns a subscription's committed positions in the given partitions.
///
/// # Errors
/// The error of the first shard that failed.
pub(super) async fn read_committed(
    log: &Arc<Log>,
    subscription: SubscriptionId,
    partitions: &ByShard<()>,
    deadline: Instant,
) -> Result<BTreeMap<PartitionId, u64>, Error> {
    let request = |shard, chunk: Vec<(PartitionId, ())>| async move {
        let partitions: Vec<u64> = chunk.iter().map(|(id, ())| id.0).collect();
        let request = call::Positions(Positions { subscription: subscription.0, partitions });
        let (found, _) = log.node.read_shard(shard, request, deadline).await?;
        if found.len() != chunk.len() {
            return Err(Error::internal("positions response has the wrong number of entries"));
        }
        Ok(chunk.into_iter().zip(found).map(|((id, ()), at)| Ok(at.map(|at| (id, at)))).collect())
    };
    let mut requests = Vec::new();
    for (shard, all) in partitions {
        for chunk in all.chunks(REQUEST_PARTITIONS_MAX) {
            requests.push(moves::follow(&log.node, *shard, chunk, deadline, request));
        }
    }
    let mut all = BTreeMap::new();
    for found in join_all(requests).await {
        for position in found? {
            all.extend(position?);
        }
    }
    Ok(all)
}
