//! Lag of durable subscriptions, for `/metrics` and the console. Each node covers the partitions
//! that it leads, so the values of all nodes add up to the cluster total.
//!
//! All positions are scanned periodically, page by page. With many positions, scans run less often,
//! so that they use at most 2% of a core.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::Duration;

use kontiki_raft::Shard;
use kontiki_shards::leads;
use kontiki_state::partition::read::{self, Limit, Plan};
use kontiki_state::partition::{PartitionState, Position, PositionOf};
use kontiki_storage::id::{PartitionId, ShardId, SubscriptionId};
use kontiki_storage::{Error, View};
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric as _};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::gauge::ConstGauge;
use tokio::time::Instant;

use crate::Log;

/// Minimum interval between two scans.
const EVERY: Duration = Duration::from_secs(10);
/// Minimum pause after a scan, as a multiple of the scan's duration.
const REST: u32 = 50;
/// Number of positions to read before yielding to other tasks.
const PAGE: usize = 500;

/// A subscription's lag over a set of partitions.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Behind {
    /// Number of unacknowledged records.
    pub records: u64,
    /// Append time of the oldest unacknowledged record, in milliseconds since the Unix epoch.
    pub oldest_ms: Option<i64>,
    /// Time of the subscription's last commit.
    noted_ms: i64,
}

impl Behind {
    fn add(&mut self, other: Self) {
        self.records += other.records;
        self.noted_ms = self.noted_ms.max(other.noted_ms);
        self.oldest_ms = self.oldest_ms.into_iter().chain(other.oldest_ms).min();
    }
}

type ByShard = BTreeMap<ShardId, BTreeMap<SubscriptionId, Behind>>;

/// The results of the last lag scan.
#[derive(Debug, Default)]
pub(crate) struct Lags {
    found: Mutex<ByShard>,
    /// Names of the subscriptions with a consumer on any node. Collected only while there are too
    /// many subscriptions to export all.
    attached: Mutex<BTreeSet<String>>,
}

impl Lags {
    fn lock(&self) -> MutexGuard<'_, ByShard> {
        self.found.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Recomputes the lag of subscriptions periodically. Never returns.
pub(crate) async fn run(log: &Arc<Log>) {
    let every = EVERY.min(Duration::from_millis(log.node.options.timers.expiry_check_ms));
    loop {
        let begun = Instant::now();
        let mut found = ByShard::new();
        if log.node.catalog.look(|catalog| catalog.subscriptions_after("").next().is_some()) {
            for shard in log.node.led() {
                found.insert(shard.id(), of_shard(&shard).await);
            }
        }
        *log.lags.lock() = found;
        let pause = every.max(begun.elapsed() * REST);
        let mut attached = BTreeSet::new();
        if led_here(log).len() > log.node.options.subscribe.gauges_max {
            let (open, _) = log.open_everywhere().await;
            attached.extend(open.into_iter().map(|open| open.name));
        }
        *log.lags.attached.lock().unwrap_or_else(PoisonError::into_inner) = attached;
        tokio::time::sleep(pause).await;
    }
}

async fn of_shard(shard: &Shard) -> BTreeMap<SubscriptionId, Behind> {
    let mut all: BTreeMap<SubscriptionId, Behind> = BTreeMap::new();
    let mut after = None;
    while leads(shard) {
        let (found, last) = match page(shard, after) {
            Ok(found) => found,
            Err(error) => {
                tracing::debug!(shard = %shard.id(), %error, "failed to read subscription \
                     positions");
                return all;
            }
        };
        for (subscription, behind) in found {
            all.entry(subscription).or_default().add(behind);
        }
        if last.is_none() {
            return all;
        }
        after = last;
        tokio::task::yield_now().await;
    }
    all
}

type Page = (Vec<(SubscriptionId, Behind)>, Option<PositionOf>);

/// Returns the lag for the next page of positions, and the last key if more may follow.
fn page(shard: &Shard, after: Option<PositionOf>) -> Result<Page, Error> {
    let (view, space) = shard.view();
    let view = view.as_ref();
    let rows = read::noted_positions(view, space, after, PAGE)?;
    let last = rows.last().map(|(of, _)| *of).filter(|_| rows.len() == PAGE);
    let mut known: Option<(PartitionId, Option<PartitionState>)> = None;
    let mut found = Vec::with_capacity(rows.len());
    for (of, position) in rows {
        if known.as_ref().is_none_or(|(partition, _)| *partition != of.partition) {
            known = Some((of.partition, read::partition(view, space, of.partition)?));
        }
        let state = known.as_ref().and_then(|(_, state)| state.as_ref());
        if let Some(state) = state.filter(|state| state.is_live()) {
            let behind = behind(view, shard, of.partition, state, position)?;
            found.push((of.subscription, behind));
        }
    }
    Ok((found, last))
}

fn behind(
    view: &dyn View,
    shard: &Shard,
    partition: PartitionId,
    state: &PartitionState,
    position: Position,
) -> Result<Behind, Error> {
    let from = position.offset.max(state.log_start_offset);
    let records = state.log_end_offset.0.saturating_sub(from.0);
    let noted_ms = position.noted_ms;
    if records == 0 {
        return Ok(Behind { noted_ms, ..Behind::default() });
    }
    let one = Limit { bytes_max: 1, rows_max: 1 };
    let (_, space) = shard.view();
    let oldest_ms = match read::batches_from(view, space, partition, state, from, one)? {
        Plan::Batches(batches) => batches.first().map(|batch| batch.row.append_time),
        Plan::BelowStart | Plan::AboveEnd => None,
    };
    Ok(Behind { records, oldest_ms, noted_ms })
}

/// Returns the lag from the last scan, summed over the shards that this node still leads.
pub(crate) fn led_here(log: &Log) -> BTreeMap<SubscriptionId, Behind> {
    let mut all: BTreeMap<SubscriptionId, Behind> = BTreeMap::new();
    for (shard, found) in log.lags.lock().iter() {
        // A shard that has a new leader is reported by that node.
        if log.node.raft.shard(*shard).is_some_and(|shard| leads(&shard)) {
            found.iter().for_each(|(id, behind)| all.entry(*id).or_default().add(*behind));
        }
    }
    all
}

/// Collector that exports subscription lag on `/metrics`.
pub(crate) struct ShowLags(pub(crate) Weak<Log>);

impl fmt::Debug for ShowLags {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ShowLags").finish_non_exhaustive()
    }
}

