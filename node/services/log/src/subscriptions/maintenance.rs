//! Background work for durable subscriptions, such as deleting the stored positions of deleted
//! subscriptions.

use std::sync::Arc;
use std::time::Duration;

use kontiki_shards::is_ready_leader;
use kontiki_state::catalog::Catalog;
use kontiki_storage::id::{PartitionId, ShardId};
use tokio::time::Instant;

use super::start;
use crate::Log;

/// Interval at which a node checks whether it leads the catalog.
const LEADER_CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// Interval at which subscriptions get positions in new partitions.
const START_INTERVAL: Duration = Duration::from_secs(10);

pub(crate) async fn run(log: &Arc<Log>) {
    let interval = Duration::from_millis(log.node.options.timers.expiry_check_ms);
    let mut cleanup_at = Instant::now() + interval;
    let (mut first_new, mut start_at) = (PartitionId(0), Instant::now());
    loop {
        tokio::time::sleep(LEADER_CHECK_INTERVAL.min(interval)).await;
        if let Some(catalog) = log.node.raft.shard(ShardId::CATALOG).filter(is_ready_leader) {
            log.attachments.record_leadership(catalog.role().term, Instant::now());
            if Instant::now() >= start_at && !log.node.catalog.read(Catalog::is_restoring) {
                match Box::pin(start::commit_in_new_partitions(log, first_new)).await {
                    Ok(next) => first_new = next,
                    Err(error) => tracing::debug!(%error, "failed to commit first positions"),
                }
                start_at = Instant::now() + START_INTERVAL.min(interval);
            }
        }
        if Instant::now() < cleanup_at {
            continue;
        }
        log.node.for_each_led_shard(|shard| async move {
            let mut after = None;
            loop {
                match log.delete_orphaned_positions(&shard, after).await {
                    Ok(Some(last)) => after = Some(last),
                    Ok(None) => break,
                    Err(error) => {
                        tracing::debug!(shard = %shard.id(), %error, "failed to delete positions \
                             of deleted subscriptions");
                        break;
                    }
                }
            }
        }).await;
        cleanup_at = Instant::now() + interval;
    }
}
