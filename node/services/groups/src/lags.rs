//! Consumer lag metrics for the groups whose shards this node leads.
//!
//! Committed offsets are local, but most end offsets must be requested from other nodes. Lag is
//! therefore computed periodically, and less often with many partitions. Only groups that have
//! members, were [recently used](crate::recent) or already have a lag metric are included.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::sync::{Arc, Weak};
use std::time::Duration;

use kontiki_base::Error;
use kontiki_base::object_metrics::{Exported, encode_omitted, top};
use kontiki_base::options::bounds;
use kontiki_log::{LAG_AGE_MAX, lag_interval, lag_pause};
use kontiki_raft::Shard;
use kontiki_shards::is_ready_leader;
use kontiki_state::group::read;
use kontiki_storage::id::ShardId;
use parking_lot::Mutex;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;
use tokio::sync::Notify;
use tokio::time::Instant;

use crate::Groups;
use crate::offsets::{Lag, Position};
use crate::stored::StoredPositions;

/// A group with members lengthens the interval as much as this many partitions.
const GROUP_WEIGHT: usize = 6;
/// Limits the time by which an unavailable partition delays the lag of other groups.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
/// A measurement stands in for a failed one up to this age, so that an election restarts no alert.
/// The limit is one and a half intervals if that is longer.
const FALLBACK_AGE_MAX: Duration = Duration::from_secs(30);
/// Number of groups to read before yielding to other tasks.
const GROUPS_PER_YIELD: usize = 100;
/// One in this many lag metrics is reserved for groups that have lag but no members, whose
/// consumers may have crashed.
const RESERVED_DIVISOR: usize = 10;

/// A group's lag over all its partitions.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
struct GroupLag {
    records: u64,
    /// Age of the oldest unread record when the lag was measured.
    age_ms: u64,
    /// The time at which the committed offsets were read.
    measured_at: Option<Instant>,
    /// Whether the lag is incomplete because a partition leader did not respond.
    unknown: bool,
    has_members: bool,
    /// Whether the group has ever had members.
    had_members: bool,
    /// Time of the group's last commit or membership change.
    used_ms: i64,
    /// Whether the group has no members and was not used within the retention period. A permanent
    /// group can stay so forever, while its lag grows.
    is_abandoned: bool,
}

impl GroupLag {
    fn is_newer_than(&self, age: Duration) -> bool {
        self.measured_at.is_some_and(|at| at.elapsed() < age)
    }
}

type GroupKey = (ShardId, String);
type LagsByGroup = BTreeMap<GroupKey, GroupLag>;

/// One measurement of all groups. The groups of different shards share their requests.
#[derive(Default)]
struct Round<'a> {
    found: LagsByGroup,
    /// The positions whose lag is not yet part of `found`.
    pending: Vec<(&'a GroupKey, Position)>,
    /// Number of positions that were measured.
    measured: usize,
}

/// The most recently computed lag of the consumer groups.
#[derive(Debug, Default)]
pub(crate) struct LagCache {
    /// The groups whose lag is exported as metrics, and the number of groups omitted because of the
    /// limit.
    exported: Mutex<(LagsByGroup, usize)>,
    /// Triggers an early recomputation of the groups' lag.
    pub(crate) refresh: Notify,
}

/// Recomputes the lag of groups periodically. Never returns.
pub(crate) async fn run(groups: &Arc<Groups>) {
    let max = groups.node.options.groups.gauges_max;
    // The groups whose lag was exported last time. They are rechecked even if they are inactive, so
    // that a lagging group keeps its metric.
    let mut candidates: BTreeSet<(ShardId, String)> = BTreeSet::new();
    loop {
        let started = Instant::now();
        let mut names: BTreeSet<(ShardId, String)> = groups.active_groups().into_iter().collect();
        names.extend(groups.recent.latest());
        names.extend(candidates.iter().cloned());
        let mut round = Round::default();
        for shard in groups.node.maintained_shards() {
            if let Err(error) = Box::pin(collect_shard(groups, &shard, &names, &mut round)).await {
                tracing::debug!(shard = %shard.id(), %error, "failed to read the groups of shard");
            }
        }
        Box::pin(add_partition_lags(groups, &mut round)).await;
        let Round { mut found, measured, .. } = round;
        let active = found.values().filter(|one| one.has_members).count();
        let mut interval = lag_interval(&groups.node, measured + active * GROUP_WEIGHT);
        if fall_back(&mut found, &groups.lags.exported.lock().0, interval) {
            // The previous values could expire within another full interval.
            interval /= 2;
        }
        candidates.retain(|key| found.get(key).is_some_and(|one| one.unknown));
        let exported = select(found, max);
        candidates = candidates.into_iter().take(max).chain(exported.keys().cloned()).collect();
        let omitted = groups.recent.count().saturating_sub(exported.len());
        *groups.lags.exported.lock() = (exported, omitted);
        let pause = lag_pause(&groups.node, interval, started.elapsed());
        let _ = tokio::time::timeout(pause, groups.lags.refresh.notified()).await;
    }
}

