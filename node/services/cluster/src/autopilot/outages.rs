//! Counts the time for which each replica has not worked.
//!
//! Every node counts, from the reports of the shards' leaders, so an election loses nothing. The
//! catalog's leader also stores its counts, for nodes that restart or were cut off.

use std::collections::BTreeMap;
use std::time::Duration;

use kontiki_proto::node::status_response;
use kontiki_state::catalog::plan::Liveness;
use kontiki_state::catalog::{Outage, Placement};
use kontiki_storage::id::{NodeId, ReplicaId, ShardId};
use tokio::time::Instant;

use crate::Options;
use crate::health::{Leadership, Reports};

/// A working replica's count falls this many times slower than it rose. Resetting it instead would
/// keep a node in a crash loop from being replaced.
const RECOVERY_FACTOR: u32 = 4;
/// The most check intervals that one update counts, because all nodes may have been suspended.
const CHECKS_PER_UPDATE_MAX: u32 = 5;
/// A copy that has started over this often, without getting closer to its end, makes no progress.
const COPY_RESTARTS_MAX: u32 = 3;

type ReplicaKey = (ShardId, NodeId);

/// The state of a replica in the latest status reports.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Condition {
    CaughtUp,
    /// It works as long as its position advances.
    Behind(Position),
    /// Its leader cannot reach it.
    Unreachable,
    /// It cannot store entries.
    Failed,
    /// The reports are missing, or the shard as a whole has failed. The count does not change.
    Unknown,
}

/// How far a replica has caught up, from the log or from a copy.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Position {
    incarnation: u32,
    term: u64,
    index: u64,
    sent_bytes: u64,
    remaining_bytes: Option<u64>,
}

/// Returns the conditions of a shard's voters, and of the replicas that are being added.
pub(crate) fn conditions(
    placement: &Placement,
    leadership: Option<&Leadership<'_>>,
    reports: &Reports,
) -> BTreeMap<ReplicaKey, Condition> {
    let leader = leadership.filter(|it| it.has_quorum == Some(true)).and_then(|it| it.status);
    let of = |it: &ReplicaId| {
        leader.map_or(Condition::Unknown, |leader| {
            condition(*it, placement.voters.contains(it), leader, reports)
        })
    };
    let failed = placement.voters.iter().filter(|it| of(it) == Condition::Failed).count();
    let is_general = 2 * failed >= placement.voters.len();
    // A rebuilt replica comes later, and so takes the place of the lost one on its node.
    let replicas = placement.voters.iter().chain(placement.target.iter().flatten());
    let entry = |it: &ReplicaId| {
        let condition = Some(of(it)).filter(|it| !is_general || *it != Condition::Failed);
        ((placement.shard, it.node()), condition.unwrap_or(Condition::Unknown))
    };
    replicas.map(entry).collect()
}

fn condition(
    replica: ReplicaId,
    is_voter: bool,
    leader: &status_response::Shard,
    reports: &Reports,
) -> Condition {
    let (node, leaders_node) = (replica.node(), ReplicaId(leader.replica).node());
    let report = reports.get(&node);
    let here = report.and_then(|it| it.shards.iter().find(|it| it.shard == leader.shard));
    let here = here.filter(|it| it.replica == replica.0);
    if reports.get(&leaders_node).is_some_and(|it| it.unreachable_nodes.contains(&node.0)) {
        return Condition::Unreachable;
    }
    // A low disk takes entries but no copy, and a full one still takes the catalog's entries.
    let has_records = leader.shard != ShardId::CATALOG.0;
    let lacks_space = report.is_some_and(|it| {
        if is_voter { it.disk_full && has_records } else { it.low_disk || it.disk_full }
    });
    if lacks_space || report.is_some_and(|it| it.disk_stalled) || here.is_some_and(|it| it.failed) {
        return Condition::Failed;
    }
    let lag = leader.voters.iter().zip(&leader.lags).find(|(voter, _)| **voter == replica.0);
    let (index, is_caught_up) = match (lag, here) {
        (None, _) if report.is_none() => return Condition::Unknown,
        (_, None) if report.is_some() => (0, false),
        (Some((_, lag)), _) => (leader.last_index.saturating_sub(lag.entries), lag.caught_up),
        (None, _) => here.map_or((0, false), |it| (0, it.last_index >= leader.applied_index)),
    };
    if is_caught_up && !here.is_some_and(|it| it.incomplete) {
        return Condition::CaughtUp;
    }
    let copy = leader.copies.iter().find(|copy| copy.to == replica.0);
    Condition::Behind(Position {
        incarnation: replica.incarnation(),
        term: leader.term,
        index: here.map_or(index, |it| it.last_index),
        sent_bytes: copy.map_or(0, |copy| copy.sent_bytes),
        remaining_bytes: copy.and_then(|copy| copy.remaining_bytes),
    })
}

