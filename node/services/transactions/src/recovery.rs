//! The periodic check of the shards that this node leads: starts a recovery pass for each shard
//! that has work, and updates the gauges.
//!
//! Each shard's pass has its own task, so a slow shard does not delay the others. An idle shard
//! costs no task and no proposal.

mod pass;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use kontiki_base::Tasks;
use kontiki_raft::Shard;
use kontiki_shards::leader_read::StorageResult;
use kontiki_shards::{Node, check_corruption};
use kontiki_state::accounting;
use kontiki_state::transaction::{Step, Totals, read};
use kontiki_storage::id::ShardId;
use prometheus_client::metrics::gauge::Gauge;

use self::pass::Report;
use crate::Transactions;

/// Maximum number of rows that one command removes.
const EXPIRE_ROWS: u32 = 1_000;

/// Checks the led shards periodically. Never returns.
pub(crate) async fn run(service: &Arc<Transactions>) {
    let mut scheduler = Scheduler {
        service: Arc::clone(service),
        reports: BTreeMap::new(),
        running: BTreeSet::new(),
        passes: Tasks::default(),
    };
    loop {
        tokio::time::sleep(Duration::from_millis(service.node.options.transactions.check_ms)).await;
        scheduler.check().await;
    }
}

struct Scheduler {
    service: Arc<Transactions>,
    /// The report of the last pass over each led shard that has unfinished transactions.
    reports: BTreeMap<ShardId, Report>,
    /// The shards that have a task in `passes`.
    running: BTreeSet<ShardId>,
    passes: Tasks<(ShardId, Report)>,
}

impl Scheduler {
    async fn check(&mut self) {
        for (shard, report) in self.passes.take_finished() {
            self.running.remove(&shard);
            self.reports.insert(shard, report);
        }
        let (mut all, mut busy) = (Vec::new(), BTreeSet::new());
        for shard in self.service.node.maintained_shards() {
            let found = status(&self.service.node, &shard);
            let Some((totals, expiries)) = check_corruption(&shard, found).await else { continue };
            if totals.unfinished > 0 {
                busy.insert(shard.id());
            }
            if (totals.unfinished > 0 || !expiries.is_empty()) && self.running.insert(shard.id()) {
                self.start_pass(shard, expiries);
            }
            all.push(totals);
        }
        self.reports.retain(|shard, _| busy.contains(shard));
        self.publish(&all);
    }

    fn start_pass(&mut self, shard: Shard, expiries: Vec<Step>) {
        let service = Arc::clone(&self.service);
        let previous = self.reports.get_mut(&shard.id());
        let blocked = previous.map(|it| std::mem::take(&mut it.blocked)).unwrap_or_default();
        let task = Box::pin(async move {
            (shard.id(), Box::pin(pass::run(&service, &shard, &blocked, &expiries)).await)
        });
        self.passes.spawn("pass", task);
    }

    fn publish(&self, all: &[Totals]) {
        let metrics = &self.service.metrics;
        let set = |gauge: &Gauge, value: fn(&Totals) -> u64| {
            gauge.set(i64::try_from(all.iter().map(value).sum::<u64>()).unwrap_or(i64::MAX));
        };
        set(&metrics.open, |totals| accounting::subtract(totals.unfinished, totals.prepared));
        set(&metrics.prepared, |totals| totals.prepared);
        set(&metrics.keys, |totals| totals.keys);
        set(&metrics.ids, |totals| totals.transactional_ids);
        set(&metrics.staged_bytes, |totals| totals.staged_bytes);
        let oldest_ms = self.reports.values().map(|report| report.oldest_ms).max();
        metrics.oldest_seconds.set(oldest_ms.unwrap_or(0) / 1_000);
    }
}

/// Returns a shard's totals, and the steps that remove its expired rows.
fn status(node: &Node, shard: &Shard) -> StorageResult<(Totals, Vec<Step>)> {
    let (view, space) = shard.view();
    let totals = read::totals(view.as_ref(), space)?;
    let (now_ms, mut expiries) = (shard.time_ms(), Vec::new());
    if totals != Totals::default() && read::is_expiry_due(view.as_ref(), space, now_ms)? {
        expiries.push(Step::Expire(EXPIRE_ROWS));
    }
    let options = &node.options.transactions;
    let (expiry_ms, ids_max) = (options.id_expiry_ms.cast_signed(), options.ids_max);
    if totals.is_id_expiry_due(now_ms, expiry_ms, ids_max) {
        expiries.push(Step::ExpireIds { limit: EXPIRE_ROWS, expiry_ms, ids_max });
    }
    Ok((totals, expiries))
}
