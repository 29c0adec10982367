//! Removes hidden events, and later their ids, from the stores that this node leads.
//!
//! Appends schedule the work in cleanup rows, so checking an idle store takes two empty scans.
//!
//! * `store`: one store's rounds and commands; `plan`: selects the events of each command

mod plan;
mod store;

use std::collections::BTreeMap;
use std::time::Duration;

use kontiki_base::Kind;
use kontiki_shards::{LedPartitions, while_leader};
use kontiki_storage::id::{PartitionId, ShardId};
use tokio::time::Instant;

use self::store::{Cursors, Store};
use crate::Events;

/// The interval between checks for due cleanups.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// The interval at which scans start from the first row again. They then find the rows that were
/// written behind their cursors, by a command that was applied late.
const RESCAN_INTERVAL: Duration = Duration::from_secs(600);

/// Runs rounds of cleanup, without a pause while due work remains. Never returns.
pub(crate) async fn run(service: &Events) {
    let mut stores = LedPartitions::new(|topic| topic.settings().event_store);
    let mut cursors: BTreeMap<(ShardId, PartitionId), Cursors> = BTreeMap::new();
    let (mut rescan_at, mut has_more) = (Instant::now() + RESCAN_INTERVAL, false);
    loop {
        if !std::mem::take(&mut has_more) {
            stores.wait(&service.node, CHECK_INTERVAL).await;
        }
        if Instant::now() >= rescan_at {
            cursors.clear();
            rescan_at = Instant::now() + RESCAN_INTERVAL;
        }
        for (replica, partition) in stores.list(&service.node) {
            let store = Store { service, replica: &replica, partition };
            let key = (replica.id(), partition);
            let round = Box::pin(store.clean(cursors.entry(key).or_default()));
            match while_leader(&replica, round).await.unwrap_or(Ok(false)) {
                Ok(more) => has_more |= more,
                Err(error) if error.is_moved() => drop(cursors.remove(&key)),
                // Leader changes, new limits and deleted stores interrupt a round. A damaged batch
                // is logged once, when it is found.
                Err(error)
                    if error.is_retryable()
                        || error.kind == Kind::NotFound
                        || error.is_damaged_batch() =>
                {
                    tracing::debug!(%partition, %error, "event cleanup interrupted; retrying");
                }
                Err(error) => tracing::warn!(%partition, %error, "event cleanup failed; retrying"),
            }
            tokio::task::yield_now().await;
        }
    }
}