/// The progress of a replica since it was last caught up.
struct Progress {
    position: Position,
    advanced_at: Instant,
    remaining_bytes_min: u64,
    copy_restarts: u32,
}

impl Progress {
    fn new(position: Position, now: Instant) -> Self {
        Self { position, advanced_at: now, remaining_bytes_min: u64::MAX, copy_restarts: 0 }
    }

    /// Records a position, and returns the time since the replica last advanced.
    fn record(&mut self, position: Position, now: Instant) -> Duration {
        let before = std::mem::replace(&mut self.position, position);
        let remaining_bytes = position.remaining_bytes.unwrap_or(u64::MAX);
        if position.incarnation != before.incarnation
            || position.index > before.index
            || remaining_bytes < self.remaining_bytes_min
        {
            *self = Self { remaining_bytes_min: remaining_bytes, ..Self::new(position, now) };
        } else if position.term != before.term {
            // Each leader starts its own copy.
            self.copy_restarts = 0;
        } else if position.sent_bytes < before.sent_bytes {
            self.copy_restarts += 1;
        } else if position.sent_bytes > before.sent_bytes && self.copy_restarts < COPY_RESTARTS_MAX
        {
            self.advanced_at = now;
        }
        now.duration_since(self.advanced_at)
    }
}

#[derive(Default)]
struct Counter {
    downtime: Duration,
    is_down: bool,
    progress: Option<Progress>,
}

impl Counter {
    fn count(&mut self, condition: Condition, elapsed: Duration, options: &Options, now: Instant) {
        self.is_down = match condition {
            Condition::Unreachable | Condition::Failed => true,
            Condition::Unknown => false,
            Condition::CaughtUp => {
                self.progress = None;
                false
            }
            Condition::Behind(position) => {
                let progress = self.progress.get_or_insert(Progress::new(position, now));
                progress.record(position, now) > options.progress_timeout()
            }
        };
        if self.is_down {
            self.downtime = (self.downtime + elapsed).min(options.node_down());
        } else if condition != Condition::Unknown {
            self.downtime = self.downtime.saturating_sub(elapsed / RECOVERY_FACTOR);
        }
    }
}

/// This node's counts, one for each replica in the catalog.
#[derive(Default)]
pub(crate) struct Outages {
    counters: BTreeMap<ReplicaKey, Counter>,
    /// The replicas that were given up on a node that seems to work, and when.
    abandoned: BTreeMap<ReplicaKey, Instant>,
    updated_at: Option<Instant>,
}

