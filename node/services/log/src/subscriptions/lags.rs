//! Lag of durable subscriptions, for `/metrics` and the console. Each node covers the partitions
//! that it leads, so the values of all nodes add up to the cluster total.
//!
//! All positions are scanned periodically, page by page. With many positions, scans run less often.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::{Arc, Weak};
use std::time::Duration;

use kontiki_base::discards;
use kontiki_base::object_metrics::{Exported, encode_omitted, top};
use kontiki_raft::Shard;
use kontiki_shards::{Node, is_ready_leader};
use kontiki_state::partition::{PartitionState, PositionKey, read};
use kontiki_storage::Error;
use kontiki_storage::id::{PartitionId, ShardId, SubscriptionId};
use parking_lot::Mutex;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;
use tokio::time::Instant;

use crate::Log;
use crate::backlog::{Backlog, Counter};

/// Minimum interval between two measurements of lag.
const INTERVAL_MIN: Duration = Duration::from_secs(10);
/// Maximum interval between two measurements of lag.
const INTERVAL_MAX: Duration = Duration::from_secs(60);
/// The share of the interval for each measured position, which limits the load.
const INTERVAL_PER_POSITION: Duration = Duration::from_millis(5);
/// Lag that was measured longer ago is not exported.
pub const LAG_AGE_MAX: Duration = Duration::from_secs(120);
/// Number of committed subscription offsets to read before yielding to other tasks.
const PAGE: usize = 500;

/// A subscription's lag over a set of partitions.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct SubscriptionLag {
    /// Number of unacknowledged records below the last stable offset.
    pub records: u64,
    /// Append time of the oldest unacknowledged record, in milliseconds since the Unix epoch.
    pub oldest_ms: Option<i64>,
    /// Number of records that retention has deleted before they were read.
    missed: u64,
    /// The part of `missed` in the partitions whose positions have not passed the deleted records,
    /// or have only recently.
    pub recently_missed: u64,
    /// Time of the subscription's last commit, in milliseconds since the Unix epoch.
    committed_ms: i64,
    /// Age of the oldest unacknowledged record when the lag was measured.
    age_ms: u64,
    /// Number of partitions.
    positions: usize,
}

impl SubscriptionLag {
    fn add(&mut self, other: Self) {
        self.records += other.records;
        self.missed += other.missed;
        self.recently_missed += other.recently_missed;
        self.positions += other.positions;
        self.age_ms = self.age_ms.max(other.age_ms);
        self.committed_ms = self.committed_ms.max(other.committed_ms);
        self.oldest_ms = self.oldest_ms.into_iter().chain(other.oldest_ms).min();
    }
}

type ByShard = BTreeMap<ShardId, BTreeMap<SubscriptionId, SubscriptionLag>>;

/// The most recently computed lag of each subscription.
#[derive(Debug, Default)]
pub(crate) struct LagCache {
    found: Mutex<ByShard>,
    /// The start of the scan that produced `found`.
    measured_at: Mutex<Option<Instant>>,
    /// Names of the subscriptions that have a consumer on any node. Collected only if there are too
    /// many subscriptions to export metrics for all of them.
    attached: Mutex<BTreeSet<String>>,
}

/// Returns the time between the starts of two measurements of `positions` partitions. It does not
/// depend on how long they take, because a wait for a slow node or disk is no load.
pub fn lag_interval(node: &Node, positions: usize) -> Duration {
    let shortest = INTERVAL_MIN.min(Duration::from_millis(node.options.timers.expiry_check_ms));
    let positions = u32::try_from(positions).unwrap_or(u32::MAX);
    (INTERVAL_PER_POSITION * positions).clamp(shortest, INTERVAL_MAX)
}

/// Returns the pause after a measurement that took `elapsed`. A value must last until the end of
/// the next measurement, which is within [`LAG_AGE_MAX`] if each takes less than 55 seconds.
pub fn lag_pause(node: &Node, interval: Duration, elapsed: Duration) -> Duration {
    interval.saturating_sub(elapsed).max(lag_interval(node, 0))
}

/// Recomputes the lag of subscriptions periodically. Never returns.
pub(crate) async fn run(log: &Arc<Log>) {
    loop {
        let started = Instant::now();
        let mut found = ByShard::new();
        if log.node.catalog.read(|catalog| catalog.subscriptions_after("").next().is_some()) {
            found = log.node.for_each_led_shard(|shard| scan_shard(log, shard)).await;
        }
        let positions = found.values().flat_map(BTreeMap::values).map(|lag| lag.positions).sum();
        *log.lags.found.lock() = found;
        *log.lags.measured_at.lock() = Some(started);
        log.readers.forget_stopped();
        let mut attached = BTreeSet::new();
        if local_lags(log).len() > log.node.options.subscribe.gauges_max {
            let (open, _) = log.open_on_all_nodes().await;
            attached.extend(open.into_iter().map(|open| open.name));
        }
        *log.lags.attached.lock() = attached;
        let interval = lag_interval(&log.node, positions);
        tokio::time::sleep(lag_pause(&log.node, interval, started.elapsed())).await;
    }
}

async fn scan_shard(log: &Log, shard: Shard) -> BTreeMap<SubscriptionId, SubscriptionLag> {
    let mut counter = Counter::new(&log.counted_pages, &shard);
    let mut all: BTreeMap<SubscriptionId, SubscriptionLag> = BTreeMap::new();
    let mut after = None;
    loop {
        let (found, last) = match scan_page(log, &shard, &mut counter, after).await {
            Ok(found) => found,
            Err(error) => {
                tracing::debug!(shard = %shard.id(), %error, "failed to read subscription \
                     positions");
                return all;
            }
        };
        for (subscription, lag) in found {
            all.entry(subscription).or_default().add(lag);
        }
        if last.is_none() {
            return all;
        }
        after = last;
        tokio::task::yield_now().await;
    }
}