impl ShowLags {
    /// Returns the name, lag in records and lag in seconds of each exported subscription, and the
    /// number omitted. Subscriptions with a consumer take priority, by descending lag; then come
    /// the most recently committed ones.
    fn figures(log: &Log) -> (Vec<(String, u64, u64)>, usize) {
        let found = led_here(log);
        let mut all: Vec<(String, Behind)> = log.node.catalog.look(|catalog| {
            let name = |id: SubscriptionId| catalog.subscription(id).map(|row| row.name.clone());
            found.into_iter().filter_map(|(id, behind)| Some((name(id)?, behind))).collect()
        });
        let attached = log.lags.attached.lock().unwrap_or_else(PoisonError::into_inner).clone();
        all.sort_by_cached_key(|(name, behind)| {
            Reverse((attached.contains(name).then_some(behind.records), behind.noted_ms))
        });
        let omitted = all.len().saturating_sub(log.node.options.subscribe.gauges_max);
        all.truncate(log.node.options.subscribe.gauges_max);
        let now_ms = log.node.time_ms();
        let figures = all.into_iter().map(|(name, behind)| {
            let age_ms = behind.oldest_ms.map_or(0, |oldest| now_ms.saturating_sub(oldest));
            (name, behind.records, u64::try_from(age_ms / 1_000).unwrap_or(0))
        });
        let mut figures: Vec<_> = figures.collect();
        figures.sort();
        (figures, omitted)
    }
}

impl Collector for ShowLags {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> Result<(), fmt::Error> {
        let (figures, omitted) =
            self.0.upgrade().map(|log| Self::figures(&log)).unwrap_or_default();
        let help = "Unacknowledged records of a durable subscription on the shards that this node \
                    leads; sum over all nodes";
        let name = "broker_subscription_behind_records";
        let mut family = encoder.encode_descriptor(name, help, None, MetricType::Gauge)?;
        for (subscription, records, _) in &figures {
            let labels = [("subscription", subscription.as_str())];
            ConstGauge::new(*records).encode(family.encode_family(&labels)?)?;
        }
        let help = "Age in seconds of a durable subscription's oldest unacknowledged record; take \
                    the maximum over all nodes";
        let name = "broker_subscription_behind_seconds";
        let mut family = encoder.encode_descriptor(name, help, None, MetricType::Gauge)?;
        for (subscription, _, seconds) in &figures {
            let labels = [("subscription", subscription.as_str())];
            ConstGauge::new(*seconds).encode(family.encode_family(&labels)?)?;
        }
        let help = "Durable subscriptions with positions on this node whose lag is not exported";
        let name = "broker_subscriptions_omitted";
        let family = encoder.encode_descriptor(name, help, None, MetricType::Gauge)?;
        ConstGauge::new(omitted as u64).encode(family)
    }
}
