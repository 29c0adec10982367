//! Sweeps the partitions that this node leads: deletes records beyond their retention, and expires
//! idle producers.
//!
//! Every partition is checked at least once per [`SWEEP_DURATION_MAX`], at the cost of two small
//! row reads. Deleted partitions are not checked. Memory: about 40 bytes per partition that this
//! node leads.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use futures_util::stream::{self, StreamExt as _};
use kontiki_raft::Shard;
use kontiki_state::catalog::{Catalog, Topic};
use kontiki_state::partition::{self, PartitionState, read};
use kontiki_storage::id::{Offset, PartitionId, ShardId};
use prometheus_client::metrics::counter::Counter;
use tokio::time::Instant;

use kontiki_shards::leader_read::ReadContext;
use kontiki_shards::{Node, check_corruption, is_ready_leader};

use crate::CONCURRENT_PROPOSALS;

/// Every partition that this node leads has its retention checked at least this often.
const SWEEP_DURATION_MAX: Duration = Duration::from_secs(60);

pub(crate) async fn run(node: &Arc<Node>, retained: &Counter) {
    let options = &node.options.timers;
    let tick = Duration::from_millis(options.retention_check_ms);
    let expiry = Duration::from_millis(options.expiry_check_ms);
    let mut sweep = Sweep { retained: retained.clone(), ..Sweep::default() };
    let mut expire_at = Instant::now() + expiry;
    loop {
        // One scan serves both retention and producer expiry, so run it at the shorter of their
        // intervals.
        tokio::time::sleep(tick.min(expiry)).await;
        crate::grace::end_if_disk_is_low(node).await;
        let shards = node.maintained_shards();
        sweep.producers.retain(|id, _| shards.iter().any(|shard| shard.id() == *id));
        let hosted = |shard: &Shard| node.catalog.read(|c| c.partitions_on(shard.id())) as usize;
        let all: usize = shards.iter().map(hosted).sum();
        let mut quota = partitions_per_tick(all, options.partitions_at_once, tick.min(expiry));
        // Continue from where the last scan stopped, and wrap around to the first partition at most
        // once.
        let mut ends_left: u8 = if sweep.next == PartitionId(0) { 1 } else { 2 };
        while quota > 0 && ends_left > 0 && !shards.is_empty() {
            let page = quota.min(options.partitions_at_once);
            let found = node.catalog.read(|catalog| active(catalog, &shards, sweep.next, page));
            quota -= found.len();
            let last = found.last().filter(|_| found.len() == page);
            sweep.next = last.map_or(PartitionId(0), |(id, _)| PartitionId(id.0 + 1));
            ends_left -= u8::from(last.is_none());
            sweep.sweep_partitions(node, found).await;
        }
        if Instant::now() >= expire_at {
            expire_at = Instant::now() + expiry;
            for shard in shards.iter().filter(|shard| is_ready_leader(shard)) {
                if sweep.take_due(node, shard) {
                    expire(node, shard).await;
                }
            }
        }
    }
}

/// Returns up to `limit` partitions that are hosted on `shards`, starting at id `first`. Skips
/// deleted topics.
fn active(
    catalog: &Catalog,
    shards: &[Shard],
    first: PartitionId,
    limit: usize,
) -> Vec<(PartitionId, Shard)> {
    let shards: BTreeMap<ShardId, &Shard> = shards.iter().map(|it| (it.id(), it)).collect();
    let found = catalog.partitions_from(first).filter_map(|(id, placement)| {
        let shard = *shards.get(&placement.shard)?;
        catalog.topic(placement.topic).is_some_and(Topic::is_active).then(|| (id, shard.clone()))
    });
    found.take(limit).collect()
}

/// Returns how many partitions to check per tick so that all are checked within
/// [`SWEEP_DURATION_MAX`].
fn partitions_per_tick(partitions: usize, batch_size: usize, tick: Duration) -> usize {
    let ticks = SWEEP_DURATION_MAX.as_millis() / tick.as_millis().max(1);
    let ticks = usize::try_from(ticks).unwrap_or(usize::MAX).max(1);
    partitions.div_ceil(ticks).max(batch_size).max(1)
}