impl Outages {
    /// Counts the time since the last update.
    pub(crate) fn update(
        &mut self,
        conditions: impl IntoIterator<Item = (ReplicaKey, Condition)>,
        stored: &[Outage],
        options: &Options,
        now: Instant,
    ) {
        let elapsed = now.duration_since(self.updated_at.replace(now).unwrap_or(now));
        let elapsed = elapsed.min(options.check_interval().saturating_mul(CHECKS_PER_UPDATE_MAX));
        let (all_stored, mut before) = (durations(stored), std::mem::take(&mut self.counters));
        for (key, condition) in conditions {
            let stored = all_stored.get(&key).copied().unwrap_or_default();
            let new = Counter { downtime: stored, ..Counter::default() };
            let mut counter = before.remove(&key).unwrap_or(new);
            counter.count(condition, elapsed, options, now);
            // The catalog's leader stores each step, so a larger difference is this node's error.
            let margin = options.outage_step().saturating_mul(3);
            let (low, high) = (stored.saturating_sub(margin), stored.saturating_add(margin));
            // A starting node's catalog is outdated at first.
            let low = if condition == Condition::Unknown { stored } else { low };
            counter.downtime = counter.downtime.clamp(low, high);
            self.counters.insert(key, counter);
        }
        before.retain(|_, it| it.is_down && it.downtime >= options.replanning_delay());
        self.abandoned.extend(before.into_keys().map(|key| (key, now)));
        self.abandoned
            .retain(|_, at| now.duration_since(*at) / RECOVERY_FACTOR < options.node_down());
    }

    /// Forgets the replicas that were given up on nodes with a visible fault, whose end shows too.
    pub(super) fn forget_explained(&mut self, reports: &Reports) {
        self.abandoned.retain(|(_, node), _| {
            reports.get(node).is_some_and(|it| !it.low_disk && !it.disk_stalled)
        });
    }

    /// Returns the nodes on which a replica of the shard was recently given up.
    pub(super) fn abandoned(&self, shard: ShardId) -> Vec<NodeId> {
        let all = self.abandoned.range((shard, NodeId(0))..=(shard, NodeId(u32::MAX)));
        all.map(|((_, node), _)| *node).collect()
    }

    /// Returns the replicas of a shard that are down now.
    pub(super) fn down(&self, shard: ShardId, options: &Options) -> BTreeMap<NodeId, Liveness> {
        let all = self.counters.range((shard, NodeId(0))..=(shard, NodeId(u32::MAX)));
        let down = all.filter(|(_, counter)| counter.is_down);
        down.map(|((_, node), counter)| (*node, options.down_for(counter.downtime))).collect()
    }

    /// Returns the outages to store, if one has ended or has changed by a step.
    pub(super) fn changed(&self, stored: &[Outage], options: &Options) -> Option<Vec<Outage>> {
        let stored = durations(stored);
        let has_ended = |key| self.counters.get(key).is_none_or(|it| it.downtime.is_zero());
        let has_changed = |(key, counter): (&ReplicaKey, &Counter)| {
            let stored = stored.get(key).copied().unwrap_or_default();
            counter.downtime.abs_diff(stored) >= options.outage_step()
        };
        let outages = self.counters.iter().filter_map(|(&(shard, node), counter)| {
            let duration_ms = u64::try_from(counter.downtime.as_millis()).unwrap_or(u64::MAX);
            (duration_ms > 0).then_some(Outage { shard, node, duration_ms })
        });
        let is_due = stored.keys().any(has_ended) || self.counters.iter().any(has_changed);
        // A node that has not counted yet must not erase the stored outages.
        (is_due && !self.counters.is_empty()).then(|| outages.collect())
    }
}

fn durations(outages: &[Outage]) -> BTreeMap<ReplicaKey, Duration> {
    outages.iter().map(|it| ((it.shard, it.node), Duration::from_millis(it.duration_ms))).collect()
}

impl Options {
    fn node_down(&self) -> Duration {
        Duration::from_millis(self.node_down_ms)
    }

    /// Returns the change of an outage at which the catalog's leader stores it.
    fn outage_step(&self) -> Duration {
        self.check_interval().max(self.node_down() / 30)
    }

    /// Returns the time without progress after which a lagging replica is down. It spans several
    /// status reports, and a large entry on a slow link.
    fn progress_timeout(&self) -> Duration {
        self.check_interval().saturating_mul(5).max(self.call_timeout()).max(self.node_down() / 10)
    }

    pub(super) fn down_for(&self, downtime: Duration) -> Liveness {
        if downtime >= self.node_down() {
            Liveness::Down
        } else if downtime >= self.replanning_delay() {
            Liveness::Suspect
        } else {
            Liveness::RecentlyDown
        }
    }
}

#[cfg(test)]
mod tests;
