//! Consumer lag metrics for the groups whose shards this node leads.
//!
//! The committed offsets are local, but most partitions are led by other nodes. So end offsets are
//! requested periodically, many partitions per request, using at most 2% of a core. Only groups
//! with members, [recently used](crate::recent) groups and those exported in the last round are
//! read.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::Duration;

use kontiki_coordinator::{Coordinator, Limits};
use kontiki_log::offsets::{At, Query};
use kontiki_raft::Shard;
use kontiki_shards::options::bounds;
use kontiki_shards::{Error, Routing, leads};
use kontiki_state::group::read;
use kontiki_storage::id::ShardId;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric as _};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::gauge::ConstGauge;
use tokio::sync::Notify;
use tokio::time::Instant;

use crate::Groups;
use crate::offsets::Position;
use crate::recent::used_ms;

/// Minimum interval between two rounds over all groups.
const EVERY: Duration = Duration::from_secs(10);
/// Interval per group with members; applies if the total exceeds the minimum interval.
const FOR_EACH: Duration = Duration::from_millis(30);
/// Pause after each request, as a multiple of the request's duration.
const REST: u32 = 50;
/// Number of groups to read before yielding to other tasks.
const PAGE: usize = 100;
/// One in this many exported series is reserved for groups that have lag and no members, because
/// their consumers may have crashed.
const RESERVED_PART: usize = 10;

/// A group's lag over all its partitions.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
struct Behind {
    records: u64,
    /// Append time of the oldest unread record, in milliseconds since the Unix epoch.
    oldest_ms: Option<i64>,
    /// Whether the lag is incomplete because a partition leader did not respond.
    unknown: bool,
    has_members: bool,
    /// Whether the group has ever had members.
    was_joined: bool,
    /// Time of the group's last commit or membership change.
    used_ms: i64,
}

type Found = BTreeMap<(ShardId, String), Behind>;

/// The results of the last round.
#[derive(Debug, Default)]
pub(crate) struct Lags {
    /// The exported groups, and the number of omitted groups.
    shown: Mutex<(Found, usize)>,
    /// Starts the next round early.
    pub(crate) refresh: Notify,
}

/// Recomputes the lag of groups periodically. Never returns.
pub(crate) async fn run(groups: &Arc<Groups>) {
    let every = EVERY.min(Duration::from_millis(groups.node.options.timers.expiry_check_ms));
    let max = groups.node.options.groups.gauges_max;
    // Candidates from the last round, so that newer groups cannot displace one that has lag.
    let mut kept: BTreeSet<(ShardId, String)> = BTreeSet::new();
    loop {
        let mut names: BTreeSet<(ShardId, String)> = groups.kept_names().into_iter().collect();
        names.extend(groups.recent.latest());
        names.extend(kept.iter().cloned());
        let mut found = Found::new();
        for shard in groups.node.led() {
            if let Err(error) = of_shard(groups, &shard, &names, &mut found).await {
                tracing::debug!(shard = %shard.id(), %error, "failed to compute group lag for \
                     shard");
                found.retain(|(id, _), _| *id != shard.id());
            }
        }
        let active = found.values().filter(|one| one.has_members).count();
        let pause = every.max(FOR_EACH * u32::try_from(active).unwrap_or(u32::MAX));
        kept.retain(|key| found.get(key).is_some_and(|one| one.unknown));
        let shown = select(found, max);
        kept = kept.into_iter().take(max).chain(shown.keys().cloned()).collect();
        let omitted = groups.recent.count().saturating_sub(shown.len());
        *groups.lags.shown.lock().unwrap_or_else(PoisonError::into_inner) = (shown, omitted);
        let _ = tokio::time::timeout(pause, groups.lags.refresh.notified()).await;
    }
}

/// Selects at most `max` groups to export: groups with members by descending lag, then groups
/// without members that have lag, then the rest. Groups without members are ordered by last use,
/// newest first.
fn select(found: Found, max: usize) -> Found {
    // Omit groups with unknown lag instead of reporting zero.
    let known = found.into_iter().filter(|(_, one)| !one.unknown);
    let (mut active, mut idle): (Vec<_>, Vec<_>) = known.partition(|(_, one)| one.has_members);
    active.sort_by_key(|(_, one)| Reverse(one.records));
    idle.sort_by_key(|(_, one)| (one.records == 0, Reverse(one.used_ms)));
    let idle_behind = idle.iter().filter(|(_, one)| one.records > 0).count();
    active.truncate(max - idle_behind.min(max / RESERVED_PART));
    let may_have_crashed = |(_, one): &mut (_, Behind)| one.was_joined && one.records > 0;
    let crashed: Vec<_> = idle.extract_if(.., may_have_crashed).take(max / RESERVED_PART).collect();
    active.into_iter().chain(crashed).chain(idle).take(max).collect()
}

