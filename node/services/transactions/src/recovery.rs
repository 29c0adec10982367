//! The periodic check of the shards that this node leads: starts a recovery pass for each shard
//! that has work, and updates the gauges.
//!
//! Each shard's pass has its own task, so a slow shard does not delay the others. An idle shard
//! costs no task and no proposal.

mod pass;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use kontiki_raft::Shard;
use kontiki_shards::check_corruption;
use kontiki_shards::leader_read::StorageResult;
use kontiki_state::catalog::FeatureLevel;
use kontiki_state::transaction::{Totals, read};
use kontiki_storage::id::ShardId;
use prometheus_client::metrics::gauge::Gauge;
use tokio::task::JoinSet;

use self::pass::Report;
use crate::Transactions;
use crate::tasks::task_output;

/// Runs recovery until the node stops or the future is dropped. It uses its own task, so that a
/// check delays no other background work.
pub(crate) async fn run(service: &Arc<Transactions>) {
    let scheduler = Scheduler {
        service: Arc::clone(service),
        reports: BTreeMap::new(),
        running: BTreeSet::new(),
        passes: JoinSet::new(),
    };
    let mut task = JoinSet::new();
    task.spawn(scheduler.run());
    task.join_next().await.and_then(task_output);
}

struct Scheduler {
    service: Arc<Transactions>,
    /// The report of the last pass over each led shard that has unfinished transactions.
    reports: BTreeMap<ShardId, Report>,
    /// The shards that have a task in `passes`.
    running: BTreeSet<ShardId>,
    passes: JoinSet<(ShardId, Report)>,
}

impl Scheduler {
    async fn run(mut self) {
        let node = Arc::clone(&self.service.node);
        let interval = Duration::from_millis(node.options.transactions.check_ms);
        while !node.is_stopping() {
            tokio::time::sleep(interval).await;
            if node.supports(FeatureLevel::TRANSACTIONS) {
                self.check().await;
            }
        }
    }

    async fn check(&mut self) {
        while let Some(joined) = self.passes.try_join_next() {
            let Some((shard, report)) = task_output(joined) else { continue };
            self.running.remove(&shard);
            self.reports.insert(shard, report);
        }
        let (mut all, mut busy) = (Vec::new(), BTreeSet::new());
        for shard in self.service.node.led_shards() {
            let Some((totals, expires)) = check_corruption(&shard, status(&shard)).await else {
                continue;
            };
            if totals.unfinished > 0 {
                busy.insert(shard.id());
            }
            if (totals.unfinished > 0 || expires) && self.running.insert(shard.id()) {
                self.start_pass(shard, expires);
            }
            all.push(totals);
        }
        self.reports.retain(|shard, _| busy.contains(shard));
        self.publish(&all);
    }

    fn start_pass(&mut self, shard: Shard, expires: bool) {
        let service = Arc::clone(&self.service);
        let previous = self.reports.get_mut(&shard.id());
        let blocked = previous.map(|it| std::mem::take(&mut it.blocked)).unwrap_or_default();
        self.passes.spawn(async move {
            (shard.id(), Box::pin(pass::run(&service, &shard, &blocked, expires)).await)
        });
    }

    fn publish(&self, all: &[Totals]) {
        let metrics = &self.service.metrics;
        let set = |gauge: &Gauge, value: fn(&Totals) -> u64| {
            gauge.set(i64::try_from(all.iter().map(value).sum::<u64>()).unwrap_or(i64::MAX));
        };
        set(&metrics.open, |totals| totals.unfinished.saturating_sub(totals.prepared));
        set(&metrics.prepared, |totals| totals.prepared);
        set(&metrics.keys, |totals| totals.keys);
        set(&metrics.ids, |totals| totals.transactional_ids);
        set(&metrics.staged_bytes, |totals| totals.staged_bytes);
        let oldest_ms = self.reports.values().map(|report| report.oldest_ms).max();
        metrics.oldest_seconds.set(oldest_ms.unwrap_or(0) / 1_000);
    }
}

/// Returns a shard's totals, and whether any of its rows have expired.
fn status(shard: &Shard) -> StorageResult<(Totals, bool)> {
    let (view, space) = shard.view();
    let totals = read::totals(view.as_ref(), space)?;
    let is_unused = totals == Totals::default();
    Ok((totals, !is_unused && read::is_expiry_due(view.as_ref(), space, shard.time_ms())?))
}
