//! Background maintenance, once a second: purges logs, frees memory, compacts sparse segments, and
//! erases deleted data.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Weak;
use std::time::Duration;

use kontiki_storage::blocking;
use kontiki_storage::compaction::Compactor;
use kontiki_storage::id::{ReplicaId, SegmentId, ShardId};
use openraft::async_runtime::watch::WatchReceiver as _;

use crate::erasure::Erasure;
use crate::log::retention::{LogStatus, Member, Retention};
use crate::node::{NodeInner, RaftNode};
use crate::shard::Shard;

const INTERVAL: Duration = Duration::from_secs(1);

/// Interval in seconds at which the leftover rows of interrupted snapshot transfers are deleted.
const DISCARD_ROUNDS: u32 = 15;

/// Maximum number of Raft log entries retained while disk space is low. A follower that lags
/// further needs a snapshot.
const LOW_ENTRIES_KEEP: u64 = 1_000;
const LOW_BYTES_KEEP: u64 = 16 << 20;

pub(crate) async fn run(node: Weak<NodeInner>) {
    let mut compactor: Option<Compactor> = None;
    let mut erasure: Option<Erasure> = None;
    let mut retentions: BTreeMap<ShardId, (ReplicaId, Retention)> = BTreeMap::new();
    for round in (1..=DISCARD_ROUNDS).cycle() {
        tokio::time::sleep(INTERVAL).await;
        let Some(node) = node.upgrade().map(RaftNode) else { return };
        let erasure = erasure.get_or_insert_with(|| Erasure::load(&node));
        let shards = node.shards();
        retentions.retain(|id, (replica, _)| {
            node.shard(*id).is_some_and(|shard| shard.replica() == *replica)
        });
        let leaders = shards.iter().filter(|shard| shard.role().leads).count();
        let mut retained = 0;
        for shard in shards.iter().filter(|shard| !shard.has_failed()) {
            let new = || (shard.replica(), Retention::default());
            let (_, retention) = retentions.entry(shard.id()).or_insert_with(new);
            retained += purge(&node, shard, retention, leaders, erasure.purge_target(shard)).await;
        }
        node.0.metrics.catch_up_entries.set(retained);
        if round == DISCARD_ROUNDS {
            discard_stale(&node);
        }
        let compactor = compactor.get_or_insert_with(|| new_compactor(&node));
        compact(&node, compactor).await;
        erasure.step(&node, compactor).await;
    }
}

impl RaftNode {
    /// Returns the number of payload bytes that compaction has moved since the start.
    pub fn compacted_bytes(&self) -> u64 {
        self.0.metrics.compacted_bytes.get()
    }
}

fn new_compactor(node: &RaftNode) -> Compactor {
    let staging = &node.0.staging;
    Compactor::new(
        staging.engine.clone(),
        staging.payloads.clone(),
        staging.accounting.clone(),
        node.0.options.compaction.clone(),
    )
}

/// Updates the gauges in a task of its own, because maintenance waits for the disk.
pub(crate) async fn run_metrics(node: Weak<NodeInner>) {
    loop {
        tokio::time::sleep(INTERVAL).await;
        let Some(node) = node.upgrade().map(RaftNode) else { return };
        update_metrics(&node, &node.shards());
    }
}

fn update_metrics(node: &RaftNode, shards: &[Shard]) {
    let metrics = &node.0.metrics;
    let count = |number: usize| i64::try_from(number).unwrap_or(i64::MAX);
    metrics.tail_bytes.set(count(node.0.budget.used()));
    metrics.waiting_bytes.set(count(node.0.admission.pending_bytes()));
    metrics.replicas.set(count(shards.len()));
    metrics.leaders.set(count(shards.iter().filter(|shard| shard.role().leads).count()));
    metrics.failed.set(count(node.failed().len()));
    metrics.halted.set(count(shards.iter().filter_map(Shard::halted_at).count()));
    let damaged = node.damaged_batches();
    metrics.damaged_batches.set(count(damaged.len()));
    metrics.lost_batches.set(count(damaged.iter().filter(|batch| batch.is_lost).count()));
    metrics.applied.set(shards.iter().map(|shard| shard.applied().0).sum());
}

