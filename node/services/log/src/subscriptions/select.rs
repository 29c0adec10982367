//! One read of an open subscription from a shard's leader.

use std::sync::Arc;
use std::time::Duration;

use kontiki_base::Error;
use kontiki_shards::wire::{Select, SelectedPart, call};
use kontiki_storage::id::ShardId;
use tokio::time::Instant;

use crate::Log;

/// The result of reading a group of partitions from their shard's leader. An empty result is also
/// used to signal the end of a retry delay.
pub(super) struct SelectResult {
    pub(super) serial: u64,
    pub(super) outcome: Result<(Vec<SelectedPart>, Vec<bytes::Bytes>), Error>,
    /// Whether the shard's leader answered the read immediately, rather than after waiting for new
    /// records.
    pub(super) immediate: bool,
}

pub(super) async fn send_select(
    log: Arc<Log>,
    shard: ShardId,
    select: Select,
    serial: u64,
) -> SelectResult {
    let wait = Duration::from_millis(select.wait_ms.into());
    let started = Instant::now();
    let deadline = started + wait + Duration::from_millis(log.node.options.route.timeout_ms);
    let outcome = log.node.read_shard(shard, call::Select(select), deadline).await;
    SelectResult { serial, outcome, immediate: started.elapsed() < wait / 2 }
}
