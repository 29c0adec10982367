//! Leader maintenance for durable subscriptions: deletes the positions of deleted subscriptions,
//! and records when this node became the catalog's leader, which controls attachments.

use std::sync::Arc;
use std::time::Duration;

use kontiki_shards::leads;
use kontiki_storage::id::ShardId;
use tokio::time::Instant;

use crate::Log;

/// Interval at which a node checks whether it leads the catalog.
const LOOK: Duration = Duration::from_millis(500);

pub(crate) async fn run(log: &Arc<Log>) {
    let every = Duration::from_millis(log.node.options.timers.expiry_check_ms);
    let mut forget_at = Instant::now() + every;
    loop {
        tokio::time::sleep(LOOK.min(every)).await;
        if let Some(catalog) = log.node.raft.shard(ShardId::CATALOG).filter(leads) {
            log.attachments.lead(catalog.role().term, Instant::now());
        }
        if Instant::now() < forget_at {
            continue;
        }
        for shard in log.node.led() {
            let mut after = None;
            while leads(&shard) {
                match log.forget_positions(&shard, after).await {
                    Ok(Some(last)) => after = Some(last),
                    Ok(None) => break,
                    Err(error) => {
                        tracing::debug!(shard = %shard.id(), %error, "failed to delete positions \
                             of deleted subscriptions");
                        break;
                    }
                }
            }
        }
        forget_at = Instant::now() + every;
    }
}