/// Purges Raft log entries that are no longer needed, and uncaches those that all followers have.
/// Returns the number of entries that are kept only for lagging followers.
async fn purge(
    node: &RaftNode,
    shard: &Shard,
    retention: &mut Retention,
    leaders: usize,
    erase: u64,
) -> u64 {
    let (log, bytes_max) = (&shard.0.log, catch_up_bytes_max(node, leaders));
    let status = log_status(node, shard, bytes_max, erase);
    let matched = status.members.iter().map(|member| member.matched.unwrap_or(0));
    let slowest = matched.min().filter(|_| status.leads);
    log.trim_tail(slowest.unwrap_or(status.applied).min(status.applied));
    lift_rate_limits(node, shard, bytes_max.max(node.0.options.log_bytes_keep));
    let mut decision = retention.decide(&status, &log.transfers, &node.0.options);
    match log.take_unsendable() {
        // The follower then gets a snapshot, which needs only the payloads that are still in use.
        Some(index) if index <= status.applied => decision.purge = status.applied,
        Some(_) => shard.suspend("a payload of an unapplied log entry is damaged").await,
        None => {}
    }
    for follower in &decision.overrun {
        node.0.metrics.catch_up_overruns.inc();
        tracing::warn!(shard = %shard.id(), %follower, bytes_max,
            "follower is catching up too slowly for the retained log and needs a new snapshot; \
             raise raft.log_bytes_catch_up_max, free disk space, or reduce the write rate");
    }
    // openraft purges the log only up to its last snapshot, so trigger a snapshot when needed. That
    // is cheap in this implementation.
    let snapshot = shard.0.raft.metrics().borrow_watched().snapshot.map_or(0, |id| id.index);
    let (trigger, target) = (shard.0.raft.trigger(), decision.purge.min(snapshot));
    let mut done = Ok(());
    if target > status.purged {
        log.set_purge_requested(target);
        done = trigger.purge_log(target).await;
    }
    if snapshot < decision.purge {
        done = done.and(trigger.snapshot().await);
    }
    if let Err(error) = done {
        tracing::debug!(shard = %shard.id(), %error, "log purge skipped: replica is stopping");
    }
    decision.retained
}

/// Lets a shard's copies ignore the rate limit if writes wait for one, or if the entries that
/// follow a copy have grown to half of the `log_bytes` that can be retained.
fn lift_rate_limits(node: &RaftNode, shard: &Shard, log_bytes: u64) {
    let (log, copies) = (&shard.0.log, shard.copies());
    if copies.is_empty() {
        return;
    }
    let voters = shard.status().voters;
    let is_usable =
        |id: &&ReplicaId| node.reachable(id.node()) && copies.iter().all(|copy| copy.to != **id);
    let lacks_quorum = voters.iter().filter(is_usable).count() * 2 <= voters.len();
    let is_long = |index| log.bytes_after(index).is_some_and(|bytes| bytes > log_bytes / 2);
    log.transfers.mark_urgent(|index| lacks_quorum || is_long(index));
}

/// Returns how many log bytes each shard led by this node may retain for a lagging follower. The
/// disk's spare space is divided equally among these `leaders` shards.
fn catch_up_bytes_max(node: &RaftNode, leaders: usize) -> u64 {
    let options = &node.0.options;
    let filling = options.free_bytes_propose_min.saturating_mul(2);
    let spare = node.0.admission.free_bytes().saturating_sub(filling);
    options.log_bytes_catch_up_max.min(spare / leaders.max(1) as u64)
}

