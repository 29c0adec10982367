//! Sweeps the partitions that this node leads: deletes records beyond their retention, and expires
//! idle producers.
//!
//! A sweep takes at most [`ROUND`] regardless of the number of partitions, and checking a partition
//! takes two short row reads. It iterates over the catalog, so deleted partitions cost nothing.
//! Memory: about 40 bytes per partition that this node leads.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use futures_util::stream::{self, StreamExt as _};
use kontiki_raft::Shard;
use kontiki_state::catalog::{Catalog, FeatureLevel, Topic};
use kontiki_state::partition::{self, PartitionState, read};
use kontiki_storage::id::{Offset, PartitionId, ShardId};
use prometheus_client::metrics::counter::Counter;
use tokio::time::Instant;

use kontiki_shards::{Node, leads, sound};

use crate::AT_ONCE;

/// Maximum duration of one sweep over all partitions.
const ROUND: Duration = Duration::from_secs(60);
/// Interval between removals of old partition deletion markers, in a cluster below
/// [`FeatureLevel::FORGET_DELETED`].
const MARKERS_EVERY: Duration = Duration::from_secs(3_600);

pub(crate) async fn run(node: &Arc<Node>, retained: &Counter) {
    let options = &node.options.timers;
    let tick = Duration::from_millis(options.retention_check_ms);
    let expiry = Duration::from_millis(options.expiry_check_ms);
    let mut sweep = Sweep { retained: retained.clone(), ..Sweep::default() };
    let mut expire_at = Instant::now() + expiry;
    let mut markers_at = Instant::now() + MARKERS_EVERY;
    loop {
        // Sweep at the shorter of the two intervals, because the sweep also tracks producer expiry.
        tokio::time::sleep(tick.min(expiry)).await;
        let shards = node.led();
        sweep.producers.retain(|id, _| shards.iter().any(|shard| shard.id() == *id));
        let hosted = |shard: &Shard| node.catalog.look(|c| c.partitions_on(shard.id())) as usize;
        let all: usize = shards.iter().map(hosted).sum();
        let mut quota = quota(all, options.partitions_at_once, tick.min(expiry));
        // Scan to the last partition, and wrap around at most once.
        let mut ends_left: u8 = if sweep.next == PartitionId(0) { 1 } else { 2 };
        while quota > 0 && ends_left > 0 && !shards.is_empty() {
            let page = quota.min(options.partitions_at_once);
            let found = node.catalog.look(|catalog| active(catalog, &shards, sweep.next, page));
            quota -= found.len();
            let last = found.last().filter(|_| found.len() == page);
            sweep.next = last.map_or(PartitionId(0), |(id, _)| PartitionId(id.0 + 1));
            ends_left -= u8::from(last.is_none());
            sweep.look(node, found).await;
        }
        if Instant::now() >= expire_at {
            expire_at = Instant::now() + expiry;
            let is_hour_over = Instant::now() >= markers_at;
            if is_hour_over {
                markers_at = Instant::now() + MARKERS_EVERY;
            }
            let has_markers = is_hour_over && !node.is_at(FeatureLevel::FORGET_DELETED);
            for shard in shards.iter().filter(|shard| leads(shard)) {
                if sweep.take_due(node, shard) || has_markers {
                    expire(node, shard).await;
                }
            }
        }
    }
}

/// Returns up to `limit` partitions of active topics on `shards`, starting at `first`.
fn active(
    catalog: &Catalog,
    shards: &[Shard],
    first: PartitionId,
    limit: usize,
) -> Vec<(PartitionId, Shard)> {
    let shards: BTreeMap<ShardId, &Shard> = shards.iter().map(|it| (it.id(), it)).collect();
    let found = catalog.partitions_from(first).filter_map(|(id, place)| {
        let shard = *shards.get(&place.shard)?;
        catalog.topic(place.topic).is_some_and(Topic::is_active).then(|| (id, shard.clone()))
    });
    found.take(limit).collect()
}

/// Returns how many partitions to check per tick to finish a sweep within [`ROUND`].
fn quota(partitions: usize, at_once: usize, tick: Duration) -> usize {
    let ticks = ROUND.as_millis() / tick.as_millis().max(1);
    let ticks = usize::try_from(ticks).unwrap_or(usize::MAX).max(1);
    partitions.div_ceil(ticks).max(at_once).max(1)
}

/// A shard whose time is further ahead of the cluster time than this has had a wrong clock.
const AHEAD_MS: i64 = 60_000;

/// The earliest time at which a producer of a partition can expire, under one settings version.
#[derive(Debug, Clone, Copy)]
struct Due {
    settings_version: u64,
    at_ms: i64,
}

#[derive(Debug, Default)]
struct Sweep {
    /// Number of batches deleted by retention.
    retained: Counter,
    /// The partition at which the sweep continues.
    next: PartitionId,
    producers: HashMap<ShardId, HashMap<PartitionId, Due>>,
}