async fn of_shard(
    groups: &Groups,
    shard: &Shard,
    names: &BTreeSet<(ShardId, String)>,
    found: &mut Found,
) -> Result<(), Error> {
    let mut positions: Vec<(String, Position)> = Vec::new();
    let id = shard.id();
    let names: Vec<&String> = names.iter().filter(|key| key.0 == id).map(|key| &key.1).collect();
    for (number, name) in (1_usize..).zip(names) {
        if number.is_multiple_of(PAGE) {
            tokio::task::yield_now().await;
        }
        let (head, members, committed) = {
            let (view, space) = shard.view();
            let Some((head, members)) = read::group(view.as_ref(), space, name)? else { continue };
            (head, members, read::all_committed(view.as_ref(), space, name)?)
        };
        let (has_members, used_ms) = (head.members > 0, used_ms(&head, &committed));
        let was_joined = head.epoch > 0;
        let behind = Behind { has_members, was_joined, used_ms, ..Behind::default() };
        let mut named = groups.named(committed);
        match Coordinator::load(Limits::default(), head.epoch, &members, 0) {
            Ok(stored) => groups.add_uncommitted(&stored.describe(), &mut named),
            Err(error) => tracing::debug!(group = name, %error, "failed to decode group members"),
        }
        // Without any partition, the lag is unknown and not zero.
        if named.is_empty() {
            continue;
        }
        found.insert((id, name.clone()), behind);
        positions.extend(named.into_iter().map(|position| (name.clone(), position)));
        while positions.len() >= bounds::PARTITIONS_MAX {
            let some = positions.drain(..bounds::PARTITIONS_MAX).collect();
            ask(groups, id, some, found).await?;
        }
    }
    if positions.is_empty() {
        return Ok(());
    }
    ask(groups, id, positions, found).await
}

/// Adds the lag of these partitions to their groups' totals.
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

/// Collector that exports group lag on `/metrics`.
pub(crate) struct ShowLags(pub(crate) Weak<Groups>);

impl fmt::Debug for ShowLags {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ShowLags").finish_non_exhaustive()
    }
}

impl ShowLags {
    /// Returns the name, lag in records and lag in seconds of each exported group, and the number
    /// of omitted groups.
    fn figures(groups: &Groups) -> (Vec<(String, u64, u64)>, usize) {
        let node = &groups.node;
        let (found, omitted) =
            groups.lags.shown.lock().unwrap_or_else(PoisonError::into_inner).clone();
        // A group whose shard has a new leader is exported by that node.
        let is_here = |id: ShardId| node.raft.shard(id).is_some_and(|shard| leads(&shard));
        let shown = found.into_iter().filter(|((id, _), _)| is_here(*id));
        let now_ms = node.time_ms();
        let figures = shown.map(|((_, name), behind)| {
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
            self.0.upgrade().map(|groups| Self::figures(&groups)).unwrap_or_default();
        let help = "Consumer group lag in records, for groups that this node coordinates";
        let name = "broker_group_behind_records";
        let mut family = encoder.encode_descriptor(name, help, None, MetricType::Gauge)?;
        for (group, records, _) in &figures {
            let labels = [("group", group.as_str())];
            ConstGauge::new(*records).encode(family.encode_family(&labels)?)?;
        }
        let help = "Age in seconds of the oldest record that a consumer group has not committed";
        let name = "broker_group_behind_seconds";
        let mut family = encoder.encode_descriptor(name, help, None, MetricType::Gauge)?;
        for (group, _, seconds) in &figures {
            let labels = [("group", group.as_str())];
            ConstGauge::new(*seconds).encode(family.encode_family(&labels)?)?;
        }
        let help = "Consumer groups that this node coordinates and whose lag is not exported";
        let family =
            encoder.encode_descriptor("broker_groups_omitted", help, None, MetricType::Gauge)?;
        ConstGauge::new(omitted as u64).encode(family)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn selected(groups: Vec<(String, Behind)>, max: usize) -> Vec<String> {
        let found = groups.into_iter().map(|(name, one)| ((ShardId(1), name), one)).collect();
        select(found, max).into_keys().map(|(_, name)| name).collect()
    }

    fn group(name: &str, has_members: bool, used_ms: i64, records: u64) -> (String, Behind) {
        (name.to_owned(), Behind { records, has_members, used_ms, ..Behind::default() })
    }

    #[test]
    fn members_come_first_and_then_recent_use() {
        let groups = vec![
            group("abandoned", false, 5, 1_000),
            group("active", true, 1, 0),
            group("crashed", false, 9, 1),
        ];
        assert_eq!(selected(groups.clone(), 1), ["active"]);
        assert_eq!(selected(groups, 2), ["active", "crashed"]);
    }

    #[test]
    fn newer_groups_without_members_do_not_hide_a_crashed_group() {
        for (was_joined, records_of_newer) in [(false, 0), (true, 0), (true, 50)] {
            let newer = (0..100).map(|n| group(&format!("g{n}"), false, 9, records_of_newer));
            let (name, behind) = group("crashed", false, 5, 1);
            let shown =
                selected(newer.chain([(name, Behind { was_joined, ..behind })]).collect(), 100);
            assert_eq!((shown.len(), shown[0].as_str()), (100, "crashed"));
        }
    }

    #[test]
    fn a_crashed_group_is_shown_among_many_with_members() {
        let mut groups: Vec<_> = (0..20).map(|n| group(&format!("g{n}"), true, 9, n)).collect();
        groups.extend([group("crashed", false, 5, 1), group("done", false, 7, 0)]);
        let shown = selected(groups, 10);
        assert_eq!((shown.len(), shown[0].as_str()), (10, "crashed"));
    }
}