fn log_status(node: &RaftNode, shard: &Shard, catch_up_bytes: u64, erase: u64) -> LogStatus {
    let (options, log) = (&node.0.options, &shard.0.log);
    let applied = shard.applied().0;
    let is_disk_low = node.0.admission.free_bytes() < options.free_bytes_propose_min;
    let (mut entries, mut bytes) = (options.log_entries_keep, options.log_bytes_keep);
    if is_disk_low {
        (entries, bytes) = (entries.min(LOW_ENTRIES_KEEP), bytes.min(LOW_BYTES_KEEP));
    }
    let metrics = shard.0.raft.metrics().borrow_watched().clone();
    let member = |id: ReplicaId| {
        let matched = metrics.replication.as_ref().and_then(|all| *all.get(&id.0)?);
        Member { id, matched: matched.map(|at| at.index), reachable: node.reachable(id.node()) }
    };
    let ids = metrics.membership_config.membership().nodes().map(|(id, _)| ReplicaId(*id));
    let members = ids.filter(|id| *id != shard.replica()).map(member).collect();
    LogStatus {
        leads: metrics.replication.is_some(),
        purged: log.bounds().0.saturating_sub(1).max(log.purge_requested()),
        applied,
        window: log.purge_target(applied, entries, bytes),
        bound: log.purge_target(applied, u64::MAX, catch_up_bytes.max(bytes)),
        erase,
        is_disk_low,
        allows_ranges: node.0.source.allows_ranges(),
        members,
    }
}

pub(crate) fn discard_stale(node: &RaftNode) {
    let Ok(_lifecycle) = node.0.lifecycle.try_lock() else { return };
    for shard in node.shards().iter().filter(|shard| !shard.has_failed()) {
        if let Err(error) = node.0.staging.discard_stale(shard.id()) {
            tracing::warn!(shard = %shard.id(), %error, "failed to remove an abandoned snapshot");
        }
    }
}

/// Returns the payload segment files that may be compacted (sealed, and not referenced by any Raft
/// log), and this node's replicas. `None` if compaction cannot run now.
fn candidates(node: &RaftNode) -> Option<(BTreeSet<SegmentId>, Vec<Shard>)> {
    // List the sealed segments before reading the logs. A later log entry cannot refer to them,
    // because its payload goes to a newer segment.
    let sealed = node.0.staging.payloads.segments().into_iter().filter(|segment| segment.sealed);
    let mut candidates: BTreeSet<SegmentId> = sealed.map(|segment| segment.id).collect();
    if candidates.is_empty() {
        return None;
    }
    // Skip this round if a replica is being created or dropped, because its log could be missed.
    let shards = node.0.lifecycle.try_lock().ok().map(|_lifecycle| node.shards())?;
    if node.has_unopened_log() {
        return None;
    }
    let mut is_complete = true;
    for shard in &shards {
        let referenced = shard.0.log.segments().unwrap_or_else(|error| {
            tracing::error!(shard = %shard.id(), %error, "failed to read the log");
            None
        });
        is_complete &= referenced.is_some();
        for segment in referenced.into_iter().flatten() {
            candidates.remove(&segment);
        }
    }
    is_complete.then_some((candidates, shards))
}

/// Does a limited amount of work to compact sparsely used payload segment files.
async fn compact(node: &RaftNode, compactor: &mut Compactor) {
    let Some((candidates, shards)) = candidates(node) else {
        // Take replicas with a corrupt log out of service; they would otherwise block compaction
        // forever.
        for shard in node.shards().iter().filter(|it| it.0.log.is_corrupt() && !it.has_failed()) {
            shard.suspend("its log is corrupt or unreadable").await;
        }
        return;
    };
    let locks: BTreeMap<ShardId, crate::replica::ApplyLock> =
        shards.iter().map(|shard| (shard.id(), shard.apply_lock())).collect();
    let with_lock = move |shard: ShardId, change: &mut dyn FnMut()| {
        let lock = locks.get(&shard).cloned().unwrap_or_default();
        let _guard = blocking::lock(&lock);
        change();
    };
    match compactor.step(&candidates, &with_lock).await {
        Ok(progress) => {
            node.0.metrics.compacted_bytes.inc_by(progress.moved_bytes);
            for shard in progress.corrupt_shards {
                if let Some(shard) = node.shard(shard) {
                    shard.suspend("a row is corrupt or unreadable").await;
                }
            }
        }
        Err(error) if error.is_full() => {}
        Err(error) => tracing::error!(%error, "compaction failed"),
    }
}

#[cfg(test)]
mod tests;