/// If a shard's clock is ahead of the cluster's clock by more than this, retention does not trust
/// it.
const CLOCK_AHEAD_MS_MAX: i64 = 60_000;

/// A cached time before which no producer of a partition can expire. It is valid only for the given
/// version of the topic's settings.
#[derive(Debug, Clone, Copy)]
struct ProducerExpiry {
    settings_version: u64,
    at_ms: i64,
}

#[derive(Debug, Default)]
struct Sweep {
    /// Number of batches deleted by retention.
    retained: Counter,
    /// The partition at which the next retention check starts.
    next: PartitionId,
    producers: HashMap<ShardId, HashMap<PartitionId, ProducerExpiry>>,
}

impl Sweep {
    /// Applies retention to the given partitions.
    async fn sweep_partitions(&mut self, node: &Arc<Node>, partitions: Vec<(PartitionId, Shard)>) {
        let mut due = Vec::new();
        for (id, shard) in partitions {
            let is_due = self.inspect(node, &shard, id);
            if check_corruption(&shard, is_due).await == Some(true) {
                due.push((id, shard));
            }
        }
        let counter = &self.retained;
        let retained = stream::iter(due)
            .map(|(id, shard)| async move { apply_retention(node, &shard, id, counter).await });
        retained.buffer_unordered(CONCURRENT_PROPOSALS).collect::<()>().await;
        tokio::task::yield_now().await;
    }

    /// Returns whether the partition has records that are beyond its retention limits.
    fn inspect(
        &mut self,
        node: &Node,
        shard: &Shard,
        id: PartitionId,
    ) -> Result<bool, kontiki_storage::Error> {
        let (view, space) = shard.view();
        let state = read::partition(view.as_ref(), space, id)?;
        let Some(state) = state.filter(PartitionState::is_live) else { return Ok(false) };
        let now_ms = shard.time_ms();
        self.track_producer_expiry(shard, id, &state, now_ms)?;
        let now_ms = now_ms.min(node.time_ms()).min(node.wall_ms());
        read::retention_due(view.as_ref(), space, id, &state, now_ms)
    }

    /// Records the earliest time at which a producer of the partition can expire.
    fn track_producer_expiry(
        &mut self,
        shard: &Shard,
        id: PartitionId,
        state: &PartitionState,
        now_ms: i64,
    ) -> Result<(), kontiki_storage::Error> {
        let expiries = self.producers.entry(shard.id()).or_default();
        let settings_version = state.settings_version;
        // New appends can only delay a producer's expiry, so the cached time is still safe to use.
        let is_valid =
            |due: &ProducerExpiry| due.settings_version == settings_version && due.at_ms > now_ms;
        if expiries.get(&id).is_some_and(is_valid) {
            return Ok(());
        }
        let (view, space) = shard.view();
        let limit = state.settings.producers_max as usize;
        let producers = read::producers(view.as_ref(), space, id, limit)?;
        let oldest = producers.iter().map(|(_, producer)| producer.last_append_ms());
        let at_ms =
            oldest.min().unwrap_or(now_ms).saturating_add(state.settings.producer_expiry_ms);
        expiries.insert(id, ProducerExpiry { settings_version, at_ms });
        Ok(())
    }

    /// Returns whether an idle producer on this shard may be due to expire. Also drops the cached
    /// expiry times that have passed or belong to deleted partitions.
    fn take_due(&mut self, node: &Node, shard: &Shard) -> bool {
        let now_ms = shard.time_ms();
        let Some(expiries) = self.producers.get_mut(&shard.id()) else { return false };
        node.catalog.read(|catalog| expiries.retain(|id, _| !catalog.is_purged(*id)));
        let before = expiries.len();
        // Drop the times that have passed. The next retention check computes new ones.
        expiries.retain(|_, due| due.at_ms > now_ms);
        expiries.len() < before
    }
}

/// Removes a shard's idle producers.
async fn expire(node: &Node, shard: &Shard) {
    let limit = node.options.timers.expiry_producers;
    while is_ready_leader(shard) {
        let command = partition::Command::Expire { limit };
        match node.call_partitions_default(shard.id(), command).await {
            Ok(partition::Reply::Expired { more: true, .. }) => {}
            Ok(_) => return,
            Err(error) => {
                tracing::debug!(shard = %shard.id(), %error, "failed to expire producers; \
                     retrying");
                return;
            }
        }
    }
}

