//! Removes the rows that deleted partitions leave behind: their tombstones, and the state with
//! which other queues deduplicated messages moved from them.

use std::sync::Arc;
use std::time::Duration;

use kontiki_raft::Shard;
use kontiki_shards::{Node, check_corruption, is_ready_leader};
use kontiki_state::catalog::Catalog;
use kontiki_state::partition::{Command, Phase, Reply, read};
use kontiki_storage::Error;
use kontiki_storage::id::PartitionId;

/// Minimum time for which a queue still deduplicates messages moved to it from a deleted queue. By
/// then every leader knows of the deletion and rejects such messages.
const ORIGIN_GRACE: Duration = Duration::from_secs(300);
/// Number of rows read per scan.
const PAGE: usize = 1_000;

/// Removes the tombstones of deleted partitions with ids below `below`, and returns whether all are
/// gone. No partition with such an id can be created afterwards, so those in use must already
/// exist.
pub(crate) async fn remove_markers(node: &Node, shard: &Shard, below: PartitionId) -> bool {
    match check_corruption(shard, has_marker(shard, below)).await {
        None => return false,
        Some(false) => return true,
        Some(true) => {}
    }
    let limit = node.options.timers.purge_rows;
    while is_ready_leader(shard) {
        match node
            .call_partitions_default(shard.id(), Command::RemoveMarkers { below, limit })
            .await
        {
            Ok(Reply::Expired { more: true, .. }) => {}
            Ok(_) => return true,
            Err(error) => {
                tracing::debug!(shard = %shard.id(), %error, "failed to remove markers; retrying");
                break;
            }
        }
    }
    false
}

fn has_marker(shard: &Shard, below: PartitionId) -> Result<bool, Error> {
    let (view, space) = shard.view();
    let mut after = read::floor(view.as_ref(), space)?.0.checked_sub(1).map(PartitionId);
    loop {
        let page = read::partitions(view.as_ref(), space, after, PAGE)?;
        if let Some((id, _)) = page.iter().find(|(_, it)| matches!(it.phase, Phase::Deleted { .. }))
        {
            return Ok(*id < below);
        }
        let Some((last, _)) = page.last() else { return Ok(false) };
        after = Some(*last);
    }
}

/// A snapshot of the catalog's partition ids. Uses 8 bytes per partition.
struct PartitionSnapshot {
    /// The partition ids, in ascending order.
    ids: Vec<PartitionId>,
    next: PartitionId,
}

impl PartitionSnapshot {
    fn of(catalog: &Catalog) -> Self {
        let ids = catalog.partitions_from(PartitionId(0)).map(|(id, _)| id).collect();
        Self { ids, next: catalog.next_partition() }
    }

    fn was_purged(&self, partition: PartitionId) -> bool {
        partition < self.next && self.ids.binary_search(&partition).is_err()
    }
}

/// Periodically removes the deduplication state that queues keep for messages moved to them from
/// queues since deleted. Covers the shards that this node leads. Never returns.
pub(crate) async fn run(node: &Arc<Node>) {
    loop {
        let earlier = &node.catalog.read(PartitionSnapshot::of);
        tokio::time::sleep(ORIGIN_GRACE).await;
        node.for_each_led_shard(|shard| async move {
            remove_origins(node, &shard, false, earlier).await;
            remove_origins(node, &shard, true, earlier).await;
            crate::moves::leader::remove_markers(node, &shard).await;
        })
        .await;
    }
}

async fn remove_origins(node: &Node, shard: &Shard, renumbered: bool, earlier: &PartitionSnapshot) {
    let mut after = None;
    loop {
        let (view, space) = shard.view();
        let page = read::origins(view.as_ref(), space, renumbered, after, PAGE);
        drop(view);
        let Some(mut rows) = check_corruption(shard, page).await else { return };
        after = rows.last().copied();
        if after.is_none() {
            return;
        }
        // A restore since then can have brought a queue with the id of a deleted one.
        node.catalog.read(|now| {
            rows.retain(|row| earlier.was_purged(row.source) && now.is_purged(row.source));
        });
        if rows.is_empty() {
            tokio::task::yield_now().await;
        } else if let Err(error) =
            node.call_partitions_default(shard.id(), Command::RemoveOrigins(rows)).await
        {
            tracing::debug!(shard = %shard.id(), %error, "failed to remove origin rows; retrying");
            return;
        }
    }
}