impl Sweep {
    /// Applies retention to the given partitions.
    async fn look(&mut self, node: &Arc<Node>, partitions: Vec<(PartitionId, Shard)>) {
        let mut due = Vec::new();
        for (id, shard) in partitions {
            let is_due = self.inspect(node, &shard, id);
            if sound(&shard, is_due).await == Some(true) {
                due.push((id, shard));
            }
        }
        let counter = &self.retained;
        let retained = stream::iter(due)
            .map(|(id, shard)| async move { retain(node, &shard, id, counter).await });
        retained.buffer_unordered(AT_ONCE).collect::<()>().await;
        tokio::task::yield_now().await;
    }

    /// Returns whether retention would remove something.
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
        self.note(shard, id, &state, now_ms)?;
        let now_ms = now_ms.min(node.time_ms()).min(node.wall_ms());
        read::retention_due(view.as_ref(), space, id, &state, now_ms)
    }

    /// Records the earliest time at which a producer of the partition can expire.
    fn note(
        &mut self,
        shard: &Shard,
        id: PartitionId,
        state: &PartitionState,
        now_ms: i64,
    ) -> Result<(), kontiki_storage::Error> {
        let known = self.producers.entry(shard.id()).or_default();
        let settings_version = state.settings_version;
        // Later appends only postpone expiry, so a cached future time is still a valid lower bound.
        let is_valid = |due: &Due| due.settings_version == settings_version && due.at_ms > now_ms;
        if known.get(&id).is_some_and(is_valid) {
            return Ok(());
        }
        let (view, space) = shard.view();
        let limit = state.settings.producers_max as usize;
        let producers = read::producers(view.as_ref(), space, id, limit)?;
        let oldest = producers.iter().map(|(_, producer)| producer.last_append_ms());
        let at_ms =
            oldest.min().unwrap_or(now_ms).saturating_add(state.settings.producer_expiry_ms);
        known.insert(id, Due { settings_version, at_ms });
        Ok(())
    }

    /// Drops the expiry entries that are due or belong to purged partitions. Returns whether any
    /// were due.
    fn take_due(&mut self, node: &Node, shard: &Shard) -> bool {
        let now_ms = shard.time_ms();
        let Some(known) = self.producers.get_mut(&shard.id()) else { return false };
        node.catalog.look(|catalog| known.retain(|id, _| !catalog.is_purged(*id)));
        let before = known.len();
        // The next sweep recomputes the dropped entries.
        known.retain(|_, due| due.at_ms > now_ms);
        known.len() < before
    }
}

/// Removes a shard's idle producers and old deletion markers.
async fn expire(node: &Node, shard: &Shard) {
    let limit = node.options.timers.expiry_producers;
    while leads(shard) {
        let command = partition::Command::Expire { limit };
        match node.ask_in_time(shard.id(), command).await {
            Ok(partition::Reply::Expired { more: true, .. }) => {}
            Ok(_) => return,
            Err(error) => {
                tracing::debug!(shard = %shard.id(), %error, "failed to expire producers; will \
                     retry");
                return;
            }
        }
    }
}

/// Deletes a partition's records that are beyond its retention.
async fn retain(node: &Arc<Node>, shard: &Shard, partition: PartitionId, retained: &Counter) {
    let limit = node.options.timers.retention_batches;
    while leads(shard) {
        let Some(command) = sound(shard, to_retain(node, shard, partition, limit)).await else {
            return;
        };
        match node.ask_in_time(shard.id(), command).await {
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
                tracing::debug!(%partition, %error, "failed to apply retention; will retry");
                return;
            }
        }
    }
}

/// Returns the time to use for retention if the shard's own time is ahead and would delete recent
/// records. This happens after the wall clocks step back, or if an earlier release took the time
/// from a fast clock.
fn earlier_time_ms(shard_ms: i64, cluster_ms: i64, skew_ms: i64) -> Option<i64> {
    let is_ahead = skew_ms < 0 || shard_ms > cluster_ms.saturating_add(AHEAD_MS);
    is_ahead.then_some(cluster_ms.saturating_add(skew_ms.min(0)))
}

/// Returns the retention command. `Retain` uses the command's own timestamp; if the shard's time is
/// ahead, this function finds the expired records itself and deletes them by offset.
fn to_retain(
    node: &Node,
    shard: &Shard,
    partition: PartitionId,
    limit: u32,
) -> Result<partition::Command, kontiki_storage::Error> {
    let Some(now_ms) = earlier_time_ms(shard.time_ms(), node.time_ms(), node.raft.clock_skew_ms())
    else {
        return Ok(partition::Command::Retain { partition, limit });
    };
    let (view, space) = shard.view();
    let state = read::partition(view.as_ref(), space, partition)?;
    let before = state.map_or(Ok(Offset(0)), |state| {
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
    fn a_round_takes_a_minute_at_most() {
        let tick = Duration::from_secs(5);
        assert_eq!(quota(10, 256, tick), 256);
        assert_eq!(quota(120_000, 256, tick), 10_000);
        assert_eq!(quota(120_000, 256, Duration::from_secs(600)), 120_000);
        assert_eq!(quota(0, 256, Duration::ZERO), 256);
    }
}