/// Replaces each unknown lag with the group's previous one, if that is recent. Returns whether it
/// replaced any.
fn fall_back(found: &mut LagsByGroup, previous: &LagsByGroup, interval: Duration) -> bool {
    let age_max = FALLBACK_AGE_MAX.max(interval * 3 / 2);
    let mut is_replaced = false;
    for (key, lag) in found.iter_mut().filter(|(_, lag)| lag.unknown) {
        if let Some(before) = previous.get(key).filter(|it| it.is_newer_than(age_max)) {
            *lag = *before;
            is_replaced = true;
        }
    }
    is_replaced
}

/// Selects at most `max` groups to export lag metrics for. Prefers groups with members and high
/// lag, then empty groups with lag, then recently used ones. Abandoned groups come last.
fn select(found: LagsByGroup, max: usize) -> LagsByGroup {
    // Omit groups with unknown lag instead of reporting zero.
    let known = found.into_iter().filter(|(_, one)| !one.unknown);
    let (active, mut idle): (Vec<_>, Vec<_>) = known.partition(|(_, one)| one.has_members);
    idle.sort_by_key(|(_, one)| (one.is_abandoned, one.records == 0, Reverse(one.used_ms)));
    let is_lagging = |one: &GroupLag| one.records > 0 && !one.is_abandoned;
    let idle_lagging = idle.iter().filter(|(_, one)| is_lagging(one)).count();
    let active = top(active, max - idle_lagging.min(max / RESERVED_DIVISOR), |_, one| one.records);
    let may_have_crashed = |(_, one): &mut (_, GroupLag)| one.had_members && is_lagging(one);
    let crashed: Vec<_> =
        idle.extract_if(.., may_have_crashed).take(max / RESERVED_DIVISOR).collect();
    active.into_iter().chain(crashed).chain(idle).take(max).collect()
}

async fn collect_shard<'a>(
    groups: &Groups,
    shard: &Shard,
    names: &'a BTreeSet<GroupKey>,
    round: &mut Round<'a>,
) -> Result<(), Error> {
    let id = shard.id();
    let keys: Vec<&GroupKey> = names.iter().filter(|key| key.0 == id).collect();
    for (number, key) in (1_usize..).zip(keys) {
        let name = &key.1;
        if number.is_multiple_of(GROUPS_PER_YIELD) {
            tokio::task::yield_now().await;
        }
        let (head, StoredPositions { mut positions, used_ms, .. }) = {
            let (view, space) = shard.view();
            let Some((head, _)) = read::group(view.as_ref(), space, name)? else { continue };
            let stored = groups.read_positions(view.as_ref(), space, name.clone(), &head)?;
            (head, stored)
        };
        let has_members = head.members > 0;
        let (had_members, measured_at) = (head.epoch > 0, Some(Instant::now()));
        let idle_ms = groups.node.time_ms().saturating_sub(used_ms);
        let is_abandoned = !has_members && idle_ms >= groups.node.options.groups.retention_ms;
        let lag = GroupLag {
            measured_at,
            has_members,
            had_members,
            used_ms,
            is_abandoned,
            ..GroupLag::default()
        };
        // A running group may have skipped the old records of a partition on purpose. Once it has
        // commits, the partitions without one therefore do not raise the alert.
        if has_members && positions.iter().any(|it| it.committed.is_some()) {
            positions.retain(|it| it.committed.is_some());
        }
        // If the group has no known partitions, export no lag for it instead of a lag of zero.
        if positions.is_empty() {
            continue;
        }
        round.found.insert(key.clone(), lag);
        for position in positions {
            round.pending.push((key, position));
            if round.pending.len() == bounds::PARTITIONS_MAX {
                add_partition_lags(groups, round).await;
            }
        }
    }
    Ok(())
}

/// Adds the lag of the pending positions to their groups' totals.
async fn add_partition_lags(groups: &Groups, round: &mut Round<'_>) {
    let (keys, positions): (Vec<&GroupKey>, Vec<Position>) = round.pending.drain(..).unzip();
    round.measured += positions.len();
    let lags = groups.lags(positions, REQUEST_TIMEOUT).await.unwrap_or_default();
    let now_ms = groups.node.time_ms();
    for (at, key) in keys.into_iter().enumerate() {
        let (lag, partition) = (round.found.entry(key.clone()).or_default(), lags.get(at));
        let records = partition.and_then(Lag::records);
        lag.unknown |= records.is_none();
        lag.records += records.unwrap_or(0);
        let oldest_ms = partition.and_then(|it| it.oldest_ms).unwrap_or(now_ms);
        lag.age_ms = lag.age_ms.max(u64::try_from(now_ms.saturating_sub(oldest_ms)).unwrap_or(0));
    }
}

