//! Starts and stops feeds: durable subscriptions whose records the cluster copies to a queue, in
//! units of work that advance their positions.

use std::sync::Arc;

use futures_util::future::try_join_all;
use kontiki_base::{Backoff, Code, Error, Kind};
use kontiki_shards::{PartitionLocation, boxed};
use kontiki_state::catalog::{Feed, Subscription};
use kontiki_state::partition::{Command, POSITIONS_MAX, PositionKey};
use kontiki_storage::id::SubscriptionId;
use tokio::time::Instant;

use super::commit::{self, ByShard};
use super::cursors::Cursors;
use super::{MatchCounts, start};
use crate::Log;

/// The delays before the deletion of a pinned position is repeated.
const BACKOFF: Backoff = Backoff::from_millis(5, 200);

impl Log {
    /// Returns the offset at which a durable subscription starts in a partition, if it has no
    /// position there yet.
    #[boxed]
    pub async fn subscription_start(
        self: &Arc<Self>,
        row: &Subscription,
        location: PartitionLocation,
        deadline: Instant,
    ) -> Result<u64, Error> {
        if location.partition >= row.next_partition {
            return Ok(0);
        }
        let partitions = ByShard::from([(location.shard, vec![(location.partition, ())])]);
        let starts = start::resolve_for(self, row, &partitions, deadline).await?;
        Ok(starts.get(&location.partition).copied().unwrap_or(0))
    }

    /// Adds the records that a feed has examined to the metrics and findings of subscriptions.
    pub fn count_examined(&self, feed: &str, counts: MatchCounts) {
        self.sessions.count(feed, counts);
    }
}

/// Whether two subscriptions both have no queue, or copy the same events to the same one.
pub(super) fn is_same_target(one: Option<&Feed>, other: Option<&Feed>) -> bool {
    one.map(|feed| (&feed.queue, &feed.events)) == other.map(|feed| (&feed.queue, &feed.events))
}

/// Deletes the positions of a deleted feed, so that its delayed units of work are refused. A staged
/// unit pins its position, so this also waits until those are finished.
///
/// # Errors
/// A shard is unavailable, or a unit is still unfinished at the deadline.
pub(super) async fn stop(
    log: &Arc<Log>,
    row: &Subscription,
    deadline: Instant,
) -> Result<(), Error> {
    let mut cursors = Cursors::of(row)?;
    let partitions = log.node.catalog.read(|catalog| cursors.refresh(catalog).joined);
    delete_positions(log, row.id, partitions, deadline).await.map_err(|error| {
        let detail = format!(
            "feed {} is deleted, but records that it was copying may still reach its queue: {}",
            row.name, error.detail
        );
        Error::new(Kind::Unknown, Code::OUTCOME_UNKNOWN, detail)
    })
}

async fn delete_positions(
    log: &Arc<Log>,
    subscription: SubscriptionId,
    mut partitions: ByShard<()>,
    deadline: Instant,
) -> Result<(), Error> {
    let mut backoff = BACKOFF;
    loop {
        let mut deletions = Vec::new();
        for (shard, all) in &partitions {
            for chunk in all.chunks(POSITIONS_MAX) {
                let keys =
                    chunk.iter().map(|(id, ())| PositionKey { partition: *id, subscription });
                let command = Command::DeletePositions(keys.collect());
                deletions.push(log.node.propose_to_partition(*shard, command, deadline));
            }
        }
        try_join_all(deletions).await?;
        let pinned = commit::read_committed(log, subscription, &partitions, deadline).await?;
        if pinned.is_empty() {
            return Ok(());
        }
        if !backoff.wait_before(deadline).await {
            return Err(Error::leader_timeout("an unfinished unit of work"));
        }
        // A position also remains if its partition was moving, so its shard is resolved again.
        for (shard, all) in std::mem::take(&mut partitions) {
            for (id, ()) in all.into_iter().filter(|(id, ())| pinned.contains_key(id)) {
                partitions.entry(log.node.shard_of(id, shard)).or_default().push((id, ()));
            }
        }
    }
}
