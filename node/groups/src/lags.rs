//! How far groups are behind, for `/metrics`: those whose shards this node leads.
//!
//! Their offsets are here, and most of their partitions are led elsewhere. So leaders are asked
//! from time to time, about many partitions at once; it takes a fiftieth of a core at most.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::fmt;
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::Duration;

use kontiki_domain::group::read;
use kontiki_log::offsets::{At, Query};
use kontiki_raft::Shard;
use kontiki_shards::options::bounds;
use kontiki_shards::{Error, Routing, leads};
use kontiki_storage::id::ShardId;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric as _};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::gauge::ConstGauge;
use tokio::time::Instant;

use crate::Groups;
use crate::offsets::Position;

/// Between two looks at all groups, at least.
const EVERY: Duration = Duration::from_secs(10);
/// ... and so long for each group, where that is more: many idle groups cost no more than a few.
const FOR_EACH: Duration = Duration::from_millis(30);
/// ... and after each question, so many times as long as it took.
const REST: u32 = 50;
/// Groups that are read in one step.
const PAGE: usize = 100;

/// What a group hasn't read.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
struct Behind {
    records: u64,
    /// When the oldest of them was stored, in milliseconds since 1970.
    oldest_ms: Option<i64>,
    /// Not all leaders have answered.
    unknown: bool,
}

type Found = BTreeMap<(ShardId, String), Behind>;

/// What was found last.
#[derive(Debug, Default)]
pub(crate) struct Lags(Mutex<Found>);

/// Ends never.
pub(crate) async fn run(groups: &Arc<Groups>) {
    let every = EVERY.min(Duration::from_millis(groups.node.options.timers.expiry_check_ms));
    loop {
        let mut found = Found::new();
        for shard in groups.node.led() {
            if let Err(error) = of_shard(groups, &shard, &mut found).await {
                tracing::debug!(shard = %shard.id(), %error, "groups of a shard aren't shown");
            }
        }
        let pause = every.max(FOR_EACH * u32::try_from(found.len()).unwrap_or(u32::MAX));
        *groups.lags.0.lock().unwrap_or_else(PoisonError::into_inner) = found;
        tokio::time::sleep(pause).await;
    }
}

async fn of_shard(groups: &Groups, shard: &Shard, found: &mut Found) -> Result<(), Error> {
    let mut after = String::new();
    let mut positions: Vec<(String, Position)> = Vec::new();
    while leads(shard) {
        let names: Vec<String> = {
            let (view, space) = shard.view();
            let page = read::groups(view.as_ref(), space, &after, PAGE)?;
            page.into_iter().map(|(name, _)| name).collect()
        };
        let is_last = names.len() < PAGE;
        for name in names {
            let committed = {
                let (view, space) = shard.view();
                read::all_committed(view.as_ref(), space, &name)?
            };
            found.insert((shard.id(), name.clone()), Behind::default());
            let named = groups.named(committed).into_iter();
            positions.extend(named.map(|position| (name.clone(), position)));
            while positions.len() >= bounds::PARTITIONS_MAX {
                let some = positions.drain(..bounds::PARTITIONS_MAX).collect();
                ask(groups, shard.id(), some, found).await?;
            }
            after = name;
        }
        if is_last {
            break;
        }
        tokio::task::yield_now().await;
    }
    if positions.is_empty() {
        return Ok(());
    }
    ask(groups, shard.id(), positions, found).await
}

/// Adds what is unread in these partitions.
async fn ask(
    groups: &Groups,
    shard: ShardId,
    positions: Vec<(String, Position)>,
    found: &mut Found,
) -> Result<(), Error> {
    let begun = Instant::now();
    let asked = |at: fn(&Position) -> At| {
        let query = |(_, one): &(String, Position)| Query {
            topic: one.topic.clone(),
            partition: one.partition,
            at: at(one),
        };
        groups.log.list_offsets(positions.iter().map(query).collect(), Routing::Forward)
    };
    let next = |one: &Position| At::Offset(one.committed.as_ref().map_or(0, |its| its.offset));
    let (ends, unread) = tokio::try_join!(asked(|_| At::Latest), asked(next))?;
    for (((group, _), end), unread) in positions.into_iter().zip(ends).zip(unread) {
        let behind = found.entry((shard, group)).or_default();
        let (Ok(end), Ok(unread)) = (end, unread) else {
            behind.unknown = true;
            continue;
        };
        if let (Some((end, _)), Some((first, stored_ms))) = (end.offset, unread.offset)
            && end > first
        {
            behind.records += end - first;
            behind.oldest_ms = behind.oldest_ms.into_iter().chain(stored_ms).min();
        }
    }
    tokio::time::sleep(begun.elapsed() * REST).await;
    Ok(())
}

/// For `/metrics`.
pub(crate) struct ShowLags(pub(crate) Weak<Groups>);

impl fmt::Debug for ShowLags {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ShowLags").finish_non_exhaustive()
    }
}

impl ShowLags {
    /// Names, records and seconds, of those that are the furthest behind.
    fn figures(groups: &Groups) -> Vec<(String, u64, u64)> {
        let node = &groups.node;
        let found = groups.lags.0.lock().unwrap_or_else(PoisonError::into_inner).clone();
        // One that has moved away since is shown by its new leader. Unknown is not zero.
        let is_here = |id: ShardId| node.raft.shard(id).is_some_and(|shard| leads(&shard));
        let shown = found.into_iter().filter(|((id, _), one)| !one.unknown && is_here(*id));
        let mut all: Vec<(String, Behind)> = shown.map(|((_, name), one)| (name, one)).collect();
        all.sort_by(|a, b| (Reverse(a.1.records), &a.0).cmp(&(Reverse(b.1.records), &b.0)));
        all.truncate(node.options.groups.gauges_max);
        let now_ms = node.time_ms();
        let figures = all.into_iter().map(|(name, behind)| {
            let age_ms = behind.oldest_ms.map_or(0, |oldest| now_ms.saturating_sub(oldest));
            (name, behind.records, u64::try_from(age_ms / 1_000).unwrap_or(0))
        });
        let mut figures: Vec<_> = figures.collect();
        figures.sort();
        figures
    }
}

impl Collector for ShowLags {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> Result<(), fmt::Error> {
        let figures = self.0.upgrade().map(|groups| Self::figures(&groups)).unwrap_or_default();
        let help = "Records that a consumer group hasn't read yet, of groups that this node \
                    coordinates";
        let name = "broker_group_behind_records";
        let mut family = encoder.encode_descriptor(name, help, None, MetricType::Gauge)?;
        for (group, records, _) in &figures {
            let labels = [("group", group.as_str())];
            ConstGauge::new(*records).encode(family.encode_family(&labels)?)?;
        }
        let help = "Age of the oldest of these records";
        let name = "broker_group_behind_seconds";
        let mut family = encoder.encode_descriptor(name, help, None, MetricType::Gauge)?;
        for (group, _, seconds) in &figures {
            let labels = [("group", group.as_str())];
            ConstGauge::new(*seconds).encode(family.encode_family(&labels)?)?;
        }
        Ok(())
    }
}