/// Collector that exports group lag on `/metrics`.
#[derive(Debug)]
pub(crate) struct LagCollector(pub(crate) Weak<Groups>);

impl LagCollector {
    /// Returns the name and lag of each exported group, and the number of omitted groups.
    fn samples(groups: &Groups) -> (Vec<(String, GroupLag)>, usize) {
        let node = &groups.node;
        let (found, omitted) = groups.lags.exported.lock().clone();
        // Skip groups whose shard this node no longer leads: the new leader exports their lag.
        let is_led_here =
            |id: ShardId| node.raft.shard(id).is_some_and(|shard| is_ready_leader(&shard));
        let exported = found
            .into_iter()
            .filter(|((id, _), lag)| is_led_here(*id) && lag.is_newer_than(LAG_AGE_MAX));
        let mut rows: Vec<_> = exported.map(|((_, name), lag)| (name, lag)).collect();
        rows.sort_by(|one, other| one.0.cmp(&other.0));
        (rows, omitted)
    }
}

impl Collector for LagCollector {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> Result<(), fmt::Error> {
        let (objects, omitted) =
            self.0.upgrade().map(|groups| Self::samples(&groups)).unwrap_or_default();
        let groups = Exported { label: "group", objects };
        let help = "Consumer group lag in records, for groups that this node coordinates";
        groups.gauge(&mut encoder, "broker_group_behind_records", help, |lag| lag.records)?;
        let help = "Age in seconds of the oldest record that a consumer group has not committed";
        groups
            .gauge(&mut encoder, "broker_group_behind_seconds", help, |lag| lag.age_ms / 1_000)?;
        let help = "Consumer groups that this node coordinates and whose lag is not exported";
        encode_omitted(&mut encoder, "broker_groups_omitted", help, omitted)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn selected(groups: Vec<(String, GroupLag)>, max: usize) -> Vec<String> {
        let found = groups.into_iter().map(|(name, one)| ((ShardId(1), name), one)).collect();
        select(found, max).into_keys().map(|(_, name)| name).collect()
    }

    fn group(name: &str, has_members: bool, used_ms: i64, records: u64) -> (String, GroupLag) {
        (name.to_owned(), GroupLag { records, has_members, used_ms, ..GroupLag::default() })
    }

    #[test]
    fn only_a_recent_measurement_stands_in_for_a_failed_one() {
        let key = (ShardId(1), "g".to_owned());
        for (interval_s, age_s, expected) in
            [(10, 0, Some(7)), (10, 30, None), (60, 65, Some(7)), (60, 90, None)]
        {
            let measured_at = Instant::now().checked_sub(Duration::from_secs(age_s));
            let before = GroupLag { records: 7, measured_at, ..GroupLag::default() };
            let unknown = GroupLag { unknown: true, ..GroupLag::default() };
            let mut found = LagsByGroup::from([(key.clone(), unknown)]);
            let previous = LagsByGroup::from([(key.clone(), before)]);
            let is_replaced = fall_back(&mut found, &previous, Duration::from_secs(interval_s));
            assert_eq!(is_replaced, expected.is_some());
            assert_eq!(select(found, 1).get(&key).map(|lag| lag.records), expected);
        }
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
        for (had_members, records_of_newer) in [(false, 0), (true, 0), (true, 50)] {
            let newer = (0..100).map(|n| group(&format!("g{n}"), false, 9, records_of_newer));
            let (name, lag) = group("crashed", false, 5, 1);
            let exported =
                selected(newer.chain([(name, GroupLag { had_members, ..lag })]).collect(), 100);
            assert_eq!((exported.len(), exported[0].as_str()), (100, "crashed"));
        }
    }

    #[test]
    fn abandoned_groups_take_only_the_metrics_that_no_other_group_needs() {
        let abandoned = |number: u32| {
            let (name, lag) = group(&format!("old{number}"), false, 1, 1_000);
            (name, GroupLag { had_members: true, is_abandoned: true, ..lag })
        };
        for has_members in [false, true] {
            let used = (0..10).map(|n| group(&format!("g{n}"), has_members, 9, 0));
            let groups: Vec<_> = used.chain((0..100).map(abandoned)).collect();
            for max in [10, 12] {
                let exported = selected(groups.clone(), max);
                let used = exported.iter().filter(|name| name.starts_with('g')).count();
                assert_eq!((exported.len(), used), (max, 10));
            }
        }
    }

    #[test]
    fn crashed_group_is_exported_among_many_with_members() {
        let mut groups: Vec<_> = (0..20).map(|n| group(&format!("g{n}"), true, 9, n)).collect();
        groups.extend([group("crashed", false, 5, 1), group("done", false, 7, 0)]);
        let exported = selected(groups, 10);
        assert_eq!((exported.len(), exported[0].as_str()), (10, "crashed"));
    }
}
