//! Removes hidden events, and later their ids, from the stores that this node leads.
//!
//! Appends schedule the work in cleanup rows, so checking an idle store takes two empty scans.
//!
//! * `store`: one store's rounds and commands; `plan`: selects the events of each command

mod plan;
mod store;

use std::collections::BTreeMap;
use std::panic::resume_unwind;
use std::sync::Arc;
use std::time::Duration;

use kontiki_shards::{Kind, is_ready_leader};
use kontiki_state::catalog::{Catalog, CatalogVersion, PartitionPlacement};
use kontiki_storage::id::PartitionId;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use self::store::{Cursors, Store};
use crate::Events;

/// The interval between checks for due cleanups.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// The interval at which scans start from the first row again. They then find the rows that were
/// written behind their cursors, by a command that was applied late.
const RESCAN_INTERVAL: Duration = Duration::from_secs(600);

/// Runs cleanups until the node stops. It uses its own task, so that a round delays no other
/// background work.
pub(crate) async fn run(service: &Arc<Events>) {
    let scheduler = Scheduler {
        service: Arc::clone(service),
        version: None,
        stores: Vec::new(),
        cursors: BTreeMap::new(),
    };
    let mut task = JoinSet::new();
    task.spawn(scheduler.run());
    if let Some(Err(error)) = task.join_next().await
        && error.is_panic()
    {
        resume_unwind(error.into_panic());
    }
}

struct Scheduler {
    service: Arc<Events>,
    /// The catalog version at which `stores` was listed.
    version: Option<CatalogVersion>,
    stores: Vec<PartitionPlacement>,
    cursors: BTreeMap<PartitionId, Cursors>,
}

impl Scheduler {
    /// Polls the catalog version, because waiting on a `watch` channel draws from tokio's random
    /// generator, on which simulation seeds depend.
    async fn run(mut self) {
        let node = Arc::clone(&self.service.node);
        let (mut rescan_at, mut has_more) = (Instant::now() + RESCAN_INTERVAL, false);
        while !node.is_stopping() {
            if !has_more {
                sleep(CHECK_INTERVAL).await;
            }
            if Instant::now() >= rescan_at {
                self.cursors.clear();
                rescan_at = Instant::now() + RESCAN_INTERVAL;
            }
            node.catalog.read(|catalog| self.list_stores(catalog));
            has_more = self.clean_stores().await;
        }
    }

    fn list_stores(&mut self, catalog: &Catalog) {
        let version = Some(catalog.streams_version());
        if self.version != version {
            let stores = catalog.topics().filter(|it| it.is_active() && it.settings().event_store);
            self.stores = stores.flat_map(|topic| topic.partitions.iter().copied()).collect();
            self.version = version;
        }
    }

    /// Runs one round for each store that this node leads. Returns whether due work remains.
    async fn clean_stores(&mut self) -> bool {
        let (service, mut has_more) = (&*self.service, false);
        for &PartitionPlacement { partition, shard } in &self.stores {
            let Some(replica) = service.node.raft.shard(shard).filter(is_ready_leader) else {
                continue;
            };
            let store = Store { service, replica: &replica, partition };
            let cursors = self.cursors.entry(partition).or_default();
            match Box::pin(store.clean(cursors)).await {
                Ok(more) => has_more |= more,
                // Leader changes, new limits and deleted stores interrupt a round.
                Err(error) if error.is_retryable() || error.kind == Kind::NotFound => {
                    tracing::debug!(%partition, %error, "event cleanup interrupted; retrying");
                }
                Err(error) => tracing::warn!(%partition, %error, "event cleanup failed; retrying"),
            }
            tokio::task::yield_now().await;
        }
        has_more
    }
}