type Page = (Vec<(SubscriptionId, SubscriptionLag)>, Option<PositionKey>);

/// Computes the lag for one page of a shard's committed subscription offsets. Also returns the key
/// to continue after, if more may follow.
async fn scan_page(
    log: &Log,
    shard: &Shard,
    counter: &mut Counter<'_>,
    after: Option<PositionKey>,
) -> Result<Page, Error> {
    let (view, space) = shard.view();
    let view = view.as_ref();
    let rows = read::committed_positions(view, space, after, PAGE)?;
    let last = rows.last().map(|(of, _)| *of).filter(|_| rows.len() == PAGE);
    let mut known: Option<(PartitionId, Option<PartitionState>)> = None;
    let mut found = Vec::with_capacity(rows.len());
    for (of, position) in rows {
        if known.as_ref().is_none_or(|(partition, _)| *partition != of.partition) {
            known = Some((of.partition, read::partition(view, space, of.partition)?));
        }
        let state = known.as_ref().and_then(|(_, state)| state.as_ref());
        if let Some(state) = state.filter(|state| state.is_live()) {
            let unread = position.offset.0..state.last_stable_offset().0;
            let Backlog { records, oldest_ms, .. } =
                counter.count(of.partition, state, unread).await?;
            let committed_ms = position.committed_ms;
            let missed = log.missed_records(of, &position, state)
                + log.readers.missed_tombstones(of, &position, state);
            let since = Duration::from_millis(shard.time_ms().abs_diff(position.missed_ms));
            let is_recent = missed > position.missed || since < discards::RECENT;
            let recently_missed = if is_recent { missed } else { 0 };
            let age_ms = oldest_ms.map_or(0, |oldest| log.node.time_ms().saturating_sub(oldest));
            let lag = SubscriptionLag {
                records,
                oldest_ms,
                missed,
                recently_missed,
                committed_ms,
                age_ms: u64::try_from(age_ms).unwrap_or(0),
                positions: 1,
            };
            found.push((of.subscription, lag));
        }
    }
    Ok((found, last))
}

/// Returns each subscription's last computed lag, summed over the shards that this node still
/// leads.
pub(crate) fn local_lags(log: &Log) -> BTreeMap<SubscriptionId, SubscriptionLag> {
    let mut all: BTreeMap<SubscriptionId, SubscriptionLag> = BTreeMap::new();
    for (shard, found) in log.lags.found.lock().iter() {
        // Skip shards that this node no longer leads: their new leader reports them.
        if log.node.raft.shard(*shard).is_some_and(|shard| is_ready_leader(&shard)) {
            found.iter().for_each(|(id, lag)| all.entry(*id).or_default().add(*lag));
        }
    }
    all
}

/// The name and help of the gauges of each subscription.
const GAUGES: [(&str, &str); 3] = [
    (
        "broker_subscription_behind_records",
        "Unacknowledged records of a durable subscription on the shards that this node leads; sum \
         over all nodes",
    ),
    (
        "broker_subscription_behind_seconds",
        "Age in seconds of a durable subscription's oldest unacknowledged record; take the maximum \
         over all nodes",
    ),
    (
        "broker_subscription_missed_records",
        "Records that retention has deleted before a durable subscription read them, since \
         its creation; sum over all nodes",
    ),
];

/// Collector that exports subscription lag on `/metrics`.
#[derive(Debug)]
pub(crate) struct LagCollector(pub(crate) Weak<Log>);

impl LagCollector {
    /// Returns the name and the [`GAUGES`] of each exported subscription, and the number left out.
    /// Subscriptions with a consumer come first, by descending lag, then the others by most recent
    /// commit.
    fn samples(log: &Log) -> (Vec<(String, [u64; 3])>, usize) {
        let measured_at = *log.lags.measured_at.lock();
        let found = local_lags(log);
        if measured_at.is_none_or(|at| at.elapsed() > LAG_AGE_MAX) {
            return (Vec::new(), found.len());
        }
        let all: Vec<(String, SubscriptionLag)> = log.node.catalog.read(|catalog| {
            let name = |id: SubscriptionId| catalog.subscription(id).map(|row| row.name.clone());
            found.into_iter().filter_map(|(id, lag)| Some((name(id)?, lag))).collect()
        });
        let attached = log.lags.attached.lock().clone();
        let max = log.node.options.subscribe.gauges_max;
        let omitted = all.len().saturating_sub(max);
        let exported = top(all, max, |name, lag| {
            (attached.contains(name).then_some(lag.records), lag.committed_ms)
        });
        let rows = exported
            .into_iter()
            .map(|(name, lag)| (name, [lag.records, lag.age_ms / 1_000, lag.missed]));
        (rows.collect(), omitted)
    }
}

impl Collector for LagCollector {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> Result<(), fmt::Error> {
        let (objects, omitted) =
            self.0.upgrade().map(|log| Self::samples(&log)).unwrap_or_default();
        let subscriptions = Exported { label: "subscription", objects };
        for (at, (name, help)) in GAUGES.into_iter().enumerate() {
            subscriptions.gauge(&mut encoder, name, help, |values| values[at])?;
        }
        let help = "Durable subscriptions with positions on this node whose lag is not exported";
        encode_omitted(&mut encoder, "broker_subscriptions_omitted", help, omitted)
    }
}