/// Deletes a partition's records that are beyond its retention.
async fn apply_retention(
    node: &Arc<Node>,
    shard: &Shard,
    partition: PartitionId,
    retained: &Counter,
) {
    let limit = node.options.timers.retention_batches;
    while is_ready_leader(shard) {
        let term = shard.role().term;
        let Some(command) =
            check_corruption(shard, retention_command(node, shard, partition, limit)).await
        else {
            return;
        };
        // `apply` cannot verify an explicit offset, and a deposed leader may have old settings.
        if matches!(command, partition::Command::DeleteRecords { .. }) {
            let (started, deadline) = (Instant::now(), node.default_deadline());
            let reading = ReadContext { node, replica: shard, deadline, started };
            if reading.confirm_term(term).await.is_err() {
                return;
            }
        }
        match node.call_partitions_default(shard.id(), command).await {
            Ok(partition::Reply::Retained(trimmed) | partition::Reply::RecordsDeleted(trimmed)) => {
                retained.inc_by(trimmed.batches.into());
                if !trimmed.more && trimmed.batches < limit {
                    return;
                }
            }
            Ok(other) => {
                tracing::warn!(%partition, ?other, "unexpected reply to a retention command");
                return;
            }
            Err(error) => {
                tracing::debug!(%partition, %error, "failed to apply retention; retrying");
                return;
            }
        }
    }
}

/// Returns the time that retention should use instead of the shard's clock, if that clock is too
/// far ahead and would expire records early. This can happen after the wall clocks were set back,
/// or with a time stored by an earlier release.
fn earlier_time_ms(shard_ms: i64, cluster_ms: i64, skew_ms: i64) -> Option<i64> {
    let is_ahead = skew_ms < 0 || shard_ms > cluster_ms.saturating_add(CLOCK_AHEAD_MS_MAX);
    is_ahead.then_some(cluster_ms.saturating_add(skew_ms.min(0)))
}

/// Returns the command that deletes a partition's expired records. If the shard's clock is too far
/// ahead, the command deletes up to an explicit offset instead of by age.
fn retention_command(
    node: &Node,
    shard: &Shard,
    partition: PartitionId,
    limit: u32,
) -> Result<partition::Command, kontiki_storage::Error> {
    let Some(now_ms) = earlier_time_ms(shard.time_ms(), node.time_ms(), node.raft.clock_skew_ms())
    else {
        return Ok(partition::Command::Retain { partition, limit });
    };
    // A move or a deletion may remove the batches meanwhile.
    let (view, space) = (shard.snapshot_view(), shard.view().1);
    let state = read::partition(view.as_ref(), space, partition)?;
    let before = state.filter(|state| state.is_live()).map_or(Ok(Offset(0)), |state| {
        read::retained_from(view.as_ref(), space, partition, &state, now_ms, limit)
    })?;
    Ok(partition::Command::DeleteRecords { partition, before: Some(before), limit })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_are_old_only_by_both_the_cluster_time_and_the_wall_time() {
        let (now_ms, step_ms) = (100_000_000, 7_200_000);
        assert_eq!(earlier_time_ms(now_ms, now_ms, 0), None);
        assert_eq!(earlier_time_ms(now_ms, now_ms, step_ms), None);
        assert_eq!(earlier_time_ms(now_ms, now_ms, -step_ms), Some(now_ms - step_ms));
        assert_eq!(earlier_time_ms(now_ms, now_ms, -2_000), Some(now_ms - 2_000));
        assert_eq!(earlier_time_ms(now_ms + step_ms, now_ms, step_ms), Some(now_ms));
    }

    #[test]
    fn a_sweep_takes_at_most_a_minute() {
        let tick = Duration::from_secs(5);
        assert_eq!(partitions_per_tick(10, 256, tick), 256);
        assert_eq!(partitions_per_tick(120_000, 256, tick), 10_000);
        assert_eq!(partitions_per_tick(120_000, 256, Duration::from_secs(600)), 120_000);
        assert_eq!(partitions_per_tick(0, 256, Duration::ZERO), 256);
    }
}
